import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import * as fc from 'fast-check'
import { bundleSchema, MAX_BUNDLE_BYTES, MAX_PIECES, MIN_PIECE_BYTES } from '../../../src/upgrade/manifest.ts'
import { pieceRange } from '../../../src/upgrade/piece-lookup.ts'
import {
  cutAndRemember,
  cutByContent,
  PieceHasher,
  pieceLengthFor,
  pieceTable,
  streamPieceTable
} from '../../../src/upgrade/piece-table.ts'

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')

describe('piece tables', () => {
  it('remembered pieces do not change the table', () => {
    const archive = randomBytes(12 * MIN_PIECE_BYTES)
    const bundle = Buffer.concat([randomBytes(700), archive, archive])
    bundle[6 * MIN_PIECE_BYTES]! ^= 1
    const earlier = pieceTable(archive)
    const expected = pieceTable(bundle, earlier)
    cutAndRemember(archive, earlier)
    assert.deepEqual(pieceTable(bundle, earlier), expected)
  })

  it('a bundle that is streamed gets the same table', async () => {
    const bundle = randomBytes(12 * MIN_PIECE_BYTES + 7)
    for (const chunkBytes of [1000, bundle.length]) {
      async function* read(): AsyncGenerator<Uint8Array> {
        for (let at = 0; at < bundle.length; at += chunkBytes) yield bundle.subarray(at, at + chunkBytes)
      }
      assert.deepEqual(await streamPieceTable(read, bundle.length), pieceTable(bundle))
    }
  })

  it('U3: the piece length is the smallest power of two that gives at most 512 pieces', async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: MAX_BUNDLE_BYTES }), (length) => {
        const pieceLength = pieceLengthFor(length)
        assert.equal(Math.log2(pieceLength) % 1, 0)
        assert(Math.ceil(length / pieceLength) <= MAX_PIECES)
        assert(pieceLength === MIN_PIECE_BYTES || Math.ceil(length / (pieceLength / 2)) > MAX_PIECES)
      })
    )
    assert.equal(pieceLengthFor(512 * MIN_PIECE_BYTES), MIN_PIECE_BYTES)
    assert.equal(pieceLengthFor(512 * MIN_PIECE_BYTES + 1), 2 * MIN_PIECE_BYTES)
    for (const length of [0, MAX_BUNDLE_BYTES + 1]) assert.throws(() => pieceLengthFor(length), { name: 'Oversize' })
  })

  it('U3: the table does not depend on the chunk sizes, and its ranges cover the bundle exactly', async () => {
    const length = fc.constantFrom(1, MIN_PIECE_BYTES - 1, MIN_PIECE_BYTES, MIN_PIECE_BYTES + 1, 3 * MIN_PIECE_BYTES)
    await fc.assert(
      fc.property(length, fc.integer({ min: 1000, max: 700_000 }), (size, chunk) => {
        const bundle = new Uint8Array(size).map((_, at) => (at * 31) % 251)
        const { lengths, pieceLength: most } = pieceTable(bundle)
        const hasher = new PieceHasher(size, lengths && { lengths, most })
        for (let at = 0; at < size; at += chunk) hasher.update(bundle.subarray(at, at + chunk))
        const table = hasher.finish()
        assert.deepEqual(table, pieceTable(bundle))
        assert.deepEqual(bundleSchema.parse(table), table)
        assert.equal(table.sha256, sha256(bundle))
        let end = 0
        for (const [index, hash] of table.pieces.entries()) {
          const range = pieceRange(table, index)
          assert.equal(range.offset, end)
          assert.equal(sha256(bundle.subarray(range.offset, range.offset + range.length)), hash)
          end += range.length
        }
        assert.equal(end, size)
      }),
      { numRuns: 25 }
    )
  })

  it('U3: a large bundle that grows a little keeps the pieces of its predecessor @long', function () {
    this.timeout(60_000)
    const whole = createHash('shake256', { outputLength: 72e6 }).update('bundle').digest()
    const before = pieceTable(whole.subarray(0, 71e6))
    const countNew = ({ pieces }: typeof before): number => pieces.filter((one) => !before.pieces.includes(one)).length
    const after = bundleSchema.parse(pieceTable(whole, before))
    assert.ok(countNew(after) <= after.pieces.length - before.pieces.length + 1)
  })

  it('U3: older tables with pieces of equal length stay valid, and give the right ranges', () => {
    const bundle = randomBytes(3 * MIN_PIECE_BYTES + 1)
    const hasher = new PieceHasher(bundle.length)
    hasher.update(bundle)
    const table = bundleSchema.parse(hasher.finish())
    assert.equal(table.lengths, undefined)
    assert.deepEqual(pieceRange(table, 3), { offset: 3 * MIN_PIECE_BYTES, length: 1 })
    const { offset, length } = pieceRange(table, 1)
    assert.equal(sha256(bundle.subarray(offset, offset + length)), table.pieces[1])
  })

  it('U3: lengths are rejected if they do not add up to the bundle or exceed the maximum', () => {
    const table = pieceTable(randomBytes(4 * MIN_PIECE_BYTES))
    const lengths = table.lengths!
    const moved = [lengths[0]! - 1, lengths[1]! + 1, ...lengths.slice(2)]
    assert.equal(bundleSchema.safeParse({ ...table, lengths: moved, pieceLength: 4 * MIN_PIECE_BYTES }).success, true)
    for (const wrong of [lengths.slice(1), [lengths[0]! + 1, ...lengths.slice(1)], [...lengths, 1], [0, ...lengths]])
      assert.equal(bundleSchema.safeParse({ ...table, lengths: wrong }).success, false)
    assert.equal(bundleSchema.safeParse({ ...table, pieceLength: Math.max(...lengths) - 1 }).success, false)
  })

  it('an insertion, deletion or edit changes only the pieces around it', () => {
    const before = randomBytes(60 * MIN_PIECE_BYTES)
    const at = 20 * MIN_PIECE_BYTES + 7
    const head = before.subarray(0, at)
    const tail = before.subarray(at + 1000)
    const old = new Set(pieceTable(before).pieces)
    for (const between of [Buffer.alloc(0), randomBytes(1000), randomBytes(77_777)]) {
      const bundle = Buffer.concat([head, between, tail])
      const table = pieceTable(bundle)
      const changed = table.pieces.flatMap((hash, index) => (old.has(hash) ? [] : [table.lengths![index]!]))
      const bytes = changed.reduce((sum, one) => sum + one, 0)
      assert.ok(bytes <= between.length + 12 * MIN_PIECE_BYTES, `${bytes} bytes for ${between.length} new ones`)
    }
  })

  it('U3: even the largest bundles are split into at most 512 pieces, regardless of their content @long', () => {
    for (const bundle of [new Uint8Array(200 * 2 ** 20), Buffer.alloc(200 * 2 ** 20, 'same ')]) {
      const { lengths, most } = cutByContent(bundle)
      assert.ok(lengths.length <= MAX_PIECES && lengths.every((one) => one <= most))
      assert.equal(
        lengths.reduce((sum, one) => sum + one, 0),
        bundle.length
      )
    }
  })

  it('U3: a bundle whose length differs from the announced length is rejected', () => {
    const hasher = new PieceHasher(10)
    hasher.update(new Uint8Array(9))
    assert.throws(() => hasher.finish(), { name: 'Malformed' })
  })
})
