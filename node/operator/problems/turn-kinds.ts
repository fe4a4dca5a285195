/** The problem of a turn that does not end, and the rule that a planned stop is no problem (SPEC X21). */

import { advise, option, step, upstart } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { hostOf, removePeer, seeExplanation } from '../peer-remedies.ts'
import { isGone, nameIn } from '../peer-status.ts'
import type { Status } from '../status.ts'
import { isAwayAsPlanned, isOverdue } from '../turns.ts'
import { derivedKind } from './kind-definition.ts'
import type { Problem } from './problem.ts'

export const TURN_KINDS = {
  'overdue-turn': derivedKind<{ purpose: string; isWorking: boolean; isUnreachable: boolean }>({
    title: 'a planned stop has not ended',
    concern: 'held',
    find: ({ status }) =>
      status.peers
        .filter((one) => !isGone(one) && isOverdue(one, status.at))
        .map(({ peer, turn, missed }) => ({
          subject: { peer },
          severity: 'poor',
          since: new Date(turn!.since * 1000).toISOString(),
          facts: { purpose: turn!.purpose, isWorking: turn!.stage === 'working', isUnreachable: missed },
          ...(turn!.reason === undefined ? {} : { detail: turn!.reason })
        })),
    text: ({ subject, facts, since }, { status }) =>
      `the ${facts.purpose} on ${nameIn(status, subject.peer!)} has not ended after ${formatDuration(Math.max(0, Date.parse(status.at) - Date.parse(since)))}, and no other member of its group can stop until it does`,
    remedy: ({ subject, facts }, { status }) => {
      const peer = subject.peer!
      if (facts.isUnreachable) return [...advise('repair', 'start the host'), removePeer(status, peer)]
      if (!facts.isWorking) return [seeExplanation(peer, 'find out why its services are not ready')]
      return [
        option(
          'proceed',
          'if the work is over or was cancelled',
          step('end the turn', upstart`maintain --end`, hostOf(status, peer))
        )
      ]
    },
    example: {
      subject: { peer: 'PEER' },
      severity: 'poor',
      facts: { purpose: 'reboot', isWorking: true, isUnreachable: false }
    }
  })
}

/**
 * Whether a problem is only the expected effect of work on a host. A service that was down before the work began stays a problem,
 * so that the work does not look like its recovery.
 */
export function isPlanned(
  { kind, subject, facts }: Pick<Problem, 'kind' | 'subject' | 'facts'>,
  { peers, at }: Pick<Status, 'peers' | 'at'>
): boolean {
  if (kind !== 'unreachable' && (kind !== 'unhealthy' || facts['symptom'] !== 'down')) return false
  const host = peers.find(({ peer }) => peer === subject.peer)
  return host !== undefined && isAwayAsPlanned(host, at) && (kind === 'unreachable' || host.turn?.basis !== 'down')
}
