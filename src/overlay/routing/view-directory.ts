/** Looks up which peers host a class and which versions they serve, using the records that this peer holds. */
import { Refusal } from '../../errors.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import type { CallTarget, GroupMember } from '../../versions/author-api.ts'
import { hasDeclined } from '../../wait-kinds.ts'
import type { PeerQueries } from '../peer-queries.ts'
import { hasLeft, type PeerRecord } from '../protocol/record.ts'
import { absence, type Candidate, type Directory, type KnownClass } from './directory.ts'

export const viewDirectory = (peer: PeerQueries): Directory => ({
  candidates: (className, version, to) => candidates(peer, className, version, to),
  peersNamed: (name) => peersNamed(peer, name),
  roster: (group, number) => peer.statements.roster(group, number),
  absence: (className, version) => absenceOf(peer, className, version),
  isNonHost: (className, version, id) => isNonHost(peer, className, version, id),
  isRemoved: (className, version) => isRemoved(peer, className, version)
})

/** Returns the peers that match `to` and host the class, including this peer. A version counts as served if a call would start it. */
export function candidates(peer: PeerQueries, className: string, version: number, to: CallTarget['to']): Candidate[] {
  const { schema } = peer.log
  const object = peer.resolve(className, version)?.object ?? schema.lineageOf(className)
  if (object === undefined) return []
  const own = pendingLocalCandidate(peer, object, to)
  if (own !== undefined) return [own]
  const found: Candidate[] = []
  for (const { record } of peer.view.all()) {
    if (typeof to === 'object' && 'peer' in to && to.peer !== record.peer) continue
    if (typeof to === 'object' && 'group' in to && to.group !== record.group) continue
    if (hasLeft(record) || (to === undefined && peer.statements.excludedAnywhere(record.peer))) continue
    // Use this peer's live state, because the view only has the record that was last published.
    const hosted = (record.peer === peer.id ? peer.versionVector : record.objects)[object]
    if (hosted === undefined || hosted.version === 0) continue
    const next = schema.next(object, hosted.version)
    const highest = Math.max(hosted.highest, next !== undefined && next.upgrade.future !== null ? next.version : 0)
    found.push({
      peer: record.peer,
      addresses: [...peer.dialAddresses(record.peer)],
      // After the commit, the object starts serving the queued calls before the core learns that the object is serving.
      serving: hosted.serving || hosted.phase === 'activating',
      serves: [hosted.lowest, highest]
    })
  }
  return found
}

/** Returns the records of the members that have installed an object. */
export function findHosts(peer: PeerQueries, object: string): PeerRecord[] {
  const hasInstalled = (record: PeerRecord): boolean =>
    ((record.peer === peer.id ? peer.versionVector : record.objects)[object]?.version ?? 0) > 0
  return peer.view
    .all()
    .map(({ record }) => record)
    .filter((record) => hasInstalled(record) && !hasLeft(record) && !peer.statements.excludedAnywhere(record.peer))
}

/** Returns the known peers that have installed a class, in the order of their ids, so that all callers get the same list. */
export function listHosts(
  peer: PeerQueries,
  className: string,
  version: number,
  reachable: (peer: string) => boolean
): GroupMember[] {
  const object = peer.resolve(className, version)?.object ?? peer.log.schema.lineageOf(className)
  if (object === undefined) return []
  return findHosts(peer, object)
    .map((record) => record.peer)
    .sort()
    .map((id) => ({ peer: id, self: id === peer.id, reachable: id === peer.id || reachable(id) }))
}

/** Whether the record of a peer shows that it neither hosts a class nor is going to. */
function isNonHost(peer: PeerQueries, className: string, version: number, id: string): boolean {
  const found = versionsOf(peer, className, version)
  // A peer that is starting has no record yet, and has not loaded its objects.
  const published = peer.view.get(id)
  if (found === undefined || published === undefined) return false
  const record = id === peer.id ? { head: peer.log.head, objects: peer.versionVector } : published
  return hasDeclined(record, found.object, found.versions.at(-1)!.version)
}

/** Returns the members that have a name. A reinstalled host keeps its name, so peers that are no longer members do not count. */
export const peersNamed = (peer: PeerQueries, name: string): string[] =>
  peer.view
    .all()
    .filter(({ record }) => peer.annexOf(record.peer).name === name)
    .filter(({ record }) => !hasLeft(record) && !peer.statements.excludedAnywhere(record.peer))
    .map(({ record }) => record.peer)

