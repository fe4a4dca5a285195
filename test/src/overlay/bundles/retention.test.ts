import assert from 'node:assert/strict'
import { neededBundles, upgradePath } from '../../../../src/overlay/bundles/needed-bundles.ts'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import { emptyObject } from '../../../../src/overlay/protocol/lifecycle.ts'
import { after, manual } from '../../../../src/schedule/dsl.ts'
import { LonePeer, OBJECT } from '../lone-peer.ts'

const HOUR_MS = 3_600_000

/** A peer at version 3 without past SOs, in a fleet of others. */
class OldHand {
  readonly peer = new LonePeer()
  readonly removed: string[] = []
  readonly denied: string[] = []

  constructor() {
    this.peer.past = false
    this.peer.installed()
    for (let version = 2; version <= 3; version++) {
      this.peer.inject()
      this.peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    }
    this.peer.step({ type: 'connected', peer: 'peer-n' })
    this.peer.step({ type: 'message', from: 'peer-n', message: { kind: 'neighbour', what: 'ask', urgent: true } })
  }

  bundle(version: number): string {
    return this.peer.world.entries[version - 1]!.manifest.bundle.sha256
  }

  /** Adds the records of other peers. */
  meet(count: number): void {
    for (let index = 0; index < count; index++) this.peer.hear(`peer-${String(index).padStart(4, '0')}`)
  }

  passes(ms: number): void {
    this.peer.now += ms
    for (const effect of this.peer.step({ type: 'wake' })) this.#note(effect)
  }

  #note(effect: Effect): void {
    if (effect.type === 'remove-bundle') this.removed.push(effect.bundle)
    if (effect.type === 'send' && effect.message.kind === 'have' && effect.message.pieces.every((byte) => byte === 0))
      this.denied.push(effect.message.bundle)
  }

  /** Reports that the disk or the quota is too full for a piece of the bundle. */
  findsNoRoom(version: number): void {
    const bundle = this.bundle(version)
    const full = true
    const event = { type: 'piece-stored', bundle, index: 0, from: 'peer-n', outcome: 'failed', full } as const
    for (const effect of this.peer.step(event)) this.#note(effect)
  }

  holds(version: number): boolean {
    return this.peer.peer.queries.pieces.hasPieces(this.bundle(version))
  }
}

