/**
 * What every component of one peer uses: its configuration, log, statements, clock, generator and outbox, and the facts
 * that a component of a higher layer decides and lower ones read. Components take this and the components that they use.
 */
import { Generator } from '../../prng.ts'
import { listOf, SmallSet } from '../../small-map.ts'
import { StatementSet } from '../../statements/statement-set.ts'
import { UpgradeLog } from '../../upgrade/log.ts'
import { type Admission, OPEN_FLEET } from './admission.ts'
import { type AnnexFields, NO_FIELDS } from './annex.ts'
import type { Change } from './changes.ts'
import type { Authority } from './events.ts'
import { WITHIN_VIEW } from './fleet-size.ts'
import type { ObjectState } from './lifecycle.ts'
import { Outbox } from './outbox.ts'
import { DEFAULT_LIMITS, type PeerInit, type PeerLimits } from './peer-defaults.ts'
import type { ObjectRecord } from './record.ts'
import type { TrafficReport } from './traffic-report.ts'

const NO_PEERS: readonly string[] = []
const NO_OBJECTS: readonly ObjectView[] = []

/** What the layers below the roll-out see of an object that this peer hosts. */
export interface ObjectView {
  readonly state: ObjectState
  /** It is between warming and serving again. */
  readonly busy: boolean
  /** Its schedule waits for what the records of other peers show. */
  readonly awaitsOthers: boolean
  /** Its schedule may count the peers of the view that are ready. Only their neighbours are told of that. */
  readonly countsReadyPeers: boolean
  /** The figures of its calls that belong in the annex. */
  readonly publishedTraffic: TrafficReport | undefined
  /** Versions below one that past SOs are hosted for, retired ones left out. */
  pastOf(version: number): readonly number[]
  /** Its part of the own record, as it is now. */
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
  /** Decided by `membership/ticket-admission.ts` in a private fleet. */
  admission: Admission = OPEN_FLEET
  /** Where this peer can be dialled. */
  addresses: readonly string[]
  /** H11: what the operator allows to confined code; undefined: it is not confined. */
  allowed: readonly string[] | undefined
  /** Fields of the own annex. */
  annex: AnnexFields
  /** Kept by `membership/neighbours.ts`. A list is replaced when a peer comes or goes, so callers may iterate over it. */
  connected = NO_PEERS
  #neighbours = NO_PEERS
  /** Kept by `gossip/view.ts`. */
  fleet = WITHIN_VIEW
  /** What was reported, and has not woken its readers yet. */
  readonly changes = new SmallSet<Change>()
  /** Time of the step that is under way, ms. */
  time = 0
  /** How far the time of day, as `gossip/clock-skew.ts` decides it, is ahead of `time`, ms. */
  clockAheadMs = 0

  constructor(init: PeerInit, authority: Authority, objects: ReadonlyMap<string, ObjectView>) {
    this.init = init
    this.limits = limitsOf(init)
    this.authority = authority
    this.generator = new Generator(init.seed)
    this.log = new UpgradeLog(authority.fleet, authority.logs)
    this.statements = new StatementSet((text) => authority.hash53(text), authority.statements)
    this.objects = objects
    this.addresses = init.addresses
    this.allowed = init.allowed
    this.annex = init.annex ?? NO_FIELDS
  }

  /** The objects as a list, since nearly every step goes through them. They are only ever added. */
  get hosted(): readonly ObjectView[] {
    if (this.#hosted.length !== this.objects.size) this.#hosted = listOf(this.objects.values())
    return this.#hosted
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
  /** Addresses of other live processes with this peer's identity; undefined while none is known. */
  get duplicates(): readonly string[] | undefined {
    return this.annex.duplicates
  }
  /** The components that read what has changed run before the step ends. */
  report(change: Change): void {
    this.changes.add(change)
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
  /** Some object waits for what others show: their records are needed soon, not only for the sample. */
  awaitsOthers(): boolean {
    for (const object of this.hosted) if (object.awaitsOthers) return true
    return false
  }

  /** The time of day, Unix ms (S27): what expires, and what is shown, goes by it; durations are counted by `time`. */
  unixTime(): number {
    return this.timeAt(this.time)
  }
  timeAt(now: number): number {
    return this.startTimeAt(now) + this.clockAheadMs
  }
  /** The time of day as the host's clock showed it at the start, and counted on from there. */
  startTimeAt(now: number): number {
    return now + (this.authority.epochMs ?? 0)
  }
  /** The inverse of `timeAt`. */
  nowAt(time: number): number {
    return time - (this.authority.epochMs ?? 0) - this.clockAheadMs
  }
  /** The last time at which an operator signed something that is known here, Unix ms; tickets are numbered by the time. */
  get signedAt(): number {
    const { own } = this.admission
    return Math.max(this.statements.signedAt, own !== undefined && own.number < own.expires ? own.number : 0)
  }
}

/** Peers of one configuration share it: a simulated fleet has one. */
const LIMITS = new WeakMap<object, PeerLimits>()

function limitsOf({ limits }: PeerInit): PeerLimits {
  if (limits === undefined) return DEFAULT_LIMITS
  let found = LIMITS.get(limits)
  if (found === undefined) {
    found = { ...DEFAULT_LIMITS, ...limits }
    LIMITS.set(limits, found)
  }
  return found
}
