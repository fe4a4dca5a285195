/** Checks on random databases and migrations that skipping the unchanged bytes never changes what a comparison finds (SPEC L55). */
import assert from 'node:assert/strict'
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import * as fc from 'fast-check'
import type { Finding } from '../../../../../node/platform/rehearsal/findings.ts'
import { objectFiles, takeInventory } from '../../../../../node/platform/rehearsal/state/inventory.ts'
import { compareCounts, compareStates } from '../../../../../node/platform/rehearsal/state/losses.ts'
import { RealChanges } from '../../../../../node/platform/rehearsal/state/real-changes.ts'

/** With pages of 512 bytes, this many rows make a tree of three levels. */
const ROWS = 1500
const TABLES = {
  plain: '(id INTEGER PRIMARY KEY, text, more)',
  named: '(id TEXT PRIMARY KEY, text, more)',
  keyless: '(id, text, more)',
  clustered: '(id INTEGER PRIMARY KEY, text, more) WITHOUT ROWID'
}
const numbers = (from: number, count: number): string =>
  `WITH RECURSIVE n(i) AS (SELECT ${from} UNION ALL SELECT i + 1 FROM n LIMIT ${count})`

/** Every hundredth row has overflow pages. The ids are negative too, and need up to nine bytes. */
const fill = (table: string, from: number, count: number): string => `${numbers(from, count)}
  INSERT OR IGNORE INTO ${table} (id, text, more)
  SELECT (i - 300) * 1000000000000, 'text of the row ' || i, iif(i % 100 = 0, printf('%.2000c', 'x'), i) FROM n`

const STATEMENTS: ((table: string, at: number, count: number) => string)[] = [
  (table, at, count) => fill(table, ROWS + at, count),
  (table, at, count) =>
    `DELETE FROM ${table} WHERE text IN (${numbers(at, count)} SELECT 'text of the row ' || i FROM n)`,
  (table, at) => `UPDATE ${table} SET text = upper(text) WHERE text = 'text of the row ${at}'`,
  (table, at) => `UPDATE ${table} SET text = NULL WHERE text = 'text of the row ${at}'`,
  // SQLite overwrites a value of the same size in place, so only its last overflow page changes.
  (table, at) =>
    `UPDATE ${table} SET more = substr(more, 1, 1999) || 'y' WHERE text = 'text of the row ${at - (at % 100)}'`,
  (table, at) => `CREATE TEMP TABLE one AS SELECT * FROM ${table} WHERE text = 'text of the row ${at}';
    DELETE FROM ${table} WHERE text = 'text of the row ${at}'; INSERT INTO ${table} SELECT * FROM one; DROP TABLE one`,
  (table) => `DELETE FROM ${table}`,
  (table) => `DROP TABLE ${table}; CREATE TABLE ${table} ${TABLES[table as keyof typeof TABLES]}`,
  (table, _, count) => `ALTER TABLE ${table} ADD added${count}_${_} DEFAULT 1`,
  () => 'VACUUM',
  () => 'PRAGMA wal_checkpoint(PASSIVE)'
]

const statement = fc
  .tuple(
    fc.constantFrom(...STATEMENTS),
    fc.constantFrom(...Object.keys(TABLES)),
    fc.nat(ROWS),
    fc.constantFrom(1, 9, 400)
  )
  .map(([write, table, at, count]) => write(table, at, count))

const scenario = fc.record({
  settings: fc.subarray(['auto_vacuum = FULL', 'secure_delete = ON', 'journal_mode = WAL']),
  served: fc.array(statement, { maxLength: 3 }),
  migration: fc.array(statement, { minLength: 1, maxLength: 3 })
})

/** Copies the files while the database is open, so that the copy has a WAL. */
function runAndCopy(live: DatabaseSync, statements: readonly string[], from: string, to: string): void {
  for (const sql of new Set(statements)) live.exec(sql)
  cpSync(from, to, { recursive: true })
}

const brief = (findings: readonly Finding[]): string[] =>
  findings
    .flatMap(({ halts, kind, subject, fields, count }) => (halts ? [`${kind} ${subject} ${fields} ${count}`] : []))
    .sort()

export async function checkSkippedRows(numRuns: number, seed: number): Promise<void> {
  const property = fc.property(scenario, ({ settings, served, migration }) => {
    const work = mkdtempSync(join(tmpdir(), 'upstart-skipped-'))
    using stack = new DisposableStack()
    stack.defer(() => rmSync(work, { recursive: true }))
    const live = join(work, 'live')
    const states = { before: join(work, 'before'), after: join(work, 'after') }
    mkdirSync(objectFiles(live), { recursive: true })
    const database = stack.use(new DatabaseSync(join(objectFiles(live), 'app.db')))
    for (const setting of ['page_size = 512', 'synchronous = OFF', ...settings]) database.exec(`PRAGMA ${setting}`)
    for (const [table, columns] of Object.entries(TABLES))
      database.exec(`CREATE TABLE ${table} ${columns}; ${fill(table, 0, ROWS)}`)
    runAndCopy(database, served, live, states.before)
    runAndCopy(
      database,
      migration.filter((one) => !served.includes(one)),
      live,
      states.after
    )
    const changes = new RealChanges(states, { entries: 'migrated', work, reserveBytes: 0 }, ['app.db'])
    const found = (['values', 'counts'] as const).map((method) => changes.compare(method))
    const before = takeInventory(states.before)
    const after = takeInventory(states.after)
    const expected = [compareStates(before, after, 'row'), compareCounts(before, after)]
    const describe = ({ findings, gaps }: (typeof expected)[number]) => [brief(findings), gaps]
    assert.deepEqual(found.map(describe), expected.map(describe))
  })
  await fc.assert(property, { numRuns, seed })
}
