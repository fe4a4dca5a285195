/** The problems of planned stops that do not end or cannot begin, and the rule that a planned stop is no problem (SPEC X21). */

import { advise, option, step, upstart } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { hostOf, removePeer, seeExplanation } from '../peer-remedies.ts'
import { isDown, isGone, nameIn, namesIn } from '../peer-status.ts'
import { awaitsRepair, findRepairObstacle, forceRestart } from '../repairs.ts'
import type { Status } from '../status.ts'
import { isAwayAsPlanned, isOverdue } from '../turns.ts'
import { leaveVersion } from '../version-remedies.ts'
import { derivedKind } from './kind-definition.ts'
import type { Problem } from './problem.ts'

const listConditions = ({ peers }: Pick<Status, 'peers'>) =>
  peers
    .filter((host) => !isGone(host) && !host.missed)
    .flatMap((host) =>
      Object.entries(host.objects).map(([object, record]) => ({
        host,
        object,
        record,
        condition: host.conditions?.[object]
      }))
    )

export const TURN_KINDS = {
  'repair-blocked': derivedKind({
    title: 'the repair of a server cannot get a permit',
    concern: 'held',
    find: ({ status }) =>
      listConditions(status).flatMap(({ host, object, condition }) => {
        // A restart that has failed gives the remaining members no order.
        const hasFailed = ({ group, turn }: (typeof status.peers)[number]): boolean =>
          group === host.group && turn?.hasFailed === true
        const isDue = awaitsRepair(status, host, object) || (condition !== undefined && status.peers.some(hasFailed))
        const detail = isDue ? findRepairObstacle(status, host, object) : undefined
        return detail === undefined
          ? []
          : [{ subject: { peer: host.peer, object }, severity: 'bad', facts: {}, detail }]
      }),
    groupBy: ({ subject }) => subject.object!,
    text: ({ subject }, { status, peers }) =>
      `${subject.object} may still be serving on ${namesIn(status, peers)}, and cannot get a permit for its repair`,
    remedy: ({ subject }) => [
      seeExplanation(subject.peer!, 'if clients are still served, bring the other member back first'),
      forceRestart(subject.object!)
    ],
    example: { subject: { peer: 'PEER', object: 'Cart' }, severity: 'bad', facts: {}, detail: 'db2 cannot be reached' }
  }),

  /** A server that is down with a fault, or is still drained, has a problem of another kind. */
  'stalled-stop': derivedKind<{ isDraining: boolean; isOnHost: boolean }>({
    title: 'a planned stop needs an operator',
    concern: 'held',
    find: ({ status }) =>
      listConditions(status).flatMap(({ host: { peer, turn, faults = [] }, object, record, condition }) => {
        const isUpgrading = record.phase === 'warming' && record.why !== undefined
        const isDraining = isUpgrading || turn?.stage === 'handing over'
        const isCovered =
          isDown(record) || record.crashes !== undefined || faults.some(({ kind }) => kind === 'unreversed')
        if (condition !== 'stalled' || (isCovered && !isDraining)) return []
        const subject = { peer, object, version: isUpgrading ? record.target : record.version }
        const facts = {
          isDraining,
          isOnHost: turn?.stage === 'handing over' && turn.order === undefined && turn.purpose !== 'restart'
        }
        return [{ subject, severity: 'poor', facts, detail: (isUpgrading ? undefined : turn?.reason) ?? record.reason }]
      }),
    text: ({ subject, facts }, { status }) =>
      `${subject.object} of ${nameIn(status, subject.peer!)} ${facts.isDraining ? 'has not been allowed to stop in time' : 'has not recovered from a planned stop'}, and holds up its group`,
    remedy: ({ subject: { peer, object, version }, facts }, { status }) => [
      ...(facts.isOnHost
        ? advise('proceed', 'interrupt the command that waits for its turn', null, hostOf(status, peer!))
        : []),
      ...leaveVersion(
        status,
        version!,
        facts.isDraining ? 'if "beforeStop" or "drain.within" is wrong' : 'if the version is faulty'
      ),
      facts.isDraining
        ? forceRestart(object!, 'if the drained or unready members may stop all the same')
        : option('repair', 'once a cause on its host is corrected', step('restart it', upstart`restart ${object!}`))
    ],
    example: {
      subject: { peer: 'PEER', object: 'Cart', version: 2 },
      severity: 'poor',
      facts: { isDraining: true, isOnHost: false }
    }
  }),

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
