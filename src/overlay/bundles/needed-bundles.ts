/**
 * Computes the bundles that a peer needs for itself (SPEC B1). The peer needs the bundles of the versions that it runs or will
 * install, and those that hold some of their files. It also needs the bundles with the simulation objects that it hosts or may need for its own calls. A `subtype` link has no
 * code, so it needs no bundle.
 *
 * No bundle is kept for clients outside the fleet. Such a client can call an old version only while the called peer hosts the
 * simulation object for that version.
 */

import { memoize, setBounded } from '../../caches.ts'
import { formatSome } from '../../format.ts'
import { formatCommand, upstart } from '../../remedy.ts'
import { formatTime } from '../../schedule/duration.ts'
import type { Reason } from '../../schedule/verdict.ts'
import { listSharedEntries } from '../../upgrade/application/shared-code.ts'
import { listStops } from '../../upgrade/application/skipping.ts'
import { listApplications } from '../../upgrade/application/standing-releases.ts'
import type { UpgradeLog } from '../../upgrade/log.ts'
import { type ClassUpgrade, type Entry, MAX_REPLACED } from '../../upgrade/manifest.ts'
import { missingFunctions, missingPermissions, NETWORK, OUTSIDE_NETWORK } from '../../upgrade/permissions.ts'
import { decodeVersion } from '../../upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../upgrade/version-schema.ts'
import type { ObjectState } from '../protocol/lifecycle.ts'
import type { ObjectView, PeerContext } from '../protocol/peer-context.ts'
import { CLEARED } from '../protocol/release-facts.ts'
import type { BundleTransfer } from './transfer.ts'

/** The upgrade log, and the objects that have been removed. A removed service needs no bundle (SPEC L30). */
type Logged = Pick<PeerContext, 'log' | 'removed'>
type NeedingObject = Pick<ObjectView, 'state' | 'pastOf'>

/** The base priorities for the upgrade in progress, for most other bundles, and for the code of a rollback. Lower values are fetched first. */
const CURRENT_UPGRADE = 0
const OTHERS = 1_000_000
const ROLLBACK = 1_500_000
const NONE: readonly LineageVersion[] = []

/** Returns the version that an object is upgrading to, or 0 if there is none or the upgrade is already committed. */
export function pendingVersion({ current, phase }: ObjectState): number {
  // Compare entries, because a version on another branch of a fork may have the same number.
  return 'entry' in phase && phase.entry !== current?.entry ? phase.target : 0
}

/** Whether the upgrade after a version is needed in order to serve that version. */
type PastRule = (upgrade: ClassUpgrade) => boolean

const hasPastCode: PastRule = ({ past }) => past !== null && past !== 'subtype'

/** Whether every class of an entry belongs to a removed service. */
export function isAllRemoved({ log, removed }: Logged, entry: Entry): boolean {
  if (removed.size === 0) return false
  const schema = log.schemaOf(entry.hash)
  return entry.manifest.classes.every(({ to }) => removed.has(schema.find(to, entry.version)?.object ?? ''))
}

/**
 * Returns the removed services whose code is of no use any more. The replacement of a version has to replace all later entries, and
 * to contain their classes (SPEC R2). It therefore needs the code of a removed service that was upgraded after that version.
 */
export function listObsolete(logged: Logged): ReadonlySet<string> {
  const { log, removed } = logged
  if (removed.size === 0) return removed
  if (log.fork.length > 0) return new Set()
  const oldestReplaceable = log.chain.slice(-MAX_REPLACED).find((entry) => !isAllRemoved(logged, entry))
  if (oldestReplaceable === undefined) return removed
  return new Set([...removed].filter((object) => log.schema.next(object, oldestReplaceable.version - 1) === undefined))
}

/** Returns the newest entry that has a service which has not been removed, and the entries that it refers to. */
export function listNewestCode(logged: Logged, withRollback = true): Entry[] {
  const { log } = logged
  const newest = log.chain.findLast((entry) => !isAllRemoved(logged, entry))
  if (newest === undefined) return []
  const shared = newest.manifest.classes.flatMap((upgrade) => listSharedEntries(upgrade, withRollback))
  return [newest, ...shared.flatMap((hash) => log.get(hash) ?? [])]
}

/** How many releases with `migrateOnce` can wait behind the newest served one, and keep their code. */
const MAX_QUEUED = 64

