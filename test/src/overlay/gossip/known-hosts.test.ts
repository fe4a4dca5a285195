import assert from 'node:assert/strict'
import { KnownHosts } from '../../../../src/overlay/gossip/known-hosts.ts'
import type { PeerInit } from '../../../../src/overlay/protocol/peer-defaults.ts'
import { isExpendable } from '../../../../src/overlay/protocol/snapshot.ts'
import { SETTLE_MS } from '../../../../src/schedule/peer-sample.ts'
import { LonePeer } from '../lone-peer.ts'

const MINUTE_MS = 60_000
const DAY_MS = 24 * 60 * MINUTE_MS

const listOthers = ({ peer }: LonePeer): string[] =>
  peer.queries.knownRecords().flatMap((record) => (record.peer === peer.queries.id ? [] : record.peer))
const listStored = ({ durable }: LonePeer): string[] => [...durable.keys()].filter((key) => key.includes('/record/'))

function meet(peers: readonly string[], init: Partial<PeerInit> = {}): LonePeer {
  const lone = new LonePeer({ isLean: false, ...init })
  for (const peer of peers) {
    lone.hear(peer, { addresses: [] })
    lone.passes(MINUTE_MS)
  }
  return lone
}

describe('known hosts', () => {
  it('S7: after a start, a host has answered once it knows the same, or the start is over', () => {
    for (const isOver of [false, true]) {
      const { peer } = meet(['near', 'far'])
      const { statements, log } = peer.queries
      const changes: string[] = []
      const context = {
        statements,
        log,
        time: SETTLE_MS,
        report: (change: string) => changes.push(change)
      }
      const hosts = new KnownHosts(context as never, peer.queries.view, new Map())
      assert.equal(hosts.tick(0), SETTLE_MS)
      for (const host of ['near', 'far']) hosts.learn({ signed: peer.queries.view.signed(host)!, annex: undefined }, 0)
      const same = { statements: statements.digest, records: peer.queries.view.digest }
      hosts.onSummary('near', same)
      hosts.onSummary('far', { ...same, statements: 'with a pause' })
      hosts.onSummary('far', { ...same, records: 'with a failure' })
      hosts.onSummary('far', { ...same, annexes: 'with a crash' })
      assert.deepEqual([hosts.haveAllAnswered(), changes], [false, ['view']])
      if (isOver) hosts.tick(SETTLE_MS)
      else hosts.onSummary('far', same)
      assert.deepEqual([hosts.haveAllAnswered(), changes], [true, ['view', 'view']])
      hosts.onNeighbour('far')
      assert.equal(hosts.haveAllAnswered(), false)
    }
  })

  it('O31: a host is remembered with the time at which it was seen, but stays out of the view', () => {
    const lone = meet(['till'])
    const seenAt = lone.now - MINUTE_MS
    for (let night = 0; night < 2; night++) {
      lone.now += 30 * DAY_MS
      lone.restart()
      assert.deepEqual(
        [listOthers(lone), lone.peer.queries.lastSeenAt('till'), lone.peer.queries.view.size],
        [['till'], seenAt, 1]
      )
    }
    lone.hear('till', { incarnation: 2 })
    assert.deepEqual([lone.peer.queries.isRemembered('till'), lone.peer.queries.lastSeenAt('till')], [false, lone.now])
  })

  it('O31: a clean stop stores a host that was heard of a moment ago', () => {
    const lone = meet([])
    lone.hear('till', { addresses: [] })
    lone.step({ type: 'stopping' })
    lone.restart()
    assert.deepEqual(listOthers(lone), ['till'])
  })

  it('O31: a connection counts as a sign of life, although the record does not change', () => {
    const lone = meet(['till'])
    lone.step({ type: 'connected', peer: 'till' })
    lone.passes(DAY_MS)
    lone.now += DAY_MS
    lone.restart()
    assert.equal(lone.peer.queries.lastSeenAt('till'), lone.now - DAY_MS)
  })

  it('O31: the time at which a neighbour lost a distant host outlasts a restart, unless it is in the future', () => {
    const lone = meet(['till', 'near'])
    lone.passes(DAY_MS)
    const at = Math.floor(lone.now / 1000)
    const lost = [at, 2 * at].map((one) => ({ peer: 'till', incarnation: 1, alive: 0, at: one }))
    const annex = lone.world.authorityOf().sealAnnex({ peer: 'near', incarnation: 1, counter: 1, lost })
    const record = lone.peer.queries.view.signed('near')!.bytes
    lone.step({ type: 'message', from: 'near', message: { kind: 'halt', record, annex, ageMs: 0 } })
    assert.equal(lone.peer.queries.lastSeenAt('till'), 1000 * at)
    lone.passes(MINUTE_MS)
    lone.step({ type: 'stopping' })
    lone.restart()
    assert.equal(lone.peer.queries.lastSeenAt('till'), 1000 * at)
  })

  it('O31: a host stays listed after days of silence', () => {
    const lone = meet(['till'])
    for (let day = 0; day < 10; day++) lone.passes(DAY_MS)
    assert.deepEqual([listOthers(lone), lone.peer.queries.isRemembered('till')], [['till'], true])
  })

  it('O31: a host that was removed or has left is forgotten', () => {
    const lone = meet(['removed', 'left'])
    lone.hear('left', { counter: 2, left: true })
    lone.passes(MINUTE_MS)
    lone.restart()
    lone.state({ what: 'leave', peer: 'removed' })
    assert.deepEqual(listOthers(lone), [])
    lone.passes(DAY_MS)
    assert.deepEqual(listStored(lone), [])
  })

  it('O31: an expired ticket keeps its host listed, and a revoked one does not', () => {
    const lone = new LonePeer({ isLean: false }, {})
    const ticket = lone.world.admit('till', { expires: lone.now + DAY_MS })
    lone.step({ type: 'message', from: 'till', message: { kind: 'ticket', ticket } })
    lone.hear('till', { ticket }, 'till')
    lone.passes(2 * DAY_MS)
    lone.restart()
    assert.deepEqual(listOthers(lone), ['till'])
    lone.state({ what: 'revoke', peer: 'till', upTo: 1 })
    assert.deepEqual(listOthers(lone), [])
  })

  it('O31: the host that has been absent longest makes room for a live one', () => {
    const lone = meet(['first', 'second', 'third'], { limits: { view: 5 } })
    lone.restart()
    for (const peer of ['new-1', 'new-2']) lone.hear(peer)
    lone.passes(MINUTE_MS)
    assert.deepEqual(listOthers(lone).sort(), ['new-1', 'new-2', 'second', 'third'])
    assert.equal(listStored(lone).length, 4)
  })

  it('O31: a fleet of exactly the size of the view is remembered after a restart', () => {
    const lone = meet(['first', 'second', 'third', 'fourth'], { limits: { view: 5 } })
    lone.passes(DAY_MS)
    lone.restart()
    assert.deepEqual(listOthers(lone).sort(), ['first', 'fourth', 'second', 'third'])
  })

  it('O31: a peer that restarts in a large fleet remembers its neighbours and its group, but no new strangers', () => {
    const strangers = Array.from({ length: 60 }, (_, index) => `stranger-${index}`)
    const lone = meet(strangers, { limits: { view: 8 }, group: 'g' })
    lone.hear('member', { group: 'g' })
    lone.step({ type: 'connected', peer: 'near' })
    lone.step({ type: 'message', from: 'near', message: { kind: 'neighbour', what: 'ask', urgent: true } })
    lone.hear('near')
    lone.step({ type: 'stopping' })
    lone.restart()
    const remembered = listOthers(lone).filter((peer) => !strangers.slice(0, 8).includes(peer))
    assert.deepEqual(remembered.sort(), ['member', 'near'])
  })

  it('O31: a full view still tells when a neighbour has lost a distant host', () => {
    const lone = meet(['first', 'second', 'third', 'fourth', 'fifth'], { limits: { view: 5 } })
    const near = listOthers(lone)[0]!
    lone.passes(DAY_MS)
    const at = Math.floor(lone.now / 1000)
    const lost = [{ peer: 'till', incarnation: 1, alive: 0, at }]
    const annex = lone.world.authorityOf().sealAnnex({ peer: near, incarnation: 1, counter: 1, lost })
    const delta = { kind: 'delta', entries: [], statements: [], records: [], annexes: [annex], more: false } as const
    lone.step({ type: 'message', from: near, message: delta as never })
    assert.equal(lone.peer.queries.lastSeenAt('till'), 1000 * at)
  })

  it('O31: routine records cause no write, and a full disk may skip the others', () => {
    const lone = meet(['till'])
    const before = new Map(lone.durable)
    for (let counter = 2; counter < 100; counter++) {
      lone.hear('till', { counter, addresses: [] })
      lone.passes(1000)
    }
    assert.ok([...lone.durable].every(([key, value]) => before.get(key) === value))
    assert.deepEqual(listStored(lone).map(isExpendable), [true])
  })
})
