/** SPEC L55 on two real peers, of which only the canary has a sandbox. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Daemon } from '../../../../harness/daemons.ts'
import { NO_SANDBOX, until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { Repository } from '../../../../harness/repository.ts'
import { ask, BOUND_MS, Site } from './site.ts'

const NOTES = join(import.meta.dirname, '../../../../../examples/notes')
const settings = (schedule: string): string => `name: Notes
command: node start.js
data: [notes.db]
hosts: each
schedule: ${schedule}
`
const AT_ONCE = settings('{ when: immediately, constraints: [] }')

/** It migrates at its start, and then clears its sessions. */
const START = `await import('./migrate.js')
const { DatabaseSync } = await import('node:sqlite')
new DatabaseSync('notes.db').exec('DELETE FROM sessions')
await import('./server.js')
`
const SESSIONS = `CREATE TABLE sessions (id INTEGER PRIMARY KEY, user TEXT);
CREATE TRIGGER log_in AFTER INSERT ON notes BEGIN INSERT INTO sessions (user) VALUES (new.text); END`
const DROP_DUPLICATES = 'DELETE FROM notes WHERE id NOT IN (SELECT min(id) FROM notes GROUP BY text)'

describe('L55: every host protects its own data', function () {
  this.timeout(600_000)
  let site: Site
  let app: Repository
  let second: Daemon
  const ports: number[] = []
  const environment = { ...process.env }

  before(async () => {
    site = await Site.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
    ports.push(await freePort(), await freePort())
    await site.start('a', ['--proxy', `Notes=127.0.0.1:${ports[0]}`])
    second = await site.start('b', [...NO_SANDBOX, '--proxy', `Notes=127.0.0.1:${ports[1]}`])
    await site.until('both report', ({ peers }) => peers.length === 2)
    await site.upstart('roster --group g')
    const files = ['server.js', 'migrate.js', 'package.json', 'migrations/001.sql']
    app = new Repository(site.at('notes'))
    app.commit('First release', {
      ...Object.fromEntries(files.map((file) => [file, readFileSync(join(NOTES, file), 'utf8')])),
      'start.js': START,
      'migrations/002.sql': SESSIONS,
      'upstart-service.yaml': AT_ONCE
    })
    await site.upstart('deploy notes')
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await site?.close()
  })

  const write = (host: number, text: string) => ask(ports[host]!, 'POST', '/', text)
  const countNotes = () => Promise.all(ports.map(async (port) => JSON.parse(await ask(port, 'GET', '/')).length))
  const countComparisons = (): number => second.stderr.filter((line) => line.includes('has been compared')).length
  const untilVersions = (...versions: number[]) =>
    site.until(`the hosts serve ${versions}`, ({ peers }) =>
      ['a', 'b'].every((name, at) => {
        const { version, serving, phase } = peers.find((one) => one.name === name)?.objects['Notes'] ?? {}
        return version === versions[at] && serving && phase === 'idle'
      })
    )

  it('passes an application that clears its sessions at every start, and learns that only once', async () => {
    const counts = []
    for (const edition of ['2', '3']) {
      for (const host of [0, 1]) await write(host, `note ${edition}`)
      app.commit(`Edition ${edition}`, { edition })
      await site.upstart('deploy notes')
      counts.push(countComparisons())
    }
    // The first release is compared, judged again after the control, and compared at the second try.
    assert.deepEqual(counts, [3, 4])
    assert.deepEqual(await countNotes(), [2, 2])
    assert.deepEqual((await site.client.status()).fleetProblems, [])
  })

  it('halts on the one host whose rows a migration at the start would lose, also after "hasten"', async () => {
    await write(1, 'note 2')
    app.commit('Unique notes', { 'migrations/003.sql': DROP_DUPLICATES, 'upstart-service.yaml': settings('manual') })
    await site.upstart('deploy notes', 5)
    await site.upstart('hold b')
    await site.upstart('hasten 4 --root root.json --sign me --peer', 0, site.fleet.bootstrap[0]!)
    await site.until('a has committed', ({ peers }) => peers.some(({ objects }) => objects['Notes']!.version === 4))
    await site.upstart('unhold b')
    await site.until('b has halted', ({ peers }) => peers.some(({ objects }) => objects['Notes']!.failed.length > 0))
    await untilVersions(4, 3)
    const said = await site.upstart('wait 4', 3)
    assert.match(said, /table notes: 1 of 3 rows went missing.*Notes:lost:table:notes .*corrected the data on b/s)
    assert.doesNotMatch(said, /sessions/)
    assert.deepEqual(await countNotes(), [2, 3])
  })

  it('lets a corrected release pass on the host that has halted and on the one that has committed', async () => {
    app.commit('Keep the duplicates', { 'migrations/003.sql': 'SELECT 1', 'upstart-service.yaml': AT_ONCE })
    await site.upstart('deploy notes')
    await untilVersions(5, 5)
    assert.deepEqual(await countNotes(), [2, 3])
  })

  const findNext = async (): Promise<number> => (await site.client.status()).head.version + 1

  it('applies an acceptance on a host that was offline and skips the accepted release', async () => {
    const version = await findNext()
    for (const host of [0, 0, 1, 1]) await write(host, 'twice')
    await site.fleet.processes.stop(second)
    app.commit('Unique notes after all', { 'migrations/004.sql': DROP_DUPLICATES })
    await site.upstart('deploy notes', 3)
    assert.match(await site.upstart(`accept ${version}`), /on every host, even one that skips this version/)
    await untilVersions(version, version - 1)
    app.commit('Another edition', { edition: 'another' })
    await site.upstart('deploy notes', 6)
    await site.fleet.processes.restart(second)
    await untilVersions(version + 1, version + 1)
    for (const port of ports) assert.equal((await ask(port, 'GET', '/')).match(/twice/g)!.length, 1)
  })

  it('loses nothing if the peer is killed while it compares, or while it watches the old version start', async () => {
    const version = await findNext()
    await write(1, 'only on b')
    app.commit('Delete a note', { 'migrations/005.sql': "DELETE FROM notes WHERE text LIKE '%only on b%'" })
    await site.upstart('hold b')
    await site.upstart('deploy notes', 5)
    second.stderr.length = 0
    await site.upstart('unhold b')
    const isLogged = (text: string): boolean => second.stderr.some((line) => line.includes(text))
    for (const text of ['comparing the migrated data', 'has been compared']) {
      // On a busy machine, the first kill may come only after the halt.
      await until(text, () => isLogged(text), BOUND_MS)
      await site.fleet.processes.stop(second)
      if (!isLogged('was not installed')) second.stderr.length = 0
      await site.fleet.processes.restart(second)
    }
    await site.until('b has halted', ({ peers }) => peers.some(({ objects }) => objects['Notes']!.failed.length > 0))
    await untilVersions(version, version - 1)
    await until(
      'b serves its note',
      async () => {
        // The status may still have the record of the process that was killed.
        const notes = await ask(ports[1]!, 'GET', '/').catch((error: unknown) => String(error))
        return notes.includes('only on b')
      },
      BOUND_MS
    )
    await until('no copy is left', () => globSync(site.at('*/host/comparisons/*')).length === 0, BOUND_MS)
  })
})