/**
 * Returns the code that hosts may need although two later releases exist. That is each application's current release, its last two
 * served ones, and the later ones that a migration does not let hosts skip (L50).
 */
export function listServedCode({ log, annex }: Pick<PeerContext, 'log' | 'annex'>): Entry[] {
  const { schema } = log
  const hasRun = (one: LineageVersion | undefined): boolean => decodeVersion(one?.upgrade)?.runHost !== undefined
  return listApplications(schema).flatMap((object) => {
    const facts = (annex.releases ?? []).filter(([version]) => schema.at(object, version)).sort((a, b) => b[0] - a[0])
    const current = facts.find(([, , stage]) => stage === CLEARED)
    const served = facts
      .filter((fact, at) => at < 2 || fact === current)
      .map(([version]) => schema.at(object, version)!)
    const later = schema
      .versions(object)
      .slice(-MAX_QUEUED)
      .filter(({ version }) => version > (facts[0]?.[0] ?? 0))
    const queued = later.filter((one, at) => hasRun(one) || hasRun(later[at + 1]))
    return [...served, ...queued].flatMap((one) => listWholeCode(log, object, one))
  })
}

/** Returns the entries whose bundles hold the files of some releases, in the order of those releases. */
export const listCodeOf = (log: UpgradeLog, object: string, versions: readonly number[]): Entry[] =>
  versions
    .flatMap((version) => [...listShared(log.schema, object, version), log.schema.at(object, version)!])
    .map(({ entry }) => entry)

/** Returns the priority of each needed bundle. Within each base priority, the oldest version is fetched first. */
export function neededBundles(
  logged: Logged & Partial<Pick<PeerContext, 'runCode' | 'gatewayTypes'>>,
  objects: Iterable<NeedingObject>
): Map<string, number> {
  const { log, removed } = logged
  const needed = new Map<string, number>()
  const add = (entry: Entry | undefined, base: number): void => {
    if (entry === undefined) return
    const { sha256 } = entry.manifest.bundle
    needed.set(sha256, Math.min(needed.get(sha256) ?? Number.POSITIVE_INFINITY, base + entry.version))
  }
  for (const entry of logged.runCode ?? []) add(entry, CURRENT_UPGRADE)
  for (const entry of logged.gatewayTypes ?? []) add(entry, OTHERS)
  // New peers install the newest version, so every peer stores it for them.
  for (const entry of listNewestCode(logged, false)) add(entry, OTHERS)
  for (const entry of listNewestCode(logged)) add(entry, ROLLBACK)
  for (const object of objects) {
    const { current, futures, simulated, handedOver } = object.state
    const lineage = object.state.object
    const target = log.schema.at(lineage, pendingVersion(object.state))
    if (target !== undefined) for (const one of upgradePath(object, target, log)) add(one.entry, CURRENT_UPGRADE)
    const newest = log.schema.versions(lineage).at(-1)
    if (newest !== undefined) for (const one of upgradePath(object, newest, log)) add(one.entry, OTHERS)
    if (newest !== undefined) for (const one of listRollbackCode(log, lineage, newest)) add(one.entry, ROLLBACK)
    if (current === null) continue
    add(log.get(current.entry), OTHERS)
    if (newest !== undefined) add(findRollbackSource(log, lineage, newest), OTHERS)
    // The `afterAbort` hook is in the bundle of the version that was not installed.
    if (handedOver !== undefined) add(log.get(handedOver.entry), OTHERS)
    for (const version of futures) add(log.get(simulated?.[version] ?? ''), OTHERS)
    const schema = log.schemaOf(current.entry)
    for (const one of listShared(schema, lineage, current.version)) add(one.entry, OTHERS)
    const past = bringingPast(schema.versions(lineage), object.pastOf(current.version), hasPastCode)
    for (const one of past) add(one.entry, OTHERS)
    for (const { className, version } of callsOf(schema.at(lineage, current.version))) {
      const callee = log.schema.lineageOf(className) ?? ''
      if (!removed.has(callee))
        for (const one of listCalleeCode(log.schema.versions(callee), version)) add(one.entry, OTHERS)
    }
  }
  return needed
}

/** Returns the versions of a called class that have an adapter for its caller, and the newest one, which says how calls are routed. */
const listCalleeCode = (versions: readonly LineageVersion[], called: number): LineageVersion[] =>
  versions.filter(
    (one) => one.version === called || one === versions.at(-1) || (one.version > called && hasPastCode(one.upgrade))
  )

