/** A network in virtual time between `LonePeer`s. It also plays their disks for pieces, and their hosts. */
import type { Peer } from '../../../src/overlay/peer.ts'
import type { Annex, SignedAnnex } from '../../../src/overlay/protocol/annex.ts'
import type { Authority, Effect, Event, Topic } from '../../../src/overlay/protocol/events.ts'
import { type Message, messageSchema } from '../../../src/overlay/protocol/messages.ts'
import type { PeerInit } from '../../../src/overlay/protocol/peer-defaults.ts'
import { LonePeer } from './lone-peer.ts'
import { Signers } from './signers.ts'

const LATENCY_MS = 5
const HOST_MS = 100
const RESTART_MS = 100
const NEVER = Number.POSITIVE_INFINITY

interface Member {
  readonly driver: LonePeer
  /** The relays that hold a reservation for this peer. */
  readonly relays: Set<string>
  wakeAt: number
}

export class PeerNetwork {
  readonly world = new Signers()
  /** Peers that are frozen: they do not wake, and messages to them are lost, but their connections stay open. */
  readonly off = new Set<string>()
  /** Why a peer closed a session, or rejected a broadcast. */
  readonly blamed: string[] = []
  readonly sent: { from: string; to: string; message: Message }[] = []
  now = 1_000_000_000
  /** Called for each step of each peer, before its effects are performed. */
  onStep: (name: string, event: Event, effects: readonly Effect[]) => void = () => undefined
  readonly #members = new Map<string, Member>()
  /** The pairs of peers that can reach each other, and the pairs that are connected. */
  readonly #ways = new Set<string>()
  readonly #links = new Set<string>()
  readonly #relaying = new Set<string>()
  #pending: { at: number; to: string; act: () => void }[] = []

