/** Holds which releases hosts have served, and which are cleared or corrected (SPEC L46). */

import { listApplications } from '../../../upgrade/application/standing-releases.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import {
  CLEARED,
  CORRECTED,
  MAX_RELEASE_FACTS,
  RELEASE_HASH_LENGTH,
  type ReleaseFact
} from '../../protocol/release-facts.ts'

/** How many facts each application keeps. The earlier ones decide when the newest releases are undone or corrected. */
const KEPT_SERVED = 4
const KEPT_CLEARED = 3
const KEPT_CORRECTED = 8

/** This covers the most releases that a peer can keep, and as many that were rolled back. */
const KEPT_EVER_SERVED = 64

/** The versions of each object that hosts have served, each with a prefix of its entry's hash, newest first. */
export type EverServed = Record<string, readonly (readonly [version: number, hash: string])[]>

export type StoredReleases = Record<string, readonly ReleaseFact[]>

const isCleared = ([, , stage]: ReleaseFact): boolean => stage === CLEARED
const isCorrected = ([, , stage]: ReleaseFact): boolean => stage === CORRECTED
const newestFirst = (a: ReleaseFact, b: ReleaseFact): number => b[0] - a[0]

const findFact = (
  facts: readonly ReleaseFact[] | undefined,
  { version, entry }: LineageVersion
): ReleaseFact | undefined => facts?.find((fact) => fact[0] === version && entry.hash.startsWith(fact[1]))

/**
 * Facts only advance, and each application keeps its newest ones, so peers agree once they have exchanged them in any order. A fact
 * counts only for the entry that has its hash, so it says nothing about another branch of a fork.
 */
export class ReleaseLedger {
  /** Rises with every change of the facts. */
  revision = 0
  readonly #log: UpgradeLog
  /** The served releases of each object, newest first. */
  readonly #facts = new Map<string, readonly ReleaseFact[]>()
  /** These are kept apart, because a release can be corrected whether or not it was served. */
  readonly #corrected = new Map<string, readonly ReleaseFact[]>()

  /** Only this peer's kept code and its status depend on these, so they reach further back, and are not published (B13). */
  readonly #everServed: Map<string, EverServed[string]>