/**
 * Returns the earlier upgrade that belongs to a rollback. A correction without a migration inherits the rollback of the version that
 * it replaces. The rollback of a release restores a version that late peers install first, and whose record `deploy` reads.
 */
function findRollbackSource(log: UpgradeLog, lineage: string, newest: LineageVersion): Entry | undefined {
  const { upgrade, entry } = newest
  if (upgrade.transform === null && upgrade.past !== null && entry.manifest.replaces?.includes(entry.parent) === true)
    return log.get(entry.parent)
  let origin = newest
  while (decodeVersion(origin.upgrade).kind === 'rollback') {
    const restored = log.schema.at(lineage, decodeVersion(origin.upgrade).repeats ?? 0)
    if (restored === undefined || restored.version >= origin.version) break
    origin = restored
  }
  return origin.entry
}

/**
 * Returns the upgrades whose code an object needs to reach `target`: the upgrade for each step that it does not skip, and the
 * upgrades that contain the past simulation objects that the object will serve. A node on another branch of a fork goes directly
 * to `target` (SPEC R3), so it needs all past simulation objects.
 */
export function upgradePath(object: NeedingObject, target: LineageVersion, log: UpgradeLog): readonly LineageVersion[] {
  const paths = knownPaths(log.schema).getOrInsertComputed(target, () => new Map())
  const start = object.state.current?.entry
  const served = object.pastOf(target.version)
  const known = paths.get(start)
  if (known?.served.length === served.length && served.every((one, at) => one === known.served[at])) return known.path
  const path = findPath(object.state, served, target, log)
  setBounded(paths, start, { served, path }, MAX_STARTS)
  return path
}

interface KnownPath {
  served: readonly number[]
  path: readonly LineageVersion[]
}

const MAX_STARTS = 4
/** The paths by their target, and by the entry from which they start. A waiting object needs its path in every step. */
const knownPaths = memoize((_: Schema) => new Map<LineageVersion, Map<string | undefined, KnownPath>>())

function findPath(
  state: ObjectState,
  served: readonly number[],
  target: LineageVersion,
  log: UpgradeLog
): LineageVersion[] {
  const { schema } = log
  const { current, object: lineage } = state
  const versions = schema.versions(lineage)
  const stops = current === null ? NONE : listStops(schema, lineage, current, target.version)
  const past = bringingPast(versions, served, hasPastCode)
  const needed = stops.concat(past, listShared(schema, lineage, target.version))
  for (const { version } of stops) needed.push(...listShared(schema, lineage, version))
  return versions.filter((one) => one.version === target.version || needed.includes(one))
}

const selectVersions = (schema: Schema, lineage: string, hashes: readonly string[] = []): readonly LineageVersion[] =>
  hashes.length === 0 ? NONE : schema.versions(lineage).filter(({ entry }) => hashes.includes(entry.hash))

/** Returns the earlier versions whose bundles hold the files of a version. */
const listShared = (schema: Schema, lineage: string, version: number): readonly LineageVersion[] =>
  selectVersions(schema, lineage, decodeVersion(schema.at(lineage, version)?.upgrade)?.sharedCode.files)

/**
 * Returns the earlier versions whose bundles hold the files of a version's rollback. An installation does not wait for them, because
 * a small fix would otherwise wait for the large release that it repairs. A rollback that is sent has them as its own files.
 */
export const listRollbackCode = (log: UpgradeLog, lineage: string, one: LineageVersion): readonly LineageVersion[] =>
  log.schema.versions(lineage).at(-1)?.entry === one.entry
    ? selectVersions(log.schema, lineage, decodeVersion(one.upgrade).sharedCode.rollback)
    : NONE

/** Returns the entries whose bundles hold a version and its rollback. */
export const listWholeCode = (log: UpgradeLog, lineage: string, one: LineageVersion): Entry[] =>
  [one, ...listShared(log.schema, lineage, one.version), ...listRollbackCode(log, lineage, one)].map(
    ({ entry }) => entry
  )

/**
 * Returns the upgrades that contain the past simulation objects for these versions. The simulation object for a version is in
 * the upgrade that follows that version.
 */
