/** Builds a peer's status from the state of its core and its daemon. */

import { setTimeout as delay } from 'node:timers/promises'
import { memoize } from '../../../../src/caches.ts'
import { attempt, Refusal } from '../../../../src/errors.ts'
import { isAllRemoved } from '../../../../src/overlay/bundles/needed-bundles.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { TrustedRoot } from '../../../../src/overlay/protocol/events.ts'
import { targetOf } from '../../../../src/overlay/protocol/lifecycle.ts'
import { hasLeft, isLeaving, type PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import type { ObjectRecord, VersionVector } from '../../../../src/overlay/protocol/version-vector.ts'
import { abortOf } from '../../../../src/overlay/rollout/objects/aborts.ts'
import { isMisplaced } from '../../../../src/overlay/rollout/objects/misplacement.ts'
import { listNextStops } from '../../../../src/overlay/rollout/objects/target.ts'
import { finishTarget } from '../../../../src/statements/statement.ts'
import { parseRoot } from '../../../../src/trust/root.ts'
import { isLeftOut, replacedHolders } from '../../../../src/trust/rotation.ts'
import { listApis } from '../../../../src/upgrade/application/api-versions.ts'
import { listApplications } from '../../../../src/upgrade/application/standing-releases.ts'
import { isManagedSecrets } from '../../../../src/upgrade/managed-secrets.ts'
import type { Entry, Interface, Manifest } from '../../../../src/upgrade/manifest.ts'
import { listNeeds } from '../../../../src/upgrade/permissions.ts'
import { takesRollbackTurns } from '../../../../src/upgrade/rollback-turns.ts'
import {
  declaresDatabase,
  decodeVersion,
  findApplicationRole,
  isFromServiceFile
} from '../../../../src/upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../../../src/upgrade/version-schema.ts'
import { readRollbackFacts } from '../../bundles/release-record.ts'
import { canRollBack } from '../../bundles/rollback.ts'
import { type FailedAddress, mostTelling } from '../../network/dial-failure.ts'
import type { RelaysReport } from '../../network/relays.ts'
import type { Sandbox } from '../../processes/sandbox.ts'
import { describeFirstHosts } from '../applications/first-hosts.ts'
import { describeRunOf, describeRuns } from '../applications/migration-runs.ts'
import { independenceOf } from '../applications/offline-hosts.ts'
import { describeOutdated, describeRelease, describeStanding } from '../applications/release-status.ts'
import { describeSmokeTest } from '../applications/smoke-status.ts'
import { withFaultFixes } from '../problems/assessment.ts'
import type { Onsets, Problem } from '../problems/problem.ts'
import { toSettings } from '../problems/setting-problems.ts'
import { readConditions } from '../remedies/repairs.ts'
import { forbidRollback } from '../remedies/server-rollback.ts'
import { rolloutSteps } from '../rollout/rollout-steps.ts'
import { schedulesOf } from '../rollout/version-obstacles.ts'
import { abridgeChain } from './abridged-log.ts'
import { withAllowedAbsences } from './absent-hosts.ts'
import { accessPathOf } from './access-paths.ts'
import { NO_CONCLUSIONS, withConclusions } from './conclusions.ts'
import { readEarlierStates } from './earlier-state-status.ts'
import { signedIn } from './history.ts'
import { readLastCalls } from './last-calls.ts'
import { withStuckMigrations } from './logged-standing.ts'
import { isHalted, isStayingReady, namer, readableObjects, waitOf, workersIn } from './peer-status.ts'
import { readRehearsals } from './rehearsal-status.ts'
import { listDirectives, withoutRemoved } from './removed-services.ts'
import { listRosters } from './roster-status.ts'
import { quantileMs, type ServedCount } from './served-counts.ts'
import type {
  Alarm,
  LoggedUpgrade,
  ObjectStatus,
  PauseStatus,
  PeerStatus,
  RootStatus,
  Status,
  StatusRequest,
  Unreached,
  VersionUsage
} from './status.ts'
import { peerTraffic, trafficStatusOf } from './traffic-status.ts'
import { PAGE_VERSIONS } from './whole-log.ts'

export interface StatusInit
  extends Pick<Status, 'tally' | 'release' | 'http' | 'bundles' | 'upMs' | 'calls' | 'answered' | 'guests'>,
    Partial<Pick<Status, 'proxies' | 'operators' | 'expiring' | 'separateData' | 'omittedAddresses'>> {
  peer: PeerQueries
  /** The wall-clock time that the peer uses for its decisions, as Unix time in milliseconds. */
  now: number
  sandbox: Sandbox
  /** The problems that this peer's own sources report. */
  problems: readonly Problem[]
  /** Remembers from one status to the next when each problem of the fleet was first seen. */
  onsets?: Onsets
  joined: boolean
  served?: readonly ServedCount[]
  /** The values of `--gateway`. */
  gateways?: readonly string[]
  /** Returns true if a peer is unreachable. @default based only on this peer's own dials */
  isUnreachable?(peer: string): boolean
  /** Returns the reason why the last dial to a peer failed. */
  failure(peer: string): FailedAddress | undefined
  alarms: readonly Alarm[]
  sent: Readonly<Record<string, number>>
  relaying: RelaysReport | undefined
  /** Returns the rollback that was packed with an upgrade, null if it has none, or undefined if its bundle is not on this peer. */
  rollbackIn(upgrade: { content: Manifest }): string | null | undefined
  /** Returns the record of a release, null if the upgrade has none, or undefined if its bundle is not on this peer. @default undefined */
  recordIn?(upgrade: Manifest): string | null | undefined
  unavailable(object: string): Pick<ObjectStatus, 'unavailableMs' | 'unavailableAt' | 'cutCalls'>
  progress(object: string): number
}

export function statusOf(init: StatusInit, request: StatusRequest = {}): Status {
  const logged = withLog(withoutRemoved(plainStatus(init), init.peer), init, request)
  const status = withFaultFixes(withReadableReasons(applyUndoRules(withAllowedAbsences(withStuckMigrations(logged)))))
  return withConclusions({ ...status, rollouts: rolloutSteps(init.peer, status) }, init.problems, init.onsets)
}

/** This many versions take about a millisecond. */
const VERSIONS_PER_TURN = 32
/** A request takes several turns of the event loop. Without a pause, it would wait for a part of the log in each of them. */
const PAUSE_MS = 3

type LogSource = Pick<StatusInit, 'peer' | 'recordIn'>

function describeVersion({ peer, recordIn }: LogSource, entry: Entry, usage: Usage): LoggedUpgrade {
  const record = recordIn?.(entry.manifest)
  const facts = {
    ...describeKind(entry.manifest, record),
    ...describeNeeds(entry.manifest),
    ...readRollbackFacts(record)
  }
  return { ...loggedUpgrade(peer, entry, usage), ...facts }
}

/** Describes a page of the upgrade log for `withWholeLog`, and lets the peer serve requests between its versions. */
export async function describePage(source: LogSource, head: string, from: number): Promise<LoggedUpgrade[]> {
  const { log } = source.peer
  const last = log.get(head)?.version ?? 0
  const usage = new Usage(source.peer)
  const page: LoggedUpgrade[] = []
  for (const entry of log.chain.slice(from - 1, Math.min(last, from - 1 + PAGE_VERSIONS))) {
    if (page.length % VERSIONS_PER_TURN === 0) await delay(PAUSE_MS)
    if (log.at(last)?.hash !== head) return []
    page.push(describeVersion(source, entry, usage))
  }
  return page
}

function withLog(status: Status, init: StatusInit, { abridged = false }: StatusRequest): Status {
  const { peer } = init
  const { chain, head } = peer.log
  const usage = new Usage(peer)
  const log = (abridged ? abridgeChain(peer, status) : chain).map((entry) => ({
    ...describeVersion(init, entry, usage),
    ...(entry.hash === head.hash ? rollbackOf(entry, init) : {})
  }))
  const omittedVersions = chain.length - log.length
  return { ...status, log, ...(omittedVersions > 0 && { omittedVersions }) }
}

/** Marks the newest version as having no rollback if the members of a cluster would refuse the rollback. */
function applyUndoRules(status: Status): Status {
  const newest = status.log.at(-1)
  if (newest === undefined || forbidRollback(status, newest) === undefined) return status
  return { ...status, log: status.log.with(-1, { ...newest, rollback: false }) }
}

/**
 * Adds peer names to messages, which otherwise contain only short peer ids. It also withdraws the times that peers name during a
 * halt, because a peer consults its guards only after its conditions are met.
 */
export function withReadableReasons(status: Status): Status {
  const named = namer(status.peers)
  const reasonOf = (peer: PeerStatus, object: string, record: ObjectRecord): string => {
    const { until, deadline } = waitOf(peer, object)
    const isPromise = record.phase === 'waiting' && !isStayingReady(record) && (until ?? deadline) !== undefined
    return isPromise && isHalted(status, object, record.target)
      ? `waits while the roll-out of version ${record.target} is halted`
      : named(record.reason)
  }
  const inObjects = <One extends ObjectRecord>(peer: PeerStatus, objects: Record<string, One>): Record<string, One> =>
    Object.fromEntries(
      Object.entries(objects).map(([name, one]) => [name, { ...one, reason: reasonOf(peer, name, one) }])
    )
  const self = status.peers.find((one) => one.self)
  return {
    ...status,
    objects: self === undefined ? status.objects : inObjects(self, status.objects),
    canaries: status.canaries.map((one) => ({ ...one, text: named(one.text) })),
    halts: status.halts.map((one) => ({ ...one, text: named(one.text) })),
    peers: status.peers.map((one) => ({
      ...one,
      objects: inObjects(one, one.objects),
      ...(one.turn?.reason !== undefined && { turn: { ...one.turn, reason: named(one.turn.reason) } })
    }))
  }
}

function plainStatus(init: StatusInit): Status {
  const { peer } = init
  const { log } = peer
  const records = ownObjects(peer)
  const objects: Record<string, ObjectStatus> = {}
  for (const [name, object] of peer.objects) {
    const record = records[name]!
    const className = log.schema.at(name, record.version)?.className ?? name
    const { futures } = object.state
    const progress = targetOf(object.state.phase) > 0 ? init.progress(name) : 0
    objects[name] = {
      ...record,
      className,
      entrance: accessPathOf(peer, name, record.version, [...(init.proxies ?? []), ...(init.gateways ?? [])]),
      futures,
      futureReason: object.futureSos.reason ?? '',
      progress,
      ...init.unavailable(name)
    }
  }
  return {
    ...NO_CONCLUSIONS,
    fleet: log.fleet,
    peer: peer.id,
    name: peer.annexOf(peer.id).name ?? null,
    release: init.release,
    at: new Date(init.now).toISOString(),
    upMs: Math.round(init.upMs),
    addresses: [...peer.addresses],
    omittedAddresses: init.omittedAddresses ?? [],
    http: init.http,
    proxies: init.proxies ?? [],
    head: log.head,
    root: rootStatus(peer),
    log: [],
    fork: log.fork.map(({ version, hash }) => ({ version, hash })),
    pauses: listPauses(peer),
    ...listDirectives(peer),
    ...describeRuns(peer),
    tally: init.tally,
    ...trafficStatusOf(peer, init.isUnreachable),
    locks: peer.locks.map(({ name, reason, until }) => ({ name, reason, until: new Date(until).toISOString() })),
    rosters: listRosters(peer),
    objects,
    ticket: ticketOf(peer),
    operators: init.operators ?? [],
    expiring: init.expiring ?? [],
    leaving: peer.leaving ?? null,
    neighbours: [...peer.neighbours.all()],
    joined: init.joined,
    peers: peer.knownRecords().map((record) => peerStatus(init, record, records)),
    relayed: init.relaying?.relayed ?? null,
    sent: { ...init.sent },
    bundles: init.bundles,
    calls: init.calls,
    answered: init.answered,
    served: (init.served ?? []).map((one) => ({
      ...one,
      p50Ms: quantileMs(one.durations, 0.5),
      p99Ms: quantileMs(one.durations, 0.99)
    })),
    guests: init.guests,
    separateData: init.separateData ?? [],
    sandbox: init.sandbox.bwrap === null ? 'none' : 'bwrap',
    unconfined: init.sandbox.bwrap === null ? { reason: init.sandbox.reason, fix: init.sandbox.fix } : null,
    problems: toSettings(init.problems),
    alarms: [...init.alarms]
  }
}

function ticketOf({ admission }: PeerQueries): Status['ticket'] {
  const { own } = admission
  if (own === undefined) return null
  return { number: own.number, expires: new Date(own.expires).toISOString(), isGood: admission.isGood(own) }
}

function rootStatus(peer: PeerQueries): RootStatus {
  const { roots, statements } = peer
  const { trust } = roots
  const { version, hash, expires } = trust.root
  const status = { version, hash, expires: new Date(expires).toISOString() }
  // Before the first rotation of the root, no entry or statement can have become invalid, and no key can have been replaced.
  if (version === 1) return { ...status, lapsed: [], replaced: [] }
  const chain = trust.roots.map(parsed)
  const lapsed = new Set([
    ...roots.lapsed(),
    ...peer.directivesInForce.flatMap((one) => (one.isLapsed ? one.hash : []))
  ])
  const signed = lapsed.size === 0 ? [] : signedIn(peer)
  const forgotten = signed.filter((item) => lapsed.has(item.hash) && !isLeftOut(chain, item))
  const replaced = trust.isPrivate ? replacedHolders(chain) : []
  return {
    ...status,
    lapsed: forgotten.map((item) => item.hash),
    replaced: replaced.filter((id) => statements.revokedUpTo(id) === 0)
  }
}

/** Caches parsed roots, because the status is requested often and roots never change. */
const parsed = memoize((root: TrustedRoot) => parseRoot(root.bytes))

type KindFields = Pick<LoggedUpgrade, 'application' | 'restores' | 'runsRevert' | 'fromServiceFile' | 'secretsFile'>

/**
 * Writes the kind of a version into the released fields of the status.
 * @param record the release record of the bundle. It is null if the bundle has none, and undefined if this peer lacks the bundle.
 */
function describeKind({ classes }: Manifest, record: string | null | undefined): KindFields {
  const application = findApplicationRole(classes)
  if (application === undefined) return {}
  const { kind, repeats, runsRevert } = decodeVersion(classes[0]!)
  const hasReleaseRecord = record === undefined ? undefined : record !== null
  const isDeployed = application === 'release' && isFromServiceFile(kind, hasReleaseRecord)
  const secretsFile = classes[0]!.needs?.files?.findLast(isManagedSecrets)
  return {
    application,
    ...(secretsFile && { secretsFile }),
    ...(kind === 'rollback' && { restores: repeats }),
    ...(kind === 'rollback' && runsRevert && { runsRevert }),
    ...(isDeployed && { fromServiceFile: true })
  }
}

function describeNeeds({ classes }: Manifest): Pick<LoggedUpgrade, 'needs'> {
  const needs = new Set(classes.flatMap((one) => listNeeds(one.needs)))
  return needs.size === 0 ? {} : { needs: [...needs] }
}

const apisIn = memoize(
  (schema: Schema) => new Map(listApplications(schema).flatMap((object) => [...listApis(schema.versions(object))]))
)

function describeApi({ log }: PeerQueries, { version }: Entry): Pick<LoggedUpgrade, 'api'> {
  const api = apisIn(log.schema).get(version) ?? 0
  return api === 0 ? {} : { api }
}

function hasOwnTurns({ log, statements }: PeerQueries, { version, hash }: Entry, object: string): boolean {
  const target = log.schema.at(object, version)
  if (target === undefined || statements.hastened(hash)) return false
  const isRolling = target.upgrade.schedule.constraints.some(({ kind }) => kind === 'rolling')
  return !isRolling && takesRollbackTurns(log.schema, object, target)
}

export function isAborted(peer: PeerQueries, entry: Entry): boolean {
  if (peer.log.schema.replaced.has(entry.hash)) return true
  return peer.statements.abort(entry.hash) !== undefined && !isAllRemoved(peer, entry)
}

function loggedUpgrade(peer: PeerQueries, entry: Entry, usage: Usage): LoggedUpgrade {
  const { log, statements } = peer
  const { version, hash, manifest } = entry
  const objectOf = (name: string): string => log.schema.find(name, version)?.object ?? name
  const objects = manifest.classes.map(({ to }) => objectOf(to))
  const isPending = usage.listBehind(objects, version - 1).length > 0
  return {
    version,
    hash,
    description: manifest.description,
    replaces: manifest.replaces ?? [],
    aborted: isAborted(peer, entry),
    ...(statements.abort(hash) !== undefined && { wasAborted: true as const }),
    retired: statements.retired(hash) !== undefined,
    ordered: listCommandsInEffect(statements, entry),
    servers: listServers(peer, entry),
    migrates: manifest.classes.filter(({ transform }) => transform !== null).map(({ to }) => objectOf(to)),
    ...(isPending && { schedules: schedulesOf(manifest) }),
    ...independenceOf(manifest),
    ...describeFirstHosts(manifest),
    ...(isPending && objects.some((object) => hasOwnTurns(peer, entry, object)) && { takesTurns: true as const }),
    ...describeRunOf(peer, entry),
    ...(declaresDatabase(entry) && { rehearsesDatabase: true }),
    ...describeApi(peer, entry),
    ...describeRelease(peer, entry),
    ...(objects.some((object) => peer.wasServed(object, version)) && { wasServed: true as const }),
    ...describeStanding(peer, entry, objects),
    ...describeSmokeTest(peer, entry),
    ...(objects.some((object) => peer.isCorrected(object, version)) && { corrected: true as const }),
    ...(isAvailable(peer, entry) && { available: true as const }),
    ...(isStored(peer, entry) && { stored: true as const }),
    rehearsed: manifest.rehearsed ?? [],
    evidence: version < log.head.version ? usage.of(objects, version) : null,
    classes: manifest.classes.map(({ to, interface: { calls } }) => ({
      name: to,
      object: objectOf(to),
      calls,
      ...(peer.removed.has(objectOf(to)) && { removed: true as const })
    }))
  }
}

/** Returns the fields that `upstart remove` reads. */
function describeRemovals(
  peer: PeerQueries,
  record: PeerRecord,
  { obeys, removing }: ReturnType<PeerQueries['annexOf']>
): Pick<PeerStatus, 'obeys' | 'misplaced' | 'removing'> {
  const kept = Object.keys(record.objects).filter((object) => !peer.removed.has(object))
  const misplaced = kept.filter((object) => isMisplaced(peer, object, record))
  return { ...(obeys && { obeys }), ...(misplaced.length > 0 && { misplaced }), ...(removing && { removing }) }
}

function isStored({ pieces }: PeerQueries, { manifest: { bundle } }: Entry): boolean {
  const [held, all] = pieces.pieceCounts(bundle.sha256)
  return all > 0 && held === all
}

const isAvailable = (peer: PeerQueries, entry: Entry): boolean =>
  isStored(peer, entry) ||
  [...peer.neighbours.all()].some((one) => peer.pieces.isSeeder(one, entry.manifest.bundle.sha256))

function listServers({ log }: PeerQueries, { version, manifest }: Entry): NonNullable<LoggedUpgrade['servers']> {
  return manifest.classes.flatMap((one) => {
    const { server, unit, downgradeTo = null } = decodeVersion(one)
    if (server === undefined) return []
    const { ports = [], finish = false, undo = null, beforeStop } = server
    const object = log.schema.find(one.to, version)?.object ?? one.to
    const optional = { ...(unit && { unit: unit.name }), ...(beforeStop && { beforeStop }) }
    return [{ object, ports, finish, undo, downgradeTo, ...optional }]
  })
}

function rollbackOf(entry: Entry, { peer, rollbackIn }: StatusInit): Pick<LoggedUpgrade, 'rollback'> {
  if (entry.version === 1) return { rollback: false }
  const hashed = ({ hash, manifest }: Entry) => ({ hash, content: manifest })
  const before = entry.manifest.replaces?.includes(entry.parent) ? peer.log.get(entry.parent) : undefined
  const rollback = canRollBack(hashed(entry), before && hashed(before), rollbackIn)
  return rollback === undefined ? {} : { rollback }
}

function listCommandsInEffect(
  statements: PeerQueries['statements'],
  { hash, manifest }: Entry
): NonNullable<LoggedUpgrade['ordered']> {
  const retired = statements.retired(hash)?.body
  const orders = {
    approve: statements.approved(hash),
    hasten: statements.hastened(hash),
    forget: statements.forgotten(hash),
    retire: retired?.what === 'retire' && !retired.callers,
    finish: manifest.classes.some((one) => decodeVersion(one).server?.finish) && statements.approved(finishTarget(hash))
  }
  return (Object.keys(orders) as (keyof typeof orders)[]).filter((what) => orders[what])
}

function listPauses(peer: PeerQueries): PauseStatus[] {
  const { log, statements } = peer
  const time = peer.timeAt(peer.now)
  const isTakenBack = ({ hash, manifest }: Entry): boolean =>
    peer.isTakenBack(log.schema.lineageOf(manifest.classes[0]?.to ?? '') ?? '', hash)
  // Ignore pauses of withdrawn, aborted or removed upgrades, because no peer starts those upgrades anyway.
  const isOpen = (entry: Entry): boolean =>
    !isTakenBack(entry) && abortOf(peer, entry) === undefined && !isAllRemoved(peer, entry)
  const paused = statements
    .listPausedEntries(time)
    .flatMap((hash) => log.get(hash) ?? [])
    .filter((entry) => log.at(entry.version) === entry && isOpen(entry))
    .sort((a, b) => a.version - b.version)
  const pauses = [null, ...paused, ...log.fork].flatMap((entry) => statements.pauses(entry?.hash ?? null, time))
  const waits = presentRecords(peer).flatMap(({ objects }) => Object.values(objects).map((one) => one.why?.statement))
  return [...new Set(pauses)].map(({ hash, keys, body, expires }) => ({
    hash,
    target: body.what === 'pause' ? body.target : null,
    of: body.what === 'pause' ? (body.of ?? null) : null,
    note: body.note,
    expires: new Date(expires).toISOString(),
    keys: [...keys],
    holds: waits.filter((statement) => statement === hash).length
  }))
}

/** @param own the up-to-date records of this peer's own objects */
function peerStatus(init: StatusInit, record: PeerRecord, own: VersionVector): PeerStatus {
  const { peer, failure, relaying } = init
  const { group, labels, addresses, head, objects } = record
  const self = record.peer === peer.id
  const isConnected = self || peer.neighbours.isConnected(record.peer)
  const annex = peer.lastAnnexOf(record.peer)
  const { duplicates, name, formerName, health, faults, finish, listeners = [], reportsAll } = annex
  const { takesTurns, repairsInTurn, takesAcceptances, turn, restarts, voting, architecture } = annex
  const { ports, appliesMinReady, backupAt, rebootNeed, recentTurns, boot } = annex
  const failed = isConnected ? findExpiry(peer, record) : failureOf(record, failure(record.peer))
  return {
    peer: record.peer,
    name: name ?? null,
    formerName: formerName ?? null,
    release: annex.release ?? null,
    self,
    left: hasLeft(record),
    leaving: !hasLeft(record) && isLeaving(record, peer.statements),
    excluded: peer.statements.excludedAnywhere(record.peer),
    connected: isConnected,
    via: relaying?.via[record.peer] ?? null,
    gone: peer.isGone(record),
    ...readPresence(init, record),
    ...(annex.mayBeOffMs !== undefined && { mayBeOffMs: annex.mayBeOffMs }),
    group,
    ticket: ticketNumberOf(peer, record),
    labels,
    addresses,
    duplicates: duplicates === undefined ? null : [...duplicates],
    unreached: failed === undefined ? null : { cause: failed.cause, text: failed.text },
    head,
    objects: self ? { ...own } : readableObjects(objects),
    waits: { ...annex.waits },
    ...findSkips(peer, record, self ? own : objects),
    ...describeOutdated(peer, self ? own : objects),
    health: { ...health },
    finish: { ...finish },
    lastBackupAt: backupAt === undefined ? null : new Date(backupAt * 1000).toISOString(),
    ...(architecture === undefined ? {} : { architecture }),
    ...(annex.node === undefined ? {} : { nodeVersion: annex.node }),
    ...(rebootNeed === undefined ? {} : { rebootNeed }),
    ...(annex.forcedStops && { forcedStops: annex.forcedStops }),
    ...workersIn(annex),
    ...(annex.frontPages && { frontPages: annex.frontPages }),
    ...listLacks(annex),
    ...readRehearsals(annex),
    ...(annex.migrations && { migrations: annex.migrations }),
    ...readEarlierStates(annex),
    traffic: peerTraffic(peer, record),
    faults: (faults ?? []).map((fault) => ({ ...fault, fix: '' })),
    ...(reportsAll === undefined ? {} : { listeners: [...listeners], reportsAll }),
    ...(appliesMinReady === undefined ? {} : { appliesMinReady }),
    incarnation: record.incarnation,
    ...(takesTurns === undefined ? {} : { takesTurns }),
    ...(repairsInTurn && { repairsInTurn }),
    ...(takesAcceptances && { takesAcceptances }),
    ...(annex.dropsDirectives === true && { dropsDirectives: true }),
    ...describeRemovals(peer, record, annex),
    ...(annex.startId && { startId: annex.startId }),
    ...(annex.oldCodeFailures && { oldCodeFailures: annex.oldCodeFailures }),
    ...readConditions(annex),
    ...(record.permit?.holding === true && { holdsPermit: true }),
    ...(voting && { voting }),
    ...(recentTurns && { recentTurns }),
    ...(annex.recentTasks && { recentTasks: annex.recentTasks }),
    ...(boot && { boot }),
    ...(annex.patch && { patch: annex.patch }),
    ...(annex.untriedPatches && { untriedPatches: annex.untriedPatches }),
    ...(turn === undefined ? {} : { turn }),
    ...(restarts === undefined ? {} : { restarts }),
    ...(ports === undefined ? {} : { ports: [...ports] })
  }
}

const listLacks = ({ isUnconfined, lacksPostgres }: ReturnType<PeerQueries['annexOf']>) => ({
  ...(isUnconfined && { isUnconfined }),
  ...(lacksPostgres && { lacksPostgres })
})

const isMissedByCore = (peer: PeerQueries, other: string): boolean =>
  peer.isRemembered(other) || peer.neighbours.isUnreachable(other)

function readPresence(
  { peer, isUnreachable }: StatusInit,
  record: PeerRecord
): Pick<PeerStatus, 'missed' | 'lastSeenAt' | 'remembered'> {
  const isExpected = record.peer !== peer.id && !peer.isGone(record)
  const missed = isExpected && (isUnreachable?.(record.peer) ?? isMissedByCore(peer, record.peer))
  return {
    missed,
    ...(missed && { lastSeenAt: new Date(peer.lastSeenAt(record.peer)).toISOString() }),
    ...(peer.isRemembered(record.peer) && { remembered: true })
  }
}

function findSkips(peer: PeerQueries, record: PeerRecord, objects: PeerRecord['objects']): Pick<PeerStatus, 'skips'> {
  const { schema } = peer.log
  const skips = Object.entries(objects).flatMap(([object, { version, entry, highest, target }]) => {
    const held = schema.at(object, version)?.entry.hash
    if (held?.startsWith(entry) !== true || highest > version) return []
    const subject = { peer: record.peer, labels: record.labels }
    const stops = listNextStops(peer, object, { version, entry: held }, subject, peer.timeAt(peer.now))
    const passed = schema
      .versions(object)
      .filter((one) => one.version > version && one.version < (stops.at(-1)?.version ?? 0))
    // A host may take an earlier release on its way (L48, L50).
    const isStop = (one: LineageVersion): boolean => stops.includes(one) || one.version === target
    const skipped = passed.filter((one) => !isStop(one) && !peer.isTakenBack(object, one.entry.hash))
    return skipped.length === 0 ? [] : [[object, skipped.map((one) => one.version)] as const]
  })
  return skips.length === 0 ? {} : { skips: Object.fromEntries(skips) }
}

function ticketNumberOf({ roots }: PeerQueries, { ticket }: PeerRecord): number | null {
  const opened = ticket === undefined ? undefined : attempt(() => roots.trust.openTicket(ticket))
  return opened === undefined || opened instanceof Refusal ? null : opened.number
}

/** A peer whose ticket has expired is connected, but takes no part in the fleet. */
function findExpiry({ admission }: PeerQueries, { peer }: PeerRecord): Unreached | undefined {
  const expiry = admission.expiryOf(peer)
  if (expiry === undefined) return undefined
  return { cause: 'expired-ticket', text: `its ticket expired at ${new Date(expiry).toISOString()}` }
}

/** A peer without an address is never dialled, so it has no recorded failure. A failure is synthesized for it instead. */
const failureOf = (record: PeerRecord, failure: FailedAddress | undefined): FailedAddress | undefined =>
  record.addresses.length === 0 && !hasLeft(record) ? mostTelling([]) : failure

/** Returns up-to-date records of this peer's objects. The reasons in its signed record may contain older figures. */
function ownObjects(peer: PeerQueries): Record<string, ObjectRecord> {
  const objects: Record<string, ObjectRecord> = {}
  for (const [name, object] of peer.objects) {
    const since = peer.versionVector[name]?.since
    objects[name] = { ...object.record(), ...(since === undefined ? {} : { since }) }
  }
  return readableObjects(objects)
}

// ---- What still uses a version

const MAX_BEHIND = 8

type Caller = VersionUsage['callers'][number]

const presentRecords = (peer: PeerQueries): PeerRecord[] => peer.records().filter((record) => !peer.isGone(record))

/** What uses the versions of the upgrade log at one moment. It reads the records once, because a status covers every version. */
export class Usage {
  readonly #peer: PeerQueries
  readonly #records: readonly PeerRecord[]
  readonly #callers: Caller[]
  readonly #lastCalls = new Map<string, (version: number) => number>()

  constructor(peer: PeerQueries) {
    this.#peer = peer
    this.#records = presentRecords(peer)
    this.#callers = listCallers(peer, this.#records)
  }

  /** Returns what uses this version of the objects, or an older one. */
  of(objects: readonly string[], version: number): VersionUsage {
    const { schema } = this.#peer.log
    const lastCallOf = (object: string): number =>
      this.#lastCalls.getOrInsertComputed(object, () => readLastCalls(this.#peer, object))(version)
    const lastCall = Math.max(0, ...objects.map(lastCallOf))
    const isCovered = (name: string, at: number): boolean =>
      at <= version && objects.includes(schema.lineageOf(name) ?? '')
    const isRetiredAlong = (one: Caller): boolean => one.serves !== undefined && isCovered(one.class, one.serves)
    return {
      behind: this.listBehind(objects, version),
      callers: this.#callers.filter((one) => isCovered(one.calls, one.at) && !isRetiredAlong(one)),
      lastCall: lastCall === 0 ? null : new Date(lastCall).toISOString()
    }
  }

  /** Lists the peers that run this version or an older one. The view always includes the peers that are furthest behind. */
  listBehind(objects: readonly string[], version: number): VersionUsage['behind'] {
    const { view, removed } = this.#peer
    const found = this.#records.flatMap((record) =>
      objects.flatMap((object) => {
        const runs = record.objects[object]?.version ?? 0
        if (runs === 0 || runs > version || removed.has(object)) return []
        const heardAt = new Date(view.lastSeenAt(record.peer)).toISOString()
        return [{ peer: record.peer, object, version: runs, heardAt }]
      })
    )
    return found.sort((a, b) => a.version - b.version).slice(0, MAX_BEHIND)
  }
}

