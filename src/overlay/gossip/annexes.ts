/**
 * Stores the annexes of the peers in a view (SPEC O29). An annex always has the same incarnation as its peer's record, and is
 * dropped together with that record.
 */

import { SetDigest } from '../../digest.ts'
import { SmallMap } from '../../small-map.ts'
import type { SignedAnnex } from '../protocol/annex.ts'
import type { Stamp } from '../protocol/record.ts'

/** An annex in a digest: the index of its peer among the records of the same digest, and the annex's counter. */
export type AnnexStamp = [index: number, counter: number]

const NONE: never[] = []

const hasListing = ({ annex }: SignedAnnex): boolean => (annex.acceptances ?? annex.directives) !== undefined

export class Annexes {
  readonly #byPeer = new SmallMap<string, SignedAnnex>()
  readonly #digest = new SetDigest()
  #listings = 0

  get(peer: string): SignedAnnex | undefined {
    return this.#byPeer.get(peer)
  }

  /** The digest of all annexes, or undefined if there are none. */
  get digest(): string | undefined {
    return this.#byPeer.size === 0 ? undefined : this.#digest.text
  }

  /** Whether any annex lists acceptances or directives. Usually none does, which saves their readers a pass over the view. */
  get listsDocuments(): boolean {
    return this.#listings > 0
  }

  /** Stores an annex if it is newer. The caller must have checked that it has the same incarnation as the record. */
  put(signed: SignedAnnex): boolean {
    const { peer, counter } = signed.annex
    if (this.#counterOf(peer) >= counter) return false
    this.drop(peer)
    this.#byPeer.set(peer, signed)
    this.#digest.add(signed.weight)
    if (hasListing(signed)) this.#listings += 1
    return true
  }

  drop(peer: string): void {
    const known = this.#byPeer.get(peer)
    if (known === undefined) return
    this.#byPeer.delete(peer)
    this.#digest.remove(known.weight)
    if (hasListing(known)) this.#listings -= 1
  }

  /** Lists the stored annexes for a digest. @param records the records of that digest, to which the indexes refer */
  stamps(records: readonly Stamp[]): AnnexStamp[] {
    if (this.#byPeer.size === 0) return NONE
    const stamps: AnnexStamp[] = []
    for (const [index, [peer]] of records.entries()) {
      const known = this.#byPeer.get(peer)
      if (known !== undefined) stamps.push([index, known.annex.counter])
    }
    return stamps
  }

  /** Returns the annexes that a neighbour lacks or has in an older version, for the records that it has. */
  newerThan(records: readonly Stamp[], annexes: readonly AnnexStamp[]): SignedAnnex[] {
    if (this.#byPeer.size === 0) return NONE
    const counters = new Map(annexes)
    const found: SignedAnnex[] = []
    for (const [index, [peer, incarnation]] of records.entries()) {
      const own = this.#byPeer.get(peer)
      if (own?.annex.incarnation === incarnation && own.annex.counter > (counters.get(index) ?? 0)) found.push(own)
    }
    return found
  }

  /** Whether a neighbour has a newer annex for a record that `isStored` accepts. */
  lacks(records: readonly Stamp[], annexes: readonly AnnexStamp[], isStored: (record: Stamp) => boolean): boolean {
    return annexes.some(([index, counter]) => {
      const record = records[index]
      return record !== undefined && counter > this.#counterOf(record[0]) && isStored(record)
    })
  }

  #counterOf(peer: string): number {
    return this.#byPeer.get(peer)?.annex.counter ?? 0
  }
}

/** The empty set, which all views without annexes share. It must never be modified. */
export const NO_ANNEXES = new Annexes()
