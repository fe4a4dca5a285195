/**
 * Unpacks bundles atomically and writes a record of their files (SPEC D9). The files can later be checked against that record
 * (SPEC D10).
 */
import { chmodSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import type { BundleTable } from '../../../src/upgrade/manifest.ts'
import { pieceRange } from '../../../src/upgrade/piece-lookup.ts'
import { move, moveDurably } from '../../base/files/directories.ts'
import { removeTreeSync } from '../../base/files/removed-trees.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'
import { unpackBundle } from './archive.ts'
import { encodeLayout, readUnpacked } from './layout.ts'
import { readPieceFile } from './piece-files.ts'
import type { UnpackRecord } from './unpack-record.ts'
import {
  DRAFT,
  formerName,
  layoutName,
  type PieceSource,
  PRIVATE_FILE,
  recordName,
  type Work
} from './worker-messages.ts'

/** Reads a range of a piece without verifying it. Returns null if the piece is missing. */
export function readPiece(from: PieceSource, offset = 0, length?: number): Uint8Array | null {
  if ('file' in from) return readPieceFile(from.file, offset, length)
  return readUnpacked(from.root, from.bundle, from.offset + offset, length ?? from.length - offset)
}

/** Yields the pieces in order. A missing or damaged piece is detected later, when the hash of the whole bundle is checked. */
async function* concatenated(pieces: readonly PieceSource[]): AsyncGenerator<Uint8Array> {
  // Reading a whole piece is fine, because it is at most 4 MiB and only one is needed at a time.
  for (const from of pieces) yield readPiece(from) ?? new Uint8Array()
}

/** Reads a part of an archive from its pieces. */
function readArchive(table: BundleTable, pieces: readonly PieceSource[], offset: number, length: number): Uint8Array {
  const parts: Uint8Array[] = []
  for (const [index, from] of pieces.entries()) {
    const piece = pieceRange(table, index)
    const begin = Math.max(piece.offset, offset)
    const end = Math.min(piece.offset + piece.length, offset + length)
    if (begin >= end) continue
    const part = readPiece(from, begin - piece.offset, end - begin)
    if (part === null)
      throw new Refusal('WrongBundle', `piece ${index} of bundle ${table.sha256} is missing`, {
        fix: 'fetch the piece'
      })
    parts.push(part)
  }
  return Buffer.concat(parts)
}

/** Verifies a bundle while unpacking it. If the bundle's directory already exists, it is replaced. */
export async function unpack({ root, table, pieces, withLayout }: Extract<Work, { kind: 'unpack' }>): Promise<void> {
  const bundle = table.sha256
  const directory = join(root, bundle)
  const draft = directory + DRAFT
  removeTreeSync(draft)
  const files = await unpackBundle(concatenated(pieces), draft, table)
  try {
    for (const path of files.keys()) chmodSync(join(draft, path), 0o444)
    const hashes = Object.fromEntries([...files].map(([path, { sha256 }]) => [path, sha256]))
    const record: UnpackRecord = { format: 1, table, files: hashes }
    writeAtomically(join(root, recordName(bundle)), JSON.stringify(record), PRIVATE_FILE)
    if (withLayout) {
      const read = (offset: number, length: number): Uint8Array => readArchive(table, pieces, offset, length)
      writeAtomically(join(root, layoutName(bundle)), encodeLayout(files, table.length, read), PRIVATE_FILE)
    }
    // The existing directory may have the only copy of some pieces, so it is deleted last.
    const former = join(root, formerName(bundle))
    removeTreeSync(former)
    if (existsSync(directory)) move(directory, former)
    moveDurably(draft, directory)
    removeTreeSync(former)
  } catch (error) {
    // Remove the draft, because it may be taking up the last of the disk's free space.
    removeTreeSync(draft)
    throw error
  }
}
