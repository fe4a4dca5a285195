/** Downloads a bundle in virtual time from neighbours of different speeds and distances (SPEC O7). */
import assert from 'node:assert/strict'
import { PieceSet } from '../../../../src/overlay/bundles/piece-set.ts'
import { preferFast, type Source } from '../../../../src/overlay/bundles/sources.ts'
import { BundleTransfer } from '../../../../src/overlay/bundles/transfer.ts'
import { MAX_WAITING } from '../../../../src/overlay/bundles/upload-queue.ts'
import { Membership } from '../../../../src/overlay/membership/membership.ts'
import { gossipOf } from '../context.ts'

const COUNT = 128
const ALL = PieceSet.all(COUNT)
const bundle = 'b'.repeat(64)
const TABLE = { length: COUNT * 262_144, sha256: bundle, pieceLength: 262_144, pieces: [...ALL].map(String) }

interface Link {
  roundTripMs: number
  eachMs: number
}

/** The neighbours have the whole bundle. They send the requested pieces one after another, and never give a request back. */
function download(links: Record<string, Link>): { ms: number; asked: string[]; mostOutstanding: number } {
  const { context, gossip } = gossipOf('self', {}, { neighbours: Object.keys(links) })
  const pieces = new BundleTransfer(context, gossip.view, new Membership(context, gossip, undefined))
  pieces.register(TABLE, 1)
  pieces.setPriority(bundle, 1, true)
  for (const [from, { roundTripMs }] of Object.entries(links))
    pieces.onHave(from, { kind: 'have', bundle, pieces: ALL.bits }, roundTripMs)
  const coming: { from: string; index: number; at: number }[] = []
  const asked: string[] = []
  let mostOutstanding = 0
  let now = 0
  for (; pieces.pieceCounts(bundle)[0] < COUNT && now < 600_000; now += 10) {
    pieces.ask(now)
    for (const effect of context.outbox.drain()) {
      if (effect.type !== 'send' || effect.message.kind !== 'want') continue
      const { roundTripMs, eachMs } = links[effect.to]!
      const freeAt = coming.findLast(({ from }) => from === effect.to)?.at ?? 0
      coming.push({ from: effect.to, index: effect.message.index, at: Math.max(freeAt, now + roundTripMs) + eachMs })
      asked.push(effect.to)
    }
    mostOutstanding = Math.max(mostOutstanding, coming.length)
    for (const one of [...coming]) {
      const { from, index, at } = one
      if (at > now + 1000) pieces.onQueued(from, { kind: 'queued', bundle, index, waitMs: at - now }, now)
      if (at > now) continue
      coming.splice(coming.indexOf(one), 1)
      pieces.onPiece(from, { kind: 'piece', bundle, index, bytes: new Uint8Array(1) }, now)
      pieces.onStored({ type: 'piece-stored', bundle, index, from, outcome: 'stored' }, now)
    }
  }
  return { ms: now, asked, mostOutstanding }
}

function sourceOf(peer: string, pieces: PieceSet, eachMs: number, requests = 0): Source {
  const speed = { roundTripMs: 1, pieces: 1, eachMs, inTransit: 0 }
  return { peer, pieces, eligible: pieces, requests, mostRequests: 2, speed, isDoubted: false }
}

/** Returns the missing pieces for which one of the tills a, b and c may ask the source behind their slow line. */
function askedOutside(self: string, missing: PieceSet, requests = 0): number[] {
  const outside = sourceOf('outside', ALL, 2000, requests)
  const tills = ['a', 'b', 'c'].filter((peer) => peer !== self).map((peer) => sourceOf(peer, missing.complement(), 10))
  preferFast(self, missing, [outside, ...tills])
  return [...missing.inAnyOf([outside.eligible])]
}

describe('the choice of sources (SPEC O7)', () => {
  const fast = { roundTripMs: 10, eachMs: 50 }

  it('a distant neighbour gets enough requests to keep its link busy', () => {
    const { ms } = download({ distant: { roundTripMs: 600, eachMs: 50 } })
    assert.ok(ms < COUNT * 50 + 4 * 600, `${ms} ms`)
  })

  it('a much slower neighbour is asked once, also if a busy host needs long for the download', () => {
    const { asked } = download({ source: { roundTripMs: 20, eachMs: 300 }, till: { roundTripMs: 20, eachMs: 5000 } })
    assert.equal(asked.filter((peer) => peer === 'till').length, 1)
  })

  it('a neighbour gets no more requests than its queue holds, and a near one gets only a few', () => {
    assert.equal(download({ distant: { roundTripMs: 600, eachMs: 1 } }).mostOutstanding, MAX_WAITING)
    assert.equal(download({ fast }).mostOutstanding, 4)
  })

  it('a slow neighbour helps with a download, but does not delay its end', () => {
    const { ms, asked } = download({ fast, slow: { roundTripMs: 10, eachMs: 1500 } })
    assert.ok(ms < COUNT * fast.eachMs, `${ms} ms`)
    assert.equal(asked.length, COUNT)
  })

  it('the last piece is fetched again if a very slow neighbour has begun to send it', () => {
    const { ms, asked } = download({ fast, slow: { roundTripMs: 10, eachMs: 30_000 } })
    assert.ok(ms < 1.1 * COUNT * fast.eachMs, `${ms} ms`)
    assert.equal(asked.length, COUNT + 1)
  })

  it('peers behind one slow line divide the pieces among themselves', () => {
    const missing = ALL.without(0)
    const asked = ['a', 'b', 'c'].flatMap((self) => askedOutside(self, missing))
    assert.deepEqual(
      asked.sort((a, b) => a - b),
      [...missing]
    )
  })

  it('a peer that has its share fetches the shares of the others, one piece at a time', () => {
    const share = askedOutside('a', ALL)
    const missing = ALL.filter((index) => !share.includes(index))
    assert.equal(missing.size, 85)
    assert.deepEqual(askedOutside('a', missing), [...missing])
    assert.deepEqual(askedOutside('a', missing, 1), [])
  })
})
