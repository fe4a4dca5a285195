import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import * as fc from 'fast-check'
import { type Call, MAX_PAYLOAD_BYTES, type ReceivedCall } from '../../../../node/base/encoding/call.ts'
import { encode } from '../../../../node/base/encoding/cbor.ts'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { frame } from '../../../../node/base/encoding/frames.ts'
import { type Calls, type CallsInit, createCalls } from '../../../../node/peer/calls/connections.ts'
import {
  type CallFrame,
  errorFrame,
  type ReplyFrame,
  readFromCallee,
  readFromCaller,
  WINDOW_BYTES,
  writeCall,
  writeFrame,
  writeReply
} from '../../../../node/peer/calls/messages.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import type { Network } from '../../../../node/peer/network/network.ts'
import { createNetwork } from '../../../../node/peer/network/own-network.ts'
import type { Wire } from '../../../../node/peer/network/wire.ts'
import { CallError } from '../../../../src/errors.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { positionAt } from '../../../../src/versions/call-order.ts'
import { FLEET, record, until } from '../network/contract.ts'
import { createMemoryNetwork, MemoryHub } from '../network/memory-network.ts'

const message = (method: string, ...args: Value[]): Call => ({
  class: 'Echo',
  version: 1,
  method,
  args: Encoded.of(args),
  callId: 'one',
  held: false,
  timeoutMs: 5_000,
  observersOnly: false
})

interface Node {
  network: Network
  calls: Calls
  /** The calls that `serve` has started but not finished. */
  running: ReceivedCall[]
  began: string[]
  release(): void
}

async function serve(node: Node, gate: Promise<void>, call: ReceivedCall): Promise<Encoded> {
  node.began.push(`${call.method} ${(call.args.value as Value[])[0]}`)
  node.running.push(call)
  try {
    switch (call.method) {
      case 'echo':
        return call.args
      case 'late':
        await gate
        return call.args
      case 'news':
        if (!call.wait!.isAllowed) throw new CallError('Unavailable', 'too many calls are waiting')
        call.wait!.hasBegun = true
        call.wait!.onBegin!()
        await gate
        return call.args
      case 'hang':
        return await new Promise((_resolve, reject) => {
          call.signal.addEventListener('abort', () => reject(call.signal.reason), { once: true })
        })
      case 'busy':
        throw new CallError('Unavailable', 'it is draining', { retryAfterMs: 123 })
      case 'large':
        return Encoded.of(new Uint8Array(MAX_PAYLOAD_BYTES + 10_000))
      case 'odd':
        return Encoded.of(new Map())
      default:
        throw new TypeError(`no ${call.method}`)
    }
  } finally {
    node.running.splice(node.running.indexOf(call), 1)
  }
}

const hub = new MemoryHub()
let names = 0
const forms: [string, () => Promise<Network>][] = [
  ['memory', () => createMemoryNetwork({ hub, fleet: FLEET, peer: `caller${++names}x` })],
  ['libp2p', async () => createNetwork({ fleet: FLEET, key: await createPeerKey(), listen: ['/ip4/127.0.0.1/tcp/0'] })]
]

