import assert from 'node:assert/strict'
import { rankOf } from '../../../../src/overlay/gossip/eviction.ts'
import { hashOf } from '../../../../src/overlay/gossip/peer-table.ts'
import type { View } from '../../../../src/overlay/gossip/view.ts'
import { type PeerRecord, signedRecord } from '../../../../src/overlay/protocol/record.ts'
import { Generator } from '../../../../src/prng.ts'
import { gossipOf } from '../context.ts'

const record = (peer: string, counter = 1, group: string | null = null): PeerRecord => ({
  format: 1,
  peer,
  incarnation: 1,
  counter,
  head: { version: 0, hash: '0'.repeat(64) },
  group,
  labels: {},
  addresses: [],
  objects: {},
  permit: null
})

const hash53 = (text: string) => [...text].reduce((sum, letter) => sum * 31 + letter.charCodeAt(0), 7) % 2 ** 40
const signed = (one: PeerRecord) => signedRecord(one, new Uint8Array(), hash53)

function viewOf(...records: PeerRecord[]): View {
  const { view } = gossipOf('peer-self', { group: 'own', limits: { view: 16, strangers: 16 } }).gossip
  records.forEach((one, index) => {
    view.put(signed(one), 1000 * (index + 1))
  })
  return view
}

describe('view (SPEC O3)', () => {
  it('finds the peer that has been silent the longest, except for the peer itself and its group', () => {
    const view = viewOf(record('peer-self'), record('peer-own', 1, 'own'), record('peer-a'), record('peer-b'))
    assert.deepEqual(view.longestSilent(), { peer: 'peer-a', seenAt: 3000 })
    view.markSeen('peer-a', 5000)
    view.markSeen('peer-b', 100)
    assert.equal(view.longestSilent()?.peer, 'peer-b')
    view.put(signed(record('peer-b', 2)), 20_000)
    assert.equal(view.longestSilent()?.peer, 'peer-a')
  })

  it('B2: counts the changes that can affect the keepers of a bundle, and no others', () => {
    const view = viewOf(record('peer-self'), record('peer-a'))
    const counts = (change: () => unknown): boolean => {
      const before = view.peerChanges
      change()
      return view.peerChanges > before
    }
    const stores = (one: PeerRecord): boolean => counts(() => assert(view.put(signed(one), 0)))
    assert(!stores(record('peer-a', 2)))
    assert(!stores(record('peer-self', 2)))
    assert(stores(record('peer-b')))
    assert(stores({ ...record('peer-a', 3), obeyed: 1 }))
    assert(stores({ ...record('peer-a', 4), obeyed: 1, left: true }))
    assert(stores({ ...record('peer-b'), incarnation: 2 }))
    assert(counts(() => view.drop('peer-b')))
  })

  it('a dropped record is not accepted again, but a newer one is', () => {
    const view = viewOf(record('peer-a', 3), record('peer-b'))
    const before = viewOf(record('peer-b')).digest
    view.drop('peer-a')
    assert.equal(view.get('peer-a'), undefined)
    assert.equal(view.digest, before)
    const again = (counter: number) => view.put(signed(record('peer-a', counter)), 0)
    assert.equal(view.lacks([['peer-a', 1, 3]]), false)
    assert.equal(again(3), false)
    assert.equal(again(2), false)
    assert.equal(view.lacks([['peer-a', 1, 4]]), true)
    assert.equal(again(4), true)
    assert.equal(view.get('peer-a')?.counter, 4)
  })

  it('O3: the size limit holds while peers come and go, and a list does not change during iteration', () => {
    const { view } = gossipOf('peer-self', { limits: { view: 48, strangers: 48 } }).gossip
    const generator = new Generator(3)
    const lent: { list: readonly unknown[]; was: readonly unknown[] }[] = []
    for (let index = 0; index < 600; index++) {
      const peer = `peer${String(index).padStart(5, '0')}`
      view.put(signed(record(peer)), 1000)
      assert.equal(
        view.get(peer) !== undefined,
        view.all().some((one) => one.record.peer === peer)
      )
      if (generator.fraction() < 0.3) view.drop(view.all()[generator.below(view.size)]!.record.peer)
      if (generator.fraction() < 0.3) lent.push({ list: view.all(), was: [...view.all()] })
      for (let more = 0; more < 3; more++) view.put(signed(record(`other${index}-${more}`)), 1000)
      assert.ok(view.size <= 48)
      for (const one of view.all()) assert.equal(view.signed(one.record.peer), one)
    }
    assert.equal(view.size, 48)
    for (const { list, was } of lent) assert.deepEqual(list, was)
  })

  it('O3: a former neighbour takes part in the sample like any other peer', () => {
    const self = 'peer-self'
    const { context, gossip } = gossipOf(self, { limits: { view: 8, strangers: 8 } })
    const { view } = gossip
    const put = (peer: string) => view.put(signed(record(peer)), 1000)
    const rank = (peer: string) => rankOf(peer, hashOf(self))
    const peers = Array.from({ length: 10 }, (_, index) => `peer000${index}`).sort((a, b) => rank(a) - rank(b))
    const last = peers.pop()!
    const [better, worse] = peers.splice(-2) as [string, string]
    context.neighbours = [last]
    for (const peer of [self, last, ...peers.slice(0, 6)]) assert.ok(put(peer))
    assert.equal(put(worse), false)
    context.neighbours = []
    assert.equal(put(better), true)
    assert.equal(view.get(last), undefined)
  })

  it('O3: the members of the group are listed again when a member joins or leaves, not for each of their records', () => {
    const view = viewOf(record('peer-a'), record('peer-own', 1, 'own'), record('peer-b', 1, 'own'))
    const members = view.groupMembers
    assert.deepEqual([...members].sort(), ['peer-b', 'peer-own'])
    const put = (one: PeerRecord) => assert.ok(view.put(signed(one), 0))
    put(record('peer-own', 2, 'own'))
    put(record('peer-a', 2))
    assert.equal(view.groupMembers, members)
    put(record('peer-b', 2, 'other'))
    assert.deepEqual([...view.groupMembers], ['peer-own'])
    put(record('peer-a', 3, 'own'))
    put({ ...record('peer-own', 3, 'own'), left: true })
    assert.deepEqual([...view.groupMembers], ['peer-a'])
    view.drop('peer-a')
    assert.deepEqual([...view.groupMembers], [])
  })

  it('O12: the last record of a peer that left goes to peers that knew it, and to all of its group', () => {
    const left = (peer: string, group: string | null) => ({ ...record(peer, 2, group), left: true as const })
    const put = (view: View, one: PeerRecord) => view.put(signed(one), 0)
    const view = viewOf(record('peer-a'), record('peer-own', 1, 'own'))
    assert.equal(put(viewOf(), left('peer-a', null)), false)
    assert.equal(put(viewOf(), left('peer-own', 'own')), true)
    assert.ok(put(view, left('peer-a', null)) && put(view, left('peer-own', 'own')))
    const offered = (stamps: [string, number, number][]) =>
      view.newerThan(stamps, 16, new Generator(1)).map((one) => one.record.peer)
    assert.deepEqual(offered([]), ['peer-own'])
    assert.deepEqual(
      [...view.forGroup()].map((one) => one.record.peer),
      ['peer-own']
    )
    assert.deepEqual(offered([['peer-a', 1, 1]]).sort(), ['peer-a', 'peer-own'])
  })
})
