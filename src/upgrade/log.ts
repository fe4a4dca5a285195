/**
 * The fleet's upgrade log, an append-only hash chain of signed upgrades (SPEC T4 to T6, R3). Entries may arrive in any order
 * and from any peer. The hash chain determines their order, and the signatures prove that they are authentic.
 *
 * If two entries have the same parent, both are kept, and the chain stops before them until a later entry replaces both.
 */

import { Refusal } from '../errors.ts'
import type { Entry } from './manifest.ts'
import { checkReplacement } from './replacement.ts'
import { Schema } from './version-schema.ts'

/** The maximum number of branches of one fork that are kept as evidence. */
const MAX_BRANCHES = 4

/** The last entry of a chain. */
export interface Head {
  version: number
  hash: string
}

export type Addition = 'added' | 'known' | 'orphan' | 'fork'

/** The entries of an upgrade log, and the data that is derived from them. */
class LogState {
  readonly entries: Map<string, Entry>
  readonly children: Map<string, readonly Entry[]>
  /** The undisputed chain, in which chain[i] is version i + 1. It stops before the first unresolved fork. */
  chain: readonly Entry[] = []
  schema = new Schema()
  head: Head | undefined
  /** The cached schemas of entries that are not on the chain, by hash. */
  readonly branches = new Map<string, Schema>()
  /**
   * Maps an entry's hash to the state that results from adding that entry. It exists only in states that are shared between
   * upgrade logs.
   */
  readonly next: Map<string, LogState> | undefined

  constructor(isShared: boolean, before?: LogState) {
    this.entries = new Map(before?.entries)
    this.children = new Map(before?.children)
    if (isShared) this.next = new Map()
    if (before === undefined) return
    this.chain = before.chain
    this.schema = before.schema
  }
}

/**
 * Saves memory in the simulator by letting the upgrade logs of many peers share their state. Upgrade logs that added the same
 * entries in the same order use one state object.
 */
export class SharedLogs {
  readonly empty = new LogState(true)
}

/**
 * One peer's copy of the upgrade log. It holds every valid entry that it has been given, including both sides of a fork, and
 * never removes any. An entry is added only after its parent and the entries that it replaces. The caller must verify the
 * signatures.
 */
export class UpgradeLog {
  readonly fleet: string
  #state: LogState

  constructor(fleet: string, shared?: SharedLogs) {
    this.fleet = fleet
    this.#state = shared?.empty ?? new LogState(false)
  }

