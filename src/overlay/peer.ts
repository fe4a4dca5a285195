/**
 * One peer of a fleet, as a state machine without I/O (SPEC O1). `step` passes an event to the component that handles it, runs
 * every component that is woken by the resulting changes, and returns the effects in order. The daemon and the simulator both
 * drive this class, so simulations test the production code. They read its state through `queries`.
 *
 * Code that runs for every event avoids array destructuring and `for … of` where that is easy. Both allocate objects until V8 has
 * fully optimized the function, which slows down the simulation of large fleets.
 */

import { Refusal } from '../errors.ts'
import type { SmallMap } from '../small-map.ts'
import type { BundleTransfer } from './bundles/transfer.ts'
import { Components } from './components.ts'
import type { Gossip } from './gossip/gossip-components.ts'
import type { Ingested } from './gossip/ingest.ts'
import type { Sighting } from './gossip/sighting.ts'
import { isAlarming } from './gossip/watched-upgrades.ts'
import type { Membership } from './membership/membership.ts'
import { PeerQueries } from './peer-queries.ts'
import { type AnnexFields, changedFields, type DriverFields, NO_FIELDS } from './protocol/annex.ts'
import type { Authority, Effect, Event, EventOf, Topic } from './protocol/events.ts'
import type { ObjectState } from './protocol/lifecycle.ts'
import { MAX_DELTA_ENTRIES, type Message, type MessageOf } from './protocol/messages.ts'
import type { PeerContext } from './protocol/peer-context.ts'
import type { PeerInit } from './protocol/peer-defaults.ts'
import { hasLeft, type PeerRecord } from './protocol/record.ts'
import { entriesUnder, hostedStates, keptBytes, keptObjects } from './protocol/snapshot.ts'
import { type ComponentName, Reconciler } from './reconcile.ts'
import { withWorkerCrashes } from './rollout/applications/worker-crashes.ts'
import type { HostedObject } from './rollout/objects/hosted-object.ts'
import { DeletedFiles } from './rollout/outages/deleted-files.ts'
import type { Releases } from './rollout/releases.ts'
import type { ObjectHost } from './rollout/rollout-components.ts'
import { acceptSubmission } from './submissions.ts'

type ObjectEvent = EventOf<
  | 'wanted'
  | 'done'
  | 'measured'
  | 'route-words'
  | 'died'
  | 'repaired'
  | 'workers'
  | 'copy-lost'
  | 'quarantined'
  | 'readiness'
  | 'rehearsal'
  | 'compared-later'
  | 'smoke-tested'
  | 'data-use'
>

type HostEvent = 'attributed' | 'clock' | 'schedule-answer' | 'migrated' | 'corrected' | 'stopping' | 'adopt'
type ConnectionEvent = 'connected' | 'disconnected' | 'connect-failed' | 'unreached'

export class Peer {
  readonly #components: Components
  /** These are shortcuts into `#components`, because every event uses them. */
  readonly #context: PeerContext
  readonly #gossip: Gossip
  readonly #reconciler: Reconciler
  /** This is a shortcut too, because half of all events concern pieces. */
  readonly #pieces: BundleTransfer
  /** The stored states of objects that are not hosted yet. */
  readonly #states: SmallMap<string, ObjectState>
  /** The time of the pending `wake` event, or undefined if there is none. */
  #wakeAt: number | undefined
  #knownLog = -1
  #hasBooted = false

  /** @param snapshot the key-value pairs that earlier steps persisted */
  constructor(init: PeerInit, authority: Authority, snapshot: ReadonlyMap<string, unknown>) {
    this.#components = new Components(init, authority, snapshot)
    this.#context = this.#components.context
    this.#gossip = this.#components.gossip
    this.#pieces = this.#components.retention.pieces
    this.#reconciler = new Reconciler(this.#components)
    this.#states = keptObjects(snapshot)
    this.#restore(snapshot)
  }

