import assert from 'node:assert/strict'
import { BundleTransfer } from '../../../../src/overlay/bundles/transfer.ts'
import { Membership } from '../../../../src/overlay/membership/membership.ts'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import type { PeerContext } from '../../../../src/overlay/protocol/peer-context.ts'
import { DEFAULT_LIMITS } from '../../../../src/overlay/protocol/peer-defaults.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { gossipOf } from '../context.ts'
import { LonePeer, OBJECT } from '../lone-peer.ts'

const TABLE = {
  length: 3 * 262_144,
  sha256: 'b'.repeat(64),
  pieceLength: 262_144,
  pieces: ['1', '2', '3'].map((digit) => digit.repeat(64))
}
const NEIGHBOURS = ['peer0001']

const wakesObjects = ({ changes }: PeerContext) => changes.has('bundles') || changes.has('stalledTransfer')

function fetching() {
  const { context, gossip } = gossipOf('self', {}, { neighbours: NEIGHBOURS })
  const { outbox } = context
  const pieces = new BundleTransfer(context, gossip.view, new Membership(context, gossip, undefined))
  pieces.register(TABLE, 1)
  pieces.setPriority(TABLE.sha256, 1, true)
  const ask = (now: number) => pieces.ask(now)
  const messages = () => outbox.drain().flatMap((effect: Effect) => (effect.type === 'send' ? [effect.message] : []))
  const wants = () => messages().filter((one) => one.kind === 'want')
  const piece = (index: number) => ({ kind: 'piece' as const, bundle: TABLE.sha256, index, bytes: new Uint8Array(1) })
  return { context, pieces, outbox, ask, messages, wants, piece }
}

