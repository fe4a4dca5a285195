/**
 * Forecasts a roll-out from one status (SPEC C51). The commands, the dashboard and the notifications render this result, and
 * decide nothing themselves. It depends on typed facts only, and never on the wording of a reason.
 */

import { formatCount, shortPeer } from '../../../../src/format.ts'
import { reportsTrouble } from '../../../../src/overlay/protocol/recorded-kill.ts'
import { hasBegun } from '../../../../src/overlay/protocol/turn.ts'
import { formatTime } from '../../../../src/schedule/duration.ts'
import type { WaitKind } from '../../../../src/wait-kinds.ts'
import { describeOfflineHosts, listOfflineHosts } from '../applications/offline-hosts.ts'
import type { ProblemKind } from '../problems/kinds.ts'
import type { DescribedProblem } from '../problems/problem.ts'
import { seeExplanation } from '../remedies/peer-remedies.ts'
import { runsServer } from '../remedies/repairs.ts'
import { findNewestOf } from '../remedies/version-remedies.ts'
import { goesOnWithoutOffline, isOffAsAllowed } from '../report/absent-hosts.ts'
import {
  findFailure,
  findHiddenWait,
  hasWorker,
  isStayingReady,
  isSwitching,
  nameIn,
  namesIn,
  waitOf
} from '../report/peer-status.ts'
import type { Concern, Forecast, LoggedUpgrade, PeerStatus, Status } from '../report/status.ts'
import { findTurnDeadline, isAwayAsPlanned } from '../report/turns.ts'
import { listHosted, listInstallations } from './installations.ts'
import { describeProblem, findUnreachable, type Obstacle, type ObstacleKind } from './peer-obstacles.ts'
import { isRemoved } from './upgrade-end.ts'
import { findEnd, findVersionObstacles } from './version-obstacles.ts'
import { type Blocker, WaitGraph } from './wait-graph.ts'

/** The faults of a version, which decide the outcome even while other peers still go on. */
const FAULTS: ReadonlyMap<ObstacleKind, Forecast['outcome']> = new Map([
  ['killed', 'waits for you'],
  ['migration-failed', 'waits for you'],
  ['migration-unknown', 'waits for you'],
  ['migration-hand-over', 'waits for you'],
  ['rolled-back', 'rolled back'],
  ['rehearsal-finding', 'rolled back'],
  ['rehearsal-incomplete', 'waits for you'],
  ['smoke-test', 'waits for you'],
  ['blanked', 'waits for you'],
  ['halted', 'waits for you'],
  ['unhealthy', 'waits for you'],
  ['flapping', 'waits for you'],
  ['old-code-fails', 'waits for you']
])
/** The faults that show only once a peer has installed the version. */
const FAULTS_IN_SERVICE: ReadonlySet<string> = new Set<ProblemKind>([
  'killed',
  'smoke-test',
  'blanked',
  'unhealthy',
  'flapping'
])
const HOST_FAULTS = new Set<ObstacleKind>([
  'alone',
  'unreachable',
  'postponed',
  'comparison-incomplete',
  'lost-bundle',
  'task',
  'open-database',
  'disk',
  'unit-stopped',
  'overdue-turn',
  'unhealthy',
  'stuck'
])
/** The kinds of waits during which a peer is at work, or is about to be. */
const WORKING: ReadonlySet<string> = new Set<WaitKind>([
  'rehearsal',
  'assets',
  'check',
  'turn',
  'permit',
  'pace',
  'beforeStop',
  'ready',
  'minReady',
  'migrateOnce'
])
/** The kinds under which the status lists those obstacles that have another name there. */
const PROBLEM_KINDS: Readonly<Partial<Record<ObstacleKind, ProblemKind>>> = {
  hold: 'pause',
  label: 'held',
  roster: 'held',
  group: 'held'
}
const URGENCY: readonly Forecast['state'][] = ['needs-operator', 'moving', 'waiting', 'done', 'replaced', 'removed']

type Hosted = { peer: PeerStatus; object: string }
type Verdict = Pick<Forecast, 'state' | 'text'> & Partial<Forecast>
/** A verdict whose text, if it has one, follows the share of the upgraded peers. */
type Progress = Omit<Verdict, 'text'> & { text?: string | undefined }

