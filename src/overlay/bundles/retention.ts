/**
 * Decides which bundles a peer fetches, keeps and deletes (SPEC B1, B2, B6). A peer stores the bundles that it needs itself. It
 * also stores the bundles for which it is a keeper (`keepers.ts`), for the benefit of peers that join late or return after
 * downtime.
 *
 * A peer needs the bundles of the newest upgrade, of the versions that it runs or will install, and of the simulation objects that
 * it hosts or may need for its own calls (`needed-bundles.ts`). Releases that every peer skips have no keepers, and neither
 * has a removed service that no replacement can involve.
 *
 * The last few good releases of an application stay too, so that a rollback can return to them (B13). They have keepers, and the
 * application's hosts keep those that they have. A host also keeps the code of each of its earlier states.
 *
 * Any other bundle is deleted once it has been neither needed nor requested for `keepMs` (ten minutes by default). If the disk
 * is full, unneeded bundles are deleted at once, followed by the kept releases, and then by the bundles that are kept for other
 * peers. A needed bundle is never deleted.
 */

import { listOf, SmallMap, SmallSet } from '../../small-map.ts'
import { listSkippedByAll } from '../../upgrade/application/skipping.ts'
import { listApplications } from '../../upgrade/application/standing-releases.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { View } from '../gossip/view.ts'
import type { Membership } from '../membership/membership.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isKeeper } from './keepers.ts'
import {
  isAllRemoved,
  listCodeOf,
  listNewestCode,
  listObsolete,
  listServedCode,
  neededBundles,
  pendingVersion
} from './needed-bundles.ts'
import { BundleTransfer } from './transfer.ts'

/**
 * If only the view has changed, the peer waits at least this long before it decides again which bundles to keep. This decision
 * is called the assignment.
 */
const REASSIGN_MS = 60_000
/** Work that is due may be delayed this long to share a timer with another component, because no other peer waits for the work. */
export const PATIENCE_MS = 10 * 60_000
/** A bundle counts as being downloaded by another peer for this long after the last request for one of its pieces. */
const FETCHING_MS = 10 * 60_000
const NOTHING: readonly unknown[] = []
const NO_BUNDLES: ReadonlySet<string> = new Set()
/** The base priority of bundles that are only kept for other peers. They are fetched after all needed bundles. */
const KEEPER_PRIORITY = 2_000_000

const bundleOf = ({ manifest }: Entry): string => manifest.bundle.sha256

interface KeptReleases {
  listKept(object: string): readonly number[]
  /** Returns the release whose code a version has, or undefined if the version is not of an application. */
  originOf(object: string, version: number): number | undefined
}

export class BundleRetention {
  readonly pieces: BundleTransfer
  /** Says which releases are kept. It is set after the construction, because the releases are a higher layer. */
  releases: KeptReleases | undefined
  readonly #context: PeerContext
  readonly #view: View
  /** The inputs of the last assignment, which are used to detect changes, and the time of that assignment. */
  #seenCounters = -1
  #seenObjects: readonly unknown[] = NOTHING
  #seenView = -1
  #assignedAt = 0
  /** Whether an assignment is already scheduled because the view has changed. */
  #isPlanned = false
  /** The time at which each stored bundle became unneeded. It is not persisted, because losing it in a restart only delays the deletion. */
  readonly #idleSince = new SmallMap<string, number>()
  /** Whether the upgrade log contains a bundle that this peer does not need. */
  #hasUnneeded = false
  /** Whether this peer is a keeper of each bundle. The cache is valid while the view's `peerChanges` equals `#rankedView`. */
  readonly #keeps = new SmallMap<string, boolean>()
  #rankedView = -1
  /** The bundles that were removed because the disk was full. This process does not keep them for other peers again. */
  readonly #evicted = new SmallSet<string>()
  #earlierStates: readonly { object: string; version: number }[] | undefined

  constructor(context: PeerContext, view: View, membership: Membership) {
    this.#context = context
    this.#view = view
    this.pieces = new BundleTransfer(context, view, membership)
  }

  /** Whether the view has changed in a way that may affect which bundles this peer keeps, and no assignment is scheduled yet. */
  get watchesView(): boolean {
    return this.#hasUnneeded && !this.#isPlanned && this.#view.peerChanges !== this.#seenView
  }

