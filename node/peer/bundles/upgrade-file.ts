/**
 * Reads and writes upgrade files, named `NAME.upgrade` (SPEC U8). An upgrade file is a tar archive that contains `entry.json`
 * followed by `bundle.tar`, so any tar tool can list it. The bundle is stored contiguously, so pieces can be read in place
 * however large it is.
 *
 * The code for archives is imported lazily, because every command loads this module and few of them open a file.
 */

import { type FileHandle, open } from 'node:fs/promises'
import { buffer as readToBuffer } from 'node:stream/consumers'
import { mistakenFor } from '../../../src/canonical-json.ts'
import { isSystemError } from '../../../src/error-codes.ts'
import { PlacedRefusal, Refusal, UsageRefusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { type Envelope, parseEntry } from '../../../src/trust/signed-metadata.ts'
import { MAX_BUNDLE_BYTES, MAX_ENTRY_BYTES, type Manifest } from '../../../src/upgrade/manifest.ts'
import { pieceRange } from '../../../src/upgrade/piece-lookup.ts'
import { PieceHasher } from '../../../src/upgrade/piece-table.ts'
import { readBounded } from '../../base/files/bounded-file.ts'
import { Draft, PARTIAL } from '../../base/files/whole-file.ts'
import { ofFile, unreadable, unwritable } from '../../base/os/system-errors.ts'

const BLOCK = 512
const CHUNK_BYTES = 1024 * 1024
const padded = (size: number): number => Math.ceil(size / BLOCK) * BLOCK

/** The suffix of a file that holds only the signed entry. It can stand in for a parent whose code is not needed. */
export const ENTRY_SUFFIX = '.entry'

export const hasBundle = (path: string): boolean => !path.endsWith(ENTRY_SUFFIX)

export interface UpgradeFile extends AsyncDisposable {
  readonly path: string
  /** The signed entry. Its structure has been validated, but its signatures have not been verified. */
  readonly envelope: Envelope<Manifest>
  readonly bundleLength: number
  /** The bytes of the bundle in chunks of at most 1 MiB. */
  bundle(): AsyncGenerator<Uint8Array>
  /** Reads one piece, as defined by the entry's piece table, without verifying it. A piece past the end is empty. */
  piece(index: number): Promise<Uint8Array>
  /** Reads the bundle once and compares it with the entry. @throws Refusal WrongBundle */
  verify(): Promise<void>
  close(): Promise<void>
}

/** The subset of `FileHandle` that is used here, so that an in-memory buffer can stand in for a file. */
type Source = Pick<FileHandle, 'close'> & {
  stat(): Promise<{ size: number }>
  read(buffer: Uint8Array, offset: number, length: number, position: number): Promise<{ bytesRead: number }>
}

const inMemory = (bytes: Uint8Array): Source => ({
  stat: async () => ({ size: bytes.length }),
  read: async (buffer, offset, length, position) => {
    const part = bytes.subarray(position, position + length)
    buffer.set(part, offset)
    return { bytesRead: part.length }
  },
  close: async () => undefined
})

async function readRange(handle: Source, offset: number, length: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(Buffer.allocUnsafeSlow(length).buffer)
  for (let at = 0; at < length;) {
    const { bytesRead } = await handle.read(bytes, at, length - at, offset + at)
    if (bytesRead === 0)
      throw new Refusal('Malformed', 'upgrade file: unexpected end of file', { fix: 'pack or copy the file again' })
    at += bytesRead
  }
  return bytes
}

async function* chunks(handle: Source, offset: number, length: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < length; at += CHUNK_BYTES)
    yield await readRange(handle, offset + at, Math.min(CHUNK_BYTES, length - at))
}

interface Layout {
  entry: Uint8Array
  bundleLength: number
}

/** Reads both headers and the entry, but not the bundle. */
async function layout(handle: Source, fileLength: number): Promise<Layout> {
  const { toEntries } = await import('./archive-stages.ts')
  const head = Math.min(fileLength, BLOCK + padded(MAX_ENTRY_BYTES) + BLOCK)
  let entry: Uint8Array | null = null
  for await (const part of toEntries(chunks(handle, 0, head))) {
    const { name, type } = part.header
    const size = part.header.size ?? 0
    if (type !== 'file' || name !== (entry === null ? 'entry.json' : 'bundle.tar')) break
    if (entry !== null) return { entry, bundleLength: size }
    if (size > MAX_ENTRY_BYTES)
      throw new PlacedRefusal('Oversize', 'entry', `it is ${size} bytes long, but the limit is ${MAX_ENTRY_BYTES}`)
    entry = new Uint8Array(await readToBuffer(part.contents))
  }
  throw new Refusal('Malformed', 'upgrade file: it must contain entry.json followed by bundle.tar', {
    fix: advise('repair', 'create the file', upstart`pack DIR`)
  })
}

