/** SPEC L55: the watch of a database during its migration knows every written page, or says that it does not. */
import assert from 'node:assert/strict'
import { copyFileSync, cpSync, mkdirSync, mkdtempSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import * as fc from 'fast-check'
import { TICK_MS } from '../../../../node/base/files/copied-files.ts'
import { fileCalls } from '../../../../node/base/files/file-calls.ts'
import { DatabasePages } from '../../../../node/base/sqlite/database-pages.ts'
import { WrittenPages } from '../../../../node/base/sqlite/written-pages.ts'

const ROWS = `PRAGMA journal_mode = WAL; CREATE TABLE t (id INTEGER PRIMARY KEY, text);
  WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 100) INSERT INTO t SELECT i, zeroblob(2000) FROM n`

/** `look` lets the watch run. Without it, the watch is as late as it can be on a busy host. */
const STEPS = ['write', 'look', 'close', 'checkpoint', 'truncate', 'rollback mode', 'overwrite', 'replace'] as const
type Step = (typeof STEPS)[number]

function execute(path: string, sql: string): void {
  using database = new DatabaseSync(path)
  database.exec(`PRAGMA synchronous = OFF; ${sql}`)
}

/** Returns whether the written pages were known. @throws if they were wrong */
async function migrate(steps: readonly Step[]): Promise<boolean> {
  using stack = new DisposableStack()
  const root = stack.adopt(mkdtempSync(join(tmpdir(), 'upstart-written-')), (one) => rmSync(one, { recursive: true }))
  const old = join(root, 'old.db')
  const other = join(root, 'other.db')
  const path = join(root, 'new', 'app.db')
  execute(old, ROWS)
  copyFileSync(old, other)
  execute(other, "UPDATE t SET text = 'other' WHERE id = 100")
  const watch = stack.use(new WrittenPages(fileCalls()!, path))
  // An application's directory is put in its place shortly before the migration.
  mkdirSync(join(root, 'draft'))
  cpSync(old, join(root, 'draft', 'app.db'))
  renameSync(join(root, 'draft'), join(root, 'new'))
  const copiedAt = statSync(path).ctimeMs
  const look = (): unknown => watch.since(copiedAt)
  look()
  await delay(TICK_MS)
  let database: DatabaseSync | undefined
  const run = (sql: string): void => {
    database ??= new DatabaseSync(path)
    database.exec(`PRAGMA synchronous = OFF; ${sql}`)
  }
  const close = (): void => {
    database?.close()
    database = undefined
  }
  stack.defer(close)
  const actions: Record<Step, (at: number) => unknown> = {
    write: (at) => run(`UPDATE t SET text = 'new' WHERE id = ${1 + 5 * at}`),
    look,
    close,
    checkpoint: () => run('PRAGMA wal_checkpoint(PASSIVE)'),
    truncate: () => run('PRAGMA wal_checkpoint(TRUNCATE)'),
    'rollback mode': () => run('PRAGMA journal_mode = DELETE'),
    overwrite: () => {
      close()
      writeFileSync(`${path}-wal`, '')
      look()
      copyFileSync(other, path)
    },
    replace: () => {
      close()
      copyFileSync(other, `${path}.new`)
      renameSync(`${path}.new`, path)
    }
  }
  for (const [at, step] of steps.entries()) actions[step](at)
  const written = watch.since(copiedAt)
  using before = new DatabasePages(old)
  using after = new DatabasePages(path)
  assert.deepEqual(before.findChanged(after, written), before.findChanged(after))
  return written !== undefined
}

describe('L55: the pages that a migration writes', () => {
  before(function () {
    if (fileCalls() === undefined) this.skip() // lacks: Linux with koffi or FFI
  })

  for (const [steps, isKnown] of [
    [[], true],
    [['write', 'look', 'close', 'write', 'look', 'close', 'write'], true],
    [['write', 'checkpoint'], true],
    [['write', 'close'], false],
    [['write', 'look', 'checkpoint', 'write', 'close'], false],
    [['write', 'look', 'truncate'], false],
    [['rollback mode', 'write'], false],
    [['overwrite'], false],
    [['replace', 'write', 'look', 'close'], false]
  ] as const)
    it(`are ${isKnown ? 'known' : 'not known'} after [${steps.join(', ')}]`, async () =>
      assert.equal(await migrate(steps), isKnown))

  it('are never wrong', async () => {
    const step = fc.oneof(
      { arbitrary: fc.constantFrom<Step>('write', 'look', 'close'), weight: 4 },
      fc.constantFrom(...STEPS)
    )
    const property = fc.property(fc.array(step, { maxLength: 12 }), async (steps) => void (await migrate(steps)))
    await fc.assert(property, { numRuns: 60, seed: 1 })
  }).timeout(60_000)
})
