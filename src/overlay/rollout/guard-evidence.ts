/**
 * Failures of an upgrade on other peers, for guards (SPEC S22): counted in the view, and in a fleet larger than the view also
 * estimated by the census (O24).
 */

import type { Culprit, Evidence } from '../../schedule/constraints.ts'
import { SmallMap } from '../../small-map.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { Census } from '../gossip/census.ts'
import type { View } from '../gossip/view.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isWrittenOff, type ObjectRecord } from '../protocol/record.ts'
import { gotWorse, statusIn } from '../protocol/version-status.ts'

/** Calls of one peer that count at most: with more it could hide the failures of all others. */
const MOST_WEIGHT = 4096
/** Named in a verdict, at most. */
const MAX_CULPRITS = 8
export class Guards {
  readonly #context: PeerContext
  readonly #view: View
  readonly #census: Census
  /** The last counts by object; valid until the view or the statements change. */
  #counted: SmallMap<string, { entry: Entry; seen: number; evidence: Evidence }> | undefined

  constructor(context: PeerContext, view: View, census: Census) {
    this.#context = context
    this.#view = view
    this.#census = census
  }

  evidence(entry: Entry, object: string): readonly Evidence[] {
    const seen = this.#view.changes + this.#context.statements.size
    const known = this.#counted?.get(object)
    if (known?.entry === entry && known.seen === seen) return this.#withCensus(known.evidence, entry, object)
    const evidence = this.#count(entry, object)
    this.#counted ??= new SmallMap()
    this.#counted.set(object, { entry, seen, evidence })
    return this.#withCensus(evidence, entry, object)
  }

  /** Adds what the census says of the whole fleet. It has no names: known peers that failed are its examples. */
  #withCensus(known: Evidence, entry: Entry, object: string): readonly Evidence[] {
    const { fleet, time } = this.#context
    const reading = fleet.estimatesByCensus ? this.#census.read(entry, object, time) : undefined
    if (reading === undefined) return [known]
    const { reached, failed } = reading
    const calls = { calls: 0, failed: 0, expected: 0, before: 0 }
    const of = 'peers in the census'
    const { culprits } = known
    return [
      known,
      { of, tried: reached + failed, mayRun: 0, failed, failedBeside: 0, run: reached, unhealthy: 0, calls, culprits }
    ]
  }

  #count(entry: Entry, object: string): Evidence {
    const counts = { tried: 0, mayRun: 0, failed: 0, failedBeside: 0, run: 0, unhealthy: 0 }
    const culprits: Culprit[] = []
    const calls = { calls: 0, failed: 0, expected: 0, before: 0 }
    const blame = (peer: string, what: Culprit['what'], reason: string): void => {
      if (culprits.filter((one) => one.what === what).length < MAX_CULPRITS) culprits.push({ peer, what, reason })
    }
    const { self, statements, fleet } = this.#context
    // In a fleet larger than the view a failure arrives within minutes, and within hours that a peer runs the version.
    const timely = fleet.keepsEveryRecord ? undefined : this.#view.judged.pinned
    const beside = this.#view.knownAsFailed()
    for (const { record } of this.#view.all()) {
      // A peer that rolled back itself asks only after a retry, which its own record may not show yet.
      if (record.peer === self || record.objects[object] === undefined || isWrittenOff(record, statements)) continue
      const { state, reason } = statusIn(record, object, entry)
      const runs = state === 'runs' || state === 'sick'
      if (!runs && state !== 'failed') {
        if (timely?.has(record.peer) === false) counts.mayRun += 1
        continue
      }
      if (!runs && beside.has(record.peer)) {
        counts.failedBeside += 1
        blame(record.peer, 'failed', reason)
        continue
      }
      counts.tried += 1
      if (runs) counts.run += 1
      const worse = record.objects[object].version === entry.version && compare(record.objects[object], calls)
      if (worse) blame(record.peer, 'worse', worse)
      if (state === 'runs') continue
      const what = state === 'failed' ? 'failed' : 'unhealthy'
      counts[what] += 1
      blame(record.peer, what, reason)
    }
    return { of: 'known peers', ...counts, calls, culprits }
  }
}

/** S23: adds one peer's calls; in words if they got worse. */
function compare(
  { calls, reason }: ObjectRecord,
  all: { calls: number; failed: number; expected: number; before: number }
): string | false {
  if (calls === undefined) return false
  const { now, before } = calls
  const weight = Math.min(now.calls, MOST_WEIGHT)
  all.calls += weight
  all.failed += weight * (now.failed / now.calls)
  all.expected += weight * (before.failed / before.calls)
  all.before += Math.min(before.calls, MOST_WEIGHT)
  if (!gotWorse(calls)) return false
  const why = reason === '' ? '' : `; ${reason}`
  return `${now.failed} of ${now.calls} calls fail, ${before.failed} of ${before.calls} did before${why}`
}
