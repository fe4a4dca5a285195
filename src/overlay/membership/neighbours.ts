/**
 * Maintains the neighbours, which are the bounded, symmetric set of peers to gossip with (HyParView's active view; SPEC O2).
 * All members of this peer's group are neighbours. Up to `limits.degree` other peers, called strangers, are added. Unlike in
 * HyParView, a peer with enough neighbours may refuse a request, and occasionally replaces a neighbour at random, which heals
 * partitions.
 */

import { SmallMap } from '../../small-map.ts'
import { shortened } from '../../waiting-times.ts'
import type { SelfRecord } from '../gossip/self-record.ts'
import type { View } from '../gossip/view.ts'
import { MAX_INTRODUCED, type MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { hasLeft } from '../protocol/record.ts'
import type { AddressBook } from './address-book.ts'
import { ConnectionReversal } from './connection-reversal.ts'

const FIRST_RETRY_MS = 500
const MAX_RETRY_MS = 30_000
/**
 * After this many unanswered dials, which take about ten minutes, a stranger is dialled less often. It is assumed to be down,
 * and will dial other peers itself when it restarts.
 */
const DIALS_TO_ABSENT = 25
const MAX_ABSENT_MS = 8 * 60_000
/**
 * The interval for dialling an absent bootstrap peer while no neighbour is missing. It can be long, because many peers dial the
 * bootstrap peer, so one of them will reach it soon after it starts.
 */
const MAX_LATE_SEED_MS = 60 * 60_000
/** The maximum back-off after a refusal. */
const MAX_REFUSAL_MS = 15 * 60_000
/** The maximum number of concurrent dials, so that a fleet that starts on one host does not overload it. */
const MAX_DIALS = 4
/** A peer counts as unreachable after this many unanswered dials. The dials take a few seconds, which is longer than a restart takes. */
const DIALS_TO_UNREACHABLE = 3
/** After this many unanswered dials, other peers are used to ask the peer to dial back. */
const DIALS_TO_REVERSAL = 2
const ASK_TIMEOUT_MS = 5_000
/** If a dial takes longer than this, another peer is dialled concurrently. */
const SLOW_DIAL_MS = 5_000
/**
 * Lost strangers are replaced only when fewer than this fraction of `degree` remain, because most lost strangers reconnect by
 * themselves.
 */
const ENOUGH = 3 / 4

/** The fraction of explorations that go to a bootstrap peer or a persisted contact. */
const SEEDS_EXPLORED = 0.25
/** The maximum number of peers whose back-off is remembered. */
const MAX_DIALS_REMEMBERED = 512

const NO_PEERS: readonly string[] = []

type NeighbourMessage = MessageOf<'neighbour'>

interface Dial {
  /** The number of consecutive dials and requests that did not yield a neighbour. */
  failures: number
  /** The earliest time of the next dial. */
  notBefore: number
  underWay: boolean
  /** The number of consecutive dials without any response. A refusal counts as a response. */
  unanswered?: number
  /** When the last of those dials failed. */
  failedAt?: number | undefined
}

export class Neighbours {
  readonly #context: PeerContext
  readonly #view: View
  readonly #book: AddressBook
  readonly #ownRecord: SelfRecord
  /** This is created on demand, when this peer first sends or receives a `seek`. */
  #reversal: ConnectionReversal | undefined
  /** Whether this peer is leaving the fleet or has left it. */
  isClosed = false
  /** The time at which each pending request to become a neighbour was sent. */
  readonly #asked = new SmallMap<string, number>()
  readonly #dials = new SmallMap<string, Dial>()
  /** The time of the last exploration, and the delay until the next one as a multiple of the mean interval. */
  #exploredAt = 0
  #exploreFactor = 0
  /** The peers that were just evicted to make room for this peer. They have a free slot, so they are asked first. */
  #introduced: readonly string[] = NO_PEERS
  /** The stranger that will replace a neighbour if it accepts. */
  #exploredPeer = ''
  /** Whether this peer has reached `degree` strangers and still has enough of them. */
  #isFilled = false

  constructor(context: PeerContext, view: View, book: AddressBook, ownRecord: SelfRecord) {
    this.#context = context
    this.#view = view
    this.#book = book
    this.#ownRecord = ownRecord
  }

  has(peer: string): boolean {
    return this.#context.isNeighbour(peer)
  }
  all(): readonly string[] {
    return this.#context.neighbours
  }
  get size(): number {
    return this.#context.neighbours.length
  }
  get connected(): readonly string[] {
    return this.#context.connected
  }
  isConnected(peer: string): boolean {
    return this.#context.connected.includes(peer)
  }

  get reversal(): ConnectionReversal {
    this.#reversal ??= new ConnectionReversal(this.#context, this.#book)
    return this.#reversal
  }
  /**
   * Returns the time at which to retry. In a large fleet, an unreachable stranger is not asked to dial back, because any other
   * stranger can take its place.
   */
  #requestReversal(peer: string, now: number): number {
    if (this.#context.fleet.replacesStrangers && !this.#isGroup(peer)) return Number.POSITIVE_INFINITY
    return this.reversal.request(peer, now)
  }

  /** Whether a peer is eligible to be a neighbour. */
  #isFit(peer: string): boolean {
    return !this.isClosed && !hasLeft(this.#view.get(peer))
  }

  /** Whether `tick` has nothing to do, regardless of which peers are connected. */
  get isIdle(): boolean {
    return (
      this.#asked.size === 0 && this.#dials.size === 0 && this.#view.groupMembers.size === 0 && this.missingCount === 0
    )
  }

  /** The number of strangers that this peer lacks, or 0 while it has enough. */
  get missingCount(): number {
    const { degree } = this.#context.limits
    const strangers = this.#countStrangers()
    return strangers >= (this.#isFilled ? degree * ENOUGH : degree) ? 0 : degree - strangers
  }

  onConnected(peer: string, now: number): void {
    this.#reversal?.onConnected(peer)
    if (!this.isConnected(peer)) this.#context.connected = this.#context.connected.concat([peer])
    // The side that dialled sends the `ask`.
    const isDialled = this.#dials.get(peer)?.underWay === true
    // A bootstrap peer that came up late replaces another neighbour, just as an explored peer does.
    if (isDialled && this.#isLateSeed(peer)) this.#exploredPeer = peer
    this.#dials.delete(peer)
    if (!isDialled || this.has(peer) || !this.#wants(peer)) return
    // In a private fleet, the request waits for the peer's ticket, which is on its way.
    if (this.#context.admission.admits(peer)) this.#ask(peer, now)
    else this.#asked.set(peer, now)
  }

  /** Sends the request that has waited for a peer's ticket. */
  onAdmitted(peer: string, now: number): void {
    if (this.#asked.has(peer)) this.#ask(peer, now)
  }

  #wants(peer: string): boolean {
    if (!this.#isFit(peer)) return false
    return this.#isGroup(peer) || this.#countStrangers() < this.#context.limits.degree || peer === this.#exploredPeer
  }

  onDisconnected(peer: string, now: number): void {
    this.#context.connected = without(this.#context.connected, peer)
    this.#asked.delete(peer)
    if (!this.#remove(peer)) return
    // The neighbour is probably restarting, so dial it again soon.
    if (this.#isGroup(peer) || this.missingCount > 0)
      this.#dials.set(peer, { failures: 0, notBefore: now + this.#jitter(FIRST_RETRY_MS), underWay: false })
  }

  /** Whether the recent dials to a peer went unanswered. The result is false if this peer has no reason to dial the other peer. */
  isUnreachable(peer: string, dials = DIALS_TO_UNREACHABLE): boolean {
    return !this.isConnected(peer) && (this.#dials.get(peer)?.unanswered ?? 0) >= dials && this.#wants(peer)
  }

  /** Returns when the last dial to a peer failed, and whether enough dials have failed in a row. */
  findFailedDial(peer: string): { at: number; isConclusive: boolean } | undefined {
    const { failedAt, unanswered = 0 } = this.#dials.get(peer) ?? {}
    return failedAt === undefined ? undefined : { at: failedAt, isConclusive: unanswered >= DIALS_TO_UNREACHABLE }
  }

  #hasFailedDials(peer: string): boolean {
    return (this.#dials.get(peer)?.unanswered ?? 0) > 0
  }

  onConnectFailed(peer: string, now: number): void {
    this.#reversal?.onConnectFailed(peer)
    const failures = (this.#dials.get(peer)?.failures ?? 0) + 1
    const unanswered = (this.#dials.get(peer)?.unanswered ?? 0) + 1
    // A peer without any neighbour keeps dialling often, because it may itself be the one that is cut off.
    const isAbsent = unanswered >= this.#dialsToAbsent && this.size > 0 && !this.#isGroup(peer)
    const absentMs = this.missingCount > 0 ? MAX_ABSENT_MS : MAX_LATE_SEED_MS
    const waitMs = isAbsent ? absentMs : Math.min(shortened(MAX_RETRY_MS), FIRST_RETRY_MS * 2 ** failures)
    const notBefore = now + this.#jitter(waitMs)
    this.#dials.set(peer, { failures, notBefore, underWay: false, unanswered, failedAt: now })
    this.#boundDials()
    if (unanswered >= DIALS_TO_REVERSAL && this.#wants(peer)) this.#requestReversal(peer, now)
  }

  /**
   * The number of unanswered dials after which a peer counts as absent. It is high in a small fleet, which may still be forming
   * and whose bootstrap peer may start a few minutes late. A large fleet will have formed long ago.
   */
  get #dialsToAbsent(): number {
    return this.#context.fleet.replacesStrangers && this.missingCount === 0 ? DIALS_TO_UNREACHABLE : DIALS_TO_ABSENT
  }

  /** Returns the sender if it has just become a neighbour. */
  onMessage(from: string, message: NeighbourMessage, now: number): string | undefined {
    switch (message.what) {
      case 'ask': {
        const hasRoom = this.#isGroup(from) || this.has(from) || this.#countStrangers() < this.#context.limits.degreeMax
        if (!this.#isFit(from) || (!hasRoom && !message.urgent)) {
          const others = this.#context.generator.sample(this.#context.neighbours, MAX_INTRODUCED)
          this.#send(from, 'refuse', this.#contactsOf(others))
          return undefined
        }
        // Tell the sender which neighbour was evicted. The sender asks that peer next, which gives the evicted peer a
        // replacement neighbour.
        const evicted = hasRoom ? undefined : this.#evictStranger()
        this.#send(from, 'accept', {
          ...this.#recordField(),
          ...this.#contactsOf(evicted === undefined ? [] : [evicted])
        })
        return this.#add(from)
      }
      case 'accept':
        this.#addIntroduced(message, now)
        // The response came after the timeout, and another peer has taken the slot. Sending `leave` keeps the sets symmetric.
        if (!this.#asked.delete(from) && !this.has(from) && !this.#wants(from)) {
          this.#send(from, 'leave')
          return undefined
        }
        if (from === this.#exploredPeer && this.#countStrangers() >= this.#context.limits.degree) this.#evictStranger()
        return this.#add(from)
      case 'refuse':
        this.#asked.delete(from)
        for (const contact of message.contacts ?? []) this.#book.addContact(contact, now)
        this.#onRefused(from, now)
        return undefined
      case 'leave':
        this.#remove(from)
        return undefined
    }
  }

  /** Corrects a peer that still believes it is a neighbour, because an earlier `leave` was lost. */
  sendLeave(peer: string): void {
    if (!this.#asked.has(peer)) this.#send(peer, 'leave')
  }

  /** Stores the contacts from an `accept`, which are the peers that were evicted to make room for this peer. */
  #addIntroduced({ contacts = [] }: NeighbourMessage, now: number): void {
    for (const contact of contacts) {
      if (contact.peer === this.#context.self || this.has(contact.peer)) continue
      this.#book.addContact(contact, now)
      this.#introduced = [contact.peer, ...this.#introduced].slice(0, this.#context.limits.degree)
    }
  }

  #contactsOf(peers: readonly string[]): { contacts?: { peer: string; addresses: string[] }[] } {
    const contacts = peers
      .map((peer) => ({ peer, addresses: [...this.#book.addresses(peer)] }))
      .filter(({ addresses }) => addresses.length > 0)
    return contacts.length === 0 ? {} : { contacts }
  }

  /** Drops all neighbours and refuses new ones, because this peer is leaving the fleet. */
  close(): void {
    this.isClosed = true
    for (const peer of this.all()) this.release(peer)
  }

  /** Drops a neighbour and notifies it. */
  release(peer: string): void {
    this.#asked.delete(peer)
    if (this.#remove(peer)) this.#send(peer, 'leave')
  }

  /** Dials a peer to find out whether it is alive. Returns whether a dial was started. */
  probe(peer: string, now: number): boolean {
    if (this.isConnected(peer) || this.#dials.get(peer)?.underWay === true) return false
    return this.#dial(peer, now)
  }

  /** Allows the next dial at once, because the peer has a new address. */
  endBackOff(peer: string, now: number): void {
    const dial = this.#dials.get(peer)
    if (dial === undefined || this.isConnected(peer)) return
    // A running dial does not have the address, and sets the next back-off when it fails.
    if (dial.underWay) dial.failures = 0
    else dial.notBefore = Math.min(dial.notBefore, now)
  }

  /** Backs off after a refusal. Otherwise a peer that lacks neighbours would keep asking even though all other peers have enough. */
  #onRefused(peer: string, now: number): void {
    const failures = (this.#dials.get(peer)?.failures ?? 0) + 1
    const waitMs = Math.min(MAX_REFUSAL_MS, shortened(MAX_RETRY_MS) * 2 ** Math.min(failures - 1, 10))
    this.#dials.set(peer, { failures, notBefore: now + this.#jitter(waitMs), underWay: false })
    this.#boundDials()
  }

  /** Dials and asks peers to replace missing neighbours. Returns the time of the next attempt. */
  tick(now: number): number {
    if (this.#asked.size > 0)
      for (const [peer, at] of this.#asked) if (at + ASK_TIMEOUT_MS <= now) this.#asked.delete(peer)
    let next = Number.POSITIVE_INFINITY
    const group = this.#view.groupMembers
    if (group.size > 0) for (const peer of group) if (!this.has(peer)) next = Math.min(next, this.#pursue(peer, now))
    const missing = this.missingCount
    this.#isFilled = missing === 0
    if (missing > 0) next = Math.min(next, this.#pursueStrangers(missing, now))
    else if (this.#dials.size > 0) next = Math.min(next, this.#pursueLateSeeds(now))
    if (this.#asked.size > 0) for (const at of this.#asked.values()) next = Math.min(next, at + ASK_TIMEOUT_MS)
    return Math.min(next, this.#explore(now))
  }

  /**
   * Keeps dialling bootstrap peers that were down, even if no neighbour is missing. A bootstrap peer may know no other peer,
   * and would stay alone until it is dialled. After about ten minutes, the dials become rare.
   */
  #pursueLateSeeds(now: number): number {
    let next = Number.POSITIVE_INFINITY
    for (const { peer } of this.#context.init.bootstrap)
      if (this.#isLateSeed(peer) && this.#isFit(peer)) next = Math.min(next, this.#pursue(peer, now))
    return next
  }

  #isLateSeed(peer: string): boolean {
    if (!this.#hasFailedDials(peer) || this.has(peer)) return false
    return this.#context.init.bootstrap.some((one) => one.peer === peer)
  }

  /**
   * Occasionally replaces a neighbour with a random stranger. Otherwise the two halves of a partitioned fleet would never
   * reconnect, because each half has filled its neighbour slots in the meantime.
   */
  #explore(now: number): number {
    if (this.#exploredAt === 0) this.#planExploration(now)
    // The delay is stored as a factor, so that it adapts if the fleet turns out to be large.
    const everyMs = this.#context.fleet.exploreMs
    const exploreAt = this.#exploredAt + Math.ceil(everyMs * this.#exploreFactor)
    if (now < exploreAt) return exploreAt
    this.#planExploration(now)
    const isStranger = (peer: string) => !this.has(peer) && !this.#isGroup(peer) && this.#isFit(peer)
    // After a long partition, the seeds may be the only peers of the other half that are still known.
    const seeds = this.#context.generator.chance(SEEDS_EXPLORED) ? this.#seeds() : []
    const strangers = [seeds, [...this.#book.candidates()]].map((list) => list.filter(isStranger))
    const list = strangers.find((one) => one.length > 0)
    if (list !== undefined) {
      this.#exploredPeer = this.#context.generator.pick(list)
      const dial = this.#dials.get(this.#exploredPeer)
      if (dial !== undefined) dial.notBefore = now
      this.#pursue(this.#exploredPeer, now)
    }
    return now + Math.ceil(everyMs * this.#exploreFactor)
  }

  #planExploration(now: number): void {
    this.#exploredAt = now
    this.#exploreFactor = 0.5 + this.#context.generator.fraction()
  }

  #pursueStrangers(missing: number, now: number): number {
    let next = Number.POSITIVE_INFINITY
    let begun = 0
    for (const peer of this.#asked.keys()) if (!this.#isGroup(peer)) begun += 1
    for (const [peer, { underWay, notBefore }] of this.#dials) {
      if (!underWay || notBefore + SLOW_DIAL_MS <= now || this.#isGroup(peer)) continue
      begun += 1
      next = Math.min(next, notBefore + SLOW_DIAL_MS)
    }
    for (const peer of this.#strangers()) {
      if (begun >= missing) break
      if (this.#asked.has(peer) || this.has(peer) || this.#isGroup(peer) || !this.#isFit(peer)) continue
      // A dial in progress was counted above, unless it is slow. In that case another peer is dialled as well.
      if (this.#dials.get(peer)?.underWay === true) continue
      const at = this.#pursue(peer, now)
      const isDialled = this.#dials.get(peer)?.underWay === true
      if (isDialled || this.#asked.has(peer)) begun += 1
      next = Math.min(next, isDialled ? now + SLOW_DIAL_MS : at)
    }
    if (this.#introduced.length > 0)
      this.#introduced = this.#introduced.filter((peer) => !this.#asked.has(peer) && !this.#dials.has(peer))
    return next
  }

  /** Yields the peers to ask, possibly with duplicates. Peers with a free slot come first, and the seeds last. */
  *#strangers(): IterableIterator<string> {
    yield* this.#introduced
    yield* this.#book.candidates()
    yield* this.#seeds()
  }

  #seeds(): string[] {
    return this.#book
      .seeds()
      .map((one) => one.peer)
      .filter((peer) => peer !== this.#context.self)
  }

  /** Takes the next step towards making `peer` a neighbour. Returns the time of the following step. */
  #pursue(peer: string, now: number): number {
    if (this.#asked.has(peer)) return this.#asked.get(peer)! + ASK_TIMEOUT_MS
    const dial = this.#dials.get(peer)
    if (dial?.underWay === true) return Number.POSITIVE_INFINITY
    if (dial !== undefined && dial.notBefore > now) return dial.notBefore
    if (this.isConnected(peer)) {
      this.#ask(peer, now)
      return now + ASK_TIMEOUT_MS
    }
    if (this.#book.dialAddresses(peer).length === 0) return this.#requestReversal(peer, now)
    return this.#dial(peer, now) ? Number.POSITIVE_INFINITY : now + this.#jitter(FIRST_RETRY_MS)
  }

  #dial(peer: string, now: number): boolean {
    let underWay = 0
    for (const dial of this.#dials.values()) if (dial.underWay) underWay += 1
    if (underWay >= MAX_DIALS) return false
    const { failures = 0, unanswered = 0, failedAt } = this.#dials.get(peer) ?? {}
    this.#dials.set(peer, { failures, notBefore: now, underWay: true, unanswered, failedAt })
    this.#context.outbox.send({ type: 'connect', peer, addresses: this.#book.dialAddresses(peer) })
    return true
  }

  #ask(peer: string, now: number): void {
    const { admission } = this.#context
    const isAdmitted = admission.admits(peer)
    // The record quotes the output of failing services (A4). Without it, the request needs the ticket to introduce this peer.
    if (!isAdmitted) admission.onConnected(peer)
    this.#asked.set(peer, now)
    this.#send(peer, 'ask', { ...(isAdmitted && this.#recordField()), urgent: this.#isUrgent() })
  }

  #recordField(): { record?: Uint8Array } {
    const record = this.#ownRecord.bytes
    return record === undefined ? {} : { record }
  }

  /**
   * Whether a request must not be refused, like a high-priority request in HyParView. That is the case if this peer has no
   * neighbour or has fewer than `degree / 2` strangers. Otherwise a few peers that only know each other would be cut off from
   * the fleet.
   */
  #isUrgent(): boolean {
    return this.size === 0 || this.#countStrangers() < this.#context.limits.degree / 2
  }

  #send(peer: string, what: NeighbourMessage['what'], more: Partial<NeighbourMessage> = {}): void {
    this.#context.outbox.sendMessage(peer, { kind: 'neighbour', what, urgent: false, ...more })
  }

  #add(peer: string): string | undefined {
    this.#asked.delete(peer)
    if (this.has(peer)) return undefined
    this.#context.neighbours = this.#context.neighbours.concat([peer])
    return peer
  }

  #remove(peer: string): boolean {
    const before = this.#context.neighbours
    this.#context.neighbours = without(before, peer)
    return this.#context.neighbours.length < before.length
  }

  #evictStranger(): string | undefined {
    const others = this.#context.neighbours.filter((peer) => !this.#isGroup(peer))
    const victim = others[this.#context.generator.below(Math.max(1, others.length))]
    if (victim === undefined) return undefined
    this.#remove(victim)
    this.#send(victim, 'leave')
    return victim
  }

  #countStrangers(): number {
    if (this.#view.groupMembers.size === 0) return this.#context.neighbours.length
    let count = 0
    for (const peer of this.#context.neighbours) if (!this.#isGroup(peer)) count += 1
    return count
  }

  #isGroup(peer: string): boolean {
    return this.#view.groupMembers.has(peer)
  }

  #boundDials(): void {
    for (const [peer, dial] of this.#dials) {
      if (this.#dials.size <= MAX_DIALS_REMEMBERED) return
      if (!dial.underWay) this.#dials.delete(peer)
    }
  }

  #jitter(ms: number): number {
    return Math.ceil(ms * (0.5 + this.#context.generator.fraction()))
  }
}

function without(list: readonly string[], peer: string): readonly string[] {
  const at = list.indexOf(peer)
  return at < 0 ? list : list.toSpliced(at, 1)
}
