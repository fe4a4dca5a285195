/** Finds the calls whose responses may differ only because of the fleet's changing data or its timing (SPEC Q48). */
import { isCall, routeOf, type Sample } from '../../../peer/daemon/sampling/samples.ts'
import type { Why } from '../coverage.ts'
import type { Observation, Round } from './player.ts'

export const LIVE_DATA: Why = { cause: 'varies', reason: 'the replies of other objects varied during the rehearsal' }

const isSame = (one: Observation, other: Observation): boolean =>
  one.status === other.status && one.body?.digest === other.body?.digest

const isSteady = (runs: readonly Observation[]): boolean => runs.every((one) => isSame(one, runs[0]!))

/**
 * A copy shows the instant of the snapshot, whereas the fleet has moved on. If one version asks the copy where the other asks the fleet,
 * both can be right and still disagree in every run. That is ruled out if the old version returns what the client got.
 */
function mayBeStale(sample: Sample, runs: readonly Observation[], now: Observation): boolean {
  const was = runs[0]!
  if (was.reads === now.reads || isSame(was, now)) return false
  // A response that contains a time never matches the client's, but a time explains no failure.
  if (!isSteady(runs)) return now.outcome === 'success'
  return !isCall(sample) || was.fingerprint !== sample.fingerprint
}

/** Such a response depends on which peers were fast enough, and the calls of a rehearsal are slower than real ones. */
const mayBeRace = (runs: readonly Observation[], now: Observation): boolean =>
  !isSame(runs[0]!, now) && [...runs, now].some(({ hasLeftCalls }) => hasLeftCalls)

/** @param old the rounds of the old version. The first round is the reference. */
export function findUnsettled(old: readonly Round[], now: Round): Sample[] {
  const runsOf = (sample: Sample): Observation[] =>
    old.flatMap((round) => round.get(sample) ?? []).filter(({ outcome }) => outcome !== 'unknown')
  const observed = [...now.keys()].filter((one) => now.get(one)!.outcome !== 'unknown' && runsOf(one).length > 0)
  const stale = observed.filter((one) => mayBeStale(one, runsOf(one), now.get(one)!))
  const raced = observed.filter((one) => mayBeRace(runsOf(one), now.get(one)!))
  const changed = [...Map.groupBy(observed, (one) => routeOf(one)).values()].flatMap((all) => {
    const some = all.filter((one) => !isSteady(runsOf(one)) && runsOf(one)[0]!.reads !== undefined)
    // A few keys that were written must not hide the others. If most responses vary, the comparison finds the fields that do.
    return 2 * some.length <= all.length ? some : []
  })
  return [...stale, ...raced, ...changed]
}
