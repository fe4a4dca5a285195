/**
 * Reads the files of a program from the bundles that hold them (SPEC U36). Next to an archive, a bundle may have:
 *   ARCHIVE.list     all files of the release. Some of them may be in the archives of earlier bundles.
 *   ARCHIVE.origin   in a rollback, instead of the archive: the earlier bundle that has it
 * Both name an earlier bundle by its hash, and the list has the hash of each file, so the signature covers every byte.
 */
import { createHash } from 'node:crypto'
import { createReadStream, existsSync, ftruncateSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { type Header, extract as tarExtract } from 'tar-stream'
import { errorMessage, hasCode } from '../../../src/error-codes.ts'
import { type Part, PartsHash, partsOf, readPart } from '../../base/files/file-contents.ts'
import { HeldFile } from '../../base/files/held-directory.ts'

export const listOf = (archive: string): string => `${archive}.list`
export const originOf = (archive: string): string => `${archive}.origin`

export interface ListedFile {
  path: string
  type: 'file' | 'directory' | 'symlink'
  mode: number
  bytes: number
  sha256?: string
  target?: string
  /** The number of the version whose archive has the contents of a regular file, and their position in that archive. */
  storedIn?: number
  offset?: number
}

export interface FileList {
  /** The archives by the number of their version. The one without `bundle` is next to the list. */
  archives: Record<number, { bundle?: string; archive: string }>
  /** Each directory comes before its entries. */
  files: readonly ListedFile[]
}

type Row =
  | [path: string, mode: number, target?: string]
  | [path: string, mode: number, bytes: number, sha256: string, storedIn: number, offset: number]

function toRow({ path, type, mode, bytes, sha256, target, storedIn, offset }: ListedFile): Row {
  if (type === 'file') return [path, mode, bytes, sha256!, storedIn!, offset!]
  return type === 'symlink' ? [path, mode, target!] : [path, mode]
}

function fromRow(row: Row): ListedFile {
  const [path, mode] = row
  if (row.length === 6)
    return { path, type: 'file', mode, bytes: row[2], sha256: row[3], storedIn: row[4], offset: row[5] }
  const [, , target] = row
  if (target === undefined) return { path, type: 'directory', mode, bytes: 0 }
  return { path, type: 'symlink', mode, bytes: 0, target }
}

/** The row of an unchanged file stays the same, so peers download only the pieces of a list that have changed. */
export const encodeList = ({ archives, files }: FileList): Uint8Array =>
  Buffer.from(JSON.stringify({ archives, files: files.map(toRow) }))

/** @param text a part of a verified bundle */
export function decodeList(text: string): FileList {
  const { archives, files } = JSON.parse(text) as Pick<FileList, 'archives'> & { files: Row[] }
  return { archives, files: files.map(fromRow) }
}

/** The name makes the peer repair its bundles, instead of blaming the version (SPEC D10). */
export class DamagedArchive extends Error {
  override name = 'WrongBundle'
}

function rethrowDamage(archive: string, cause: unknown): never {
  if (!(cause instanceof SyntaxError || hasCode(cause, 'ENOENT', 'EIO'))) throw cause
  throw new DamagedArchive(`${archive} is damaged: ${errorMessage(cause)}`, { cause })
}

/** Finds another unpacked bundle. Bundles are named by their hashes, and are next to each other. */
function findBundle(from: string, sha256: string): string {
  for (let at = from; ; at = dirname(at)) {
    if (existsSync(join(at, sha256))) return join(at, sha256)
    if (dirname(at) === at)
      throw new DamagedArchive(`the files of this version are in bundle ${sha256}, which is missing`)
  }
}

/** Returns the absolute path of an archive, which a rollback may leave in the bundle of the version that it restores. */
export function locateArchive(bundle: string, archive: string): string {
  const path = join(bundle, archive)
  if (!existsSync(originOf(path))) return path
  return followOrigin(bundle, readFileSync(originOf(path), 'utf8'))
}

/** Returns the absolute path of the archive that an origin file names. @param from a directory in any unpacked bundle */
export function followOrigin(from: string, text: string): string {
  const { bundle, archive } = JSON.parse(text) as { bundle: string; archive: string }
  return join(findBundle(from, bundle), archive)
}

/** Lists an archive that has no list. */
async function scanArchive(path: string): Promise<ListedFile[]> {
  const files: ListedFile[] = []
  const extract = tarExtract()
  const reading = pipeline(createReadStream(path, { highWaterMark: 2 ** 20 }), extract)
  // An error also terminates the loop, and is reported by the final `await`.
  reading.catch(() => undefined)
  for await (const entry of extract) {
    const { name, type, mode, size = 0, linkname, byteOffset } = entry.header as Header & { byteOffset: number }
    const named = { path: name.replace(/\/$/, ''), mode: mode!, bytes: size }
    if (type === 'directory') files.push({ ...named, type })
    else if (type === 'symlink') files.push({ ...named, type, target: linkname! })
    else if (type === 'file') {
      const digest = createHash('sha256')
      for await (const chunk of entry as AsyncIterable<Uint8Array>) digest.update(chunk)
      files.push({ ...named, type: 'file', sha256: digest.digest('hex'), storedIn: 0, offset: byteOffset })
    }
    entry.resume()
  }
  await reading
  return files
}

const PAGE_BYTES = 4096
/** Most files are small, and follow each other in their archive. */
const READ_AHEAD_BYTES = 128 * 1024

/** Before the system overwrites a part of a page, it reads the rest from the disk. */
const pad = (chunk: Uint8Array): Buffer => Buffer.concat([chunk], Math.ceil(chunk.length / PAGE_BYTES) * PAGE_BYTES)

export class ArchivedFiles {
  readonly files: readonly ListedFile[]
  /** The absolute path of each archive. */
  readonly #archives: ReadonlyMap<number, string>

  constructor(files: readonly ListedFile[], archives: ReadonlyMap<number, string>) {
    this.files = files
    this.#archives = archives
  }

  /** Yields the contents of a regular file. @throws Error after the last chunk if they do not have the listed hash */
  *read(file: ListedFile): Generator<Uint8Array> {
    using archive = new OpenArchive(this.#archives.get(file.storedIn!)!)
    yield* archive.read(file)
  }

  /**
   * Writes regular files below a directory without syncing them.
   * @param flags `r+` overwrites existing files in place
   * @throws Error if some contents are damaged. The caller must then discard the files.
   */
  write(
    files: readonly ListedFile[],
    directory: string,
    flags: 'w' | 'r+' = 'w',
    onWritten?: (file: ListedFile, descriptor: number) => void
  ): void {
    for (const [version, stored] of Map.groupBy(files, ({ storedIn }) => storedIn!)) {
      using archive = new OpenArchive(this.#archives.get(version)!, READ_AHEAD_BYTES)
      for (const file of stored) {
        using target = new HeldFile(`${directory}/${file.path}`, flags, file.mode)
        for (const chunk of archive.read(file)) writeFileSync(target.descriptor, flags === 'w' ? chunk : pad(chunk))
        if (flags === 'r+') ftruncateSync(target.descriptor, file.bytes)
        onWritten?.(file, target.descriptor)
      }
    }
  }
}

class OpenArchive implements Disposable {
  readonly #path: string
  readonly #readAheadBytes: number
  #file: HeldFile | undefined
  /** The bytes that were read last. */
  #window: { at: number; bytes: Buffer } = { at: 0, bytes: Buffer.alloc(0) }

  constructor(path: string, readAheadBytes = 0) {
    this.#path = path
    this.#readAheadBytes = readAheadBytes
  }

  #readPart({ at, end }: Part): Buffer {
    if (at < this.#window.at || end > this.#window.at + this.#window.bytes.length) {
      const into = Buffer.allocUnsafe(Math.max(end - at, this.#readAheadBytes))
      this.#window = { at, bytes: readPart(this.#file!.descriptor, { at, end: at + into.length }, into) }
    }
    return this.#window.bytes.subarray(at - this.#window.at, end - this.#window.at)
  }

  *read({ path, bytes, sha256, offset }: ListedFile): Generator<Uint8Array> {
    const digest = new PartsHash(bytes)
    try {
      this.#file ??= new HeldFile(this.#path)
      for (const part of partsOf(bytes, offset)) yield digest.add(this.#readPart(part))
    } catch (error) {
      rethrowDamage(this.#path, error)
    }
    if (digest.finish() !== sha256) throw new DamagedArchive(`the contents of ${path} in ${this.#path} are damaged`)
  }

  [Symbol.dispose](): void {
    this.#file?.[Symbol.dispose]()
  }
}

/** Opens the archive of an application, whichever release has packed it. @param bundle the directory that contains its module */
export async function openArchive(bundle: string, { archive }: { archive: string }): Promise<ArchivedFiles> {
  const path = locateArchive(bundle, archive)
  return await openLocated(path).catch((error) => rethrowDamage(path, error))
}

async function openLocated(path: string): Promise<ArchivedFiles> {
  if (!existsSync(listOf(path))) return new ArchivedFiles(await scanArchive(path), new Map([[0, path]]))
  const { archives, files } = decodeList(readFileSync(listOf(path), 'utf8'))
  const paths = Object.entries(archives).map(([version, one]): [number, string] => [
    Number(version),
    one.bundle === undefined ? path : join(findBundle(dirname(path), one.bundle), one.archive)
  ])
  return new ArchivedFiles(files, new Map(paths))
}
