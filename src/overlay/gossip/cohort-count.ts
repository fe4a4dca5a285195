/** Counts the other peers of this peer's own cohort, and how many of them run a version (SPEC S8). */
import { isMeantFor } from '../../schedule/selected-peers.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { PeerRecord } from '../protocol/record.ts'
import { statusIn } from '../protocol/version-status.ts'
import { countsFor, findUpgrade } from './panel-ranking.ts'
import { placeIn } from './places.ts'
import type { Judged } from './watched-upgrades.ts'

/** The peers whose places lie between two bounds, which are exclusive. */
export interface CohortRange extends Judged {
  readonly from: number
  readonly to: number
}

/**
 * A waiting peer reads the counts after every change of its view, so each record updates them and the view is not counted again.
 * They are valid until the upgrade log or the statements change.
 */
export class CohortCount {
  known = 0
  run = 0
  readonly #context: PeerContext
  readonly #range: CohortRange

  constructor(context: PeerContext, range: CohortRange) {
    this.#context = context
    this.#range = range
  }

  isOf({ entry, object, from, to }: CohortRange): boolean {
    const own = this.#range
    const isSameUpgrade = entry === own.entry && object === own.object
    return isSameUpgrade && from === own.from && to === own.to
  }

  /** @param weight 1 to count a record, or −1 to take it back */
  add(record: PeerRecord | undefined, weight: 1 | -1): void {
    if (record === undefined || !this.#includes(record)) return
    this.known += weight
    if (statusIn(record, this.#range.object, this.#range.entry).state === 'runs') this.run += weight
  }

  #includes(record: PeerRecord): boolean {
    const { self, authority, statements, log } = this.#context
    const { entry, object, from, to } = this.#range
    const place = placeIn(authority, entry, record.peer)
    if (place <= from || place >= to) return false
    if (record.peer === self || !countsFor(object, record, statements)) return false
    return isMeantFor(findUpgrade(log, this.#range)!, record)
  }
}
