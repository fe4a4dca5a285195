/** Explores the states of a model breadth-first, to the end or to a bound, and finds the shortest path to a violation. */
import { Generator as Prng } from '../../../../../../src/prng.ts'
import { type Group, Model, type Protocol, type Setting } from './model.ts'

export interface Exploration {
  title: string
  states: number
  /** All states were visited; otherwise the bound was reached. */
  complete: boolean
  /** Steps from the first state to the last ones visited. */
  depth: number
  /** Most members that held a permit at once. */
  holders: number
  /** Steps of the shortest path to more holders than allowed. */
  violation: string[] | undefined
}

/** States by a 53-bit hash; the probability that any two of n states collide is n² / 2⁵⁴. */
class SeenStates {
  #slots = new Float64Array(1 << 16)
  #count = 0

  get size(): number {
    return this.#count
  }

  /** Returns whether the state is new. */
  add(group: Group): boolean {
    if (this.#count * 2 > this.#slots.length) this.#grow()
    const hash = hashOf(group)
    const at = this.#find(hash)
    if (this.#slots[at] === hash) return false
    this.#slots[at] = hash
    this.#count += 1
    return true
  }

  #find(hash: number): number {
    const mask = this.#slots.length - 1
    let at = hash % this.#slots.length
    while (this.#slots[at] !== 0 && this.#slots[at] !== hash) at = (at + 1) & mask
    return at
  }

  #grow(): void {
    const before = this.#slots
    this.#slots = new Float64Array(before.length * 2)
    for (const hash of before) if (hash !== 0) this.#slots[this.#find(hash)] = hash
  }
}

function hashOf(group: Group): number {
  let a = 0x9e3779b9
  let b = 0x85ebca6b
  for (const value of group) {
    a = Math.imul(a ^ value, 0xcc9e2d51)
    a = (a << 15) | (a >>> 17)
    b = Math.imul(b ^ (value + a), 0x1b873593)
    b = (b << 13) | (b >>> 19)
  }
  a = Math.imul(a ^ (a >>> 16), 2246822507) ^ Math.imul(b ^ (b >>> 13), 3266489909)
  b = Math.imul(b ^ (b >>> 16), 2246822507) ^ Math.imul(a ^ (a >>> 13), 3266489909)
  return 4294967296 * (2097151 & b) + (a >>> 0) + 1
}

/** @param most the maximum number of states to visit */
export function explore(setting: Setting, protocol: Protocol, most: number): Exploration {
  const model = new Model(setting, protocol)
  const seen = new SeenStates()
  /** The serial number of each state's predecessor, indexed by the state's serial number. */
  const parents: number[] = [-1]
  seen.add(model.begin)
  let frontier: { group: Group; serial: number }[] = [{ group: model.begin, serial: 0 }]
  const found = { title: setting.title, complete: false, depth: 0, holders: 0 }
  for (; frontier.length > 0 && seen.size < most; found.depth++) {
    const next: typeof frontier = []
    for (const { group, serial } of frontier) {
      if (seen.size >= most) break
      for (const [, after] of model.next(group)) {
        if (!seen.add(after)) continue
        const at = parents.push(serial) - 1
        const holders = model.holders(after)
        found.holders = Math.max(found.holders, holders.length)
        if (holders.length > model.allowed(after))
          return { ...found, states: seen.size, violation: pathTo(model, parents, at) }
        next.push({ group: after, serial: at })
      }
    }
    frontier = next
  }
  return { ...found, complete: frontier.length === 0, states: seen.size, violation: undefined }
}

/** One random history. `held` counts permits that were obtained. */
export function walk(
  setting: Setting,
  protocol: Protocol,
  seed: number,
  steps: number
): { held: number; violation: string[] | undefined } {
  const random = new Prng(seed)
  const model = new Model(setting, protocol)
  let group = model.begin
  let held = 0
  const names: string[] = []
  for (let step = 0; step < steps; step++) {
    const drawn = model.draw(group, random)
    if (drawn === undefined) continue
    const [describe, after] = drawn
    names.push(describe())
    const before = model.holders(group)
    const now = model.holders(after)
    if (now.length > before.length) held += 1
    if (now.length > model.allowed(after)) return { held, violation: names }
    group = after
  }
  return { held, violation: undefined }
}

/** The steps that lead to a state. Repeats the search, since states are stored as hashes. */
function pathTo(model: Model, parents: readonly number[], serial: number): string[] {
  const ancestors: number[] = []
  for (let one = serial; one >= 0; one = parents[one]!) ancestors.unshift(one)
  const seen = new SeenStates()
  seen.add(model.begin)
  let count = 1
  const names: string[] = []
  let frontier: { group: Group; serial: number }[] = [{ group: model.begin, serial: 0 }]
  for (;;) {
    const next: typeof frontier = []
    for (const one of frontier) {
      for (const [describe, after] of model.next(one.group)) {
        if (!seen.add(after)) continue
        const at = count++
        if (one.serial === ancestors[names.length] && at === ancestors[names.length + 1]) {
          names.push(describe())
          if (at === serial) return names
        }
        next.push({ group: after, serial: at })
      }
    }
    frontier = next
  }
}

/** Whether a path whose steps begin with these names leads to more holders than allowed. */
export function leadTo(setting: Setting, protocol: Protocol, names: readonly string[]): boolean {
  const model = new Model(setting, protocol)
  let groups = [model.begin]
  for (const name of names) {
    const found = new Map<string, Group>()
    for (const group of groups)
      for (const [describe, after] of model.next(group)) if (describe().startsWith(name)) found.set(after.join(), after)
    groups = [...found.values()]
    if (groups.some((group) => model.holders(group).length > model.allowed(group))) return true
  }
  return false
}