  /** Handles one event, and returns the effects that the driver must perform, in order. */
  step(event: Event, now: number): Effect[] {
    this.#context.time = Math.max(this.#now, now)
    this.#handle(event)
    this.#settle()
    return this.#context.outbox.drain()
  }

  #handle(event: Event): void {
    switch (event.type) {
      case 'boot':
        return this.#boot(event.bundles)
      case 'wake':
        this.#wakeAt = undefined
        return
      case 'message':
        return this.#onMessage(event)
      case 'connected':
      case 'disconnected':
      case 'connect-failed':
      case 'unreached':
        return this.#onConnectionEvent(event)
      case 'found':
        return this.#membership.onFound(event, this.#now)
      case 'published':
        return this.#onPublished(event)
      case 'inject':
        return acceptSubmission(this.#components, event, () => this.#onLogChange())
      case 'head-seen':
        return this.#onHeadSeen(event)
      case 'called':
        return this.#gossip.census.onCall(event.object, event.version)
      case 'earlier-states':
        return this.#components.retention.keepForStates(event.states)
      case 'gateway-types':
        return this.#components.retention.keepForGateways(event.entries)
      case 'receiving':
      case 'piece-sent':
      case 'piece-stored':
      case 'pieces-reused':
      case 'piece-lost':
      case 'unpacked':
      case 'make-room':
        return this.#onBundleEvent(event)
      case 'wanted':
      case 'done':
      case 'measured':
      case 'route-words':
      case 'died':
      case 'repaired':
      case 'workers':
      case 'copy-lost':
      case 'quarantined':
      case 'readiness':
      case 'rehearsal':
      case 'compared-later':
      case 'smoke-tested':
      case 'data-use':
        return this.#onObjectEvent(event)
      case 'attributed':
      case 'clock':
      case 'schedule-answer':
      case 'migrated':
      case 'corrected':
      case 'stopping':
      case 'adopt':
        return this.#onHostEvent(event)
      case 'turn':
      case 'forced-restart':
      case 'pass-offline':
      case 'deleted-files':
        return this.#onTurnRequest(event)
      case 'ticket':
      case 'labels':
      case 'addresses':
      case 'annex':
        return this.#onOwnChange(event)
      default:
        // The type of the parameter keeps this switch exhaustive.
        return this.#host.conditions.on(event, this.#now)
    }
  }

