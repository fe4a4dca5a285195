/** Tests the sketches that count peers (SPEC O21), with the production hash. */
import assert from 'node:assert/strict'
import {
  checksum,
  EMPTY,
  elementOf,
  estimate,
  SKETCH_BYTES,
  type Sketch,
  union,
  withElement
} from '../../../../src/overlay/protocol/hyperloglog.ts'
import { authority } from '../../../../src/overlay/protocol/record-signing.ts'
import { Generator } from '../../../../src/prng.ts'
import { testFleet } from '../../upgrade/fleet.ts'

/** Returns a sketch of peers that are in no other sketch. */
function sketchOf(peers: number, generator: Generator): Sketch {
  const registers = Uint8Array.from(EMPTY)
  let sketch: Sketch = registers
  for (let index = 0; index < peers; index++) {
    const hash = (generator.bits() % 2 ** 21) * 2 ** 32 + generator.bits()
    sketch = withElement(sketch, elementOf(hash))
  }
  return sketch
}

const rms = (errors: readonly number[]): number =>
  Math.sqrt(errors.reduce((total, error) => total + error ** 2, 0) / errors.length)

describe('HyperLogLog sketches (SPEC O21)', () => {
  it('the three sketches of a version in both epochs take less than 2 KB', () => {
    assert.ok(SKETCH_BYTES * 3 * 2 <= 2048)
  })

  it('the error is at most 5 % (RMS of 150 fleets) at 10,000 peers, and less for few', () => {
    const generator = new Generator(4)
    const errorAt = (peers: number, fleets: number) =>
      rms(Array.from({ length: fleets }, () => estimate(sketchOf(peers, generator)) / peers - 1))
    const errors = [1, 10, 100, 1000, 10_000].map((peers) => errorAt(peers, 150))
    assert.ok(
      errors.every((error) => error <= 0.05),
      errors.map((one) => one.toFixed(4)).join(' ')
    )
    assert.ok(errors[1]! < 0.04, `${errors[1]} at 10 peers`)
  }).timeout(30_000)

  it('a million peers are estimated within 5 %, even if some registers are saturated', () => {
    const generator = new Generator(9)
    // A fleet merges many partial sketches. The result has the same registers as a sketch of the whole list.
    const errors = Array.from({ length: 6 }, () => estimate(sketchOf(1_000_000, generator)) / 1_000_000 - 1)
    assert.ok(rms(errors) <= 0.06, `${errors}`)
  }).timeout(60_000)

  it('peer ids are distributed uniformly by the production hash', () => {
    const { trust } = testFleet()
    const { hash53 } = authority(trust, new Uint8Array(32).fill(7))
    const errors = Array.from({ length: 20 }, (_, fleet) => {
      let sketch = EMPTY
      for (let peer = 0; peer < 2000; peer++) sketch = withElement(sketch, elementOf(hash53(`census/${fleet}-${peer}`)))
      return estimate(sketch) / 2000 - 1
    })
    assert.ok(rms(errors) <= 0.07, `${errors}`)
  })

  it('a union has the maximum of each register, at any offset of a sketch in a message', () => {
    const generator = new Generator(8)
    const ranks = (sketch: Sketch) => Array.from(sketch).flatMap((byte) => [byte & 15, byte >> 4])
    for (let begins = 0; begins < 4; begins++) {
      const message = Uint8Array.from({ length: begins + SKETCH_BYTES }, () => generator.bits() % 256)
      const a = message.subarray(begins)
      const b = Uint8Array.from({ length: SKETCH_BYTES }, () => generator.bits() % 256)
      const ranksOfB = ranks(b)
      const highest = ranks(a).map((rank, register) => Math.max(rank, ranksOfB[register]!))
      assert.deepEqual(ranks(union(a, b)), highest)
    }
  })

  it('a sketch is never modified, even if it is a Buffer from a message', () => {
    const received = Buffer.alloc(SKETCH_BYTES)
    const own = withElement(received, elementOf(12345))
    assert.deepEqual([estimate(received), Math.round(estimate(own))], [0, 1])
  })

  it('merging is idempotent and commutative, and returns the same object if nothing is new', () => {
    const generator = new Generator(1)
    const a = sketchOf(50, generator)
    const b = sketchOf(70, generator)
    const c = sketchOf(20, generator)
    const all = union(union(a, b), c)
    assert.equal(checksum(union(c, union(b, a))), checksum(all))
    assert.equal(union(all, b), all)
    assert.equal(union(b, all), all)
    assert.notEqual(checksum(a), checksum(b))
    const again = withElement(all, elementOf(12345))
    assert.equal(withElement(again, elementOf(12345)), again, 'a restart counts nobody twice')
  })
})
