/**
 * The worker thread that hashes, reads and writes pieces, and unpacks bundles (SPEC D8 to D10). It has no other work, so it may
 * block. Pieces that arrive together share one sync of their directory.
 */

import { linkSync } from 'node:fs'
import { flushCompileCache } from 'node:module'
import { dirname } from 'node:path'
import { parentPort, workerData } from 'node:worker_threads'
import { isSystemError } from '../../../src/error-codes.ts'
import { type ErrorFields, encodeError } from '../../../src/errors.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import { syncNow } from '../../base/files/file-sync.ts'
import { Draft, writeAtomically } from '../../base/files/whole-file.ts'
import { lacksSpace } from '../../base/os/system-errors.ts'
import { readPieceFile, sha256Of } from './piece-files.ts'
import {
  type Answer,
  type PieceSource,
  PRIVATE_FILE,
  type Request,
  type ThreadData,
  type Work
} from './worker-messages.ts'

type Store = Extract<Work, { kind: 'store' }>

const port = parentPort
if (port === null) throw new Error('this module must be run as a worker thread')

/**
 * Imported lazily, because the imported modules load the upgrade schemas. Loading them takes several times as long as starting
 * a thread, and the first piece should not wait for them.
 */
const forUnpacked = () => import('./unpacked.ts')
const forRecords = () => import('./unpack-record.ts')
if ((workerData as ThreadData).isForUnpacked) void forRecords()

interface Waiting {
  id: number
  work: Store
}

/** A piece that has been written but is not durable yet. */
interface Written {
  draft: Draft
  waiting: Waiting[]
}

let stores: Waiting[] = []
let isStoring = false

const succeed = (id: number, result: Extract<Answer, { ok: true }>['result']) => {
  const transfer = result instanceof Uint8Array ? [result.buffer as ArrayBuffer] : []
  port.postMessage({ id, ok: true, result } satisfies Answer, transfer)
}

const fail = (id: number, thrown: unknown) => {
  const fields = encodeError(thrown)
  const isFull = fields.family !== 'refusal' && lacksSpace(thrown)
  const error: ErrorFields = isFull ? { family: 'refusal', name: 'NoSpace', message: fields.message } : fields
  port.postMessage({ id, ok: false, error } satisfies Answer)
}

/**
 * Creates a piece's directory. Adds the directory and its parent to `directories`, which lists the directories that must be
 * synced. The parent is always added, because whoever created the directory may have died before syncing the parent.
 */
const makeDirectory = (file: string, directories: Set<string>) => {
  const directory = dirname(file)
  makeDirectories(directory, 0o700)
  directories.add(directory).add(dirname(directory))
}

/** Pieces that arrive during a sync form the next batch, so that a slower disk gets larger batches. */
const storeAll = async () => {
  while (stores.length > 0) {
    const batch = stores
    stores = []
    await storeBatch(batch)
  }
  isStoring = false
  // A download ends with unpacking, so its modules are loaded while the thread waits for more pieces.
  await forUnpacked()
}

/**
 * Stores a batch of pieces. Each piece is written as a draft, which is never read, and is renamed once it is verified and
 * synced. The syncs run in parallel because they mostly wait for the disk.
 */
const storeBatch = async (batch: readonly Waiting[]) => {
  const directories = new Set<string>()
  const drafts = new Map<string, Written>()
  for (const waiting of batch) {
    const { id, work } = waiting
    try {
      const twin = sha256Of(work.bytes) === work.sha256 ? drafts.get(work.file) : null
      if (twin === null) succeed(id, false)
      else if (twin !== undefined) twin.waiting.push(waiting)
      else {
        makeDirectory(work.file, directories)
        drafts.set(work.file, { draft: new Draft(work.file, PRIVATE_FILE).write(work.bytes), waiting: [waiting] })
      }
    } catch (error) {
      fail(id, error)
    }
  }
  const failAll = (failed: readonly Waiting[], error: unknown) => {
    for (const { id } of failed) fail(id, error)
  }
  const settle = async (written: Written) => {
    const { waiting } = written
    try {
      using draft = written.draft
      await draft.sync()
      draft.rename()
      return waiting
    } catch (error) {
      failAll(waiting, error)
      return []
    }
  }
  // Free the written buffers now to avoid frequent garbage collections.
  for (const { work } of batch) (work.bytes.buffer as ArrayBuffer).transfer(0)
  const stored = (await Promise.all([...drafts.values()].map(settle))).flat()
  try {
    for (const directory of directories) syncNow(directory)
    for (const { id } of stored) succeed(id, true)
  } catch (error) {
    failAll(stored, error)
  }
}

const read = async (from: PieceSource, sha256: string): Promise<Uint8Array | null> => {
  const bytes = 'file' in from ? readPieceFile(from.file) : (await forUnpacked()).readPiece(from)
  return bytes !== null && sha256Of(bytes) === sha256 ? bytes : null
}

/** Hard-links the pieces that have their own files, which uses no extra space, and copies the rest. */
const reuse = async (pieces: Extract<Work, { kind: 'reuse' }>['pieces']): Promise<boolean[]> => {
  const directories = new Set<string>()
  const reused: boolean[] = []
  for (const { from, file, sha256 } of pieces) {
    try {
      const bytes = await read(from, sha256)
      if (bytes !== null) {
        makeDirectory(file, directories)
        if ('file' in from) linkOrCopy(from.file, file, bytes)
        else writeAtomically(file, bytes, PRIVATE_FILE)
      }
      reused.push(bytes !== null)
    } catch (error) {
      // Skip a piece that cannot be read or linked, because it will be fetched from other peers. If the cause is a full disk,
      // the error is reported when the fetched piece is stored.
      if (!isSystemError(error)) throw error
      reused.push(false)
    }
  }
  for (const directory of directories) syncNow(directory)
  return reused
}

/** Creates a hard link. Falls back to a copy if the file system does not support hard links or the name already exists. */
const linkOrCopy = (from: string, file: string, bytes: Uint8Array): void => {
  try {
    linkSync(from, file)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).syscall !== 'link') throw error
    writeAtomically(file, bytes, PRIVATE_FILE)
  }
}

const verify = async (pieces: Extract<Work, { kind: 'verify' }>['pieces']): Promise<boolean[]> => {
  const areGood: boolean[] = []
  for (const { from, sha256 } of pieces) areGood.push((await read(from, sha256)) !== null)
  return areGood
}

const perform = async (id: number, work: Exclude<Work, Store>) => {
  try {
    if (work.kind === 'read') succeed(id, await read(work.from, work.sha256))
    else if (work.kind === 'reuse') succeed(id, await reuse(work.pieces))
    else if (work.kind === 'verify') succeed(id, await verify(work.pieces))
    else if (work.kind === 'record') succeed(id, (await forRecords()).readRecord(work.root, work.bundle))
    else if (work.kind === 'inspect') succeed(id, (await forRecords()).inspect(work.root, work.bundle))
    else {
      await (await forUnpacked()).unpack(work)
      succeed(id, null)
      // The thread has now loaded all of its modules, and it saves nothing if the daemon is killed.
      flushCompileCache()
    }
  } catch (error) {
    fail(id, error)
  }
}

port.on('message', ({ id, work }: Request) => {
  if (work.kind !== 'store') {
    void perform(id, work)
    return
  }
  stores.push({ id, work })
  if (isStoring) return
  isStoring = true
  setImmediate(storeAll)
})
