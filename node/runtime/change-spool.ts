/**
 * Holds changes of an object's store on the disk while its copy is made and converted for the first time (SPEC H15). They cannot be
 * applied before that is done, and the object has little memory to list them. Only the last change of each entry is kept.
 */
import { join } from 'node:path'
import type { DatabaseSync, StatementSync } from 'node:sqlite'
import { removeFile } from '../files/removed-trees.ts'
import type { StateChanges } from '../sqlite/object-state.ts'
import { openDatabase } from '../sqlite/sqlite.ts'

/** Twice what an object hands out at a time, so that the spool shrinks while further changes pass through it. */
const TAKEN_AT_ONCE = 1000
const TAKEN_BYTES_AT_ONCE = 1024 * 1024

/** Keys are bytes, since some releases of node truncate a string at a NUL. */
type Row = { id: number; space: string; key: Uint8Array; value: Uint8Array | null }

export class ChangeSpool {
  readonly #file: string
  readonly #db: DatabaseSync
  readonly #replace: StatementSync
  readonly #insert: StatementSync
  readonly #oldest: StatementSync
  readonly #deleteUpTo: StatementSync
  #size = 0

  /** Nothing is synced, since a copy whose process ends is begun again. */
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
    let [bytes, last] = [0, 0]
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
