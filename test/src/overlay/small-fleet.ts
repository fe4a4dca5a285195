/** A few cores that send each other messages in virtual time, of the present release or of the one before annexes. */

import { inVersion, type OverlayVersion } from '../../../node/network/earlier-releases.ts'
import { Peer } from '../../../src/overlay/peer.ts'
import type { Annex, SignedAnnex } from '../../../src/overlay/protocol/annex.ts'
import type { Effect, Event } from '../../../src/overlay/protocol/events.ts'
import type { Message } from '../../../src/overlay/protocol/messages.ts'
import type { PeerInit } from '../../../src/overlay/protocol/peer-defaults.ts'
import { Signers } from './signers.ts'

const LATENCY_MS = 5
const RESTART_MS = 100

interface Member {
  readonly name: string
  readonly version: OverlayVersion
  /** Relays that hold a reservation for it. */
  readonly relays: Set<string>
  readonly durable: Map<string, unknown>
  peer: Peer
  wakeAt: number
}

export class SmallFleet {
  readonly world = new Signers()
  readonly #members = new Map<string, Member>()
  /** Pairs that can reach each other, and those that are connected. */
  readonly #ways = new Set<string>()
  readonly #links = new Set<string>()
  /** Members that relay. */
  readonly #servers = new Set<string>()
  #inFlight: { at: number; to: string; event: Event }[] = []
  /** What ended sessions. */
  readonly blamed: string[] = []
  readonly sent: { from: string; to: string; message: Message }[] = []
  now = 1_000_000_000

  /** @param version the newest that it speaks; one before 1.2.0 knows no annexes */
  add(name: string, version: OverlayVersion = '1.2.0', init: Partial<PeerInit> = {}): void {
    const durable = new Map<string, unknown>()
    const peer = this.#make(name, durable, init)
    this.#members.set(name, { name, version, durable, peer, relays: new Set(), wakeAt: Number.POSITIVE_INFINITY })
    this.step(name, { type: 'boot', bundles: [] })
  }

  peer(name: string): Peer {
    return this.#members.get(name)!.peer
  }

  /** What one peer has of another's annex. */
  annex(at: string, of: string): Annex | undefined {
    return this.signedAnnex(at, of)?.annex
  }
  signedAnnex(at: string, of: string): SignedAnnex | undefined {
    return this.peer(at).view.annexes.get(of)
  }

  /** From now on they can reach each other, and one of them is told of the other. */
  join(one: string, other: string): void {
    this.#ways.add(pair(one, other))
    this.step(one, { type: 'found', peer: other, addresses: [`address of ${other}`] })
  }

  /** From now on the first can reach the second, if it learns of that address. */
  way(one: string, other: string): void {
    this.#ways.add(pair(one, other))
  }

  /** It ends, and does not come back. */
  remove(name: string): void {
    this.#members.delete(name)
    for (const ways of [this.#ways, this.#links])
      for (const known of ways) if (known.split(' ').includes(name)) ways.delete(known)
    for (const other of this.#members.keys()) this.step(other, { type: 'disconnected', peer: name })
  }

  /** From now on this member relays between those that are connected to it. */
  relay(name: string): void {
    this.#servers.add(name)
  }

  connected(one: string, other: string): boolean {
    return this.#links.has(pair(one, other))
  }

  /** A new process on what is durable, or without it. */
  restart(name: string, keepsDisk = true): void {
    const member = this.#members.get(name)!
    for (const other of this.#members.keys())
      if (this.#links.delete(pair(name, other))) this.step(other, { type: 'disconnected', peer: name })
    if (!keepsDisk) member.durable.clear()
    member.relays.clear()
    for (const { relays } of this.#members.values()) relays.delete(name)
    this.now += RESTART_MS
    member.peer = this.#make(name, member.durable)
    this.step(name, { type: 'boot', bundles: [] })
  }

  step(name: string, event: Event): void {
    const member = this.#members.get(name)!
    for (const effect of member.peer.step(event, this.now)) this.#perform(member, effect)
  }

  /** Lets the time pass. */
  run(forMs: number): void {
    const end = this.now + forMs
    for (;;) {
      const wake = Math.min(...[...this.#members.values()].map(({ wakeAt }) => wakeAt))
      const arrival = Math.min(...this.#inFlight.map(({ at }) => at))
      const next = Math.min(wake, arrival)
      if (next > end) break
      this.now = Math.max(this.now, next)
      const due = this.#inFlight.filter(({ at }) => at <= this.now)
      this.#inFlight = this.#inFlight.filter(({ at }) => at > this.now)
      for (const { to, event } of due) this.step(to, event)
      for (const member of this.#members.values()) {
        if (member.wakeAt > this.now) continue
        member.wakeAt = Number.POSITIVE_INFINITY
        this.step(member.name, { type: 'wake' })
      }
    }
    this.now = end
  }

  #perform(from: Member, effect: Effect): void {
    if (effect.type === 'persist') {
      for (const key of effect.delete) from.durable.delete(key)
      for (const [key, value] of effect.put) from.durable.set(key, value)
    } else if (effect.type === 'wake') from.wakeAt = effect.at
    else if (effect.type === 'disconnect' && effect.blame) this.blamed.push(`${effect.peer}: ${effect.reason}`)
    else if (effect.type === 'connect') this.#dial(from.name, effect.peer, effect.addresses)
    else if (effect.type === 'reserve') this.#reserve(from, effect.relay)
    else if (effect.type === 'send') this.#send(from, effect.to, effect.message)
  }

  #reserve(member: Member, relay: string): void {
    if (!this.#servers.has(relay) || !this.connected(member.name, relay)) return
    member.relays.add(relay)
    this.#later(member.name, { type: 'annex', fields: { relays: [...member.relays] } })
  }

  #dial(from: string, to: string, addresses: readonly string[]): void {
    const reason = 'there is no way'
    const isRelayed = [...(this.#members.get(to)?.relays ?? [])].some(
      (relay) =>
        addresses.includes(`${relay}/p2p-circuit/p2p/${to}`) && this.connected(from, relay) && this.connected(relay, to)
    )
    if (!this.#ways.has(pair(from, to)) && !isRelayed)
      return this.#later(from, { type: 'connect-failed', peer: to, reason })
    if (this.#links.has(pair(from, to))) return
    this.#links.add(pair(from, to))
    this.#later(from, { type: 'connected', peer: to })
    this.#later(to, { type: 'connected', peer: from })
  }

  #send(from: Member, to: string, message: Message): void {
    if (!this.#links.has(pair(from.name, to))) return
    const other = this.#members.get(to)!
    const version = from.version < other.version ? from.version : other.version
    const told = inVersion(message, version)
    if (told === undefined) return
    this.sent.push({ from: from.name, to, message: told })
    this.#later(to, { type: 'message', from: from.name, message: told })
  }

  #later(to: string, event: Event): void {
    this.#inFlight.push({ at: this.now + LATENCY_MS, to, event })
  }

  #make(name: string, durable: ReadonlyMap<string, unknown>, init: Partial<PeerInit> = {}): Peer {
    const plain = { peer: name, group: null, labels: {}, addresses: [`address of ${name}`], classes: null }
    const seed = [...name].reduce((sum, letter) => sum * 31 + letter.charCodeAt(0), 7) % 1_000_000
    const authority = this.world.authorityOf(() => undefined)
    return new Peer({ ...plain, bootstrap: [], seed, ...init }, authority, durable)
  }
}

const pair = (one: string, other: string): string => [one, other].sort().join(' ')