  /** Runs the components that the event has woken. */
  #settle(woken?: readonly ComponentName[]): void {
    // The content of the disk is unknown until `boot`, but a `clock` event can arrive earlier.
    if (!this.#hasBooted) return
    if (!this.#context.changes.isEmpty && this.#knownLog !== this.#context.log.size) this.#onLogChange()
    this.#wake(this.#reconciler.run(this.#now, woken))
  }

  #wake(at: number): void {
    const next = Math.max(at, this.#now + 1)
    if (next === this.#wakeAt || !Number.isFinite(next)) return
    this.#wakeAt = next
    this.#context.outbox.send({ type: 'wake', at: next })
  }

  // ---- other calls from the driver

  /** The read-only side of this peer. It is created on each access, so that a million simulated peers need no memory for it. */
  get queries(): PeerQueries {
    return new PeerQueries(this.#components)
  }

  /** Validates a broadcast before it is forwarded (O6). */
  judge(topic: Topic, bytes: Uint8Array): 'accept' | 'ignore' | 'reject' {
    return this.#gossip.ingest.judge(topic, bytes)
  }

  /** Handles several events, and the changes that `prepare` makes, as a single step. It is used for warm starts (`warm-start.ts`). */
  stepAll(events: readonly Event[], now: number, prepare?: (components: Components) => void): Effect[] {
    this.#context.time = Math.max(this.#now, now)
    for (const event of events) this.#handle(event)
    prepare?.(this.#components)
    this.#settle()
    return this.#context.outbox.drain()
  }

  /** Runs components although no change was reported. Any resulting effect reveals a change that went unreported (SPEC M76). */
  recheck(components: readonly ComponentName[]): Effect[] {
    this.#components.retention.recheck()
    this.#host.permit.recheck()
    this.#settle(components)
    return this.#context.outbox.drain()
  }

  /** The time at which each component will next run if nothing wakes it, or Infinity if nothing is scheduled. */
  get plannedRuns(): Readonly<Record<string, number>> {
    return this.#reconciler.plannedRuns
  }

  /** Records that this process has stopped its objects permanently, in favour of another process with the same identity (SPEC I8). */
  withdraw(reason: string, duplicates: readonly string[]): void {
    this.#context.annex = changedFields(this.#context.annex, { duplicates })
    for (const peer of this.#membership.neighbours.connected) this.#onDisconnected(peer)
    for (const object of this.#objects.values()) object.suspend(reason)
  }

  /** Completes a warm start (`View.fill`). Like any peer of a large fleet, this one remembers its neighbours. */
  fillView(neighbours: readonly Sighting[], strangers: readonly Sighting[], seenAt: number): void {
    this.#gossip.view.fill(neighbours, strangers, seenAt)
    for (const { signed } of neighbours) this.#gossip.hosts?.onHeard(signed.record.peer)
  }

  /** Signs the pending changes to this peer's record, as if another peer had requested it. */
  sign(): void {
    this.#gossip.ownRecord.seal()
  }

  /** Signs an annex for a driver that cannot store the last step, and so must not send a record (SPEC D40). */
  signAnnex(fields: AnnexFields): Uint8Array | undefined {
    return this.#gossip.ownRecord.sealAnnexAlone(changedFields(NO_FIELDS, fields))
  }

  // ---- events

  #onConnectionEvent({ type, peer }: EventOf<ConnectionEvent>): void {
    if (type === 'connected') this.#onConnected(peer)
    else if (type === 'disconnected') this.#onDisconnected(peer)
    else if (type === 'connect-failed') this.#membership.onConnectFailed(peer, this.#now)
    else this.#membership.onUnreached(peer, this.#now)
  }

  #onObjectEvent(event: ObjectEvent): void {
    // No component waits for the removal of old directories.
    if (event.type === 'done' && event.command === 'clean' && event.ok) return
    this.#context.report('objectEvent')
    const object = this.#objects.get(event.object)
    switch (event.type) {
      case 'wanted':
        return object?.futureSos.want(event.version)
      case 'done':
        if (event.command === 'end') return this.#components.objects.removals?.onDone(event, this.#now)
        if (event.command === 'check') return this.#components.objects.turns?.onChecked(event, this.#now)
        return object?.onDone(event, this.#now)
      case 'measured':
        return object?.onMeasured(event, this.#now)
      case 'route-words':
        return object?.traffic?.onRouteWords(event)
      case 'died':
        return object?.onDied(event, this.#now)
      case 'repaired':
        return object?.onRepaired(this.#now)
      case 'workers': {
        const changed = object && withWorkerCrashes(object.state, event, this.#releases)
        return changed && object.persistState(changed)
      }
      case 'copy-lost':
        object?.recovery?.onCopyLost(event.attempt)
        return object?.upgrade?.onCopyLost(event.attempt)
      case 'data-use':
        return object?.decision.onDataUse(event.reason)
      case 'quarantined':
        return object?.futureSos.onQuarantined(event.version, event.reason)
      case 'readiness':
        if (event.hang !== undefined) this.#components.objects.openTurns()
        return object?.server?.onReadiness(event, this.#now)
      case 'rehearsal':
        return object?.host.rehearsals?.onEvent(object, event)
      case 'compared-later':
        return object && this.#releases.laterComparisons?.onCompared(object, event, this.#now)
      case 'smoke-tested':
        return object && this.#releases.onSmokeTested(object, event, this.#now)
      default:
        event satisfies never
    }
  }

  #onHostEvent(event: EventOf<HostEvent>): void {
    if (event.type === 'attributed') return this.#releases.onAttributed(event)
    if (event.type === 'clock') return this.#onClock(event)
    this.#context.report('objectEvent')
    if (event.type === 'schedule-answer') this.#host.customSchedules.onAnswer(event, this.#now)
    else if (event.type === 'migrated') this.#releases.runs?.onEnded(event)
    else if (event.type === 'corrected') this.#releases.releaseMemory?.onCorrected(event)
    else if (event.type === 'adopt') this.#onAdopt(event)
    else this.#onStopping()
  }

  #onStopping(): void {
    this.#releases.runs?.onStopping()
    this.#gossip.hosts?.flush(this.#now)
  }

  #onTurnRequest(event: EventOf<'turn' | 'forced-restart' | 'pass-offline' | 'deleted-files'>): void {
    this.#context.report('objectEvent')
    const turns = this.#components.objects.openTurns()
    if (event.type === 'turn') turns.onLocalRequest(event.request)
    else if (event.type === 'forced-restart') turns.onForcedOrder(event, this.#now)
    else if (event.type === 'pass-offline') turns.onPassOffline(event)
    else if (this.#components.objects.removals?.isOver(event.object) !== true) {
      this.#host.deletedFiles ??= new DeletedFiles()
      this.#host.deletedFiles.onReport(event)
    }
  }

  #onAddresses({ addresses }: EventOf<'addresses'>): void {
    this.#context.addresses = addresses
    this.#context.report('identity')
  }

  #onOwnChange(event: EventOf<'ticket' | 'labels' | 'addresses' | 'annex'>): void {
    switch (event.type) {
      case 'ticket':
        for (const root of event.roots ?? []) this.#gossip.roots.receive(root)
        return this.#context.admission.renew(event.ticket)
      case 'labels':
        return this.#onLabels(event)
      case 'addresses':
        return this.#onAddresses(event)
      case 'annex':
        return this.#onAnnex(event.fields)
    }
  }

  #onLabels({ labels }: EventOf<'labels'>): void {
    this.#context.labels = labels
    this.#context.report('identity')
    this.#context.report('conditions')
  }

  #onAdopt(event: EventOf<'adopt'>): void {
    this.#host.adopted.on(event, this.#objects.get(event.name), this.queries.isRemovedHere(event.name))
  }

  #onBundleEvent(
    event: EventOf<
      'receiving' | 'piece-sent' | 'piece-stored' | 'pieces-reused' | 'piece-lost' | 'unpacked' | 'make-room'
    >
  ): void {
    switch (event.type) {
      case 'receiving':
        return this.#pieces.onReceiving(event.peer, this.#now, event.begun)
      case 'piece-sent':
        return this.#pieces.onSent(event, this.#now)
      case 'piece-stored':
        return this.#onPieceStored(event)
      case 'pieces-reused':
        return this.#pieces.onReused(event)
      case 'piece-lost':
        return this.#pieces.onLost(event.bundle, event.index)
      case 'unpacked':
        return this.#onUnpacked(event)
      case 'make-room':
        return this.#onMakeRoom(event)
    }
  }

  #onPieceStored(event: EventOf<'piece-stored'>): void {
    const faultySender = this.#pieces.onStored(event, this.#now)
    if (event.full === true) this.#components.retention.freeSpace(event.bundle)
    if (faultySender !== undefined)
      this.#context.outbox.blame(
        faultySender,
        `piece ${event.index} of bundle ${event.bundle.slice(0, 12)} does not match its hash`
      )
  }

  #onMakeRoom({ request, bundle, isUploaded }: EventOf<'make-room'>): void {
    const hasRoom = this.#components.retention.makeRoom(bundle, isUploaded)
    this.#context.outbox.answer(request, hasRoom ? '' : new Refusal('NoSpace', 'all stored bundles are needed'))
  }