  /**
   * @param authority real keys, in place of those of `world`
   */
  add(name: string, init: Partial<PeerInit> = {}, authority?: Authority): LonePeer {
    const seed = [...name].reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 1_000_000, 7)
    const own = { peer: name, addresses: [`address of ${name}`], seed, ...init }
    const onStep = (event: Event, effects: readonly Effect[]): void => {
      this.onStep(name, event, effects)
      for (const effect of effects) this.#perform(name, effect)
    }
    const driver = new LonePeer(own, undefined, { world: this.world, clock: this, authority, onStep, boots: false })
    this.#members.set(name, { driver, relays: new Set(), wakeAt: NEVER })
    driver.boot()
    return driver
  }

  driver(name: string): LonePeer {
    return this.#members.get(name)!.driver
  }
  peer(name: string): Peer {
    return this.driver(name).peer
  }
  get ids(): string[] {
    return this.peers.map(({ queries }) => queries.id)
  }
  get peers(): Peer[] {
    return [...this.#members.values()].map(({ driver }) => driver.peer)
  }
  get alarms(): string[] {
    return [...this.#members.values()].flatMap(({ driver }) => driver.alarms)
  }

  /** Returns one peer's copy of another peer's annex. */
  annex(at: string, of: string): Annex | undefined {
    return this.signedAnnex(at, of)?.annex
  }
  signedAnnex(at: string, of: string): SignedAnnex | undefined {
    return this.peer(at).queries.view.annexes.get(of)
  }

  /** Lets two peers reach each other, and tells the first one of the second. */
  join(one: string, other: string): void {
    this.way(one, other)
    this.step(one, { type: 'found', peer: other, addresses: [`address of ${other}`] })
  }

  /** Lets two peers reach each other, once they know an address. */
  way(one: string, other: string): void {
    this.#ways.add(pair(one, other))
  }

  /** Closes the connection between two peers. They cannot reach each other until `way` is called. */
  cut(one: string, other: string): void {
    this.#ways.delete(pair(one, other))
    if (!this.#links.delete(pair(one, other))) return
    this.step(one, { type: 'disconnected', peer: other })
    this.step(other, { type: 'disconnected', peer: one })
  }

  /** Stops the peer permanently. */
  remove(name: string): void {
    this.#members.delete(name)
    for (const pairs of [this.#ways, this.#links])
      for (const known of pairs) if (known.split(' ').includes(name)) pairs.delete(known)
    for (const other of this.#members.keys()) this.step(other, { type: 'disconnected', peer: name })
  }

  /** Makes a peer relay between the peers that are connected to it. */
  relay(name: string): void {
    this.#relaying.add(name)
  }

  connected(one: string, other: string): boolean {
    return this.#links.has(pair(one, other))
  }

  /** Starts a new process, on the peer's durable state or on an empty disk. */
  restart(name: string, keepsDisk = true): void {
    const { driver, relays } = this.#members.get(name)!
    for (const other of this.#members.keys())
      if (this.#links.delete(pair(name, other))) this.step(other, { type: 'disconnected', peer: name })
    if (!keepsDisk) driver.durable.clear()
    relays.clear()
    for (const other of this.#members.values()) other.relays.delete(name)
    this.off.delete(name)
    this.now += RESTART_MS
    driver.restart()
  }

  step(name: string, event: Event): void {
    this.driver(name).step(event)
  }

  /** Lets the time pass. */
  run(forMs: number): void {
    const end = this.now + forMs
    for (;;) {
      const running = [...this.#members].filter(([name]) => !this.off.has(name)).map(([, member]) => member)
      const next = Math.min(...running.map(({ wakeAt }) => wakeAt), ...this.#pending.map(({ at }) => at))
      if (next > end) break
      this.now = Math.max(this.now, next)
      const due = this.#pending.filter(({ at }) => at <= this.now)
      this.#pending = this.#pending.filter(({ at }) => at > this.now)
      for (const { to, act } of due) if (this.#members.has(to) && !this.off.has(to)) act()
      for (const member of running) {
        if (member.wakeAt > this.now) continue
        member.wakeAt = NEVER
        member.driver.step({ type: 'wake' })
      }
    }
    this.now = end
  }

  #perform(name: string, effect: Effect): void {
    switch (effect.type) {
      case 'wake':
        this.#members.get(name)!.wakeAt = effect.at
        return
      case 'disconnect':
        if (effect.blame) this.blamed.push(`${effect.peer}: ${effect.reason}`)
        return
      case 'connect':
        return this.#dial(name, effect.peer, effect.addresses)
      case 'reserve':
        return this.#reserve(name, effect.relay)
      case 'send':
        return this.#send(name, effect.to, effect.message)
      case 'publish':
        return this.#publish(name, effect.topic, effect.bytes)
      case 'send-piece': {
        const { to, bundle, index } = effect
        this.#send(name, to, { kind: 'piece', bundle, index, bytes: new Uint8Array(1) })
        return this.#later(name, { type: 'piece-sent', to, bundle, index })
      }
      case 'store-piece': {
        const { bundle, index, from } = effect
        return this.#later(name, { type: 'piece-stored', bundle, index, from, outcome: 'stored' })
      }
      case 'reuse-pieces':
        return this.#later(name, { type: 'pieces-reused', bundle: effect.bundle, pieces: new Uint8Array(1) })
      case 'run':
        this.#pending.push({ at: this.now + HOST_MS, to: name, act: () => this.driver(name).answerNext() })
    }
  }

  #reserve(name: string, relay: string): void {
    if (!this.#relaying.has(relay) || !this.connected(name, relay)) return
    const { relays } = this.#members.get(name)!
    relays.add(relay)
    this.#later(name, { type: 'annex', fields: { relays: [...relays] } })
  }

  #dial(from: string, to: string, addresses: readonly string[]): void {
    const isRelayed = [...(this.#members.get(to)?.relays ?? [])].some(
      (relay) =>
        addresses.includes(`${relay}/p2p-circuit/p2p/${to}`) && this.connected(from, relay) && this.connected(relay, to)
    )
    if (this.off.has(to) || !(this.#ways.has(pair(from, to)) || isRelayed))
      return this.#later(from, { type: 'connect-failed', peer: to, reason: 'there is no way' })
    if (this.connected(from, to)) return
    this.#links.add(pair(from, to))
    this.#later(from, { type: 'connected', peer: to })
    this.#later(to, { type: 'connected', peer: from })
  }

  #send(from: string, to: string, message: Message): void {
    if (!this.connected(from, to)) return
    this.sent.push({ from, to, message })
    // Only peers with real keys have ids that the schema accepts.
    if (this.driver(from).authority !== undefined) messageSchema.parse(message)
    this.#later(to, { type: 'message', from, message })
  }

  /** A broadcast reaches the peers that are connected to its publisher. They do not forward it. */
  #publish(from: string, topic: Topic, bytes: Uint8Array): void {
    for (const to of this.#members.keys()) {
      if (!this.connected(from, to) || this.off.has(to)) continue
      if (this.peer(to).judge(topic, bytes) === 'reject') this.blamed.push(`${from}: a broadcast was rejected`)
      else this.#later(to, { type: 'published', from, topic, bytes })
    }
  }

  #later(to: string, event: Event): void {
    if (!this.off.has(to)) this.#pending.push({ at: this.now + LATENCY_MS, to, act: () => this.step(to, event) })
  }
}

const pair = (one: string, other: string): string => [one, other].sort().join(' ')
