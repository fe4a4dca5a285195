/**
 * Decides whether the hosts of a version are independent, so that an offline host holds no other host back (SPEC S53). The rule
 * needs no field of its own in the manifest.
 */
import { defaultSchedule } from '../../schedule/dsl.ts'
import type { Schedule } from '../../schedule/schedule.ts'
import { namesPeers } from '../../schedule/selected-peers.ts'
import type { ClassUpgrade } from '../manifest.ts'
import { decodeVersion, isFromServiceFile } from '../version-facts.ts'

/** The default schedule of a release from a service file. Its hosts form no quorum, so they need no permit. */
export function independentSchedule(): Schedule {
  const { when, constraints } = defaultSchedule()
  return { when, constraints: constraints.filter(({ kind }) => kind !== 'rolling') }
}

/** A service for a single host has no other host that could go on, and `rolling` asks the hosts to wait for each other. */
export function hasIndependentHosts(upgrade: ClassUpgrade): boolean {
  const { kind, schedule } = decodeVersion(upgrade)
  // The hosts of a hand-written program can depend on each other.
  if (!isFromServiceFile(kind)) return false
  const { when, constraints } = schedule
  if (constraints.some(({ kind }) => kind === 'rolling')) return false
  return !namesPeers(when)
}

/** Whether the hosts go a few at a time (S55). That gives a guard the time to stop the others, so a schedule without one goes at once. */
export const isPaced = (upgrade: ClassUpgrade): boolean =>
  hasIndependentHosts(upgrade) && decodeVersion(upgrade).schedule.constraints.some(({ kind }) => kind === 'guard')
