/**
 * Decides which absent hosts are offline as their setting `may-be-off` allows, and puts absences into words (SPEC C52). This only
 * affects what operators are told. The core never reads the setting, so it cannot relax a permit or a quorum.
 */

import { formatCount } from '../../../../src/format.ts'
import { formatElapsed } from '../../../../src/schedule/duration.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import type { LoggedUpgrade, PeerStatus, Status } from './status.ts'

/** The reports that stop other hosts, and the report with which a peer says that it has failed instead of being switched off. */
const LASTING_FAULTS: ReadonlySet<string> = new Set(['flapping', 'patch-failed', 'exited'])

/** Whether a host has left something behind that an operator has to know about, however briefly the host is offline. */
function hasLeftTrouble({ halts }: Status, { peer, faults, holdsPermit }: PeerStatus): boolean {
  if (holdsPermit === true) return true
  return halts.some(({ peers }) => peers.includes(peer)) || faults.some(({ kind }) => LASTING_FAULTS.has(kind))
}

/** Returns the Unix time in milliseconds until which an absent host may be offline, or undefined if it lacks the setting. */
export function findReturnDeadline({ lastSeenAt, mayBeOffMs }: PeerStatus): number | undefined {
  return lastSeenAt === undefined || mayBeOffMs === undefined ? undefined : Date.parse(lastSeenAt) + mayBeOffMs
}

/** Sets `mayBeOffUntil` for each host whose absence is no problem. */
export function withAllowedAbsences(status: Status): Status {
  const judge = (host: PeerStatus): PeerStatus => {
    const deadline = findReturnDeadline(host) ?? 0
    if (deadline <= Date.parse(status.at) || hasLeftTrouble(status, host)) return host
    return { ...host, mayBeOffUntil: new Date(deadline).toISOString() }
  }
  return { ...status, peers: status.peers.map(judge) }
}

export const isOffAsAllowed = ({ mayBeOffUntil }: PeerStatus): boolean => mayBeOffUntil !== undefined

/** Whether the absence of all these hosts is allowed. That of a host without a record is not. */
export const areOffAsAllowed = ({ peers }: Pick<Status, 'peers'>, ids: readonly string[]): boolean =>
  ids.every((id) => peers.some((one) => one.peer === id && isOffAsAllowed(one)))

/** Whether a roll-out needs none of the offline hosts (S53). For a first release, only the bundle shows that it is an application. */
export function goesOnWithoutOffline(log: readonly LoggedUpgrade[], upgrade: LoggedUpgrade): boolean {
  if (upgrade.hasIndependentHosts === true) return true
  if (upgrade.fromServiceFile !== true) return false
  const { object } = upgrade.classes[0]!
  return log.find(({ classes }) => classes.some((one) => one.object === object)) === upgrade
}

/** @param now Unix time in milliseconds */
export const describeLastSeen = (lastSeenAt: string, now: number): string =>
  `last seen ${formatElapsed(Math.max(1000, now - Date.parse(lastSeenAt)))} ago`

/** Counts the absent hosts for the headline, with one clause for those that are a problem and one for those that are not. */
export function describeAbsences({ peers }: Pick<Status, 'peers'>): string[] {
  const allowed = peers.filter(isOffAsAllowed).length
  const others = peers.filter(({ missed }) => missed).length - allowed
  return [
    ...(others > 0 ? [`${formatCount(others, 'peer is', 'peers are')} unreachable`] : []),
    ...(allowed > 0 ? [`${formatCount(allowed, 'peer is', 'peers are')} offline as allowed`] : [])
  ]
}

/** A peer that has restarted normally hears from the hosts that are online within this time. */
const HEARING_MS = 15_000

/** Whether the queried peer has only just started, and has neither heard from a remembered host nor failed to dial it. */
export function isYetToBeHeard({ upMs }: Pick<Status, 'upMs'>, { remembered, unreached }: PeerStatus): boolean {
  const isUntried = remembered === true && unreached == null
  return isUntried && upMs < shortened(HEARING_MS)
}

/** Whether a host is only remembered, and an operator has left it out of its group's roster. No command waits for such a host. */
export function isFormerMember({ rosters }: Pick<Status, 'rosters'>, { peer, group, remembered }: PeerStatus): boolean {
  const roster = rosters.find((one) => one.group === group)
  return remembered === true && roster?.members.includes(peer) === false
}