function bringingPast(
  versions: readonly LineageVersion[],
  past: readonly number[],
  isNeeded: PastRule
): readonly LineageVersion[] {
  if (past.length === 0) return NONE
  const bringing: LineageVersion[] = []
  let next = 0
  // Both lists are in ascending order.
  for (const version of past) {
    while (next < versions.length && versions[next]!.version <= version) next += 1
    if (next < versions.length && isNeeded(versions[next]!.upgrade)) bringing.push(versions[next]!)
  }
  return bringing
}

/** Returns the first version on the way to `target` whose bundle is not unpacked yet. */
export const findUnready = (
  object: NeedingObject,
  target: LineageVersion,
  { log, pieces }: { log: UpgradeLog; pieces: BundleTransfer }
): LineageVersion | undefined =>
  upgradePath(object, target, log).find(({ entry }) => !pieces.isReady(entry.manifest.bundle.sha256))

/** Returns why an upgrade to `target` is waiting for a bundle, or undefined if all its bundles are unpacked. */
export function missingBundle(
  object: NeedingObject,
  target: LineageVersion,
  host: { log: UpgradeLog; pieces: BundleTransfer }
): string | undefined {
  const unready = findUnready(object, target, host)
  if (unready === undefined) return undefined
  const { pieces } = host
  const { version, entry } = unready
  const { sha256 } = entry.manifest.bundle
  const [held, all] = pieces.pieceCounts(sha256)
  const trouble = pieces.isDiskFull(sha256) ? '; its disk is full: free up space, or raise --bundle-quota' : ''
  const sentAt = pieces.sendsAt(version)
  const hours = sentAt === undefined ? '' : `; upload hours begin at ${formatTime(sentAt)}`
  return `fetches the bundle of version ${version}: ${held} of ${all} pieces${trouble}${hours}`
}

/** Returns why this peer may not run an upgrade's code, or undefined if its operator grants all required permissions (SPEC H11). */
function refusedPermission(target: LineageVersion, allowed: readonly string[] | undefined): string | undefined {
  const { needs } = target.upgrade
  if (needs === undefined || allowed === undefined) return undefined
  if (decodeVersion(target.upgrade).server !== undefined && allowed.includes(OUTSIDE_NETWORK))
    return `version ${target.version} is a server and needs the network of the host, which this peer does not allow; replace "${OUTSIDE_NETWORK}" with "${NETWORK}" in the peer's --allow`
  const refused = missingPermissions(needs, allowed)
  if (refused.length === 0) return undefined
  const what = refused.map((one) => (one === NETWORK ? 'the network' : one)).join(', ')
  const grant = upstart`host set HOST ${refused.map((one) => `allow+=${one}`)}`
  const flags = refused.map((one) => `--allow ${one}`).join(' ')
  return `version ${target.version} needs ${what}, which this peer does not allow; run "${formatCommand(grant)}", or restart the peer with ${flags}`
}

function describeMissingFunctions(
  { version, upgrade }: LineageVersion,
  provided: PeerContext['provided']
): string | undefined {
  const missing = missingFunctions(upgrade.needs, provided)
  if (missing.length === 0) return undefined
  const what = `${missing.length === 1 ? 'the function' : 'the functions'} ${formatSome(missing)}`
  return `version ${version} needs ${what}, which this peer's program has not provided; update the program, or exclude the peer with "hosts" if it is a daemon`
}

/** Returns what the operator of this host has to provide before it can run a version (SPEC H9, H11, V22, Y70). */
export function findUnmetNeed(
  target: LineageVersion,
  { allowed, lacks, provided, sandboxFault }: Pick<PeerContext, 'allowed' | 'lacks' | 'provided' | 'sandboxFault'>
): Reason | undefined {
  if (sandboxFault !== undefined) return { kind: 'provision', sentence: sandboxFault }
  const refused = refusedPermission(target, allowed)
  if (refused !== undefined) return { kind: 'allow', sentence: refused }
  const lack = lacks?.[target.entry.hash] ?? describeMissingFunctions(target, provided)
  return lack === undefined ? undefined : { kind: 'provision', sentence: lack }
}

function callsOf(one: LineageVersion | undefined): { className: string; version: number }[] {
  const found: { className: string; version: number }[] = []
  if (one === undefined) return found
  const { past, future, interface: own } = one.upgrade
  const add = ({ calls }: typeof own): void => {
    for (const className in calls) found.push({ className, version: calls[className]! })
  }
  add(own)
  for (const so of [past, future]) if (so !== null && so !== 'subtype') add(so.interface)
  return found
}