async function readable(handle: Source, path: string): Promise<Layout> {
  try {
    return await layout(handle, (await handle.stat()).size)
  } catch (error) {
    if (error instanceof Refusal) throw error
    if (isSystemError(error)) return unreadable(path, 'specify a file created by "upstart pack"')(error)
    const begin = Buffer.alloc(200)
    const { bytesRead } = await handle.read(begin, 0, begin.length, 0)
    const found = begin.includes('entry.json') ? undefined : mistakenFor(begin.subarray(0, bytesRead))
    const { problem, fix } = found ?? {
      problem: `not an upgrade file, or a damaged one (${(error as Error).message})`,
      fix: 'pack or copy the file again'
    }
    throw new Refusal('Malformed', `${path}: ${problem}`, { fix, cause: error })
  }
}

const lacksBundle = ({ content: { version } }: Envelope<Manifest>): Refusal =>
  new UsageRefusal(
    'CodeUnavailable',
    `the code of version ${version} is needed, but only its signed entry is at hand`,
    {
      fix: advise(
        'repair',
        `get v${version}.upgrade from someone who has it, or download it`,
        upstart`fetch ${version}`
      )
    }
  )

/**
 * Opens an upgrade file. Every declared size is validated before any memory is allocated for it.
 *
 * @param file The file's path or its contents. If the contents are passed, error messages call the file `upgrade file`.
 */
export async function openUpgradeFile(file: string | Uint8Array): Promise<UpgradeFile> {
  const path = typeof file === 'string' ? file : 'upgrade file'
  const failed = unreadable(path, 'specify a file created by "upstart pack"')
  if (!hasBundle(path)) throw lacksBundle(await readEntry(path))
  const handle = typeof file === 'string' ? await open(file, 'r').catch(failed) : inMemory(file)
  try {
    const { entry, bundleLength } = await readable(handle, path)
    const envelope = ofFile(path, () => parseEntry(entry))
    const table = envelope.content.bundle
    if (bundleLength > MAX_BUNDLE_BYTES)
      throw new Refusal('Oversize', `bundle: it is ${bundleLength} bytes long, but the limit is ${MAX_BUNDLE_BYTES}`)
    if (bundleLength !== table.length) {
      throw new Refusal(
        'WrongBundle',
        `${path}: the bundle is ${bundleLength} bytes long, but the entry specifies ${table.length}`,
        { fix: 'pack the upgrade again' }
      )
    }
    const offset = BLOCK + padded(entry.length) + BLOCK
    const { size } = await handle.stat()
    if (size < offset + bundleLength)
      throw new Refusal(
        'Malformed',
        `${path}: the file is truncated, and ${offset + bundleLength - size} bytes of the bundle are missing`,
        { fix: 'copy the file again' }
      )
    return {
      path,
      envelope,
      bundleLength,
      bundle: () => chunks(handle, offset, bundleLength),
      async piece(index) {
        if (index >= table.pieces.length) return new Uint8Array()
        const range = pieceRange(table, index)
        return await readRange(handle, offset + range.offset, range.length)
      },
      async verify() {
        const { lengths, pieceLength: most } = table
        const hasher = new PieceHasher(bundleLength, lengths === undefined ? undefined : { lengths, most })
        for await (const chunk of chunks(handle, offset, bundleLength)) hasher.update(chunk)
        const found = hasher.finish()
        if (
          found.sha256 !== table.sha256 ||
          found.pieceLength !== table.pieceLength ||
          found.pieces.some((one, at) => one !== table.pieces[at])
        ) {
          throw new Refusal('WrongBundle', `${path}: the bundle is damaged, or does not match the entry`, {
            fix: 'pack or copy the file again'
          })
        }
      },
      close: () => handle.close(),
      [Symbol.asyncDispose]: () => handle.close()
    }
  } catch (error) {
    await handle.close()
    throw error
  }
}

/** The signed entry of an upgrade file. Its signatures are not verified. */
export async function readEntry(path: string): Promise<Envelope<Manifest>> {
  if (!hasBundle(path)) {
    const bytes = await readBounded(path, MAX_ENTRY_BYTES, 'specify the upgrade file instead')
    return ofFile(path, () => parseEntry(bytes))
  }
  await using file = await openUpgradeFile(path)
  return file.envelope
}

/** Writes an upgrade file atomically, replacing any existing file. */
export async function writeUpgradeFile(
  path: string,
  entry: Uint8Array,
  bundle: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  bundleLength: number
): Promise<void> {
  const { FIXED_HEADER, streamTar } = await import('./archive.ts')
  const archive = streamTar([
    { header: { ...FIXED_HEADER, name: 'entry.json', size: entry.length }, contents: [entry] },
    { header: { ...FIXED_HEADER, name: 'bundle.tar', size: bundleLength }, contents: bundle }
  ])
  try {
    using draft = new Draft(path)
    for await (const chunk of archive) draft.write(chunk)
    await draft.sync()
    draft.publish()
  } catch (error) {
    const { path: failed } = error as NodeJS.ErrnoException
    throw failed === path + PARTIAL ? unwritable(path)(error) : error
  }
}
