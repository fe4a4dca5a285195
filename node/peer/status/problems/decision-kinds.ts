/** The kinds of problems of upgrades that continue only when an operator acts: approvals, holds, pauses, aborts and hooks. */

import { partsOfRecord } from '../../../../src/errors.ts'
import { formatCount } from '../../../../src/format.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { advise, formatCommand, ITS_HOST, option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import { commandToLift, endOfPause } from '../../../../src/statements/describe.ts'
import { isUnmetNeed } from '../../../../src/wait-kinds.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import { keepsDataOf, passWithCurrentData } from '../applications/kept-copies.ts'
import {
  hostOf,
  onItsHost,
  peerArgument,
  placeOn,
  removePeer,
  seeOutput,
  signRoster
} from '../remedies/peer-remedies.ts'
import { adviseAllowing, adviseOnSandbox, awaitsSandbox } from '../remedies/permission-remedies.ts'
import { adviseSending, findSecretsFile } from '../remedies/secrets-remedies.ts'
import { findMembers, isFinishing, needsFinish } from '../remedies/server-rollback.ts'
import { leaveVersion, replaceVersion } from '../remedies/version-remedies.ts'
import { isOffAsAllowed } from '../report/absent-hosts.ts'
import { findLogged } from '../report/logged-versions.ts'
import {
  findFinishDeadline,
  isCatchingUp,
  isGone,
  isStayingReady,
  nameIn,
  namesIn,
  waitOf
} from '../report/peer-status.ts'
import { endOf, listNewestInUse } from '../rollout/upgrade-end.ts'
import { derivedKind, type Known } from './kind-definition.ts'

/** An object on a known peer, together with what it is waiting for. */
interface Wait extends ObjectRecord {
  peer: string
  group: string | null
  object: string
  kind: string
}

/** As long as some member can grant a permit, a permit request will list the members that it is waiting for within this time. */
const ASKING_MS = 60_000

const waitsIn = ({ peers }: Known): Wait[] =>
  peers
    .filter((peer) => !isGone(peer) && !isOffAsAllowed(peer))
    .flatMap((host) =>
      Object.entries(host.objects).map(([object, record]) => {
        const { peer, group } = host
        return { ...record, peer, group, object, kind: waitOf(host, object).kind }
      })
    )

const peersIn = (waits: readonly Wait[]): string[] => [...new Set(waits.map(({ peer }) => peer))]

/** Returns true if only an operator can end the object's wait, meaning that neither the passage of time nor another peer will end it. */
function isHeld({ peer, group, kind, why, since }: Wait, { rosters, peers, at }: Known): boolean {
  if (kind === 'label' || kind === 'unknown' || isUnmetNeed(kind)) return true
  if (kind !== 'permit' || why!.peers.length > 0) return false
  const roster = rosters.find((one) => one.group === group)
  // That is a problem of its own, which no other roster or version would end.
  if (roster?.lostMajority !== undefined) return false
  if (roster === undefined || roster.disputed) return true
  if (!roster.members.includes(peer) || roster.excluded.includes(peer)) return true
  // The request has waited too long, for example because so many members are excluded that the rest cannot grant a permit.
  // Its own time includes the turns of the other members, so the time counts from the last change in the group.
  const records = peers
    .filter((one) => one.group === group && !isGone(one))
    .flatMap(({ objects }) => Object.values(objects))
  const changedAt = Math.max(...records.map((one) => one.since ?? 0))
  return since !== undefined && Date.parse(at) - changedAt * 1000 >= shortened(ASKING_MS)
}

const isFinishOverdue = (wait: Wait, status: Known): boolean =>
  Date.parse(status.at) >= (findFinishDeadline(wait) ?? Infinity) && isFinishing(status, wait.peer, wait.object)

/**
 * Builds the fix locally rather than from the reported reason. The reason comes from another peer and cannot be trusted, and
 * operators run whatever commands a fix suggests.
 */
