/** SPEC L58 on two real peers, of which `a` goes first, and `b` runs the previous release. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { formatCommand } from '../../../../src/remedy.ts'
import type { Daemon } from '../../../harness/daemons.ts'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { previousDaemon } from '../../../harness/frozen-release.ts'
import { Repository } from '../../../harness/repository.ts'
import { ask, BOUND_MS, Site } from '../rehearsal/daemon/site.ts'

const settings = (when: string): string => `name: Notes
command: node server.js
data: [notes.db]
scratchTables: [pages]
hosts: each
schedule: { when: ${when}, constraints: [{ guard: { worseThanBaseline: true } }] }
`
const FIRST_ON_A = settings('{ any: [{ where: { role: a } }, manual] }')
const SOAKING = settings('{ canary: { where: { role: a }, soak: 1s } }')

/** A request runs any statements, which stands for a backfill, and for ordinary use. */
const server = (atStart = ''): string => `import { createServer } from 'node:http'
import { DatabaseSync } from 'node:sqlite'
import { json } from 'node:stream/consumers'
const db = new DatabaseSync('notes.db')
db.exec(\`PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, title, text);
  CREATE TABLE IF NOT EXISTS jobs (id INTEGER PRIMARY KEY, payload, state, locked_by);
  CREATE TABLE IF NOT EXISTS sessions (id INTEGER PRIMARY KEY, user); CREATE TABLE IF NOT EXISTS pages (id INTEGER PRIMARY KEY, html);
  ${atStart}\`)
createServer(async (request, response) => {
  if (request.method === 'POST') db.exec(await json(request))
  response.end(JSON.stringify(db.prepare('SELECT count(text) AS count FROM notes').get().count))
}).listen(process.env.PORT, '127.0.0.1')
`
/** The name of the last table occurs in no code, so it may be users' data. */
const FILL = `INSERT INTO notes (title, text) VALUES ('a', 'milk'), ('b', 'eggs'), ('c', 'tea'), ('d', 'jam');
  INSERT INTO jobs SELECT id, title, 'running', 'worker' FROM notes; INSERT INTO sessions SELECT id, title FROM notes;
  INSERT INTO pages SELECT id, text FROM notes; CREATE TABLE zebulon AS SELECT id, text FROM notes`
const ORDINARY_USE =
  "UPDATE jobs SET state = 'done', locked_by = NULL; DELETE FROM sessions; UPDATE pages SET html = NULL"

