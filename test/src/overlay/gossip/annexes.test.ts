import assert from 'node:assert/strict'
import { DEFAULT_LIMITS } from '../../../../src/overlay/protocol/peer-defaults.ts'
import { PeerNetwork } from '../peer-network.ts'

const MINUTE_MS = 60_000
const RELAYS = ['/ip4/203.0.113.7/tcp/4001/p2p/peerRelay']

const say = (fleet: PeerNetwork, peer: string, relays: string[] | undefined): void =>
  fleet.step(peer, { type: 'annex', fields: { relays } })

describe('annexes between peers (SPEC O29)', () => {
  let fleet: PeerNetwork
  beforeEach(() => {
    fleet = new PeerNetwork()
  })
  afterEach(() => assert.deepEqual(fleet.blamed, []))

  /** A line of peers: each is connected with the next one only. */
  const chain = (...names: string[]): void => {
    for (const [place, name] of names.entries()) if (place > 0) fleet.join(names[place - 1]!, name)
  }

  it('every peer receives an annex, its changes and its removal', () => {
    for (const name of ['peerOne', 'peerTwo', 'peerThree']) fleet.add(name)
    chain('peerOne', 'peerTwo', 'peerThree')
    fleet.run(MINUTE_MS)
    say(fleet, 'peerOne', RELAYS)
    fleet.run(2 * MINUTE_MS)
    assert.deepEqual(fleet.annex('peerThree', 'peerOne')?.relays, RELAYS)
    say(fleet, 'peerOne', ['elsewhere'])
    fleet.run(2 * MINUTE_MS)
    assert.deepEqual(fleet.annex('peerThree', 'peerOne')?.relays, ['elsewhere'])
    say(fleet, 'peerOne', undefined)
    fleet.run(2 * MINUTE_MS)
    assert.equal(fleet.annex('peerThree', 'peerOne')?.relays, undefined)
    assert.equal(fleet.peer('peerThree').queries.view.get('peerOne')?.addresses[0], 'address of peerOne')
  })

  it('without annexes no message contains a field for them, and equal annexes end a round', () => {
    for (const name of ['peerOne', 'peerTwo']) fleet.add(name)
    chain('peerOne', 'peerTwo')
    fleet.run(5 * MINUTE_MS)
    const summaries = () => fleet.sent.filter(({ message }) => message.kind === 'summary')
    assert.ok(summaries().length > 0 && summaries().every(({ message }) => !('annexes' in message)))
    assert.ok(fleet.sent.every(({ message }) => message.kind !== 'delta' || message.annexes === undefined))
    say(fleet, 'peerOne', RELAYS)
    fleet.run(5 * MINUTE_MS)
    fleet.sent.length = 0
    fleet.run(30 * MINUTE_MS)
    assert.ok(summaries().length > 0 && summaries().every(({ message }) => 'annexes' in message))
    assert.deepEqual(
      fleet.sent.filter(({ message }) => message.kind === 'digest' || message.kind === 'delta'),
      []
    )
  })

  it('a restart replaces the annex of the earlier incarnation, with and without its disk', () => {
    for (const name of ['peerOne', 'peerTwo', 'peerThree']) fleet.add(name)
    chain('peerOne', 'peerTwo', 'peerThree')
    for (const keepsDisk of [true, false]) {
      say(fleet, 'peerOne', RELAYS)
      fleet.run(3 * MINUTE_MS)
      const before = fleet.signedAnnex('peerThree', 'peerOne')!
      assert.deepEqual(before.annex.relays, RELAYS)
      fleet.restart('peerOne', keepsDisk)
      fleet.run(3 * MINUTE_MS)
      assert.equal(fleet.annex('peerThree', 'peerOne'), undefined)
      const replay = {
        kind: 'delta' as const,
        entries: [],
        statements: [],
        records: [],
        annexes: [before.bytes],
        more: false
      }
      fleet.step('peerThree', { type: 'message', from: 'peerTwo', message: replay })
      assert.equal(fleet.annex('peerThree', 'peerOne'), undefined)
      say(fleet, 'peerOne', ['new'])
      fleet.run(3 * MINUTE_MS)
      const since = fleet.annex('peerThree', 'peerOne')!
      assert.deepEqual(since.relays, ['new'])
      assert.ok(since.incarnation > before.annex.incarnation)
    }
  })

  it('an older annex of the same incarnation is ignored, and the sender of a forged annex is disconnected', () => {
    for (const name of ['peerOne', 'peerTwo']) fleet.add(name)
    chain('peerOne', 'peerTwo')
    say(fleet, 'peerOne', RELAYS)
    fleet.run(MINUTE_MS)
    const first = fleet.signedAnnex('peerTwo', 'peerOne')!.bytes
    say(fleet, 'peerOne', ['next'])
    fleet.run(MINUTE_MS)
    const tell = (bytes: Uint8Array): void => {
      const message = {
        kind: 'delta' as const,
        entries: [],
        statements: [],
        records: [],
        annexes: [bytes],
        more: false
      }
      fleet.step('peerTwo', { type: 'message', from: 'peerOne', message })
    }
    tell(first)
    assert.deepEqual(fleet.annex('peerTwo', 'peerOne')?.relays, ['next'])
    assert.deepEqual(fleet.blamed, [])
    tell(new Uint8Array(200))
    assert.match(fleet.blamed.pop()!, /^peerOne: WrongSignature/)
  })

  it('in a fleet larger than the view annexes are stored where records are, and cause no extra rounds @long', () => {
    const names = Array.from({ length: 24 }, (_, index) => `member${String(index).padStart(2, '0')}`)
    const limits = { view: 12, strangers: 12 }
    for (const name of names) fleet.add(name, { limits })
    for (const [index, name] of names.entries())
      for (const step of [1, 7]) fleet.join(name, names[(index + step) % names.length]!)
    fleet.run(20 * MINUTE_MS)
    const exchanged = (): number => {
      fleet.sent.length = 0
      fleet.run(2 * DEFAULT_LIMITS.recordsMs)
      return fleet.sent.filter(({ message }) => message.kind === 'digest' || message.kind === 'delta').length
    }
    const before = exchanged()
    for (const name of names) say(fleet, name, [`relay of ${name}`])
    fleet.run(20 * MINUTE_MS)
    const after = exchanged()
    assert.ok(after <= 1.5 * before + names.length, `${before} before, ${after} after`)
    let records = 0
    let annexes = 0
    for (const name of names)
      for (const { record } of fleet.peer(name).queries.view.all()) {
        // In a large fleet the records of strangers may be old.
        if (record.counter < fleet.annex(record.peer, record.peer)!.counter) continue
        records += 1
        if (fleet.annex(name, record.peer) !== undefined) annexes += 1
      }
    assert.ok(annexes > 0.9 * records, `${annexes} annexes beside ${records} records`)
  })

  it('in a fleet larger than the view, the neighbours of a restarted peer receive its annex without a full exchange', () => {
    const names = Array.from({ length: 14 }, (_, index) => `member${String(index).padStart(2, '0')}`)
    const limits = { view: 8, strangers: 3, degree: 3, degreeMax: 5 }
    for (const name of names) fleet.add(name, { limits, annex: { relays: RELAYS } })
    for (const one of names) for (const other of names) if (one < other) fleet.way(one, other)
    chain(...names)
    fleet.run(20 * MINUTE_MS)
    for (const name of names) {
      fleet.restart(name)
      fleet.run(MINUTE_MS)
      const neighbours = fleet.peer(name).queries.neighbours.all()
      assert.notEqual(neighbours.length, 0)
      assert.deepEqual(
        neighbours.filter((one) => fleet.annex(one, name) === undefined),
        [],
        name
      )
    }
  })

  it('a neighbour that asks again receives the annex again, because it may have restarted', () => {
    for (const name of ['one', 'two']) fleet.add(name, { annex: { relays: RELAYS } })
    chain('one', 'two')
    fleet.run(MINUTE_MS)
    fleet.sent.length = 0
    fleet.step('one', { type: 'message', from: 'two', message: { kind: 'neighbour', what: 'ask', urgent: false } })
    assert.deepEqual(
      fleet.sent.flatMap(({ message }) => (message.kind === 'delta' ? message.annexes : [])),
      [fleet.signedAnnex('one', 'one')!.bytes]
    )
  })

  it('an annex is dropped with the record of its peer', () => {
    for (const name of ['peerOne', 'peerTwo']) fleet.add(name)
    chain('peerOne', 'peerTwo')
    say(fleet, 'peerOne', RELAYS)
    fleet.run(MINUTE_MS)
    const { view } = fleet.peer('peerTwo').queries
    assert.notEqual(view.annexes.digest, undefined)
    view.drop('peerOne')
    assert.equal(view.annexes.digest, undefined)
  })
})
