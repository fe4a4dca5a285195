/**
 * Reconstructs ranges of a bundle's archive from its unpacked files (SPEC D9), so that a large bundle is stored only once. The
 * layout file records the position of each file in the archive, together with all remaining bytes (the headers and padding).
 */

import { constants, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { z } from 'zod'
import { setAsNewest } from '../../../src/caches.ts'
import { errorCode, isSystemError } from '../../../src/error-codes.ts'
import { pathSchema } from '../../../src/names.ts'
import { MAX_BUNDLE_BYTES } from '../../../src/upgrade/manifest.ts'
import { readFully } from '../../base/files/file-contents.ts'
import { HeldFile, ITSELF } from '../../base/files/held-directory.ts'
import type { WrittenFile } from './archive.ts'
import { layoutName } from './worker-messages.ts'

const lengthSchema = z.int().min(0).max(MAX_BUNDLE_BYTES)
const layoutSchema = z.strictObject({
  format: z.literal(1),
  /** Length of the archive. */
  length: lengthSchema,
  /** Name, offset in the archive, and length of each file, in the order of the archive. */
  files: z.array(z.tuple([pathSchema, lengthSchema, lengthSchema])),
  /** The bytes between the files, concatenated, compressed and encoded in base64. */
  between: z.string()
})

/** A contiguous range of an archive, backed by either an unpacked file or bytes from the layout. */
type Part = { offset: number; length: number } & ({ path: string } | { bytes: Uint8Array })

/** An LRU cache of decoded layouts. It needs no invalidation because archives are immutable. */
const known = new Map<string, readonly Part[]>()
const MAX_KNOWN = 4

/** Returns the ranges of an archive that do not belong to any file. */
function rangesBetween(
  files: Iterable<Omit<WrittenFile, 'sha256'>>,
  length: number
): [offset: number, length: number][] {
  const ranges: [number, number][] = []
  let end = 0
  for (const file of [...files, { offset: length, length: 0 }]) {
    if (file.offset < end || file.offset > length) throw new RangeError('the files in an archive overlap')
    ranges.push([end, file.offset - end])
    end = file.offset + file.length
  }
  return ranges
}

/** Builds the layout file of an archive. @param read Reads a range of the archive. */
export function encodeLayout(
  files: ReadonlyMap<string, WrittenFile>,
  length: number,
  read: (offset: number, length: number) => Uint8Array
): string {
  const between = rangesBetween(files.values(), length).map(([offset, bytes]) => read(offset, bytes))
  const layout: z.infer<typeof layoutSchema> = {
    format: 1,
    length,
    files: [...files].map(([path, file]) => [path, file.offset, file.length]),
    between: deflateRawSync(Buffer.concat(between)).toString('base64')
  }
  return JSON.stringify(layout)
}

function decodeLayout(text: string): Part[] {
  const { length, files, between } = layoutSchema.parse(JSON.parse(text))
  const inFiles = files.map(([path, offset, bytes]) => ({ path, offset, length: bytes }))
  const ranges = rangesBetween(inFiles, length)
  const size = ranges.reduce((sum, [, bytes]) => sum + bytes, 0)
  const rest = inflateRawSync(Buffer.from(between, 'base64'), { maxOutputLength: Math.max(size, 1) })
  if (rest.byteLength !== size) throw new RangeError('the layout of an archive is missing some header or padding bytes')
  let at = 0
  return ranges.flatMap(([offset, bytes], index) => {
    const part = { offset, length: bytes, bytes: rest.subarray(at, at + bytes) }
    at += bytes
    return index < inFiles.length ? [part, inFiles[index]!] : [part]
  })
}

function partsOf(root: string, bundle: string): readonly Part[] {
  const file = join(root, layoutName(bundle))
  const parts = known.get(file) ?? decodeLayout(readFileSync(file, 'utf8'))
  setAsNewest(known, file, parts, MAX_KNOWN)
  return parts
}

/** Error codes that indicate modified files rather than a failing disk. */
const MODIFIED_CODES = new Set(['ENOENT', 'ENOTDIR', 'EISDIR', 'ELOOP', 'ENXIO', 'ESPIPE', 'EACCES'])

/**
 * Reads a range of a bundle's archive without verifying it. Returns null if the files or the layout have been modified so that
 * the range cannot be read.
 */
export function readUnpacked(root: string, bundle: string, offset: number, length: number): Uint8Array | null {
  const target = new Uint8Array(Buffer.allocUnsafeSlow(length).buffer)
  try {
    const parts = partsOf(root, bundle)
    for (let at = firstWith(parts, offset); at < parts.length; at++) {
      const part = parts[at]!
      const begin = Math.max(part.offset, offset)
      const end = Math.min(part.offset + part.length, offset + length)
      if (part.offset >= offset + length) break
      if (begin >= end) continue
      const into = target.subarray(begin - offset, end - offset)
      if ('bytes' in part) into.set(part.bytes.subarray(begin - part.offset, end - part.offset))
      else {
        // A program may have replaced the file with a symlink or a FIFO.
        using file = new HeldFile(join(root, bundle, part.path), constants.O_RDONLY | ITSELF)
        if (readFully(file.descriptor, into, begin - part.offset) < into.length) return null
      }
    }
    return target
  } catch (error) {
    const code = errorCode(error)
    if (code === 'EIO') return null
    // An error that does not come from a system call means that the layout is damaged.
    if (!isSystemError(error) || MODIFIED_CODES.has(code ?? '')) return null
    throw error
  }
}

/** Returns the index of the last part that starts at or before `offset`. */
function firstWith(parts: readonly Part[], offset: number): number {
  let low = 0
  let high = parts.length - 1
  while (low < high) {
    const middle = (low + high + 1) >> 1
    if (parts[middle]!.offset <= offset) low = middle
    else high = middle - 1
  }
  // An empty part has the same offset as the next part, so taking the last match skips it.
  return low
}
