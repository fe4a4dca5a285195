/** SPEC Q20: one change at a random place in random data is found, or its place is listed as not compared. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import * as fc from 'fast-check'
import { joinOutcomes, partition } from '../../../../../node/platform/rehearsal/coverage.ts'
import { objectFiles, takeInventory } from '../../../../../node/platform/rehearsal/state/inventory.ts'
import {
  combineLosses,
  compareCounts,
  compareStates,
  STORED_UNITS,
  withoutOwnChanges
} from '../../../../../node/platform/rehearsal/state/losses.ts'
import { Generator } from '../../../../../src/prng.ts'

/** The collation RTRIM is later renamed to one that SQLite lacks. Without it, this table cannot be read at all. */
const UNREADABLE = 'TABLE # (id TEXT COLLATE RTRIM PRIMARY KEY, a, b, seen) WITHOUT ROWID'
const TABLES = [
  'TABLE # (id INTEGER PRIMARY KEY, a, b, seen)',
  'TABLE # (id, a, b COLLATE NOCASE, seen)',
  'TABLE # (id PRIMARY KEY, a, b, seen) WITHOUT ROWID',
  'TABLE # (id TEXT COLLATE RTRIM PRIMARY KEY, a, b, seen)',
  'TABLE # (id, a COLLATE RTRIM, b, seen, UNIQUE (a, id))',
  'VIRTUAL TABLE # USING fts4(id, a, b, seen)',
  'VIRTUAL TABLE # USING fts5(id, a, b, seen)',
  UNREADABLE
]
const ENCODINGS = ['utf8', 'marked', 'utf16le', 'latin1']
const VALUES = [null, 0, 7, '7', '007', 19.99, 1999, '', 'zoë', 'Zoë', 'zoé', 'a\\', '"],', 'é\\"'.repeat(15_000)]

type Row = Record<'id' | 'a' | 'b', string | number | null>

interface Stored {
  name: string
  format: string
  rows: Row[]
  /** Whether the field `seen` differs in each run of the service. */
  varies: boolean
}

function writeJson(path: string, { format, rows }: Stored, seen: number, run: number): void {
  const items = rows.map(({ id, a, b }) => (run === 0 ? { id, a, in: [{ b }], seen } : { seen, in: [{ b }], a, id }))
  const text = (format === 'marked' || format === 'utf16le' ? '\ufeff' : '') + JSON.stringify({ items }, null, run)
  writeFileSync(path, text, format === 'marked' ? 'utf8' : (format as BufferEncoding))
}

function writeState(directory: string, all: readonly Stored[], run: number): string {
  mkdirSync(objectFiles(directory), { recursive: true })
  using database = new DatabaseSync(join(objectFiles(directory), 'app.db'), { defensive: false } as object)
  database.exec('PRAGMA synchronous = OFF; BEGIN')
  for (const one of all) {
    const seen = one.varies ? run : 0
    if (ENCODINGS.includes(one.format)) writeJson(join(objectFiles(directory), one.name), one, seen, run)
    else {
      database.exec(`CREATE ${one.format.replace('#', one.name)}`)
      for (const { id, a, b } of one.rows)
        database.prepare(`INSERT INTO ${one.name} VALUES (?, ?, ?, ?)`).run(id, a, b, seen)
    }
  }
  database.exec("COMMIT; PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = replace(sql, 'RTRIM', 'own')")
  return directory
}

/** Returns a copy that lacks a row, has another value, or has two values swapped. */
function plant(random: Generator, stored: Stored): Stored {
  const rows = structuredClone(stored.rows)
  const row = random.pick(rows)
  const other = random.pick(rows)
  const field = random.pick(['a', 'b'] as const)
  if (random.chance(0.25)) random.take(rows)
  else if (random.chance(0.4) && row[field] !== other[field]) [row[field], other[field]] = [other[field], row[field]]
  else row[field] = random.pick(VALUES.filter((value) => value !== row[field]))
  return { ...stored, rows }
}

function checkSeed(root: string, seed: number): void {
  const random = new Generator(seed)
  const rowOf = (_: unknown, id: number): Row => ({ id, a: random.pick(VALUES), b: random.pick(VALUES) })
  const all = Array.from({ length: 1 + random.below(4) }, (_, at) => ({
    name: `data${at}`,
    format: random.pick([...TABLES, ...ENCODINGS]),
    rows: Array.from({ length: 1 + random.below(5) }, rowOf),
    varies: random.chance(0.4)
  }))
  const target = random.pick(all)
  const stateOf = (some: Stored[], run: number) => takeInventory(writeState(mkdtempSync(join(root, 's')), some, run))
  const changed = all.map((one) => (one === target ? plant(random, one) : one))
  const before = stateOf(all, 0)
  const after = stateOf(changed, 1)
  const control = stateOf(all, 2)
  const compare = (other: typeof before) => joinOutcomes(STORED_UNITS.map((unit) => compareStates(before, other, unit)))
  const counted = compareCounts(before, after)
  const restored = compare(after)
  const own = compare(control).findings
  const losses = combineLosses(counted.findings, restored).map((one) => withoutOwnChanges(one, own))
  const outcome = joinOutcomes([...losses, { gaps: counted.gaps }, { ...restored, findings: [] }])
  const { equal, different, notCompared } = partition(outcome)
  const sets = { equal, different, notCompared: notCompared.filter(({ element }) => element === undefined) }
  for (const one of all) {
    const found = Object.entries(sets).flatMap(([set, places]) =>
      places.some(({ name }) => name === one.name) ? set : []
    )
    const expected = one.format === UNREADABLE ? 'notCompared' : one === target ? 'different' : 'equal'
    assert.deepEqual(found, [expected], one.format)
    if (expected === 'equal')
      assert.equal(
        notCompared.some(({ name }) => name === one.name),
        one.varies
      )
  }
  assert.equal(
    outcome.findings.some(({ halts }) => halts),
    target.format !== UNREADABLE
  )
}

describe('a change that is planted in random databases and JSON files', () => {
  for (const [numRuns, tag] of [
    [25, ''],
    [400, ' @long']
  ] as const)
    it(`is found or listed, and affects no other place, in ${numRuns} states${tag}`, async () => {
      const property = fc.property(fc.noShrink(fc.noBias(fc.nat())), (seed) => {
        const root = mkdtempSync(join(tmpdir(), 'upstart-planted-'))
        try {
          checkSeed(root, seed)
        } finally {
          rmSync(root, { recursive: true })
        }
      })
      await fc.assert(property, { numRuns })
    }).timeout(300_000)
})