/** @param name a version number or the hash of an entry. */
export function forecast(status: Status, name: string): Forecast {
  const isNamed = ({ version, hash }: Pick<LoggedUpgrade, 'version' | 'hash'>) => `${version}` === name || hash === name
  const upgrade = status.log.find(isNamed)
  const { version = null, hash = null } = upgrade ?? {}
  const blank = { outcome: null, done: 0, of: 0, until: null, cause: null, remedy: [], peers: [], keys: [] }
  const complete = (verdict: Verdict): Forecast => ({ version, hash, ...blank, mayRecover: false, ...verdict })
  const known = upgrade ?? status.fork.find(isNamed)
  if (known === undefined)
    return complete({ state: 'waiting', text: `version ${name} has not arrived at peer ${shortPeer(status.peer)}` })
  const progress = upgrade && judgeProgress(status, upgrade)
  const end = findEnd(status, known.hash)
  // If an earlier version was aborted too late to stop the roll-out, every peer may already run this version.
  const isPassed = end?.kind === 'aborted' && progress?.state === 'done' && !upgrade!.aborted
  if (end === undefined || isPassed) return complete(progress!)
  const outcome = end.kind === 'fork' ? 'waits for you' : 'aborted'
  const state = end.kind === 'replaced' || end.kind === 'removed' ? end.kind : 'needs-operator'
  return complete({ ...describe(status, end), outcome, state })
}

/** Forecasts the newest version of each service, and returns the most urgent result. It is null for a fleet without services. */
export function forecastFleet(status: Status): Forecast | null {
  const newest = status.tally.objects.flatMap(({ object, peers }) => (peers > 0 && findNewestOf(status, object)) || [])
  const goals = [...status.fork.slice(0, 1), ...status.log.filter((one) => newest.includes(one)).toReversed()]
  const inUse = status.log.filter((one) => !isRemoved(one))
  const all = (goals.length > 0 ? goals : inUse.slice(-1)).map(({ hash }) => forecast(status, hash))
  return all.sort((a, b) => URGENCY.indexOf(a.state) - URGENCY.indexOf(b.state))[0] ?? null
}

/** Returns the fields of the status that follow from the forecast. */
export function forecastFields(status: Status): Pick<Status, 'forecast' | 'continuesByItself'> {
  const found = forecastFleet(status)
  const isOpen = found !== null && found.outcome === null && found.of > 0
  return { forecast: found, continuesByItself: isOpen || new WaitGraph(status).isAnyProgressing() }
}

function hasUpgraded({ peer, object }: Hosted, wanted: number): boolean {
  const record = peer.objects[object]
  if (record === undefined || !record.serving || record.crashes !== undefined) return false
  if (record.version !== wanted) return record.version > wanted
  // With `overlap`, the object serves throughout, but its new workers are reported only at the end of this phase.
  if (record.phase === 'activating') return false
  return !isStayingReady(record) && !hasWorker(peer, object, 'starting')
}

function describeMissingHosts({ peers }: Status, { classes }: LoggedUpgrade): string {
  const names = classes.map(({ name }) => name).join(' or ')
  const isRunning = peers.some(({ misplaced = [] }) => classes.some(({ object }) => misplaced.includes(object)))
  return isRunning ? `no known peer has the label of ${names}` : `no known peer hosts ${names}`
}

export const describeShare = ({ version, done, of }: Pick<Forecast, 'version' | 'done' | 'of'>): string =>
  `version ${version} runs on ${done} of ${formatCount(of, 'peer')}`

function judgeProgress(status: Status, upgrade: LoggedUpgrade): Verdict {
  const { version, classes } = upgrade
  const hosted = classes.flatMap(({ object }) => listHosted(status, object).map((peer) => ({ peer, object })))
  const behind = hosted.filter((one) => !hasUpgraded(one, version))
  const count = (some: Hosted[]): number => new Set(some.map(({ peer }) => peer)).size
  const of = count(hosted)
  if (of === 0) return { state: 'waiting', text: describeMissingHosts(status, upgrade) }
  // When a host goes down, its last record still says that it is serving.
  const done = of - count([...behind, ...hosted.filter(({ peer }) => peer.missed)])
  const verdict = countsOnlyReachable(status, upgrade, hosted)
    ? judgeReachable(status, upgrade, hosted)
    : judgeAll(status, upgrade, hosted, behind)
  const share = describeShare({ version, done, of })
  return { ...verdict, done, of, text: verdict.text === undefined ? share : `${share}; ${verdict.text}` }
}

