/**
 * Reads the pages of a database as SQLite would find them after a crash, without a lock and without writing anything. The format is
 * described in sqlite.org/fileformat2.html. The database must have no hot journal, and no process may write to it meanwhile.
 */
import { fstatSync } from 'node:fs'
import { unlessMissing } from '../../../src/error-codes.ts'
import { readFully } from '../files/file-contents.ts'
import { HeldFile } from '../files/held-directory.ts'
import { FRAME_HEADER_BYTES, isWal, WAL_HEADER_BYTES } from './file-format.ts'

/** Two chunks of this size fit into the cache of a CPU. It is a multiple of every page size. */
const CHUNK_BYTES = 256 * 1024

function readAt(file: number, at: number, length: number): Buffer {
  const bytes = Buffer.alloc(length)
  readFully(file, bytes, at)
  return bytes
}

/** Returns where a WAL has the last committed version of each page. A frame that fails its checksum ends the WAL. */
export function readCommittedPages(wal: number): Map<number, number> {
  const committed = new Map<number, number>()
  if (!isWal(wal)) return committed
  const header = readAt(wal, 0, WAL_HEADER_BYTES)
  const isLittleEndian = header.readUInt32BE(0) % 2 === 0
  const frame = Buffer.alloc(FRAME_HEADER_BYTES + Math.min(header.readUInt32BE(8), CHUNK_BYTES))
  const words = new DataView(frame.buffer, frame.byteOffset, frame.length)
  let first = header.readInt32BE(24)
  let second = header.readInt32BE(28)
  const addToChecksum = (from: number, end: number): void => {
    for (let at = from; at + 8 <= end; at += 8) {
      first = (first + words.getInt32(at, isLittleEndian) + second) | 0
      second = (second + words.getInt32(at + 4, isLittleEndian) + first) | 0
    }
  }
  const pending: [page: number, at: number][] = []
  for (let at = WAL_HEADER_BYTES; readFully(wal, frame, at) === frame.length; at += frame.length) {
    if (frame.compare(header, 16, 24, 8, 16) !== 0) break
    addToChecksum(0, 8)
    addToChecksum(FRAME_HEADER_BYTES, frame.length)
    if (first !== frame.readInt32BE(16) || second !== frame.readInt32BE(20)) break
    pending.push([frame.readUInt32BE(0), at + FRAME_HEADER_BYTES])
    const isCommit = frame.readUInt32BE(4) > 0
    if (isCommit) for (const [page, offset] of pending.splice(0)) committed.set(page, offset)
  }
  return committed
}

export class DatabasePages implements Disposable {
  readonly pageBytes: number
  readonly #opened: DisposableStack
  readonly #main: number
  readonly #wal: number | undefined
  readonly #inWal: ReadonlyMap<number, number>

  constructor(path: string) {
    using opened = new DisposableStack()
    this.#main = opened.use(new HeldFile(path)).descriptor
    this.#wal = opened.use(unlessMissing(() => new HeldFile(`${path}-wal`), undefined))?.descriptor
    this.#inWal = this.#wal === undefined ? new Map() : readCommittedPages(this.#wal)
    const size = readAt(this.#main, 16, 2).readUInt16BE()
    this.pageBytes = size === 1 ? 65_536 : Math.max(size, 512)
    this.#opened = opened.move()
  }

  /** Whether the WAL has a committed transaction. */
  get hasWal(): boolean {
    return this.#inWal.size > 0
  }

  /** A page beyond the end consists of zeros. @param page counted from 1 */
  read(page: number, length = this.pageBytes): Buffer {
    const at = this.#inWal.get(page)
    return at === undefined ? readAt(this.#main, (page - 1) * this.pageBytes, length) : readAt(this.#wal!, at, length)
  }

  /**
   * Returns the pages of this database that have other contents in a later one with the same page size.
   * @param written the only pages in which the main files can differ. @default both files are read in full
   */
  findChanged(later: DatabasePages, written?: Iterable<number>): Set<number> {
    const changed = new Set(written === undefined ? this.#compareMainFiles(later) : [])
    const count = Math.ceil(fstatSync(this.#main).size / this.pageBytes)
    for (const page of new Set([...(written ?? []), ...this.#inWal.keys(), ...later.#inWal.keys()])) {
      const isNew = page > count && !this.#inWal.has(page)
      if (isNew || this.read(page).equals(later.read(page))) changed.delete(page)
      else changed.add(page)
    }
    return changed
  }

  *#compareMainFiles(later: DatabasePages): Iterable<number> {
    const { size } = fstatSync(this.#main)
    const was = Buffer.alloc(CHUNK_BYTES)
    const now = Buffer.alloc(CHUNK_BYTES)
    for (let start = 0; start < size; start += CHUNK_BYTES) {
      was.fill(0, readFully(this.#main, was, start))
      now.fill(0, readFully(later.#main, now, start))
      if (was.equals(now)) continue
      for (let at = 0; at < Math.min(CHUNK_BYTES, size - start); at += this.pageBytes) {
        const end = at + this.pageBytes
        if (was.compare(now, at, end, at, end) !== 0) yield (start + at) / this.pageBytes + 1
      }
    }
  }

  [Symbol.dispose](): void {
    this.#opened.dispose()
  }
}
