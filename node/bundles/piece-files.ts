/** Pieces in files of their own: what a thread needs that stores and sends them (SPEC D8). */

import { createHash } from 'node:crypto'
import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { hasCode } from '../../src/error-codes.ts'

export const sha256Of = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')

/** Reads a part of a piece, unverified; null if it is missing. */
export function readPieceFile(file: string, offset = 0, length?: number): Uint8Array | null {
  try {
    const descriptor = openSync(file, 'r')
    try {
      // Not one of node's shared buffers, since those cannot be transferred to another thread.
      const bytes = new Uint8Array(Buffer.allocUnsafeSlow(length ?? fstatSync(descriptor).size - offset).buffer)
      let at = 0
      for (let count = 1; count > 0 && at < bytes.byteLength; at += count)
        count = readSync(descriptor, bytes, at, bytes.byteLength - at, offset + at)
      return at === bytes.byteLength ? bytes : null
    } finally {
      closeSync(descriptor)
    }
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return null
    throw error
  }
}
