/** Says why a run of `migrateOnce` keeps a host from starting a version (SPEC L40, L50). */

import { formatCount, peersInReason } from '../../../format.ts'
import type { Reason } from '../../../schedule/verdict.ts'
import { declaresDatabase, decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { LaggingHosts, Standings } from '../standing/standings.ts'
import { isUnbegun, type Run, type RunLedger } from './run-ledger.ts'

export interface RunKnowledge {
  readonly runs?: { readonly ledger: RunLedger } | undefined
  readonly standings: Standings
}

const UNSUPPORTED: Reason = { kind: 'unknown', sentence: 'this peer cannot learn whether "migrateOnce" has succeeded' }

/** Returns undefined if no run is in the way. */
export function awaitRun(known: RunKnowledge, object: string, target: LineageVersion): Reason | undefined {
  if (known.runs === undefined) return decodeVersion(target.upgrade).runHost === undefined ? undefined : UNSUPPORTED
  const { ledger } = known.runs
  const needed = ledger.findNeeded(target)
  if (needed === undefined) {
    const earlier = findEarlierRun(known, object, target)
    return earlier && { kind: 'migrateOnce', sentence: describeEarlier(earlier) }
  }
  if (ledger.hasSucceeded(needed)) return undefined
  const lagging = known.standings.findLagging(object, target)
  return { kind: 'migrateOnce', sentence: describeWait(ledger, ledger.runsOf(needed.hash).at(-1)!, lagging) }
}

/** Returns the run that is still changing the database on which a release without `migrateOnce` would start. */
export function findEarlierRun(known: RunKnowledge, object: string, release: LineageVersion): Run | undefined {
  const { runs } = known
  const { kind, runHost } = decodeVersion(release.upgrade)
  if (runs === undefined || kind !== 'release' || runHost !== undefined) return undefined
  const { isHastened, mayBeServed } = known.standings.at(object, release)
  if (isHastened || mayBeServed) return undefined
  const earlier = runs.ledger.open.filter((run) => run.object === object && run.entry.version < release.version)
  return earlier.find((run) => runs.ledger.stateOf(run) === 'running')
}

const describeEarlier = ({ entry, peer }: Run): string =>
  `waits until "migrateOnce" of version ${entry.version} is over on ${peersInReason(peer)}`

function describeWait(ledger: RunLedger, run: Run, lagging: LaggingHosts | undefined): string {
  const state = ledger.stateOf(run)
  const host = peersInReason(run.peer)
  if (state === 'running') return `waits while "migrateOnce" runs on ${host}`
  if (!isUnbegun(state) || !ledger.isOpen(run))
    return `waits for an operator, because "migrateOnce" is not known to have succeeded on ${host}`
  if (lagging !== undefined) {
    const [first, ...others] = lagging.peers
    const more = others.length === 0 ? '' : ` and ${formatCount(others.length, 'other host')}`
    return `waits for "migrateOnce", which begins once version ${lagging.preceding} has reached ${peersInReason(first!)}${more}`
  }
  const [blocker] = ledger.listBlockers(run)
  if (blocker !== undefined) return describeEarlier(blocker)
  return `waits for "migrateOnce" to ${declaresDatabase(run.entry) ? 'be rehearsed and ' : ''}begin on ${host}`
}