describe('L58: the comparison after the commit', function () {
  this.timeout(600_000)
  let site: Site
  let app: Repository
  let canary: Daemon
  const ports: number[] = []
  const environment = { ...process.env }

  before(async () => {
    site = await Site.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
    ports.push(await freePort(), await freePort())
    canary = await site.start('a', ['--label', 'role=a', '--proxy', `Notes=127.0.0.1:${ports[0]}`])
    await site.start('b', ['--proxy', `Notes=127.0.0.1:${ports[1]}`], previousDaemon())
    await site.until('both report', ({ peers }) => peers.length === 2)
    await site.upstart('roster --group g')
    app = new Repository(site.at('notes'))
    const files = { 'server.js': server(), 'package.json': '{ "type": "module" }' }
    app.commit('First release', { ...files, 'upstart-service.yaml': settings('immediately') })
    await site.upstart('deploy notes')
    for (const port of ports) await ask(port, 'POST', '/', FILL)
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await site?.close()
  })

  const listProblems = async () =>
    (await site.client.status()).fleetProblems.filter(({ severity }) => severity === 'bad')
  const listKinds = async () => (await listProblems()).map(({ kind }) => kind).join()
  const run = (line: string, ...more: string[]) =>
    site.upstart(line, 0, ...more, '--root', 'root.json', '--sign', 'me', '--peer', site.fleet.bootstrap[0]!)
  const countLogged = (text: string): number => canary.stderr.filter((line) => line.includes(text)).length
  const untilRuns = (name: string, version: number) =>
    site.until(`${name} serves ${version}`, ({ peers }) => {
      const own = peers.find((one) => one.name === name)?.objects['Notes']
      return own?.version === version && own.serving && own.phase === 'idle'
    })

  it('takes no snapshot at the end of the soak if nothing was written', async () => {
    app.commit('Second edition', { edition: '2', 'upstart-service.yaml': SOAKING })
    await site.upstart('deploy notes')
    await until('the soak ends', () => countLogged('needs no further comparison') > 0, BOUND_MS)
    assert.equal(countLogged('has been compared again'), 0)
  })

  it('names the recovery of a blanked column, and only notes what ordinary use has removed', async () => {
    app.commit('Third edition', { edition: '3', 'upstart-service.yaml': FIRST_ON_A })
    await site.upstart('deploy notes', 5)
    await untilRuns('a', 3)
    await ask(ports[0]!, 'POST', '/', `${ORDINARY_USE}; UPDATE notes SET text = NULL; UPDATE zebulon SET text = ''`)
    await until('the problem shows', async () => (await listKinds()) === 'blanked', BOUND_MS)
    const [problem] = await listProblems()
    assert.equal(problem!.subject.version, 3)
    const command = formatCommand(problem!.remedy[0]!.steps[0]!.command!)
    assert.equal(command, "upstart recover Notes --host a --from 2 --only 'notes text'")
    assert.doesNotMatch(JSON.stringify(await site.client.status()) + canary.stderr.join(), /milk|zebulon/)
    const findings = await site.upstart('findings --data a')
    assert.match(findings, /FOUND: table notes: 4 of 4 rows lost their value \(text\)\n.*\n.*'milk' is now NULL/)
    assert.match(findings, /note: table jobs: 4 of 4 rows lost their value \(locked_by\); the other values show/)
    assert.match(findings, /note: table sessions: 4 of 4 rows are gone/)
    assert.match(findings, /--from 2 --only 'notes text' --only 'zebulon text'/)
    assert.doesNotMatch(findings, /table pages: /)
    await until('no snapshot is left', () => globSync(site.at('a/host/recoveries/*')).length === 0, BOUND_MS)
  })

  it('halts the other host', async () => {
    await run('approve 3')
    await site.until('b is halted', ({ peers }) => peers.some(({ objects }) => objects['Notes']?.why?.kind === 'guard'))
    assert.match(await site.upstart('wait 3', 5), /has been blanked.*upstart recover Notes --host a/s)
  })

  it('no longer names a column that has been recovered, and ends with the acceptance of the other', async () => {
    await run('recover Notes --host a --from 2 --yes --only', 'notes text')
    assert.equal(await ask(ports[0]!, 'GET', '/'), '4')
    await until('one finding is left', async () => (await listProblems())[0]?.facts['findings'] === 1, BOUND_MS)
    await site.upstart('accept 3')
    await until('only the halt is left', async () => (await listKinds()) === 'halted', BOUND_MS)
    await site.upstart('retry 3')
    await untilRuns('b', 3)
    await until('the halt ends', async () => (await listKinds()) === '', BOUND_MS)
  })

  it('raises no second alarm for a loss that was accepted before the commit', async () => {
    const start = 'UPDATE notes SET title = NULL WHERE title IS NOT NULL'
    app.commit('Clear the titles', { 'server.js': server(start), 'upstart-service.yaml': FIRST_ON_A })
    await site.upstart('deploy notes', 3)
    await site.upstart('accept 4')
    await untilRuns('a', 4)
    await ask(ports[0]!, 'POST', '/', "INSERT INTO notes (text) VALUES ('later')")
    const isCompared = async () => /title\); that has been excused/.test(await site.upstart('findings --data a'))
    await until('the data is compared again', isCompared, BOUND_MS)
    assert.deepEqual(await listProblems(), [])
  })
})