/** A version that no host has installed is never done, so it waits for an offline host if there is no other host. */
function countsOnlyReachable({ log }: Status, upgrade: LoggedUpgrade, hosted: readonly Hosted[]): boolean {
  const offline = hosted.filter(({ peer }) => peer.missed)
  const areAllowed = offline.length > 0 && offline.every(({ peer }) => isOffAsAllowed(peer))
  if (offline.length === hosted.length) return areAllowed && hosted.some((one) => hasInstalled(one, upgrade.version))
  if (offline.length === 0) return upgrade.hasIndependentHosts === true
  return areAllowed || goesOnWithoutOffline(log, upgrade)
}

const hasInstalled = ({ peer, object }: Hosted, version: number): boolean =>
  (peer.objects[object]?.version ?? 0) >= version

function judgeAll(
  status: Status,
  upgrade: LoggedUpgrade,
  hosted: readonly Hosted[],
  behind: readonly Hosted[]
): Progress {
  if (behind.length === 0) return judgeInstalled(status, upgrade, hosted)
  return withLostPeers(status, judgeRest(status, upgrade, behind), hosted)
}

/** Independent hosts go on without those that are offline, which need no operator either. */
function judgeReachable(status: Status, upgrade: LoggedUpgrade, hosted: readonly Hosted[]): Progress {
  const reachable = hosted.filter(({ peer }) => !peer.missed)
  // A host on which the version has failed will not follow when it returns.
  const failed = hosted.filter(({ peer, object }) => peer.missed && findFailure(peer.objects[object], upgrade.version))
  const behind = [...reachable.filter((one) => !hasUpgraded(one, upgrade.version)), ...failed]
  if (behind.length > 0) return judgeRest(status, upgrade, behind)
  const verdict = judgeInstalled(status, upgrade, reachable)
  if (verdict.state !== 'done') return verdict
  const offline = listOfflineHosts(status, upgrade)
  const clauses = describeOfflineHosts(status, offline)
  const text = clauses.length === 0 ? undefined : clauses.join('; ')
  const { following } = offline
  return following.length === 0 ? { ...verdict, text } : { state: 'waiting', text, peers: following, following }
}

/** A peer that was lost after its upgrade holds nobody back, but the roll-out will not be done without it. */
function withLostPeers(status: Status, verdict: Verdict, hosted: readonly Hosted[]): Verdict {
  if (verdict.state === 'needs-operator') return verdict
  const lost = hosted.filter(({ peer }) => peer.missed && !isAwayAsPlanned(peer, status.at))
  const harm = findHarm(status, ({ object, peers }) => !object && lost.some(({ peer }) => peers.includes(peer.peer)))
  return harm === undefined ? verdict : { ...harm, outcome: null }
}

/** Finds the faults of a version on the peers that have installed it. */
const findFaults = (status: Status, { version }: LoggedUpgrade): Obstacle[] =>
  status.fleetProblems
    // A server that keeps losing its readiness after a planned stop is ready in some of the statuses.
    .filter(({ kind, facts }) => FAULTS_IN_SERVICE.has(kind) || (kind === 'stalled-stop' && !facts['isDraining']))
    .filter(({ subject }) => subject.version === version)
    .map((one) => describeProblem(status, one))

function judgeInstalled(status: Status, upgrade: LoggedUpgrade, hosted: readonly Hosted[]): Progress {
  const [fault] = findFaults(status, upgrade)
  if (fault !== undefined) return describe(status, fault)
  const testing = upgrade.smokeTest?.state === 'pending' ? upgrade.smokeTest.peers : []
  if (testing.length > 0)
    return { state: 'moving', text: `its smoke test is running on ${namesIn(status, testing)}`, peers: testing }
  const { by, objects } = status.tally
  if (by === 'sample') return { state: 'moving', text: 'the census of the whole fleet has not arrived yet' }
  const others = objects
    .filter(({ object }) => by === 'census' && hosted.some((one) => one.object === object))
    .flatMap(({ versions }) => versions.filter(({ version }) => version < upgrade.version))
    .reduce((sum, { run }) => sum + run, 0)
  if (others > 0) return { state: 'moving', text: `about ${others} peers that are not known here run older versions` }
  const harm = findHarm(status, ({ object, peers }) =>
    hosted.some((one) => (object ? object === one.object : peers.includes(one.peer.peer)))
  )
  return harm ?? { state: 'done', outcome: 'done' }
}

/** Finds a concern that affects clients, and that therefore keeps a roll-out from counting as done. */
function findHarm({ concerns }: Status, isRelevant: (concern: Concern) => boolean): Verdict | undefined {
  const harm = concerns.find((concern) => concern.affectsClients && isRelevant(concern))
  if (harm === undefined) return undefined
  const { text, cause, peers, keys } = harm
  return { state: 'needs-operator', outcome: 'waits for you', text, cause, peers, keys, remedy: harm.remedy }
}

