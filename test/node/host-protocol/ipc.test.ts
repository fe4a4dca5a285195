/** What either end of the pipe may ask of the other (SPEC H4, H6). */
import assert from 'node:assert/strict'
import { duplexPair } from 'node:stream'
import { Encoded } from '../../../node/encoding/encoded-value.ts'
import { type Handlers, IpcChannel } from '../../../node/host-protocol/ipc.ts'
import { throttled } from '../../../node/host-protocol/log-throttle.ts'
import { CallError } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'

function pair(handlers: Handlers): IpcChannel {
  const [one, other] = duplexPair()
  const init = {
    maxFrameBytes: 1_000_000,
    maxQueuedBytes: 100_000,
    closed: () => undefined,
    lost: (kind: string) => new CallError('OutcomeUnknown', kind)
  }
  new IpcChannel(other, { ...init, handlers })
  const conversation = new IpcChannel(one, {
    ...init,
    handlers: {},
    // As a process that ends.
    closed: (reason) => conversation.abandon(reason)
  })
  return conversation
}

describe('host: IPC channel', () => {
  it('H4 calls of hosted code in flight are bounded; calls beyond are Unavailable, the others are answered', async () => {
    const gate = Promise.withResolvers<void>()
    let begun = 0
    const hosted = pair({
      outward: async () => {
        begun += 1
        await gate.promise
        return Encoded.of(null)
      },
      health: () => 'well'
    })
    const asked = Array.from({ length: 100 }, () => hosted.request('outward', 'x'))
    const outcomes = Promise.allSettled(asked)
    assert.equal(await hosted.request('health'), 'well')
    assert.ok(begun > 10 && begun < 30)
    gate.resolve()
    const names = (await outcomes).flatMap((one) => (one.status === 'rejected' ? [one.reason.name] : []))
    assert.deepEqual(new Set(names), new Set(['Unavailable']))
    assert.equal(names.length, 100 - begun)
    await hosted.request('outward', 'x')
  })

  it('H4 an answer to a call that is no encoded value closes the channel', async () => {
    for (const answer of [undefined, 'text', { bytes: new Uint8Array([0xff]) }]) {
      const hosted = pair({ call: () => answer, health: () => 'well' })
      assert.equal(await hosted.request('health'), 'well')
      await assert.rejects(hosted.request('call', 1), { name: 'OutcomeUnknown' })
    }
  })

  it('H6 the log fields of an object are few and short', () => {
    const said: Record<string, Value>[] = []
    const log = throttled((_, fields) => said.push(fields))
    log('one', {
      text: 'x'.repeat(1_000_000),
      list: Array.from({ length: 100_000 }, () => ({ a: 'y'.repeat(50) })),
      n: 1
    })
    log('many', Object.fromEntries(Array.from({ length: 1000 }, (_, index) => [`field ${index}`, index])))
    log('none', new Uint8Array(1_000_000) as never)
    assert.equal(said[0]!['n'], 1)
    assert.ok(JSON.stringify(said[0]).length < 5000)
    assert.equal(Object.keys(said[1]!).length, 16)
    assert.deepEqual(said[2], {})
  })
})
