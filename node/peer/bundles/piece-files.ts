/** Hashes and reads piece files (SPEC D8). This is all that a worker thread needs to load in order to store and send pieces. */

import { createHash } from 'node:crypto'
import { fstatSync } from 'node:fs'
import { unlessMissing } from '../../../src/error-codes.ts'
import { readFully } from '../../base/files/file-contents.ts'
import { HeldFile } from '../../base/files/held-directory.ts'

export const sha256Of = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')

/** Reads a range of a piece without verifying it. Returns null if the file is missing or too short. */
export function readPieceFile(file: string, offset = 0, length?: number): Uint8Array | null {
  using piece = unlessMissing(() => new HeldFile(file), null)
  if (piece === null) return null
  // Allocate outside Node's buffer pool, because pooled buffers cannot be transferred to another thread.
  const bytes = new Uint8Array(Buffer.allocUnsafeSlow(length ?? fstatSync(piece.descriptor).size - offset).buffer)
  return readFully(piece.descriptor, bytes, offset) === bytes.length ? bytes : null
}
