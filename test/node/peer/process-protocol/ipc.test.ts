/** Tests the limits on the requests that either end of the IPC channel may send (SPEC H4). */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { duplexPair, PassThrough } from 'node:stream'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { eachLine } from '../../../../node/base/os/lines.ts'
import { type Handlers, IpcChannel } from '../../../../node/peer/process-protocol/ipc.ts'
import { RateLimit, throttled } from '../../../../node/peer/process-protocol/log-throttle.ts'
import { CallError, notExecuted } from '../../../../src/errors.ts'
import type { Value } from '../../../../src/versions/author-api.ts'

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
    // Fail the pending requests, as happens when a process exits.
    closed: (reason) => conversation.abandon(reason)
  })
  return conversation
}

describe('host: IPC channel', () => {
  it('L20 a request on a closed pipe fails only once it is known how the process has ended', async () => {
    const channel = new IpcChannel(duplexPair()[0], {
      handlers: {},
      maxFrameBytes: 1_000,
      maxQueuedBytes: 1_000,
      closed: () => undefined,
      lost: (kind, sent, reason) => new Error(`${kind}, sent: ${sent}, ${reason}`)
    })
    channel.end('the pipe was closed')
    const start = channel.request('start')
    await assert.rejects(channel.request('call'), { message: 'call, sent: false, the pipe was closed' })
    channel.abandon('it was killed')
    await assert.rejects(start, { message: 'start, sent: false, it was killed' })
    await assert.rejects(channel.request('stop'), { message: 'stop, sent: false, it was killed' })
  })

  it('N9 a call that is not sent was not executed, but a call whose result cannot be sent was', async () => {
    const large = Encoded.of(new Uint8Array(2_000_000))
    const channel = pair({ call: () => large })
    await assert.rejects(channel.request('call', large), { name: 'PayloadTooLarge', executed: 'no' })
    await assert.rejects(channel.request('call'), { name: 'PayloadTooLarge', executed: 'maybe' })
    const caller = new AbortController()
    const queued = channel.call('call', { timeoutMs: 10_000, signal: caller.signal }, [])
    caller.abort()
    await assert.rejects(queued, { name: 'Cancelled', executed: 'no' })
  })

  it('N9 hosted code learns that the daemon has refused its call, and cannot claim the same of its own', async () => {
    const refuse = () => Promise.reject(notExecuted('ApplicationError', 'too many arguments; not executed'))
    const channel = pair({ outward: refuse, call: refuse })
    await assert.rejects(channel.request('outward'), { executed: 'no' })
    await assert.rejects(channel.request('call'), { executed: 'maybe' })
  })

  it('H4 outgoing calls in flight are limited, and calls above the limit fail with Unavailable', async () => {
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

  it('H4 a call response that is not an encoded value closes the channel', async () => {
    for (const answer of [undefined, 'text', { bytes: new Uint8Array([0xff]) }]) {
      const hosted = pair({ call: () => answer, health: () => 'well' })
      assert.equal(await hosted.request('health'), 'well')
      await assert.rejects(hosted.request('call', 1), { name: 'OutcomeUnknown' })
    }
  })

  it('the last lines of a throttled burst are kept, after the number of dropped lines', async () => {
    const said: Value[] = []
    const ended = Promise.withResolvers<void>()
    const log = throttled((text, { count }) => {
      said.push(count ?? text)
      if (text === '999') ended.resolve()
    }, new RateLimit(0, 2))
    for (let line = 0; line < 1000; line++) log(String(line), {})
    await ended.promise
    assert.deepEqual(said, ['0', '1', 968, ...Array.from({ length: 30 }, (_, at) => String(970 + at))])
    log('at the exit', {})
    log.flush()
    assert.equal(said.at(-1), 'at the exit')
  })

  it('a second throttle adds the lines that the first has dropped to its own count', () => {
    const said: Value[] = []
    const second = throttled((text, { count }) => said.push(count ?? text), new RateLimit(0, 1), 2)
    const first = throttled(second, new RateLimit(0, 5), 3)
    for (let line = 0; line < 100; line++) first(String(line), {})
    first.flush()
    second.flush()
    assert.deepEqual(said, ['0', 97, '98', '99'])
  })

  for (const width of [10, 4000])
    it(`H4 a response waits for only a small part of a burst of lines with ${width} characters, and follows its end`, async () => {
      const [one, other] = duplexPair()
      const init = { maxFrameBytes: 1e6, maxQueuedBytes: 1e6, closed: () => undefined, lost: () => new Error('lost') }
      const total = width === 10 ? 200_000 : 25_000
      const line = 'x'.repeat(width)
      const health = (): void => {
        for (let count = 1; count < total; count++) hosted.log(line, {})
        hosted.log('the end', {})
      }
      const hosted: IpcChannel = new IpcChannel(other, { ...init, handlers: { health } })
      const received: string[] = []
      let dropped = 0
      const log = ([text, { count }]: [string, { count?: number }]): void => {
        if (count === undefined) received.push(text)
        else dropped += count
      }
      const ahead = await new IpcChannel(one, { ...init, handlers: { log } })
        .request('health')
        .then(() => [...received])
      assert.ok(ahead.length < total / 10, `${ahead.length} lines`)
      assert.deepEqual([ahead.at(-1), ahead.length + dropped], ['the end', total])
    })

  it('other work runs between the large chunks of a stream', async () => {
    const stream = new PassThrough({ highWaterMark: 1e7 })
    let lines = 0
    eachLine(stream, () => {
      lines += 1
    })
    await once(stream, 'resume')
    for (let chunk = 0; chunk < 10; chunk++) stream.write('line\n'.repeat(10_000))
    stream.end()
    assert.equal(lines, 10_000)
    await once(stream, 'end')
    assert.equal(lines, 100_000)
  })

  it("the number and length of an object's log fields are limited", () => {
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
