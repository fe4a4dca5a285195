/** SPEC L57: `upstart recover` on real peers, for an application with SQLite and uploads. */

import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { until } from '../../../harness/fleet.ts'
import { type Host, ReleaseFleet, SERVICE } from '../../../harness/release-fleet.ts'
import { inProcess } from '../in-process.ts'

const WAIT_MS = 120_000
const SETTINGS = `name: ${SERVICE}
command: node server.cjs
data: [shop.db, store/]
hosts: each
rehearse: none
schedule: { when: immediately, constraints: [] }
`

/** The body of a request is a script. While the file `store/hold` has a number, a start waits that long, and "fail" makes it fail. */
const serverText = (release: number): string => `// release ${release}
const fs = require('node:fs')
const db = new (require('node:sqlite').DatabaseSync)('shop.db')
db.exec('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, text TEXT)')
const hold = fs.existsSync('store/hold') ? fs.readFileSync('store/hold', 'utf8') : ''
if (hold === 'fail') throw new Error('cannot start')
const server = require('node:http').createServer(async (request, response) => {
  response.end(JSON.stringify(eval(await require('node:stream/consumers').text(request)) ?? null))
})
if (hold !== '') fs.writeFileSync('held.tmp', '')
setTimeout(() => server.listen(process.env.PORT), Number(hold))
`