function judgeRest(status: Status, upgrade: LoggedUpgrade, behind: readonly Hosted[]): Verdict {
  const graph = new WaitGraph(status)
  const blockers = behind.map(({ peer, object }) => {
    // The record of a peer that has not received the version says nothing about it.
    if (!peer.missed && peer.head.version < upgrade.version) return undefined
    const record = peer.objects[object]
    const staysBehind = record?.phase === 'idle' && record.version < upgrade.version
    const hasGivenUp = staysBehind && reportsTrouble(record)
    return hasGivenUp ? { peer: peer.peer, object } : graph.findBlocker(peer, object)
  })
  const obstacles = [
    ...findFaults(status, upgrade),
    ...findVersionObstacles(status, listInstallations(status, [upgrade])).filter((one) => !isPlanned(status, one))
  ]
  const waits = behind.flatMap(({ peer, object }) =>
    peer.missed ? [] : (findHiddenWait(peer, object) ?? waitOf(peer, object))
  )
  const [fault] = [...FAULTS.keys()].flatMap((kind) => obstacles.filter((one) => one.kind === kind))
  if (fault !== undefined)
    return { ...describe(status, fault), outcome: FAULTS.get(fault.kind)!, mayRecover: isRunOutOfReach(status, fault) }
  const blocker = blockers.find((one) => one !== undefined)
  // The obstacle that holds the peers at present comes before one that they have yet to reach.
  const present = blocker && obstacles.find(({ peers }) => peers.includes(blocker.peer))
  const current = present ?? (blocker && describeBlocker(status, graph, blocker))
  const informed = behind.filter(({ peer }) => peer.head.version >= upgrade.version)
  const obstacle = current ?? obstacles[0] ?? findLaterObstacle(status, informed)
  if (obstacle === undefined) {
    const isAwaited = (one: PeerStatus): boolean =>
      behind.some(({ peer }) => peer === one || (one.group !== null && one.group === peer.group))
    const turns = status.peers.filter(isAwaited).map((one) => findTurnDeadline(one, status.at))
    const ends = waits.map((one) => one.until ?? one.deadline)
    const upgrading = behind.filter((one) => !isRestarting(status, one, upgrade.version))
    if (upgrading.length === 0) return describeRestart(status, behind, earliest(turns))
    return { ...describeWork(status, upgrading, upgrade.version), until: earliest([...ends, ...turns]) }
  }
  const isInstalled = (one: Hosted): boolean => hasInstalled(one, upgrade.version)
  const until = earliest(waits.map((one) => (one.peers.length > 0 ? one.deadline : undefined)))
  const meanwhile = until === null ? '' : `; other peers stop waiting at ${formatTime(Date.parse(until))}`
  return {
    ...describe(status, { ...obstacle, text: obstacle.text + meanwhile }),
    outcome: blockers.includes(undefined) ? null : 'waits for you',
    until,
    mayRecover: HOST_FAULTS.has(obstacle.kind) && !behind.every(isInstalled)
  }
}

/** Finds the problem that will hold the peers once they ask for the permit. They may yet get one, so that decides no outcome. */
function findLaterObstacle(status: Status, behind: readonly Hosted[]): Obstacle | undefined {
  const graph = new WaitGraph(status, { looksAhead: true })
  const blockers = behind.flatMap(({ peer, object }) => graph.findBlocker(peer, object) ?? [])
  const [problem] = blockers.flatMap((blocker) => findOwnProblem(status, graph, blocker) ?? [])
  return problem && describeProblem(status, problem)
}

const findOwnProblem = (status: Status, graph: WaitGraph, { peer, object }: Blocker): DescribedProblem | undefined =>
  graph.findProblem(peer, object) ??
  status.fleetProblems.find(({ subject, severity }) => subject.peer === peer && severity === 'bad')

/** A host that comes back may know the outcome of its run, or hand over. */
const isRunOutOfReach = ({ peers }: Status, { kind, peers: ids }: Obstacle): boolean =>
  (kind === 'migration-unknown' || kind === 'migration-hand-over') &&
  peers.some(({ peer, missed }) => missed && ids.includes(peer))

const isPlanned = ({ peers, at }: Status, { kind, peers: ids }: Obstacle): boolean =>
  kind === 'unreachable' && ids.every((id) => peers.some((one) => one.peer === id && isAwayAsPlanned(one, at)))

