import assert from 'node:assert/strict'
import { decode } from '../../../../node/base/encoding/cbor.ts'
import { FrameReader } from '../../../../node/base/encoding/frames.ts'
import { Outbound } from '../../../../node/peer/network/peer-session.ts'
import { IncomingPiece, parsePart } from '../../../../node/peer/network/piece-parts.ts'
import { SendWindow } from '../../../../node/peer/network/send-window.ts'
import type { Wire } from '../../../../node/peer/network/wire.ts'
import { DEFAULT_LIMITS } from '../../../../src/overlay/protocol/peer-defaults.ts'

const BUNDLE = 'b'.repeat(64)
const PIECE_BYTES = 262_144

/** Returns the maximum number of bytes in flight on a link of the given speed, once the window has stabilised. */
function mostInFlight(bytesPerMs: number, roundTripMs: number, busyMs = 0): number {
  let now = 0
  const window = new SendWindow(() => now)
  const arrivals: { at: number; bytes: number }[] = []
  let freeAt = 0
  let inFlight = 0
  let most = 0
  for (let count = 0; count < 2000; count++) {
    for (let { room } = window; room > 0; { room } = window) {
      window.onSent(room)
      freeAt = Math.max(now, freeAt) + room / bytesPerMs
      arrivals.push({ at: freeAt + roundTripMs, bytes: room })
      inFlight += room
    }
    if (count > 1000) most = Math.max(most, inFlight)
    const next = arrivals.shift()!
    // A busy receiver acknowledges only every eighth part immediately.
    now = Math.max(now, next.at + (count % 8 === 0 ? 0 : busyMs))
    inFlight -= next.bytes
    window.onReceived(roundTripMs)
  }
  return most
}

/** Returns the longest time that a part waits in the queue of a line of 128 kbit/s, which several senders share. */
function longestWait(senders: number): number {
  let now = 0
  const windows = Array.from({ length: senders }, () => new SendWindow(() => now))
  const queue: { at: number; window: SendWindow }[] = []
  let longest = 0
  while (now < 300_000) {
    for (const window of windows)
      for (let { room } = window; room > 0; { room } = window) {
        window.onSent(room)
        queue.push({ at: (queue.at(-1)?.at ?? now) + room / 16, window })
      }
    longest = Math.max(longest, queue.at(-1)!.at - now)
    const next = queue.shift()!
    now = next.at
    next.window.onReceived(1)
  }
  return longest
}

describe('pieces in parts', () => {
  it('O7: senders that share a slow line keep its queue shorter than the timeout of a request', () => {
    for (const senders of [2, 3, 5, 8]) {
      const waitMs = longestWait(senders)
      assert.ok(waitMs < DEFAULT_LIMITS.pieceTimeoutMs, `${waitMs} ms with ${senders} senders`)
    }
  })

  it('a slow link queues only a fraction of a second of data, and a fast or distant link is never idle', () => {
    for (const bytesPerMs of [32, 125]) {
      const most = mostInFlight(bytesPerMs, 20)
      assert.ok(most / bytesPerMs < 700, `${most / bytesPerMs} ms at ${bytesPerMs} bytes a ms`)
    }
    for (const [bytesPerMs, roundTripMs] of [
      [12_500, 100],
      [125_000, 1]
    ] as const) {
      const most = mostInFlight(bytesPerMs, roundTripMs)
      assert.ok(most >= bytesPerMs * roundTripMs, `${most} bytes at ${bytesPerMs} bytes a ms`)
    }
  })

  it('on a distant link, the window grows faster than that of TCP, which doubles in each round trip', () => {
    let now = 0
    const window = new SendWindow(() => now)
    const rounds = [0, 1, 2].map(() => {
      const parts: number[] = []
      for (let { room } = window; room > 0; { room } = window) {
        window.onSent(room)
        parts.push(room)
      }
      now += 600
      for (const _ of parts) window.onReceived(600)
      return parts.reduce((sum, bytes) => sum + bytes)
    })
    assert.ok(rounds[2]! > 16 * rounds[0]!, `${rounds}`)
  })

  it('O7: the bandwidth of an earlier download does not fill the queue of a line that has become slow', () => {
    let now = 0
    const window = new SendWindow(() => now)
    const sendRound = () => {
      const parts: number[] = []
      for (let { room } = window; room > 0; { room } = window) {
        window.onSent(room)
        parts.push(room)
      }
      now += 10
      for (const _ of parts) window.onReceived(10)
      return parts.reduce((sum, bytes) => sum + bytes)
    }
    const first = sendRound()
    assert.ok(sendRound() > 10 * first)
    now += 5_000
    assert.equal(sendRound(), first)
  })

  it('a mostly busy receiver does not make a fast link look slow', () => {
    const most = mostInFlight(12_500, 1, 300)
    assert.ok(most > PIECE_BYTES, `${most} bytes`)
  })

  it('a message passes between the parts of a piece, which arrives whole', () => {
    const outbound = new Outbound(assert.fail)
    const reader = new FrameReader(1_000_000)
    const sent: unknown[] = []
    const wire = {
      open: true,
      send: (bytes: Uint8Array) => {
        sent.push(...Array.from(reader.read(bytes), (one) => decode(one)))
        return true
      },
      listen: () => undefined
    }
    outbound.attach(wire as unknown as Wire, () => undefined)
    const bytes = new Uint8Array(PIECE_BYTES).map((_, index) => index)
    void outbound.sendPiece({ kind: 'piece', bundle: BUNDLE, index: 7, bytes })
    outbound.send({ kind: 'want', bundle: BUNDLE, index: 1 })
    const before = sent.length
    for (let confirmed = 0; confirmed < 1000; confirmed++) outbound.onReceived()
    const place = sent.findIndex((one) => (one as { kind: string }).kind === 'want')
    assert.ok(place === before - 1 && place < sent.length - 1, `message ${place} of ${sent.length}`)
    const incoming = new IncomingPiece()
    const pieces = sent.flatMap((one) => {
      const part = parsePart(one)
      return part?.kind === 'part' ? (incoming.add(part) ?? []) : []
    })
    assert.deepEqual(pieces, [{ kind: 'piece', bundle: BUNDLE, index: 7, bytes }])
  })

  it('parts that do not continue their piece, and pieces that are too long, are refused', () => {
    const bytes = new Uint8Array(10)
    const first = { kind: 'part', piece: [BUNDLE, 0], left: 20, bytes } as const
    const refused = (...parts: object[]) => {
      const incoming = new IncomingPiece()
      const add = (one: object) => incoming.add(parsePart(one) as Parameters<typeof incoming.add>[0])
      for (const part of parts.slice(0, -1)) add(part)
      assert.throws(() => add(parts.at(-1)!), { name: 'Malformed' })
    }
    refused({ kind: 'part', left: 0, bytes })
    refused(first, first)
    refused(first, { kind: 'part', left: 5, bytes })
    refused({ ...first, left: 4 * 2 ** 20 })
    refused({ ...first, piece: [BUNDLE, -1] })
    refused({ ...first, bytes: new Uint8Array() })
  })
})
