import assert from 'node:assert/strict'
import type { View } from '../../../../src/overlay/gossip/view.ts'
import { AddressBook } from '../../../../src/overlay/membership/address-book.ts'
import type { PassiveView } from '../../../../src/overlay/membership/passive-view.ts'
import { Shuffles } from '../../../../src/overlay/membership/shuffles.ts'
import { type MessageOf, messageSchema } from '../../../../src/overlay/protocol/messages.ts'
import type { PeerContext } from '../../../../src/overlay/protocol/peer-context.ts'
import { type PeerRecord, signedRecord } from '../../../../src/overlay/protocol/record.ts'
import { gossipOf } from '../context.ts'
import { LonePeer } from '../lone-peer.ts'

type Shuffle = MessageOf<'shuffle'>
const HOUR_MS = 3_600_000
const name = (number: number): string => `peer${String(number).padStart(4, '0')}`

class Fixture {
  readonly #context: PeerContext
  readonly view: View
  readonly passive: PassiveView
  readonly shuffles: Shuffles
  readonly neighbours: readonly string[]

  constructor(neighbours: string[], size = 4) {
    this.neighbours = neighbours
    const bootstrap = neighbours.map((peer) => ({ peer, addresses: [`/${peer}`] }))
    const limits = { passive: size, silentMs: HOUR_MS }
    const { context, gossip } = gossipOf(name(0), { addresses: ['/self'], bootstrap, limits }, { neighbours })
    const book = new AddressBook(context, gossip.view)
    this.#context = context
    this.view = gossip.view
    this.passive = book.passive
    this.shuffles = new Shuffles(context, gossip.view, book)
  }

  sent(): { to: string; message: Shuffle }[] {
    return this.#context.outbox
      .drain()
      .flatMap((effect) =>
        effect.type === 'send' && effect.message.kind === 'shuffle' ? [{ to: effect.to, message: effect.message }] : []
      )
  }

  /** Starts a shuffle. Returns the neighbour and the message. */
  begin(): { to: string; message: Shuffle; now: number } {
    // A peer's clock shows fractions of milliseconds.
    for (let now = 1000.25; ;) {
      const next = this.shuffles.tick(now)
      const [first] = this.sent()
      if (first !== undefined) return { ...first, now }
      now = next
    }
  }
}

const shuffleOf = (numbers: number[], answer: boolean, ageMs = 0): Shuffle => ({
  kind: 'shuffle',
  contacts: numbers.map((number) => ({ peer: name(number), addresses: [`/${name(number)}`], ageMs })),
  answer
})

