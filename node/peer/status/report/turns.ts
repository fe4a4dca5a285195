/** Interprets the turns in a status (SPEC X21): which stops are planned, and how a turn is described to operators. */

import { formatSome } from '../../../../src/format.ts'
import { explainsAbsence, isTurnOverdue, LONGEST_TURN_MS, type Turn } from '../../../../src/overlay/protocol/turn.ts'
import { advise, formatOption, formatRemedy } from '../../../../src/remedy.ts'
import { formatElapsed, formatTime } from '../../../../src/schedule/duration.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import { oneLine } from '../../../base/os/text-layout.ts'
import { findPatchSettings, patchCommand, removePeer } from '../remedies/peer-remedies.ts'
import { isGone, nameOf } from './peer-status.ts'
import type { PeerStatus, Status } from './status.ts'

const ageOf = ({ since }: Turn, at: string): number => Math.max(0, Date.parse(at) - since * 1000)

/** @param at the time of the status */
export const isOverdue = ({ turn }: Pick<PeerStatus, 'turn'>, at: string): boolean =>
  isTurnOverdue(turn, Date.parse(at))

export const isAwayAsPlanned = ({ turn }: Pick<PeerStatus, 'turn'>, at: string): boolean =>
  explainsAbsence(turn, Date.parse(at))

/** Returns when a host that is down as planned has to be back, or when a turn stops waiting for its hook. */
export function findTurnDeadline(peer: PeerStatus, at: string): number | undefined {
  if (isGone(peer)) return undefined
  if (!peer.missed) return peer.turn?.deadline && 1000 * peer.turn.deadline
  return isAwayAsPlanned(peer, at) ? Date.parse(at) - ageOf(peer.turn!, at) + shortened(LONGEST_TURN_MS) : undefined
}

/** Says what a host is doing in its turn, as a clause that follows the host's name. */
export function describeTurn({ purpose, stage, order }: Turn, { objects }: Pick<PeerStatus, 'objects'>): string {
  const service = order?.object ?? (formatSome(Object.keys(objects)) || 'its services')
  return {
    waiting: `is waiting for its turn to stop ${service}`,
    'handing over': `is preparing ${service} to stop`,
    stopping: purpose === 'reload' ? `is reloading ${service}` : `is stopping ${service}`,
    working: `is out of service for its ${purpose}`,
    recovering: `is bringing ${service} back`
  }[stage]
}

/** Describes each turn in a line. A host that is unreachable gets a second line, which says how to free its group. */
export function describeTurns({ peers, rosters, at }: Pick<Status, 'peers' | 'rosters' | 'at'>): string[] {
  return peers.flatMap((peer) => {
    const { turn, group, missed } = peer
    if (turn === undefined || isGone(peer)) return []
    const { purpose, note, basis, reason } = turn
    const permit = basis === 'permit' ? `, and holds the permit of group ${group}` : ''
    const since = `since ${formatTime(Math.min(turn.since * 1000, Date.parse(at)))} (${formatElapsed(ageOf(turn, at))})`
    const doing = `${nameOf(peer)} ${describeTurn(turn, peer)}${permit} ${since}`
    const line = `${purpose}${note === undefined ? '' : ` (${note})`}: ${doing}${reason === undefined ? '' : `; ${reason}`}`
    if (!missed || basis !== 'permit') return [line]
    return [
      line,
      `     ${formatOption(removePeer({ rosters, peers }, peer.peer, 'only if that host never comes back'))}`
    ]
  })
}

/** A pending reboot is no problem that should wake anybody, so the status only mentions it. */
export function describeRebootNeeds({ peers }: Pick<Status, 'peers'>): string[] {
  const due = peers.filter((peer) => peer.rebootNeed !== undefined && peer.turn === undefined && !isGone(peer))
  return [...Map.groupBy(due, ({ rebootNeed }) => rebootNeed!)].map(([need, some]) => {
    const settings = { ...findPatchSettings({ peers }, some[0]), mayReboot: true }
    const remedy = formatRemedy(advise('repair', 'run', patchCommand([], settings)))
    return `note: ${formatSome(some.map(nameOf))} ${some.length === 1 ? 'needs' : 'need'} a reboot, because ${oneLine(need)}; ${remedy}`
  })
}
