/**
 * Memory-efficient tables for simulating a million machines. Most machines hold only a few entries, and many
 * machines hold the same entries. So the short lists of all machines share one typed array, equal values are stored once, and
 * simulated disks share a common base image.
 */
import { SmallMap } from '../../src/small-map.ts'

/**
 * Stores a short list of distinct numbers for each node, in insertion order. All lists have the same capacity and share one
 * typed array.
 */
export class PackedLists {
  readonly #width: number
  readonly #members: Int32Array
  readonly #lengths: Uint16Array

  /** @param width The capacity of each list. */
  constructor(nodes: number, width: number) {
    this.#width = width
    this.#members = new Int32Array(nodes * width)
    this.#lengths = new Uint16Array(nodes)
  }

  get nodes(): number {
    return this.#lengths.length
  }
  length(node: number): number {
    return this.#lengths[node]!
  }
  isFull(node: number): boolean {
    return this.#lengths[node] === this.#width
  }
  /** Returns the node's list as a live view of the underlying array. */
  of(node: number): Int32Array {
    const first = node * this.#width
    return this.#members.subarray(first, first + this.#lengths[node]!)
  }
  at(node: number, index: number): number {
    return this.#members[node * this.#width + index]!
  }
  has(node: number, member: number): boolean {
    return this.#place(node, member) >= 0
  }
  /** Appends a member. The caller must make sure that the list is not full. */
  add(node: number, member: number): void {
    this.#members[node * this.#width + this.#lengths[node]!++] = member
  }
  remove(node: number, member: number): void {
    const place = this.#place(node, member)
    if (place < 0) return
    this.#members.copyWithin(place, place + 1, node * this.#width + this.#lengths[node]!)
    this.#lengths[node]! -= 1
  }
  clear(node: number): void {
    this.#lengths[node] = 0
  }

  #place(node: number, member: number): number {
    const first = node * this.#width
    const end = first + this.#lengths[node]!
    for (let place = first; place < end; place++) if (this.#members[place] === member) return place
    return -1
  }
}

/** The cache is cleared when it reaches this size. A fleet rarely has more than a few distinct values. */
const MAX_SHARED = 10_000

/** Lets many machines share one instance of a value. Callers must never modify a shared value. */
export class SharedValues<Value> {
  readonly #values = new Map<string, Value>()

  /** @param key A string that determines the value completely. */
  share(key: string, make: () => Value): Value {
    return this.#values.getOrInsertComputed(key, () => {
      if (this.#values.size === MAX_SHARED) this.#values.clear()
      return make()
    })
  }
}

/** Caches the entries of each image by key prefix. */
const LISTED = new WeakMap<object, Map<string, unknown>>()

function listedUnder<Value>(image: ReadonlyMap<string, Value>, prefix: string): readonly (readonly [string, Value])[] {
  const lists = LISTED.getOrInsertComputed(image, () => new Map()) as Map<string, readonly (readonly [string, Value])[]>
  return lists.getOrInsertComputed(prefix, () => [...image].filter(([key]) => key.startsWith(prefix)))
}

function hasKeyUnder(map: ReadonlyMap<string, unknown>, prefix: string): boolean {
  for (const key of map.keys()) if (key.startsWith(prefix)) return true
  return false
}

/** A copy-on-write map on top of a shared base image. It stores only its own writes and deletions, and never modifies the image. */
export class LayeredMap<Value> implements ReadonlyMap<string, Value> {
  readonly #image: ReadonlyMap<string, Value> | undefined
  /** An undefined value marks a deleted key. */
  #changes: SmallMap<string, Value | undefined> | undefined

  constructor(image: ReadonlyMap<string, Value> | undefined) {
    this.#image = image
  }

  get size(): number {
    let count = 0
    for (const _ of this.keys()) count += 1
    return count
  }
  get(key: string): Value | undefined {
    const changed = this.#changes?.get(key)
    if (changed !== undefined || this.#image === undefined) return changed
    return this.#changes?.has(key) === true ? undefined : this.#image.get(key)
  }
  has(key: string): boolean {
    return this.get(key) !== undefined
  }
  set(key: string, value: Value): void {
    this.#changes ??= new SmallMap()
    this.#changes.set(key, value)
  }
  delete(key: string): void {
    if (this.#image?.has(key) === true) {
      this.#changes ??= new SmallMap()
      this.#changes.set(key, undefined)
    } else this.#changes?.delete(key)
  }

  /**
   * Returns the entries whose keys have this prefix. All maps that share an image return the same array, as long as they have
   * not changed any key with this prefix.
   */
  under(prefix: string): readonly (readonly [string, Value])[] {
    const listed = this.#image === undefined ? [] : listedUnder(this.#image, prefix)
    const changes = this.#changes
    if (changes === undefined || !hasKeyUnder(changes, prefix)) return listed
    const left = listed.filter(([key]) => !changes.has(key))
    for (const [key, value] of changes) if (value !== undefined && key.startsWith(prefix)) left.push([key, value])
    return left
  }

  *entries(): MapIterator<[string, Value]> {
    for (const [key, value] of this.#image ?? []) if (this.#changes?.has(key) !== true) yield [key, value]
    for (const [key, value] of this.#changes ?? []) if (value !== undefined) yield [key, value]
  }
  [Symbol.iterator](): MapIterator<[string, Value]> {
    return this.entries()
  }
  *keys(): MapIterator<string> {
    for (const [key] of this.entries()) yield key
  }
  *values(): MapIterator<Value> {
    for (const [, value] of this.entries()) yield value
  }
  forEach(action: (value: Value, key: string, map: ReadonlyMap<string, Value>) => void): void {
    for (const [key, value] of this.entries()) action(value, key, this)
  }
}
