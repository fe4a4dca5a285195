/**
 * Reads the headers of SQLite's files without SQLite. The formats and the locks are described in sqlite.org/fileformat2.html and
 * sqlite.org/walformat.html, and are the same in all releases since 3.7.0. Other users may control the files, so only integers
 * at fixed offsets are read.
 */
import { fstatSync } from 'node:fs'
import type { ByteRange } from '../files/file-calls.ts'
import { readFully } from '../files/file-contents.ts'
import { APPLICATION_ID } from './sqlite.ts'

/** A smaller database is compared in a few dozen milliseconds, which does not justify locking it. */
export const LARGE_DATABASE_BYTES = 32 * 1024 * 1024

/** In the main file. Every connection in WAL mode has a read lock on this range, and an exclusive lock is a write lock on it. */
export const SHARED_LOCK: ByteRange = { at: 0x40000002, length: 510 }
/** In the WAL-index (`-shm`). A connection that finds this lock free rebuilds the index. */
export const INDEX_IN_USE_LOCK: ByteRange = { at: 128, length: 1 }
/** In the WAL-index. There are five read locks, each with a read mark. */
export const readLock = (slot: number): ByteRange => ({ at: 123 + slot, length: 1 })

const MAGIC = 'SQLite format 3\0'
const WAL_MAGIC = 0x377f0683
const JOURNAL_MAGIC = Buffer.from('d9d505f920a163d7', 'hex')
const FORMAT_OF_WAL_INDEX = 3007000
export const WAL_HEADER_BYTES = 32
export const FRAME_HEADER_BYTES = 24
const INDEX_COPY_BYTES = 48

const header = Buffer.alloc(100)
const index = Buffer.alloc(136)
const frame = Buffer.alloc(FRAME_HEADER_BYTES)

/** An encrypted database is not recognized. */
export const isDatabase = (file: number): boolean =>
  readFully(file, header, 0) === header.length && header.toString('latin1', 0, MAGIC.length) === MAGIC

/** The last bit of the magic number gives the byte order of the checksums. The WAL of an encrypted database has it too. */
export const isWal = (file: number): boolean =>
  readFully(file, header, 0) >= WAL_HEADER_BYTES && (header.readUInt32BE(0) | 1) === WAL_MAGIC

/**
 * Reads a rollback journal. It is `hot` if SQLite would roll it back, and `shared` if it also names the super-journal of a
 * transaction over several databases.
 */
export function readJournalState(file: number): 'finished' | 'hot' | 'shared' {
  if (readFully(file, header, 0) === 0 || header[0] === 0) return 'finished'
  const end = Buffer.alloc(JOURNAL_MAGIC.length)
  readFully(file, end, Math.max(0, fstatSync(file).size - end.length))
  return end.equals(JOURNAL_MAGIC) ? 'shared' : 'hot'
}

/** Returns undefined for other files, for encrypted databases, and for the stores of upstart-peer, which track their own changes. */
export function readJournalMode(file: number): 'wal' | 'rollback' | undefined {
  if (!isDatabase(file)) return undefined
  if (header.readUInt32BE(68) === APPLICATION_ID || header[18] !== header[19]) return undefined
  return header[18] === 1 ? 'rollback' : header[18] === 2 ? 'wal' : undefined
}

export interface WalIndex {
  /** The salts change whenever the WAL is reset, which means that it is written from its start again. */
  salts: bigint
  /** It is 0 while the WAL is empty. */
  pageBytes: number
  /** The number of committed frames. */
  frames: number
  /** The number of frames that checkpoints have written to the main file. */
  checkpointed: number
  /** The number of frames that the latest checkpoint set out to write. */
  attempted: number
  /** While a read lock is held, checkpoints stop at its mark. An unused slot has the highest possible mark. */
  marks: number[]
}

/** Returns undefined while the index is being written or rebuilt. It has the host's byte order, and all supported hosts are little-endian. */
export function readWalIndex(file: number): WalIndex | undefined {
  if (readFully(file, index, 0) < index.length) return undefined
  const areCopiesEqual = index.compare(index, 0, INDEX_COPY_BYTES, INDEX_COPY_BYTES, 2 * INDEX_COPY_BYTES) === 0
  if (!areCopiesEqual || index.readUInt32LE(0) !== FORMAT_OF_WAL_INDEX || index[12] !== 1) return undefined
  const size = index.readUInt16LE(14)
  return {
    salts: index.readBigUInt64BE(32),
    pageBytes: size === 1 ? 65_536 : size,
    frames: index.readUInt32LE(16),
    checkpointed: index.readUInt32LE(96),
    attempted: index.readUInt32LE(128),
    marks: [0, 1, 2, 3, 4].map((slot) => index.readUInt32LE(100 + 4 * slot))
  }
}

export const walBytesOf = (frames: number, pageBytes: number): number =>
  WAL_HEADER_BYTES + frames * (FRAME_HEADER_BYTES + pageBytes)

export interface Frame {
  /** Pages are numbered from 1. */
  page: number
  /** In the last frame of a transaction, the size of the database in pages. It is 0 in other frames. */
  databasePages: number
}

/** Returns undefined if the frame is missing or does not belong to the WAL that the index describes. @param number counted from 0 */
export function readFrame(wal: number, number: number, { salts, pageBytes }: WalIndex): Frame | undefined {
  if (readFully(wal, frame, walBytesOf(number, pageBytes)) < frame.length) return undefined
  const page = frame.readUInt32BE(0)
  return page > 0 && frame.readBigUInt64BE(8) === salts ? { page, databasePages: frame.readUInt32BE(4) } : undefined
}

/** Returns the size of a database without its free pages, which VACUUM hardly changes, or undefined for any other file. */
export function readUsedBytes(file: number, size: number): number | undefined {
  if (!isDatabase(file)) return undefined
  const pageBytes = header.readUInt16BE(16) === 1 ? 65_536 : header.readUInt16BE(16)
  return Math.max(0, size - pageBytes * header.readUInt32BE(36))
}

/** Clears the counters that every write transaction increments in the header of a database. Any other file is returned unchanged. */
export function withoutChangeCounters(contents: Buffer): Buffer {
  const hasHeader = contents.length >= header.length && contents.toString('latin1', 0, MAGIC.length) === MAGIC
  return hasHeader ? contents.fill(0, 24, 28).fill(0, 92, 100) : contents
}
