import assert from 'node:assert/strict'
import { UploadQueue } from '../../../../src/overlay/bundles/upload-queue.ts'
import { OPEN_FLEET } from '../../../../src/overlay/protocol/admission.ts'
import { Outbox } from '../../../../src/overlay/protocol/outbox.ts'

const BUNDLE = 'b'.repeat(64)
const BYTES = 262_144

/**
 * Creates a queue whose last piece took the given number of milliseconds. Its effects are shown as `a sends 1`, `a waits 1` or
 * `a lacks 1`.
 */
function queue(eachMs = 2000, choose = (index: number): number => index) {
  const outbox = new Outbox({ admission: OPEN_FLEET })
  const uploads = new UploadQueue(outbox, { choose: ({ index }) => choose(index), countHolders: () => 1 })
  const piece = (to: string, index: number) => ({ to, bundle: BUNDLE, index })
  uploads.add(piece('first', 0), BYTES, -eachMs)
  uploads.onSent(piece('first', 0), 0)
  outbox.drain()
  const done = () =>
    outbox.drain().map((effect) => {
      if (effect.type === 'send-piece') return `${effect.to} sends ${effect.index}`
      assert.ok(effect.type === 'send' && (effect.message.kind === 'queued' || effect.message.kind === 'lack'))
      return `${effect.to} ${effect.message.kind === 'lack' ? 'lacks' : 'waits'} ${effect.message.index}`
    })
  return {
    done,
    uploads,
    want: (to: string, index: number, now = 0) => uploads.add(piece(to, index), BYTES, now),
    sent: (to: string, index: number, now: number) => uploads.onSent(piece(to, index), now),
    withdraw: (to: string, index: number, now: number) => uploads.withdraw(piece(to, index), now)
  }
}

describe('the queue of requested pieces (SPEC O7)', () => {
  it('on a slow link, pieces are sent one at a time, receivers take turns, and a repeated request is served once', () => {
    const { want, sent, done } = queue()
    for (const index of [1, 2, 3, 3]) want('a', index)
    want('b', 4)
    const order = done()
    for (const [to, index] of [
      ['a', 1],
      ['b', 4],
      ['a', 2],
      ['a', 3]
    ] as const) {
      sent(to, index, order.length * 2000)
      order.push(...done())
    }
    assert.deepEqual(order, ['a sends 1', 'b sends 4', 'a sends 2', 'a sends 3'])
  })

  it('on a fast link, several pieces are handed to the driver, so that the link is never idle', () => {
    const { want, sent, done } = queue(2)
    for (let index = 0; index < 20; index++) want('a', index)
    sent('a', 0, 2)
    assert.equal(done().length, 9)
  })

  it('receivers get an estimate after one second, and another when that estimate has passed', () => {
    const { uploads, want, sent, done } = queue()
    for (const to of ['a', 'b', 'c']) want(to, 1)
    assert.equal(uploads.tick(900), 1000)
    assert.deepEqual(done(), ['a sends 1'])
    sent('a', 1, 2000)
    const next = uploads.tick(2000)
    assert.deepEqual(done(), ['b sends 1', 'b waits 1', 'c waits 1'])
    assert.equal(next, 4000, 'b should have it by then')
    uploads.tick(4000)
    assert.deepEqual(done(), ['b waits 1'], 'it takes longer')
  })

  it('a queued request can be withdrawn, and the receiver is told if its piece is already being sent', () => {
    const { want, sent, withdraw, done } = queue()
    want('a', 1)
    want('b', 2)
    withdraw('a', 1, 500)
    withdraw('b', 2, 500)
    assert.deepEqual(done(), ['a sends 1', 'a waits 1', 'b lacks 2'])
    sent('a', 1, 1000)
    assert.deepEqual(done(), [])
  })

  it('a receiver that does not read delays the others only once, for half a minute', () => {
    const { uploads, want, sent, done } = queue()
    for (const index of [1, 2]) want('hostile', index)
    for (const index of [1, 2, 3]) want('b', index)
    done()
    const next = () => done().filter((one) => one.includes('sends'))
    uploads.tick(29_999)
    assert.deepEqual(next(), [])
    uploads.tick(30_000)
    assert.deepEqual(next(), ['b sends 1'])
    sent('b', 1, 32_000)
    sent('b', 2, 34_000)
    assert.deepEqual(next(), ['b sends 2', 'b sends 3'])
  })

  it('if a requested piece is already in transit as a substitute, the piece that it replaced is sent instead', () => {
    for (const isSent of [false, true]) {
      const instead = new Map([[1, 7]])
      const { want, sent, done } = queue(2000, (index) => instead.get(index) ?? index)
      want('a', 1)
      assert.deepEqual(done(), ['a sends 7'])
      instead.clear()
      if (isSent) sent('a', 7, 2000)
      want('a', 7, 2100)
      if (!isSent) sent('a', 7, 2200)
      assert.deepEqual(done(), ['a sends 1'])
      sent('a', 1, 4000)
      want('a', 7, 10_000)
      assert.deepEqual(done(), ['a sends 7'], 'it was lost there')
    }
  })

  it('a substitute stands for the oldest request, also after a request has crossed an earlier substitute', () => {
    const unsent: number[] = []
    const { want, sent, done } = queue(2000, (index) => unsent.shift() ?? index)
    unsent.push(7, 8)
    for (const index of [1, 2, 3]) want('a', index)
    sent('a', 7, 2000)
    want('a', 7, 2100)
    sent('a', 8, 4000)
    // The receiver takes piece 7 for what it requested, and piece 8 for the response to request 1.
    assert.deepEqual(done(), ['a sends 7', 'a sends 8', 'a sends 2'])
  })

  it('slow receivers do not delay a receiver that has proved fast', () => {
    const { want, sent, done } = queue(50)
    for (const to of ['slow', 'slower']) for (const index of [1, 2, 3]) want(to, index)
    sent('slow', 1, 8000)
    done()
    for (const index of [1, 2]) want('first', index, 8000)
    sent('first', 1, 8050)
    assert.deepEqual(done(), ['first sends 1', 'first sends 2'])
  })

  it('more receivers are served at once if the link carries them, which a fast local receiver does not prove', () => {
    const { want, sent, done } = queue(50)
    for (const to of 'abcdefgh') want(to, 1)
    assert.equal(done().length, 2)
    sent('a', 1, 1000)
    assert.equal(done().length, 4)
  })

  it('one peer cannot fill the queue', () => {
    const { want } = queue()
    const taken = Array.from({ length: 100 }, (_, index) => want('hostile', index)).filter(Boolean)
    assert.ok(taken.length < 50 && want('b', 1))
  })

  it('a piece that was in transit is sent again after a reconnection', () => {
    const { uploads, want, sent, done } = queue()
    want('a', 1)
    uploads.forget('a')
    want('a', 1)
    sent('a', 1, 100)
    assert.deepEqual(done(), ['a sends 1', 'a sends 1'])
  })
})