/**
 * Returns this peer as the only candidate in two cases: the peer is going to host the object but has no state for it yet, or
 * the state is being returned to a service. In both cases, calls wait on this peer. Each peer may have its own state, so writes
 * that were sent elsewhere would be missing on this peer.
 */
function pendingLocalCandidate(peer: PeerQueries, object: string, to: CallTarget['to']): Candidate | undefined {
  const isAddressed = typeof to !== 'object' || ('peer' in to && to.peer === peer.id)
  const hosted = peer.objects.get(object)
  const isReturned = peer.adoptions.get(object)?.step === 'returned'
  const isToCome = hosted !== undefined && hosted.state.current === null && !hosted.isElsewhere
  if (!isAddressed || (!isToCome && !isReturned)) return undefined
  return { peer: peer.id, addresses: [], serving: false, serves: [0, 0] }
}

/**
 * Returns true if another member of this peer's group serves the object. Reachability is checked, since dead members keep their
 * records.
 */
export function isServedElsewhere(peer: PeerQueries, object: string, reachable: (peer: string) => boolean): boolean {
  const group = peer.view.get(peer.id)?.group
  if (group === undefined || group === null) return false
  const serves = (record: PeerRecord): boolean =>
    record.group === group && record.peer !== peer.id && record.objects[object]?.serving === true
  return peer.view.all().some(({ record }) => serves(record) && !hasLeft(record) && reachable(record.peer))
}

/** Returns true if the next version has a future simulation object and its bundle is on this peer. */
export function canStartNext(peer: PeerQueries, object: string): boolean {
  const next = peer.log.schema.next(object, peer.objects.get(object)?.record().highest ?? 0)
  return next !== undefined && next.upgrade.future !== null && peer.pieces.isReady(next.entry.manifest.bundle.sha256)
}

/** Returns the first 16 hex digits of the hash of the log entry that introduced this version of the class. */
export function entryOf(peer: PeerQueries, className: string, version: number): string | undefined {
  return peer.resolve(className, version)?.entry.hash.slice(0, 16)
}

/** Whether a class belongs to a removed service. The version need not exist. */
export const isRemoved = (peer: PeerQueries, className: string, version: number): boolean =>
  peer.removed.size > 0 &&
  peer.removed.has(peer.resolve(className, version)?.object ?? peer.log.schema.lineageOf(className) ?? className)

/** Returns all versions of all classes, in the order of the upgrade log. */
export const knownClasses = ({ log }: PeerQueries): KnownClass[] =>
  log.chain.flatMap(({ version, manifest }) =>
    manifest.classes.map(({ to }) => ({ name: to, version, object: log.schema.find(to, version)?.object ?? to }))
  )

/** Explains why a class can never exist at this version. Returns undefined if it may exist, for example on another branch of the log. */
export function absenceOf(peer: PeerQueries, className: string, version: number): string | undefined {
  if (peer.log.fork.length > 0 || peer.resolve(className, version) !== undefined) return undefined
  return absence(className, version, knownClasses(peer))
}

/** Returns the object that a class and version refer to, with all its versions on that branch of the upgrade log. */
export function versionsOf(peer: PeerQueries, className: string, version: number) {
  const found = peer.resolve(className, version)
  if (found === undefined) return undefined
  const { object, entry } = found
  return { object, versions: peer.log.schemaOf(entry.hash).versions(object) }
}

/**
 * Returns true if callers may still run the past simulation objects of a version. The retirement of that version or of a later
 * version can forbid callers to run them (SPEC G2, R6).
 */
export function mayHostForCaller(
  { statements, sandboxFault }: PeerQueries,
  versions: readonly LineageVersion[],
  version: number
): boolean {
  if (sandboxFault !== undefined) return false
  const retirements = versions.filter((one) => one.version >= version).map((one) => statements.retired(one.entry.hash))
  return retirements.every((one) => one?.body.what !== 'retire' || one.body.callers)
}

/** Returns the signed bytes of an upgrade. @throws Refusal Usage */
export function heldEntry({ log }: PeerQueries, hash: string): Uint8Array {
  const found = log.get(hash)
  if (found !== undefined) return found.bytes
  throw new Refusal('Usage', `upgrade ${hash.slice(0, 16)} is not known here`, { fix: 'ask another peer' })
}
