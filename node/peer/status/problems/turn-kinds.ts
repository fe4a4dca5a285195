/** The problems of planned stops that do not end or cannot begin, and the rule that a planned stop is no problem (SPEC X21). */

import { hasBegun } from '../../../../src/overlay/protocol/turn.ts'
import { advise, option, step, upstart } from '../../../../src/remedy.ts'
import { formatElapsed } from '../../../../src/schedule/duration.ts'
import { describeUnreadyGroup, findStoppedMember, findUnreadyGroups } from '../health/unready-groups.ts'
import { hostOf, removePeer, reviveStep, seeExplanation, seeOutput } from '../remedies/peer-remedies.ts'
import {
  awaitsRepair,
  awaitsReplacement,
  findRepairObstacle,
  forceMember,
  forceRestart,
  hasFailed,
  listUncorrected
} from '../remedies/repairs.ts'
import { leaveVersion } from '../remedies/version-remedies.ts'
import { hostsService, isDown, isGone, nameIn, nameOf, namesIn } from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'
import { isAwayAsPlanned, isOverdue } from '../report/turns.ts'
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

/** Returns the member that keeps a drained member from stopping. One that has failed is the more likely cause. */
function findOtherDown({ peers }: Pick<Status, 'peers'>, { peer, group }: PeerStatus, object: string) {
  const others = peers.filter((one) => one.peer !== peer && group !== null && one.group === group && !isGone(one))
  const down = others.filter((one) => one.missed || (hostsService(one, object) && !one.objects[object]!.serving))
  return down.find((one) => one.missed || hasFailed(one, object)) ?? down[0]
}

