/**
 * HyperLogLog sketches, which estimate the number of distinct peers in constant space (SPEC O21). Merging is idempotent,
 * commutative and associative. Registers have four bits. The estimator is algorithm 6 of Ertl, "New cardinality estimation
 * algorithms for HyperLogLog sketches" (2017), which needs no corrections for small or large counts. Sketches are immutable, so
 * many peers can share one array.
 */

/** This gives a relative standard error of 1.04/√640 = 4.1%. The registers saturate at 640 · 2¹⁴ ≈ 10 million elements. */
export const REGISTERS = 640
/** Each byte holds two registers. */
export const SKETCH_BYTES = REGISTERS / 2
/** The highest rank that a register represents exactly. All higher ranks are stored as `MOST + 1`. */
const MOST = 14

/** The estimate when all registers are saturated. */
const CAPACITY = REGISTERS * 2 ** (MOST + 1)

export type Sketch = Uint8Array

/** The register and the rank of an element, which are both derived from its 53-bit hash. */
export interface Element {
  readonly register: number
  readonly rank: number
}

export function elementOf(hash53: number): Element {
  // Register and rank come from different ends of the hash.
  const bits = Math.floor(hash53 / 2 ** 21) | 0
  const zeros = bits === 0 ? 32 : 31 - Math.clz32(bits & -bits)
  return { register: hash53 % REGISTERS, rank: Math.min(MOST, zeros) + 1 }
}

const rankAt = (sketch: Sketch, register: number): number => {
  const byte = sketch[register >> 1]!
  return register % 2 === 0 ? byte & 15 : byte >> 4
}

export const EMPTY: Sketch = new Uint8Array(SKETCH_BYTES)

export function withElement(sketch: Sketch, { register, rank }: Element): Sketch {
  if (rankAt(sketch, register) >= rank) return sketch
  const next = copyOf(sketch)
  const byte = next[register >> 1]!
  next[register >> 1] = register % 2 === 0 ? (byte & 0xf0) | rank : (byte & 0x0f) | (rank << 4)
  return next
}

/** Returns the union of two sketches. If one sketch already contains the other, the containing sketch is returned without being copied. */
export function union(a: Sketch, b: Sketch): Sketch {
  if (a === b || b === EMPTY) return a
  if (a === EMPTY) return b
  LEFT.set(a)
  RIGHT.set(b)
  let holdsB = true
  let holdsA = true
  for (let at = 0; at < LEFT_WORDS.length; at++) {
    const x = LEFT_WORDS[at]!
    const y = RIGHT_WORDS[at]!
    if (x === y) continue
    const both = higher(x, y)
    if (both !== x) holdsB = false
    if (both !== y) holdsA = false
    LEFT_WORDS[at] = both
  }
  // Most unions add nothing, so this avoids an allocation.
  if (holdsB) return a
  if (holdsA) return b
  return copyOf(LEFT)
}

/** Scratch buffers for comparing two sketches eight registers at a time. Copying is cheaper than creating a view of each sketch. */
const LEFT = new Uint8Array(SKETCH_BYTES)
const RIGHT = new Uint8Array(SKETCH_BYTES)
const LEFT_WORDS = new Int32Array(LEFT.buffer)
const RIGHT_WORDS = new Int32Array(RIGHT.buffer)

/** Returns the maximum of each four-bit register of two words. */
const higher = (x: number, y: number): number =>
  higherOfBytes(x & LOW_REGISTERS, y & LOW_REGISTERS) |
  (higherOfBytes((x >>> 4) & LOW_REGISTERS, (y >>> 4) & LOW_REGISTERS) << 4)

const LOW_REGISTERS = 0x0f0f0f0f

/** Returns the maximum of each byte of two words. All bytes must be below 16. */
function higherOfBytes(x: number, y: number): number {
  // The fifth bit of each byte survives the subtraction if the byte in x is at least as large as the byte in y.
  const notLower = ((x | 0x10101010) - y) & 0x10101010
  const mask = notLower - (notLower >>> 4)
  return (x & mask) | (y & ~mask)
}

/**
 * Sketches are allocated in batches, because allocating a buffer takes microseconds. A larger batch would waste memory, since
 * one live sketch keeps the whole batch alive.
 */
const BATCH = 8
let batch = new Uint8Array()
let made = BATCH

function copyOf(sketch: Sketch): Sketch {
  if (made === BATCH) {
    batch = new Uint8Array(BATCH * SKETCH_BYTES)
    made = 0
  }
  const copy = batch.subarray(made * SKETCH_BYTES, (made + 1) * SKETCH_BYTES)
  copy.set(sketch)
  made += 1
  return copy
}

/** Returns a 32-bit checksum of the registers. It is cached on the sketch, because a lookup in a table would be slower. */
export function checksum(sketch: Sketch & { sum?: number }): number {
  sketch.sum ??= sumOf(sketch)
  return sketch.sum
}

function sumOf(sketch: Sketch): number {
  let sum = 0x811c9dc5
  for (let at = 0; at < SKETCH_BYTES; at++) sum = Math.imul(sum ^ sketch[at]!, 0x01000193)
  return sum >>> 0
}

const COUNTS = new Float64Array(MOST + 2)

/** Estimates the number of distinct elements that were added. Like the checksum, the result is cached on the sketch. */
export function estimate(sketch: Sketch & { elements?: number }): number {
  sketch.elements ??= countElements(sketch)
  return sketch.elements
}

function countElements(sketch: Sketch): number {
  const counts = COUNTS.fill(0)
  for (let at = 0; at < SKETCH_BYTES; at++) {
    const byte = sketch[at]!
    counts[byte & 15]! += 1
    counts[byte >> 4]! += 1
  }
  if (counts[0] === REGISTERS) return 0
  let z = REGISTERS * tau(1 - counts[MOST + 1]! / REGISTERS)
  for (let rank = MOST; rank >= 1; rank--) z = 0.5 * (z + counts[rank]!)
  z += REGISTERS * sigma(counts[0]! / REGISTERS)
  return Math.min(CAPACITY, (REGISTERS * REGISTERS) / (2 * Math.LN2 * z))
}

/** Ertl's σ function, which accounts for the share of empty registers. */
function sigma(share: number): number {
  let x = share
  let y = 1
  let z = share
  for (let before = -1; before !== z;) {
    before = z
    x *= x
    z += x * y
    y += y
  }
  return z
}

/** Ertl's τ function, which accounts for the share of saturated registers. */
function tau(share: number): number {
  if (share === 0 || share === 1) return 0
  let x = share
  let y = 1
  let z = 1 - share
  for (let before = -1; before !== z;) {
    before = z
    x = Math.sqrt(x)
    y *= 0.5
    z -= (1 - x) ** 2 * y
  }
  return z / 3
}
