/**
 * Simulates compromised peers. The attacker has the peer's own key, which can sign only the peer's record. The
 * peer's normal traffic continues. In addition, the attacker uses the peer's connections to forge and replay messages, to offer
 * pieces that the peer does not have, and to send contradictory messages.
 *
 * The protocol trusts what an admitted peer says about itself, so a hostile peer lies neither in its own record nor in the census.
 */

import type { Message } from '../../src/overlay/protocol/messages.ts'
import type { Generator } from '../../src/prng.ts'
import { deltaWith, makeBytes } from '../machine/bytes.ts'
import { hash64, peerName } from '../names.ts'
import type { Fleet } from './fleet.ts'

/** The virtual time between two attacks by the same peer. */
export const ATTACK_MS = 700
/** The number of received deltas that a hostile peer keeps in order to replay them. */
const MAX_REPLAYED = 16

export class ByzantinePeers {
  readonly #fleet: Fleet
  readonly #random: Generator
  /** The deltas that each hostile peer has received. */
  readonly #received = new Map<number, Message[]>()

  constructor(fleet: Fleet, random: Generator) {
    this.#fleet = fleet
    this.#random = random
  }

  /** Sends bogus messages to two random neighbours. */
  attack(node: number): void {
    const { network, machines } = this.#fleet
    if (!this.#received.has(node)) this.#received.set(node, [])
    if (!machines[node]!.up) return
    const random = this.#random
    for (const victim of random.sample(network.neighbours(node), 2))
      for (let left = random.between(1, 3); left > 0; left--) network.send(node, victim, this.#falseMessage(node))
  }

  onMessage(node: number, message: Message): void {
    const received = this.#received.get(node)
    if (received === undefined || message.kind !== 'delta') return
    received.push(message)
    if (received.length > MAX_REPLAYED) received.shift()
  }

  #falseMessage(node: number): Message {
    const { world, machines } = this.#fleet
    const random = this.#random
    const bundle = world.bundles.size > 0 ? random.pick([...world.bundles.keys()]) : hash64('no bundle')
    const index = random.below(12)
    const forged = makeBytes(300)
    const delta = deltaWith({ more: random.chance(0.5) })
    const received = this.#received.get(node)!
    if (random.chance(0.3) && received.length > 0) return random.pick(received)
    return random.pick<() => Message>([
      () => ({ ...delta, entries: [forged] }),
      () => ({ ...delta, statements: [forged] }),
      () => ({ ...delta, records: [forged] }),
      () => ({ kind: 'have', bundle, pieces: Uint8Array.of(255, 255) }),
      () => ({ kind: 'have', bundle, pieces: Uint8Array.of(0, 0) }),
      () => ({ kind: 'want', bundle, index }),
      () => ({ kind: 'lack', bundle, index }),
      () => ({ kind: 'piece', bundle, index, bytes: forged }),
      () => ({ kind: 'neighbour', what: random.pick(['ask', 'accept', 'refuse', 'leave']), urgent: true }),
      () => this.#falseSummary(),
      () => this.#falseContacts(machines.length),
      () => ({
        kind: 'digest',
        tips: [{ version: 1, hash: hash64('a tip') }],
        statements: [],
        records: machines.map(({ id }) => [id, 1_000_000, 1_000_000]),
        room: 1000,
        answer: true
      })
    ])()
  }

  #falseSummary(): Message {
    const head = { version: this.#random.below(9), hash: hash64(`head ${this.#random.below(9)}`) }
    const time = this.#fleet.scenario.startsAtMs + this.#random.below(1e9)
    // About half of the summaries refer to a trust root that does not exist.
    const root = head.version > 4 ? { root: head } : {}
    return { kind: 'summary', head, ...root, statements: 'all', records: 'none', census: '', news: true, time }
  }

  #falseContacts(count: number): Message {
    const contacts = Array.from({ length: 8 }, () => ({
      peer: peerName(this.#random.below(count)),
      addresses: ['/nowhere'],
      ageMs: 0
    }))
    return { kind: 'shuffle', contacts, answer: this.#random.chance(0.5) }
  }
}