export const TURN_KINDS = {
  /** A member that is down with a fault has a problem of another kind. */
  'none-ready': derivedKind({
    title: 'no member of a service is ready',
    concern: 'held',
    find: ({ status }) =>
      findUnreadyGroups(status).flatMap(({ object, group, members, isLasting }) => {
        const excused = members.filter(({ unreadiness }) => unreadiness?.[object] === 'lapsed')
        if (!isLasting || excused.length === 0 || members.some(({ objects }) => isDown(objects[object]!))) return []
        const subject = { object, ...(group !== null && { name: group }) }
        const detail = excused[0]!.objects[object]!.reason
        return [{ subject, severity: 'poor', facts: {}, peers: excused.map(({ peer }) => peer), detail }]
      }),
    text: ({ subject }, { status, peers }) =>
      `${describeUnreadyGroup(status, subject.object!, subject.name ?? null)}, although ${namesIn(status, peers)} did not stop`,
    remedy: ({ subject }, { status, peers: [first] }) => [
      seeOutput(status, subject.object!, first),
      forceMember(status, subject.object!, first!, 'if that server hangs')
    ],
    example: { subject: { object: 'Cart' }, severity: 'poor', facts: {}, peers: ['PEER'], detail: 'no leader' }
  }),

  'unready-during-stop': derivedKind<{ other: string }>({
    title: 'a server is not ready while another member stops or starts',
    concern: 'held',
    find: ({ status }) =>
      listConditions(status).flatMap(({ host, object, record }) => {
        const other = findStoppedMember(status, host, object)?.peer
        if (other === undefined) return []
        return [{ subject: { peer: host.peer, object }, severity: 'bad', facts: { other }, detail: record.reason }]
      }),
    groupBy: ({ subject, facts }) => `${subject.object} ${facts.other}`,
    text: ({ subject, facts }, { status, peers }) =>
      `${subject.object} is not ready on ${namesIn(status, peers)} during the stop and start of ${nameIn(status, facts.other)}`,
    remedy: ({ subject: { object, peer }, facts }, { status }) => [
      option('wait', 'if "ready" asks about the whole cluster', step(`wait for ${nameIn(status, facts.other)}`)),
      seeOutput(status, object!, peer),
      forceMember(status, object!, peer!, 'if that server hangs')
    ],
    affectsClients: () => true,
    example: {
      subject: { peer: 'PEER', object: 'Cart' },
      severity: 'bad',
      facts: { other: 'PEER' },
      detail: 'no quorum'
    }
  }),

  'repair-blocked': derivedKind({
    title: 'the repair of a server cannot get a permit',
    concern: 'held',
    find: ({ status }) =>
      listConditions(status).flatMap(({ host, object, condition }) => {
        // A restart that has failed gives the remaining members no order.
        const hasFailedTurn = ({ group, turn }: PeerStatus): boolean =>
          group === host.group && turn?.hasFailed === true && hasBegun(turn)
        const isDue =
          awaitsRepair(status, host, object) || (condition !== undefined && status.peers.some(hasFailedTurn))
        const detail = isDue ? findRepairObstacle(status, host, object) : undefined
        return detail === undefined
          ? []
          : [{ subject: { peer: host.peer, object }, severity: 'bad', facts: {}, detail }]
      }),
    groupBy: ({ subject }) => subject.object!,
    text: ({ subject }, { status, peers }) =>
      `${subject.object} may still be serving on ${namesIn(status, peers)}, and cannot get a permit for its repair`,
    remedy: ({ subject }, { status, peers }) => {
      const object = subject.object!
      const failed = status.peers.find((one) => peers.includes(one.peer) && hasFailed(one, object))
      const first = failed?.peer ?? subject.peer!
      return [
        seeExplanation(subject.peer!, 'if clients are still served, bring the other member back first'),
        forceMember(status, object, first, `if the cluster can do without ${nameIn(status, first)}`),
        forceRestart(object)
      ]
    },
    example: { subject: { peer: 'PEER', object: 'Cart' }, severity: 'bad', facts: {}, detail: 'db2 cannot be reached' }
  }),

  /** A server that is down with a fault, or is still drained, has a problem of another kind. */
  'stalled-stop': derivedKind<{ isDraining: boolean; isOnHost: boolean; other?: string }>({
    title: 'a planned stop needs an operator',
    concern: 'held',
    find: ({ status }) =>
      listConditions(status).flatMap(({ host, object, record, condition }) => {
        const { peer, turn, faults } = host
        const isUpgrading = record.phase === 'warming' && record.why !== undefined
        const isDraining = isUpgrading || turn?.stage === 'handing over'
        const isCovered =
          isDown(record) || record.crashes !== undefined || faults.some(({ kind }) => kind === 'unreversed')
        if (condition !== 'stalled' || (isCovered && !isDraining)) return []
        const subject = { peer, object, version: isUpgrading ? record.target : record.version }
        const other = isDraining ? findOtherDown(status, host, object)?.peer : undefined
        const facts = {
          isDraining,
          ...(other !== undefined && { other }),
          isOnHost: turn?.stage === 'handing over' && turn.order === undefined && turn.purpose !== 'restart'
        }
        return [{ subject, severity: 'poor', facts, detail: (isUpgrading ? undefined : turn?.reason) ?? record.reason }]
      }),
    text: ({ subject, facts: { isDraining, other } }, { status }) => {
      const member = `${subject.object} of ${nameIn(status, subject.peer!)}`
      if (other !== undefined) return `${member} is drained, and cannot stop while ${nameIn(status, other)} is down`
      return `${member} ${isDraining ? 'has not been allowed to stop in time' : 'has not recovered from a planned stop'}, and holds up its group`
    },
    remedy: ({ subject: { peer, object, version }, facts }, { status }) => {
      const other = status.peers.find((one) => one.peer === facts.other)
      if (other !== undefined)
        return [
          other.missed
            ? option('repair', null, reviveStep(other.unreached?.cause, hostOf(status, other.peer)))
            : forceMember(status, object!, other.peer, `if ${nameOf(other)} does not recover`),
          forceMember(status, object!, peer!, `if ${nameIn(status, peer!)} may stop all the same`)
        ]
      const stalled = status.peers.find((one) => one.peer === peer)
      const uncorrected = stalled === undefined ? [] : listUncorrected(status, stalled, object!).map((one) => one.peer)
      const isTheirFault = `if the replaced version on ${namesIn(status, uncorrected)} makes it lose its readiness`
      // Brief lapses never make a correction a repair (X5), so members that flap in turns can keep each other from stopping.
      const awaitsCorrection = stalled !== undefined && awaitsReplacement(status, stalled, object!)
      const isKeptWaiting = `if unready members keep ${nameIn(status, peer!)} from installing the correction, and the cluster can run without it`
      return [
        ...(uncorrected.length > 0 ? [forceRestart(object!, isTheirFault)] : []),
        ...(facts.isOnHost
          ? advise('proceed', 'interrupt the command that waits for its turn', null, hostOf(status, peer!))
          : []),
        ...leaveVersion(
          status,
          version!,
          facts.isDraining ? 'if "beforeStop" or "drain.within" is wrong' : 'if the version is faulty'
        ),
        ...(awaitsCorrection && !facts.isDraining ? [forceMember(status, object!, peer!, isKeptWaiting)] : []),
        facts.isDraining
          ? forceRestart(object!, 'if the drained or unready members may stop all the same')
          : option('repair', 'once a cause on its host is corrected', step('restart it', upstart`restart ${object!}`))
      ]
    },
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
      `the ${facts.purpose} on ${nameIn(status, subject.peer!)} has not ended after ${formatElapsed(Math.max(0, Date.parse(status.at) - Date.parse(since)))}, and no other member of its group can stop until it does`,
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
 * so that the work does not look like its recovery. A lapse during the stop of another member is reported as `unready-during-stop`.
 */
export function isPlanned(
  { kind, subject, facts }: Pick<Problem, 'kind' | 'subject' | 'facts'>,
  { peers, log, at }: Pick<Status, 'peers' | 'log' | 'at'>
): boolean {
  if (kind !== 'unreachable' && (kind !== 'unhealthy' || facts['symptom'] !== 'down')) return false
  const host = peers.find(({ peer }) => peer === subject.peer)
  if (host === undefined) return false
  if (kind === 'unhealthy' && findStoppedMember({ peers, log }, host, subject.object!) !== undefined) return true
  return isAwayAsPlanned(host, at) && (kind === 'unreachable' || host.turn?.basis !== 'down')
}
