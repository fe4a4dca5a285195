/** Holds which releases hosts have served, and which of those are cleared (SPEC L46). */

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

export type StoredReleases = Record<string, readonly ReleaseFact[]>

const isCleared = ([, , stage]: ReleaseFact): boolean => stage === CLEARED

/**
 * Facts only advance, and each application keeps its newest ones, so peers agree once they have exchanged them in any order. A fact
 * counts only for the entry that has its hash, so it says nothing about another branch of a fork.
 */
export class ReleaseLedger {
  /** Rises with every change of the facts. */
  revision = 0
  readonly #log: UpgradeLog
  /** The facts of each object, newest first. */
  readonly #facts: Map<string, readonly ReleaseFact[]>

  constructor(log: UpgradeLog, stored: StoredReleases = {}) {
    this.#log = log
    this.#facts = new Map(Object.entries(stored))
  }

  #find(object: string, { version, entry }: LineageVersion): ReleaseFact | undefined {
    return this.#facts.get(object)?.find((fact) => fact[0] === version && entry.hash.startsWith(fact[1]))
  }

  isServed(object: string, release: LineageVersion): boolean {
    return this.#find(object, release) !== undefined
  }

  isCleared(object: string, release: LineageVersion): boolean {
    return this.#find(object, release)?.[2] === CLEARED
  }

  isCorrected(object: string, release: LineageVersion): boolean {
    return this.#find(object, release)?.[2] === CORRECTED
  }

  /** Returns the oldest version about which a fact is kept, or 0 if there is none. */
  horizonOf(object: string): number {
    return this.#facts.get(object)?.at(-1)?.[0] ?? 0
  }

  /** Returns the newest version about which a fact is kept, or 0 if there is none. */
  newestOf(object: string): number {
    return this.#facts.get(object)?.[0]?.[0] ?? 0
  }

  /** Whether a release is served, or is so old that its fact may have been dropped. */
  mayBeServed(object: string, release: LineageVersion): boolean {
    const [oldest = 0] = this.#facts.get(object)?.slice(0, KEPT_SERVED).at(-1) ?? []
    return release.version < oldest || this.isServed(object, release)
  }

  /** Adds a fact, unless its entry is unknown or replaced, or the fact says nothing new. @param hash a prefix of the entry's hash */
  learn(version: number, hash: string, stage: ReleaseFact[2]): void {
    const { schema } = this.#log
    const entry = this.#log.at(version)
    if (entry?.hash.startsWith(hash) !== true || schema.replaced.has(entry.hash)) return
    for (const object of listApplications(schema)) {
      const release = schema.at(object, version)
      if (release === undefined || (this.#find(object, release)?.[2] ?? -1) >= stage) continue
      this.#add(object, [version, entry.hash.slice(0, RELEASE_HASH_LENGTH), stage])
    }
  }

  #add(object: string, fact: ReleaseFact): void {
    const isReplaced = (version: number): boolean => this.#log.schema.replaced.has(this.#log.at(version)?.hash ?? '')
    const others = (this.#facts.get(object) ?? []).filter(([version]) => version !== fact[0] && !isReplaced(version))
    const all = [fact, ...others].sort((a, b) => b[0] - a[0])
    const cleared = all.filter(isCleared).slice(0, KEPT_CLEARED)
    const kept = all.filter((one, at) => at < KEPT_SERVED || cleared.includes(one))
    if (!kept.includes(fact)) return
    this.#facts.set(object, kept)
    this.revision += 1
  }

  get stored(): StoredReleases {
    return Object.fromEntries(this.#facts)
  }

  /** Selects what fits into an annex: first the newest cleared release of each application, and then the newest other facts of each. */
  get published(): ReleaseFact[] {
    const ranked = [...this.#facts.values()].flatMap((facts) =>
      facts.map((fact, at) => ({ fact, rank: fact === facts.find(isCleared) ? -1 : at }))
    )
    return ranked
      .sort((a, b) => a.rank - b.rank)
      .slice(0, MAX_RELEASE_FACTS)
      .map(({ fact }) => fact)
  }
}
