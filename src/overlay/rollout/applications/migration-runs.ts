/**
 * Carries out this peer's part in the runs of `migrateOnce` (SPEC L40 to L44). Every peer relays the facts, and keeps a release from
 * starting until its run has succeeded. The peer that a run names also begins it, or renounces it.
 *
 * Two runs never overlap, because a run begins only when all runs before it are over, and because only the named peer can declare a
 * run over. An operator's directive is the one exception. A beginning is durable before the command starts (E1), and nothing
 * returns a run to a state from which it can begin. A disk may have been restored in a way that nothing detects, so only the process
 * that an order names, or its confirmed successor, can be sure that its run has not begun (L43).
 *
 * A peer cannot wait for the run of a fork that it has not heard of. So a run also needs a *hand-over* from the host of the previous
 * run: a record whose head is that release or a later one. No peer ever has the heads of two competing releases, because its head
 * stops before a fork that it knows, and a peer begins no run that is not on its chain.
 */

import { shortenAtWord } from '../../../format.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import { declaresDatabase } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { shortened } from '../../../waiting-times.ts'
import { findUnmetNeed, listWholeCode } from '../../bundles/needed-bundles.ts'
import type { BundleTransfer } from '../../bundles/transfer.ts'
import type { View } from '../../gossip/view.ts'
import type { Membership } from '../../membership/membership.ts'
import { changedFields } from '../../protocol/annex.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff, type PeerRecord } from '../../protocol/record.ts'
import { crashesOf } from '../../protocol/recorded-kill.ts'
import { MAX_HAND_OVERS, MAX_RUN_REASON, type RunFacts, type RunState } from '../../protocol/run-facts.ts'
import type { ObjectRecord } from '../../protocol/version-vector.ts'
import type { Directives } from '../documents/directives.ts'
import { findPause, forbidden } from '../objects/target.ts'
import type { Rehearsals } from '../scheduling/rehearsals.ts'
import type { Standings } from '../standing/standings.ts'
import { OLD_CODE_VERDICTS } from './old-code-requests.ts'
import { OldCodeSuspects } from './old-code-suspects.ts'
import { compareRuns, isUnbegun, type Run, RunLedger } from './run-ledger.ts'
import { RUN_WILL, Succession } from './succession.ts'

export const RUN_FACTS = 'run-facts'

const NEVER = Number.POSITIVE_INFINITY
/** The record of a host shows that the host may upgrade now only if that host was alive this recently. */
const ALIVE_MS = 10_000
/** The number of such hosts that are dialled at a time. */
const MAX_DIALLED = 2
/** How long a run waits for the neighbours to accept its release. One that does not may be about to report a fork. */
const HEARING_MS = 10_000

/** The parts of the peer that its runs depend on. */
export interface RunsHost extends Pick<PeerContext, 'self' | 'log' | 'statements' | 'removed' | 'outbox'> {
  readonly context: PeerContext
  readonly pieces: BundleTransfer
  readonly releases: { readonly standings: Standings; isTakenBack(object: string, entry: string): boolean }
  readonly directives: Directives | undefined
  readonly rehearsals: Pick<Rehearsals, 'clearsRun' | 'keepRuns'> | undefined
  readonly departure: { readonly isRequested: boolean }
  readonly outage: { readonly isHostAtWork: boolean }
  fleetTime(now: number): number
}

export class MigrationRuns {
  readonly suspects: OldCodeSuspects
  readonly #host: RunsHost
  readonly #view: View
  readonly #membership: Membership
  readonly #ledger: RunLedger
  readonly #succession: Succession
  /** When this process first considered each of its runs that have not begun. */
  readonly #noticedAt = new Map<string, number>()
  /** For each object, when to ask its lagging hosts for their records again. */
  readonly #askAt = new Map<string, number>()
  #handOvers: NonNullable<RunFacts['handOvers']> = []
  #isStopping = false
  /** The runs whose commands this process has started and has not seen exit, and whether each has been told to stop. */
  readonly #live = new Map<string, { run: Run; at: number; isStopping: boolean }>()
  /** For each object, its version if that has been seen without crashes on the schema of a later release. */
  readonly #sound = new Map<string, number>()
  /** The sizes of the upgrade log and of the directives that the ledger reflects. */
  #orders = ''
  /** The facts of other peers that have been merged since the last new run appeared. */
  #merged = new WeakSet<RunFacts>()
  #storedRevision = 0
  #publishedRevision = -1
  /** The directives of other peers for which the published facts were selected. */
  #listed: ReadonlySet<string> = new Set()

