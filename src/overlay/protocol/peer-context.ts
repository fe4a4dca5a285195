/**
 * The state that all components of a peer share: configuration, upgrade log, statements, clock, random generator and outbox. It
 * also holds values that are set by a higher layer and read by lower layers, so that lower layers need not import higher
 * layers.
 */

import { memoize } from '../../caches.ts'
import { Generator } from '../../prng.ts'
import type { CallCounts } from '../../schedule/traffic-comparison.ts'
import { listOf } from '../../small-map.ts'
import { StatementSet } from '../../statements/statement-set.ts'
import { UpgradeLog } from '../../upgrade/log.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { WaitProperties } from '../../wait-kinds.ts'
import { type Admission, OPEN_FLEET } from './admission.ts'
import { type AnnexFields, NO_FIELDS } from './annex.ts'
import { type Change, ChangeSet } from './changes.ts'
import type { Authority } from './events.ts'
import { WITHIN_VIEW } from './fleet-size.ts'
import type { ObjectState } from './lifecycle.ts'
import { Outbox } from './outbox.ts'
import { DEFAULT_LIMITS, type PeerInit, type PeerLimits } from './peer-defaults.ts'
import type { TrafficReport } from './traffic-report.ts'
import { type UnreadableDocument, UnreadableDocuments } from './unreadable-documents.ts'
import type { ObjectRecord } from './version-vector.ts'

const NO_PEERS: readonly string[] = []
const NO_OBJECTS: readonly ObjectView[] = []
const NO_NAMES: ReadonlySet<string> = new Set()

/** The read-only view of a hosted object for the layers below `rollout`. */
export interface ObjectView {
  readonly state: ObjectState
  /** Whether an upgrade is running, from the start of warming until the object serves again. */
  readonly busy: boolean
  readonly service: 'none' | 'starting' | 'serving' | 'stopped' | 'failing'
  /** When its latest process began to serve. */
  readonly servingSince: number
  /** What its present wait depends on, such as the records of other peers. */
  readonly waitProperties: WaitProperties
  /** The call statistics that it publishes in the annex. */
  readonly publishedTraffic: TrafficReport | undefined
  /** Its recent calls, if it publishes those that raised an alarm instead (SPEC S62). */
  readonly callsDuringAlarm: CallCounts | undefined
  /** Returns the versions below `version` that need a past simulation object. Retired versions are excluded. */
  pastOf(version: number): readonly number[]
  /** Returns the object's current part of this peer's record. */
  record(): ObjectRecord
}

export class PeerContext {
  readonly init: PeerInit
  readonly limits: PeerLimits
  readonly authority: Authority
  readonly generator: Generator
  readonly outbox = new Outbox(this)
  readonly log: UpgradeLog
  readonly statements: StatementSet
  readonly objects: ReadonlyMap<string, ObjectView>
  #hosted: readonly ObjectView[] = NO_OBJECTS
  /** The objects that an operator has removed. `rollout/documents/directives.ts` maintains this field, and each change creates a new set. */
  removed = NO_NAMES
  /** The objects that an operator has removed from this peer only (S67). It is maintained like `removed`. */
  takenOff = NO_NAMES
  /** The code of the runs of `migrateOnce` that are due or running here. `rollout/applications/migration-runs.ts` maintains this field. */
  runCode: readonly Entry[] | undefined
  /** The entries whose bundles declare the types of the versions that this peer's gateways serve (N34). */
  gatewayTypes: readonly Entry[] | undefined
  /** In a private fleet, this is replaced by a `TicketAdmission`. */
  admission: Admission = OPEN_FLEET
  /** The addresses at which this peer can be dialled. */
  addresses: readonly string[]
  /** Each change creates a new object. */
  labels: Readonly<Record<string, string>>
  /** The permissions that the operator grants to confined code, or undefined if code is not confined (H11). */
  allowed: readonly string[] | undefined
  /** The names of the functions that the program around this peer provides (V22). */
  provided?: readonly string[] | undefined
  /** Why the peer may run no new code (H9). */
  readonly sandboxFault?: string | undefined
  /** What this host lacks for each release, by the hash of its entry (Y70). */
  lacks?: Readonly<Record<string, string>>
  /** It is created by the first document with an unknown field, because most peers never see one. */
  unreadable?: UnreadableDocuments
  /** The fields of this peer's annex. */
  annex: AnnexFields
  /** `membership/neighbours.ts` maintains `connected` and `neighbours`. Each change creates a new array, so callers can iterate safely. */
  connected = NO_PEERS
  #neighbours = NO_PEERS
  /** `gossip/view.ts` maintains this field. */
  fleet = WITHIN_VIEW
  /** The reported changes that have not woken their components yet. */
  readonly changes = new ChangeSet()
  /** The monotonic time of the current step, in milliseconds. */
  time = 0
  /** How far the wall-clock time is ahead of `time`. `gossip/clock-skew.ts` maintains this field. */
  clockAheadMs = 0