  constructor(log: UpgradeLog, stored: StoredReleases = {}, everServed: EverServed = {}) {
    this.#log = log
    this.#everServed = new Map(Object.entries(everServed))
    for (const [object, facts] of Object.entries(stored)) {
      this.#facts.set(
        object,
        facts.filter((fact) => !isCorrected(fact))
      )
      this.#corrected.set(object, facts.filter(isCorrected))
    }
  }

  #find(object: string, release: LineageVersion): ReleaseFact | undefined {
    return findFact(this.#facts.get(object), release)
  }

  isServed(object: string, release: LineageVersion): boolean {
    return this.#find(object, release) !== undefined
  }

  isCleared(object: string, release: LineageVersion): boolean {
    return this.#find(object, release)?.[2] === CLEARED
  }

  isCorrected(object: string, release: LineageVersion): boolean {
    return findFact(this.#corrected.get(object), release) !== undefined
  }

  /** Returns the oldest version about which a fact is kept, or 0 if there is none. */
  horizonOf(object: string): number {
    return this.#facts.get(object)?.at(-1)?.[0] ?? 0
  }

  listServed(object: string): number[] {
    return this.#facts.get(object)?.map(([version]) => version) ?? []
  }

  /** Lists the versions that this peer has ever known to be served, newest first. They may have been replaced since. */
  listEverServed(object: string): number[] {
    const known = this.#everServed.get(object) ?? []
    return known.filter((one) => this.#isOnChain(one)).map(([version]) => version)
  }

  wasEverServed(object: string, version: number): boolean {
    const isSame = (one: EverServed[string][number]): boolean => one[0] === version && this.#isOnChain(one)
    return this.#everServed.get(object)?.some(isSame) === true
  }

  #isOnChain([version, hash]: EverServed[string][number]): boolean {
    return this.#log.at(version)?.hash.startsWith(hash) === true
  }

  /** Returns whether this is news. */
  #noteServed(object: string, [version, hash]: ReleaseFact): boolean {
    const known = this.#everServed.get(object) ?? []
    if (known.some((one) => one[0] === version && one[1] === hash)) return false
    const added = [version, hash] as const
    const kept = [added, ...known].sort((a, b) => b[0] - a[0]).slice(0, KEPT_EVER_SERVED)
    this.#everServed.set(object, kept)
    return kept.includes(added)
  }

  get everServed(): EverServed {
    return Object.fromEntries(this.#everServed)
  }

  /** Whether a release is served, or is so old that its fact may have been dropped. */
  mayBeServed(object: string, release: LineageVersion): boolean {
    const oldest = this.#facts.get(object)?.[KEPT_SERVED - 1]?.[0] ?? this.horizonOf(object)
    return release.version < oldest || this.isServed(object, release)
  }

  /** Adds a fact, unless its entry is unknown, or the fact says nothing new. @param hash a prefix of the entry's hash */
  learn(version: number, hash: string, stage: ReleaseFact[2]): void {
    const { schema } = this.#log
    const entry = this.#log.at(version)
    if (entry?.hash.startsWith(hash) !== true) return
    for (const object of listApplications(schema)) {
      const release = schema.at(object, version)
      if (release === undefined) continue
      const fact: ReleaseFact = [version, entry.hash.slice(0, RELEASE_HASH_LENGTH), stage]
      if (stage !== CORRECTED && this.#noteServed(object, fact)) this.revision += 1
      if (schema.replaced.has(entry.hash)) continue
      if (stage === CORRECTED) this.#addCorrected(object, release, fact)
      else if ((this.#find(object, release)?.[2] ?? -1) < stage) this.#add(object, fact)
    }
  }

  #addCorrected(object: string, release: LineageVersion, fact: ReleaseFact): void {
    if (this.isCorrected(object, release)) return
    const kept = [fact, ...(this.#corrected.get(object) ?? [])].sort(newestFirst).slice(0, KEPT_CORRECTED)
    if (!kept.includes(fact)) return
    this.#corrected.set(object, kept)
    this.revision += 1
  }

  #add(object: string, fact: ReleaseFact): void {
    const isReplaced = (version: number): boolean => this.#log.schema.replaced.has(this.#log.at(version)?.hash ?? '')
    const others = (this.#facts.get(object) ?? []).filter(([version]) => version !== fact[0] && !isReplaced(version))
    const all = [fact, ...others].sort(newestFirst)
    const corrected = new Set(this.#corrected.get(object)?.map(([version]) => version))
    const cleared = all.filter((one) => isCleared(one) && !corrected.has(one[0])).slice(0, KEPT_CLEARED)
    const kept = all.filter((one, at) => at < KEPT_SERVED || cleared.includes(one))
    if (!kept.includes(fact)) return
    this.#facts.set(object, kept)
    this.revision += 1
  }

  get stored(): StoredReleases {
    const stored: StoredReleases = Object.fromEntries(this.#facts)
    for (const [object, facts] of this.#corrected) stored[object] = [...(this.#facts.get(object) ?? []), ...facts]
    return stored
  }

  /** Selects what fits into an annex: first the newest cleared release of each application, and then the newest other facts of each. */
  get published(): ReleaseFact[] {
    const ranked = [...this.#facts.values(), ...this.#corrected.values()].flatMap((facts) =>
      facts.map((fact, at) => ({ fact, rank: fact === facts.find(isCleared) ? -1 : at }))
    )
    return ranked
      .sort((a, b) => a.rank - b.rank)
      .slice(0, MAX_RELEASE_FACTS)
      .map(({ fact }) => fact)
  }
}