describe('recover, for an application', function () {
  this.timeout(600_000)
  let fleet: ReleaseFleet
  let host: Host

  const run = async (script: string) => {
    const response = await fetch(`http://127.0.0.1:${host.port}/`, { method: 'POST', body: script })
    assert.equal(response.status, 200)
    return await response.json()
  }
  const sql = (statements: string) => run(`db.exec(${JSON.stringify(statements)})`)
  const texts = (): Promise<any> => run("db.prepare('SELECT text FROM notes ORDER BY id').all().map((row) => row.text)")
  const recover = (flags: string[], codes = [0]) =>
    fleet.upstart(['recover', SERVICE, '--sign', 'me', ...flags], undefined, codes)
  const say = (...flags: string[]) =>
    inProcess(fleet.directory, ['recover', SERVICE, ...flags, ...fleet.access], 'upstart')
  const untilCleaned = () =>
    until('one directory is left', () => globSync(fleet.path(`first/objects/${SERVICE}/*`)).length === 1, WAIT_MS)
  const untilServing = () =>
    until('it serves', async () => (await texts().catch(() => undefined)) !== undefined, WAIT_MS)

  async function release(number: number, files = {}): Promise<void> {
    fleet.app.commit(`Release ${number}`, {
      'upstart-service.yaml': SETTINGS,
      'server.cjs': serverText(number),
      ...files
    })
    await fleet.upstart(['deploy', '--sign', fleet.path('me'), '--for', '1s'], fleet.app.directory, [0, 5, 6])
    const isSettled = async () => {
      const record = (await fleet.status()).peers[0]!.objects[SERVICE]
      return record?.version === number && record.phase === 'idle'
    }
    await until(`version ${number} runs`, isSettled, WAIT_MS, () => host.stderr.slice(-10))
    await untilCleaned()
  }

  before(async () => {
    fleet = await ReleaseFleet.start()
    host = fleet.first
    await release(1)
    await sql("INSERT INTO notes (text) VALUES ('milk'), ('eggs'), ('tea')")
    await run("fs.writeFileSync('store/photo', 'x'.repeat(3e6))")
    await release(2)
    await sql("UPDATE notes SET text = NULL WHERE id < 3; UPDATE notes SET text = 'edited' WHERE id = 1")
    await run("fs.rmSync('store/photo')")
    await release(3)
  })
  after(() => fleet.close())

  it('L57: lists what the present lacks of each earlier state', async () => {
    const { code, out } = await say('--sign', 'me')
    assert.equal(code, 0)
    assert.match(out, /--from 2: .*\n {2}the present lacks nothing of it\n--from 1: /)
    assert.match(out, /'notes text': 1 value blank, 1 value different, of 3 rows\n +the row 2: 'eggs' is now NULL/)
    assert.match(out, /store\/: 1 file missing/)
  })

  it('L57: shows nothing to a client without the keys', async () => {
    assert.equal((await inProcess(fleet.directory, ['keygen', 'stranger'], 'upstart')).code, 0)
    const { code, out, error } = await say('--sign', 'stranger')
    assert.deepEqual([code, out], [1, ''])
    assert.match(error, /Unsigned/)
  })

  it('names the states and the items when an argument is wrong', async () => {
    assert.match((await say('--sign', 'me', '--from', '9')).error, /keeps no state 9 .* one of 1, 2/)
    assert.match((await say('--sign', 'me', '--only', 'notes')).error, /--only needs --from/)
    assert.equal((await recover(['--from', '1', '--only', 'nots', '--yes'], [1])).error.name, 'NoKeptData')
  })

  it('L57: shows what would return, and changes nothing without a confirmation', async () => {
    const { code, error } = await say('--sign', 'me', '--from', '1', '--only', 'notes text')
    assert.equal(code, 2)
    assert.match(error, /to put back: 1 value.*cleared, deleted or had erased can return.*--only 'notes text' --yes/s)
    assert.deepEqual(await texts(), ['edited', null, 'tea'])
    assert.equal((await fleet.status()).directives, undefined)
  })

  it('L57: downloads an earlier state, and the history has that', async () => {
    await recover(['--from', '1', '--out', 'earlier'])
    using database = new DatabaseSync(fleet.path('earlier/shop.db'))
    assert.deepEqual(database.prepare('SELECT text FROM notes', { returnArrays: true }).all().flat(), [
      'milk',
      'eggs',
      'tea'
    ])
    assert.equal(readFileSync(fleet.path('earlier/store/photo'), 'utf8'), 'x'.repeat(3e6))
    assert.equal(existsSync(fleet.path('earlier/server.cjs')), false)
    const { out } = await inProcess(fleet.directory, ['history', ...fleet.access], 'upstart')
    assert.match(out, /the download of an earlier state of Shop/)
    assert.match((await say('--sign', 'me', '--from', '1', '--out', 'earlier')).error, /is not empty/)
  })

  const flags = ['--from', '1', '--only', 'notes text', '--only', 'store/hold', '--yes']
  const holdFile = () => `${globSync(fleet.path(`first/previous/${SERVICE}/version-1-*/files/object/store`))[0]}/hold`

  it('L57: a start that fails leaves the data as it was', async () => {
    writeFileSync(holdFile(), 'fail')
    const { error } = await recover(flags, [1])
    assert.match(error.message, /keeps its data as it was.*did not start on the recovered data/)
    rmSync(holdFile())
    await untilServing()
    assert.deepEqual(await texts(), ['edited', null, 'tea'])
  })

  it('L57: a crash leaves the data as it was, and the order is not carried out again', async () => {
    writeFileSync(holdFile(), '40000')
    const recovering = recover(flags, [1])
    const isStarting = () => globSync(fleet.path(`first/objects/${SERVICE}/*/files/object/held.tmp`)).length > 0
    await until('the version starts on the recovered data', isStarting, WAIT_MS, () => host.stderr.slice(-10))
    await fleet.live.processes.stop(host)
    assert.equal((await recovering).error.name, 'Unreachable')
    host = fleet.first = await fleet.startHost('first')
    rmSync(holdFile())
    await untilServing()
    await untilCleaned()
    await until('the turn is over', async () => (await fleet.status()).peers[0]!.turn === undefined, WAIT_MS)
    assert.deepEqual(await texts(), ['edited', null, 'tea'])
  })

  it('L57: puts the selection back under load, fails no request, and keeps every write and the state from before', async () => {
    let isDone = false
    const written: string[] = []
    const writing = (async () => {
      while (!isDone) {
        await sql(`INSERT INTO notes (text) VALUES ('later ${written.length}')`)
        written.push(`later ${written.length}`)
      }
    })()
    const result = await recover(['--from', '1', '--only', 'notes', '--only', 'store/', '--yes']).finally(() => {
      isDone = true
    })
    await writing
    assert.deepEqual(
      result.lacks.map(({ item, returned }: any) => [item, returned]),
      [
        ['notes text', 1],
        ['store/', 1]
      ]
    )
    assert.deepEqual(await texts(), ['edited', 'eggs', 'tea', ...written])
    assert.equal(await run("fs.statSync('store/photo').size"), 3e6)
    await untilCleaned()
    const { states } = await recover([])
    // Without a sandbox, clients may have seen the two attempts that did not commit.
    assert.deepEqual(states.map(({ version, kind }: any) => `${version} ${kind}`).sort(), [
      '1 replaced',
      '2 replaced',
      '3 replaced',
      '3 seen',
      '3 seen'
    ])
    assert.equal((await recover(['--from', '1', '--only', 'notes', '--yes'])).outcome, 'nothing to do')
  })

  it('the next release finds the recovered data, and no stray file', async () => {
    await release(4)
    assert.deepEqual((await texts()).slice(0, 3), ['edited', 'eggs', 'tea'])
  })

  it('L57: takes back what a migration has changed, but no edit under the faulty version, and only in a sandbox', async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    const migrate = `new (require('node:sqlite').DatabaseSync)('shop.db').exec('UPDATE notes SET text = upper(text)')`
    await release(5, { 'upstart-service.yaml': `${SETTINGS}migrate: node migrate.cjs\n`, 'migrate.cjs': migrate })
    await sql("UPDATE notes SET text = 'coffee' WHERE id = 3")
    const damaged = ['--from', '4', '--only', 'notes text', '--damaged-by', '5', '--yes']
    assert.match((await recover(damaged, [1])).error.message, /cannot be repeated: this peer has no sandbox/)
    await fleet.stop(host)
    host = fleet.first = await fleet.startHost('first', { flags: ['--sandbox', 'bwrap'] })
    await untilServing()
    await recover(damaged)
    assert.deepEqual((await texts()).slice(0, 3), ['edited', 'eggs', 'coffee'])
  })
})
