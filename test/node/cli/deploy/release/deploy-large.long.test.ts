/** SPEC U36, C68: releases of a large application, on real peers. The tests follow one application, so each depends on those before it. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { hash, randomBytes } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { readEntry } from '../../../../../node/peer/bundles/upgrade-file.ts'
import { decodeVersion } from '../../../../../src/upgrade/version-facts.ts'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'
import { ContextFleet } from '../../context-fleet.ts'
import { inProcess } from '../../in-process.ts'

const UPSTART = join(import.meta.dirname, '../../../../../node/bin/upstart.js')
const FILE = 'upstart-service.yaml'
const SETTINGS = `name: Desk
command: node server.mjs
include: [packages]
assets: { /static/: public }
hosts: each
rehearse: none
schedule: { when: immediately, constraints: [] }
`
/** It is too large for the command to hold it in memory. */
const PACKAGE = randomBytes(17 * 2 ** 20)
const DIGEST = hash('sha256', PACKAGE)

const release = (name: string): Record<string, string> => ({
  [`public/${name}.js`]: name,
  'server.mjs': `import { hash } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
createServer(({ method, url }, response) => {
  if (method === 'POST') writeFileSync('upload.png', 'pixels')
  if (url.startsWith('/static/')) return response.writeHead(404).end()
  response.end(url === '/release' ? '${name} ' + hash('sha256', readFileSync('packages/large')) : '')
}).listen(process.env.PORT)
`
})

describe('upstart deploy, of a large application', function () {
  this.timeout(600_000)
  let fleet: ContextFleet
  let app: Repository
  let port: number
  const environment = { ...process.env }

  async function start(name: string, admit: string[] | null = []): Promise<void> {
    port = await freePort()
    await fleet.start(name, admit, { proxy: [`Desk=127.0.0.1:${port}`], hasProcesses: true })
  }

  before(async () => {
    fleet = await ContextFleet.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: fleet.path('cache') })
    await start('a')
    await fleet.upstart('roster --group shop')
    app = new Repository(fleet.path('desk'))
    app.commit('Say a', { [FILE]: SETTINGS, '.gitignore': 'packages\n', 'packages/large': PACKAGE, ...release('a') })
    await upstart('deploy')
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await fleet.close()
  })

  async function upstart(line: string, expected = 0) {
    const ended = await inProcess(app.directory, [...line.split(' '), '--json'], 'upstart')
    assert.equal(ended.code, expected, `upstart ${line}: ${ended.error}${ended.out}`)
    return { ...JSON.parse(ended.out), said: ended.error }
  }
  const request = async (path: string, method = 'GET'): Promise<string> =>
    await (await fetch(`http://127.0.0.1:${port}${path}`, { method })).text()
  const untilServes = (peer: string, version: number): Promise<unknown> =>
    until(
      `${peer} serves version ${version}`,
      () => {
        const own = fleet.peers.get(peer)!.status().objects['Desk']
        return own?.version === version && own.serving
      },
      120_000
    )

  async function describeVersion(version: number) {
    await fleet.upstart(`fetch ${version} -o fetched.upgrade`)
    const { bundle, classes } = (await readEntry(fleet.path('fetched.upgrade'))).content
    const { log } = [...fleet.peers.values()][0]!.status()
    const numbers = (hashes: readonly string[]) =>
      log.filter((one) => hashes.includes(one.hash)).map((one) => one.version)
    const { files, rollback } = decodeVersion(classes[0]!).sharedCode
    return { isSmall: bundle.length < PACKAGE.length / 4, files: numbers(files), rollback: numbers(rollback) }
  }

  it('U36: a change of one line is a small bundle, and a pipe gets a line for each step', async () => {
    app.commit('Say b', release('b'))
    const { stderr } = await promisify(execFile)(process.execPath, [UPSTART, 'deploy'], { cwd: app.directory })
    assert.match(stderr, /^> reading the files$.*^> packing version 2$.*^> sending version 2$.*^ +\d:\d\d +a /ms)
    assert.equal(await request('/release'), `b ${DIGEST}`)
    assert.deepEqual(await describeVersion(2), { isSmall: true, files: [1], rollback: [1] })
    assert.equal((await upstart('deploy')).unchanged, true)
  })

  it('U36: a new host and its backup have the earlier bundles, so an empty host that restores it can roll back alone', async () => {
    app.git('rm', '--quiet', 'public/b.js')
    app.commit('Say c', release('c'))
    await upstart('deploy')
    assert.deepEqual(await describeVersion(3), { isSmall: true, files: [1], rollback: [1, 2] })
    await start('b')
    await untilServes('b', 3)
    await fleet.untilAllKnow(2)
    await fleet.upstart('roster --group shop')
    await fleet.upstart('leave a --force')
    await until(
      'it has left',
      () =>
        fleet.peers
          .get('b')!
          .status()
          .peers.some(({ left }) => left),
      120_000
    )
    await fleet.stop('a')
    await fleet.upstart('backup saved --data b')
    await fleet.stop('b')
    removeDirectory(fleet.path('b'))
    await fleet.upstart('restore saved --data b')
    await start('b', null)
    await untilServes('b', 3)
    assert.equal(await request('/release'), `c ${DIGEST}`)
    await until('the previous assets are served', async () => (await request('/static/b.js')) === 'b', 120_000)
    await upstart('undo')
    await untilServes('b', 4)
    assert.equal(await request('/release'), `b ${DIGEST}`)
    assert.deepEqual(await describeVersion(4), { isSmall: true, files: [1, 2], rollback: [] })
  })

  it('C68: stray files are refused before the build and before the upload, with the line that keeps them', async () => {
    await request('/', 'POST')
    for (const [build, undone] of [
      ['build: touch ../built\n', 'built'],
      ['', 'sent']
    ]) {
      app.commit('Say d', { ...release('d'), [FILE]: SETTINGS + build })
      const { name, message } = (await upstart('deploy', 1)).error
      assert.equal(name, 'StrayFiles')
      assert.match(message, RegExp(`^nothing was ${undone}, because on b .*upload\\.png.*data: \\[upload\\.png\\]`))
    }
    assert.deepEqual([existsSync(fleet.path('built')), fleet.peers.get('b')!.status().head.version], [false, 4])
  })

  it('U36: a release after a rollback refers to the same bundles', async () => {
    app.commit('Keep the upload', { [FILE]: `${SETTINGS}data: [upload.png]\n` })
    await upstart('deploy')
    assert.equal(await request('/release'), `d ${DIGEST}`)
    assert.deepEqual(await describeVersion(5), { isSmall: true, files: [1], rollback: [1, 2] })
  })

  it('U36: the sources of a numbered directory have every file', async () => {
    const { directory } = await fleet.upstart('init numbered --running --service Desk')
    assert.ok(readFileSync(fleet.path(`${directory}/service/packages/large`)).equals(PACKAGE))
  })
})