  /** Makes the next `tick` redo the assignment, unless a change in the view has already scheduled one (SPEC M76). */
  recheck(): void {
    if (this.#view.peerChanges === this.#seenView) this.#seenCounters = -1
  }

  /** Fetches and keeps the bundles of these entries, because the gateways decode JSON by the types in them (SPEC N34). */
  keepForGateways(hashes: readonly string[]): void {
    this.#context.gatewayTypes = hashes.flatMap((hash) => this.#context.log.get(hash) ?? [])
    this.#seenCounters = -1
    this.#context.report('objectStates')
  }

  keepForStates(states: readonly { object: string; version: number }[]): void {
    this.#earlierStates = states
    this.#seenCounters = -1
    this.#context.report('objectStates')
  }

  /** Registers the bundles of new entries. The next `tick` decides whether to fetch them. */
  register(): void {
    for (const { manifest, version } of this.#context.log.entries()) this.pieces.register(manifest.bundle, version)
  }

  /** Decides what to fetch and what to remove. Returns the latest time for the next run. */
  tick(now: number): number {
    const view = this.#view
    const hasMoved = this.#hasMoved()
    const viewMoved = this.#hasUnneeded && view.peerChanges !== this.#seenView
    const assignAt = viewMoved ? this.#assignedAt + REASSIGN_MS : Number.POSITIVE_INFINITY
    if (hasMoved || assignAt <= now) {
      this.#seenView = view.peerChanges
      this.#assignedAt = now
      this.#assignDuties(now)
    }
    this.#isPlanned = viewMoved && view.peerChanges !== this.#seenView
    return Math.min(this.#removeIdle(now), this.#isPlanned ? assignAt : Number.POSITIVE_INFINITY) + PATIENCE_MS
  }

  /**
   * Why this peer must stay in the fleet, or undefined if it can leave. It must stay if it has the only copy of a bundle that every
   * peer needs, or of an older bundle that neighbours are still fetching (SPEC O12).
   */
  get soleCopy(): string | undefined {
    const { log, statements, neighbours, time } = this.#context
    const { pieces } = this
    const staying = neighbours.filter((peer) => statements.leaveOrders(peer).length === 0)
    if (staying.length === 0) return undefined
    const newest = listNewestCode(this.#context)
    const sole = log.chain.findLast((entry) => {
      const { sha256 } = entry.manifest.bundle
      const [held, all] = pieces.pieceCounts(sha256)
      if (held < all || staying.some((peer) => pieces.isSeeder(peer, sha256))) return false
      const requestedAt = pieces.lastRequestedAt(sha256)
      return newest.includes(entry) || (requestedAt > 0 && time < requestedAt + FETCHING_MS)
    })
    return sole === undefined ? undefined : `waits until a neighbour holds the bundle of version ${sole.version}`
  }

  /** Returns the bundles that are not deleted even if the disk is full. */
  listProtected(): ReadonlySet<string> {
    return new Set(neededBundles(this.#context, this.#context.hosted).keys())
  }

  /** Returns the code of the kept releases, with the newest release of each application first. @param isWanted selects the applications */
  #listKeptCode(isWanted: (object: string) => boolean = () => true): Entry[] {
    const { log, removed, statements } = this.#context
    const objects = listApplications(log.schema).filter((object) => !removed.has(object) && isWanted(object))
    const entries = objects.flatMap((object) => listCodeOf(log, object, this.releases?.listKept(object) ?? []))
    return [...new Set(entries)].filter(({ hash }) => !statements.forgotten(hash))
  }

  /** Returns the code with which an application can return to each earlier state of this peer. */
  #listStateCode(): Entry[] {
    const { log, removed, statements } = this.#context
    const entries = (this.#earlierStates ?? []).flatMap(({ object, version }) => {
      const origin = this.releases?.originOf(object, version)
      return origin === undefined || removed.has(object) ? [] : listCodeOf(log, object, [origin])
    })
    return entries.filter(({ hash }) => !statements.forgotten(hash))
  }

  /** Returns the bundles that this peer does not fetch, but that stay if it has them. */
  #listHeld(): ReadonlySet<string> {
    const { objects } = this.#context
    const own = this.#listKeptCode((object) => objects.get(object)?.state.current != null)
    const held = [...own, ...this.#listStateCode(), ...this.#listDisputed()]
    return held.length === 0 ? NO_BUNDLES : new Set(held.map(bundleOf))
  }

  /** Lists the entries on the branches of an open fork. Nobody needs their code yet, but the entry that resolves the fork may build on it. */
  #listDisputed(): Entry[] {
    const { log, statements } = this.#context
    if (log.fork.length === 0) return []
    return [...log.entries()].filter(({ version, hash }) => version > log.head.version && !statements.forgotten(hash))
  }

  /** Lists the bundles that are stored only for a rollback, in the order in which they make way. */
  #listSpare(): string[] {
    const staying = [...listServedCode(this.#context), ...this.#listStateCode()]
    const spare = this.#listKeptCode().filter((entry) => !staying.includes(entry))
    return spare.reverse().map(bundleOf)
  }

  /**
   * Removes one bundle to make room for `sha256`, and returns whether there was one to remove. The bundle that has been unneeded
   * the longest goes first, and then the oldest kept release. If there is none, and `sha256` is needed or uploaded, the oldest copy
   * for other peers is removed.
   * @param sha256 it is undefined if the room is for the data of a service
   */
  makeRoom(sha256: string | undefined, isUploaded: boolean): boolean {
    const { log, hosted } = this.#context
    const kept = this.listProtected()
    const remove = (one: string): boolean =>
      one !== sha256 && !kept.has(one) && this.pieces.hasPieces(one) && this.pieces.remove(one)
    const idle = [...this.#idleSince].sort((a, b) => a[1] - b[1]).find(([one]) => remove(one))
    if (idle !== undefined) return this.#idleSince.delete(idle[0])
    const isNeeded = sha256 !== undefined && (isUploaded || neededBundles(this.#context, hosted).has(sha256))
    const spare = this.#listSpare()
    // A kept release does not push out a newer one.
    const older = isNeeded || !spare.includes(sha256 ?? '') ? spare : spare.slice(0, spare.indexOf(sha256!))
    const evicted = [...older, ...(isNeeded ? [...log.entries()].map(bundleOf) : [])].find(remove)
    if (evicted !== undefined) this.#stopKeeping(evicted)
    return evicted !== undefined
  }

  /** Handles a write that has failed because the disk was full. A copy for other peers that does not fit is given up. */
  freeSpace(sha256: string): void {
    if (this.makeRoom(sha256, false) || neededBundles(this.#context, this.#context.hosted).has(sha256)) return
    const [held] = this.pieces.pieceCounts(sha256)
    if (held > 0) this.pieces.remove(sha256)
    this.#stopKeeping(sha256)
  }

  #stopKeeping(sha256: string): void {
    this.#evicted.add(sha256)
    this.#idleSince.delete(sha256)
    this.pieces.setPriority(sha256, undefined, false)
  }

  #assignDuties(now: number): void {
    const { log, statements } = this.#context
    const { pieces } = this
    const needed = neededBundles(this.#context, this.#context.hosted)
    const skipped = listSkippedByAll(log.schema)
    const served = [...listServedCode(this.#context), ...this.#listKeptCode()]
    const obsolete = { log, removed: listObsolete(this.#context) }
    const kept = new Set<string>()
    this.#hasUnneeded = false
    for (const entry of log.entries()) {
      const { sha256 } = entry.manifest.bundle
      if (needed.has(sha256)) continue
      this.#hasUnneeded = true
      const isSkipped = skipped.has(entry) && !served.includes(entry)
      const isUseless = statements.forgotten(entry.hash) || isSkipped || isAllRemoved(obsolete, entry)
      const mayKeep = !isUseless && !this.#evicted.has(sha256)
      if (mayKeep && this.#isKeeperOf(sha256)) kept.add(sha256)
    }
    const held = this.#hasUnneeded ? this.#listHeld() : NO_BUNDLES
    // This needs a second loop, because two entries may name the same bundle. The bundle is kept if either entry requires it.
    for (const entry of log.entries()) {
      const { sha256 } = entry.manifest.bundle
      const priority = needed.get(sha256) ?? (kept.has(sha256) ? KEEPER_PRIORITY + entry.version : undefined)
      pieces.setPriority(sha256, priority, needed.has(sha256))
      if (priority !== undefined || held.has(sha256) || !pieces.hasPieces(sha256)) this.#idleSince.delete(sha256)
      else if (!this.#idleSince.has(sha256)) this.#idleSince.set(sha256, now)
    }
  }

  /** Caches the result until the known peers change, because computing it hashes all known peers. */
  #isKeeperOf(sha256: string): boolean {
    const view = this.#view
    if (this.#rankedView !== view.peerChanges) this.#keeps.clear()
    this.#rankedView = view.peerChanges
    const known = this.#keeps.get(sha256)
    if (known !== undefined) return known
    const isOne = isKeeper(this.#context, view, sha256)
    this.#keeps.set(sha256, isOne)
    return isOne
  }

  #removeIdle(now: number): number {
    let next = Number.POSITIVE_INFINITY
    if (this.#idleSince.size === 0) return next
    for (const [sha256, since] of this.#idleSince) {
      const at = Math.max(since, this.pieces.lastRequestedAt(sha256)) + this.#context.limits.keepMs
      if (at > now) next = Math.min(next, at)
      // Since the last assignment, a faulty release may have recovered.
      else if (this.#listHeld().has(sha256) || this.pieces.remove(sha256)) this.#idleSince.delete(sha256)
      else {
        // The bundle is being written or unpacked, so try again later.
        this.#idleSince.set(sha256, now)
        next = Math.min(next, now + this.#context.limits.keepMs)
      }
    }
    return next
  }

  /** Whether an input of the assignment has changed since the last call. */
  #hasMoved(): boolean {
    const { log, statements, removed, hosted, annex, runCode } = this.#context
    // All these numbers only grow, so their sum changes whenever one of them does.
    const counters = log.size + statements.size + removed.size + this.pieces.arrivals
    // States are immutable, so an unchanged part is the same object.
    const parts: unknown[] = annex.releases === undefined ? [] : [annex.releases]
    for (const { state } of hosted)
      parts.push(state.current, pendingVersion(state), state.futures, state.simulated, state.handedOver?.entry)
    if (runCode !== undefined) parts.push(...runCode)
    const seen = this.#seenObjects
    if (counters === this.#seenCounters && parts.length === seen.length && parts.every((part, at) => part === seen[at]))
      return false
    this.#seenCounters = counters
    this.#seenObjects = listOf(parts)
    return true
  }
}
