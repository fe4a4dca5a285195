/** A sample bundle with a few pieces, which tests store and damage. */
import { createArchive } from '../../../../node/peer/bundles/archive.ts'
import { Generator } from '../../../../src/prng.ts'
import type { BundleTable } from '../../../../src/upgrade/manifest.ts'
import { pieceRange } from '../../../../src/upgrade/piece-lookup.ts'
import { pieceTable } from '../../../../src/upgrade/piece-table.ts'

export interface Sample {
  files: Map<string, Uint8Array>
  table: BundleTable
  piece(index: number): Uint8Array
}

/** @param changed The indexes of the table files that get different contents than usual. */
export const sample = async (changed: readonly number[] = []): Promise<Sample> => {
  const files = new Map<string, Uint8Array>([
    ['object.js', new TextEncoder().encode('export default class {}\n')],
    ['lib/deep/empty.js', new Uint8Array()],
    ...Array.from({ length: 5 }, (_, n): [string, Uint8Array] => {
      // The bytes are random, because repetitive data would be split into too few pieces.
      const random = new Generator(changed.includes(n) ? 100 + n : n)
      return [`lib/table-${n}.bin`, Uint8Array.from({ length: 300_000 }, () => random.below(256))]
    })
  ])
  const archive = await createArchive(files)
  const table = pieceTable(archive)
  const piece = (index: number) => {
    const { offset, length } = pieceRange(table, index)
    return archive.subarray(offset, offset + length)
  }
  return { files, table, piece }
}
