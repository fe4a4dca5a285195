/** Runs the real Litestream as docs/tasks/backups.md says, with a bucket on this machine. */

import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { findProgram } from '../../node/base/os/processes.ts'
import { fetchPrograms } from '../examples/servers/site.ts'
import { fetchText } from '../harness/application-peer.ts'
import { until } from '../harness/fleet.ts'
import { ReleaseFleet } from '../harness/release-fleet.ts'
import { inProcess } from '../node/cli/in-process.ts'
import { ObjectStorage } from './object-storage.ts'
import { blocksUnder, type Ended, indentedUnder, readPage, shell } from './pages.ts'

const PAGE = readPage('docs/tasks/backups.md')
const TITLE = 'Use Litestream'
const [FETCH, PUT_BACK] = indentedUnder(PAGE, 'Recover from the replica')
const SECRETS = { AWS_ACCESS_KEY_ID: 'the-test-key', AWS_SECRET_ACCESS_KEY: 'the-test-secret' }
const UPSTART = join(import.meta.dirname, '../../node/bin/upstart.js')

const OPEN = `const db = new (require('node:sqlite').DatabaseSync)('db.sqlite3', { timeout: 30000 })
db.exec('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS notes (text)')
`
const server = (release: number): string => `${OPEN}require('node:http').createServer((request, response) => {
  if (request.method === 'POST') db.prepare('INSERT INTO notes VALUES (?)').run(request.url.slice(1))
  response.end('${release}:')
}).listen(process.env.PORT)`

describe('Litestream as the manual runs it', function () {
  this.timeout(600_000)
  const storage = new ObjectStorage()
  let fleet: ReleaseFleet
  let flags: string[]
  let programs: string

  before(async function () {
    const fetched = await fetchPrograms(['litestream'])
    if (fetched === undefined || findProgram('sqlite3') === null) return this.skip() // lacks: sqlite3, or the programs of scripts/servers
    fleet = await ReleaseFleet.start()
    const [keys, configuration] = blocksUnder(PAGE, TITLE).map(({ text }) => text)
    const secrets = fleet.path('desk.env')
    writeFileSync(
      secrets,
      Object.entries(SECRETS)
        .map(([name, value]) => `${name}=${value}\n`)
        .join(''),
      { mode: 0o600 }
    )
    // The program need not be in /usr/bin here.
    programs = join(fetched['litestream']!, 'bin')
    const settings = [
      'name: Shop\ncommand: node server.cjs\nmigrate: node migrate.cjs\ndata: [db.sqlite3]\nhosts: one',
      `variables: { PATH: '${programs}:${dirname(process.execPath)}:/usr/bin:/bin', AWS_EC2_METADATA_DISABLED: 'true' }`,
      keys!.replace('/etc/upstart-peer/desk.env', secrets).replace('network: true', `$&, files: [${programs}]`)
    ]
    const local = configuration!.replace(/https:\S+/, await storage.listen())
    assert.match(local, /endpoint: http:\/\/127\.0\.0\.1:/)
    fleet.app.write({
      'upstart-service.yaml': settings.join('\n'),
      'litestream.yml': local,
      '.gitignore': 'copy.db*\n'
    })
    flags = ['network', secrets, programs].flatMap((allowed) => ['--allow', allowed])
    await fleet.stop(fleet.first)
    fleet.first = await fleet.startHost('first', { flags })
  })
  after(async () => {
    await fleet?.close()
    storage.close()
  })

  async function release(number: number): Promise<void> {
    const migration = `${OPEN}db.exec('CREATE TABLE IF NOT EXISTS table${number} (text)')`
    fleet.app.commit(`Release ${number}`, { 'server.cjs': server(number), 'migrate.cjs': migration })
    await fleet.upstart(['deploy', '--sign', fleet.path('me')], fleet.app.directory)
  }

  async function runOnHost(line: string): Promise<void> {
    const { code, error } = await inProcess(fleet.directory, [...line.split(' '), '--data', 'first'], 'upstart')
    assert.equal(code, 0, error)
  }

  function fetchReplica(options = ''): Promise<Ended> {
    rmSync(fleet.app.path('copy.db'), { force: true })
    const [, peer = 'none'] = storage.keys[0]?.split('/') ?? []
    const command = FETCH!.replace('PEER_ID', peer).replace('restore', `restore ${options}`)
    return shell(command, fleet.app.directory, {
      PATH: `${programs}:${process.env['PATH']}`,
      ...SECRETS,
      AWS_EC2_METADATA_DISABLED: 'true'
    })
  }

  /** Writes the last of these notes, and waits until the manual's command fetches exactly these. */
  async function writeAndFetch(...notes: string[]): Promise<void> {
    await fetchText(fleet.first.port, `/${notes.at(-1)}`, 'POST')
    let seen = ''
    const isReplicated = async (): Promise<boolean> => {
      const ended = await fetchReplica()
      seen = JSON.stringify(ended)
      if (ended.code !== 0) return false
      using copy = new DatabaseSync(fleet.app.path('copy.db'))
      assert.equal(copy.prepare('PRAGMA integrity_check').get()!['integrity_check'], 'ok')
      seen = String(copy.prepare('SELECT group_concat(text) AS texts FROM notes').get()!['texts'])
      return seen === notes.join()
    }
    await until(`the replica has ${notes}`, isReplicated, 90_000, () => [seen, ...fleet.first.stderr.slice(-20)])
  }

  it('the replica follows a release and a rollback, and brings back the writes that a backup lacks', async () => {
    await release(1)
    await writeAndFetch('a')
    await release(2)
    await writeAndFetch('a', 'b')
    assert.deepEqual((await fleet.status()).fleetProblems, [])
    await fleet.upstart(['undo', '--restore-data', '--yes', '--sign', fleet.path('me')])
    await fleet.untilServes(fleet.first, 1)
    await writeAndFetch('a', 'c')
    await runOnHost('backup saved')
    await writeAndFetch('a', 'c', 'd')
    await fleet.stop(fleet.first)
    await runOnHost('restore saved --replace')
    const lostAt = new Date().toISOString()
    fleet.first = await fleet.startHost('first', { flags })
    await fleet.untilServes(fleet.first, 1)
    await writeAndFetch('a', 'c', 'e')
    const fetched = await fetchReplica(`-timestamp ${lostAt}`)
    assert.equal(fetched.code, 0, fetched.text)
    const command = PUT_BACK!.replace('upstart run', `'${process.execPath}' '${UPSTART}' run --data ../first`)
    const { code, text } = await shell(command, fleet.app.directory, process.env)
    assert.equal(code, 0, text)
    await writeAndFetch('a', 'c', 'd', 'f')
    assert.match(storage.keys[0]!, /^desk\/12D3\w+\//)
  })
})