/**
 * Lists the calls that running code may make. That is each class from its oldest running version on, the future adapters that
 * some peer still needs, and the past adapters of all versions that are not retired.
 */
function listCallers({ log, removed, statements }: PeerQueries, records: readonly PeerRecord[]): Caller[] {
  const found: Caller[] = []
  for (const [object, versions] of log.schema.lineages) {
    if (removed.has(object)) continue
    const runs = (record: PeerRecord) => record.objects[object]?.version ?? 0
    const oldest = Math.min(...records.map(runs).filter((one) => one > 0))
    if (!Number.isFinite(oldest)) continue
    const retired = versions.findLast(({ entry }) => statements.retired(entry.hash) !== undefined)?.version ?? 0
    const served = new Set(log.schema.past(object, oldest))
    for (const [index, { className, version, upgrade }] of versions.entries()) {
      const add = (declared: Interface, adapter: Pick<Caller, 'serves'> = {}): void => {
        for (const [calls, at] of Object.entries(declared.calls)) {
          const peer = records.find((record) => runs(record) === version)?.peer ?? null
          found.push({ class: className, version, peer, calls, at, ...adapter })
        }
      }
      const { past, future } = upgrade
      const serves = versions[index - 1]?.version ?? 0
      if (version >= oldest) add(upgrade.interface)
      if (version > oldest && future !== null) add(future.interface)
      if (past === null || past === 'subtype' || serves <= retired) continue
      if (version > oldest || served.has(serves)) add(past.interface, { serves })
    }
  }
  return found
}
