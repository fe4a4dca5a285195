import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { freeBytes } from '../../../../../node/base/files/state-files.ts'
import { findProgram } from '../../../../../node/base/os/processes.ts'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { findingId, summarize } from '../../../../../node/platform/rehearsal/findings.ts'
import type { RehearsalReport } from '../../../../../node/platform/rehearsal/report.ts'
import {
  findFreePort,
  INSTALLATION,
  LiveServer,
  makeServerDirectory,
  PASSWORD,
  rehearse,
  sampleOf
} from './live-server.ts'

const CUSTOMERS = `CREATE TABLE customers (id int PRIMARY KEY, name text, phone text);
  INSERT INTO customers SELECT n, 'customer ' || n, '+1 555 ' || n FROM generate_series(1, 1000) n;`

const listHalting = ({ findings }: RehearsalReport): string[] =>
  findings.filter(({ halts }) => halts).map((one) => findingId('Shop', one).replace(/^Shop:|@\w+$/g, ''))

function assertPassed(report: RehearsalReport): void {
  assert.deepEqual([listHalting(report), report.obstacle, report.upgrade.failure], [[], null, null])
}

describe('the rehearsal of a PostgreSQL database @long', function () {
  this.timeout(180_000)
  let live: LiveServer
  const create = (schema: string, options?: string): string => live.urlOf(live.create(schema, options))

  /** Makes `customers` too large for the disk. The size of a table includes this file, which is sparse and is never read. */
  function inflate(database: string): void {
    const fork = join(live.directory, 'data', live.sql(database, `SELECT pg_relation_filepath('customers') || '_init'`))
    writeFileSync(fork, '')
    truncateSync(fork, freeBytes(live.directory))
  }

  before(async function () {
    if (INSTALLATION === undefined) this.skip() // lacks: postgresql
    if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
    live = new LiveServer()
    await live.start()
  })
  after(() => live?.stop())

  it('Q43: finds lost rows, columns and values, and only reads the live database', async () => {
    const tables = ['erased', 'cut', 'deleted', 'narrowed', 'dropped', 'readded', 'truncated', 'cache']
    const url = create(`${tables.map((name) => CUSTOMERS.replaceAll('customers', name)).join('')}
      CREATE TABLE prices (id int PRIMARY KEY, amount numeric(8, 2), a bool, b bool); INSERT INTO prices VALUES (1, 5.25, true, true);
      CREATE SCHEMA "Odd one"; CREATE TABLE "Odd one"."it's" ("a""b" text); INSERT INTO "Odd one"."it's" VALUES ('x'), ('y');
      CREATE TABLE events (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE early PARTITION OF events DEFAULT;
      INSERT INTO events VALUES (1), (2);`)
    const logged = live.log.length
    const report = await rehearse(
      url,
      `UPDATE erased SET phone = NULL WHERE id % 2 = 0; UPDATE cut SET phone = left(phone, 8);
      DELETE FROM deleted WHERE id = 7; INSERT INTO deleted VALUES (2000); ALTER TABLE narrowed DROP phone; DROP TABLE dropped;
      ALTER TABLE readded DROP name, ADD name text DEFAULT 'x'; TRUNCATE truncated, cache;
      ALTER TABLE prices ALTER amount TYPE int, DROP b; UPDATE "Odd one"."it's" SET "a""b" = 'x'; DROP TABLE early;`,
      { scratchTables: ['cach*'] }
    )
    assert.deepEqual(listHalting(report).sort(), [
      ...['changed:table:Odd_one.it_s:a_b', 'changed:table:cut:phone', 'changed:table:erased:phone'],
      ...['changed:table:narrowed:phone', 'changed:table:prices:amount:b', 'changed:table:readded:name'],
      ...['lost:table:deleted', 'lost:table:dropped', 'lost:table:events', 'lost:table:truncated'],
      ...['vanished:dropped', 'vanished:narrowed:phone', 'vanished:prices:b']
    ])
    const erased = report.findings.find(({ subject }) => subject === 'erased')!
    assert.equal(summarize(erased), 'table erased: 500 of 1,000 rows changed after the upgrade (phone)')
    assert.match(erased.examples[0]!, /^the row '\d+': '\+1 555 \d+' becomes NULL$/)
    const statements = [...live.log.slice(logged).matchAll(/(?:statement|execute [^:]*): \s*(\w+(?: .*)?)/g)].map(
      (one) => one[1]!
    )
    const reads = /^(SELECT|WITH|SET|BEGIN|PREPARE|EXECUTE|LOCK TABLE .* IN ACCESS SHARE MODE|COPY .* TO stdout)/
    assert.ok(statements.some((one) => one.includes('READ ONLY')))
    assert.deepEqual(
      statements.filter((one) => !reads.test(one)),
      []
    )
  })

  it('Q43: passes filled values, wider types, renames, moved values and the bookkeeping of a tool', async () => {
    const url =
      create(`${['filled', 'renamed', 'moved', 'rebuilt', 'contracted'].map((name) => CUSTOMERS.replaceAll('customers', name)).join('')}
      UPDATE filled SET phone = CASE WHEN id > 10 THEN '' END; ALTER TABLE contracted ADD title text; UPDATE contracted SET title = name;
      CREATE TABLE kinds (id int PRIMARY KEY, n int, f real, t timestamp, d date, j json, s text, v varchar(5), c char(5), b int, unused text);
      INSERT INTO kinds VALUES (1, 5, 0.1, '2020-01-01 10:00', '2020-01-01', '{"a":  1}', '{"b":2}', 'abc', 'ab', 1);
      CREATE TABLE unkeyed AS TABLE kinds; CREATE TABLE alembic_version (version_num text PRIMARY KEY); INSERT INTO alembic_version VALUES ('a');`)
    const widen = (
      table: string
    ) => `ALTER TABLE ${table} ALTER id TYPE bigint, ALTER n TYPE numeric(9, 2), ALTER f TYPE float8,
      ALTER t TYPE timestamptz, ALTER d TYPE timestamp, ALTER j TYPE jsonb, ALTER s TYPE jsonb USING s::jsonb, ALTER v TYPE text,
      ALTER c TYPE text, ALTER b TYPE bool USING b = 1, DROP unused;`
    const report = await rehearse(
      url,
      `UPDATE filled SET phone = 'unknown'; ALTER TABLE renamed RENAME name TO title; ALTER TABLE renamed RENAME TO clients;
      ALTER TABLE moved ADD mobile text; UPDATE moved SET mobile = phone; ALTER TABLE moved DROP phone; ALTER TABLE contracted DROP name;
      CREATE TABLE copied AS TABLE rebuilt; DROP TABLE rebuilt; ${widen('kinds')} ${widen('unkeyed')} UPDATE alembic_version SET version_num = 'b';`
    )
    // Q47: the old code may still use the former names.
    assertPassed({ ...report, findings: report.findings.filter(({ kind }) => kind !== 'vanished') })
    assert.equal(report.compared.rows, 5003)
  })

  it('Q42: keeps the encoding, the settings, the extensions and the privileges, and offers TLS', async () => {
    const name = live.create(
      `CREATE EXTENSION citext; CREATE SCHEMA shop; CREATE TABLE shop.notes (text citext); INSERT INTO shop.notes VALUES (chr(233));
      ALTER TABLE shop.notes ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON shop.notes TO reader USING (true);
      ALTER ROLE shop IN DATABASE :DBNAME SET search_path = shop, public;`,
      'ENCODING LATIN1 TEMPLATE template0'
    )
    live.sql(
      name,
      'CREATE TABLE foreign_secrets (id serial); CREATE TABLE shared (); GRANT SELECT ON shared TO shop',
      'admin'
    )
    const refused = (statement: string) =>
      `BEGIN ${statement}; RAISE 'allowed'; EXCEPTION WHEN insufficient_privilege THEN NULL; END;`
    const report = await rehearse(
      `postgresql://shop:${PASSWORD}@127.0.0.1:${live.port}/${name}?sslmode=require`,
      `\\connect -reuse-previous=on sslmode=require
      UPDATE notes SET text = text; COMMENT ON EXTENSION citext IS 'mine'; CREATE SCHEMA more;
      DO $$ BEGIN
        ASSERT current_setting('server_encoding') = 'LATIN1' AND current_database() = '${name}' AND current_user = 'shop';
        ${refused('DELETE FROM shared')} ${refused('CREATE ROLE other')} ${refused("PERFORM pg_read_file('PG_VERSION')")}
      END $$`
    )
    assertPassed(report)
    assert.match(report.skipped.join(), /foreign_secrets.*has no privilege/)
    assert.ok(!JSON.stringify(report).includes(encodeURIComponent(PASSWORD)))
    const intruder = await rehearse(create(''), '\\connect - upstart_rehearsal')
    assert.deepEqual(listHalting(intruder), ['failure:migrateOnce'])
    assert.match(intruder.upgrade.failure!.reason, /password/)
  })

  it('Q43: finds a long lock on a table or on most of its rows, but none on a few rows or a new table', async () => {
    const url = create(
      ['altered', 'updated', 'few', 'batched'].map((name) => CUSTOMERS.replaceAll('customers', name)).join('')
    )
    const report = await rehearse(
      url,
      `BEGIN; ALTER TABLE altered ADD tax int; UPDATE updated SET name = name; UPDATE few SET name = name WHERE id < 100;
      CREATE TABLE added (id int); SELECT pg_sleep(5); COMMIT;
      DO $$ BEGIN FOR n IN 0..19 LOOP UPDATE batched SET name = name; PERFORM pg_sleep(0.1); COMMIT; END LOOP; END $$`,
      { settings: { postgres: 'DATABASE_URL', lockLimit: '1500ms' } }
    )
    assert.deepEqual(listHalting(report), ['lock:table:altered', 'lock:table:updated'])
    assert.match(
      summarize(report.findings[1]!),
      /^table updated: "migrateOnce" kept writers from most of its rows for \d/
    )
  })

  it('Q42: leaves the large tables empty only as long as the migration does not use them', async () => {
    const url =
      create(`${CUSTOMERS} CREATE TABLE notes (customer int REFERENCES customers); INSERT INTO notes VALUES (1);
      CREATE MATERIALIZED VIEW names AS SELECT name FROM customers`)
    const idle = await rehearse(url, 'TABLE notes', { smallBytes: 20_000 })
    assertPassed(idle)
    assert.deepEqual([idle.migrations, idle.compared.rows], [1, 1])
    const granting = await rehearse(url, 'GRANT SELECT ON customers TO reader', { smallBytes: 20_000 })
    assert.deepEqual([granting.migrations, granting.obstacle], [2, null])
    const erasing = await rehearse(url, 'UPDATE customers SET phone = NULL', { smallBytes: 20_000 })
    assert.deepEqual([erasing.migrations, listHalting(erasing)], [2, ['changed:table:customers:phone']])
  })

  describe('a partial copy', () => {
    const SCHEMA = `${CUSTOMERS} CREATE TABLE notes (customer int); INSERT INTO notes VALUES (1)`
    const traffic = { reads: [sampleOf('GET', '/note')], collectWrites: async () => [] }
    const JOIN = 'SELECT 1 / count(*) FROM notes JOIN customers ON id = customer'

    it('Q42: does not halt new code that joins an empty table, not even in an interim report', async () => {
      const interims: RehearsalReport[] = []
      const routes = { old: { '/note': 'TABLE notes' }, next: { '/note': JOIN } }
      const interim = (one: RehearsalReport): void => void interims.push(one)
      const report = await rehearse(create(SCHEMA), 'TABLE notes', { smallBytes: 20_000, traffic, routes, interim })
      assertPassed(report)
      assert.deepEqual([report.findings, report.compared.rows], [[], 1001])
      assert.ok(interims.some(({ findings }) => findings.length > 0))
      assert.deepEqual(interims.flatMap(listHalting), [])
    })

    it('Q42: has its finding confirmed by a full copy, and is not rehearsed if that does not fit', async () => {
      const name = live.create(SCHEMA)
      const confirmed = await rehearse(live.urlOf(name), 'DELETE FROM notes', { smallBytes: 20_000 })
      assert.deepEqual([confirmed.migrations, listHalting(confirmed)], [2, ['lost:table:notes']])
      assert.equal(confirmed.findings.length, 1)
      inflate(name)
      const unconfirmed = await rehearse(live.urlOf(name), 'DELETE FROM notes', { smallBytes: 20_000 })
      assert.deepEqual([listHalting(unconfirmed), unconfirmed.obstacle, unconfirmed.compared.rows], [[], 'space', 0])
      assert.match(summarize(unconfirmed.findings[0]!), /^table notes: .*only a copy with empty tables/)
    })

    it('L54: keeps a loss in the files as a note if the full copy does not fit', async () => {
      const name = live.create(SCHEMA)
      const { findings, ...report } = await rehearse(live.urlOf(name), 'DELETE FROM notes')
      const lost = { ...findings[0]!, subject: 'uploads/*', unit: 'file' } as const
      const files = { mustStart: false, run: async () => ({ ...report, findings: [lost] }) }
      inflate(name)
      const unconfirmed = await rehearse(live.urlOf(name), 'TABLE notes', { smallBytes: 20_000, files })
      assert.deepEqual([listHalting(unconfirmed), unconfirmed.obstacle], [[], 'space'])
      assert.match(unconfirmed.findings.map(summarize).join(), /^uploads.*only a copy with empty tables/)
    })
  })

  describe('the replay', () => {
    const routes = { '/name': 'SELECT name FROM customers', '/join': 'INSERT INTO customers (id) VALUES (5000)' }
    const traffic = { reads: [sampleOf('GET', '/name')], collectWrites: async () => [sampleOf('POST', '/join')] }

    it('Q43: finds the requests that fail in the old code, with their error, and repeats each write on fresh data', async () => {
      const next = { ...routes, '/name': 'SELECT title FROM customers' }
      const migration = 'ALTER TABLE customers RENAME name TO title'
      const report = await rehearse(create(CUSTOMERS), migration, { traffic, routes: { old: routes, next } })
      assert.deepEqual(listHalting(report), ['vanished:customers:name', 'old-code-fails:GET:/name'])
      assert.match(summarize(report.findings[1]!), /failed instead of succeeding in the old code on the new schema/)
      assert.match(report.firstFailure!.output.join(), /column "name" does not exist/)
      assert.partialDeepStrictEqual(report.compared, { reads: 1, writes: 1, refusedWrites: 0 })
    })

    it('Q43: finds a forgotten migration, but not a request that fails without the migration too', async () => {
      const old = { ...routes, '/join': 'SELECT missing_service()' }
      const next = { ...old, '/name': 'SELECT title FROM customers' }
      const report = await rehearse(create(CUSTOMERS), 'SELECT', { traffic, routes: { old, next } })
      assert.deepEqual(listHalting(report), ['fails:GET:/name'])
    })

    it('Q42: names a failing route only with the words of the code, so that one finding covers all customers', async () => {
      const paths = ['/customers/zoe-quist', '/customers/ada-brandt']
      const personal = Object.fromEntries(paths.map((path) => [path, 'SELECT note FROM customers']))
      const report = await rehearse(create(CUSTOMERS), 'SELECT', {
        traffic: { reads: paths.map((path) => sampleOf('GET', path)), collectWrites: async () => [] },
        routes: { old: Object.fromEntries(paths.map((path) => [path, 'SELECT'])), next: personal },
        source: 'customers'
      })
      assert.deepEqual(
        report.findings.map(({ subject, count }) => [subject, count]),
        [['GET /customers/*', 2]]
      )
      assert.equal(report.firstFailure!.request, 'GET /customers/* in the new code')
      assert.doesNotMatch(JSON.stringify([report.coverage, report.skipped]), /quist/)
    })

    const PREPARE = 'PREPARE find AS SELECT * FROM customers'
    const prepared = { ...routes, start: PREPARE, '/name': 'EXECUTE find' }
    const ADD_COLUMN = 'ALTER TABLE customers ADD note text'

    it('Q43: finds a prepared statement that the migration breaks in the running old code', async () => {
      const report = await rehearse(create(CUSTOMERS), ADD_COLUMN, {
        traffic,
        routes: { old: prepared, next: prepared }
      })
      assert.deepEqual(listHalting(report), ['old-code-fails:GET:/name'])
      assert.match(summarize(report.findings[0]!), /lasts until the old code is restarted/)
      assert.match(report.firstFailure!.output.join(), /cached plan must not change result type/)
    })

    it("Q43: only reports a failure that a retry ends, and does not blame the migration for the old code's writes", async () => {
      const start = `DELETE FROM customers WHERE id = 1; ${PREPARE}`
      const old = { ...prepared, start, error: `DEALLOCATE find; ${PREPARE}` }
      const name = live.create(CUSTOMERS)
      live.sql(name, `CREATE USER founder CREATEROLE CREATEDB IN ROLE shop PASSWORD $$${PASSWORD}$$`, 'admin')
      const migration = `CREATE ROLE auditor; CREATE DATABASE queue TEMPLATE template0; ${ADD_COLUMN}`
      const url = live.urlOf(name).replace('//shop:', '//founder:')
      const report = await rehearse(url, migration, { traffic, routes: { old, next: old } })
      assertPassed(report)
      assert.partialDeepStrictEqual(report.findings, [{ subject: 'GET /name', isReported: true }])
      assert.match(summarize(report.findings[0]!), /a retry succeeded/)
    })

    it('Q43: waits if the migration fails only next to the old code', async () => {
      const old = { ...routes, start: 'BEGIN; TABLE customers' }
      const migration = `SET lock_timeout = 100; ${ADD_COLUMN}`
      const report = await rehearse(create(CUSTOMERS), migration, { traffic, routes: { old, next: routes } })
      assert.deepEqual([listHalting(report), report.obstacle], [[], 'error'])
      assert.match(report.upgrade.failure!.reason, /lock timeout/)
    })

    it('Q43: keeps the findings about the data if the application cannot start without other services', async () => {
      const report = await rehearse(create(CUSTOMERS), 'DELETE FROM customers', { traffic })
      assert.deepEqual([listHalting(report), report.obstacle], [['lost:table:customers'], null])
      assert.match(report.skipped.join(), /rehearse: { variables/)
    })

    it('L54: a new schema waits, with both errors, if the application cannot start without other services', async () => {
      const report = await rehearse(create(CUSTOMERS), ADD_COLUMN, { traffic })
      assert.deepEqual([listHalting(report), report.obstacle], [[], 'error'])
      assert.match(report.skipped[0]!, /^not rehearsed: the old code does not start.*rehearse: { variables/)
      for (const failure of [report.oldFailure, report.upgrade.failure]) assert.match(failure!.reason, /Redis/)
    })
  })

  describe('an obstacle', () => {
    function assertWaits(report: RehearsalReport, cause: RegExp): void {
      assert.notEqual(report.obstacle, null)
      assert.match(report.skipped[0]!, cause)
    }

    it('L54: is hidden rows, missing programs, a missing grant, a command that does not connect, or the time', async () => {
      const hidden = `${CUSTOMERS} ALTER TABLE customers ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY`
      assertWaits(await rehearse(create(hidden), 'SELECT'), /row-level security hides rows of customers/)
      const url = create(CUSTOMERS)
      assertWaits(await rehearse(url, 'SELECT', { installations: [] }), /apt-get install postgresql/)
      assertWaits(await rehearse(url, 'SELECT', { grants: {} }), /database at DATABASE_URL could not be read/)
      assertWaits(await rehearse(url, ''), /without connecting to the copy/)
      const stopped = new AbortController()
      const activity = (text: string): void =>
        void (text.startsWith('running') && setTimeout(() => stopped.abort(), 500))
      assertWaits(await rehearse(url, 'SELECT pg_sleep(170)', { signal: stopped.signal, activity }), /ran out of time/)
    })

    it('L54: is a failure that the old migration shares, whereas any other failure is a finding', async () => {
      const url = create(CUSTOMERS)
      const needing = (service: string): string => `DO $$ BEGIN RAISE '${service} cannot be reached'; END $$`
      const shared = await rehearse(url, needing('the queue'), { oldMigration: needing('Redis') })
      assertWaits(shared, /^not rehearsed: .* fails on the copy too; .*rehearse: { variables/)
      assert.deepEqual([shared.findings, shared.hasMigratedCopy], [[], false])
      assert.match(shared.oldFailure!.reason, /Redis cannot/)
      assert.match(shared.upgrade.failure!.reason, /the queue cannot/)
      // The old command must not meet what the failed one has left.
      const own = await rehearse(url, 'DROP TABLE customers; TABLE typo', { oldMigration: 'TABLE customers' })
      assert.deepEqual([listHalting(own), own.obstacle], [['failure:migrateOnce'], null])
      assert.match(summarize(own.findings[0]!), /nothing was compared/)
      assert.match(own.skipped.join(), /data of the database, because "migrateOnce" did not succeed/)
    })

    it('L54: is a missing extension, or too little disk space', async () => {
      const extended = live.create('CREATE EXTENSION citext; CREATE TABLE notes (text citext)')
      live.sql(extended, `UPDATE pg_extension SET extname = 'absent' WHERE extname = 'citext'`, 'admin')
      const lacking = await rehearse(live.urlOf(extended), 'SELECT')
      assertWaits(lacking, /lacks the extension absent; install .*"apt-cache search postgresql-\d+ absent"/)
      const large = live.create(CUSTOMERS)
      inflate(large)
      const full = await rehearse(live.urlOf(large), 'DELETE FROM customers')
      assertWaits(full, /the copies need [\d,]+ MiB; free that much/)
      assert.equal(full.obstacle, 'space')
    })

    it('Q42: is a dump that would lack tables which the migration can change', async () => {
      const name = live.create(CUSTOMERS)
      const password = `PASSWORD $$${PASSWORD}$$`
      live.sql(
        name,
        `CREATE USER dumper BYPASSRLS ${password}; CREATE USER deployer NOINHERIT IN ROLE shop ${password}`,
        'admin'
      )
      const urlFor = (user: string): string => live.urlOf(name).replace('//shop:', `//${user}:`)
      const through = (direct: string) =>
        rehearse(live.urlOf(name), 'DROP TABLE IF EXISTS customers', {
          settings: { postgres: 'DATABASE_URL', direct: 'DIRECT_URL' },
          variables: { DATABASE_URL: live.urlOf(name), DIRECT_URL: direct }
        })
      assertWaits(await through(live.urlOf('postgres')), /"database.direct" leads to another database/)
      assertWaits(await through(urlFor('dumper')), /the role dumper may not read all of customers; grant it SELECT/)
      const switching = await rehearse(urlFor('deployer'), 'SET ROLE shop; DROP TABLE IF EXISTS customers')
      assertWaits(switching, /the role deployer may not read all of customers/)
      live.sql(name, 'GRANT SELECT ON customers TO dumper')
      assert.deepEqual(listHalting(await through(urlFor('dumper'))), ['lost:table:customers', 'vanished:customers'])
    })

    it('Q42: is a pooler, through which nothing is dumped, unless the service names a direct address', async function () {
      const program = findProgram('pgbouncer', `${process.env['PATH']}:/usr/sbin`)
      if (program === null) this.skip() // lacks: pgbouncer
      const name = live.create(CUSTOMERS)
      const directory = makeServerDirectory()
      const port = await findFreePort()
      const server = `host=${live.socketDirectory} port=${live.port} dbname=${name} user=shop`
      const options = `listen_addr=127.0.0.1\nlisten_port=${port}\nauth_type=any\npool_mode=transaction\nunix_socket_dir=`
      writeFileSync(join(directory, 'pooler.ini'), `[databases]\npooled=${server}\n[pgbouncer]\n${options}\n`, {
        mode: 0o644
      })
      const pooler = spawn(program!, [
        ...(process.getuid!() === 0 ? ['-u', 'nobody'] : []),
        join(directory, 'pooler.ini')
      ])
      try {
        const lines = createInterface({ input: pooler.stderr })
        await new Promise((resolve) => lines.on('line', (line) => line.includes('process up') && resolve(line)))
        const logged = live.log.length
        const pooled = live.urlOf('pooled', port)
        assertWaits(await rehearse(pooled, 'SELECT'), /leads to a pooler/)
        assert.doesNotMatch(live.log.slice(logged), /set_config|SET (?!application_name|client_encoding)/)
        const report = await rehearse(pooled, 'DELETE FROM customers', {
          settings: { postgres: 'DATABASE_URL', direct: 'DIRECT_URL' },
          variables: { DATABASE_URL: pooled, DIRECT_URL: live.urlOf(name) }
        })
        assert.deepEqual(listHalting(report), ['lost:table:customers'])
        assert.equal(report.variables['DIRECT_URL'], report.variables['DATABASE_URL'])
      } finally {
        pooler.kill('SIGKILL')
        await once(pooler, 'close')
        rmSync(directory, { recursive: true })
      }
    })
  })
})
