import assert from 'node:assert/strict'
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import { writeMigration } from '../../../../../node/platform/applications/sandbox/application-record.ts'
import {
  type ComparisonPlan,
  compareMigration
} from '../../../../../node/platform/rehearsal/applications/real-migration.ts'
import { findingId } from '../../../../../node/platform/rehearsal/findings.ts'
import inspect from '../../../../../node/platform/rehearsal/state/inspection.ts'
import { objectFiles } from '../../../../../node/platform/rehearsal/state/inventory.ts'

const RELEASE = { data: ['shop.db', 'uploads'], scratchTables: ['cache'], strict: false, hasAdapter: false }
const SCHEMA = `PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF;
  CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT); INSERT INTO notes (text) VALUES ('milk'), ('plants');
  CREATE TABLE cache (value TEXT); INSERT INTO cache VALUES ('old')`
/** The clock of a file system advances at least this often. */
const TICK_MS = 12

const hostWith = (run: typeof inspect) =>
  ({
    warmInspection: async () => ({
      run: async (...args: Parameters<typeof inspect>) => run(...args),
      kill: async () => {}
    })
  }) as unknown as ComparisonPlan['host']

function execute(directory: string, sql: string): void {
  using database = new DatabaseSync(join(directory, 'shop.db'))
  database.exec(`PRAGMA synchronous = OFF; ${sql}`)
}

describe('L55: the comparison of a real migration', () => {
  let root: string
  const at = (...path: string[]): string => join(root, ...path)
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'upstart-compared-'))
  })
  afterEach(() => rmSync(root, { recursive: true }))

  async function compare(migrate: string | ((directory: string) => void), changes: Partial<ComparisonPlan> = {}) {
    const old = objectFiles(at('old'))
    const next = objectFiles(at('new'))
    for (const directory of [join(old, 'uploads'), at('before'), at('after'), at('code')])
      mkdirSync(directory, { recursive: true })
    writeFileSync(at('code', 'schema.sql'), `${SCHEMA} uploads total`)
    execute(old, SCHEMA)
    for (const name of ['a.json', 'b.json']) {
      writeFileSync(join(old, 'uploads', name), '{"total":1}')
      utimesSync(join(old, 'uploads', name), 1000, 1000)
    }
    cpSync(old, next, { recursive: true, preserveTimestamps: true })
    await delay(TICK_MS)
    const began = Date.now()
    await delay(TICK_MS)
    if (typeof migrate === 'string') execute(next, migrate)
    else migrate(next)
    writeMigration(next, { archive: '', data: RELEASE.data, migrated: [began, Date.now()] })
    const report = await compareMigration({
      host: hostWith(inspect),
      states: { before: at('old'), after: at('new') },
      copies: { before: at('before'), after: at('after') },
      declared: { changes: [], loses: [], release: RELEASE },
      code: [at('code')],
      reserveBytes: 0,
      signal: new AbortController().signal,
      ...changes
    })
    const halting = report.findings.filter(({ halts }) => halts)
    return { ...report, halting: halting.map((one) => `${findingId('Shop', one)} ${one.count}/${one.of}`) }
  }

  for (const [sql, halting] of [
    ['DELETE FROM notes WHERE id = 1', ['Shop:lost:table:notes 1/2']],
    ['DROP TABLE notes', ['Shop:lost:table:notes 2/2']],
    ["UPDATE notes SET text = 'unknown'", ['Shop:changed:table:notes:text 2/2']],
    ['UPDATE notes SET text = NULL', ['Shop:changed:table:notes:text 2/2']],
    ['ALTER TABLE notes DROP text', ['Shop:changed:table:notes:text 2/2']],
    ['ALTER TABLE notes ADD done INTEGER DEFAULT 0; DELETE FROM cache', []],
    ['ALTER TABLE notes RENAME text TO body', []]
  ] as const)
    it(`finds ${halting[0] ?? 'no loss'} after ${sql}`, async () => {
      const report = await compare(sql)
      assert.deepEqual([report.halting, report.obstacle], [halting, null])
    })

  it('finds a deleted file', async () => {
    const { halting } = await compare((directory) => rmSync(join(directory, 'uploads/a.json')))
    assert.match(halting.join(), /^Shop:lost:uploads\/ 1\/2$/)
  })

  it('finds a changed file that has kept its size and its time', async () => {
    const { halting } = await compare((directory) => {
      writeFileSync(join(directory, 'uploads/a.json'), '{"total":2}')
      utimesSync(join(directory, 'uploads/a.json'), 1000, 1000)
    })
    assert.deepEqual(halting, ['Shop:changed:uploads/:total 1/2'])
  })

  it('leaves both states as they are, and copies no untouched file', async () => {
    await compare('DELETE FROM notes')
    assert.deepEqual(readdirSync(objectFiles(at('old'))).sort(), ['shop.db', 'uploads'])
    assert.deepEqual(readdirSync(objectFiles(at('new'))).sort(), ['.upstart-release.json', 'shop.db', 'uploads'])
    assert.equal(readFileSync(join(objectFiles(at('old')), 'uploads/a.json'), 'utf8'), '{"total":1}')
    assert.equal(statSync(join(objectFiles(at('before')), 'uploads/a.json')).size, 0)
  })

  const SOUND = 'ALTER TABLE notes ADD done INTEGER'

  it('asks for space, and does not pass without it', async () => {
    let asked = 0
    const makeRoom = async (): Promise<boolean> => ++asked > 0
    const { obstacle, halting } = await compare(SOUND, { reserveBytes: 2 ** 60, makeRoom })
    assert.deepEqual([obstacle, halting, asked], ['space', [], 1])
  })

  it('does not pass at its time limit', async () => {
    assert.equal((await compare(SOUND, { signal: AbortSignal.abort() })).obstacle, 'time')
  })

  it('keeps what it has counted if its process dies', async () => {
    const host = hostWith((name, ...args) => (name === 'compare' ? assert.fail('killed') : inspect(name, ...args)))
    const { obstacle, halting, compared } = await compare('DELETE FROM notes', { host })
    assert.deepEqual([obstacle, halting, compared.rows], ['error', ['Shop:lost:table:notes 2/2'], 0])
  })
})