for (const [name, create] of forms) {
  describe(`calls: sessions over ${name}${name === 'libp2p' ? ' @long' : ''}`, () => {
    let nodes: Node[] = []

    const make = async (options: Partial<CallsInit> = {}, isServing = true): Promise<Node> => {
      const network = await create()
      let release = (): void => undefined
      const gate = new Promise<void>((resolve) => {
        release = resolve
      })
      const node: Node = {
        network,
        calls: createCalls({ wires: network, ...options }),
        running: [],
        began: [],
        release
      }
      if (isServing) await node.calls.serve((call) => serve(node, gate, call))
      record(network)
      nodes.push(node)
      return node
    }
    const call = async (from: Node, to: Node, one: Call, timeoutMs = 30_000, signal?: AbortSignal) =>
      (await from.calls.call(to.network.peer, to.network.addresses(), { ...one, timeoutMs, signal })).value

    afterEach(async () => {
      for (const node of nodes) node.release()
      await Promise.all(nodes.map((node) => node.calls.close()))
      await Promise.all(nodes.map((node) => node.network.close()))
      nodes = []
    })

    /** Starts a call, and then invalidates the ticket that the caller has sent. */
    async function outliveTicket(method: string, init: Partial<CallsInit> = {}) {
      const caller = await make({ ticket: () => 'ticket' })
      const callee = await make(init, false)
      const gate = Promise.withResolvers<void>()
      let refusal: CallError | undefined
      await callee.calls.serve(
        (received) => serve(callee, gate.promise, received),
        () => refusal
      )
      const result = call(caller, callee, message(method, 'secret'), 5_000)
      await until('the call runs', () => callee.running.length === 1)
      refusal = new CallError('Forbidden', 'revoked')
      return { result, callee, finish: gate.resolve }
    }

    it('A7: a call that has outlived its ticket gets no result', async () => {
      const { result, finish } = await outliveTicket('news')
      finish()
      await assert.rejects(result, { name: 'OutcomeUnknown' })
    })

    it('A7: a call that keeps waiting is cancelled once its ticket is invalid', async () => {
      const { result, callee } = await outliveTicket('hang', { idleMs: 200 })
      const { signal } = callee.running[0]!
      await assert.rejects(result, { name: 'OutcomeUnknown' })
      assert.equal((signal.reason as Error).name, 'Cancelled')
    })

    it('N8: values are returned as they were sent, many at once, in both directions', async () => {
      const a = await make()
      const b = await make()
      const values: Value[] = [null, true, 1, 2.5, 10n ** 30n, 'é', new Date(0), [1, [2]], { a: { b: undefined } }]
      assert.deepEqual(await call(a, b, message('echo', ...values)), values)
      assert.deepEqual([...((await call(a, b, message('echo', Uint8Array.from([1, 2])))) as [Uint8Array])[0]], [1, 2])
      const many = Array.from({ length: 3000 }, (_, index) => index)
      const both = await Promise.all(
        many.flatMap((index) => [call(a, b, message('echo', index)), call(b, a, message('echo', index))])
      )
      assert.deepEqual(
        both.map((one) => (one as number[])[0]),
        many.flatMap((index) => [index, index])
      )
      assert.equal(a.calls.inFlight(b.network.peer), 0)
    })

    it('N9: call errors keep their name and retry hint, and other errors become ApplicationError', async () => {
      const a = await make()
      const b = await make()
      await assert.rejects(call(a, b, message('busy')), { name: 'Unavailable', retryAfterMs: 123 })
      await assert.rejects(call(a, b, message('nothing')), { name: 'ApplicationError', message: 'no nothing' })
      await assert.rejects(call(a, b, message('odd')), { name: 'ApplicationError' })
      await assert.rejects(call(a, b, message('large')), { name: 'PayloadTooLarge' })
      await assert.rejects(call(a, b, message('echo', new Uint8Array(MAX_PAYLOAD_BYTES + 10_000))), {
        name: 'PayloadTooLarge'
      })
      assert.equal(b.began.length, 4, 'what cannot be sent is not sent')
    })

    it('N8: large payloads pass, and the window bounds what a callee holds', async () => {
      const a = await make()
      const b = await make()
      const payload = new Uint8Array(4 * 1024 * 1024).fill(7)
      // The payload is encoded only once, because copying it dominates the test's time on a busy machine.
      const request = message('late', payload)
      const large = Array.from({ length: 5 }, () => call(a, b, request, 60_000))
      await until('the window is full', () => b.running.length === 3)
      const late = call(a, b, message('late', 'small'), 60_000)
      b.release()
      for (const one of await Promise.all(large)) assert.equal((one as [Uint8Array])[0].byteLength, payload.byteLength)
      assert.deepEqual(await late, ['small'])
    })

    it('the calls of one caller that run at once are bounded; other callers are not delayed', async () => {
      const a = await make()
      const b = await make({ concurrency: 2 })
      const c = await make()
      const queued = Array.from({ length: 5 }, (_, index) => call(a, b, message('late', index)))
      await until('two are running', () => b.running.length === 2)
      assert.deepEqual(await call(c, b, message('echo', 'past the queue')), ['past the queue'])
      // A held call bypasses the queue, because the running calls may be waiting for the object that its caller holds.
      assert.deepEqual(await call(a, b, { ...message('echo', 'held'), held: true }), ['held'])
      assert.equal(b.running.length, 2)
      b.release()
      await Promise.all(queued)
      assert.deepEqual(
        b.began.filter((one) => one.startsWith('late')),
        [0, 1, 2, 3, 4].map((index) => `late ${index}`)
      )
    })

    it("N32: calls that wait for a change leave their caller's queue, and get half of the window", async () => {
      const a = await make()
      const b = await make({ concurrency: 1 })
      const large = message('news', 0, new Uint8Array(WINDOW_BYTES / 8 - 1000))
      const waiting = Array.from({ length: 4 }, () => call(a, b, large))
      await until('all are waiting', () => b.running.length === 4)
      await assert.rejects(call(a, b, large), { name: 'Unavailable' })
      assert.deepEqual(await call(a, b, message('echo', 1)), [1])
      b.release()
      await Promise.all(waiting)
      await call(a, b, large)
    })

    it("V19: a nested call passes its caller's queue, but only during a drain", async () => {
      let isDraining = false
      const a = await make({ head: () => undefined })
      const b = await make({ concurrency: 1, isForDrain: () => isDraining })
      const nested = (name: string) => call(a, b, { ...message('echo', name), position: positionAt(1) })
      const queued = [call(a, b, message('late', 0)), nested('early')]
      await call(a, b, { ...message('echo', 'held'), held: true })
      isDraining = true
      queued.push(call(a, b, message('echo', 'plain')))
      await nested('needed')
      await queued[1]
      assert.deepEqual(b.began, ['late 0', 'echo held', 'echo needed', 'echo early'])
      b.release()
      await Promise.all(queued)
    })

    it('a flooding caller uses only its own share, and other callers are still served', async () => {
      const flooding = await make()
      const b = await make()
      const c = await make()
      const flood = Array.from({ length: 4_000 }, (_, index) => call(flooding, b, message('late', index), 60_000))
      await until('its share is running', () => b.running.length === 256)
      for (let index = 0; index < 50; index++) assert.deepEqual(await call(c, b, message('echo', index)), [index])
      assert.equal(b.running.length, 256)
      assert.equal(b.began.length, 256 + 50)
      b.release()
      assert.equal((await Promise.all(flood)).length, 4_000)
    })

    it('N9: a deadline ends the call on both the caller and the callee', async () => {
      const a = await make()
      const b = await make()
      await call(a, b, message('echo'))
      await assert.rejects(call(a, b, message('hang'), 50), { name: 'DeadlineExceeded' })
      await until('the callee has given up', () => b.running.length === 0)
      assert.equal(a.calls.inFlight(b.network.peer), 0)
    })

    it('N9: a cancellation reaches a running call, and removes a waiting one', async () => {
      const a = await make()
      const b = await make({ concurrency: 1 })
      const first = new AbortController()
      const second = new AbortController()
      const running = call(a, b, message('hang', 1), 10_000, first.signal)
      await until('it runs', () => b.running.length === 1)
      const waiting = call(a, b, message('echo', 2), 10_000, second.signal)
      second.abort()
      await assert.rejects(waiting, { name: 'Cancelled' })
      first.abort()
      await assert.rejects(running, { name: 'Cancelled' })
      await until('it ended there', () => b.running.length === 0)
      assert.deepEqual(await call(a, b, message('echo', 3)), [3])
      assert.deepEqual(b.began, ['hang 1', 'echo 3'], 'the waiting one never began')
      await assert.rejects(call(a, b, message('echo', 4), 10_000, AbortSignal.abort()), { name: 'Cancelled' })
    })

    it('N9: when the connection breaks, sent calls fail with OutcomeUnknown and unsent calls with Unavailable', async () => {
      const a = await make()
      const b = await make()
      const payload = new Uint8Array(7 * 1024 * 1024)
      const request = message('late', payload)
      const sent = [call(a, b, request), call(a, b, request)]
      await until('both arrived', () => b.running.length === 2)
      const unsent = call(a, b, request)
      const outcomes = Promise.allSettled([...sent, unsent])
      a.network.disconnect(b.network.peer, 'cut', true)
      const names = (await outcomes).map((one) => (one.status === 'rejected' ? (one.reason as Error).name : 'done'))
      assert.deepEqual(names, ['OutcomeUnknown', 'OutcomeUnknown', 'Unavailable'])
      await until('the callee is told', () => b.running.every(({ signal }) => signal.aborted))
      assert.deepEqual(await call(a, b, message('echo', 'again')), ['again'])
    })

    it('N9: a peer that cannot be reached, or serves nothing, is Unavailable', async () => {
      const a = await make()
      const b = await make({}, false)
      await assert.rejects(call(a, b, message('echo')), { name: 'Unavailable' })
      const addresses = b.network.addresses()
      await b.network.close()
      const gone = a.calls.call(b.network.peer, addresses, message('echo'))
      await assert.rejects(gone, { name: 'Unavailable' })
    })

    it('the log head is sent with calls and replies, once per change', async () => {
      const seen: string[] = []
      const heads = { a: 1, b: 1 }
      const head = (of: 'a' | 'b') => () => {
        return { head: { version: heads[of], hash: String(heads[of]).repeat(64) }, statements: `${of}${heads[of]}` }
      }
      const headSeen: CallsInit['headSeen'] = (_from, { version }, statements) =>
        void seen.push(`${version} ${statements}`)
      const a = await make({ head: head('a'), headSeen })
      const b = await make({ head: head('b'), headSeen })
      for (let count = 0; count < 3; count++) await call(a, b, message('echo'))
      assert.deepEqual(seen.sort(), ['1 a1', '1 b1'])
      heads.b = 2
      await call(a, b, message('echo'))
      assert.equal(seen.at(-1), '2 b2')
      heads.a = 3
      await call(a, b, message('echo'))
      assert.equal(seen.at(-1), '3 a3')
    })

    it('an idle wire is closed, and is reopened on demand', async () => {
      const a = await make({ idleMs: 20 })
      const b = await make()
      await call(a, b, message('echo'))
      a.network.disconnect(b.network.peer, 'not while it is used')
      await until('nothing holds the connection any more', () => {
        a.network.disconnect(b.network.peer, 'unused')
        return !a.network.reachable(b.network.peer)
      })
      assert.deepEqual(await call(a, b, message('echo', 1)), [1])
    })

    it('N8: malformed frames, and calls beyond the window, end that wire only', async () => {
      const a = await make()
      const b = await make()
      const held = call(a, b, message('late', 'honest'))
      await until('it runs', () => b.running.length === 1)
      const fields = [1, 'Echo', 1, 'late', 'one', 60_000, 0]
      const framed = (...values: unknown[]) => frame(Buffer.concat(values.map(encode)), MAX_PAYLOAD_BYTES + 4096)
      const large = [new Uint8Array(8 * 1024 * 1024)]
      const more = (one: (id: number) => Uint8Array) => Buffer.concat([1, 2, 3].map(one))
      const wrong: [string, Uint8Array][] = [
        ['no CBOR', frame(Uint8Array.from([0xff]), 10)],
        ['no frame', framed({ kind: 'gift' })],
        ['a frame beyond the limit', Uint8Array.from([0xff, 0xff, 0xff, 0xff])],
        ['a class of no name', framed(fields.with(1, '__proto__'), [])],
        ['a field too few', framed(fields.slice(0, -1), [])],
        ['more fields than the limit', framed([...fields, ...Array(64).fill(null)], [])],
        ['no arguments', framed(fields)],
        ['arguments that are no array', framed(fields, 'x')],
        ['arguments that are no plain value', frame(Buffer.concat([encode(fields), Buffer.of(0xff)]), 100)],
        ['two values of arguments', framed(fields, [], [])],
        ['the same call twice', Buffer.concat([framed(fields, []), framed(fields, [])])],
        ['more than the window', more((id) => framed(fields.with(0, id), large))]
      ]
      const evil = await create()
      record(evil)
      try {
        for (const [what, bytes] of wrong) {
          const wire: Wire = await evil.wire(b.network.peer, b.network.addresses(), 'call/1.3.0')
          const closed: string[] = []
          wire.listen({ data: () => undefined, closed: () => closed.push(what) })
          wire.send(bytes)
          await until(what, () => closed.length === 1)
        }
        assert.ok(evil.reachable(b.network.peer))
      } finally {
        await evil.close()
      }
      b.release()
      assert.deepEqual(await held, ['honest'])
    })
  })
}