describe('retention of bundles (SPEC B)', () => {
  it('B2: a peer that is no keeper holds on to the bundle of a disputed version', () => {
    const old = new OldHand()
    old.meet(200)
    old.peer.fork(old.peer.inject({ when: manual(), constraints: [] }))
    for (let hour = 0; hour < 3; hour++) old.passes(HOUR_MS)
    assert.deepEqual([old.holds(2), old.holds(4)], [false, true])
  })

  it('B2: in a fleet of three every peer keeps all bundles', () => {
    const hand = new OldHand()
    hand.meet(2)
    for (let hour = 0; hour < 5; hour++) hand.passes(HOUR_MS)
    assert.deepEqual(hand.removed, [])
  })

  it('B2: in a large fleet a peer keeps few bundles, removes the others after `keepMs`, and tells its neighbours', () => {
    const hand = new OldHand()
    hand.meet(200)
    hand.passes(60_000)
    hand.passes(500_000)
    assert.deepEqual(hand.removed, [])
    hand.passes(160_000)
    assert.deepEqual(hand.removed.sort(), [hand.bundle(1), hand.bundle(2)].sort())
    assert.deepEqual(hand.denied.sort(), hand.removed)
    assert.deepEqual(
      [1, 2, 3].map((version) => hand.holds(version)),
      [false, false, true]
    )
    for (let hour = 0; hour < 5; hour++) hand.passes(HOUR_MS)
    assert.equal(hand.removed.length, 2)
  })

  it("M76: a change of the peer's own record plans no assignment", () => {
    const hand = new OldHand()
    const { peer } = hand.peer
    hand.passes(HOUR_MS)
    hand.peer.step({ type: 'addresses', addresses: ['/ip4/127.0.0.1/tcp/1'] })
    peer.sign()
    const planned = peer.plannedRuns['retention']
    peer.recheck(['retention'])
    assert.equal(peer.plannedRuns['retention'], planned)
  })

  it('a piece that is stored when its bundle is no longer needed is removed, too', () => {
    const hand = new OldHand()
    hand.meet(200)
    for (const ms of [60_000, 700_000]) hand.passes(ms)
    hand.peer.step({ type: 'piece-stored', bundle: hand.bundle(1), index: 0, from: 'peer-n', outcome: 'stored' })
    assert.equal(hand.holds(1), true)
    hand.passes(HOUR_MS)
    assert.equal(hand.holds(1), false)
  })

  it('on a full disk, idle bundles are removed at once, one by one, but needed bundles are never removed', () => {
    const hand = new OldHand()
    hand.meet(200)
    hand.passes(60_000)
    for (const count of [1, 2, 2]) {
      hand.findsNoRoom(3)
      assert.equal(hand.removed.length, count)
    }
    assert.deepEqual([hand.removed.sort(), hand.holds(3)], [[hand.bundle(1), hand.bundle(2)].sort(), true])
  })

  it('after the idle bundles, bundles that are kept for other peers are removed, oldest first, and are not fetched again', () => {
    const hand = new OldHand()
    hand.meet(2)
    hand.passes(60_000)
    hand.findsNoRoom(3)
    assert.deepEqual(hand.removed, [hand.bundle(1)])
    // No bundle is evicted to make room for a bundle that is only kept for other peers.
    hand.findsNoRoom(2)
    assert.deepEqual(hand.removed, [hand.bundle(1), hand.bundle(2)])
    for (let hour = 0; hour < 5; hour++) hand.passes(HOUR_MS)
    const { pieces } = hand.peer.peer.queries
    const isAskedFor = [1, 2].some((version) => pieces.pieceCounts(hand.bundle(version))[0] > 0)
    assert.equal(isAskedFor, false)
  })

  it('D21: bundles on the disk are known after a start during which the clock was set', () => {
    const peer = new LonePeer()
    const { sha256 } = peer.installed().manifest.bundle
    peer.load()
    peer.step({ type: 'clock', aheadMs: HOUR_MS })
    peer.step({ type: 'boot', bundles: [{ bundle: sha256, pieces: new Uint8Array([1]), unpacked: true }] })
    assert.equal(peer.peer.queries.pieces.isReady(sha256), true)
    assert.equal(peer.peer.queries.timeAt(peer.now), peer.now + HOUR_MS)
  })

  it('O1, D10: code that has to be unpacked again is unpacked before its object starts', () => {
    const peer = new LonePeer()
    const { sha256 } = peer.installed().manifest.bundle
    peer.load()
    const bundles = [{ bundle: sha256, pieces: new Uint8Array([1]), unpacked: false }]
    const effects = peer.step({ type: 'boot', bundles })
    const order = effects.flatMap((one) =>
      one.type === 'run' ? one.command.command : one.type === 'unpack' ? 'unpack' : []
    )
    assert.deepEqual(order, ['unpack', 'clean', 'start'])
  })

  it('after a restart `keepMs` starts again, and idle bundles on the disk are still removed', () => {
    const hand = new OldHand()
    hand.meet(200)
    hand.passes(60_000)
    hand.passes(500_000)
    hand.peer.restart()
    hand.peer.answerAll('clean', 'start')
    hand.meet(200)
    hand.passes(60_000)
    hand.passes(500_000)
    assert.deepEqual(hand.removed, [])
    hand.passes(200_000)
    assert.equal(hand.removed.length, 2)
  })

  it('a bundle that is being written when it is due for removal is removed later', () => {
    const hand = new OldHand()
    hand.meet(200)
    hand.passes(60_000)
    const { pieces } = hand.peer.peer.queries
    const remove = pieces.remove.bind(pieces)
    pieces.remove = () => false
    hand.passes(700_000)
    pieces.remove = remove
    assert.deepEqual(hand.removed, [])
    hand.passes(1_300_000)
    assert.equal(hand.removed.length, 2)
  })

  it('B1: the bundles on the upgrade path to the newest version are kept, however long the schedule waits', () => {
    const hand = new OldHand()
    for (const when of [manual(), after({ delay: '1h' })]) hand.peer.inject({ when, constraints: [] })
    hand.meet(200)
    for (let hour = 0; hour < 5; hour++) hand.passes(HOUR_MS)
    assert.deepEqual(
      [1, 2, 3, 4, 5].map((version) => hand.holds(version)),
      [false, false, true, true, true]
    )
    assert.equal(hand.peer.peer.queries.objects.get(OBJECT)?.state.current?.version, 3)
  })

  it("B1, R3: a peer from another branch needs the past SOs of the chain's versions", () => {
    const peer = new LonePeer()
    peer.installed()
    for (let version = 2; version <= 3; version++) peer.inject({ when: manual(), constraints: [] })
    const { log } = peer.peer.queries
    const current = { version: 2, entry: 'f'.repeat(64), attempt: 2 }
    const pastOf = (version: number) => (version === 3 ? [1, 2] : [1])
    const onBranch = { state: { ...emptyObject(OBJECT), current }, pastOf }
    const target = log.schema.at(OBJECT, 3)!
    assert.deepEqual(
      upgradePath(onBranch, target, log).map((one) => one.version),
      [2, 3]
    )
    assert.deepEqual(
      upgradePath({ ...onBranch, pastOf: () => [] }, target, log).map((one) => one.version),
      [3]
    )
  })

  it('B1, R3: a version with the same number on another branch has its own bundle', () => {
    const peer = new LonePeer()
    peer.installed()
    for (let version = 2; version <= 3; version++) peer.inject({ when: manual(), constraints: [] })
    const { log } = peer.peer.queries
    const [, second] = log.chain
    const current = { version: 2, entry: 'f'.repeat(64), attempt: 2 }
    const needs = (entry: string) => {
      const state = { ...emptyObject(OBJECT), current, phase: { name: 'fetching' as const, target: 2, entry } }
      return neededBundles({ log, removed: new Set() }, [{ state, pastOf: () => [] }]).has(
        second!.manifest.bundle.sha256
      )
    }
    assert.deepEqual([needs(second!.hash), needs(current.entry)], [true, false])
  })

  it('B1: the bundle of a replaced version is needed only for its past SO', () => {
    const peer = new LonePeer()
    peer.installed()
    const second = peer.inject({ when: manual(), constraints: [] })
    peer.inject({ when: manual(), constraints: [] }, [second])
    const { log } = peer.peer.queries
    const { state } = peer.peer.queries.objects.get(OBJECT)!
    const needed = (...past: number[]) =>
      upgradePath({ state, pastOf: () => past }, log.schema.at(OBJECT, 3)!, log).map((one) => one.version)
    assert.deepEqual([needed(1, 2), needed(2), needed()], [[2, 3], [3], [3]])
  })

  it('B6: after a `forget`, keepers remove the bundle, but peers that need it keep it', () => {
    const hand = new OldHand()
    hand.meet(2)
    for (const version of [1, 3]) {
      hand.peer.state({ what: 'forget', target: hand.peer.world.entries[version - 1]!.hash })
    }
    hand.passes(601_000)
    assert.deepEqual(
      [1, 2, 3].map((version) => hand.holds(version)),
      [false, true, true]
    )
  })

  it('a bundle that no neighbour holds is requested from its keepers, which are dialled', () => {
    const peer = new LonePeer()
    peer.past = false
    for (let index = 0; index < 20; index++) peer.hear(`peer-${String(index).padStart(4, '0')}`)
    peer.step({ type: 'connected', peer: 'peer-n' })
    peer.step({ type: 'message', from: 'peer-n', message: { kind: 'neighbour', what: 'ask', urgent: true } })
    const entry = peer.world.makeEntry({
      lineages: ['A'],
      schedule: { when: manual(), constraints: [] },
      pieces: 1,
      future: true,
      past: false
    })
    peer.step({ type: 'published', from: 'peer-n', topic: 'entry', bytes: entry.bytes })
    const keepers = [...Array(20).keys()]
      .map((index) => `peer-${String(index).padStart(4, '0')}`)
      .sort(
        (a, b) =>
          peer.place(`${entry.manifest.bundle.sha256}/${a}`) - peer.place(`${entry.manifest.bundle.sha256}/${b}`)
      )
      .slice(0, 8)
    const asked: string[] = []
    for (let minute = 0; minute < 60 && asked.length < 3; minute++) {
      peer.now += 60_000
      for (const effect of peer.step({ type: 'wake' })) {
        if (effect.type === 'connect' && keepers.includes(effect.peer))
          peer.step({ type: 'connected', peer: effect.peer })
        if (effect.type === 'send' && effect.message.kind === 'want' && effect.to !== 'peer-n') asked.push(effect.to)
      }
    }
    assert.ok(asked.length >= 3 && asked.every((one) => keepers.includes(one)), asked.join())
  })
})