  constructor(init: PeerInit, authority: Authority, objects: ReadonlyMap<string, ObjectView>) {
    this.init = init
    this.limits = init.limits === undefined ? DEFAULT_LIMITS : withDefaults(init.limits)
    this.authority = authority
    this.generator = new Generator(init.seed)
    this.log = new UpgradeLog(authority.fleet, authority.logs)
    this.statements = new StatementSet((text) => authority.hash53(text), authority.statements)
    this.objects = objects
    this.addresses = init.addresses
    this.labels = init.labels
    this.allowed = init.allowed
    this.provided = init.provided
    this.sandboxFault = init.sandboxFault
    this.annex = init.annex ?? NO_FIELDS
  }

  /** The objects as a cached array, because nearly every step iterates over them. Call `recount` after dropping one. */
  get hosted(): readonly ObjectView[] {
    if (this.#hosted.length !== this.objects.size) this.#hosted = listOf(this.objects.values())
    return this.#hosted
  }
  recount(): void {
    this.#hosted = NO_OBJECTS
  }
  get neighbours(): readonly string[] {
    return this.#neighbours
  }
  set neighbours(peers: readonly string[]) {
    if ((peers.length === 0) !== (this.#neighbours.length === 0)) this.report('isolation')
    this.#neighbours = peers
  }
  get self(): string {
    return this.init.peer
  }
  get group(): string | null {
    return this.init.group
  }
  /** The addresses of other live processes with this peer's identity, or undefined if none is known. */
  get duplicates(): readonly string[] | undefined {
    return this.annex.duplicates
  }
  /** Reports a change. The components that depend on it run before the step ends. */
  report(change: Change): void {
    this.changes.add(change)
  }
  /** Notes whether a verified document requires a field that this release does not know (U5). */
  noteFields(document: UnreadableDocument): void {
    if (document.unknown !== undefined) this.unreadable ??= new UnreadableDocuments(this)
    this.unreadable?.note(document)
  }
  hash53(text: string): number {
    return this.authority.hash53(text)
  }
  isConnected(peer: string): boolean {
    return this.connected.includes(peer)
  }
  isNeighbour(peer: string): boolean {
    return this.neighbours.includes(peer)
  }
  /** Whether an object's schedule waits for other peers, whose records are therefore needed soon. */
  awaitsOthers(): boolean {
    for (const object of this.hosted) if (object.waitProperties.awaitsRecords) return true
    return false
  }

  /** The wall-clock time in Unix milliseconds (S27). Use it for expiries and for display, and use `time` for durations. */
  unixTime(): number {
    return this.timeAt(this.time)
  }
  timeAt(now: number): number {
    return this.startTimeAt(now) + this.clockAheadMs
  }
  /** Converts `now` to Unix time according to the host's clock at startup. Any later change to that clock is ignored. */
  startTimeAt(now: number): number {
    return now + (this.authority.epochMs ?? 0)
  }
  /** The inverse of `timeAt`. */
  nowAt(time: number): number {
    return time - (this.authority.epochMs ?? 0) - this.clockAheadMs
  }
  /** The Unix time of the newest known operator signature, in milliseconds. A ticket's number is the time at which it was signed. */
  get signedAt(): number {
    const { own } = this.admission
    return Math.max(this.statements.signedAt, own !== undefined && own.number < own.expires ? own.number : 0)
  }
}

/** Peers with the same configuration share one object, which saves memory in a simulated fleet. */
const withDefaults = memoize((limits: Partial<PeerLimits>): PeerLimits => ({ ...DEFAULT_LIMITS, ...limits }))
