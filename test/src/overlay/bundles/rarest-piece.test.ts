import assert from 'node:assert/strict'
import { PieceSet } from '../../../../src/overlay/bundles/piece-set.ts'
import { choosePiece } from '../../../../src/overlay/bundles/sources.ts'
import { Generator } from '../../../../src/prng.ts'

const UNKNOWN = { roundTripMs: 0, pieces: 0, eachMs: 0, inTransit: 0 }

/** Returns a random subset of `count` pieces, which contains each piece with the given probability. */
function some(count: number, share: number, random: Generator): PieceSet {
  let pieces = PieceSet.none(count)
  for (let index = 0; index < count; index++) if (random.chance(share)) pieces = pieces.with(index)
  return pieces
}

describe('the next piece to request (SPEC O7)', () => {
  it('is chosen at random among the rarest missing pieces that a free neighbour has', () => {
    const random = new Generator(7)
    for (let round = 0; round < 300; round++) {
      const count = 1 + random.below(100)
      const held = some(count, random.fraction(), random)
      const all = Array.from({ length: random.below(12) }, (_, at) => {
        const share = random.pick([0, 1, 0.2, 0.7])
        return [`peer ${at}`, some(count, share, random)] as const
      })
      const busy = new Set<string>(all.flatMap(([peer]) => (random.chance(0.3) ? [peer] : [])))
      const holders = (index: number) => all.filter(([, pieces]) => pieces.has(index))
      const able = Array.from({ length: count }, (_, index) => index).filter(
        (index) => !held.has(index) && holders(index).some(([peer]) => !busy.has(peer))
      )
      const fewest = Math.min(...able.map((index) => holders(index).length))
      const rarest = new Set(able.filter((index) => holders(index).length === fewest))
      const chosen = new Set<number>()
      for (let draw = 0; draw < 12 * rarest.size + 1; draw++) {
        const sources = all.map(([peer, pieces]) => ({
          peer,
          pieces,
          eligible: pieces,
          requests: busy.has(peer) ? 1 : 0,
          mostRequests: 1,
          speed: UNKNOWN,
          isDoubted: false
        }))
        const choice = choosePiece(held.complement(), sources, random)
        if (choice === undefined) break
        chosen.add(choice.index)
        assert.ok(!busy.has(choice.from) && holders(choice.index).some(([peer]) => peer === choice.from))
      }
      assert.ok([...chosen].every((index) => rarest.has(index)))
      // With twelve draws for each piece, it is very unlikely that a tenth of the pieces is missed. The generator is also
      // seeded.
      assert.ok(chosen.size >= 0.9 * rarest.size, `${chosen.size} of ${rarest.size}`)
    }
  })
})
