/**
 * Decides what follows from the comparison of a host's real data with the data on which a new version has started (SPEC L55).
 *
 * A loss is not blamed on the version at once, because many applications clear their sessions or write a time whenever they start. The
 * old version has to start again in any case, and that start is the *control*: the daemon watches what it changes on the same data, and
 * judges the comparison again. A loss that remains halts the roll-out. If none remains, the host tries the version again.
 */
import type { HaltingFinding } from '../../../upgrade/peer-rehearsal.ts'
import type { StoredResult } from '../../protocol/lifecycle.ts'

/** Each try stops the service. If a start keeps changing other data than the last one did, an operator has to look at it. */
const MAX_TRIES = 3

const SEEMS_LOST = 'some data seems to be lost, so the old version starts again to show what it changes by itself'

const isLoss = ({ rank }: HaltingFinding): boolean => rank !== 'unknown'

export type ComparisonVerdict = { step: 'commit' | 'wait' } | { step: 'return'; reason: string }

/**
 * Follows the comparisons of one target version on one host. Nothing in it is durable, because no verdict outlives its attempt: after a
 * crash, the next attempt is compared from the beginning. Each method returns the result that the peer has to store, if there is one.
 */
export class Comparison {
  #last: { attempt: number; verdict: ComparisonVerdict } | undefined
  /** The result whose losses the control has yet to confirm. */
  #suspected: StoredResult | undefined
  #tries = 0

  get needsControl(): boolean {
    return this.#suspected !== undefined
  }
  /** Whether the host is still finding out whether the version loses data. */
  get isUndecided(): boolean {
    return this.#tries > 0
  }

  verdictOn(attempt: number): ComparisonVerdict | undefined {
    return this.#last?.attempt === attempt ? this.#last.verdict : undefined
  }

  /** The new state may lack a write, whatever the comparison has found. The next attempt waits until the data is no longer in use. */
  onOutdated(attempt: number, reason: string): void {
    this.#last = { attempt, verdict: { step: 'return', reason } }
  }

  /** @param open the findings of the result that no operator has accepted */
  onCompared(attempt: number, compared: StoredResult | undefined, open: readonly HaltingFinding[]) {
    const hasLoss = open.some(isLoss)
    const reason = hasLoss ? SEEMS_LOST : open[0]?.text
    this.#last = { attempt, verdict: reason === undefined ? { step: 'commit' } : { step: 'return', reason } }
    this.#suspected = hasLoss ? compared : undefined
    this.#tries = hasLoss ? this.#tries + 1 : 0
    return hasLoss ? undefined : compared
  }

  /** @param judged the last result without what the old version has changed too, or undefined if the control could not run */
  onControlled(judged: StoredResult | undefined, open: readonly HaltingFinding[]): StoredResult | undefined {
    const suspected = this.#suspected
    this.#suspected = undefined
    const remains = open.some(isLoss)
    const isExplained = judged !== undefined && !remains
    if (isExplained && this.#tries < MAX_TRIES) return undefined
    this.#tries = 0
    const confirmed = (remains ? judged : suspected)!
    // Accepting the loss must not also waive what could not be compared. The next try reports that again if it still applies.
    const { findings, notCompared } = confirmed.lists!
    return { ...confirmed, lists: { findings: findings.filter(isLoss), notCompared } }
  }
}
