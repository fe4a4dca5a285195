/**
 * The process that checks SQLite databases for `node/host/database-checks.ts`. For each line of its input, it checks the file that
 * the line names, and prints the result as a line of JSON. It imports nothing else, so that it starts quickly.
 */
import { createInterface } from 'node:readline'
import { DatabaseSync } from 'node:sqlite'

export interface CheckRequest {
  file: string
  /** Only a writer can roll back a journal. */
  hasJournal: boolean
  countsRows: boolean
}

const [SQLITE_ERROR, SQLITE_CORRUPT, SQLITE_NOT_A_DATABASE] = [1, 11, 26]
const TABLES = "SELECT name FROM pragma_table_list WHERE type IN ('table', 'shadow') AND name NOT GLOB 'sqlite_*'"

function check({ file, hasJournal, countsRows }: CheckRequest): object {
  using database = new DatabaseSync(file, { readOnly: !hasJournal, enableDoubleQuotedStringLiterals: true })
  // A row that breaks a constraint of the service is still readable.
  database.exec('PRAGMA cell_size_check = ON; PRAGMA ignore_check_constraints = ON; PRAGMA synchronous = OFF')
  const found = String(database.prepare('PRAGMA quick_check(1)').get()?.['quick_check'])
  if (found !== 'ok') return { verdict: 'damaged', reason: found.split('\n').at(-1) }
  if (!countsRows) return { verdict: 'sound' }
  const counts = database
    .prepare(TABLES)
    .all()
    .map(
      ({ name }) => database.prepare(`SELECT count(*) AS n FROM "${String(name).replaceAll('"', '""')}"`).get()!['n']
    )
  return { verdict: 'sound', rows: counts.reduce((sum: number, count) => sum + Number(count), 0) }
}

function describeError(error: unknown): object {
  const { errcode = 0, message: reason } = error as Error & { errcode?: number }
  const code = errcode & 0xff
  if (code === SQLITE_CORRUPT || code === SQLITE_NOT_A_DATABASE) return { verdict: 'damaged', reason }
  // The schema may need a collation, a function or a tokenizer that only the service has.
  return { verdict: code === SQLITE_ERROR ? 'unsupported' : 'failed', reason }
}

for await (const line of createInterface({ input: process.stdin })) {
  try {
    console.log(JSON.stringify(check(JSON.parse(line))))
  } catch (error) {
    console.log(JSON.stringify(describeError(error)))
  }
}
