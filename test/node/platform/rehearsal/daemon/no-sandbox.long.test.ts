/** SPEC L55 with the README's example, on two real peers without a sandbox. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { NO_SANDBOX, until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { Repository } from '../../../../harness/repository.ts'
import { ask, BOUND_MS, Site } from './site.ts'

const NOTES = join(import.meta.dirname, '../../../../../examples/notes')
const SETTINGS = `name: Notes
command: node server.js
data: [notes.db]
migrate: node migrate.js
hosts: each
schedule: { when: immediately, constraints: [] }
`

describe('L55: hosts without a sandbox', function () {
  this.timeout(600_000)
  let site: Site
  let app: Repository
  const ports: number[] = []
  const environment = { ...process.env }

  before(async () => {
    site = await Site.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
    for (const name of ['a', 'b']) {
      ports.push(await freePort())
      await site.start(name, [...NO_SANDBOX, '--proxy', `Notes=127.0.0.1:${ports.at(-1)}`])
    }
    await site.until('both report', ({ peers }) => peers.filter(({ isUnconfined }) => isUnconfined).length === 2)
    await site.upstart('roster --group g')
    const files = ['server.js', 'migrate.js', 'package.json', 'migrations/001.sql']
    app = new Repository(site.at('notes'))
    app.commit('First release', {
      ...Object.fromEntries(files.map((file) => [file, readFileSync(join(NOTES, file), 'utf8')])),
      'upstart-service.yaml': SETTINGS
    })
    assert.doesNotMatch(await site.upstart('deploy notes'), /are not checked there/)
    for (const port of ports) for (const note of ['milk', 'plants']) await ask(port, 'POST', '/', note)
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await site?.close()
  })

  const countNotes = () => Promise.all(ports.map(async (port) => JSON.parse(await ask(port, 'GET', '/')).length))
  const untilHalted = (version: number) =>
    site.until(`both have halted version ${version}`, ({ peers }) =>
      peers.every(({ rehearsals }) => rehearsals?.['Notes']?.version === version && rehearsals['Notes'].level)
    )
  const listKinds = async () => (await site.client.status()).fleetProblems!.map(({ kind }) => kind)

  it('say what they cannot check, and pass a migration that only adds', async () => {
    app.commit('Add a flag', { 'migrations/002.sql': 'ALTER TABLE notes ADD done INTEGER DEFAULT 0' })
    const said = await site.upstart('deploy notes')
    assert.match(said, /warning: without a sandbox on a \S+, b \S+, the responses of Notes.* install bubblewrap/)
    assert.match(said, /checked: a comparison of the migrated data on \w+ \(1 row, 1 file, without the rollback\)/)
    assert.match(said, /not checked: .*responses and the rollback, because this host has no sandbox/)
  })

  it('halt a migration that deletes notes, keep serving all of them, and delete their copies', async () => {
    app.commit('Clean up', { 'migrations/003.sql': "DELETE FROM notes WHERE text LIKE '%milk%'" })
    const said = await site.upstart('deploy notes', 3)
    assert.match(said, /table notes: 1 of 2 rows went missing after the upgrade\n.*upstart accept 3/s)
    await untilHalted(3)
    assert.deepEqual(await countNotes(), [2, 2])
    assert.ok((await listKinds()).includes('rehearsal-finding'))
    assert.match(await site.upstart('findings --data a'), /the row 1 is missing/)
    await until('no copy is left', () => globSync(site.at('*/host/comparisons/*')).length === 0, BOUND_MS)
  })

  it('install it once the loss is accepted, and roll it back without a comparison', async () => {
    await site.upstart('accept 3 --only Notes:lost:table:notes')
    await site.untilRuns('Notes', 3)
    assert.deepEqual(await countNotes(), [1, 1])
    await site.upstart('undo')
    await site.untilRuns('Notes', 4)
  })

  it('serve the old code again at the time limit, blame nothing, and go on only after the order to skip the comparison', async () => {
    const limited = `${SETTINGS}rehearse: { limit: 1ms }\n`
    app.commit('Delete all', { 'migrations/004.sql': 'DELETE FROM notes', 'upstart-service.yaml': limited })
    assert.match(await site.upstart('deploy notes', 5), /ran out of time.*--only Notes:not-compared:real-time/s)
    await untilHalted(5)
    assert.deepEqual(await countNotes(), [1, 1])
    assert.deepEqual(
      (await listKinds()).filter((kind) => /rehearsal|comparison|halted/.test(kind)),
      ['comparison-incomplete']
    )
    await site.upstart('hasten 5 --skip-data-comparison --root root.json --sign me --peer', 0, site.fleet.bootstrap[0]!)
    await site.untilRuns('Notes', 5)
    assert.deepEqual(await countNotes(), [0, 0])
  })

  it('compare nothing with "rehearse: none"', async () => {
    for (const port of ports) await ask(port, 'POST', '/', 'Ann')
    const unrehearsed = `${SETTINGS}rehearse: none\n`
    app.commit('Delete again', { 'migrations/005.sql': 'DELETE FROM notes', 'upstart-service.yaml': unrehearsed })
    assert.doesNotMatch(await site.upstart('deploy notes'), /are not checked there/)
    assert.deepEqual(await countNotes(), [0, 0])
  })
})
