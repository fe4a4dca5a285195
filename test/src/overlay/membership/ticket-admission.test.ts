import assert from 'node:assert/strict'
import { STRANGERS_CREDIT } from '../../../../src/overlay/membership/ticket-admission.ts'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import type { Message } from '../../../../src/overlay/protocol/messages.ts'
import type { PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import { LonePeer } from '../lone-peer.ts'

const HOUR = 3_600_000

/** Kinds of the messages that are sent to a peer. */
const kindsTo = (effects: readonly Effect[], to: string): string[] =>
  effects.flatMap((one) => (one.type === 'send' && one.to === to ? [one.message.kind] : []))
const blamed = (effects: readonly Effect[]): string[] =>
  effects.flatMap((one) => (one.type === 'disconnect' && one.blame ? [one.peer] : []))

/** One member of a private fleet, and the messages of other peers to it. */
class Member extends LonePeer {
  constructor(own: object = {}) {
    super({}, own)
  }

  recordOf(peer: string, ticket?: string, counter = 1): Uint8Array {
    const head = { version: 0, hash: this.world.fleet }
    const record: PeerRecord = {
      ...{ format: 1, peer, incarnation: 1, counter, head, group: null, labels: {}, addresses: [`at ${peer}`] },
      ...{ objects: {}, permit: null },
      ...(ticket === undefined ? {} : { ticket })
    } as PeerRecord
    return this.world.authorityOf(() => undefined).sealRecord(record)
  }

  receive(from: string, message: Message): Effect[] {
    return this.step({ type: 'message', from, message })
  }

  connect(peer: string): Effect[] {
    return this.step({ type: 'connected', peer })
  }

  receiveAsk(peer: string, record?: Uint8Array): Effect[] {
    const ask = { kind: 'neighbour' as const, what: 'ask' as const, urgent: true }
    return this.receive(peer, record === undefined ? ask : { ...ask, record })
  }

  receiveDelta(from: string, records: Uint8Array[], statements: Uint8Array[] = []): Effect[] {
    return this.receive(from, { kind: 'delta', entries: [], statements, records, more: false })
  }

  pause(sequence: number): Uint8Array {
    const body = {
      format: 1 as const,
      fleet: this.world.fleet,
      sequence,
      note: '',
      what: 'pause' as const,
      target: null
    }
    return this.world.makeStatement(body, this.now + HOUR).bytes
  }

  revoke(peer: string, upTo: number): Uint8Array {
    const body = { format: 1 as const, fleet: this.world.fleet, sequence: 1000 + upTo, note: '', peer, upTo }
    return this.world.makeStatement({ ...body, what: 'revoke' }, this.now + HOUR).bytes
  }

  /** Connects a peer with a valid ticket as a neighbour. */
  connectMember(peer: string, ticket = this.world.admit(peer)): string {
    this.connect(peer)
    this.receive(peer, { kind: 'ticket', ticket })
    this.receiveAsk(peer, this.recordOf(peer, ticket))
    return ticket
  }
}

describe('admission to a private fleet (SPEC A4 to A8)', () => {
  it('a peer does not start in a private fleet without a ticket of its own', () => {
    assert.throws(() => new Member({ peer: 'peer-b' }), { name: 'NotAdmitted' })
    assert.throws(() => new Member({ as: 'operator' }), { name: 'NotAdmitted' })
  })

  it('A4: the first message contains the ticket, and requests from a peer without a ticket get no response', () => {
    const member = new Member()
    assert.deepEqual(kindsTo(member.connect('x'), 'x')[0], 'ticket')
    const effects = [
      ...member.receiveAsk('x', member.recordOf('x')),
      ...member.receiveAsk('x'),
      ...member.receive('x', {
        kind: 'summary',
        head: { version: 9, hash: 'ab' },
        statements: '',
        records: 'r',
        census: ''
      }),
      ...member.receive('x', { kind: 'digest', tips: [], statements: [], records: [], room: 9, answer: true }),
      ...member.receive('x', { kind: 'shuffle', contacts: [], answer: true }),
      ...member.receive('x', { kind: 'want', bundle: 'ab'.repeat(32), index: 0 })
    ]
    assert.deepEqual(kindsTo(effects, 'x'), [])
    assert.equal(member.peer.queries.neighbours.has('x'), false)
    assert.equal(member.peer.queries.view.get('x'), undefined)
  })

  it('A4: a peer that it has dialled gets its record only after showing a valid ticket', () => {
    const member = new Member()
    const recordsIn = (effects: readonly Effect[]): number =>
      effects.filter((one) => one.type === 'send' && 'record' in one.message).length
    const found = member.step({ type: 'found', peer: 'x', addresses: ['at x'] })
    assert.ok(found.some((one) => one.type === 'connect' && one.peer === 'x'))
    assert.deepEqual(kindsTo(member.connect('x'), 'x'), ['ticket'])
    const expired = member.world.admit('x', { expires: member.now - 1 })
    const refused = member.receive('x', { kind: 'ticket', ticket: expired })
    member.now += 6_000
    const later = [...refused, ...member.step({ type: 'wake' })]
    assert.deepEqual([kindsTo(later, 'x'), recordsIn(later)], [['ticket', 'neighbour'], 0])
    assert.equal(recordsIn(member.receive('x', { kind: 'ticket', ticket: member.world.admit('x') })), 1)
  })

  it('A4: a valid ticket admits a peer, whether it arrives alone or in the record of a neighbour request', () => {
    const member = new Member()
    member.connectMember('b')
    assert.equal(member.peer.queries.neighbours.has('b'), true)
    member.connect('c')
    member.receiveAsk('c', member.recordOf('c', member.world.admit('c')))
    assert.equal(member.peer.queries.neighbours.has('c'), true)
    assert.deepEqual([...member.peer.queries.view.all()].map(({ record }) => record.peer).sort(), ['b', 'c', 'peer-a'])
  })

  it('A4: a peer is disconnected if its ticket is for another peer, for an operator, or for no fleet', () => {
    const member = new Member()
    member.connect('x')
    const shows = (ticket: string) => blamed(member.receive('x', { kind: 'ticket', ticket }))
    assert.deepEqual(shows(member.world.admit('b')), ['x'])
    assert.deepEqual(shows(member.world.admit('x', { as: 'operator' })), ['x'])
    assert.deepEqual(shows('made up'), ['x'])
    assert.equal(member.peer.queries.admission.admits('x'), false)
  })

  it('A4: statements from peers without a ticket are accepted at a limited rate, but their records are not accepted', () => {
    const member = new Member()
    member.connect('x')
    member.connect('y')
    const statements = Array.from({ length: STRANGERS_CREDIT }, (_, at) => member.pause(at + 1))
    member.receiveDelta('x', [member.recordOf('z', member.world.admit('z'))], statements)
    assert.equal(member.peer.queries.statements.size, STRANGERS_CREDIT)
    assert.equal(member.peer.queries.view.get('z'), undefined)
    member.receiveDelta('y', [], [member.pause(100), member.pause(101)])
    assert.equal(
      member.peer.queries.statements.size,
      STRANGERS_CREDIT,
      'the credit is shared by all peers without a ticket'
    )
    member.now += 1000
    member.receiveDelta('y', [], [member.pause(102), member.pause(103)])
    assert.equal(member.peer.queries.statements.size, STRANGERS_CREDIT + 1)
    member.connectMember('b')
    member.receiveDelta('b', [], [member.pause(104), member.pause(105)])
    assert.equal(member.peer.queries.statements.size, STRANGERS_CREDIT + 3, 'members have no such bound')
  })

  it('A5: a member that passes on the record of a peer without a ticket is not blamed, and the record is not stored', () => {
    const member = new Member()
    member.connectMember('b')
    const late = member.world.admit('d', { expires: member.now - 1 })
    assert.deepEqual(blamed(member.receiveDelta('b', [member.recordOf('c'), member.recordOf('d', late)])), [])
    assert.equal(member.peer.queries.view.get('c'), undefined)
    assert.equal(member.peer.queries.view.get('d'), undefined)
    member.receiveDelta('b', [member.recordOf('e', member.world.admit('e'))])
    assert.notEqual(member.peer.queries.view.get('e'), undefined)
  })

  it('A5: an expired or revoked ticket no longer admits its peer, but a later one does', () => {
    const member = new Member()
    member.connectMember('b', member.world.admit('b', { expires: member.now + HOUR }))
    member.connectMember('c')
    member.receiveDelta('b', [member.recordOf('d', member.world.admit('d'))])
    assert.deepEqual(blamed(member.receiveDelta('c', [], [member.revoke('c', 1), member.revoke('d', 1)])), ['c'])
    assert.equal(member.peer.queries.view.get('c'), undefined)
    assert.equal(member.peer.queries.view.get('d'), undefined)
    assert.equal(member.peer.queries.neighbours.has('c'), false)
    member.now += HOUR
    assert.deepEqual(blamed(member.step({ type: 'wake' })), ['b'])
    assert.deepEqual(
      [...member.peer.queries.view.all()].map(({ record }) => record.peer),
      ['peer-a']
    )
    member.step({ type: 'disconnected', peer: 'c' })
    const next = member.world.admit('c', { number: 2 })
    member.connect('c')
    member.receive('c', { kind: 'ticket', ticket: next })
    member.receiveAsk('c', member.recordOf('c', next, 2))
    assert.equal(member.peer.queries.neighbours.has('c'), true)
  })

  it('a new ticket goes to connected peers and into the next record; an invalid one raises an alarm', () => {
    const member = new Member()
    member.connectMember('b')
    const renewed = member.world.admit('peer-a', { number: 2 })
    assert.deepEqual(kindsTo(member.step({ type: 'ticket', ticket: renewed }), 'b')[0], 'ticket')
    member.passes(60_000)
    assert.equal(member.record?.ticket, renewed)
    member.step({ type: 'ticket', ticket: member.world.admit('b', { number: 3 }) })
    assert.deepEqual(member.alarms, ['NotAdmitted'])
    assert.equal(member.peer.queries.admission.own?.number, 2)
  })

  it('a ticket raises an alarm a week before its expiry, at its expiry, and when it is revoked', () => {
    const member = new Member({ expires: Date.UTC(2027, 0, 9) })
    member.passes(1)
    assert.deepEqual(member.alarms, [])
    for (const hours of [25, 1, 1]) member.passes(hours * HOUR)
    assert.deepEqual(member.alarms, ['NotAdmitted'])
    for (const hours of [7 * 24, 1, 1]) member.passes(hours * HOUR)
    assert.deepEqual(member.alarms, ['NotAdmitted', 'NotAdmitted'])
    member.connect('x')
    member.receiveDelta('x', [], [member.revoke('peer-a', 1)])
    assert.equal(member.alarms.length, 3)
  })
})
