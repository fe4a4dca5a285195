/**
 * Finds what will keep a version from reaching the peers until an operator acts (SPEC C12). A record names only the first reason
 * why its peer waits, and no record mentions a version that was injected a moment ago. Whatever follows from the upgrade log,
 * the statements and the schedule is therefore derived from those. Failures come from the problems in the status.
 */

import { advise, ITS_HOST, option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import { unknownPeers } from '../../../../src/schedule/limits-of-schedules.ts'
import { withPeerLabel } from '../../../../src/schedule/peer-label.ts'
import { type Condition, childrenOf, type Schedule } from '../../../../src/schedule/schedule.ts'
import { isHold } from '../../../../src/statements/describe.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { oneLine } from '../../../base/os/text-layout.ts'
import type { ProblemKind } from '../problems/kinds.ts'
import type { DescribedProblem } from '../problems/problem.ts'
import { needsFinish } from '../remedies/server-rollback.ts'
import { findAbortBefore, leaveVersion, replaceVersion } from '../remedies/version-remedies.ts'
import { goesOnWithoutOffline, isOffAsAllowed } from '../report/absent-hosts.ts'
import { isGone, isStranded, listAbsentVoters, namesIn } from '../report/peer-status.ts'
import type { PauseStatus, PeerStatus, Status } from '../report/status.ts'
import { type Installation, isHeldBy, liftCommand } from './installations.ts'
import { describeProblem, findRosterObstacles, findUnreachable, type Obstacle } from './peer-obstacles.ts'
import { isTakingTurns, listAbsentMembers, skipTurns } from './rollback-turns.ts'
import { endOf, listAborted } from './upgrade-end.ts'

export const schedulesOf = ({ classes }: Manifest): Record<string, Schedule> =>
  Object.fromEntries(classes.map(({ to, schedule }) => [to, schedule]))

const peersOf = (some: readonly Installation[]): string[] => [...new Set(some.map(({ peer }) => peer.peer))]

/** Returns why no peer will ever install the entry with this hash, or undefined if peers may install it. */
export function findEnd(status: Status, hash: string): Obstacle | undefined {
  const upgrade = status.log.find((one) => one.hash === hash)
  if (upgrade === undefined) {
    const version = status.fork[0]?.version
    if (version === undefined) return undefined
    const text = `two upgrades were signed as version ${version}, so no peer will install either of them`
    return { kind: 'fork', text, peers: [], remedy: [replaceVersion(status, version, 'to replace both')] }
  }
  const end = endOf(status, upgrade)
  if (end === undefined) return undefined
  if (end.by === 'removal') {
    const names = upgrade.classes.map(({ name }) => name).join(' and ')
    const text = `version ${upgrade.version} belongs to ${names}, which the fleet has removed`
    return { kind: 'removed', text, peers: [], remedy: [] }
  }
  if (end.by === 'replacement') {
    const text = `version ${upgrade.version} has been replaced by version ${end.version}, so no peer will install it`
    return { kind: 'replaced', text, peers: [], remedy: leaveVersion(status, upgrade.version, null) }
  }
  const also = end.version === upgrade.version ? '' : `, along with version ${upgrade.version}`
  const text = `version ${end.version} is aborted${also}, so no peer will install it`
  return { kind: 'aborted', text, peers: [], remedy: leaveVersion(status, end.version, 'to continue') }
}

export function findVersionObstacles(status: Status, pending: readonly Installation[]): Obstacle[] {
  const scheduleOf = ({ upgrade, classes }: Installation) => upgrade.schedules?.[classes.at(-1)!]
  const rolling = pending.filter(
    (one) => one.from !== undefined && scheduleOf(one)?.constraints.some(({ kind }) => kind === 'rolling')
  )
  const groups = new Set(rolling.flatMap(({ peer }) => peer.group ?? []))
  const awaited = pending.filter(
    ({ upgrade, peer }) => !goesOnWithoutOffline(status.log, upgrade) && !isOffAsAllowed(peer)
  )
  const behind = new Set(awaited.map(({ peer }) => peer))
  const members = status.peers.filter(({ group }) => group !== null && groups.has(group))
  const conditional = pending.filter(({ upgrade }) => !upgrade.ordered.includes('hasten'))
  const unapproved = conditional.filter((one) => {
    const when = scheduleOf(one)?.when
    return !one.upgrade.ordered.includes('approve') && when !== undefined && needsApproval(when, one.classes)
  })
  const labels = status.peers.filter((one) => !isGone(one)).map(withPeerLabel)
  return [
    ...status.pauses.flatMap((pause) => describePause(status, pause, pending)),
    ...findPassedAborts(status, pending),
    ...findFailures(status, pending, members),
    ...findUnfinished(status, pending),
    ...[...Map.groupBy(unapproved, ({ upgrade }) => upgrade.version)].map(
      ([version, some]): Obstacle => ({
        kind: 'approval',
        text: `the schedule of version ${version} requires an approval`,
        peers: peersOf(some),
        remedy: advise('proceed', 'approve it', upstart`approve ${version}`)
      })
    ),
    // A label that no peer has is usually a typo (SPEC S47).
    ...[...Map.groupBy(conditional, scheduleOf)].flatMap(([schedule, some]) =>
      (schedule === undefined ? [] : unknownPeers(schedule, labels)).map(
        (text): Obstacle => ({
          kind: 'label',
          text: `${some[0]!.classes.at(-1)}: ${text}`,
          peers: peersOf(some),
          remedy: adviseOnLabel(status, some[0]!.upgrade.version)
        })
      )
    ),
    ...findRosterObstacles(status, [...new Set(rolling.map(({ peer }) => peer))]),
    ...findBlockedTurns(status, pending),
    ...findAbsentVoters(status, members),
    ...findUnreachable(status, members, 'which counts as down in a group that upgrades member by member'),
    ...findUnreachable(
      status,
      [...behind].filter((one) => !members.includes(one)),
      'so the roll-out cannot be completed'
    )
  ]
}

function findBlockedTurns(status: Status, pending: readonly Installation[]): Obstacle[] {
  const waiting = pending.filter(({ upgrade, peer }) => isTakingTurns(upgrade) && !peer.missed)
  return [...Map.groupBy(waiting, ({ upgrade }) => upgrade.version)].flatMap(([version, some]): Obstacle[] => {
    const peers = listAbsentMembers(
      status,
      some.map(({ peer }) => peer)
    )
    if (peers.length === 0) return []
    const text = `version ${version} takes turns, and waits until ${namesIn(status, peers)} can be reached`
    return [{ kind: 'unreachable', text, peers, remedy: [skipTurns(version)] }]
  })
}

/** Finds the peers that an earlier abort keeps from a version, although that abort does not stop the version itself (SPEC L11). */
function findPassedAborts(status: Status, pending: readonly Installation[]): Obstacle[] {
  if (listAborted(status).length === 0) return []
  return [...Map.groupBy(pending, ({ upgrade }) => upgrade)].flatMap(([upgrade, some]): Obstacle[] => {
    const { version } = upgrade
    const aborted = findAbortBefore(status, upgrade)?.version ?? 0
    const peers = peersOf(some.filter(({ peer, object }) => (peer.objects[object]?.version || aborted) < aborted))
    if (peers.length === 0) return []
    const text = `version ${aborted} never ran on ${namesIn(status, peers)}, so its rollback is not installed there`
    return [{ kind: 'aborted', text, peers, remedy: [replaceVersion(status, version, 'to continue')] }]
  })
}

/** A peer that has just started knows few records, so an absent member counts only once the status lists a problem for it. */
function findAbsentVoters(status: Status, members: readonly PeerStatus[]): Obstacle[] {
  const queried = members.find(({ self }) => self)
  const absent = queried === undefined ? [] : listAbsentVoters(status, queried)
  const problem = status.fleetProblems.find(({ kind, subject }) =>
    kind === 'alone' ? absent.length > 0 : kind === 'unreachable' && absent.includes(subject.peer!)
  )
  return problem === undefined ? [] : [describeProblem(status, problem)]
}

const adviseOnLabel = (status: Status, version: number): Remedy => [
  option('repair', 'if a peer lacks the label', step('add it (upstart-peer --label)', null, ITS_HOST)),
  replaceVersion(status, version, 'if the schedule is wrong')
]

/** Whether a condition cannot be met without an approval. */
function needsApproval(condition: Condition, classes: readonly string[]): boolean {
  if (condition.kind === 'manual' || condition.kind === 'not') return condition.kind === 'manual'
  const needs = childrenOf(condition, classes).map((one) => needsApproval(one, classes))
  return condition.kind === 'any' ? !needs.includes(false) : needs.includes(true)
}

function describePause(status: Status, pause: PauseStatus, pending: readonly Installation[]): Obstacle[] {
  const held = pending.filter((one) => isHeldBy(pause, one))
  if (held.length === 0) return []
  const kind = isHold(pause) ? 'hold' : 'pause'
  const peers = peersOf(held)
  const note = pause.note === '' ? '' : ` (${oneLine(pause.note)})`
  const whom = pause.of === null ? 'the peers' : namesIn(status, peers)
  const text = `a ${kind}${note} keeps ${whom} from installing version ${held[0]!.upgrade.version}`
  return [{ kind, text, peers, remedy: advise('proceed', 'lift it', liftCommand(pause, status)) }]
}

/** A server with a `finish` hook leaves a version only when that version is finished or replaced (SPEC X9). */
function findUnfinished(status: Status, pending: readonly Installation[]): Obstacle[] {
  const waiting = pending.filter(({ from, object }) => from !== undefined && needsFinish(status, from, object))
  return [...Map.groupBy(waiting, ({ from }) => from!.version)].map(
    ([version, some]): Obstacle => ({
      kind: 'unfinished',
      text: `version ${some[0]!.upgrade.version} cannot start until version ${version} is finished`,
      peers: peersOf(some),
      remedy: advise(
        'proceed',
        `once all members run version ${version}, give up its rollback`,
        upstart`finish ${version}`
      )
    })
  )
}

/** The kinds of problems that stop the roll-out of the version in their subject. */
const STOPPING: ReadonlySet<string> = new Set<ProblemKind>([
  'halted',
  'blocked',
  'postponed',
  'comparison-incomplete',
  'lost-bundle',
  'task',
  'open-database',
  'migration-failed',
  'migration-unknown',
  'migration-hand-over'
])
/** These stop it too, until the version is hastened. */
const HASTENED: ReadonlySet<string> = new Set<ProblemKind>([
  'smoke-test',
  'old-code-fails',
  'migration-waits',
  'earlier-migration-unknown'
])
const FAILURES: ReadonlySet<string> = new Set<ProblemKind>(['rolled-back', 'rehearsal-finding', 'rehearsal-incomplete'])

/** @param members the members of the groups whose permits the installations need */
function findFailures(status: Status, pending: readonly Installation[], members: readonly PeerStatus[]): Obstacle[] {
  const stops = ({ kind, subject: { peer, object, version }, facts, peers }: DescribedProblem): boolean => {
    const ofObject = pending.filter((one) => (object ?? one.object) === one.object)
    if (kind === 'overdue-turn') return members.some((one) => one.peer === peer)
    if (kind === 'adoption') return ofObject.some((one) => one.peer.peer === peer)
    if (kind === 'disk') return facts['full'] === true && ofObject.some((one) => one.peer.peer === peer)
    if (kind === 'killed') return ofObject.some(({ upgrade }) => upgrade.replaces.length === 0)
    if (!ofObject.some(({ upgrade }) => upgrade.version === version)) return false
    if (HASTENED.has(kind))
      return ofObject.some(({ upgrade }) => upgrade.version === version && !upgrade.ordered.includes('hasten'))
    // The outcome of an attempt is not certain until the peer has returned to its version.
    const hasGivenUp = ({ peer: { peer, objects }, object }: Installation): boolean =>
      peers.includes(peer) && (objects[object]?.target === 0 || isStranded(objects[object]))
    if (FAILURES.has(kind)) return peers.length === 0 || ofObject.some(hasGivenUp)
    if (kind === 'unhealthy' || kind === 'blanked')
      return status.halts.some((one) => one.object === object && one.version === version)
    // Labels and rosters are derived from the schedule instead.
    return kind === 'held' ? facts['wait'] !== 'label' && facts['wait'] !== 'permit' : STOPPING.has(kind)
  }
  const found = status.fleetProblems.filter(stops).map((one) => describeProblem(status, one))
  return [...new Map(found.map((one) => [one.text, one])).values()]
}