  get chain(): readonly Entry[] {
    return this.#state.chain
  }
  get schema(): Schema {
    return this.#state.schema
  }
  /** The last entry of the chain. The object is cached because every record of a peer includes it. */
  get head(): Head {
    const last = this.#state.chain.at(-1)
    if (this.#state.head?.hash !== (last?.hash ?? this.fleet))
      this.#state.head = { version: last?.version ?? 0, hash: last?.hash ?? this.fleet }
    return this.#state.head!
  }
  get size(): number {
    return this.#state.entries.size
  }

  at(version: number): Entry | undefined {
    return this.#state.chain[version - 1]
  }
  has(hash: string): boolean {
    return this.#state.entries.has(hash)
  }
  get(hash: string): Entry | undefined {
    return this.#state.entries.get(hash)
  }
  entries(): IterableIterator<Entry> {
    return this.#state.entries.values()
  }

  /**
   * Validates an entry, and returns the schema as of that entry. Its parent and the entries that it replaces must already be known.
   * @throws Refusal StaleParent if its version is not its parent's plus one
   * @throws Refusal UnknownClass if it does not fit the schema
   * @throws Refusal Malformed if it replaces other entries but has no upgrade path from a version that a node may be running
   */
  check(entry: Entry): Schema {
    const parent = this.#state.entries.get(entry.parent)
    if (entry.version !== (parent?.version ?? 0) + 1) {
      throw new Refusal(
        'StaleParent',
        `entry ${entry.version} has a parent of version ${parent?.version ?? 0}, but its parent must be version ${entry.version - 1}`,
        { fix: 'pack it again' }
      )
    }
    const schema = this.#schemaAt(entry.parent).after(entry)
    checkReplacement(entry, { get: (hash) => this.#state.entries.get(hash), schemaAt: (hash) => this.#schemaAt(hash) })
    return schema
  }

  /** Whether this entry would become the head of the undisputed chain. Operators can inject only such entries. */
  wouldBecomeHead(entry: Entry): boolean {
    // The usual case needs no second copy of the upgrade log.
    if (this.#onlyExtends(entry)) {
      this.check(entry)
      return true
    }
    const trial = new UpgradeLog(this.fleet)
    for (const one of this.#state.entries.values()) trial.add(one)
    trial.add(entry)
    return trial.head.hash === entry.hash
  }

  /**
   * Adds a verified entry. Returns `orphan` without adding it if its parent or an entry that it replaces is missing. Returns
   * `fork` if its parent already has another child. Both children are then kept, and the chain stops before them until another
   * entry replaces both.
   * @throws Refusal Fork if the parent has too many children, or any refusal from `check`
   */
  add(entry: Entry): Addition {
    if (this.#state.entries.has(entry.hash)) return 'known'
    const siblings = this.#state.children.get(entry.parent) ?? []
    const next = this.#state.next?.get(entry.hash)
    if (next !== undefined) {
      this.#state = next
      return siblings.length > 0 ? 'fork' : 'added'
    }
    const parent = this.#state.entries.get(entry.parent)
    if (parent === undefined && entry.parent !== this.fleet) return 'orphan'
    if (entry.manifest.replaces?.some((hash) => !this.#state.entries.has(hash))) return 'orphan'
    const schema = this.check(entry)
    const onlyExtends = this.#onlyExtends(entry)
    if (siblings.length >= MAX_BRANCHES)
      throw new Refusal('Fork', `version ${entry.version} already has ${siblings.length} competing upgrades`, {
        fix: 'pack an upgrade that replaces them'
      })
    if (this.#state.next !== undefined) {
      const copy = new LogState(true, this.#state)
      this.#state.next.set(entry.hash, copy)
      this.#state = copy
    }
    this.#state.entries.set(entry.hash, entry)
    this.#state.children.set(entry.parent, [...siblings, entry])
    if (onlyExtends) this.#extend(entry, schema)
    else this.#rebuild()
    return siblings.length > 0 ? 'fork' : 'added'
  }

  /**
   * Returns the latest schema if the entry is on the chain or unknown. For an entry on another branch, it returns the schema as
   * of that entry.
   */
  schemaOf(hash: string): Schema {
    const entry = this.#state.entries.get(hash)
    if (entry === undefined || this.#state.chain[entry.version - 1] === entry) return this.#state.schema
    return this.#state.branches.getOrInsertComputed(hash, () => this.#schemaAt(hash))
  }

  /** Returns an unbroken sequence of entries that starts with version 1 and contains this entry. It is never modified. */
  pathThrough(entry: Entry): readonly Entry[] {
    return this.at(entry.version) === entry ? this.chain : [entry, ...this.#ancestors(entry.parent)].reverse()
  }

  /** The competing entries after the head, or an empty list if the chain does not end in a fork. */
  get fork(): readonly Entry[] {
    const children = this.#state.children.get(this.head.hash) ?? []
    return children.length > 1 ? children : []
  }

  /** Returns the last entry of each branch, newest first and at most 16. Peers exchange these during anti-entropy. */
  tips(): Head[] {
    const tips = [...this.#state.entries.values()].filter((entry) => !this.#state.children.has(entry.hash))
    const heads = tips
      .map(({ version, hash }) => ({ version, hash }))
      .sort((a, b) => b.version - a.version || (a.hash < b.hash ? -1 : 1))
    return heads.length === 0 ? [{ version: 0, hash: this.fleet }] : heads.slice(0, 16)
  }

  /**
   * Returns the entries that a peer with these tips is missing. They are in insertion order, so each entry follows the entries
   * that it refers to.
   */
  missingFrom(tips: readonly Head[]): Entry[] {
    const held = new Set<string>([this.fleet])
    for (const tip of tips) {
      for (const { hash } of this.#ancestors(tip.hash)) {
        if (held.has(hash)) break
        held.add(hash)
      }
    }
    return [...this.#state.entries.values()].filter((entry) => !held.has(entry.hash))
  }

  /** Yields the entry with this hash, then its parent, and so on down to version 1. */
  *#ancestors(hash: string): Iterable<Entry> {
    for (let entry = this.get(hash); entry !== undefined; entry = this.get(entry.parent)) yield entry
  }

  #schemaAt(hash: string): Schema {
    const { chain, schema } = this.#state
    const branch: Entry[] = []
    let base = this.get(hash)
    for (; base !== undefined && this.at(base.version) !== base; base = this.get(base.parent)) branch.push(base)
    const common = base === chain.at(-1) ? schema : schema.rewindTo(chain.slice(0, base?.version ?? 0))
    return branch.reduceRight((before, entry) => before.after(entry), common)
  }

  /** Whether an entry that has not been added yet follows the head, and neither creates nor resolves a fork. */
  #onlyExtends({ parent, manifest: { replaces = [] } }: Entry): boolean {
    const { children } = this.#state
    const isUnrivalled = (hash: string): boolean => children.get(this.get(hash)?.parent ?? '')?.length === 1
    return parent === this.head.hash && !children.has(parent) && replaces.every(isUnrivalled)
  }

  #extend(entry: Entry, schema: Schema): void {
    this.#state.chain = this.#state.chain.concat([entry])
    this.#state.schema = schema
  }

  #rebuild(): void {
    const state = this.#state
    // A new entry can create a fork below the head or resolve a fork. In both cases the chain is rebuilt from the start.
    const isLinear = state.chain.every((entry) => state.children.get(entry.parent)?.length === 1)
    if (!isLinear || this.fork.length > 0) {
      state.chain = []
      state.schema = new Schema()
    }
    for (let next = this.#next(); next.length > 0; next = this.#next())
      for (const entry of next) this.#extend(entry, state.schema.after(entry))
  }

  /**
   * Returns the entries that extend the head. They are either the head's only child, or the path through a fork to the entry
   * that resolved the fork.
   */
  #next(): Entry[] {
    const children = this.#state.children.get(this.head.hash) ?? []
    return children.length === 1 ? [children[0]!] : this.#throughFork(children)
  }

  /**
   * Returns the path to the entry that resolves a fork by replacing all of its branches. If several entries replace all
   * branches and none of them replaces the others, the fork remains unresolved.
   */
  #throughFork(branches: readonly Entry[]): Entry[] {
    if (branches.length === 0) return []
    const ending = [...this.#state.entries.values()].filter((entry) =>
      branches.every((branch) => entry.manifest.replaces?.includes(branch.hash))
    )
    const last = ending.filter((one) => !ending.some((other) => other.manifest.replaces!.includes(one.hash)))
    if (last.length !== 1) return []
    const path: Entry[] = []
    for (const entry of this.#ancestors(last[0]!.hash)) {
      if (entry.hash === this.head.hash) break
      path.unshift(entry)
    }
    return branches.includes(path[0]!) ? path : []
  }
}
