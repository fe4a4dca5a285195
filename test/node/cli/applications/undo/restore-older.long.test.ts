/** SPEC L25, L31: an application returns to any earlier state that its host keeps, even if no other rule keeps that code. */
import assert from 'node:assert/strict'
import { globSync, statSync } from 'node:fs'
import { listEarlierStates } from '../../../../../node/peer/daemon/objects/earlier-states.ts'
import { until } from '../../../../harness/fleet.ts'
import { ReleaseFleet, SERVICE } from '../../../../harness/release-fleet.ts'
import { inProcess } from '../../in-process.ts'

const WAIT_MS = 120_000
const SETTINGS = `name: ${SERVICE}
command: node server.cjs
data: [store/]
hosts: each
rehearse: none
schedule: { when: immediately, constraints: [] }
`

/** Each row is a file. */
const serverText = (release: number): string => `const fs = require('node:fs')
require('node:http').createServer(({ method, url }, response) => {
  if (method === 'POST') fs.writeFileSync('store' + url, url, { flush: true })
  if (method === 'DELETE') fs.rmSync('store' + url)
  response.end('${release}:' + fs.readdirSync('store').sort().join(''))
}).listen(process.env.PORT)
`

describe('undo --to --restore-data', function () {
  this.timeout(600_000)
  this.bail(true)
  let fleet: ReleaseFleet

  const send = async (method: string, row: string): Promise<void> =>
    assert.equal((await fetch(`http://127.0.0.1:${fleet.first.port}/${row}`, { method })).status, 200)
  const run = (...words: string[]) => inProcess(fleet.directory, [...words, ...fleet.access], 'upstart')
  const listKept = () => listEarlierStates(fleet.path('first'))
  const listVersions = (): string =>
    listKept()
      .map(({ version }) => version)
      .join()

  async function untilRuns(version: number): Promise<void> {
    const isSettled = async (): Promise<boolean> => {
      const record = (await fleet.status()).peers[0]!.objects[SERVICE]
      const isCleaned = globSync(fleet.path(`first/objects/${SERVICE}/*`)).length === 1
      return record?.version === version && record.phase === 'idle' && isCleaned
    }
    await until(`version ${version} runs`, isSettled, WAIT_MS, () => fleet.first.stderr.slice(-10))
  }

  async function release(number: number): Promise<void> {
    fleet.app.commit(`Release ${number}`, { 'upstart-service.yaml': SETTINGS, 'server.cjs': serverText(number) })
    await fleet.upstart(['deploy', '--sign', fleet.path('me'), '--for', '1s'], fleet.app.directory, [0, 5, 6])
    await untilRuns((await fleet.status()).head.version)
  }

  async function restore(to: number, ...flags: string[]): Promise<string | undefined> {
    const { version } = await fleet.upstart([
      'undo',
      '--to',
      String(to),
      '--restore-data',
      '--yes',
      '--sign',
      'me',
      ...flags
    ])
    await untilRuns(version)
    return await fleet.ask(fleet.first)
  }

  before(async () => {
    fleet = await ReleaseFleet.start(undefined, ['--keep-releases', '0', '--keep', '0'])
    await release(1)
    await release(2)
    for (const row of ['a', 'b']) await send('POST', row)
    await release(3)
    await send('DELETE', 'b')
    for (const number of [4, 5, 6, 7, 8]) await release(number)
    await send('POST', 'z')
  })
  after(() => fleet.close())

  it('L25: the intact state outlasts the limit, shares its files, and the history has each deletion', async () => {
    await until(
      'five states are left',
      () => listVersions() === '2,4,5,6,7',
      WAIT_MS,
      () => [listVersions()]
    )
    const isShared = () => statSync(`${listKept()[0]!.path}/files/object/store/a`).nlink === 5
    await until('they have one copy of the unchanged file', isShared, WAIT_MS)
    assert.match((await run('status', '--verbose')).out, /Shop at version 2 \(\d+ KiB\), until/)
    const hasBoth = async () => /version 1 was deleted.*version 3 was deleted/s.test((await run('history')).out)
    await until('the history has both deletions', hasBoth, WAIT_MS)
  })

  it('L31: a restore without --to names the older states', async () => {
    const { code, error } = await run('undo', '--restore-data', '--sign', 'me')
    assert.equal(code, 1)
    assert.match(error, /returns to the data of version 7.*upstart undo --to 2 --restore-data/s)
  })

  it('L31: returns to the oldest state, and the live state gets files of its own', async () => {
    assert.match(
      (await run('undo', '--to', '2', '--restore-data', '--sign', 'me')).error,
      /undo --to 2 --restore-data --yes/
    )
    assert.equal(await restore(2), '2:ab')
    assert.equal(statSync(globSync(fleet.path(`first/objects/${SERVICE}/*/files/object/store/a`))[0]!).nlink, 1)
  })

  it('L31: returns from there to the state that was given up', async () => {
    assert.equal(await restore(8, '--force'), '8:az')
  })

  it('L31: tells apart the data of two versions with the same code', async () => {
    await send('POST', 'y')
    await release(9)
    assert.equal(await restore(10), '8:ayz')
    await release(10)
    assert.equal(await restore(8), '8:az')
  })
})
