/**
 * The fleet's log: one append-only hash chain of upgrade entries (SPEC T4 to T6, R3). Entries arrive in any order and from
 * any peer; their order comes from the chain, their authority from the signatures.
 */
import { Refusal } from '../errors.ts'
import type { Entry } from './manifest.ts'
import { checkReplacement } from './replacement.ts'
import { Schema } from './version-schema.ts'

/** Branches that are kept of one fork, as evidence. */
const MAX_BRANCHES = 4

/** The last entry of a chain. */
export interface Head {
  version: number
  hash: string
}

export type Addition = 'added' | 'known' | 'orphan' | 'fork'

/** The entries of a log, and what follows from them. */
class LogState {
  readonly entries: Map<string, Entry>
  readonly children: Map<string, readonly Entry[]>
  /** The undisputed chain: chain[i] is version i + 1. It ends before the first fork. */
  chain: readonly Entry[] = []
  schema = new Schema()
  head: Head | undefined
  /** Schemas at entries beside the chain, by hash: cached. */
  readonly branches = new Map<string, Schema>()
  /** Hash of an entry → the state with that entry, too. Only in states that logs share. */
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

/** Lets the logs of many simulated peers share their states: logs with the same entries have one. */
export class SharedLogs {
  readonly empty = new LogState(true)
}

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
  /** Cached, since every record of a peer has it. */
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
   * Checks an entry whose parent, and the entries that it replaces, are known.
   * @throws Refusal StaleParent if its version is not its parent's plus one; UnknownClass if it does not fit the schema;
   * Malformed if it replaces others and lacks a way from a version that a node may hold
   */
  check(entry: Entry): void {
    const parent = this.#state.entries.get(entry.parent)
    if (entry.version !== (parent?.version ?? 0) + 1) {
      throw new Refusal(
        'StaleParent',
        `entry ${entry.version} has a parent of version ${parent?.version ?? 0}, but needs one of version ${entry.version - 1}`,
        { fix: 'pack it again' }
      )
    }
    this.#schemaAt(entry.parent).after(entry)
    checkReplacement(entry, { get: (hash) => this.#state.entries.get(hash), schemaAt: (hash) => this.#schemaAt(hash) })
  }

  /** Whether the undisputed chain would end with this entry: otherwise an operator cannot inject it. */
  wouldBecomeHead(entry: Entry): boolean {
    const trial = new UpgradeLog(this.fleet)
    for (const one of this.#state.entries.values()) trial.add(one)
    trial.add(entry)
    return trial.head.hash === entry.hash
  }

  /**
   * Adds a verified entry. `orphan`: its parent, or an entry that it replaces, is missing. `fork`: its parent has another
   * child; both are kept, and the chain ends before them until an entry replaces both.
   * @throws Refusal as `check` does, and Fork if the parent has too many children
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
    this.check(entry)
    if (siblings.length >= MAX_BRANCHES)
      throw new Refusal('Fork', `version ${entry.version} has ${siblings.length} branches already`, {
        fix: 'pack an upgrade that replaces them'
      })
    if (this.#state.next !== undefined) {
      const copy = new LogState(true, this.#state)
      this.#state.next.set(entry.hash, copy)
      this.#state = copy
    }
    this.#state.entries.set(entry.hash, entry)
    this.#state.children.set(entry.parent, [...siblings, entry])
    this.#rebuild()
    return siblings.length > 0 ? 'fork' : 'added'
  }

  /** The schema at the end of the chain if the entry is on it, else the schema at the entry. */
  schemaOf(hash: string): Schema {
    const entry = this.#state.entries.get(hash)
    if (entry === undefined || this.#state.chain[entry.version - 1] === entry) return this.#state.schema
    const known = this.#state.branches.get(hash) ?? this.#schemaAt(hash)
    this.#state.branches.set(hash, known)
    return known
  }

  /** The branches at the end of the chain, if it ends in a fork. */
  get fork(): readonly Entry[] {
    const children = this.#state.children.get(this.head.hash) ?? []
    return children.length > 1 ? children : []
  }

  /** Ends of all branches, newest first, for anti-entropy. */
  tips(): Head[] {
    const tips = [...this.#state.entries.values()].filter((entry) => !this.#state.children.has(entry.hash))
    const heads = tips
      .map(({ version, hash }) => ({ version, hash }))
      .sort((a, b) => b.version - a.version || (a.hash < b.hash ? -1 : 1))
    return heads.length === 0 ? [{ version: 0, hash: this.fleet }] : heads.slice(0, 16)
  }

  /** Entries that a peer with these tips lacks, in the order of their addition: each comes after those that it names. */
  missingFrom(tips: readonly Head[]): Entry[] {
    const held = new Set<string>([this.fleet])
    for (const tip of tips) {
      for (let hash = tip.hash; !held.has(hash); ) {
        const entry = this.#state.entries.get(hash)
        if (entry === undefined) break
        held.add(hash)
        hash = entry.parent
      }
    }
    return [...this.#state.entries.values()].filter((entry) => !held.has(entry.hash))
  }

  #schemaAt(hash: string): Schema {
    const path: Entry[] = []
    for (
      let entry = this.#state.entries.get(hash);
      entry !== undefined;
      entry = this.#state.entries.get(entry.parent)
    ) {
      if (this.#state.chain[entry.version - 1] === entry && this.#state.chain.length === entry.version)
        return path.reduceRight((s, e) => s.after(e), this.#state.schema)
      path.push(entry)
    }
    return path.reduceRight((schema, entry) => schema.after(entry), new Schema())
  }

  #rebuild(): void {
    const state = this.#state
    // A fork can appear below the head, and an entry can end one: then the chain is rebuilt from its start.
    const isLinear = state.chain.every((entry) => state.children.get(entry.parent)?.length === 1)
    if (!isLinear || this.fork.length > 0) {
      state.chain = []
      state.schema = new Schema()
    }
    for (let next = this.#next(); next.length > 0; next = this.#next()) {
      state.chain = [...state.chain, ...next]
      for (const entry of next) state.schema = state.schema.after(entry)
    }
  }

  /** The entries after the head: its only child, or the path through a fork to the entry that ended it. */
  #next(): Entry[] {
    const children = this.#state.children.get(this.head.hash) ?? []
    return children.length === 1 ? [children[0]!] : this.#throughFork(children)
  }

  /** A fork ends with the one entry that replaces all its branches. Several that do not replace each other are a fork, too. */
  #throughFork(branches: readonly Entry[]): Entry[] {
    if (branches.length === 0) return []
    const ending = [...this.#state.entries.values()].filter((entry) =>
      branches.every((branch) => entry.manifest.replaces?.includes(branch.hash))
    )
    const last = ending.filter((one) => !ending.some((other) => other.manifest.replaces!.includes(one.hash)))
    if (last.length !== 1) return []
    const path: Entry[] = []
    for (let entry = last[0]; entry !== undefined && entry.hash !== this.head.hash; ) {
      path.unshift(entry)
      entry = this.#state.entries.get(entry.parent)
    }
    return branches.includes(path[0]!) ? path : []
  }
}