/** Returns the frame without its undefined fields. */
const said = (frame: object) => Object.fromEntries(Object.entries(frame).filter(([, value]) => value !== undefined))

describe('calls: frames', () => {
  it('N9: any value that hosted code throws is encoded as a valid frame', () => {
    const named = (fields: object): Error => Object.assign(new Error('no'), { name: 'Disallowed', ...fields })
    for (const [thrown, name] of [
      [named({}), 'Disallowed'],
      [named({ serves: 'all' }), 'Disallowed'],
      [new RangeError('far'), 'ApplicationError'],
      [{ name: 'Disallowed' }, 'ApplicationError']
    ] as const)
      assert.partialDeepStrictEqual(readFromCallee(writeFrame(errorFrame(1, thrown)).subarray(4)), { name })
  })

  it('N9: a retry hint of hosted code is bounded to what the other end accepts', () => {
    for (const [retryAfterMs, told] of [
      [Number.POSITIVE_INFINITY, 86_400_000],
      [1e12, 86_400_000],
      [Number.NaN, undefined],
      [-5, undefined],
      [12.6, 13]
    ] as const) {
      const error = errorFrame(1, new CallError('Unavailable', 'busy', { retryAfterMs }))
      const read = readFromCallee(writeFrame(error).subarray(4)) as { retryAfterMs?: number }
      assert.equal(read.retryAfterMs, told)
    }
  })

  it('N21: frames of an earlier release are read, and written byte for byte', () => {
    const written = JSON.parse(readFileSync(new URL('../../../fixtures/calls.json', import.meta.url), 'utf8'))['1.1.0']
    const bytesOf = (name: string): Buffer => Buffer.from(written[name], 'hex')
    const call = { class: 'Kv', version: 2, method: 'put', callId: 'one.7', held: false, observersOnly: true }
    const more = { entry: '0123456789abcdef', object: 'Kv', by: 'Cart', simulates: 3 }
    const short = { class: 'Kv', version: 2, method: 'get', callId: 'one', held: true, observersOnly: false }
    const calls: [string, Omit<Call, 'args' | 'timeoutMs'>, Value[], number, number][] = [
      ['call', { ...call, ...more }, ['x', 1], 7, 5000],
      ['short', short, ['x'], 8, 250]
    ]
    for (const [name, one, args, id, timeoutMs] of calls) {
      const { args: read, ...rest } = readFromCaller(bytesOf(name).subarray(4)) as CallFrame
      assert.deepEqual([said(rest), read.value], [{ ...one, kind: 'call', id, timeoutMs }, args])
      const parts = writeCall({ ...one, args: Encoded.of(args), timeoutMs }, id)
      assert.deepEqual(Buffer.concat(parts), bytesOf(name))
    }
    const value = { a: [1, null] }
    const frame = { ...call, id: 7 }
    assert.deepEqual((readFromCallee(bytesOf('reply').subarray(4)) as ReplyFrame).value.value, value)
    assert.deepEqual(Buffer.concat(writeReply(frame as CallFrame, Encoded.of(value))), bytesOf('reply'))
  })

  it('N21: unknown fields and flags are ignored', () => {
    const bytesOf = (...values: unknown[]): Buffer => Buffer.concat(values.map(encode))
    const readCall = (fields: unknown[]): object => said({ ...readFromCaller(bytesOf(fields, [])), args: undefined })
    const fields = [1, 'Kv', 2, 'get', 'one', 250, 1]
    const later = [...fields.with(6, 1 + 64), ...Array(5).fill(null), { via: 'gateway' }]
    assert.deepEqual(readCall(later), readCall(fields))
    assert.equal((readFromCallee(bytesOf([1, 'later'], 'value')) as ReplyFrame).value.value, 'value')
    for (const [read, known] of [
      [readFromCaller, { kind: 'cancel', id: 1 }],
      [readFromCaller, { kind: 'ticket', ticket: 'text' }],
      [readFromCallee, { kind: 'error', id: 1, name: 'Cancelled', text: 'no', executed: 'no' }]
    ] as const)
      assert.deepEqual(read(bytesOf({ ...known, later: [1] })), known)
  })

  it('N8: every call is read as it was written, and other bytes are refused', async () => {
    const name = fc
      .stringMatching(/^[A-Za-z][A-Za-z0-9_]{0,20}$/)
      .filter((one) => one !== 'constructor' && one !== 'then')
    const version = fc.integer({ min: 1, max: 1_000_000 })
    const fields = {
      class: name,
      version,
      method: fc.constant('get'),
      args: fc
        .array(fc.oneof(fc.string(), fc.integer(), fc.constant(undefined), fc.bigInt()), { maxLength: 5 })
        .map((one) => Encoded.of(one)),
      callId: fc.string({ minLength: 1, maxLength: 200 }),
      held: fc.boolean(),
      observersOnly: fc.boolean(),
      isFromRehearsal: fc.constantFrom(undefined, true),
      needsSharedData: fc.constantFrom(undefined, true),
      entry: fc.constantFrom(undefined, '0123456789abcdef'),
      object: fc.option(name, { nil: undefined }),
      by: fc.option(name, { nil: undefined }),
      simulates: fc.option(version, { nil: undefined })
    }
    const id = fc.integer({ min: 1 })
    const timeoutMs = fc.integer({ min: 0, max: 86_400_000 })
    await fc.assert(
      fc.property(fc.record(fields, { noNullPrototype: true }), id, timeoutMs, (one, id, timeoutMs) => {
        const bytes = Buffer.concat(writeCall({ ...one, timeoutMs }, id))
        const { args, ...read } = readFromCaller(bytes.subarray(4)) as CallFrame
        const { args: sent, ...rest } = one
        assert.deepEqual(said(read), said({ ...rest, kind: 'call', id, timeoutMs }))
        assert.deepEqual(args.value, sent.value)
        const answer = Buffer.concat(writeReply({ ...one, id }, sent))
        assert.deepEqual((readFromCallee(answer.subarray(4)) as ReplyFrame).value.value, sent.value)
      })
    )
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 100 }), (bytes) => {
        for (const read of [readFromCaller, readFromCallee]) assert.throws(() => read(bytes), { name: 'Malformed' })
      })
    )
    assert.ok(WINDOW_BYTES >= MAX_PAYLOAD_BYTES + 4096, 'any call fits the window')
  })
})
