/**
 * The rehearsal of a PostgreSQL database on two real peers (SPEC L54, Q42). The address is a secret, the hosts may use the network and
 * the live server's socket, and the service has files of its own too. Each test depends on those before it.
 */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { familyOf, isEnding, nameOf } from '../../../../../node/base/os/processes.ts'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { unlessCode } from '../../../../../src/error-codes.ts'
import { until } from '../../../../harness/fleet.ts'
import { type Till, TillFleet } from '../../../../harness/till-fleet.ts'
import { INSTALLATION, LiveServer } from '../../rehearsal/postgres/live-server.ts'
import { ask, Traffic } from './site.ts'

const BOUND_MS = 300_000
const PSQL = `${INSTALLATION}/psql -XqAt -v ON_ERROR_STOP=1`

/** The row of `hold` names a step, in which the rehearsal then hangs. Restoring the row checks it, and comparing it casts `mark`. */
const HOLD = `CREATE FUNCTION pause(step text, wanted text) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
    IF step = wanted AND current_setting('listen_addresses') = '' THEN PERFORM pg_sleep(230); END IF;
    RETURN true;
  END $$;
  CREATE TYPE mark AS ENUM ('set');
  CREATE TABLE hold (step text CHECK (pause(step, 'restore')), mark mark);
  CREATE FUNCTION show_mark(mark) RETURNS text LANGUAGE sql AS $$ SELECT public.pause(step, 'comparison')::text FROM public.hold $$;
  CREATE CAST (mark AS text) WITH FUNCTION show_mark;`

const server = (release: number): string => `
if (process.env.DATABASE_URL.includes(':rehearsal@'))
  require('node:child_process').execSync(\`${PSQL} "$DATABASE_URL" -c "SELECT pause(step, '${release}') FROM hold"\`)
const queries = { GET: 'SELECT name FROM customers WHERE id = 1', POST: 'INSERT INTO orders DEFAULT VALUES' }
require('node:http').createServer((request, response) => {
  if (request.url !== '/orders') return response.end('${release}')
  require('node:child_process').exec('${PSQL} "$DATABASE_URL" -c "' + queries[request.method] + '"', (error, text, cause) => {
    if (error) console.error(cause)
    response.writeHead(error ? 500 : 200).end(text)
  })
}).listen(process.env.PORT)
`

