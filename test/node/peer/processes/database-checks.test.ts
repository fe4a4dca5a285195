/** Which SQLite databases count as damaged. One process checks all of them. */
import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { checkDatabases } from '../../../../node/peer/processes/database-checks.ts'
import type { DatabaseCheck } from '../../../../node/peer/store/rescue-files.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const PAGE = 4096
const NOTES = "CREATE TABLE note (text); INSERT INTO note VALUES ('one'), ('two');"
const indexed = (options: string): string => `CREATE VIRTUAL TABLE "my search" USING fts4(text${options});
  INSERT INTO "my search" (rowid, text) SELECT rowid, text FROM note;`
const STALE_INDEX = `${indexed(', content="note"')} UPDATE note SET text = 'three';`
const OWN_COLLATION = `CREATE TABLE tag (name UNIQUE); PRAGMA writable_schema = ON;
  UPDATE sqlite_schema SET sql = 'CREATE TABLE tag (name COLLATE own UNIQUE)' WHERE name = 'tag';`

interface Row {
  title: string
  verdict: DatabaseCheck['verdict']
  sql?: string
  /** The range of bytes to overwrite. */
  garbage?: [from: number, to: number]
}

const ROWS: Row[] = [
  { title: 'nothing wrong', verdict: 'sound' },
  { title: 'garbage after the start of its header', verdict: 'damaged', garbage: [24, 2 * PAGE] },
  { title: 'an impossible schema format', verdict: 'damaged', garbage: [44, 48] },
  { title: 'an impossible page size', verdict: 'damaged', garbage: [16, 18] },
  { title: 'an outdated FTS4 index of external content', verdict: 'sound', sql: STALE_INDEX },
  { title: 'an FTS4 index without content', verdict: 'sound', sql: indexed(', content=""') },
  { title: 'such an index and a damaged table', verdict: 'damaged', sql: STALE_INDEX, garbage: [PAGE, 2 * PAGE] },
  { title: 'such an index and a damaged list of free pages', verdict: 'damaged', sql: STALE_INDEX, garbage: [32, 40] },
  {
    title: 'an unreadable FTS4 index of external content',
    verdict: 'damaged',
    sql: `${STALE_INDEX} UPDATE "my search_segdir" SET root = x'00ffffff7f'`
  },
  {
    title: 'an FTS4 index that differs from its own content',
    verdict: 'damaged',
    sql: `${indexed('')} DELETE FROM "my search_content"`
  },
  { title: 'a collation of the service', verdict: 'unsupported', sql: OWN_COLLATION },
  { title: 'such a collation and a damaged table', verdict: 'damaged', sql: OWN_COLLATION, garbage: [PAGE, 2 * PAGE] }
]

describe('the check of a database (SPEC D34)', () => {
  let state: string
  let checks: DatabaseCheck[]

  function create({ sql = '', garbage }: Row, at: number): string {
    const file = join(state, `${at}.db`)
    const database = new DatabaseSync(file, { defensive: false })
    database.exec(`PRAGMA synchronous = OFF; ${NOTES} ${sql}`)
    database.close()
    if (garbage !== undefined) writeFileSync(file, readFileSync(file).fill('1', ...garbage))
    return `${at}.db`
  }

  before(async () => {
    state = mkdtempSync(join(tmpdir(), 'upstart-checks-'))
    const init = { state, scratch: join(state, 'scratch'), sandbox: 'auto', countsRows: true } as const
    checks = await checkDatabases(ROWS.map(create), init)
  })
  after(() => removeDirectory(state))

  for (const [at, { title, verdict }] of ROWS.entries())
    it(`D34: a database with ${title} is ${verdict}`, () => {
      assert.equal(checks[at]!.verdict, verdict, checks[at]!.reason ?? 'no reason')
    })

  it('D44: the rows of a sound database are counted', () => assert.equal(checks[0]!.rows, 2))
})
