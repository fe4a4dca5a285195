/**
 * The questions that the daemon, the status and the simulator's checkers may ask about one peer. Callers only read the components
 * that they get here, because a change must go through `Peer.step`, which persists it and runs the components that depend on it.
 *
 * An instance has no state of its own, so its results are always current and callers may keep it. A query that lists records
 * (`records`, `knownRecords`, `haltOf`) first signs the pending changes to this peer's record.
 */

import type { Refusal } from '../errors.ts'
import { formatCommand, upstart } from '../remedy.ts'
import type { Directive } from '../statements/statement.ts'
import type { StatementSet } from '../statements/statement-set.ts'
import type { UpgradeLog } from '../upgrade/log.ts'
import type { Entry } from '../upgrade/manifest.ts'
import type { Acceptance } from '../upgrade/peer-rehearsal.ts'
import type { LineageVersion, Schema } from '../upgrade/version-schema.ts'
import type { BundleTransfer } from './bundles/transfer.ts'
import type { Components } from './components.ts'
import type { Census } from './gossip/census.ts'
import type { Gossip } from './gossip/gossip-components.ts'
import type { PeerHistory } from './gossip/peer-history.ts'
import type { Roots } from './gossip/roots.ts'
import type { View } from './gossip/view.ts'
import type { Membership } from './membership/membership.ts'
import type { Neighbours } from './membership/neighbours.ts'
import type { Admission } from './protocol/admission.ts'
import { type AnnexFields, NO_FIELDS } from './protocol/annex.ts'
import type { PeerContext } from './protocol/peer-context.ts'
import type { PeerLimits } from './protocol/peer-defaults.ts'
import { hasLeft, isWrittenOff, type PeerRecord } from './protocol/record.ts'
import type { LocalTurnState, OrderMark } from './protocol/turn.ts'
import type { VersionVector } from './protocol/version-vector.ts'
import type { RunLedger } from './rollout/applications/run-ledger.ts'
import type { SmokeGate } from './rollout/applications/smoke-gate.ts'
import { type Resolved, resolveClass } from './rollout/hosted-objects.ts'
import type { Adoption } from './rollout/objects/adoptions.ts'
import type { HostedObject } from './rollout/objects/hosted-object.ts'
import type { OutageRecord } from './rollout/outages/outage-record.ts'
import type { PermitState } from './rollout/permits/permits.ts'
import type { Releases, ShownHalt } from './rollout/releases.ts'
import type { ObjectHost } from './rollout/rollout-components.ts'
import type { Lock } from './rollout/scheduling/upgrade-locks.ts'
import type { Standings } from './rollout/standing/standings.ts'
import { checkSubmittedEntry } from './submissions.ts'

export class PeerQueries {
  readonly #components: Components

  constructor(components: Components) {
    this.#components = components
  }

  // ---- this peer