describe('transfer of pieces (SPEC O7)', () => {
  it('O7: unpacking is retried with back-off after a failure of the disk, and the bundle is not fetched again', () => {
    const { pieces, outbox, ask } = fetching()
    pieces.onUploaded(TABLE.sha256)
    const unpacked: number[] = []
    for (let now = 0; now <= 4 * 3_600_000; now = Math.min(ask(now), now + 60_000)) {
      const effects = outbox.drain()
      assert.ok(effects.every((effect) => effect.type === 'unpack' || effect.type === 'wake'))
      if (effects.length === 0) continue
      unpacked.push(now)
      pieces.onUnpacked({ type: 'unpacked', bundle: TABLE.sha256, ok: false, wrong: false, reason: 'disk full' }, now)
    }
    assert.ok(unpacked.length > 20 && unpacked.length < 40, `${unpacked.length} times in four hours`)
    assert.ok(unpacked.at(-1)! > 3.5 * 3_600_000)
  })

  it('O7: download progress is reported at most once a second, on completion, and when the download stalls', () => {
    const { context, pieces, ask, piece } = fetching()
    const told: number[] = []
    const step = (now: number, act: () => void) => {
      context.changes.clear()
      act()
      if (wakesObjects(context)) told.push(now)
    }
    const store = (index: number, now: number) => {
      context.time = now
      step(now, () => {
        pieces.onPiece('peer0001', piece(index), now)
        const event = { type: 'piece-stored', bundle: TABLE.sha256, index, from: 'peer0001' } as const
        pieces.onStored({ ...event, outcome: 'stored' }, now)
      })
    }
    store(0, 1000)
    store(1, 1001)
    const dueAt = ask(1001)
    step(dueAt, () => ask(dueAt))
    store(2, dueAt + 1)
    assert.deepEqual(told, [1000, dueAt, dueAt + 1])
  })

  it('O7: progress within that second is reported with the next piece, however late that piece arrives', () => {
    const { context, pieces } = fetching()
    const names = Array.from({ length: 64 }, (_, index) => `${index}`)
    const table = { ...TABLE, sha256: 'c'.repeat(64), pieces: names }
    pieces.register(table, 2)
    pieces.setPriority(table.sha256, 2, true)
    const isTold = (index: number, now: number) => {
      context.time = now
      context.changes.clear()
      const event = { type: 'piece-stored', bundle: table.sha256, index, from: 'peer0001' } as const
      pieces.onStored({ ...event, outcome: 'stored' }, now)
      return wakesObjects(context)
    }
    const told = names.slice(0, 10).filter((_, index) => isTold(index, index < 8 ? 1000 + index : 20_000 * index))
    assert.deepEqual(told, ['3', '8'])
  })

  it('O7: a full disk is reported until a piece fits', () => {
    const { context, pieces, ask } = fetching()
    const event = { type: 'piece-stored', bundle: TABLE.sha256, index: 0, from: 'peer0001' } as const
    const lacks = () => pieces.isDiskFull(TABLE.sha256)
    ask(0)
    pieces.onStored({ ...event, outcome: 'failed' }, 0)
    assert.equal(lacks(), false, 'another failure')
    context.changes.clear()
    pieces.onStored({ ...event, outcome: 'failed', full: true }, 0)
    assert.equal(lacks(), true)
    assert.ok(wakesObjects(context), 'objects that wait for it say so')
    pieces.onStored({ ...event, outcome: 'stored' }, 0)
    assert.equal(lacks(), false)
  })

  it('O7: a bundle that fails verification although its pieces are intact is fetched at most three times', () => {
    const { pieces, outbox } = fetching()
    for (let round = 1; round <= 3; round++) {
      pieces.onUploaded(TABLE.sha256)
      assert.equal(outbox.drain().length, 1)
      pieces.onUnpacked({ type: 'unpacked', bundle: TABLE.sha256, ok: false, wrong: true, reason: 'damaged' }, 0)
      assert.deepEqual(pieces.pieceCounts(TABLE.sha256), [round < 3 ? 0 : 3, 3])
    }
  })

  it('D10: damaged code is fetched again once, however often it is reported meanwhile', () => {
    const { pieces, outbox } = fetching()
    const damaged = { type: 'unpacked', bundle: TABLE.sha256, ok: false, wrong: true, reason: 'damaged' } as const
    pieces.onUploaded(TABLE.sha256)
    pieces.onUnpacked({ ...damaged, ok: true, wrong: false }, 0)
    outbox.drain()
    for (let time = 0; time < 10; time++) pieces.onUnpacked(damaged, time)
    assert.deepEqual([pieces.pieceCounts(TABLE.sha256), pieces.isReady(TABLE.sha256)], [[0, 3], false])
    pieces.onUploaded(TABLE.sha256)
    assert.deepEqual(
      outbox.drain().map(({ type }) => type),
      ['unpack']
    )
  })

  it('D8: only the piece that the disk lost is fetched again', () => {
    const { pieces, outbox, ask, wants } = fetching()
    pieces.onUploaded(TABLE.sha256)
    pieces.onUnpacked({ type: 'unpacked', bundle: TABLE.sha256, ok: true, reason: '' }, 0)
    outbox.drain()
    pieces.onLost(TABLE.sha256, 1)
    assert.deepEqual([pieces.pieceCounts(TABLE.sha256), pieces.isReady(TABLE.sha256)], [[2, 3], true])
    const asked: unknown[] = []
    for (let now = 0; now <= 60_000 && asked.length === 0; now = ask(now)) asked.push(...wants())
    assert.deepEqual(asked, [{ kind: 'want', bundle: TABLE.sha256, index: 1 }])
  })

  it('O7: if no peer announces a missing piece, any neighbour is asked for it, with back-off', () => {
    const { ask, wants } = fetching()
    assert.equal(ask(0), DEFAULT_LIMITS.pieceTimeoutMs)
    assert.deepEqual(wants(), [])
    const asked: number[] = []
    for (let now = 0; now <= 600_000; now = ask(now)) if (wants().length > 0) asked.push(now)
    assert.ok(asked.length >= 5 && asked.length <= 15, `${asked.length} asks in ten minutes`)
    assert.ok(asked.at(-1)! - asked.at(-2)! > asked[1]! - asked[0]!)
  })

  it('O7: a neighbour whose piece timed out is asked again before it may remove the bundle', () => {
    const { context, pieces, outbox, ask } = fetching()
    context.neighbours = Array.from({ length: 30 }, (_, index) => `peer${index}`)
    pieces.onHave('peer7', { kind: 'have', bundle: TABLE.sha256, pieces: new Uint8Array([0b111]) })
    const asked: number[] = []
    for (let now = 0; now <= DEFAULT_LIMITS.keepMs; now = ask(now))
      for (const effect of outbox.drain()) {
        if (effect.type !== 'send' || effect.message.kind !== 'want') continue
        if (effect.to === 'peer7') asked.push(now)
        else pieces.onLack(effect.to, { kind: 'lack', bundle: TABLE.sha256, index: effect.message.index }, now)
      }
    assert.ok(asked.filter((at) => at > 2 * DEFAULT_LIMITS.pieceTimeoutMs).length >= 2, `${asked}`)
  })

  it('pieces that another stored bundle contains are copied, and only the others requested', () => {
    const { pieces, outbox, ask, wants } = fetching()
    pieces.onUploaded(TABLE.sha256)
    outbox.drain()
    const next = { ...TABLE, sha256: 'c'.repeat(64), pieces: [TABLE.pieces[2]!, '4'.repeat(64), TABLE.pieces[0]!] }
    pieces.register(next, 2)
    pieces.setPriority(next.sha256, 2, true)
    pieces.onHave('peer0001', { kind: 'have', bundle: next.sha256, pieces: Uint8Array.of(0b111) })
    ask(0)
    assert.deepEqual(outbox.drain(), [{ type: 'reuse-pieces', bundle: next.sha256 }])
    ask(1)
    assert.deepEqual(wants(), [], 'nothing is asked for meanwhile')
    assert.equal(pieces.remove(next.sha256), false)
    pieces.onReused({ type: 'pieces-reused', bundle: next.sha256, pieces: Uint8Array.of(0b101) })
    ask(2)
    assert.deepEqual(wants(), [{ kind: 'want', bundle: next.sha256, index: 1 }])
    assert.deepEqual(pieces.pieceCounts(next.sha256), [2, 3])
  })

  it('O7: a peer that got a bundle from an operator sends each piece once before any twice', () => {
    const { pieces, outbox } = fetching()
    pieces.onUploaded(TABLE.sha256)
    outbox.drain()
    const sent = (to: string, wanted: number) => {
      pieces.onWant(to, { kind: 'want', bundle: TABLE.sha256, index: wanted }, 0)
      const index = outbox.drain().map((effect) => (effect.type === 'send-piece' ? effect.index : -1))[0]!
      pieces.onSent({ type: 'piece-sent', to, bundle: TABLE.sha256, index }, 0)
      return index
    }
    const first = ['peer0001', 'peer0002', 'peer0003'].map((peer) => sent(peer, 1))
    assert.deepEqual([first[0], first.toSorted()], [1, [0, 1, 2]])
    assert.equal(sent('peer0002', 1), 1)
  })

  it('O7: a piece that comes instead of the requested one settles the request', () => {
    const { pieces, outbox, ask, wants, piece } = fetching()
    pieces.onHave('peer0001', { kind: 'have', bundle: TABLE.sha256, pieces: Uint8Array.of(0b011) })
    ask(0)
    assert.equal(wants().length, 1)
    pieces.onPiece('peer0001', piece(2), 0)
    pieces.onStored({ type: 'piece-stored', bundle: TABLE.sha256, index: 2, from: 'peer0001', outcome: 'stored' }, 0)
    outbox.drain()
    ask(1)
    assert.equal(wants().length, 1, 'what was not sent is asked for again at once')
  })

  it('O7: a peer that sends an unannounced piece is asked for the other pieces', () => {
    const { pieces, outbox, ask, wants, piece } = fetching()
    ask(0)
    ask(10_000)
    const [first] = wants()
    assert.equal(first?.kind, 'want')
    const index = first?.kind === 'want' ? first.index : -1
    pieces.onPiece('peer0001', piece(index), 0)
    assert.deepEqual(
      outbox.drain().map((effect) => effect.type),
      ['store-piece']
    )
    ask(10_001)
    assert.equal(wants().length, 1)
  })

  it('O7: a neighbour that has sent all its pieces of one bundle is asked for another bundle while the first is incomplete', () => {
    const { context, pieces, ask, wants, piece } = fetching()
    context.neighbours = ['peer0001', 'peer0002']
    const next = { ...TABLE, sha256: 'c'.repeat(64), pieces: ['4', '5', '6'].map((digit) => digit.repeat(64)) }
    pieces.register(next, 2)
    pieces.setPriority(next.sha256, 2, true)
    const have = (from: string, bundle: string, bits: number) =>
      pieces.onHave(from, { kind: 'have', bundle, pieces: Uint8Array.of(bits) })
    have('peer0001', TABLE.sha256, 0b001)
    have('peer0002', TABLE.sha256, 0b110)
    have('peer0001', next.sha256, 0b111)
    ask(0)
    const bundles = () => wants().map((one) => one.kind === 'want' && one.bundle)
    assert.deepEqual(bundles(), [TABLE.sha256, TABLE.sha256])
    pieces.onPiece('peer0001', piece(0), 1)
    pieces.onStored({ type: 'piece-stored', bundle: TABLE.sha256, index: 0, from: 'peer0001', outcome: 'stored' }, 1)
    ask(1)
    assert.deepEqual(bundles(), [next.sha256])
  })

  it('O7: a piece that comes after its deadline is stored, once', () => {
    const { pieces, outbox, ask, piece } = fetching()
    pieces.onHave('peer0001', { kind: 'have', bundle: TABLE.sha256, pieces: Uint8Array.of(0b111) })
    ask(0)
    ask(DEFAULT_LIMITS.pieceTimeoutMs)
    outbox.drain()
    pieces.onPiece('peer0001', piece(1), 0)
    pieces.onPiece('peer0001', piece(1), 0)
    assert.equal(outbox.drain().filter((effect) => effect.type === 'store-piece').length, 1)
    pieces.onStored({ type: 'piece-stored', bundle: TABLE.sha256, index: 1, from: 'peer0001', outcome: 'stored' }, 0)
    pieces.onPiece('peer0001', piece(1), 0)
    pieces.onPiece('peer0001', piece(3), 0)
    assert.deepEqual(outbox.drain(), [])
  })

  it('O7: announcements of bundles that are not in the upgrade log yet are stored, up to sixteen for each neighbour', () => {
    const { pieces, ask, wants } = fetching()
    pieces.onUploaded(TABLE.sha256)
    const have = (bundle: string) => pieces.onHave('peer0001', { kind: 'have', bundle, pieces: Uint8Array.of(0b111) })
    const hash = (number: number) => number.toString(16).padStart(64, '0')
    const named = (index: number) => ({
      ...TABLE,
      sha256: hash(index),
      pieces: [1, 2, 3].map((piece) => hash(1000 * index + piece))
    })
    for (let index = 1; index <= 30; index++) {
      const table = named(index)
      have(table.sha256)
      pieces.register(table, index)
      pieces.setPriority(table.sha256, index, true)
      ask(index)
      assert.deepEqual(
        wants().map((one) => one.kind === 'want' && one.bundle === table.sha256),
        [true],
        `bundle ${index}`
      )
      pieces.onUploaded(table.sha256)
      wants()
    }
    for (let index = 31; index <= 60; index++) have(named(index).sha256)
    assert.equal(pieces.isSeeder('peer0001', named(30).sha256), true)
    const known = Array.from({ length: 30 }, (_, index) => named(31 + index))
    for (const [index, table] of known.entries()) pieces.register(table, 31 + index)
    assert.equal(known.filter(({ sha256 }) => pieces.isSeeder('peer0001', sha256)).length, 16)
  })

  it('O7, O12: a neighbour that announced part of a bundle before its entry arrived does not count as having all of it', () => {
    const { pieces } = fetching()
    const table = { ...TABLE, sha256: 'c'.repeat(64), pieces: Array.from({ length: 20 }, (_, index) => `${index}`) }
    const lengths = { peer0001: 0, peer0002: 1, peer0003: 2, peer0004: 3, peer0005: 4 }
    for (const [peer, length] of Object.entries(lengths))
      pieces.onHave(peer, { kind: 'have', bundle: table.sha256, pieces: new Uint8Array(length).fill(255) })
    pieces.register(table, 2)
    const seeders = Object.keys(lengths).filter((peer) => pieces.isSeeder(peer, table.sha256))
    assert.deepEqual(seeders, ['peer0004', 'peer0005'])
  })

  it('O7, O12: a bundle is announced to a neighbour that has all of it only if that neighbour is leaving', () => {
    const { context, pieces, outbox } = fetching()
    context.neighbours = ['peer0001', 'peer0002', 'peer0003']
    const leave = {
      format: 1,
      fleet: context.log.fleet,
      sequence: 1,
      note: '',
      what: 'leave',
      peer: 'peer0002'
    } as const
    context.statements.add({ hash: 'a'.repeat(64), keys: [], body: leave, expires: 0, bytes: new Uint8Array() })
    const whole = { kind: 'have' as const, bundle: TABLE.sha256, pieces: new Uint8Array([0b111]) }
    for (const peer of ['peer0001', 'peer0002']) pieces.onHave(peer, whole)
    pieces.onUploaded(TABLE.sha256)
    outbox.drain()
    pieces.announce(0)
    const told = outbox.drain().flatMap((effect) => (effect.type === 'send' ? [effect.to] : []))
    assert.deepEqual(told, ['peer0002', 'peer0003'])
  })

  it('O7: a bundle is not announced to a neighbour that announced all of it before its entry arrived', () => {
    const { pieces, outbox } = fetching()
    const next = { ...TABLE, sha256: 'c'.repeat(64) }
    pieces.onHave('peer0001', { kind: 'have', bundle: next.sha256, pieces: Uint8Array.of(0b111) })
    pieces.register(next, 2)
    pieces.onUploaded(next.sha256)
    pieces.announce(0)
    assert.deepEqual(outbox.drain(), [])
  })

  it('O7, O12: a new neighbour is told of the bundles that its record does not imply, or of all bundles if it is leaving', () => {
    const peer = new LonePeer()
    const entry = peer.installed()
    const isTold = (name: string, object: Partial<ObjectRecord>, head = { version: 1, hash: entry.hash }) => {
      const version = {
        version: 0,
        entry: '',
        lowest: 0,
        highest: 0,
        phase: 'idle' as const,
        target: 0,
        serving: false
      }
      const record = { ...version, reason: '', since: 0, failed: [], ...object }
      peer.hear(name, { head, objects: { [OBJECT]: record } })
      peer.step({ type: 'connected', peer: name })
      const ask = { kind: 'neighbour' as const, what: 'ask' as const, urgent: false }
      const effects = peer.step({ type: 'message', from: name, message: ask })
      return effects.some((one) => one.type === 'send' && one.message.kind === 'have')
    }
    const runs = { version: 1, entry: entry.hash.slice(0, 16) }
    assert.equal(isTold('runs', runs), false)
    assert.equal(isTold('waits', { target: 1, phase: 'waiting' }), false)
    assert.equal(isTold('fetches', { target: 1, phase: 'fetching' }), true)
    assert.equal(isTold('runs a fork', { version: 1, entry: 'f'.repeat(16) }), true)
    const fork = { version: 1, hash: 'f'.repeat(64) }
    assert.equal(isTold('waits for a fork', { target: 1, phase: 'waiting' }, fork), true)
    assert.ok(peer.peer.queries.pieces.isSeeder('runs', entry.manifest.bundle.sha256), 'it can be asked for pieces')
    peer.state({ what: 'leave', peer: 'leaves' })
    assert.equal(isTold('leaves', runs), true)
  })

  it('O7: peers that run a later version announce a bundle to a new neighbour, which may have lost it', () => {
    const peer = new LonePeer()
    const first = peer.installed()
    const second = peer.inject()
    peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    const runs = {
      version: 1,
      entry: first.hash.slice(0, 16),
      lowest: 1,
      highest: 1,
      phase: 'idle' as const,
      target: 0
    }
    const record = { ...runs, serving: false, reason: '', since: 0, failed: [] }
    peer.hear('peer-b', { head: { version: 1, hash: first.hash }, objects: { [OBJECT]: record } })
    peer.step({ type: 'connected', peer: 'peer-b' })
    const ask = { kind: 'neighbour' as const, what: 'ask' as const, urgent: false }
    const told = peer
      .step({ type: 'message', from: 'peer-b', message: ask })
      .flatMap((one) => (one.type === 'send' && one.message.kind === 'have' ? [one.message.bundle] : []))
    assert.deepEqual(
      told,
      [first, second].map(({ manifest }) => manifest.bundle.sha256)
    )
  })

  it('O7: the first and the last piece are announced at once, and others together', () => {
    const { context, pieces, outbox, piece } = fetching()
    context.neighbours = ['peer0002']
    const stored = (index: number, now: number) => {
      pieces.onPiece('peer0001', piece(index), 0)
      const event = { type: 'piece-stored', bundle: TABLE.sha256, index, from: 'peer0001', outcome: 'stored' } as const
      pieces.onStored(event, now)
      outbox.drain()
      const nextAt = pieces.announce(now)
      const told = outbox.drain().flatMap((one) => (one.type === 'send' && one.message.kind === 'have' ? [one] : []))
      return { told: told.length, waitsMs: nextAt - now }
    }
    assert.deepEqual(stored(0, 1000), { told: 1, waitsMs: Number.POSITIVE_INFINITY })
    const second = stored(1, 1001)
    assert.equal(second.told, 0)
    assert.ok(second.waitsMs > 0 && second.waitsMs < 50, `${second.waitsMs} ms`)
    assert.deepEqual(stored(2, 1002), { told: 1, waitsMs: Number.POSITIVE_INFINITY })
  })

  it('O7: the announcement of pieces that three neighbours have waits for a rare piece, or for one second', () => {
    const { context, pieces, outbox, piece } = fetching()
    context.neighbours = ['a', 'b', 'c', 'd']
    const table = { ...TABLE, sha256: 'c'.repeat(64), pieces: Array.from({ length: 8 }, (_, index) => `${index}`) }
    pieces.register(table, 2)
    for (const from of ['a', 'b', 'c'])
      pieces.onHave(from, { kind: 'have', bundle: table.sha256, pieces: new Uint8Array([0b110]) })
    const stored = (index: number, now: number) => {
      pieces.onPiece('a', { ...piece(index), bundle: table.sha256 }, now)
      const event = { type: 'piece-stored', bundle: table.sha256, index, from: 'a', outcome: 'stored' } as const
      pieces.onStored(event, now)
      outbox.drain()
      return told(now)
    }
    const told = (now: number) => {
      const nextAt = pieces.announce(now)
      const messages = outbox
        .drain()
        .flatMap((one) => (one.type === 'send' && one.message.kind === 'have' ? [one] : []))
      return [messages.length, nextAt]
    }
    assert.deepEqual(stored(0, 5000), [3, Number.POSITIVE_INFINITY], 'a rare piece, to all but its sender')
    assert.deepEqual(stored(1, 5100), [0, 6000])
    assert.deepEqual(told(6000), [1, Number.POSITIVE_INFINITY], 'to the one that lacks it')
    assert.deepEqual(stored(2, 6100), [0, 7000])
    assert.deepEqual(stored(3, 6200), [3, Number.POSITIVE_INFINITY], 'with a rare one')
  })
})