  #onClock(event: EventOf<'clock'>): void {
    this.#host.conditions.on(event, this.#now)
    // Start a round soon, so that neighbours can compare the new time with their clocks.
    this.#gossip.antiEntropy.wake(this.#now)
  }

  #onAnnex(fields: DriverFields): void {
    const before = this.#context.duplicates
    this.#context.annex = changedFields(this.#context.annex, fields)
    if ('duplicates' in fields) this.#gossip.ownRecord.resetBackoff()
    if (before !== undefined && this.#context.duplicates === undefined) this.#host.permit.reports.reset()
    this.#context.report('conditions')
  }

  #onConnected(peer: string): void {
    this.#context.admission.onConnected(peer)
    this.#membership.onConnected(peer, this.#now)
  }

  #onDisconnected(peer: string): void {
    this.#membership.onDisconnected(peer, this.#now)
    this.#gossip.antiEntropy.forget(peer)
    this.#gossip.roots.forget(peer)
    this.#gossip.clock.forget(peer)
    this.#pieces.forget(peer)
    this.#host.permit.reports.onDisconnected(peer)
    this.#context.admission.forget(peer)
  }

  #onUnpacked(event: EventOf<'unpacked'>): void {
    this.#pieces.onUnpacked(event, this.#now)
    if (event.ok) return
    if (event.full === true) this.#components.retention.freeSpace(event.bundle)
    const name = event.wrong === true ? 'WrongBundle' : 'UnpackFailed'
    this.#context.outbox.alarm(name, event.reason, { bundle: event.bundle }, event.fix)
  }

  #boot(bundles: EventOf<'boot'>['bundles']): void {
    this.#hasBooted = true
    this.#host.departure.join()
    this.#host.adopted.boot()
    this.#releases.boot(this.#now)
    // Take the incarnation from the clock, so that it also exceeds the incarnations of any earlier runs that this disk has no
    // record of (P12).
    this.#gossip.ownRecord.startIncarnation(Math.floor(this.#context.unixTime() / 1000) - 1)
    this.#gossip.roots.persist()
    this.#pieces.boot(bundles)
    this.#onLogChange()
    // If the disk has lost code that objects need, it is unpacked again before they start.
    this.#components.retention.tick(this.#now)
    const { outage, permit } = this.#host
    outage.restore(this.#now)
    this.#components.objects.removals?.boot(this.#now)
    permit.start(outage.keepsPermit, this.#now)
    for (const object of this.#objects.values()) object.boot()
  }

  #onPublished({ from, topic, bytes, unreached }: EventOf<'published'>): void {
    const { ingest, roots, antiEntropy } = this.#gossip
    if (!this.#context.admission.admits(from) && !this.#context.admission.spend()) return
    const learned = topic === 'entry' ? ingest.receiveEntry(bytes) : ingest.receiveStatement(bytes)
    const hasUnknownKey = learned.what === 'forged' && learned.refusal.code === 'UnknownKey'
    if (hasUnknownKey && roots.toleratesUnknownKey(from)) return this.#pullRateLimited(from)
    this.#isAcceptable(from, learned)
    // The broadcast of this entry's parent was lost, so fetch the parent from the sender.
    if (learned.what === 'orphan') this.#pullRateLimited(from)
    if (learned.what !== 'new') return
    antiEntropy.wakeAfterBroadcast(this.#now)
    // A peer on somebody else's libp2p node has no gossipsub, and would otherwise wait for a round of anti-entropy.
    for (const peer of unreached ?? []) if (this.#context.isNeighbour(peer)) antiEntropy.sendSummary(peer)
  }

  #onMessage({ from, message, roundTripMs }: EventOf<'message'>): void {
    if (message.kind === 'neighbour' && message.record !== undefined)
      this.#context.admission.onIntroduction(from, message.record)
    if (!this.#context.admission.mayReceive(from, message.kind)) return
    if (message.kind === 'summary' || message.kind === 'digest') this.#releases.onExchange()
    switch (message.kind) {
      case 'ticket':
        return this.#context.admission.onTicket(from, message.ticket, message.root)
      case 'summary':
        // Summaries are sent only to neighbours, so a sender that is not a neighbour must have missed a `leave`.
        if (!this.#context.isNeighbour(from)) this.#membership.neighbours.sendLeave(from)
        this.#gossip.clock.onPeerTime(from, message.time, this.#now)
        this.#gossip.hosts?.onSummary(from, message)
        this.#gossip.antiEntropy.scheduleWithin(this.#gossip.census.onSummary(from, message, this.#now), this.#now)
        return this.#gossip.antiEntropy.onSummary(from, message, this.#now)
      case 'census':
        return this.#gossip.antiEntropy.scheduleWithin(
          this.#gossip.census.onMessage(from, message, this.#now),
          this.#now
        )
      case 'digest':
        return this.#onDigest(from, message)
      case 'halt':
        return this.#onHalt(from, message)
      case 'request':
        return this.#gossip.antiEntropy.onRequest(from, message, this.#now)
      case 'delta':
        return this.#onDelta(from, message)
      case 'have':
        return this.#pieces.onHave(from, message, roundTripMs)
      case 'want':
        return this.#pieces.onWant(from, message, this.#now)
      case 'piece':
        return this.#pieces.onPiece(from, message, this.#now, roundTripMs)
      case 'lack':
        return this.#pieces.onLack(from, message, this.#now)
      case 'queued':
        return this.#pieces.onQueued(from, message, this.#now)
      case 'withdraw':
        return this.#pieces.onWithdraw(from, message, this.#now)
      case 'neighbour': {
        const added = this.#membership.onNeighbour(from, message, this.#now)
        const { changes } = this.#gossip.view
        // The sender of an `ask` has not seen this peer's record yet, so the sender's record does not count as a report of
        // grants (P12).
        const isReport = message.what === 'accept'
        if (message.record !== undefined && !this.#onRecordBytes(from, message.record, this.#now, isReport)) return
        if (added !== undefined) this.#greet(added)
        if (added !== undefined && message.what === 'accept') this.#gossip.neighbourUpdates.onAccepted(added, this.#now)
        // The sender has received this peer's record in an `ask` or an `accept`, and those messages cannot carry an annex.
        const isGreetedMember = added !== undefined && this.#membership.isGroupMember(from)
        if (this.#membership.neighbours.has(from) && !isGreetedMember) this.#gossip.antiEntropy.pushOwnAnnex(from)
        // In a small fleet, other peers wait for the record that came with the message.
        if (this.#gossip.view.changes !== changes && this.#context.fleet.awaitsEveryChange)
          this.#gossip.antiEntropy.wake(this.#now)
        return
      }
      case 'seek':
        return this.#membership.neighbours.reversal.onSeek(from, message, this.#now)
      case 'shuffle':
        return this.#membership.onShuffle(from, message, this.#now)
      default:
        message satisfies never
    }
  }

  /** Sends a new neighbour a summary and the list of pieces that this peer has. */
  #greet(peer: string): void {
    this.#releases.halts?.remind(peer)
    this.#gossip.hosts?.onNeighbour(peer)
    // A group member may have missed records that were pushed before it became a neighbour.
    if (this.#membership.isGroupMember(peer))
      for (const signed of this.#gossip.view.forGroup()) this.#gossip.antiEntropy.push([peer], signed)
    this.#gossip.antiEntropy.greet(peer)
    this.#pieces.announceTo(peer)
  }

  #onDigest(from: string, digest: MessageOf<'digest'>): void {
    const { halts } = this.#releases
    if (halts !== undefined && digest.tips.every(({ version }) => version < this.#context.log.head.version))
      halts.warn(from)
    this.#gossip.antiEntropy.onDigest(from, digest, this.#now)
  }

  #onHalt(from: string, message: MessageOf<'halt'>): void {
    const learned = this.#gossip.ingest.receiveSighting(from, message)
    if (this.#isAcceptable(from, learned) && learned.sighting !== undefined)
      this.#releases.onReportOffered(from, learned.sighting, message.ageMs)
  }

  /** Called when the view has stored a record or an annex. */
  #onHeard(peer: string): void {
    if (peer === this.#context.self) return
    this.#releases.readVerdicts(peer)
    this.#gossip.hosts?.onHeard(peer)
    const signed = this.#gossip.view.signed(peer)
    if (signed !== undefined) this.#releases.readFaults(signed)
  }

  #onDelta(from: string, delta: Extract<Message, { kind: 'delta' }>): void {
    let news = false
    let orphans = false
    const isMember = this.#context.admission.admits(from)
    const isTaken = (): boolean => isMember || this.#context.admission.spend()
    for (const bytes of delta.roots ?? []) {
      if (!isTaken()) return
      const learned = this.#gossip.roots.receive(bytes)
      if (!this.#isAcceptable(from, learned)) return
      news ||= learned.what === 'new'
    }
    for (const bytes of delta.entries) {
      if (!isTaken()) return
      const learned = this.#gossip.ingest.receiveEntry(bytes)
      if (!this.#isAcceptable(from, learned)) return
      news ||= learned.what === 'new'
      orphans ||= learned.what === 'orphan'
    }
    for (const bytes of delta.statements) {
      if (!isTaken()) return
      const learned = this.#gossip.ingest.receiveStatement(bytes)
      if (!this.#isAcceptable(from, learned)) return
      news ||= learned.what === 'new'
    }
    // This peer did not receive the broadcast, so its neighbours may not have received it either. Send them a summary now.
    if (news)
      for (const peer of this.#membership.neighbours.all())
        if (peer !== from) this.#gossip.antiEntropy.sendSummary(peer)
    if (!isMember) return
    for (const [at, bytes] of delta.records.entries()) {
      if (!this.#onRecordBytes(from, bytes, this.#now - (delta.agesMs?.[at] ?? 0))) return
    }
    for (const bytes of delta.annexes ?? []) if (!this.#onAnnexBytes(from, bytes)) return
    // Each round starts another series of deltas. Only the series that is ahead goes on, or every entry would arrive many times.
    const isRepeated = !news && delta.entries.length > 0 && this.#context.log.size >= MAX_DELTA_ENTRIES
    if (delta.more && !isRepeated) this.#gossip.antiEntropy.pull(from)
    // The delta contained entries without their parents, although an honest peer would have included the parents. Ask again,
    // subject to the rate limit.
    else if (orphans) this.#pullRateLimited(from)
  }

  /** Returns false if the record is forged, in which case the sender is disconnected. */
  #onRecordBytes(from: string, bytes: Uint8Array, heardAt: number, isReport = true): boolean {
    const learned = this.#gossip.ingest.receiveRecord(bytes, heardAt)
    if (!this.#isAcceptable(from, learned)) return false
    const record = learned.signed?.record
    if (record?.peer === this.#context.self) this.#onRecordWithOwnKey(record, learned.what === 'new')
    else if (record !== undefined && learned.what === 'new') this.#onRecord(record)
    if (isReport && record?.peer === from) this.#onReport(record)
    return true
  }

  /** Returns false if the annex is forged. */
  #onAnnexBytes(from: string, bytes: Uint8Array): boolean {
    const learned = this.#gossip.ingest.receiveAnnex(bytes)
    const { peer, isAwaited } = learned
    if (peer === undefined) return this.#isAcceptable(from, learned)
    this.#onHeard(peer)
    if (isAwaited && (this.#context.fleet.awaitsEveryChange || this.#gossip.view.judged.isAwaited(peer)))
      this.#gossip.antiEntropy.wake(this.#now, [peer])
    return true
  }

  /** Handles a current record that a peer has sent about itself. Such a record counts as a report of that peer's grants (P12). */
  #onReport(record: PeerRecord): void {
    if (record.group === null) return
    const known = this.#gossip.view.get(record.peer)
    // If the sender's clock was behind at startup, this peer may hold an old record from the sender that appears newer. The
    // sender will supersede that record when it sees it.
    if (known?.incarnation !== record.incarnation || known.counter !== record.counter) return
    this.#host.permit.onReport(record)
  }

  #onRecord(record: PeerRecord): void {
    this.#onHeard(record.peer)
    if (hasLeft(record)) this.#membership.onLeft(record.peer)
    if (isAlarming(this.#context.log.schema, record)) this.#gossip.antiEntropy.wake(this.#now, [record.peer])
    else if (record.group !== null && record.group === this.#context.init.group)
      this.#gossip.antiEntropy.wake(this.#now)
  }

  /**
   * Handles a record signed with this peer's key. Records from an earlier process may arrive in any order, because the peers
   * that forward them may be out of date.
   */
  #onRecordWithOwnKey({ incarnation, permit, addresses }: PeerRecord, isNew: boolean): void {
    if (isNew || incarnation < (this.#gossip.view.get(this.#context.self)?.incarnation ?? 0))
      this.#host.permit.recall(permit)
    if (!isNew) return
    this.#gossip.ownRecord.onForeignRecord(incarnation, this.#now)
    const isOwnIncarnation = incarnation === this.#gossip.ownRecord.incarnation
    this.#context.outbox.send({ type: 'contested', addresses, ...(isOwnIncarnation && { isOwnIncarnation }) })
  }

  /** Returns false for a forgery. The only consequence of a forgery is that its sender is disconnected. */
  #isAcceptable(from: string, learned: Ingested): boolean {
    if (learned.what === 'forged') {
      this.#context.outbox.blame(from, `${learned.refusal.name}: ${learned.refusal.message}`)
      return false
    }
    if (learned.what === 'unfit') this.#context.outbox.alarm(learned.refusal.code, learned.refusal.message)
    return true
  }

  #onHeadSeen(event: EventOf<'head-seen'>): void {
    const behind =
      !this.#context.log.has(event.head.hash) &&
      event.head.version >= this.#context.log.head.version &&
      event.head.version > 0
    if (!behind && event.statements === this.#context.statements.digest) return
    this.#pullRateLimited(event.from)
  }

  #pullRateLimited(peer: string): void {
    if (!this.#membership.neighbours.isConnected(peer) || !this.#context.admission.admits(peer)) return
    this.#gossip.antiEntropy.pullRateLimited(peer, this.#now)
  }

  /** Adds the objects that new entries introduce. The objects run next, and report the download progress of their bundles. */
  #onLogChange(): void {
    this.#knownLog = this.#context.log.size
    for (const state of hostedStates(this.#states, this.#context.log, this.#context.init.classes)) {
      this.#components.objects.add(state)
      this.#states.delete(state.object)
    }
    this.#releases.onLogChange()
    this.#components.retention.register()
    this.#gossip.antiEntropy.wakeAfterBroadcast(this.#now)
  }

  // ---- restart

  #restore(snapshot: ReadonlyMap<string, unknown>): void {
    this.#gossip.roots.restore(keptBytes(snapshot, 'root/'))
    this.#gossip.ingest.restore(keptBytes(snapshot, 'entry/'), entriesUnder(snapshot, 'statement/'))
    this.#host.acceptances?.restore(snapshot)
    this.#host.directives?.restore(snapshot)
    this.#releases.restore(snapshot)
    // Discard the resulting writes, because the restored data is already durable.
    this.#context.outbox.drain()
  }

  // ---- shortcuts

  get #now(): number {
    return this.#context.time
  }
  get #membership(): Membership {
    return this.#components.membership
  }
  get #objects(): ReadonlyMap<string, HostedObject> {
    return this.#components.objects.byName
  }
  get #host(): ObjectHost {
    return this.#components.host
  }
  get #releases(): Releases {
    return this.#components.host.releases
  }
}
