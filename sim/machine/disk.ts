/** The disk of a simulated machine. It holds the peer's persisted key-value pairs and the pieces of bundles. */

import type { Effect, Event } from '../../src/overlay/protocol/events.ts'
import { SmallMap } from '../../src/small-map.ts'
import { LayeredMap, SharedValues } from '../kernel/compact-tables.ts'

/** The stored part of a bundle. Machines share these values, so an update replaces the value. Only `Disk.#growing` is modified in place. */
export interface StoredBundle {
  /** A bitmap with one bit per piece. */
  readonly pieces: Uint8Array
  readonly unpacked: boolean
}
type StoredBundles = ReadonlyMap<string, StoredBundle>

/** Initial disk contents that many machines share. */
export interface Image {
  durable: ReadonlyMap<string, unknown>
  bundles: StoredBundles
}

const NO_PIECES = new Uint8Array()
const NO_BUNDLES: StoredBundles = new Map()

/** Deduplicates bundle maps. Most machines have the same bundles, all of them unpacked. */
const UNPACKED = new SharedValues<StoredBundles>()

function shared(bundles: StoredBundles): StoredBundles {
  for (const { unpacked } of bundles.values()) if (!unpacked) return bundles
  let key = ''
  for (const [name, { pieces }] of bundles) key += `${name} ${pieces.join()} `
  return UNPACKED.share(key, () => bundles)
}

export class Disk extends LayeredMap<unknown> {
  #bundles: StoredBundles
  /** The bitmap of the bundle that is being downloaded. No other disk shares it, so it can be updated in place. */
  #growing: Uint8Array | undefined

  constructor(image?: Image) {
    super(image?.durable)
    this.#bundles = image?.bundles ?? NO_BUNDLES
  }

  copy(): Disk {
    this.#growing = undefined
    return new Disk({ durable: new Map(this), bundles: this.#bundles })
  }

  bundles(): { bundle: string; pieces: Uint8Array; unpacked: boolean }[] {
    return [...this.#bundles].map(([bundle, { pieces, unpacked }]) => ({ bundle, pieces: pieces.slice(), unpacked }))
  }
  /** Returns whether any piece of the bundle is stored. */
  hasBundle(bundle: string): boolean {
    return this.#bundles.has(bundle)
  }
  holds(bundle: string, index: number): boolean {
    const bits = this.#bundles.get(bundle)?.pieces ?? NO_PIECES
    return ((bits[index >> 3] ?? 0) & (1 << (index & 7))) !== 0
  }
  isUnpacked(bundle: string): boolean {
    return this.#bundles.get(bundle)?.unpacked === true
  }

  /** Stores one piece of a bundle that has `count` pieces. */
  storePiece(bundle: string, index: number, count: number): void {
    const stored = this.#bundles.get(bundle)
    if (stored !== undefined && stored.pieces === this.#growing) {
      this.#growing[index >> 3]! |= 1 << (index & 7)
      return
    }
    const pieces = new Uint8Array(Math.ceil(count / 8))
    pieces.set(stored?.pieces ?? NO_PIECES)
    pieces[index >> 3]! |= 1 << (index & 7)
    const unpacked = stored?.unpacked === true
    this.#replace(bundle, { pieces, unpacked })
    if (!unpacked) this.#growing = pieces
  }
  storePieces({ bundle, pieces }: ReusedEvent): void {
    const before = this.#bundles.get(bundle)?.pieces ?? NO_PIECES
    const union = pieces.map((bits, at) => bits | (before[at] ?? 0))
    this.#replace(bundle, { pieces: union, unpacked: this.isUnpacked(bundle) })
  }
  unpack(bundle: string): void {
    this.#replace(bundle, { pieces: this.#bundles.get(bundle)?.pieces ?? NO_PIECES, unpacked: true })
  }
  removeBundle(bundle: string): void {
    if (!this.#bundles.has(bundle)) return
    const left = new SmallMap(this.#bundles)
    left.delete(bundle)
    this.#bundles = shared(left)
  }

  #replace(bundle: string, stored: StoredBundle): void {
    this.#growing = undefined
    this.#bundles = shared(new SmallMap(this.#bundles).set(bundle, stored))
  }
}

type ReusedEvent = Extract<Event, { type: 'pieces-reused' }>
type UnpackedEvent = Extract<Event, { type: 'unpacked' }>
/** The hashes of each bundle's pieces. */
type PieceTables = ReadonlyMap<string, { pieces: readonly string[] }>

/** Returns the event that reports the result of unpacking a bundle. */
export function unpackedOn(disk: Disk, bundles: PieceTables, bundle: string): UnpackedEvent {
  const ok = bundles.get(bundle)?.pieces.every((_, index) => disk.holds(bundle, index)) ?? false
  return { type: 'unpacked', bundle, ok, wrong: !ok, reason: ok ? '' : 'a piece is missing' }
}

/** Returns the event that reports which pieces of a bundle can be reused from other bundles on the disk. */
export function reusedOn(disk: Disk, bundles: PieceTables, bundle: string): ReusedEvent {
  const held = new Set<string>()
  for (const { bundle: other } of disk.bundles())
    for (const [index, sha256] of bundles.get(other)?.pieces.entries() ?? [])
      if (disk.holds(other, index)) held.add(sha256)
  const own = bundles.get(bundle)?.pieces ?? []
  const pieces = new Uint8Array(Math.ceil(own.length / 8))
  for (const [index, sha256] of own.entries()) if (held.has(sha256)) pieces[index >> 3]! |= 1 << (index & 7)
  return { type: 'pieces-reused', bundle, pieces }
}

/** Deep-copies a `persist` effect, so that later changes by the peer do not reach the disk. Byte arrays are not copied. */
export function detached(effect: Effect): Effect {
  if (effect.type !== 'persist') return effect
  return { type: 'persist', put: effect.put.map(([key, value]) => [key, copied(value)]), delete: [...effect.delete] }
}

function copied(value: unknown): unknown {
  if (value === null || typeof value !== 'object' || value instanceof Uint8Array) return value
  if (Array.isArray(value)) return value.map(copied)
  return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, copied(one)]))
}
