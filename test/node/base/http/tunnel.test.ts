import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { type BodyChunk, BodyChunks } from '../../../../node/base/http/body-chunks.ts'
import { MIN_PIECE_BYTES, waitingBytes } from '../../../../node/base/http/body-memory.ts'
import { forward, HttpTunnels, type Step } from '../../../../node/base/http/tunnel.ts'
import { answerOf, bodyOf } from '../../../../node/library/program/http.ts'

const POST = { method: 'POST', path: '/', headers: [] }
const NOTHING = new Uint8Array()
const textOf = (bytes: Uint8Array) => new TextDecoder().decode(bytes)
/** Creates the receiving end of the tunnel for a service that is implemented by `fetch`. */
const tunnels = (fetch: (request: Request) => Promise<Response>) => new HttpTunnels('me', answerOf(fetch))
const settled = () => new Promise(setImmediate)

describe('HTTP tunnelled through calls', () => {
  afterEach(() => mock.timers.reset())

  it('Y9 received data is forwarded even if its source never pauses', async () => {
    let left = 300
    const source = new ReadableStream<Uint8Array>({
      async pull(controller) {
        await delay(1)
        controller.enqueue(new Uint8Array(10))
        left -= 1
        if (left === 0) controller.close()
      }
    })
    const pieces = new BodyChunks(bodyOf({ body: source as ReadableStream<Uint8Array<ArrayBuffer>> }))
    const first = await pieces.next(Number.POSITIVE_INFINITY)
    assert.equal(first.more, true)
    assert.ok(left > 0)
    // Release the buffered bytes, which would otherwise be counted in other tests.
    pieces.cancel(new Error('the test is over'))
  })

  it('an adapter reads a silent stream from its delegate only within the calls of its own reader', async () => {
    let reads = 0
    const delegate = async ({ step }: Step) => {
      if (step === 'open') return { peer: 'me', status: 200, headers: [], body: NOTHING, more: true }
      reads += 1
      return reads < 3 ? { body: NOTHING, more: true } : { body: Buffer.from('late'), more: false }
    }
    const { body } = await forward({ method: 'GET', target: '/', headers: [], body: null }, delegate)
    const pieces = new BodyChunks(body)
    for (const [index, expected] of ['', '', 'late'].entries())
      assert.deepEqual([textOf((await pieces.next(60_000)).body), reads], [expected, index + 1])
  })

  it('V13 a request that a restarted object has lost fails with OutcomeUnknown', async () => {
    const exchanges = tunnels(async () => new Response())
    await assert.rejects(exchanges.receive({ step: 'read', id: 'of before' }), { name: 'OutcomeUnknown' })
  })

  it('Y9 concurrent drains wait for open requests, and end event streams', async () => {
    const events = new ReadableStream({ start: (controller) => controller.enqueue(new Uint8Array(3)) })
    const exchanges = tunnels(async ({ url, body }) =>
      url.endsWith('/events')
        ? new Response(events, { headers: { 'content-type': 'text/event-stream' } })
        : new Response(body)
    )
    const head = { method: 'POST', headers: [] }
    const body = new Uint8Array(5)
    await exchanges.receive({
      step: 'open',
      id: 'events',
      path: '/events',
      ...head,
      body: new Uint8Array(),
      more: false
    })
    await exchanges.receive({ step: 'begin', id: 'echo' })
    await exchanges.receive({ step: 'open', id: 'echo', path: '/', ...head, body, more: true })
    let isDrained = false
    const drained = Promise.all([exchanges.receive({ step: 'drain' }), exchanges.receive({ step: 'drain' })]).then(
      () => {
        isDrained = true
      }
    )
    assert.deepEqual(await exchanges.receive({ step: 'read', id: 'events' }), { body: Buffer.alloc(0), more: false })
    assert.equal(await exchanges.receive({ step: 'write', id: 'echo', body, more: false }), true)
    assert.equal(isDrained, false)
    const last = (await exchanges.receive({ step: 'read', id: 'echo' })) as { body: Uint8Array; more: boolean }
    assert.deepEqual([last.body.length, last.more], [5, false])
    await drained
  })

  /** A service that responds once it has read the whole request. */
  const readsAll = async (request: Request) => new Response(String((await request.arrayBuffer()).byteLength))
  /** Advances the mocked clock in small steps, and lets pending work run after each step. */
  async function pass(seconds: number): Promise<void> {
    for (let at = 0; at < 10 * seconds; at++) {
      mock.timers.tick(100)
      await settled()
    }
  }

  it('Y9 no response data is kept if the client disconnects between the head and the body', async () => {
    // Mock the timers, so that the wait for the first chunk of the body does not time out.
    mock.timers.enable({ apis: ['setTimeout'] })
    for (const isLong of [true, false]) {
      const before = waitingBytes()
      const cancelled = Promise.withResolvers<void>()
      let source: ReadableStreamDefaultController<Uint8Array>
      const answer = new ReadableStream<Uint8Array>({
        start: (controller) => {
          source = controller
        },
        cancel: () => cancelled.resolve()
      })
      const exchanges = tunnels(async () => new Response(answer))
      if (isLong) await exchanges.receive({ step: 'begin', id: 'left' })
      const opened = exchanges.receive({ step: 'open', id: 'left', ...POST, body: new Uint8Array(3), more: isLong })
      const refused = assert.rejects(opened, /the client has disconnected/)
      await settled()
      await exchanges.receive({ step: 'cancel', id: 'left' })
      source!.enqueue(new Uint8Array(100_000))
      await refused
      await cancelled.promise
      assert.equal(waitingBytes(), before)
      await exchanges.receive({ step: 'drain' })
    }
  })

  it('a stalled upload does not delay a drain, and counts as cut off', async () => {
    mock.timers.enable({ apis: ['setTimeout'] })
    const exchanges = tunnels(readsAll)
    const begun = async (id: string) => {
      await exchanges.receive({ step: 'begin', id })
      const answer = exchanges.receive({ step: 'open', id, ...POST, body: new Uint8Array(3), more: true })
      return answer.then((opened) => textOf((opened as unknown as BodyChunk).body)).catch((error: Error) => error.name)
    }
    const still = begun('still')
    const moving = begun('moving')
    await pass(30)
    const drained = exchanges.receive({ step: 'drain' })
    for (let piece = 0; piece < 5; piece++) {
      await pass(1)
      assert.equal(
        await exchanges.receive({ step: 'write', id: 'moving', body: new Uint8Array(3), more: piece < 4 }),
        true
      )
    }
    assert.equal(await still, 'OutcomeUnknown')
    assert.equal(await moving, '18')
    await drained
    assert.deepEqual(await exchanges.receive({ step: 'cut' }), ['still'])
  })

  it('a stalled download is cut off, but a drain waits for a slow service', async () => {
    mock.timers.enable({ apis: ['setTimeout'] })
    const slow = Promise.withResolvers<Response>()
    const long = () => new ReadableStream({ start: (controller) => controller.enqueue(new Uint8Array(3)) })
    const exchanges = tunnels(async ({ url }) => (url.endsWith('/long') ? new Response(long()) : slow.promise))
    const opened = exchanges.receive({ step: 'open', id: 'long', ...POST, path: '/long', body: NOTHING, more: false })
    await pass(1)
    await opened
    await exchanges.receive({ step: 'begin', id: 'slow' })
    const answer = exchanges.receive({ step: 'open', id: 'slow', ...POST, body: NOTHING, more: true })
    await exchanges.receive({ step: 'write', id: 'slow', body: NOTHING, more: false })
    const drained = exchanges.receive({ step: 'drain' })
    await pass(9)
    await assert.rejects(exchanges.receive({ step: 'read', id: 'long' }), { name: 'OutcomeUnknown' })
    // These requests would be cut off if the object stopped now.
    assert.deepEqual((await exchanges.receive({ step: 'cut' })) as string[], ['long', 'slow'])
    slow.resolve(new Response('done'))
    await pass(1)
    assert.equal(((await answer) as { status: number }).status, 200)
    await drained
  })

  it('a slow download does not count as stalled', async () => {
    mock.timers.enable({ apis: ['setTimeout', 'Date'] })
    let left = 9
    const long = new ReadableStream<Uint8Array>(
      {
        pull: (controller) => {
          controller.enqueue(new Uint8Array(MIN_PIECE_BYTES))
          if (--left === 0) controller.close()
        }
      },
      { highWaterMark: 0 }
    )
    const exchanges = tunnels(async () => new Response(long))
    let taken = (await exchanges.receive({
      step: 'open',
      id: 'long',
      ...POST,
      body: NOTHING,
      more: false
    })) as never as BodyChunk
    let drained: Promise<unknown> | undefined
    while (taken.more) {
      await pass(8)
      taken = (await exchanges.receive({ step: 'read', id: 'long' })) as never as BodyChunk
      drained ??= exchanges.receive({ step: 'drain' })
    }
    await drained
    assert.deepEqual(await exchanges.receive({ step: 'cut' }), [])
  })

  it('an upload does not count as stalled if the service discards it and responds slowly', async () => {
    mock.timers.enable({ apis: ['setTimeout', 'Date'] })
    const answer = new TransformStream<Uint8Array, Uint8Array>()
    const exchanges = tunnels(async ({ body }) => {
      await body!.cancel()
      return new Response(answer.readable as ReadableStream<Uint8Array<ArrayBuffer>>)
    })
    await exchanges.receive({ step: 'begin', id: 'early' })
    const opened = exchanges.receive({ step: 'open', id: 'early', ...POST, body: new Uint8Array(3), more: true })
    await pass(1)
    await opened
    assert.equal(await exchanges.receive({ step: 'write', id: 'early', body: new Uint8Array(3), more: true }), false)
    const read = exchanges.receive({ step: 'read', id: 'early' })
    const drained = exchanges.receive({ step: 'drain' })
    await pass(5)
    const writer = answer.writable.getWriter()
    void writer.write(new Uint8Array(5))
    void writer.close()
    await pass(1)
    assert.equal(((await read) as never as BodyChunk).body.length, 5)
    await drained
    assert.deepEqual(await exchanges.receive({ step: 'cut' }), [])
  })
})
