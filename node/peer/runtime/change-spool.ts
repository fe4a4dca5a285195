/**
 * Buffers the changes to an object's store on disk during the initial copy and conversion of the store (SPEC H15). The changes
 * cannot be applied until the copy and conversion have finished, and the object has too little memory to keep track of the
 * changes for so long. Only the latest change to each entry is kept.
 */
import { join } from 'node:path'
import type { DatabaseSync, StatementSync } from 'node:sqlite'
import { removeFile } from '../../base/files/removed-trees.ts'
import type { StateChanges } from '../../base/sqlite/object-state.ts'
import { openDatabase } from '../../base/sqlite/sqlite.ts'

/**
 * The number of changes to remove at once. It is twice the size of the batches that an object reports, so the spool shrinks
 * even while new changes keep arriving.
 */
const TAKEN_AT_ONCE = 1000
const TAKEN_BYTES_AT_ONCE = 1024 * 1024

/** Keys are stored as bytes, because some Node releases truncate a string at a NUL character. */
type Row = { id: number; space: string; key: Uint8Array; value: Uint8Array | null }

export class ChangeSpool {
  readonly #file: string
  readonly #db: DatabaseSync
  readonly #replace: StatementSync
  readonly #insert: StatementSync
  readonly #oldest: StatementSync
  readonly #deleteUpTo: StatementSync
  #size = 0

  /** The spool is never synced, because the copy starts over if this process dies. */
  constructor(directory: string) {
    this.#file = join(directory, 'changes.sqlite')
    this.#db = openDatabase(this.#file)
    this.#db.exec(`PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA locking_mode = EXCLUSIVE;
      CREATE TABLE change (id INTEGER PRIMARY KEY, space TEXT NOT NULL, key BLOB NOT NULL, value BLOB, UNIQUE (space, key)) STRICT`)
    this.#replace = this.#db.prepare('UPDATE change SET value = ? WHERE space = ? AND key = ?')
    this.#insert = this.#db.prepare('INSERT INTO change (value, space, key) VALUES (?, ?, ?)')
    this.#oldest = this.#db.prepare('SELECT * FROM change ORDER BY id LIMIT ?')
    this.#deleteUpTo = this.#db.prepare('DELETE FROM change WHERE id <= ?')
  }

  get size(): number {
    return this.#size
  }

  add(entries: StateChanges['entries']): void {
    this.#db.exec('BEGIN')
    for (const [space, key, value] of entries) {
      const row = [value, space, Buffer.from(key)] as const
      if (this.#replace.run(...row).changes === 0) this.#size += Number(this.#insert.run(...row).changes)
    }
    this.#db.exec('COMMIT')
  }

  /** Removes the oldest changes, and returns them. */
  take(): StateChanges['entries'] {
    const entries: StateChanges['entries'] = []
    let bytes = 0
    let last = 0
    for (const { id, space, key, value } of this.#oldest.iterate(TAKEN_AT_ONCE) as Iterable<Row>) {
      entries.push([space, Buffer.from(key).toString(), value])
      last = id
      bytes += value?.length ?? 0
      if (bytes >= TAKEN_BYTES_AT_ONCE) break
    }
    this.#deleteUpTo.run(last)
    this.#size -= entries.length
    return entries
  }

  remove(): void {
    this.#db.close()
    removeFile(this.#file)
  }
}