  constructor(host: RunsHost, view: View, membership: Membership, snapshot: ReadonlyMap<string, unknown>) {
    this.#host = host
    this.#view = view
    this.#membership = membership
    this.#ledger = new RunLedger(host.log, snapshot.get(RUN_FACTS) as RunFacts | undefined)
    this.suspects = new OldCodeSuspects(host.context, view, this.#ledger, snapshot.get(OLD_CODE_VERDICTS))
    this.#succession = new Succession(host.context, view, membership, snapshot.get(RUN_WILL))
  }

  get ledger(): RunLedger {
    const { log, directives } = this.#host
    const all = `${log.size} ${directives?.revision}`
    if (all !== this.#orders) {
      this.#orders = all
      this.#merged = new WeakSet()
      this.#publishedRevision = -1
      this.#ledger.readOrders(directives?.all ?? [])
    }
    return this.#ledger
  }

  /** Why this peer's host must not go down or leave, or undefined if no command is running. */
  get obstacle(): string | undefined {
    const [live] = this.#live.values()
    return live && `waits until "migrateOnce" of ${live.run.object} has ended`
  }

  /** Merges what other peers know. It runs before the objects, whose upgrades may be waiting for a success. */
  listen(): void {
    const { ledger } = this
    if (ledger.isEmpty) return
    for (const { record } of this.#view.all()) {
      const runs = this.#view.annexes.get(record.peer)?.annex.runs
      if (runs === undefined || this.#merged.has(runs)) continue
      this.#merged.add(runs)
      for (const fact of runs.facts) ledger.learn(fact)
      for (const id of runs.overridden ?? []) ledger.learnOverridden(id)
      for (const [object, version] of Object.entries(runs.broken)) ledger.learnBroken(object, version)
    }
    // A peer has started a release only after a success, so it is evidence of that success even if it has lost the fact.
    for (const { state } of this.#host.context.hosted) {
      const [run] = ledger.runsOf(state.current?.entry ?? '')
      if (run?.object === state.object && !ledger.hasSucceeded(run.entry)) this.#record(run, 'succeeded')
    }
  }

  /** Advances the runs that name this peer, and then stores and publishes the facts. Returns the time of the next call. */
  advance(now: number): number {
    const { ledger } = this
    if (ledger.isEmpty) return NEVER
    const { revision } = ledger
    this.#watchCrashes(now)
    let next = this.suspects.judge(now)
    this.#stopIfOrdered()
    const awaited = JSON.stringify(this.#handOvers)
    this.#handOvers = []
    this.#host.context.runCode = [...this.#live.values()].flatMap(({ run }) => this.#listCode(run))
    for (const run of this.#listOwn()) if (ledger.isOpen(run)) next = Math.min(next, this.#advanceOwn(run, now))
    this.#host.rehearsals?.keepRuns(this.#listOwn().filter((run) => isUnbegun(ledger.stateOf(run))))
    if (JSON.stringify(this.#handOvers) !== awaited) this.#publishedRevision = -1
    next = Math.min(next, this.#succession.advance(now))
    this.#commit()
    // The waits of the objects describe the facts.
    return ledger.revision === revision ? next : now
  }

  onEnded({ run: id, outcome, reason }: EventOf<'migrated'>): void {
    const live = this.#live.get(id)
    this.#live.delete(id)
    this.#publishedRevision = -1
    if (live !== undefined) this.#record(live.run, outcome, reason)
  }

  /** A run that began now would be interrupted at once, so it is left to the next process. */
  onStopping(): void {
    this.#isStopping = true
    if (!this.ledger.isEmpty) this.#succession.bequeath(this.#listOwn().map(({ startId }) => startId))
  }

  #listOwn(): Run[] {
    return this.#ledger.open.filter(({ peer }) => peer === this.#host.self)
  }

  /** Old code that begins to crash on the new schema counts like old code whose requests fail. A worker may be all that fails. */
  #watchCrashes(now: number): void {
    for (const hosted of this.#host.context.hosted) {
      const { object, current } = hosted.state
      if (current === null || this.#ledger.findNewestBegun(object) <= current.version) continue
      if (crashesOf(hosted.record()) === undefined) this.#sound.set(object, current.version)
      else if (this.#sound.get(object) === current.version) this.suspects.onCrashing(object, current.version, now)
    }
  }

  #advanceOwn(run: Run, now: number): number {
    const state = this.#ledger.stateOf(run)
    if (state === 'running' && !this.#live.has(run.id)) this.#record(run, 'interrupted', 'its peer has restarted')
    if (!isUnbegun(state) || this.#isStopping) return NEVER
    const standing = this.#succession.claim(run.startId, now)
    if (standing === 'claiming') return NEVER
    if (standing === 'refused') this.#record(run, 'forgotten')
    else if (!this.#isUnwanted(run)) return this.#beginIfDue(run, now)
    else if (!this.#ledger.wouldCoverOpen(run)) this.#record(run, 'renounced')
    return NEVER
  }

  #beginIfDue(run: Run, now: number): number {
    const agreedAt = this.#awaitAgreement(run, now)
    const wantedAt = this.#findDueTime(run, now)
    const dueAt = wantedAt > now ? wantedAt : this.#awaitLagging(run, now)
    if (dueAt > now) return agreedAt > now ? Math.min(dueAt, agreedAt) : dueAt
    // This host may run a later release, and then has no other reason to store that code.
    const { context } = this.#host
    context.runCode = [...context.runCode!, ...this.#listCode(run)]
    if (this.#ledger.listBlockers(run).length > 0) this.#record(run, 'asked')
    else if (agreedAt <= now && this.#canRun(run) && this.#isRehearsed(run)) this.#begin(run)
    return agreedAt > now ? agreedAt : NEVER
  }

  /** Returns `now` if all reachable hosts run the preceding release (L50), and otherwise when to check whether they are still online. */
  #awaitLagging({ object, entry }: Run, now: number): number {
    const lagging = this.#host.releases.standings.findLagging(object, entry)
    if (lagging === undefined) return now
    const checkedAt = lagging.peers.map((peer) => this.#membership.checkOn(peer, shortened(ALIVE_MS), now))
    return Math.min(...checkedAt, this.#askForRecords(object, lagging.peers, now))
  }

  /** In a large fleet, gossip can take hours to renew the record of a host that has long caught up. Returns when to ask again. */
  #askForRecords(object: string, peers: readonly string[], now: number): number {
    const { context, outbox } = this.#host
    if (context.fleet.awaitsEveryChange) return NEVER
    const dueAt = this.#askAt.get(object) ?? now
    if (dueAt > now) return dueAt
    for (const peer of peers.filter((one) => context.isConnected(one)))
      outbox.sendMessage(peer, { kind: 'request', records: [this.#view.signed(peer)?.stamp ?? [peer, 0, 0]] })
    this.#askAt.set(object, now + ALIVE_MS)
    return now + ALIVE_MS
  }

  /** Returns `now` if no competing release can have a run, as far as this peer can find out, and otherwise when to look again. */
  #awaitAgreement(run: Run, now: number): number {
    if (run.sequence > 0) return now
    const custodians = run.takesOver ? [] : this.#ledger.listCustodians(run.object, run.entry)
    const owing = custodians.filter((peer) => !this.#hasAccepted(peer, run))
    this.#handOvers.push(...owing.map((from) => ({ run: run.id, from })))
    const heardAt = this.#noticedAt.getOrInsertComputed(run.id, () => now) + HEARING_MS
    if (owing.length > 0) return Math.min(...owing.map((peer) => this.#membership.checkOn(peer, 0, now)))
    // A first run has no predecessor, and the host of the previous run may have lost a competing release in a restore.
    const { context } = this.#host
    const isUnheard = context.neighbours.some((peer) => context.isConnected(peer) && !this.#hasAccepted(peer, run))
    return isUnheard ? Math.max(now, heardAt) : now
  }

  /** Whether a peer has durably taken the release of a run into its chain. */
  #hasAccepted(peer: string, { entry }: Run): boolean {
    const { log, self } = this.#host
    if (peer === self) return true
    const head = log.get(this.#view.get(peer)?.head.hash ?? '')
    return head !== undefined && this.#ledger.leadsTo(entry, head)
  }

  /**
   * Whether to renounce a run. A later release alone is no reason, because it may yet be aborted, and the hosts would then need this
   * run after all. The peer waits until the later run asks. After a fork, it may have to renounce a run that is still needed, which
   * an operator then orders again.
   */
  #isUnwanted(run: Run): boolean {
    const ledger = this.#ledger
    const { statements, removed } = this.#host
    const { hash } = run.entry
    if (!ledger.isOnChain(run) || statements.abort(hash) !== undefined) return true
    if (this.#host.releases.isTakenBack(run.object, hash)) return true
    if (removed.has(run.object) || ledger.isStopOrdered(run) || ledger.runsOf(hash).at(-1) !== run) return true
    const asks = (other: Run): boolean => ledger.stateOf(other) === 'asked' && ledger.isOnChain(other)
    const asking = ledger.open.filter((other) => other.object === run.object && asks(other))
    // An abandoned run blocks every other run, including the earlier ones.
    return asking.some((other) => compareRuns(other, run) > 0 || ledger.holdsUpAbandoned(run))
  }

  /**
   * A run is due when some host waits for nothing else, so that the schedule, the pauses and the holds apply to it as they do to
   * the first upgrade. Returns `now` if it is due, and otherwise the time at which to look again.
   */
  #findDueTime(run: Run, now: number): number {
    const { context } = this.#host
    if (forbidden(this.#host, run.entry.hash) !== undefined) return NEVER
    const own = context.objects.get(run.object)?.record()
    if (this.#findWaitingTarget(own, run) !== undefined) return now
    const ready = this.#view.all().flatMap(({ record }) => (this.#isReady(record, run, now) ? [record.peer] : []))
    const isAlive = (peer: string): boolean =>
      context.isConnected(peer) || this.#view.lastSeenAt(peer) + shortened(ALIVE_MS) > now
    if (ready.some(isAlive)) return now
    const dialled = ready.filter((peer) => !this.#membership.isSilent(peer)).slice(0, MAX_DIALLED)
    return Math.min(...dialled.map((peer) => this.#membership.checkOn(peer, 0, now)))
  }

  /** Returns the version that a host would start if a run had succeeded. */
  #findWaitingTarget(record: ObjectRecord | undefined, { object, entry }: Run): LineageVersion | undefined {
    const target = record?.why?.kind === 'migrateOnce' ? this.#host.log.schema.at(object, record.target) : undefined
    return target !== undefined && this.#ledger.findNeeded(target) === entry ? target : undefined
  }

  /** A pause or the next release may have reached this peer before it has changed the record of the host. */
  #isReady(record: PeerRecord, run: Run, now: number): boolean {
    const { log, statements, self, releases } = this.#host
    const { peer, labels, head, objects } = record
    const target = this.#findWaitingTarget(objects[run.object], run)
    if (peer === self || target === undefined) return false
    if (log.at(head.version)?.hash !== head.hash || isWrittenOff(record, statements)) return false
    if (head.version < (releases.standings.findSuperseding(run.object, target) ?? 0)) return false
    const fleetTime = (at: number): number => this.#host.fleetTime(at)
    return findPause(target, { statements, self: peer, labels, fleetTime }, now) === undefined
  }

  /** Starts the rehearsal of the database if the release asks for one. It comes last, so that it sees the schema that the run will. */
  #isRehearsed(run: Run): boolean {
    if (!declaresDatabase(run.entry)) return true
    return this.#host.rehearsals?.clearsRun(run, this.#ledger.stampSchemaFor(run)) === true
  }

  #begin(run: Run): void {
    const { id, object, entry } = run
    this.#live.set(id, { run, at: this.#unixSeconds(), isStopping: false })
    this.#record(run, 'running')
    this.#host.outbox.run({ type: 'migrate-once', step: 'start', run: id, object, entry: entry.hash })
  }

  #listCode({ object, entry }: Pick<Run, 'object' | 'entry'>): Entry[] {
    const { log } = this.#host
    const version = log.schema.at(object, entry.version)
    return version?.entry === entry ? listWholeCode(log, object, version) : [entry]
  }

  #canRun({ object, entry }: Run): boolean {
    const { context, log, pieces, directives, departure, outage } = this.#host
    // The command of a run that an operator has overridden may still be running here.
    if ([...this.#live.values()].some(({ run }) => run.object === object)) return false
    // A directive that this peer lacks may order another run.
    if (directives?.isBehind === true || context.duplicates !== undefined) return false
    if (departure.isRequested || outage.isHostAtWork) return false
    if (!this.#listCode({ object, entry }).every(({ manifest }) => pieces.isReady(manifest.bundle.sha256))) return false
    return findUnmetNeed(log.schema.at(object, entry.version)!, context) === undefined
  }

  #stopIfOrdered(): void {
    for (const live of this.#live.values()) {
      if (live.isStopping || !this.#ledger.isStopOrdered(live.run)) continue
      const { id, object, entry } = live.run
      live.isStopping = true
      this.#host.outbox.run({ type: 'migrate-once', step: 'stop', run: id, object, entry: entry.hash })
    }
  }

  #unixSeconds(): number {
    return Math.floor(this.#host.context.unixTime() / 1000)
  }

  #record({ id }: Run, state: RunState, reason = ''): void {
    const at = this.#unixSeconds()
    if (!isUnbegun(state)) this.#noticedAt.delete(id)
    this.#ledger.learn({ run: id, state, at, ...(reason !== '' && { reason: shortenAtWord(reason, MAX_RUN_REASON) }) })
  }

  /** The oldest open run can wait for other hosts than the next release will, because a later run may have taken over. */
  #pinCustodians(): void {
    const ledger = this.#ledger
    const objects = ledger.objects.filter((object) => !this.#host.removed.has(object))
    const hosts = objects.flatMap((object) => {
      const oldest = ledger.open.find((run) => run.object === object)
      return [...ledger.listCustodians(object), ...ledger.listCustodians(object, oldest?.entry)]
    })
    this.#view.judged.pinCustodians(new Set(hosts))
  }

  #commit(): void {
    const { context, outbox, directives } = this.#host
    const ledger = this.#ledger
    if (ledger.revision !== this.#storedRevision) outbox.persist(RUN_FACTS, ledger.stored)
    this.#storedRevision = ledger.revision
    const listed = directives?.listedByOthers ?? this.#listed
    if (ledger.revision === this.#publishedRevision && listed === this.#listed) return
    this.#listed = listed
    this.#publishedRevision = ledger.revision
    this.#pinCustodians()
    const live = [...this.#live.values()].map(({ run, at }) => ({ run: run.id, at }))
    const handOvers = this.#handOvers.slice(-MAX_HAND_OVERS)
    const facts = {
      ...ledger.selectPublished(listed),
      ...(live.length > 0 && { live }),
      ...(handOvers.length > 0 && { handOvers })
    }
    const runs = facts.facts.length + handOvers.length > 0 || facts.overridden !== undefined ? facts : undefined
    if (JSON.stringify(runs) !== JSON.stringify(context.annex.runs))
      context.annex = changedFields(context.annex, { runs })
  }
}
