/** Derives a peer's status with respect to one version from its record (SPEC S8). */

import type { VersionState } from '../../schedule/peer-sample.ts'
import { failsMore } from '../../schedule/traffic-comparison.ts'
import type { Head } from '../../upgrade/log.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import { decodeVersion, isApplication } from '../../upgrade/version-facts.ts'
import { BEGUN } from './lifecycle.ts'
import type { PeerRecord } from './record.ts'
import { crashesOf, reportsTrouble } from './recorded-kill.ts'
import type { ObjectRecord } from './version-vector.ts'

type Shows = Pick<PeerRecord, 'head' | 'objects'>

/** These waits quote the faults of other hosts. If one were given as a host's own fault, two hosts would quote each other without end. */
const QUOTING_WAITS: ReadonlySet<string | undefined> = new Set(['guard', 'canary', 'waves'])

/**
 * A peer that is still starting, or is down for its next upgrade, does not count as unhealthy.
 * @param isUnproven whether the entry is a release that is not cleared, so that the faults of later releases may be its own
 */
export function statusIn(
  { head, objects }: Shows,
  object: string,
  entry: Entry,
  isUnproven = false
): { state: VersionState; reason: string } {
  const found = objects[object]!
  const heard = head.version >= entry.version ? 'waits' : 'behind'
  if (found.version < entry.version || (found.version === entry.version && !entry.hash.startsWith(found.entry))) {
    const failure = found.failed.length === 0 ? undefined : findFailure(found, entry)
    return failure === undefined ? { state: heard, reason: found.reason } : { state: 'failed', reason: failure.reason }
  }
  // The faults of a later release must not keep other hosts from the current one (L48).
  const hasMovedOn = found.version > entry.version && !isUnproven
  if (hasMovedOn && decodeVersion(entry.manifest.classes[0])?.installsCode === true)
    return { state: 'runs', reason: '' }
  const cause = QUOTING_WAITS.has(found.why?.kind) ? '' : found.reason
  if (crashesOf(found) !== undefined)
    return { state: 'sick', reason: `crashed ${found.crashes} times in a row${cause && `: ${cause}`}` }
  const goesOn = BEGUN.has(found.phase) && found.target > found.version
  if (found.serving || goesOn) return { state: 'runs', reason: '' }
  const isStarting = !reportsTrouble(found) || found.why?.kind === 'ready' || awaitsNextRelease(found, entry)
  return isStarting ? { state: heard, reason: found.reason } : { state: 'sick', reason: cause || 'does not serve' }
}

const findFailure = ({ failed }: ObjectRecord, { version }: Entry): ObjectRecord['failed'][number] | undefined =>
  failed.find((one) => one.version === version)

/** The reason of such a host is about the next release, even during a boot. Only its crashes show a fault of the present one. */
function awaitsNextRelease({ target, version }: ObjectRecord, { manifest }: Entry): boolean {
  return target > version && manifest.classes.some((one) => isApplication(decodeVersion(one).kind))
}

/** A cohort also waits for a member's workers. A guard does not, because that member already serves requests. */
export function statusInCohort(record: Shows, object: string, entry: Entry): ReturnType<typeof statusIn> {
  const status = statusIn(record, object, entry)
  const { version, why } = record.objects[object]!
  const awaitsWorkers = status.state === 'runs' && version === entry.version && why?.kind === 'workers'
  return awaitsWorkers ? { state: 'waits', reason: 'its old workers are finishing their jobs' } : status
}

/** Whether the peer has verified the bundle, and its object is waiting for the upgrade, is upgrading, or has upgraded. */
export function isReadyFor(record: Shows, object: string, entry: Entry): boolean {
  const { state } = statusIn(record, object, entry)
  const { phase, target } = record.objects[object]!
  if (state === 'failed' || state === 'sick') return false
  return state === 'runs' || (target === entry.version && phase !== 'fetching' && phase !== 'idle')
}

/** Returns how far an object has got with its turn among independent hosts (S55), or undefined if it neither wants nor has one. */
export function paceStageOf(record: ObjectRecord | undefined): 'claiming' | 'switching' | undefined {
  if (record === undefined) return undefined
  if (record.phase === 'warming' || BEGUN.has(record.phase)) return 'switching'
  return record.why?.kind === 'pace' ? 'claiming' : undefined
}

/** The phases in which the target's bundle may be missing. */
const UNREADY: ReadonlySet<string> = new Set(['fetching', 'returning'])

/** Whether the record implies that the peer has the complete bundle, because an object runs the version or is ready to install it. */
export function impliesBundle(
  record: Shows | undefined,
  { version, hash }: Head,
  log: { at(version: number): Head | undefined }
): boolean {
  // On another branch of a fork, the same number means a different version.
  if (record === undefined || log.at(record.head.version)?.hash !== record.head.hash) return false
  const { objects } = record
  for (const name in objects) {
    const one = objects[name]!
    if (one.version === version ? hash.startsWith(one.entry) : one.target === version && !UNREADY.has(one.phase))
      return true
  }
  return false
}

/**
 * Whether a peer's calls may contribute to triggering a guard, in which case its record must spread quickly. The test is
 * deliberately loose, because guards add up the calls of many peers. Use `failsMore` for a verdict on a single peer.
 */
export function callsGotWorse(calls: ObjectRecord['calls']): boolean {
  if (calls === undefined) return false
  const { now, before } = calls
  return now.failed > 1 + (2 * now.calls * before.failed) / before.calls || failsMore(now, before)
}