  get id(): string {
    return this.#context.self
  }
  get labels(): Readonly<Record<string, string>> {
    return this.#context.labels
  }
  get limits(): PeerLimits {
    return this.#context.limits
  }
  get addresses(): readonly string[] {
    return this.#context.addresses
  }
  get now(): number {
    return this.#context.time
  }
  /** Converts a monotonic time to Unix milliseconds (S27). */
  timeAt(now: number): number {
    return this.#context.timeAt(now)
  }
  /** A clause that describes what is wrong with this peer's clock, or undefined if no problem is known. */
  get clockProblem(): string | undefined {
    return this.#gossip.clock.problem(this.now, 2)
  }
  get ignoresHostClock(): boolean {
    return this.#gossip.clock.ignoresHostClock
  }
  /** The addresses of other live processes with this peer's identity, or undefined if none is known. */
  get duplicates(): readonly string[] | undefined {
    return this.#context.duplicates
  }
  /** Whether this peer left the fleet in an earlier run. It stays inactive until a `boot` event makes it rejoin. */
  get isAway(): boolean {
    return this.#host.departure.isAway
  }
  /** The progress of the departure if this peer has been told to leave the fleet, and undefined otherwise. */
  get leaving(): string | undefined {
    const { departure } = this.#host
    if (departure.isAway) return `it has left the fleet; to rejoin, run "${formatCommand(upstart`return`)}" on its host`
    return departure.isRequested ? (this.#components.obstacleToLeaving() ?? 'sends its last record') : undefined
  }
  /** This peer's version vector, as its next record will show it. */
  get versionVector(): VersionVector {
    return this.#gossip.ownRecord.versionVector
  }

  // ---- signed documents

  get log(): UpgradeLog {
    return this.#context.log
  }
  get roots(): Roots {
    return this.#gossip.roots
  }
  /** Why this peer may run no new code, or undefined if it may (H9). */
  get sandboxFault(): string | undefined {
    return this.#context.sandboxFault
  }

  get statements(): StatementSet {
    return this.#context.statements
  }
  get acceptances(): readonly Acceptance[] {
    return this.#host.acceptances?.all ?? []
  }
  get directives(): readonly Directive[] {
    return this.#host.directives?.all ?? []
  }
  /** The stored directives that have not been dropped (T20). */
  get directivesInForce(): readonly Directive[] {
    return this.#host.directives?.inForce ?? []
  }
  /** The objects that an operator has removed. Each change creates a new set. */
  get removed(): ReadonlySet<string> {
    return this.#context.removed
  }
  /** Whether an operator has removed an object from the fleet or from this peer. */
  isRemovedHere(object: string): boolean {
    return this.removed.has(object) || this.#context.takenOff.has(object)
  }
  /** Resolves a caller's class and version, using the upgrade log or the branch of a fork that a local object runs. */
  resolve(className: string, version: number): Resolved | undefined {
    return resolveClass(this.log, this.objects.values(), className, version)
  }
  /** Returns the schema that contains the version that an object runs or is upgrading to, even on another branch of a fork. */
  schemaFor(object: string, version: number): Schema {
    const current = this.objects.get(object)?.state.current
    return current?.version === version ? this.log.schemaOf(current.entry) : this.log.schema
  }
  /** Checks whether an operator may inject this entry. The check needs no bundle and has no side effects. */
  checkEntry(bytes: Uint8Array): Entry | Refusal {
    return checkSubmittedEntry(this.#components, bytes)
  }

  // ---- other peers

  get view(): View {
    return this.#gossip.view
  }
  get membership(): Membership {
    return this.#components.membership
  }
  get admission(): Admission {
    return this.#context.admission
  }
  get census(): Census {
    return this.#gossip.census
  }
  get neighbours(): Neighbours {
    return this.#components.membership.neighbours
  }
  /** Returns the addresses at which to dial a peer: first its direct addresses, then those through its relays. */
  dialAddresses(peer: string): readonly string[] {
    return this.membership.book.dialAddresses(peer)
  }
  /**
   * Whether a peer no longer counts as part of the fleet. That is the case if it has left, or if it is not connected and
   * an operator has declared it gone.
   */
  isGone(record: PeerRecord): boolean {
    return hasLeft(record) || (isWrittenOff(record, this.statements) && !this.neighbours.isConnected(record.peer))
  }
  /** Returns the records of all known peers. Pending changes to this peer's record are signed first. */
  records(): PeerRecord[] {
    this.#gossip.ownRecord.seal()
    return this.view.all().map(({ record }) => record)
  }
  /** Like `records`, but with the hosts that this peer only remembers (O31). The result is for operators, and is no sign of life. */
  knownRecords(): PeerRecord[] {
    return this.#releases.listKnownRecords()
  }
  /** Whether this peer knows a host only from earlier, so that its view has no record of it. */
  isRemembered(peer: string): boolean {
    return this.view.get(peer) === undefined && this.#gossip.hosts?.get(peer) !== undefined
  }
  /** Like `annexOf`, but also for a remembered host. */
  lastAnnexOf(peer: string): AnnexFields {
    return this.isRemembered(peer) ? (this.#gossip.hosts!.get(peer)!.annex?.annex ?? NO_FIELDS) : this.annexOf(peer)
  }
  /** Returns the time of a known peer's last sign of life, in Unix milliseconds. */
  lastSeenAt(peer: string): number {
    return this.#gossip.hosts?.lastSeenAt(peer) ?? this.view.lastSeenTime(peer)
  }
  /** Returns a peer's annex. For this peer, it includes changes that have not been signed yet. */
  annexOf(peer: string): AnnexFields {
    return peer === this.id ? this.#context.annex : (this.view.annexes.get(peer)?.annex ?? NO_FIELDS)
  }
  /** Returns the newest roster of this peer's group, or an empty list. Objects compute majorities from it, so it is never guessed. */
  members(): { peer: string; self: boolean; reachable: boolean }[] {
    const roster = this.statements.currentRoster(this.#context.group)
    return (roster?.members ?? []).map((peer) => {
      const self = peer === this.id
      return { peer, self, reachable: self || this.neighbours.isConnected(peer) }
    })
  }

  // ---- bundles

  get pieces(): BundleTransfer {
    return this.#components.retention.pieces
  }
  /** The bundles that this peer does not delete to make room for others. */
  get protectedBundles(): ReadonlySet<string> {
    return this.#components.retention.listProtected()
  }

  // ---- objects and their rollouts

  get objects(): ReadonlyMap<string, HostedObject> {
    return this.#components.objects.byName
  }
  get history(): PeerHistory {
    return this.#gossip.history
  }
  /** The state of the permit, for status output and invariant checks. */
  get permit(): Readonly<PermitState> {
    return this.#host.permit.state
  }
  get outage(): OutageRecord | undefined {
    return this.#host.outage.record
  }
  /** The state of this peer's turn, or undefined if none has been requested. */
  get turn(): LocalTurnState | undefined {
    return this.#components.objects.turns?.local
  }
  /** The restart orders whose work has not started. */
  get waitingOrders(): readonly OrderMark[] {
    return this.#components.objects.turns?.orders ?? []
  }
  /** The locks that local programs hold to delay upgrades. */
  get locks(): readonly Lock[] {
    return this.#host.conditions.locks(this.now)
  }
  /** Returns why the rollout of a version is halted, or undefined if no peer is held back. */
  haltOf(
    one: LineageVersion,
    object: string,
    isAbsent = (peer: string): boolean => this.neighbours.isUnreachable(peer)
  ): ShownHalt | undefined {
    return this.#releases.findShownHalt(object, one, isAbsent)
  }
  /** The classes that start with the data of an existing service on this host, by name. */
  get adoptions(): ReadonlyMap<string, Adoption> {
    return this.#host.adopted.all
  }

  // ---- applications

  /** What this peer knows about the runs of `migrateOnce`, or undefined if its driver cannot run that command. */
  get runs(): RunLedger | undefined {
    return this.#releases.runs?.ledger
  }
  get standings(): Standings {
    return this.#releases.standings
  }
  get smokeGate(): SmokeGate {
    return this.#releases.smokeGate
  }
  /** Whether a later release has corrected one that it could not replace (L46). */
  isCorrected(object: string, version: number): boolean {
    return this.#releases.isCorrected(object, version)
  }
  /** Whether a host has served a version of an application, even if that version is old or has been replaced (B13). */
  wasServed(object: string, version: number): boolean {
    return this.#releases.releaseMemory?.ledger.wasEverServed(object, version) === true
  }
  /** @param entry the hash of the version's entry */
  isTakenBack(object: string, entry: string): boolean {
    return this.#releases.isTakenBack(object, entry)
  }

  // ---- shortcuts

  get #context(): PeerContext {
    return this.#components.context
  }
  get #gossip(): Gossip {
    return this.#components.gossip
  }
  get #host(): ObjectHost {
    return this.#components.host
  }
  get #releases(): Releases {
    return this.#components.host.releases
  }
}
