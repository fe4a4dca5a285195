/** Pieces in files of their own: what a thread needs that stores and sends them (SPEC D8). */

import { createHash } from 'node:crypto'
import { fstatSync } from 'node:fs'
import { unlessMissing } from '../../src/error-codes.ts'
import { readFully } from '../files/file-contents.ts'
import { HeldFile } from '../files/held-directory.ts'

export const sha256Of = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')

/** Reads a part of a piece, unverified; null if it is missing. */
export function readPieceFile(file: string, offset = 0, length?: number): Uint8Array | null {
  using piece = unlessMissing(() => new HeldFile(file), null)
  if (piece === null) return null
  // This is not one of node's shared buffers, because those cannot be transferred to another thread.
  const bytes = new Uint8Array(Buffer.allocUnsafeSlow(length ?? fstatSync(piece.descriptor).size - offset).buffer)
  return readFully(piece.descriptor, bytes, offset) === bytes.length ? bytes : null
}