describe('the rehearsal of a database on real peers', function () {
  this.timeout(900_000)
  let fleet: TillFleet
  let live: LiveServer
  let database: string
  let secrets: string
  let release = 0
  let first: Till

  before(async function () {
    if (INSTALLATION === undefined) this.skip() // lacks: postgresql
    if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
    fleet = new TillFleet()
    live = new LiveServer()
    await live.start()
    database = live.create(
      `CREATE TABLE customers AS SELECT 1 AS id, 'Ada' AS name; CREATE TABLE orders (id serial PRIMARY KEY); ${HOLD}`
    )
    secrets = join(fleet.directory, 'till.env')
    writeFileSync(secrets, `DATABASE_URL="${live.urlOf(database)}?sslmode=require"\n`, { mode: 0o600 })
    const allowed = ['--allow', 'network', '--allow', secrets, '--allow', live.socketDirectory]
    await fleet.start([allowed, allowed], { UPSTART_TEST_SPEED: '5' })
    first = fleet.tills[0]!
  })
  after(async () => {
    await fleet?.close()
    live?.stop()
  })

  const runSql = (sql: string): string => `PGSSLMODE=require ${PSQL} "\${DATABASE_URL%%[?]*}" -c "${sql}"`

  function commit(script: string): void {
    const settings = [
      'name: Till\ncommand: node server.cjs\nhosts: each\ndata: [uploads/]\nmigrateOnce: sh migrate.sh',
      `secrets: { file: ${secrets}, names: [DATABASE_URL] }\nneeds: { network: true, files: [${live.socketDirectory}] }`,
      'database: { postgres: DATABASE_URL }\nschedule: { canary: { count: 1, soak: 1s } }\n'
    ]
    release += 1
    fleet.commitFiles(release, {
      'upstart-service.yaml': settings.join('\n'),
      'server.cjs': server(release),
      'migrate.sh': script
    })
  }

  async function sign(...args: string[]): Promise<{ code: number; said: string }> {
    const { code, out, error } = await fleet.sign(...args)
    return { code, said: (error + out).replaceAll(/\s+/g, ' ') }
  }

  function deploy(script: string, ...flags: string[]) {
    commit(script)
    return sign('deploy', '--no-host-check', '--for', '5m', ...flags)
  }

  const hasColumn = (name: string): boolean =>
    live.sql(database, `SELECT count(*) FROM pg_attribute WHERE attname = '${name}'`) !== '0'

  it('L54: a first release is rehearsed, over TLS', async () => {
    const { code, said } = await deploy(runSql('ALTER TABLE orders ADD IF NOT EXISTS channel text'))
    assert.equal(code, 0, said)
    assert.match(said, /checked: .*"migrateOnce" on a copy of the database, 1 row/)
    assert.ok(hasColumn('channel'))
  })

  it('Q42: a migration that ignores the variable reaches the live server neither by its port nor by its socket', async () => {
    const wipe = (address: string): string => `${PSQL} '${address}' -c 'DELETE FROM customers'`
    const socket = `postgres://shop@/${database}?host=${live.socketDirectory}&port=${live.port}`
    const { code, said } = await deploy(`${wipe(socket)} || ${wipe(live.urlOf(database).replace("'", '%27'))}`)
    assert.notEqual(code, 0)
    // The socket does not exist in the sandbox, and the port leads to the copy.
    assert.match(said, /table customers: 1 of 1 row went missing/)
    assert.doesNotMatch(live.log, /DELETE FROM customers/)
  })

  it('Q43: a write that the old code can no longer make halts, and no replayed write reaches the live server', async () => {
    const migration = 'ALTER TABLE orders ADD tax int NOT NULL DEFAULT 0; ALTER TABLE orders ALTER tax DROP DEFAULT'
    const traffic = new Traffic((step) => ask(first.port, step % 2 === 0 ? 'POST' : 'GET', '/orders'), 300)
    const { said } = await deploy(runSql(migration)).finally(() => traffic[Symbol.asyncDispose]())
    assert.match(said, /POST \/orders: .* in the old code on the new schema/)
    assert.match(said, /null value in column "tax"/)
    assert.ok(!hasColumn('tax'))
    assert.equal(live.sql(database, 'SELECT count(*) FROM orders'), String(Math.ceil(traffic.steps / 2)))
  })

  it('L54: accept lets the run begin', async () => {
    const { code, said } = await sign('accept', String(release), '--wait')
    assert.equal(code, 0, said)
    assert.ok(hasColumn('tax'))
  })

  it('L54: a wrong password or a missing extension makes the release wait, with its cause and the command that accepts', async () => {
    const correct = readFileSync(secrets, 'utf8')
    writeFileSync(secrets, correct.replace('//shop:', '//shop:mistyped'))
    const refused = await deploy(runSql('SELECT')).finally(() => writeFileSync(secrets, correct))
    assert.match(refused.said, /database at DATABASE_URL could not be read; correct that address/)
    assert.match(refused.said, /password authentication failed/)
    assert.doesNotMatch(refused.said, /mistyped/)
    const rename = (from: string, to: string): string =>
      live.sql(database, `UPDATE pg_extension SET extname = '${to}' WHERE extname = '${from}'`, 'admin')
    rename('plpgsql', 'absent')
    const lacking = await deploy(runSql('SELECT absent()')).finally(() => rename('absent', 'plpgsql'))
    assert.match(lacking.said, /lacks the extension absent; install .*"apt-cache search postgresql-\d+ absent"/)
    for (const { code, said } of [refused, lacking]) {
      assert.notEqual(code, 0)
      assert.match(said, /upstart accept \d/)
    }
  })

  it('Q42: a peer that is killed at any step leaves no process, and deletes the copy when it is back', async () => {
    const directory = join(fleet.directory, first.name, 'host/rehearsal')
    const served = (await (await fetch(`http://127.0.0.1:${first.port}/`)).text()).trim()
    const isAt = (step: string) => async () =>
      (await fleet.status([first])).peers.some(({ rehearsalSteps }) => rehearsalSteps?.['Till']?.startsWith(step))
    const isRehearsal = (pid: number): boolean =>
      unlessCode(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8'), '', 'ENOENT', 'ESRCH').includes('rehearsal-main')
    const listProcesses = (): number[] => familyOf(familyOf(first.daemon.process.pid!).find(isRehearsal)!)
    const steps = [
      { hold: 'restore', isReached: () => existsSync(join(directory, 'postgres/data')) },
      { hold: 'restore', isReached: isAt('copying the database') },
      { hold: 'migration', isReached: isAt('running') },
      { hold: 'comparison', isReached: isAt('comparing') },
      { hold: served, isReached: isAt('starting the old version') },
      { hold: String(release + 1), isReached: isAt('migrating and starting the new version') }
    ]
    const migration = `ALTER TABLE orders ADD late int; UPDATE hold SET mark = mark; SELECT pause(step, 'migration') FROM hold`
    const begin = (): Promise<unknown> => deploy(runSql(migration), '--for', '1ms')
    // The killed peer cannot know that its run has not begun.
    const repeat = (): Promise<unknown> => sign('migrate-again', String(release))
    for (const [at, { hold, isReached }] of steps.entries()) {
      live.sql(database, `DELETE FROM hold; INSERT INTO hold VALUES ('${hold}', 'set')`)
      await (at === 0 ? begin() : repeat())
      await until(`step ${at} is reached`, isReached, BOUND_MS)
      let processes: number[] = []
      // Neither program runs between the end of initdb and the start of the server.
      const hasDatabase = (): boolean => {
        processes = listProcesses()
        return processes.some((pid) => ['initdb', 'postgres'].includes(nameOf(pid)!))
      }
      await until(`a program of the database runs at step ${at}`, hasDatabase, BOUND_MS)
      await fleet.switchOff(first)
      await until(`the processes of step ${at} have ended`, () => processes.every(isEnding), BOUND_MS)
      assert.ok(existsSync(join(directory, 'postgres')))
      await fleet.switchOn(first)
      await until(`the copy of step ${at} is deleted`, () => !existsSync(directory), BOUND_MS)
      await fleet.untilServes(first, Number(served))
      assert.ok(!hasColumn('late'))
    }
  })

  it('L54: hasten skips the rehearsal only with its flag', async () => {
    const version = String(release)
    await sign('migrate-again', version)
    assert.match((await sign('hasten', version)).said, /still rehearsed.*--skip-database-rehearsal/)
    assert.ok(!hasColumn('late'))
    const { code, said } = await sign('hasten', version, '--skip-database-rehearsal')
    assert.equal(code, 0, said)
    for (const till of fleet.tills) await fleet.untilServes(till, release)
    assert.ok(hasColumn('late'))
    await until('the copy is deleted', () => !existsSync(join(fleet.directory, first.name, 'host/rehearsal')), BOUND_MS)
  })
})