function remedyForHold(kind: string, group: string | undefined, { rosters, peers }: Known): Remedy {
  if (kind === 'label')
    return advise('repair', 'add the label to the peers that should upgrade first (upstart-peer --label)')
  if (kind === 'unknown') return onItsHost('install a newer release of upstart-peer')
  if (kind === 'provision') return onItsHost('provide what is missing, and the peer goes on by itself')
  if (group === undefined) return onItsHost('start it with --group')
  const roster = rosters.find((one) => one.group === group)
  if (roster?.disputed === true)
    return [signRoster(group, 'since two rosters have the same number', 'sign the next roster to resolve the conflict')]
  // Another roster would wait for the same former members.
  if (roster?.awaited !== undefined)
    return roster.awaited.map((peer) =>
      removePeer({ rosters, peers }, peer, `if the former member ${nameIn({ peers }, peer)} does not come back`)
    )
  const regroup = option('repair', 'if its --group is wrong', step('start it with the correct group', null, ITS_HOST))
  return [signRoster(group, null), ...(roster === undefined ? [regroup] : [])]
}

/** The reason only selects among the needs that are signed. A new host lacks the permission for a secrets file until that is sent. */
function adviseOnWithheld(status: Known, version: number, peers: readonly string[], reason = ''): Remedy {
  const hosts = peers.map((peer) => peerArgument(status, peer))
  const needs = (findLogged(status, version)?.needs ?? []).filter((need) => reason.includes(need))
  const file = findSecretsFile(status, version)
  if (file === undefined || !reason.includes(file)) return adviseAllowing(hosts, needs)
  const [allowing] = adviseAllowing(
    hosts,
    needs.filter((need) => need !== file)
  )
  return [
    ...adviseSending(status, version, hosts, null),
    { ...allowing!, when: 'if another permission is missing too' }
  ]
}

function adviseProviding(
  byHand: Remedy,
  status: Known,
  version: number,
  peers: readonly string[],
  reason = ''
): Remedy {
  const file = findSecretsFile(status, version)
  const hosts = peers.map((peer) => peerArgument(status, peer))
  const providing = file !== undefined && reason.includes(file) ? adviseSending(status, version, hosts, null) : byHand
  return [...providing, replaceVersion(status, version, 'if it should not need that')]
}

const listUnfinished = (status: Known): { object: string; version: number }[] =>
  status.log.flatMap((one) =>
    one.classes.flatMap(({ object }) => (needsFinish(status, one, object) ? { object, version: one.version } : []))
  )

