import assert from 'node:assert/strict'
import { AddressBook } from '../../../../src/overlay/membership/address-book.ts'
import { Neighbours } from '../../../../src/overlay/membership/neighbours.ts'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import { BEYOND_VIEW, WITHIN_VIEW } from '../../../../src/overlay/protocol/fleet-size.ts'
import { DEFAULT_LIMITS } from '../../../../src/overlay/protocol/peer-defaults.ts'
import { type PeerRecord, signedRecord } from '../../../../src/overlay/protocol/record.ts'
import { gossipOf } from '../context.ts'

/** @param contacts peers whose addresses are known */
function neighbourhood(
  self: string,
  contacts: readonly string[] = [],
  degree = DEFAULT_LIMITS.degree,
  seeds: string[] = []
) {
  const bootstrap = seeds.map((peer) => ({ peer, addresses: [`/${peer}`] }))
  const { context, gossip } = gossipOf(self, { limits: { degree }, bootstrap })
  const book = new AddressBook(context, gossip.view)
  for (const peer of contacts) book.addContact({ peer, addresses: [`/${peer}`] }, 0)
  const neighbours = new Neighbours(context, gossip.view, book, gossip.ownRecord)
  return { context, outbox: context.outbox, view: gossip.view, book, neighbours }
}

describe('neighbours (SPEC O2)', () => {
  it('O2: requests to peers that refuse back off, but never stop', () => {
    const others = Array.from({ length: 10 }, (_, index) => `other${String(index).padStart(3, '0')}`)
    const { neighbours, outbox } = neighbourhood('self0001', others)
    for (const peer of others) neighbours.onConnected(peer, 0)
    const askedInHour = [0, 0, 0, 0]
    for (let now = 0; now < 4 * 3_600_000; now += 1000) {
      for (const effect of outbox.drain()) {
        if (effect.type !== 'send') continue
        askedInHour[Math.floor(now / 3_600_000)]! += 1
        neighbours.onMessage(effect.to, { kind: 'neighbour', what: 'refuse', urgent: false }, now)
      }
      neighbours.tick(now)
    }
    const [first, , , last] = askedInHour as [number, number, number, number]
    assert.ok(last >= others.length && last <= 8 * others.length && first > last, `asks in each hour: ${askedInHour}`)
  })

  it('O2: a peer that has been down for long is dialled every few minutes, unless this peer may itself be cut off', () => {
    const dialsInSecondHour = (hasNeighbour: boolean): number => {
      // An exploration occasionally resets the back-off of one of these peers.
      const gone = Array.from({ length: 20 }, (_, index) => `gone${String(index).padStart(4, '0')}`)
      const { neighbours, outbox } = neighbourhood('self0001', gone, 20)
      if (hasNeighbour) {
        neighbours.onConnected('here0001', 0)
        neighbours.onMessage('here0001', { kind: 'neighbour', what: 'ask', urgent: false }, 0)
      }
      let dials = 0
      for (let now = 0; now < 2 * 3_600_000; now += 1000) {
        neighbours.tick(now)
        for (const effect of outbox.drain()) {
          if (effect.type !== 'connect') continue
          neighbours.onConnectFailed(effect.peer, now)
          if (now > 3_600_000) dials += 1
        }
      }
      return dials / gone.length
    }
    const some = dialsInSecondHour(true)
    const many = dialsInSecondHour(false)
    assert.ok(some >= 5 && some <= 20, `${some} dials of each`)
    assert.ok(many > 5 * some, `${many} dials of each`)
  })

  it('O2: one peer is dialled for each missing neighbour, and one more for each slow dial', () => {
    const others = Array.from({ length: 20 }, (_, index) => `other${String(index).padStart(3, '0')}`)
    const { neighbours, outbox } = neighbourhood('self0001', others, 3)
    const dialledAt = (now: number): string[] => {
      neighbours.tick(now)
      return outbox.drain().flatMap((effect) => (effect.type === 'connect' ? [effect.peer] : []))
    }
    const first = dialledAt(0)
    assert.deepEqual([first.length, dialledAt(1000).length], [3, 0])
    neighbours.onConnected(first[0]!, 1000)
    assert.deepEqual(dialledAt(1000), [], 'it is asked')
    neighbours.onMessage(first[0]!, { kind: 'neighbour', what: 'accept', urgent: false }, 1100)
    assert.deepEqual(dialledAt(1100), [])
    assert.equal(dialledAt(6000).length, 2)
  })

  it('O2: lost neighbours are replaced once a quarter of them is missing, up to the original number', () => {
    const others = Array.from({ length: 20 }, (_, index) => `other${String(index).padStart(3, '0')}`)
    const { neighbours, outbox } = neighbourhood('self0001', others)
    /** Makes every dialled peer accept. */
    const settle = (now: number): number => {
      for (let effects = [...dueAt(now)]; effects.length > 0; effects = [...dueAt(now)])
        for (const effect of effects) {
          if (effect.type === 'connect') neighbours.onConnected(effect.peer, now)
          if (effect.type === 'send')
            neighbours.onMessage(effect.to, { kind: 'neighbour', what: 'accept', urgent: false }, now)
        }
      return neighbours.size
    }
    const dueAt = (now: number): Effect[] => {
      neighbours.tick(now)
      return outbox.drain()
    }
    assert.equal(settle(0), 8)
    const sizes = [1, 2, 3, 4].map((minute) => {
      neighbours.onDisconnected(neighbours.all()[0]!, minute * 60_000)
      return settle(minute * 60_000)
    })
    assert.deepEqual(sizes, [7, 6, 8, 7])
  })

  it('O2: a bootstrap peer that starts late is dialled until it responds, and becomes a neighbour although none is missing', () => {
    const dialsOf = (comesAt: number, untilMs: number, fleet = WITHIN_VIEW) => {
      const { context, neighbours, outbox } = neighbourhood('self0001', [], 2, ['seed0001'])
      context.fleet = fleet
      const dials: number[] = []
      for (let now = 0; now < untilMs; now += 500) {
        neighbours.tick(now)
        for (const effect of outbox.drain()) {
          if (effect.type === 'connect') dials.push(now)
          if (effect.type === 'connect' && now < comesAt) neighbours.onConnectFailed(effect.peer, now)
          else if (effect.type === 'connect') neighbours.onConnected(effect.peer, now)
          else if (effect.type === 'send' && effect.to === 'seed0001')
            neighbours.onMessage('seed0001', { kind: 'neighbour', what: 'accept', urgent: false }, now)
        }
        // Two others find this peer first.
        if (now !== 1000) continue
        for (const peer of ['one00001', 'two00001']) {
          neighbours.onConnected(peer, now)
          neighbours.onMessage(peer, { kind: 'neighbour', what: 'ask', urgent: true }, now)
        }
      }
      return { dials, isNeighbour: neighbours.has('seed0001'), size: neighbours.size }
    }
    for (const [comesAt, untilMs] of [
      [20_000, 90_000],
      [5 * 3_600_000, 6.6 * 3_600_000]
    ] as const) {
      const late = dialsOf(comesAt, untilMs)
      assert.deepEqual([late.isNeighbour, late.size], [true, 2])
    }
    const { dials } = dialsOf(Number.POSITIVE_INFINITY, 10 * 3_600_000)
    const first = dials.filter((at) => at < 29 * 60_000)
    assert.ok(first.length > 10 && first.length <= 60, `${first.length} dials`)
    const later = dials.length - first.length
    assert.ok(later > 5 && later < 30, `${later} dials in the hours after`)
    const large = dialsOf(20 * 60_000, 2 * 3_600_000, BEYOND_VIEW)
    assert.ok(large.isNeighbour && large.dials.length <= 5, `${large.dials.length} dials in a large fleet`)
  })

  it('O2: a wanted peer is unreachable if it does not respond to dials, but not if it refuses', () => {
    const { neighbours, outbox, view } = neighbourhood('self0001', ['gone0001', 'busy0001'])
    const putRecord = (peer: string, counter: number, left?: true): void => {
      const record = { peer, incarnation: 1, counter, addresses: [], objects: {}, group: null, left }
      view.put(
        signedRecord(record as unknown as PeerRecord, new Uint8Array(), () => counter),
        0
      )
    }
    putRecord('gone0001', 1)
    neighbours.onConnected('busy0001', 0)
    let dials = 0
    for (let now = 0; now < 60_000; now += 100) {
      neighbours.tick(now)
      for (const effect of outbox.drain()) {
        if (effect.type === 'send')
          neighbours.onMessage(effect.to, { kind: 'neighbour', what: 'refuse', urgent: false }, now)
        if (effect.type !== 'connect') continue
        assert.equal(neighbours.isUnreachable('gone0001'), dials >= 3, `after ${dials} dials`)
        neighbours.onConnectFailed(effect.peer, now)
        dials += 1
      }
    }
    assert.ok(dials > 3)
    assert.deepEqual([neighbours.isUnreachable('gone0001'), neighbours.isUnreachable('busy0001')], [true, false])
    putRecord('gone0001', 2, true)
    assert.equal(neighbours.isUnreachable('gone0001'), false, 'it has left')
    putRecord('gone0001', 3)
    neighbours.onConnected('gone0001', 60_000)
    assert.equal(neighbours.isUnreachable('gone0001'), false)
  })

  it('O2: the request of a peer with few neighbours is urgent, because they may be cut off together', () => {
    const others = Array.from({ length: 10 }, (_, index) => `other${String(index).padStart(3, '0')}`)
    const { neighbours, outbox, book } = neighbourhood('self0001')
    const urgency: boolean[] = []
    for (const peer of others) {
      book.addContact({ peer, addresses: ['/a'] }, 0)
      neighbours.tick(0)
      neighbours.onConnected(peer, 0)
      for (const effect of outbox.drain()) {
        if (effect.type !== 'send' || effect.message.kind !== 'neighbour' || effect.message.what !== 'ask') continue
        urgency.push(effect.message.urgent)
      }
      neighbours.onMessage(peer, { kind: 'neighbour', what: 'accept', urgent: false }, 0)
    }
    assert.deepEqual(urgency, [true, true, true, true, false, false, false, false])
  })

  it('O2: a peer at capacity accepts an urgent request, and evicts another neighbour', () => {
    const { neighbours, outbox } = neighbourhood('self0001')
    const ask = (number: number, urgent: boolean) => {
      const peer = `other${String(number).padStart(3, '0')}`
      neighbours.onConnected(peer, 0)
      outbox.drain()
      neighbours.onMessage(peer, { kind: 'neighbour', what: 'ask', urgent }, 0)
      return outbox
        .drain()
        .flatMap((effect) =>
          effect.type === 'send' && effect.message.kind === 'neighbour' ? [effect.message.what] : []
        )
    }
    for (let number = 0; number < DEFAULT_LIMITS.degreeMax; number++) assert.deepEqual(ask(number, false), ['accept'])
    assert.deepEqual(ask(50, false), ['refuse'])
    assert.deepEqual(ask(51, true), ['leave', 'accept'])
    assert.equal(neighbours.size, DEFAULT_LIMITS.degreeMax)
    assert.ok(neighbours.has('other051'))
  })

  it('O2: the accepted peer learns which neighbour was evicted and asks that peer next, and only the dialling side asks', () => {
    const others = Array.from({ length: DEFAULT_LIMITS.degreeMax }, (_, index) => `other${index}`)
    const full = neighbourhood('full0001', others)
    const newcomer = neighbourhood('newcomer')
    for (const other of others) full.neighbours.onMessage(other, { kind: 'neighbour', what: 'ask', urgent: false }, 0)
    full.neighbours.onConnected('newcomer', 0)
    full.outbox.drain()
    newcomer.neighbours.onConnected('full0001', 0)
    assert.deepEqual(newcomer.outbox.drain(), [], 'the other side dialled')
    full.neighbours.onMessage('newcomer', { kind: 'neighbour', what: 'ask', urgent: true }, 0)
    const [leave, accept] = full.outbox.drain() as [Effect & { type: 'send' }, Effect & { type: 'send' }]
    assert.ok(accept.message.kind === 'neighbour' && accept.message.what === 'accept')
    assert.deepEqual(accept.message.contacts, [{ peer: leave.to, addresses: [`/${leave.to}`] }])
    newcomer.neighbours.onMessage('full0001', accept.message, 0)
    newcomer.neighbours.tick(0)
    assert.deepEqual(newcomer.outbox.drain(), [{ type: 'connect', peer: leave.to, addresses: [`/${leave.to}`] }])
  })

  it('O2: a late accept counts if the slot is still free, and gets a leave otherwise', () => {
    const { neighbours, outbox } = neighbourhood('self0001', [], 2)
    const told = () =>
      outbox
        .drain()
        .flatMap((effect) =>
          effect.type === 'send' && effect.message.kind === 'neighbour' ? [`${effect.message.what} ${effect.to}`] : []
        )
    const accept = (peer: string, now: number) =>
      neighbours.onMessage(peer, { kind: 'neighbour', what: 'accept', urgent: false }, now)
    for (const peer of ['slow0001', 'slow0002']) neighbours.onConnected(peer, 0)
    // No answer comes in time. Two other peers take the slots, and one of them leaves again.
    neighbours.tick(60_000)
    for (const peer of ['fast0001', 'fast0002']) neighbours.onConnected(peer, 60_000)
    told()
    for (const peer of ['fast0001', 'fast0002']) assert.equal(accept(peer, 60_000), peer)
    assert.equal(accept('slow0001', 60_001), undefined)
    assert.deepEqual(told(), ['leave slow0001'])
    assert.equal(neighbours.has('slow0001'), false)
    neighbours.onMessage('fast0001', { kind: 'neighbour', what: 'leave', urgent: false }, 60_002)
    assert.equal(accept('slow0002', 60_003), 'slow0002')
    assert.deepEqual(told(), [])
  })
})
