import assert from 'node:assert/strict'
import type { AddressBook } from '../../../../src/overlay/membership/address-book.ts'
import { ConnectionReversal } from '../../../../src/overlay/membership/connection-reversal.ts'
import type { PeerContext } from '../../../../src/overlay/protocol/peer-context.ts'
import { PeerNetwork } from '../peer-network.ts'

const MINUTE_MS = 60_000

describe('peers that cannot be dialled', () => {
  let fleet: PeerNetwork
  beforeEach(() => {
    fleet = new PeerNetwork()
  })
  afterEach(() => assert.deepEqual(fleet.blamed, []))

  const seeks = () => fleet.sent.filter(({ message }) => message.kind === 'seek')

  it("two peers that lack each other's address meet through a member that is connected to both", () => {
    for (const name of ['peerHub', 'homeOne', 'homeTwo']) fleet.add(name)
    fleet.relay('peerHub')
    fleet.join('homeOne', 'peerHub')
    fleet.join('homeTwo', 'peerHub')
    fleet.run(MINUTE_MS)
    assert.ok(fleet.connected('homeOne', 'homeTwo'))
    fleet.restart('peerHub')
    fleet.run(2 * MINUTE_MS)
    assert.ok(fleet.connected('homeOne', 'homeTwo'))
    fleet.sent.length = 0
    fleet.run(30 * MINUTE_MS)
    assert.deepEqual(seeks(), [])
  })

  it('a peer whose dials failed only because the other one was down asks for no relay', () => {
    for (const name of ['peerHub', 'peerOne', 'peerTwo']) fleet.add(name)
    fleet.relay('peerHub')
    fleet.join('peerOne', 'peerHub')
    fleet.join('peerTwo', 'peerHub')
    fleet.way('peerOne', 'peerTwo')
    fleet.run(MINUTE_MS)
    fleet.restart('peerTwo')
    fleet.step('peerOne', { type: 'connect-failed', peer: 'peerTwo', reason: 'connection refused' })
    const message = { kind: 'seek' as const, peer: 'peerOne', by: 'peerTwo', addresses: ['address of peerTwo'] }
    fleet.step('peerOne', { type: 'message', from: 'peerHub', message })
    fleet.run(MINUTE_MS)
    assert.ok(fleet.connected('peerOne', 'peerTwo'))
    assert.equal(fleet.annex('peerHub', 'peerOne')?.relays, undefined)
  })

  it('a peer that announces no address connects from its side, without a relay', () => {
    fleet.add('peerHub')
    fleet.relay('peerHub')
    fleet.add('homeOne', { addresses: [], limits: { degree: 1 } })
    fleet.join('homeOne', 'peerHub')
    fleet.run(MINUTE_MS)
    fleet.add('peerTwo')
    fleet.join('peerTwo', 'peerHub')
    fleet.way('homeOne', 'peerTwo')
    fleet.run(2 * MINUTE_MS)
    assert.ok(fleet.connected('homeOne', 'peerTwo'))
    assert.equal(fleet.annex('peerTwo', 'homeOne'), undefined)
  })

  it('requests for a peer that is down back off', () => {
    for (const name of ['peerOne', 'peerTwo', 'peerGone']) fleet.add(name)
    for (const other of ['peerTwo', 'peerGone']) fleet.join('peerOne', other)
    fleet.run(MINUTE_MS)
    fleet.remove('peerGone')
    fleet.sent.length = 0
    const counts = [1, 2, 3].map(() => {
      const before = seeks().length
      fleet.run(20 * MINUTE_MS)
      return seeks().length - before
    })
    assert.ok(counts[0]! > 0 && counts[0]! < 40 && counts[2]! <= 8, `${counts}`)
  })

  it('requests back off separately for many peers, most of which are down at once', () => {
    let sent = 0
    const outbox = { sendMessage: () => ++sent }
    const context = { self: 'peerOne', addresses: [], connected: ['peerTwo'], outbox } as unknown as PeerContext
    const reversal = new ConnectionReversal(context, {} as AddressBook)
    const hour = 60 * MINUTE_MS
    for (let now = 0; now < hour; now += 30_000)
      for (let peer = 0; peer < 255; peer++) reversal.request(`peer${peer}`, now)
    // The delays are 5, 10, 20 … seconds, and then ten minutes. That makes at most 12 requests in an hour.
    assert.ok(sent <= 12 * 255, `${sent / 255} for each`)
  })

  it('a request is passed on once, and only if it comes from the peer that it names', () => {
    for (const name of ['peerOne', 'peerTwo', 'peerThree']) fleet.add(name)
    fleet.join('peerOne', 'peerTwo')
    fleet.join('peerTwo', 'peerThree')
    fleet.run(MINUTE_MS)
    fleet.sent.length = 0
    fleet.step('peerTwo', {
      type: 'message',
      from: 'peerOne',
      message: { kind: 'seek', peer: 'peerThree', by: 'somebody', addresses: [] }
    })
    assert.deepEqual(seeks(), [])
  })
})
