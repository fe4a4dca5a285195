/** Chooses the release for a host that is new or behind (SPEC L47, L48, L50). `target.ts` makes the choice for all other objects. */

import { gatesOf, withoutPace } from '../../../schedule/gates.ts'
import type { RealSchedule } from '../../../schedule/schedule.ts'
import { findStanding, walkStanding } from '../../../upgrade/application/standing-releases.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../../upgrade/version-schema.ts'
import type { Releases } from './releases.ts'

/** The least time between two choices. Only the target has timers, so the delay of any other version never gets shorter. */
const LEAST_WAIT_MS = 5_000

/** Lists the versions that a new host may start, newest first. None is older than the current release. */
export function listForNewHost(releases: Releases, schema: Schema, object: string): LineageVersion[] {
  const floor =
    releases.findCurrent(object) ?? findStanding(schema, object, (one) => releases.ledger.mayBeServed(object, one))
  const oldest = floor?.version ?? 0
  const found: LineageVersion[] = []
  for (const one of walkStanding(schema, object)) {
    if (one.version < oldest || releases.isTooOldToStart(object, one.version)) return found
    if (releases.findSuperseding(object, one) !== undefined || releases.ledger.isCorrected(object, one)) continue
    if (isLeftBehind(releases, object, found)) return found
    found.push(one)
  }
  // The service may have begun as a hand-written program, whose versions have their own schedules.
  const lastProgram = schema.versions(object).findLastIndex(({ upgrade }) => !decodeVersion(upgrade).installsCode)
  const earlier = schema
    .versions(object)
    .slice(0, lastProgram + 1)
    .filter((one) => one.version >= oldest && !found.includes(one))
  return [...found, ...earlier.toReversed()]
}

/**
 * Releases that follow each other within their soak are never cleared. Once all hosts are two of them further, a new host waits for
 * the end of the present soak instead of starting much older code.
 * @param later the standing releases after the one in question, newest first
 */
function isLeftBehind(releases: Releases, object: string, later: readonly LineageVersion[]): boolean {
  const [soaking, previous] = later.filter((one) => releases.ledger.isServed(object, one))
  if (soaking === undefined || previous === undefined) return false
  if (gatesOf(decodeVersion(soaking.upgrade).schedule).hasApproval || releases.isHalted(object, soaking)) return false
  const reachable = releases.listHosts(object).filter((one) => releases.isReachable(one))
  const installed = reachable.map(({ objects }) => objects[object]!.version).filter((version) => version > 0)
  return installed.length > 0 && installed.every((version) => version === soaking.version)
}

/** A host that runs a version, as far as the choice of its next one is concerned. */
export interface RunningHost {
  readonly object: string
  readonly held: number
  /** Returns the first version that the host installs on its way to a goal. */
  stepTo(goal: LineageVersion): LineageVersion | undefined
  /** Whether a version is aborted, has failed here, or needs a permission that the host lacks. */
  isBarred(one: LineageVersion): boolean
  hasCode(one: LineageVersion): boolean
  /** Returns how long a version has to wait under a schedule. It is Infinity if the end of the wait is not known. */
  delayOf(one: LineageVersion, schedule: RealSchedule): number
}

/**
 * Returns the version that a host takes now, and the delay after which the choice may change.
 * @param newest the version that it would take if it skipped all that it can
 */
export function chooseRelease(
  releases: Releases,
  host: RunningHost,
  newest: LineageVersion
): { next: LineageVersion; inMs?: number } {
  const { object, held } = host
  const prerequisite = releases.findPrerequisite(object, newest, held)
  const next = (prerequisite && host.stepTo(prerequisite)) ?? newest
  const current = releases.findCurrent(object)
  const isBetween = current !== undefined && held < current.version && current.version < next.version
  const step = isBetween && !host.isBarred(current) ? host.stepTo(current) : undefined
  if (step === undefined || host.isBarred(step) || releases.isHalted(object, step)) return { next }
  if (host.isBarred(next)) return { next: step }
  // A guard spares a host whose replaced release fails too, but the current release is the better repair.
  const mayGo = host.hasCode(next) && !releases.isHalted(object, next)
  const nextInMs = mayGo ? host.delayOf(next, releases.scheduleFor(object, next, held)) : Infinity
  if (nextInMs === 0) return { next }
  // The window of the current release must not hold up an urgent release that only waits for its turn.
  const stepInMs = host.delayOf(step, withoutPace(releases.scheduleFor(object, step, held)))
  if (stepInMs > 0) return { next, inMs: Math.max(LEAST_WAIT_MS, stepInMs) }
  return { next: step, inMs: Math.max(LEAST_WAIT_MS, nextInMs) }
}
