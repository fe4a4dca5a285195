/**
 * Measures the cost of a call by counting frames, writes, copies and timers, so that the results do not depend on timing.
 * `scripts/bench calls` measures the times.
 */
import assert from 'node:assert/strict'
import { createHook } from 'node:async_hooks'
import { Socket } from 'node:net'
import { duplexPair } from 'node:stream'
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import * as fc from 'fast-check'
import { z } from 'zod'
import type { Call } from '../../../../node/base/encoding/call.ts'
import { decode, encode, encodeToScratch } from '../../../../node/base/encoding/cbor.ts'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { FrameReader } from '../../../../node/base/encoding/frames.ts'
import { type Calls, createCalls } from '../../../../node/peer/calls/connections.ts'
import { type CallFrame, readFromCaller, writeCall } from '../../../../node/peer/calls/messages.ts'
import { Router } from '../../../../node/peer/calls/router.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import type { Wires } from '../../../../node/peer/network/network.ts'
import { createNode, Libp2pTransport } from '../../../../node/peer/network/transport.ts'
import { protocolOf, type Wire } from '../../../../node/peer/network/wire.ts'
import { InFlight } from '../../../../node/peer/process-protocol/in-flight.ts'
import { encoded, type Handlers, IpcChannel } from '../../../../node/peer/process-protocol/ipc.ts'
import type { SimulationContext, Value } from '../../../../src/versions/author-api.ts'
import { link, world } from '../../../src/versions/chain-fixture.ts'
import { FLEET } from '../network/contract.ts'

const message = (...args: Value[]): Call => ({
  class: 'Echo',
  version: 1,
  method: 'echo',
  args: Encoded.of(args),
  callId: 'one',
  held: false,
  timeoutMs: 60_000,
  observersOnly: false
})

/** Records each write to the wire in `writes`. */
function watched(wire: Wire, writes: Uint8Array[]): Wire {
  const send = wire.send.bind(wire)
  wire.send = (bytes) => {
    writes.push(bytes)
    return send(bytes)
  }
  return wire
}