export const DECISION_KINDS = {
  aborted: derivedKind<{ hasSuccessors: boolean; canUndo: boolean }>({
    title: 'the version is aborted',
    concern: 'aborted',
    find: ({ status }) => {
      const stopped = listNewestInUse(status).flatMap((newest) => {
        const end = endOf(status, newest)
        return end?.by === 'abort' ? [[end.version, newest] as const] : []
      })
      return [...new Map(stopped)].map(([version, newest]) => {
        const isNewest = version === newest.version
        const facts = { hasSuccessors: !isNewest, canUndo: isNewest && newest.rollback === true }
        return { subject: { version }, severity: 'asks', facts }
      })
    },
    text: ({ subject, facts }) =>
      `version ${subject.version} is aborted${facts.hasSuccessors ? ', along with the later versions that build on it' : ''}`,
    remedy: ({ subject }, { status }) => leaveVersion(status, subject.version!, 'to continue'),
    example: { subject: { version: 2 }, severity: 'asks', facts: { hasSuccessors: false, canUndo: true } }
  }),

  approval: derivedKind({
    title: 'the version is waiting for approval',
    concern: 'approval',
    find: ({ status }) => {
      const waits = waitsIn(status).filter(({ kind }) => kind === 'manual')
      const byVersion = [...Map.groupBy(waits, ({ target }) => target)]
      return byVersion.map(([version, some]) => ({
        subject: { version },
        severity: 'asks',
        facts: {},
        peers: peersIn(some)
      }))
    },
    text: ({ subject }, { peers }) =>
      `version ${subject.version} is waiting for approval on ${formatCount(peers.length, 'peer')}`,
    remedy: ({ subject }) => advise('proceed', '', upstart`approve ${subject.version!}`),
    example: { subject: { version: 2 }, severity: 'asks', facts: {}, peers: ['PEER'] }
  }),

  held: derivedKind<{ wait: string; group: string | undefined }>({
    title: 'the version waits for something that only an operator can change',
    concern: 'held',
    find: ({ status }) =>
      waitsIn(status)
        .filter((one) => isHeld(one, status))
        .map(({ peer, object, target, kind, group, reason }) => ({
          subject: { peer, version: target, name: object },
          severity: 'asks',
          facts: { wait: kind, group: group ?? undefined },
          detail: partsOfRecord({ reason }).problem
        })),
    groupBy: ({ subject, detail }) => `${subject.version} ${detail}`,
    text: ({ subject, facts }, { status, peers }) =>
      `version ${subject.version} is held at ${isUnmetNeed(facts.wait) ? namesIn(status, peers) : formatCount(peers.length, 'peer')}`,
    remedy: ({ subject, detail, facts: { wait, group } }, { status, peers }) => {
      const host = peers.length === 1 ? hostOf(status, peers[0]!) : ITS_HOST
      // If a host withholds a permission, the schedule is not the problem.
      if (wait === 'allow') return placeOn(adviseOnWithheld(status, subject.version!, peers, detail), host)
      const unconfined = status.peers.filter((one) => awaitsSandbox(one) && peers.includes(one.peer))
      if (wait === 'provision' && unconfined.length > 0)
        return placeOn(adviseOnSandbox(unconfined.map(({ peer }) => peerArgument(status, peer))), host)
      const remedy = placeOn(remedyForHold(wait, group, status), host)
      if (wait === 'provision') return adviseProviding(remedy, status, subject.version!, peers, detail)
      return [...remedy, replaceVersion(status, subject.version!, 'if its schedule is wrong')]
    },
    example: {
      subject: { peer: 'PEER', version: 2 },
      severity: 'asks',
      facts: { wait: 'label', group: 'db' },
      detail: 'no peer has ring=early'
    }
  }),

  restore: derivedKind({
    title: 'the host keeps its data, because a return to kept data has not covered it',
    concern: 'held',
    find: ({ status }) =>
      waitsIn(status)
        .filter(({ kind }) => kind === 'restore')
        .map(({ peer, object, target }) => ({
          subject: { peer, object, version: target },
          severity: 'asks',
          facts: {}
        })),
    groupBy: ({ subject }) => `${subject.object} ${subject.version}`,
    text: ({ subject }, { status, peers }) =>
      `the rollback of ${subject.object} to its kept data does not cover ${namesIn(status, peers)}, where the newer version keeps serving`,
    remedy: ({ subject: { object, version } }, { status, peers }) => {
      const restored = findLogged(status, version!)?.restores ?? 0
      const isKept = status.peers.some((one) => peers.includes(one.peer) && keepsDataOf(one, object!, restored))
      const restore = upstart`undo ${object!} --restore-data`
      return [
        ...(isKept ? advise('roll-back', 'to give up the later writes there too, run', restore) : []),
        passWithCurrentData(version!)
      ]
    },
    example: { subject: { peer: 'PEER', object: 'Cart', version: 3 }, severity: 'asks', facts: {} }
  }),

  adoption: derivedKind({
    title: 'the service is waiting to be adopted',
    concern: 'adoption',
    find: ({ status }) =>
      waitsIn(status)
        .filter(({ kind }) => kind === 'adoption')
        .map(({ peer, object, reason }) => ({
          subject: { peer, object },
          severity: 'asks',
          facts: {},
          detail: reason
        })),
    text: ({ subject }, { status }) => `${nameIn(status, subject.peer!)}: ${subject.object} is waiting to be adopted`,
    remedy: ({ subject: { object, peer } }, { status }) => {
      const host = hostOf(status, peer!)
      const hasOthers = status.peers.some((one) => one.peer !== peer && (one.objects[object!]?.version ?? 0) > 0)
      const scope = hasOthers ? ['--each-host'] : []
      const running = step('adopt it as root', upstart`adopt ${object!} --from DIR --unit UNIT ${scope}`, host)
      const stopped = step('adopt its files', upstart`adopt ${object!} --from DIR --stopped ${scope}`, host)
      return [
        option('proceed', hasOthers ? 'if each host has its own data' : null, running),
        option('proceed', 'if nothing uses the data any more', stopped)
      ]
    },
    example: { subject: { peer: 'PEER', object: 'Cart' }, severity: 'asks', facts: {}, detail: 'waits for its data' }
  }),

  pause: derivedKind<{ holds: number; command: string }>({
    title: 'a pause holds the roll-out',
    concern: 'pause',
    find: ({ status }) =>
      status.pauses
        .filter(({ holds }) => holds > 0)
        .map((pause) => ({
          subject: { name: pause.hash },
          severity: 'asks',
          facts: { holds: pause.holds, command: endOfPause(pause) },
          peers: peersIn(waitsIn(status).filter(({ why }) => why?.statement === pause.hash)),
          ...(pause.note === '' ? {} : { detail: pause.note })
        })),
    text: ({ facts }) => `a pause holds ${formatCount(facts.holds, 'peer')}`,
    remedy: ({ subject }, { status }) =>
      status.pauses
        .filter(({ hash }) => hash === subject.name)
        .flatMap((one) => advise('proceed', '', commandToLift(one))),
    example: {
      subject: { name: 'ab12cd34ef56ab12' },
      severity: 'asks',
      facts: { holds: 1, command: formatCommand(upstart`resume`) },
      peers: ['PEER']
    }
  }),

  /** A server with a `finish` hook cannot leave its version until an operator has finished that version (SPEC X9). */
  unfinished: derivedKind<{ waiting: number }>({
    title: 'the version is not finished, so no later version can start',
    concern: 'held',
    find: ({ status }) =>
      listUnfinished(status).flatMap(({ object, version }) => {
        const members = findMembers(status, object)
        const records = members.map(({ objects }) => objects[object]!)
        const waiting = records.find((one) => one.version === version && one.why?.kind === 'unfinished')
        // Until the roll-out is over, there is nothing to decide.
        const isRolledOut = records.every(
          (one) => one.version === version && !isStayingReady(one) && !isCatchingUp(one)
        )
        if (members.length === 0 || (waiting === undefined && !isRolledOut)) return []
        const peers = members.map(({ peer }) => peer)
        return [{ subject: { object, version }, severity: 'asks', facts: { waiting: waiting?.target ?? 0 }, peers }]
      }),
    text: ({ subject, facts: { waiting } }) =>
      `version ${subject.version} of ${subject.object} is not finished, so ${waiting === 0 ? 'no later version can start' : `version ${waiting} is waiting`}`,
    remedy: ({ subject: { object, version } }, { status }) =>
      // `finish` refuses while a member is behind.
      findMembers(status, object!).some(({ objects }) => objects[object!]!.version < version!)
        ? advise('wait', 'let all members reach that version before you finish it', upstart`wait ${version!}`)
        : advise('proceed', 'give up the rollback and finish the upgrade', upstart`finish ${version!}`),
    example: { subject: { object: 'Cart', version: 2 }, severity: 'asks', facts: { waiting: 0 }, peers: ['PEER'] }
  }),

  /** A member of a cluster needs an operator, because a hook fails or does not end, or because a rollback is refused. */
  blocked: derivedKind<{ wait: string; running: number }>({
    title: 'the upgrade of a server is blocked',
    concern: 'held',
    find: ({ status }) =>
      waitsIn(status)
        .filter((one) => one.kind === 'hook' || one.kind === 'downgrade' || isFinishOverdue(one, status))
        .map(({ peer, object, version, target, kind, reason }) => ({
          subject: { peer, object, version: target || version },
          severity: 'poor',
          facts: { wait: kind, running: version },
          detail: reason
        })),
    groupBy: ({ subject, facts }) => `${subject.object} ${facts.wait}`,
    text: ({ subject }, { status, peers }) =>
      `the upgrade of ${subject.object} is blocked on ${namesIn(status, peers)}`,
    remedy: ({ subject: { peer, object, version }, facts: { wait, running } }, { status }) => {
      if (wait === 'downgrade') return [replaceVersion(status, version!, 'to keep the newer server')]
      const output = seeOutput(status, object!, peer)
      if (wait === 'finish') return [output, replaceVersion(status, running, 'if the hook never succeeds')]
      // `finish` belongs to the running version, and `beforeStop` to the next one.
      const faulty = isFinishing(status, peer, object!) ? running : version!
      return [
        { ...output, when: 'while the peer retries the hook every 30 s' },
        replaceVersion(status, faulty, 'if the hook is wrong')
      ]
    },
    example: {
      subject: { peer: 'PEER', object: 'Cart', version: 2 },
      severity: 'poor',
      facts: { wait: 'hook', running: 1 },
      detail: 'the hook "beforeStop" exited with 1'
    }
  })
}
