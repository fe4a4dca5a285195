/**
 * Writes and reads the canonical tar archive of a bundle (SPEC U2). The same files always produce the same bytes: names are
 * sorted, and times, owners and modes are fixed. Links, directories and special names are not allowed. The reader trusts
 * nothing but the hash in the signed entry.
 */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { closeSync, createReadStream, mkdirSync, openSync, writeFileSync } from 'node:fs'
import { mkdir, open, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { pipe } from 'it-pipe'
import { isSystemError, onCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { pathSchema } from '../../../src/names.ts'
import type { BundleTable } from '../../../src/upgrade/manifest.ts'
import { moveDurably } from '../../base/files/directories.ts'
import { syncEach } from '../../base/files/file-sync.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { PARTIAL } from '../../base/files/whole-file.ts'
import { type ArchiveEntry, type Chunks, toEntries } from './archive-stages.ts'
import { END_OF_TAR, encodeHeader, paddingFor, type TarHeader } from './tar-blocks.ts'

/** This limit is far above what real bundles need. It bounds the work that a malicious bundle can cause. */
export const MAX_FILES = 4096

/** The metadata of every file in a bundle or an upgrade file. */
export const FIXED_HEADER = { mode: 0o644, type: 'file' } as const

/**
 * Validates the file names of an archive. It rejects unsafe paths, names that differ only in case, and names used for both a
 * file and a directory.
 */
export class Names {
  readonly #files = new Set<string>()
  readonly #directories = new Set<string>()

  add(name: string): void {
    if (!pathSchema.safeParse(name).success) {
      throw new Refusal(
        'UnsafePath',
        `bundle: the name ${JSON.stringify(name.slice(0, 100))} is not a plain relative path`,
        { fix: 'pack the upgrade again' }
      )
    }
    if (this.#files.size >= MAX_FILES) throw new Refusal('Oversize', `bundle: it contains more than ${MAX_FILES} files`)
    const folded = name.toLowerCase()
    const above = parents(folded)
    if (this.#files.has(folded) || this.#directories.has(folded) || above.some((one) => this.#files.has(one))) {
      throw new Refusal('UnsafePath', `bundle: the name ${name} collides with another name on some file systems`, {
        fix: 'rename one of the two files'
      })
    }
    this.#files.add(folded)
    for (const one of above) this.#directories.add(one)
  }
}

/** Returns the parent directories of a path. For 'a/b/c', these are 'a/b' and 'a'. */
function parents(path: string): string[] {
  const segments = path.split('/').slice(0, -1)
  return segments.map((_, at) => segments.slice(0, at + 1).join('/')).reverse()
}

export interface TarEntry {
  header: TarHeader
  /** It is read only when the archive gets there. */
  contents?: Chunks | undefined
}

const concatenate = async (chunks: Chunks): Promise<Buffer> => Buffer.concat(await Array.fromAsync(chunks))

/** Yields a tar archive. */
export async function* streamTar(entries: Iterable<TarEntry>): AsyncGenerator<Uint8Array> {
  for (const { header, contents = [] } of entries) {
    yield encodeHeader(header)
    let size = 0
    for await (const chunk of contents) {
      size += chunk.length
      yield chunk
    }
    assert.equal(size, header.size, `the size of ${header.name} has changed`)
    yield paddingFor(size)
  }
  yield END_OF_TAR
}

/** A file of a bundle that is too large to be held in memory. */
export interface FileOnDisk {
  path: string
  length: number
}

type BundleFiles = ReadonlyMap<string, Uint8Array | FileOnDisk>

const CHUNK_BYTES = 2 ** 20

/** All chunks share one buffer, because new buffers would cause full garbage collections. */
async function* readChunks(path: string): AsyncGenerator<Uint8Array> {
  await using handle = await open(path)
  const buffer = Buffer.allocUnsafe(CHUNK_BYTES)
  for (let read = await handle.read(buffer); read.bytesRead > 0; read = await handle.read(buffer))
    yield buffer.subarray(0, read.bytesRead)
}

/** Returns the length of the archive of these files. */
export function measureArchive(files: BundleFiles): number {
  let total = END_OF_TAR.length
  for (const [name, { length: size }] of files)
    total += encodeHeader({ ...FIXED_HEADER, name, size }).length + size + paddingFor(size).length
  return total
}

/**
 * Yields the archive of these files. The same files always produce the same bytes. A chunk of a file on disk is valid only until
 * the next one is requested.
 */
export function streamArchive(files: BundleFiles): AsyncGenerator<Uint8Array> {
  const names = new Names()
  function* list(): Iterable<TarEntry> {
    for (const name of [...files.keys()].sort()) {
      names.add(name)
      const file = files.get(name)!
      const contents = 'path' in file ? readChunks(file.path) : [file]
      yield { header: { ...FIXED_HEADER, name, size: file.length }, contents }
    }
  }
  return streamTar(list())
}

export async function createArchive(files: ReadonlyMap<string, Uint8Array>): Promise<Uint8Array> {
  const { buffer, byteOffset, byteLength } = await concatenate(streamArchive(files))
  return new Uint8Array(buffer, byteOffset, byteLength)
}

/**
 * Writes a file without syncing it, and returns its SHA-256. Blocking calls are faster than the thread pool. The event loop runs
 * between them, so that the thread can serve pieces meanwhile.
 */
async function writeEntry(entry: AsyncIterable<Uint8Array>, path: string): Promise<string> {
  await setImmediate()
  mkdirSync(dirname(path), { recursive: true })
  const digest = createHash('sha256')
  const descriptor = openSync(path, 'wx', 0o644)
  try {
    for await (const chunk of entry)
      for (let at = 0; at < chunk.length; at += CHUNK_BYTES) {
        const part = chunk.subarray(at, at + CHUNK_BYTES)
        writeFileSync(descriptor, part)
        digest.update(part)
        await setImmediate()
      }
  } finally {
    closeSync(descriptor)
  }
  return digest.digest('hex')
}

/** Passes the chunks on, and fails instead of ending unless they have the length and the hash in `table`. */
async function* verify(source: Chunks, table: BundleTable): AsyncGenerator<Uint8Array> {
  const digest = createHash('sha256')
  let length = 0
  for await (const chunk of source) {
    length += chunk.length
    if (length > table.length)
      throw new Refusal(
        'WrongBundle',
        `bundle: it is longer than the ${table.length} bytes that the signed upgrade specifies`,
        {
          fix: 'fetch the bundle again'
        }
      )
    digest.update(chunk)
    yield chunk
  }
  if (length !== table.length || digest.digest('hex') !== table.sha256) {
    throw new Refusal(
      'WrongBundle',
      `bundle: its ${length} bytes do not match the length and hash in the signed upgrade`,
      {
        fix: 'fetch the bundle again'
      }
    )
  }
}

/** A file that has been extracted from an archive. */
export interface WrittenFile {
  sha256: string
  /** The offset of the file's contents in the archive. */
  offset: number
  length: number
}

interface Written {
  directories: Set<string>
  /** The files by name, in archive order. */
  files: Map<string, WrittenFile>
}

/** Writes the archive's files under `directory`. */
async function writeFiles(
  entries: AsyncIterable<ArchiveEntry>,
  directory: string,
  table: BundleTable
): Promise<Written> {
  const names = new Names()
  const directories = new Set<string>([directory])
  const files = new Map<string, WrittenFile>()
  for await (const entry of entries) {
    const { name, type, size = 0, byteOffset } = entry.header
    if (type !== 'file') {
      throw new Refusal('UnsafePath', `bundle: ${JSON.stringify(name)} is a ${type}; only files are allowed`)
    }
    names.add(name)
    if (size > table.length) {
      throw new Refusal('Malformed', `bundle: ${name} has a declared size that is larger than the whole bundle`)
    }
    for (const one of parents(name)) directories.add(join(directory, one))
    const sha256 = await writeEntry(entry.contents, join(directory, name))
    files.set(name, { sha256, offset: byteOffset, length: size })
  }
  return { directories, files }
}

async function extractInto(source: Chunks, directory: string, table: BundleTable): Promise<Written> {
  try {
    return await pipe(
      source,
      (chunks) => verify(chunks, table),
      toEntries,
      (entries) => writeFiles(entries, directory, table)
    )
  } catch (cause) {
    if (cause instanceof Refusal || isSystemError(cause)) throw cause
    const text = `bundle: not a readable archive (${(cause as Error).message})`
    throw new Refusal('Malformed', text, { fix: 'fetch or pack the bundle again', cause })
  }
}

/**
 * Unpacks a bundle atomically. The files are written to a temporary directory, which is synced and then renamed to `directory`.
 * If `directory` already exists, it is assumed to be complete and left unchanged. The archive's hash and length must match
 * `table`.
 *
 * @returns The written files by name.
 * @throws Refusal WrongBundle, UnsafePath, Malformed or Oversize, or a file system error.
 */
export async function unpackBundle(
  source: string | Uint8Array | AsyncIterable<Uint8Array>,
  directory: string,
  table: BundleTable
): Promise<ReadonlyMap<string, WrittenFile>> {
  const existing = await stat(directory).catch(onCode(null, 'ENOENT'))
  if (existing?.isDirectory()) return new Map()
  const partial = directory + PARTIAL
  await removeTree(partial)
  await mkdir(partial, { recursive: true })
  const bytes = typeof source === 'string' ? createReadStream(source) : source instanceof Uint8Array ? [source] : source
  let written: Written
  try {
    written = await extractInto(bytes, partial, table)
    // Files that are synced together share the commits of the file system's journal.
    await syncEach([...written.files.keys()].map((name) => join(partial, name)).concat([...written.directories]))
  } catch (error) {
    await removeTree(partial)
    throw error
  }
  moveDurably(partial, directory)
  return written.files
}