describe('the cost of calls, in counts (SPEC N8)', () => {
  const asked: Uint8Array[] = []
  const answered: Uint8Array[] = []
  const ends: (() => Promise<void>)[] = []
  let calls: Calls
  let call: (...args: Value[]) => Promise<Value>
  let peer: string
  let addresses: string[]

  /** Starts two libp2p nodes that use only the call protocol. */
  before(async () => {
    const make = async (listen: string[], writes: Uint8Array[]) => {
      const transport = new Libp2pTransport(await createNode({ key: await createPeerKey(), listen }, () => true))
      const wires: Wires = {
        peer: transport.peer,
        fleet: FLEET,
        reachable: (peer) => transport.connected(peer),
        serve: (name, accept) => transport.handle(protocolOf(FLEET, name), (wire) => accept(watched(wire, writes))),
        wire: async (peer, addresses, name, signal) => {
          await transport.dial(peer, addresses, signal)
          return watched((await transport.open(peer, protocolOf(FLEET, name), signal))!, writes)
        }
      }
      ends.push(() => transport.close())
      return { transport, wires }
    }
    const callee = await make(['/ip4/127.0.0.1/tcp/0'], answered)
    const served = createCalls({ wires: callee.wires })
    await served.serve(async ({ args }) => args)
    calls = createCalls({ wires: (await make([], asked)).wires })
    ends.unshift(() => served.close())
    ends.unshift(() => calls.close())
    peer = callee.transport.peer
    addresses = callee.transport.addresses()
    call = async (...args) => (await calls.call(peer, addresses, message(...args))).value
    await call()
  })
  after(async () => {
    for (const end of ends) await end()
  })
  beforeEach(() => {
    asked.length = 0
    answered.length = 0
  })

  const framesIn = (writes: Uint8Array[]): number => {
    const reader = new FrameReader(1_000_000)
    return writes.flatMap((bytes) => [...reader.read(bytes)]).length
  }

  it('the calls of one tick are sent in one write, and so are their responses', async () => {
    await Promise.all(Array.from({ length: 64 }, (_, index) => call(index)))
    assert.equal(asked.length, 1)
    assert.equal(framesIn(asked), 64)
    assert.equal(framesIn(answered), 64)
    assert.ok(answered.length <= 2, `${answered.length} writes of answers`)
  })

  it('a call that is answered at its first attempt makes few promises', async () => {
    const candidate = { peer, addresses, serving: true, serves: [1, 1] as const }
    const router = new Router({
      self: null,
      calls,
      reachable: () => true,
      candidates: () => [candidate],
      roster: () => undefined
    })
    const made = Array.from({ length: 1000 }, () => ({ class: 'Echo', version: 1, method: 'echo', args: [1] }))
    const counts: number[] = []
    // Unrelated work in the process can only add promises, so the lowest of three counts is the most accurate.
    for (let round = 0; round < 3; round++) {
      let count = 0
      const init = (_id: number, type: string): void => {
        if (type === 'PROMISE') count += 1
      }
      const answers: Promise<Value>[] = []
      const hook = createHook({ init }).enable()
      for (const request of made) answers.push(router.call(request))
      while (calls.inFlight(peer) > 0) await new Promise(setImmediate)
      hook.disable()
      assert.deepEqual(await answers.at(-1), [1])
      counts.push(count)
    }
    const promises = Math.min(...counts)
    // The count covers the caller, the callee and the handler.
    assert.ok(promises / made.length < 7.2, `${promises} promises for ${made.length} calls`)
  })

  it('a single call needs two system writes, one for each direction', async () => {
    const socket = Socket.prototype as unknown as Record<'_write' | '_writev', (...args: unknown[]) => void>
    const { _write, _writev } = socket
    let writes = 0
    socket._write = function (this: unknown, ...args) {
      writes += 1
      _write.apply(this, args)
    }
    socket._writev = function (this: unknown, ...args) {
      writes += 1
      _writev.apply(this, args)
    }
    try {
      for (let count = 0; count < 100; count++) await call(count)
    } finally {
      Object.assign(socket, { _write, _writev })
    }
    // Pings and flow control updates may add a few writes.
    assert.ok(writes >= 200 && writes <= 210, `${writes} writes for 100 calls`)
  })

  it('calls in flight are found by id, for any ids and any order of completion', async () => {
    const number = fc.oneof(fc.nat(300), fc.integer({ min: 2 ** 40, max: 2 ** 40 + 5_000 }))
    await fc.assert(
      fc.property(fc.array(number, { maxLength: 400 }), (ids) => {
        const found = new InFlight<{ id: number }>()
        const expected = new Map<number, { id: number }>()
        for (const id of ids) {
          assert.equal(found.get(id), expected.get(id))
          const isKnown = expected.delete(id)
          assert.equal(found.delete(id), isKnown)
          if (isKnown) continue
          const one = { id }
          found.add(one)
          expected.set(id, one)
          assert.equal(found.size, expected.size)
        }
        assert.deepEqual(
          found.all(),
          [...expected.values()].sort((one, other) => one.id - other.id)
        )
      })
    )
  })

  it('finished calls are freed by minor garbage collections', () => {
    setFlagsFromString('--expose-gc')
    const collect = runInNewContext('gc') as (options: { type: 'minor' }) => void
    const minor = () => collect({ type: 'minor' })
    const oldBytes = () => getHeapSpaceStatistics().find((space) => space.space_name === 'old_space')!.space_used_size
    const calls = new InFlight<{ id: number; payload: number[] }>()
    // Promote the collection itself to the old generation first, as happens in a long-running process.
    for (let round = 0; round < 3; round++) minor()
    const before = oldBytes()
    for (let batch = 0; batch < 100; batch++) {
      const ids = Array.from({ length: 64 }, (_, index) => 1 + 64 * batch + index)
      for (const id of ids) calls.add({ id, payload: new Array(200).fill(id) })
      for (const id of ids) calls.delete(id)
      minor()
    }
    const kept = oldBytes() - before
    assert.ok(kept < 2_000_000, `${kept} bytes of 10 MB were kept`)
  })

  it('a large frame is sent and read without being copied', async () => {
    const large = new Uint8Array(64 * 1024).fill(5)
    await Promise.all([call(1), call(large), call(2)])
    assert.deepEqual(
      asked.map((one) => one.byteLength > large.byteLength),
      [false, true, false]
    )
    const sent = message(large)
    const parts = writeCall(sent, 1)
    assert.equal(parts[1], sent.args.bytes, 'not copied to be sent')
    const payload = Buffer.concat(parts).subarray(4)
    const { args } = readFromCaller(payload) as CallFrame
    const [argument] = args.value as [Uint8Array]
    assert.equal(argument.buffer, payload.buffer, 'not copied to be read')
  })

  it('values are encoded in one shared buffer, and copied where they must outlive the next one', () => {
    assert.equal(encodeToScratch([1]).buffer, encodeToScratch([2]).buffer)
    const one = encode([1])
    const other = encode([2])
    assert.deepEqual([decode(one), decode(other)], [[1], [2]])
    encodeToScratch(new Uint8Array(4 * 1024 * 1024))
    assert.ok(encodeToScratch([3]).buffer.byteLength <= 1024 * 1024, 'the largest value does not stay')
  })

  it('an argument of 64 MiB is refused before it is copied or sent; other calls continue', async () => {
    const other = call('small')
    await assert.rejects(call(new Uint8Array(64 * 1024 * 1024)), { name: 'PayloadTooLarge' })
    assert.deepEqual(await other, ['small'])
    assert.equal(framesIn(asked), 1)
  })

  it('a call needs one IPC message in each direction, and the calls of one tick share a write', async () => {
    const [here, there] = duplexPair()
    const sizes: number[][] = [[], []]
    for (const [index, end] of [here, there].entries()) {
      const write = end.write.bind(end) as (bytes: Uint8Array) => boolean
      end.write = ((bytes: Uint8Array) => {
        sizes[index]!.push([...new FrameReader(1_000_000).read(bytes)].length)
        return write(bytes)
      }) as typeof end.write
    }
    const init = { maxFrameBytes: 1e6, maxQueuedBytes: 1e6, closed: () => undefined, lost: () => new Error('lost') }
    const handlers: Handlers = { call: async ([value]: Value[]) => encoded(value) }
    new IpcChannel(there, { ...init, handlers })
    const daemon = new IpcChannel(here, { ...init, handlers: {} })
    const { now } = performance
    // The channel flushes early if a tick takes long. Freeze the clock so that this never happens, even on a busy machine.
    performance.now = () => 0
    try {
      const answers = Array.from({ length: 64 }, (_, index) => daemon.request('call', index))
      assert.equal((await Promise.all(answers)).length, 64)
    } finally {
      performance.now = now
    }
    assert.deepEqual(sizes, [[64], [64]])
  })

  it('a synchronous observer creates two promises, and each simulation object adds only a few', async () => {
    class Looking {
      static methods = { look: 'observer' } as const
      look = (value: Value) => value
    }
    class Passing {
      static methods = { look: 'observer' } as const
      readonly look: (value: Value) => Promise<Value>
      constructor({ delegate }: SimulationContext) {
        this.look = (value) => delegate.look(value)
      }
    }
    const made = async (simulations: number): Promise<number> => {
      const past = Array.from({ length: simulations }, (_, index) => link(Passing, index + 1, 'past'))
      const { call } = await world([...past, link(Looking, simulations + 1, 'current')])
      await call(1, 'look', 1)
      await new Promise(setImmediate)
      let promises = 0
      const init = (_id: number, type: string): void => {
        if (type === 'PROMISE') promises += 1
      }
      const hook = createHook({ init }).enable()
      assert.equal(await call(1, 'look', 1), 1)
      hook.disable()
      return promises
    }
    const none = await made(0)
    const one = await made(1)
    const five = await made(5)
    assert.ok(none <= 2, `${none} promises`)
    assert.ok(one <= 8 && (five - one) / 4 <= 3, `${one} promises with one, ${five} with five`)
  })

  it('N21: the frame parser accepts no call that the reference schema rejects', async () => {
    const odd = fc.oneof(
      fc.constantFrom(
        null,
        undefined,
        -1,
        0,
        1.5,
        2 ** 53,
        2n ** 60n,
        86_400_001,
        '',
        'then',
        'a b',
        '0123456789abcdef',
        true,
        []
      ),
      fc.string({ maxLength: 300 }),
      fc.double()
    )
    const name = z.string().regex(/^[A-Za-z_][A-Za-z0-9_]*$/)
    const version = z.int().min(1)
    const schema = z.strictObject({
      ...{ kind: z.literal('call'), id: z.int().min(1), class: name, version, method: name },
      ...{ args: z.array(z.unknown()), callId: z.string().min(1).max(200), held: z.boolean() },
      ...{ timeoutMs: z.int().min(0).max(86_400_000), observersOnly: z.boolean() },
      isFromRehearsal: z.literal(true).optional(),
      needsSharedData: z.literal(true).optional(),
      via: z.literal('gateway').optional(),
      entry: z.string().length(16).optional(),
      position: z
        .string()
        .min(14)
        .max(200)
        .regex(/^[0-9.]+$/)
        .optional(),
      ...{ object: name.optional(), by: name.optional(), simulates: version.optional() }
    })
    let taken = 0
    const places = [1, 'Echo', 1, 'echo', 'one', 0, 3, '0123456789abcdef', 'A', 'B', 2, '00000000000001.0000001']
    await fc.assert(
      fc.property(fc.array(fc.tuple(fc.nat(places.length - 1), odd), { maxLength: 2 }), (changes) => {
        const changed = changes.reduce<unknown[]>((before, [place, value]) => before.with(place, value), places)
        let frame: CallFrame
        try {
          frame = readFromCaller(Buffer.concat([encode(changed), encode(['x'])])) as CallFrame
        } catch (error) {
          assert.equal((error as Error).name, 'Malformed')
          return
        }
        taken += 1
        schema.parse({ ...frame, args: frame.args.value })
      }),
      { numRuns: 5_000 }
    )
    assert.ok(taken > 500, `${taken} were taken`)
  })
})