describe('shuffles', () => {
  it('a shuffle contains the peer itself, neighbours and passive contacts, within the limits of a message', () => {
    const fixture = new Fixture([1, 2, 3, 4, 5, 6].map(name), 20)
    for (let number = 10; number < 30; number++)
      fixture.passive.add({ peer: name(number), addresses: ['/x'], lastSeenAt: 0 })
    const { to, message, now } = fixture.begin()
    assert.ok(messageSchema.safeParse(message).success)
    assert.equal(message.contacts.length, 8)
    assert.deepEqual(message.contacts[0], { peer: name(0), addresses: ['/self'], ageMs: 0 })
    const peers = message.contacts.map(({ peer }) => peer)
    assert.equal(new Set(peers).size, 8)
    assert.equal(peers.filter((peer) => fixture.neighbours.includes(peer)).length, 3)
    assert.ok(!peers.includes(to))
    assert.ok(message.contacts.slice(4).every(({ ageMs }) => ageMs === Math.round(now)))
  })

  it('a message with too many contacts or too long addresses is invalid', () => {
    const many = shuffleOf(
      [...Array(9)].map((_, index) => index),
      true
    )
    assert.equal(messageSchema.safeParse(many).success, false)
    const [contact] = shuffleOf([1], true).contacts
    const long = { kind: 'shuffle', answer: true, contacts: [{ ...contact!, addresses: ['/'.repeat(201)] }] }
    assert.equal(messageSchema.safeParse(long).success, false)
  })

  it('the passive view is bounded, and omits the peer itself, neighbours, silent peers and peers without an address', () => {
    const fixture = new Fixture([name(1)])
    const { contacts } = shuffleOf([0, 1, 2, 3, 4, 5, 6], true)
    fixture.shuffles.onMessage(name(1), { kind: 'shuffle', answer: true, contacts }, 10_000)
    assert.equal(fixture.passive.size, 4)
    assert.ok(![...fixture.passive.peers()].some((peer) => peer === name(0) || peer === name(1)))
    const other = new Fixture([name(1)])
    other.shuffles.onMessage(name(1), shuffleOf([2], true, HOUR_MS + 1), 10_000)
    other.shuffles.onMessage(
      name(1),
      { kind: 'shuffle', answer: true, contacts: [{ peer: name(3), addresses: [], ageMs: 0 }] },
      20_000
    )
    assert.equal(other.passive.size, 0)
  })

  it('contacts are ignored if they arrive too often or respond to no shuffle', () => {
    const fixture = new Fixture([name(1)])
    fixture.shuffles.onMessage(name(1), shuffleOf([2], false), 10_000)
    assert.equal(fixture.passive.size, 0)
    fixture.shuffles.onMessage(name(1), shuffleOf([2], true), 10_000)
    fixture.shuffles.onMessage(name(1), shuffleOf([3], true), 11_000)
    assert.deepEqual([...fixture.passive.peers()], [name(2)])
    assert.equal(fixture.sent().length, 1)
    fixture.shuffles.onMessage(name(1), shuffleOf([3], true), 13_000)
    assert.equal(fixture.passive.size, 2)
  })

  it('the contacts in a response replace the contacts that were sent', () => {
    const fixture = new Fixture([name(1)])
    for (const number of [10, 11, 12, 13]) fixture.passive.add({ peer: name(number), addresses: ['/x'], lastSeenAt: 0 })
    const { to, now } = fixture.begin()
    fixture.shuffles.onMessage(to, shuffleOf([20, 21], false), now)
    const kept = [...fixture.passive.peers()]
    assert.equal(kept.length, 4)
    assert.ok(kept.includes(name(20)) && kept.includes(name(21)))
    // The shuffle is answered, so a second answer is ignored.
    fixture.shuffles.onMessage(to, shuffleOf([22], false), now)
    assert.ok(![...fixture.passive.peers()].includes(name(22)))
  })

  it('the fresher of two contacts stays, from whichever peer it comes', () => {
    const fixture = new Fixture([name(1)])
    const record = { peer: name(2), addresses: [], objects: {}, group: null } as unknown as PeerRecord
    fixture.view.put(
      signedRecord(record, new Uint8Array(), () => 1),
      0
    )
    fixture.passive.add({ peer: name(2), addresses: ['/new'], lastSeenAt: 9_000 })
    fixture.shuffles.onMessage(name(1), shuffleOf([2], true, 5_000), 10_000)
    assert.deepEqual(fixture.passive.get(name(2))?.addresses, ['/new'])
    fixture.shuffles.onMessage(name(1), shuffleOf([2], true, 1_000), 20_000)
    assert.deepEqual(fixture.passive.get(name(2)), { peer: name(2), addresses: [`/${name(2)}`], lastSeenAt: 19_000 })
    assert.equal(fixture.view.lastSeenAt(name(2)), 19_000)
  })

  it('a peer that lost a neighbour shuffles soon if it has few contacts, and otherwise within about an hour', () => {
    const waits = [1, 2].map((contacts) => {
      const fixture = new Fixture([name(1)])
      for (let number = 10; number < 10 + contacts; number++)
        fixture.passive.add({ peer: name(number), addresses: ['/x'], lastSeenAt: 0 })
      fixture.shuffles.rest(0)
      fixture.shuffles.wake(1000)
      return fixture.shuffles.tick(1000) / 1000
    })
    const [few, enough] = waits as [number, number]
    assert.ok(few < 10 && enough > 900 && enough < 4500, `after ${waits} s`)
  })

  it('M17: an idle peer starts about ten shuffles in its first minutes, then one in half an hour', () => {
    const fixture = new Fixture([name(1)])
    const perHour = [0, 0, 0]
    for (let now = 1000; now < 3 * HOUR_MS; now = fixture.shuffles.tick(now)) {
      perHour[Math.floor(now / HOUR_MS)]! += fixture.sent().length
    }
    assert.ok(perHour[0]! <= 16 && perHour[2]! >= 1 && perHour[2]! <= 3, `shuffles in each hour: ${perHour}`)
  })
})

describe('a peer that lacks neighbours', () => {
  it('dials the contacts of a shuffle at once', () => {
    const peer = new LonePeer()
    peer.step({ type: 'connected', peer: 'peer-n' })
    peer.step({ type: 'message', from: 'peer-n', message: { kind: 'neighbour', what: 'ask', urgent: true } })
    const effects = peer.step({ type: 'message', from: 'peer-n', message: shuffleOf([7], true) })
    assert.ok(effects.some((effect) => effect.type === 'connect' && effect.peer === name(7)))
  })
})
