import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { PieceSet } from '../../../../src/overlay/bundles/piece-set.ts'

/** Generates several sets of pieces of one bundle, as lists. Some of them are empty or complete. */
const bundles = fc.integer({ min: 1, max: 70 }).chain((count) => {
  const all = Array.from({ length: count }, (_, index) => index)
  const list = fc.oneof(fc.subarray(all), fc.subarray(all), fc.constantFrom([], all))
  return fc.record({ all: fc.constant(all), lists: fc.array(list, { minLength: 2, maxLength: 10 }) })
})

async function forAll(check: (all: number[], lists: number[][], sets: PieceSet[]) => void) {
  const property = fc.property(bundles, ({ all, lists }) => {
    const sets = lists.map((list) => list.reduce((set, index) => set.with(index), PieceSet.none(all.length)))
    check(all, lists, sets)
  })
  await fc.assert(property, { seed: 1, numRuns: 300 })
}

describe('piece set', () => {
  it('contains the pieces that were added and not removed', () =>
    forAll((all, [a, b], [set]) => {
      const left = b!.reduce((rest, index) => rest.without(index), set!)
      const expected = a!.filter((index) => !b!.includes(index))
      assert.deepEqual(
        [[...left], left.size, left.isWhole],
        [expected, expected.length, expected.length === all.length]
      )
      assert.deepEqual([...set!], a)
    }))

  it('survives a round trip through its bit field, and lists its pieces in order', () =>
    forAll((all, [a], [set]) => {
      assert.deepEqual([...PieceSet.of(set!.bits, all.length)], a)
      assert.deepEqual(
        a!.map((_, nth) => set!.at(nth)),
        a
      )
    }))

  it('gives the same results as a list when it is compared with another set', () =>
    forAll((all, [a, b], [x, y]) => {
      const isInB = (index: number) => b!.includes(index)
      const rest = a!.filter((index) => !isInB(index))
      assert.deepEqual([...x!.difference(y!)], rest)
      assert.deepEqual(
        [...x!.complement(b)],
        all.filter((index) => !a!.includes(index) && !isInB(index))
      )
      const found = [x!.isSubsetOf(y!), x!.every(isInB), x!.isDisjointFrom(y!)]
      assert.deepEqual(found, [rest.length === 0, rest.length === 0, !a!.some(isInB)])
    }))

  it('finds the pieces that other sets have, and the rarest pieces', () =>
    forAll((_, [a, ...lists], [set, ...others]) => {
      const holders = (index: number) => lists.filter((list) => list.includes(index)).length
      const fewest = Math.min(...a!.map(holders))
      assert.deepEqual([...set!.inAnyOf(others)], a!.filter(holders))
      assert.deepEqual(
        [...set!.rarestIn(others)],
        a!.filter((index) => holders(index) === fewest)
      )
    }))

  it('ignores pieces beyond the last', () => {
    assert.equal(PieceSet.of(Uint8Array.of(255, 255), 3).size, 3)
    assert.equal(PieceSet.none(3).with(3).size, 0)
  })
})
