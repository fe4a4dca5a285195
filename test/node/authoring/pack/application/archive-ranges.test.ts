import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { gatherPieces } from '../../../../../node/authoring/application/packed-release.ts'
import { findArchiveRanges } from '../../../../../node/authoring/pack/application/archive-ranges.ts'
import { createArchive, FIXED_HEADER, streamTar } from '../../../../../node/peer/bundles/archive.ts'
import { pieceRange } from '../../../../../src/upgrade/piece-lookup.ts'
import { pieceTable } from '../../../../../src/upgrade/piece-table.ts'

const noise = (seed: string, outputLength: number): Buffer =>
  createHash('shake256', { outputLength }).update(seed).digest()

const archiveOf = (files: Record<string, Buffer>): Promise<Uint8Array> =>
  buffer(
    streamTar(
      Object.entries(files).map(([name, bytes]) => ({
        header: { ...FIXED_HEADER, name, size: bytes.length },
        contents: [bytes]
      }))
    )
  )

describe('two releases of an application', () => {
  // Long names need a header of their own, which has the same name for every file.
  const names = Array.from({ length: 300 }, (_, at) => `lib/${at % 7 === 0 ? 'long'.repeat(40) : ''}${at}.js`)
  const small = Object.fromEntries(names.map((name, at) => [name, noise(name, (at * 37) % 2000)]))
  const large = noise('large', 6_000_000)
  const older = { ...small, 'removed.js': noise('removed', 700), 'large.js': large }
  const edited = Buffer.concat([large.subarray(0, 3_000_001), Buffer.from('a new line\n'), large.subarray(3_000_001)])
  const newer = { 'added.js': noise('added', 900), ...small, 'lib/5.js': noise('changed', 185), 'large.js': edited }

  it('U12: the rollback is stored as little more than what has changed, and is restored exactly', async () => {
    const rollback = await createArchive(
      new Map([
        ['Desk.former/Desk.object.tar', await archiveOf(older)],
        ['Desk.object.js', noise('module', 1000)]
      ])
    )
    const files = new Map([['Desk.object.tar', await archiveOf(newer)]])
    const { ranges, own } = await findArchiveRanges(rollback, files, 'own')
    files.set('own', own)
    const parts = ranges.map(([name, offset, length]) => files.get(name)!.subarray(offset, offset + length))
    assert.ok(Buffer.concat(parts).equals(rollback))
    assert.ok(own.length < 12_000 && ranges.length < 20, `${own.length} bytes in ${ranges.length} ranges`)
  })

  it('the older bundle is put together from the newer files, and few of its pieces are downloaded', async () => {
    const bundle = await createArchive(new Map([['Desk.object.tar', await archiveOf(older)]]))
    const table = pieceTable(bundle)
    let downloads = 0
    const piece = async (index: number): Promise<Uint8Array> => {
      const { offset, length } = pieceRange(table, index)
      downloads += 1
      return bundle.subarray(offset, offset + length)
    }
    const pieces = await gatherPieces(
      { envelope: { content: { bundle: table } } as never, piece },
      await archiveOf(newer)
    )
    assert.ok(Buffer.concat(pieces).equals(bundle))
    assert.ok(downloads < table.pieces.length / 3, `${downloads} of ${table.pieces.length}`)
  })
})
