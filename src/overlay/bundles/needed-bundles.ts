/**
 * Computes the bundles that a peer needs for itself (SPEC B1). The peer needs the bundles of the versions that it runs or will
 * upgrade through. It also needs the bundles with the simulation objects that it hosts or may need for its own calls.
 *
 * No bundle is kept for clients outside the fleet. Such a client can call an old version only while the called peer hosts the
 * simulation object for that version.
 */
import { PHRASES } from '../../earlier-releases.ts'
import { formatTime } from '../../schedule/duration.ts'
import type { UpgradeLog } from '../../upgrade/log.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import { missingPermissions, NETWORK, OUTSIDE_NETWORK } from '../../upgrade/permissions.ts'
import { findServer } from '../../upgrade/server.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import type { ObjectState } from '../protocol/lifecycle.ts'
import type { ObjectView } from '../protocol/peer-context.ts'
import type { PieceTransfer } from './transfer.ts'

type NeedingObject = Pick<ObjectView, 'state' | 'pastOf'>

/** The base priorities for the upgrade in progress and for all other bundles. Lower values are fetched first. */
const [CURRENT_UPGRADE, OTHERS] = [0, 1_000_000]
const NONE: readonly LineageVersion[] = []

/** Returns the version that an object is upgrading to, or 0 if there is none or the upgrade is already committed. */
export function pendingVersion({ current, phase }: ObjectState): number {
  // Compare entries, because a version on another branch of a fork may have the same number.
  return 'entry' in phase && phase.entry !== current?.entry ? phase.target : 0
}

/** Returns the priority of each needed bundle. Within each base priority, the oldest version is fetched first. */
export function neededBundles(log: UpgradeLog, objects: Iterable<NeedingObject>): Map<string, number> {
  const needed = new Map<string, number>()
  const add = (entry: Entry | undefined, base: number): void => {
    if (entry === undefined) return
    const { sha256 } = entry.manifest.bundle
    needed.set(sha256, Math.min(needed.get(sha256) ?? Number.POSITIVE_INFINITY, base + entry.version))
  }
  // New peers install the newest version, so every peer stores it for them.
  add(log.chain.at(-1), OTHERS)
  for (const object of objects) {
    const { current, futures, simulated, handedOver } = object.state
    const lineage = object.state.object
    const target = log.schema.at(lineage, pendingVersion(object.state))
    if (target !== undefined) for (const one of upgradePath(object, target, log)) add(one.entry, CURRENT_UPGRADE)
    const newest = log.schema.versions(lineage).at(-1)
    if (newest !== undefined) for (const one of upgradePath(object, newest, log)) add(one.entry, OTHERS)
    if (current === null) continue
    add(log.get(current.entry), OTHERS)
    // The `afterAbort` hook is in the bundle of the version that was not installed.
    if (handedOver !== undefined) add(log.get(handedOver.entry), OTHERS)
    for (const version of futures) add(log.get(simulated?.[version] ?? ''), OTHERS)
    const schema = log.schemaOf(current.entry)
    for (const one of bringingPast(schema.versions(lineage), object.pastOf(current.version))) add(one.entry, OTHERS)
    for (const { className, version } of callsOf(schema.at(lineage, current.version)))
      for (const one of log.schema.versions(log.schema.lineageOf(className) ?? ''))
        if (one.version >= version) add(one.entry, OTHERS)
  }
  return needed
}

/**
 * Returns the upgrades whose code an object needs to reach `target`: the upgrade for each step, and the upgrades that contain
 * the past simulation objects that the object will serve. A replaced upgrade is skipped unless it contains one of these
 * simulation objects. A node on another branch of a fork goes directly to `target` (SPEC R3), so it needs all past simulation
 * objects.
 */
export function upgradePath(object: NeedingObject, target: LineageVersion, log: UpgradeLog): LineageVersion[] {
  const { schema } = log
  const { current } = object.state
  const versions = schema.versions(object.state.object)
  const needed = bringingPast(versions, object.pastOf(target.version))
  const path: LineageVersion[] = []
  for (const one of versions) {
    if (one.version > target.version) break
    const isStep = current !== null && one.version > current.version && !schema.replaced.has(one.entry.hash)
    if (one.version === target.version || isStep || needed.includes(one)) path.push(one)
  }
  return path
}

/**
 * Returns the upgrades that contain the past simulation objects for these versions. The simulation object for a version is in
 * the upgrade that follows that version.
 */
function bringingPast(versions: readonly LineageVersion[], past: readonly number[]): readonly LineageVersion[] {
  if (past.length === 0) return NONE
  const bringing: LineageVersion[] = []
  let next = 0
  // Both lists are in ascending order.
  for (const version of past) {
    while (next < versions.length && versions[next]!.version <= version) next += 1
    if (next < versions.length) bringing.push(versions[next]!)
  }
  return bringing
}

/** Returns why an upgrade to `target` is waiting for a bundle, or undefined if all its bundles are unpacked. */
export function missingBundle(
  object: NeedingObject,
  target: LineageVersion,
  { log, pieces }: { log: UpgradeLog; pieces: PieceTransfer }
): string | undefined {
  for (const { version, entry } of upgradePath(object, target, log)) {
    const { sha256 } = entry.manifest.bundle
    if (pieces.isReady(sha256)) continue
    const [held, all] = pieces.pieceCounts(sha256)
    const trouble = pieces.isDiskFull(sha256) ? '; its disk is full: free up space, or raise --bundle-quota' : ''
    const sentAt = pieces.sendsAt(version)
    const hours = sentAt === undefined ? '' : `; upload hours begin at ${formatTime(sentAt)}`
    return `fetches the bundle of version ${version}: ${held} of ${all} pieces${trouble}${hours}`
  }
  return undefined
}

/** Returns why this peer may not run an upgrade's code, or undefined if its operator grants all required permissions (SPEC H11). */
export function refusedPermission(target: LineageVersion, allowed: readonly string[] | undefined): string | undefined {
  const { needs } = target.upgrade
  if (needs === undefined || allowed === undefined) return undefined
  if (findServer(target.upgrade) !== undefined && allowed.includes(OUTSIDE_NETWORK))
    return `version ${target.version} is a server and needs the network of the host${PHRASES.notAllowed}; replace "${OUTSIDE_NETWORK}" with "${NETWORK}" in the peer's --allow`
  const refused = missingPermissions(needs, allowed)
  if (refused.length === 0) return undefined
  const what = refused.map((one) => (one === NETWORK ? 'the network' : one)).join(', ')
  const flags = refused.map((one) => `--allow ${one}`).join(' ')
  return `version ${target.version} needs ${what}${PHRASES.notAllowed}; add the permission to "allow" in the peer's configuration file, or restart the peer with ${flags}`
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