function earliest(times: readonly (number | undefined)[]): string | null {
  const known = times.filter((one) => one !== undefined)
  return known.length === 0 ? null : new Date(Math.min(...known)).toISOString()
}

function describe({ fleetProblems, concerns }: Status, obstacle: Obstacle): Verdict {
  const { kind, text, cause = null, remedy, peers } = obstacle
  const listed = fleetProblems.find(
    (one) =>
      one.kind === (PROBLEM_KINDS[kind] ?? kind) && (peers.length === 0 || one.peers.some((id) => peers.includes(id)))
  )
  const { keys = [] } = concerns.find((one) => listed !== undefined && one.keys.includes(listed.key)) ?? {}
  return { state: 'needs-operator', outcome: 'waits for you', text, cause, remedy, peers, keys }
}

function describeBlocker(status: Status, graph: WaitGraph, { peer, object }: Blocker): Obstacle {
  const host = status.peers.find((one) => one.peer === peer)
  const target = host?.objects[object]?.target ?? 0
  const problem =
    findOwnProblem(status, graph, { peer, object }) ??
    status.fleetProblems.find(({ peers, subject }) => peers.includes(peer) && subject.version === target) ??
    graph.findProblem(peer)
  if (problem !== undefined) return describeProblem(status, problem)
  if (host !== undefined && isOffAsAllowed(host))
    return findUnreachable(status, [host], 'and the roll-out waits for it')[0]!
  return {
    kind: host !== undefined && waitOf(host, object).endedBy === 'operator' ? 'held' : 'stuck',
    text: `${object} on ${nameIn(status, peer)} cannot go on by itself`,
    cause: host?.objects[object]?.reason || null,
    peers: [peer],
    remedy: [seeExplanation(peer, 'see the details')]
  }
}

/** Whether an object has the version already, and is only being started again. Only a server starts after its upgrade has ended. */
function isRestarting(status: Status, { peer, object }: Hosted, version: number): boolean {
  const record = peer.objects[object]
  if (record === undefined || record.version < version) return false
  if (isSwitching(record) || isStayingReady(record)) return false
  if (hasBegun(peer.turn)) return true
  if (record.serving) return false
  // A replica is not ready while its primary restarts.
  const isStoppedMember = ({ group, turn }: PeerStatus): boolean =>
    group !== null && group === peer.group && hasBegun(turn)
  return !runsServer(status, peer, object) || status.peers.some(isStoppedMember)
}

function describeRestart(status: Status, restarting: readonly Hosted[], until: string | null): Verdict {
  const { peer, object } = restarting.find((one) => hasBegun(one.peer.turn)) ?? restarting[0]!
  const doing = hasBegun(peer.turn) ? `is in a planned ${peer.turn!.purpose}` : 'is not ready yet'
  const cause = peer.missed ? null : peer.objects[object]!.reason || null
  // `until` is the next deadline of a turn in the group. The text must not present it as the planned end of the work.
  const text = `${object} on ${nameIn(status, peer.peer)} ${doing}${until === null ? '' : ', and is awaited'}`
  return { state: 'waiting', text, cause, peers: [peer.peer], until }
}

/** Names the peer that is at work, or else one that waits. */
function describeWork(status: Status, behind: readonly Hosted[], version: number): Verdict {
  const isAtWork = ({ peer, object }: Hosted): boolean => {
    const record = peer.objects[object]
    return peer.missed || record?.phase !== 'waiting' || WORKING.has(record.why?.kind ?? '')
  }
  const isFirst = ({ peer, object }: Hosted): boolean => {
    const record = peer.objects[object]
    return record !== undefined && (isSwitching(record) || isStayingReady(record) || !record.serving)
  }
  const working = behind.filter(isAtWork)
  const { peer, object } = working.find(isFirst) ?? working[0] ?? behind[0]!
  const cause = peer.missed ? `its host is down for a planned ${peer.turn!.purpose}` : peer.objects[object]?.reason
  const doing = working.length > 0 ? describeStep({ peer, object }, version) : 'is waiting'
  return {
    state: working.length > 0 ? 'moving' : 'waiting',
    text: `${object} on ${nameIn(status, peer.peer)} ${doing}`,
    cause: cause || null,
    peers: [peer.peer]
  }
}

/** A record does not tell the first start of a server or a worker from a later one. */
function describeStep({ peer, object }: Hosted, version: number): string {
  const record = peer.objects[object]
  if (peer.missed) return 'is waiting'
  if (record === undefined || record.version < version) return 'is being upgraded'
  return isSwitching(record) || isStayingReady(record) ? 'is being upgraded' : 'is starting'
}
