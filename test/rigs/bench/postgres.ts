/**
 * `scripts/bench postgres` times the rehearsal of a declared database, without a peer and without the replay of requests. It needs the
 * server programs of PostgreSQL, and disk space for five copies of the database.
 */
import assert from 'node:assert/strict'
import { execSync } from 'node:child_process'
import { parseArgs } from 'node:util'
import { INSTALLATION, LiveServer, rehearse } from '../../node/platform/rehearsal/postgres/live-server.ts'
import { spreadOf } from './calls/alternating.ts'
import { atMost, printed } from './calls/table.ts'

const { values } = parseArgs({
  options: { mib: { type: 'string', default: '1024' }, rounds: { type: 'string', default: '3' } }
})
if (INSTALLATION === undefined) throw new Error('PostgreSQL is missing; run "apt-get install postgresql"')

/** With its index, a row takes about 480 bytes. */
const ROWS_PER_MIB = 2_200
const PENDING = 'ALTER TABLE customers ADD note text'
const NOTHING_PENDING = 'TABLE applied'
const BY_HAND = `pg_dump "$LIVE" | psql -q -o /dev/null "$COPY" && psql -q "$COPY" -c '${PENDING}'`

const schemaOf = (rows: number): string => `CREATE TABLE applied (name text);
  CREATE TABLE customers AS SELECT id, repeat(md5(id::text), 12) AS name, '+1 555 ' || id AS phone FROM generate_series(1, ${rows}) id;
  ALTER TABLE customers ADD PRIMARY KEY (id)`

const live = new LiveServer()
const urlOf = (database: string): string => `${live.urlOf(database)}?sslmode=disable`
const peakMib = (): number => process.resourceUsage().maxRSS / 1024

async function timeRehearsal(database: string, migration: string): Promise<number> {
  const begun = performance.now()
  const { findings, obstacle } = await rehearse(urlOf(database), migration)
  assert.deepEqual({ findings, obstacle }, { findings: [], obstacle: null })
  return performance.now() - begun
}

function timeByHand(database: string): number {
  const copy = live.create('')
  const env = { PATH: `${INSTALLATION}:${process.env['PATH']}`, LIVE: urlOf(database), COPY: urlOf(copy) }
  const begun = performance.now()
  execSync(BY_HAND, { env })
  const tookMs = performance.now() - begun
  live.sql('postgres', `DROP DATABASE ${copy}`, 'admin')
  return tookMs
}

await live.start()
try {
  const empty = live.create(schemaOf(0))
  const large = live.create(schemaOf(Number(values.mib) * ROWS_PER_MIB))
  await timeRehearsal(empty, PENDING)
  const leastMib = peakMib()
  const pending: number[] = []
  const idle: number[] = []
  for (let round = 0; round < Number(values.rounds); round++) {
    pending.push((await timeRehearsal(large, PENDING)) / timeByHand(large))
    idle.push((await timeRehearsal(large, NOTHING_PENDING)) / (await timeRehearsal(empty, NOTHING_PENDING)))
  }
  console.log(`the database has ${live.sql(large, 'SELECT pg_size_pretty(pg_database_size(current_database()))')}`)
  const rows = [
    { what: 'a new column', baseline: 'dump, restore and migration by hand', ...atMost(3, spreadOf(pending)) },
    { what: 'no pending migration', baseline: 'an empty database', ...atMost(1.5, spreadOf(idle)) },
    { what: 'peak memory', baseline: 'an empty database', ...atMost(1.25, spreadOf([peakMib() / leastMib])) }
  ]
  console.log(printed(rows, []))
} finally {
  live.stop()
}
