/**
 * Locates pieces in a bundle and finds pieces that two bundles share (SPEC U3). It is separate from `piece-table.ts`
 * because code on the daemon's event loop must not import anything that hashes bundles.
 */

import type { BundleTable } from './manifest.ts'

/** Returns the offset and length of piece `index` within the bundle. */
export function pieceRange(table: BundleTable, index: number): { offset: number; length: number } {
  const { pieceLength, lengths } = table
  if (lengths !== undefined) {
    let offset = 0
    for (let before = 0; before < index; before++) offset += lengths[before]!
    return { offset, length: lengths[index]! }
  }
  const offset = index * pieceLength
  return { offset, length: Math.min(pieceLength, table.length - offset) }
}

const shared = new WeakMap<BundleTable, WeakMap<BundleTable, boolean>>()

/** Whether two bundles have a piece in common. The result is cached because every peer in a simulated fleet asks the same question. */
export function sharePieces(one: BundleTable, other: BundleTable): boolean {
  const known = shared.getOrInsertComputed(one, () => new WeakMap())
  return known.getOrInsertComputed(other, () => {
    const pieces = new Set(other.pieces)
    return one.pieces.some((piece) => pieces.has(piece))
  })
}
