/** SPEC C68: when the stray files of a host keep `deploy` from building or sending a release. */
import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  askForStrays,
  refuseStrays,
  refuseStraysBeforeBuild
} from '../../../../../node/cli/deploy/release/deploy-strays.ts'
import { Refusal } from '../../../../../src/errors.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'
import { testFleet } from '../../../../src/upgrade/fleet.ts'

const FINDING = { problem: 'the service has written it', fix: 'list it' }
const foundAt = (path: string, bytes: number) => [{ ...FINDING, host: 'web-1', files: [{ path, bytes }] }]

describe('the early check for stray files', () => {
  let app: Repository
  let commit: string
  before(() => {
    app = new Repository(mkdtempSync(join(tmpdir(), 'upstart-strays-')))
    commit = app.commit('first', { 'orders.json': '[]' })
  })
  after(() => removeDirectory(app.directory))

  const settings = { include: ['./dist/*'], data: ['db'], scratch: ['*.bak'], caches: ['/cache'] }
  const beforeBuild = (path: string, bytes: number, running = 'another') =>
    refuseStraysBeforeBuild(
      foundAt(path, bytes),
      { directory: app.directory, settings } as never,
      { newest: {}, recordOf: async () => ({ commit: running }) } as never
    )

  it('C68: nothing is built for a file that the release certainly drops', async () => {
    const message = /^nothing was built, because on web-1 the service has written it; list it.*--no-host-check/
    await assert.rejects(beforeBuild('upload.png', 2), { name: 'StrayFiles', message })
    await assert.rejects(beforeBuild('orders.json', 40), { name: 'StrayFiles' })
  })

  it('C68: the build runs if it may ship the very file, or if there may be nothing to deploy', async () => {
    await beforeBuild('orders.json', 2)
    await beforeBuild('dist/page.html', 9)
    await beforeBuild('upload.png', 2, commit)
    const release = { contents: { files: [{ path: 'dist/page.html', bytes: 9 }] } } as never
    refuseStrays(foundAt('dist/page.html', 9), release)
    assert.throws(() => refuseStrays(foundAt('dist/page.html', 10), release), /nothing was sent/)
  })

  it('C68: a host that cannot be asked holds nobody back', async () => {
    const asked: unknown[] = []
    const warnings: string[] = []
    const connect = async (_: unknown, [address]: string[]) => {
      if (address!.includes('malformed')) throw new Refusal('Usage', 'not an address')
      const strayFiles = async (...request: unknown[]) => {
        if (address!.includes('earlier')) throw new Refusal('Malformed', 'unknown request')
        asked.push(request)
        return { ...FINDING, files: [{ path: 'htpasswd', bytes: 1 }], notDirectories: ['db'] }
      }
      return { status: async () => ({}), strayFiles, close: async () => undefined }
    }
    const peers = ['malformed', 'earlier', 'offline', 'web-1'].map((name) => ({
      ...{ peer: name, name, addresses: [`/dns/${name}`], missed: name === 'offline' },
      objects: { Desk: { version: 1 } }
    }))
    const steps = {
      connect,
      options: { root: app.write({ root: testFleet().rootBytes }).path('root') }
    } as never
    const found = await askForStrays(
      steps,
      { directory: app.directory, settings } as never,
      { fleet: { status: { peers } }, object: 'Desk', newest: {} } as never,
      { begin: () => undefined, detail: () => undefined, warn: (text) => void warnings.push(text) }
    )
    assert.deepEqual(
      found.map(({ host }) => host.split(' ')[0]),
      ['web-1']
    )
    assert.match(warnings.join(), /\{ file: db \}/)
    assert.equal(found[0]!.fix, FINDING.fix, 'the advice of the peer is passed on')
    assert.deepEqual(asked, [['Desk', { data: ['db/'], scratch: ['*.bak', '/cache'] }]])
  })
})
