/** Remembers which label-based sets of a schedule have ever had a member, so that a misspelt label blocks a roll-out (SPEC S47). */
import type { PeerContext } from '../protocol/peer-context.ts'
import { newestStoredVersion } from '../protocol/snapshot.ts'

const KEY = 'named'
/** This exceeds the total number of sets in the newest schedules, because one schedule names at most 16 sets. */
const MAX_SETS = 256

/**
 * A schedule can name sets of peers by a label. This class records which of these sets have had a member since the upgrade
 * arrived (SPEC S47). A schedule skips a set that has lost its members, but waits for a set that never had any, because the
 * label may be misspelt. The notes are durable, since a restarted peer could not otherwise tell the two cases apart. A note is
 * dropped only when `MAX_SETS` newer notes exist.
 */
export class NamedSets {
  /**
   * Upgrades up to this version arrived under a release that did not store these notes, so their sets count as known.
   * `SelfRecord` persists this number.
   */
  readonly before: number
  readonly #context: PeerContext
  /** The notes, oldest first. Each is a hash of the upgrade, the object and the set. */
  #known: readonly number[]

  /** @param snapshot the key-value pairs that earlier steps persisted */
  constructor(context: PeerContext, snapshot: ReadonlyMap<string, unknown>) {
    this.#context = context
    this.#known = (snapshot.get(KEY) as number[] | undefined) ?? []
    const peer = snapshot.get('peer') as { notedAfter?: number } | undefined
    this.before = peer === undefined ? 0 : (peer.notedAfter ?? newestStoredVersion(snapshot))
  }

  /** Notes that the set has a member. */
  note(entry: string, object: string, set: string): void {
    const hash = this.#hash(entry, object, set)
    if (this.#known.includes(hash)) return
    this.#known = [...this.#known, hash].slice(-MAX_SETS)
    this.#context.outbox.persist(KEY, this.#known)
  }

  has({ hash, version }: { hash: string; version: number }, object: string, set: string): boolean {
    return version <= this.before || this.#known.includes(this.#hash(hash, object, set))
  }

  #hash(entry: string, object: string, set: string): number {
    return this.#context.hash53(`${entry} ${object} ${set}`)
  }
}
