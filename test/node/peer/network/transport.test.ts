/** Tests the libp2p transport: listening and announced addresses, buffer handling and round-trip measurement. */

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { noise as formerNoise } from '@chainsafe/libp2p-noise'
import { yamux as formerYamux } from '@chainsafe/libp2p-yamux'
import type { Connection, Libp2p } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { createLibp2p } from 'libp2p'
import { joined } from '../../../../node/base/encoding/frames.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import type { Network } from '../../../../node/peer/network/network.ts'
import { createNetwork } from '../../../../node/peer/network/own-network.ts'
import { createNode, type Node } from '../../../../node/peer/network/transport.ts'
import { protocolOf, WIRE_WINDOW_BYTES, type Wire } from '../../../../node/peer/network/wire.ts'
import { FLEET, record, until } from './contract.ts'

const LOOPBACK = ['/ip4/127.0.0.1/tcp/0']

describe('network: addresses and round trips', () => {
  const open: (Network | Node | Libp2p)[] = []
  afterEach(async () => {
    await Promise.all(open.splice(0).map((one) => ('stop' in one ? one.stop() : one.close())))
  })
  const create = async (listen: string[], announce: string[] = []): Promise<Network> => {
    const network = await createNetwork({ fleet: FLEET, key: await createPeerKey(), listen, announce })
    open.push(network)
    return network
  }

  it('announced addresses come first, there are at most eight, and loopback is used only as a last resort', async () => {
    const announced = ['/ip4/192.0.2.1/tcp/4001', '/dns4/peer.test/tcp/4002']
    const network = await create(LOOPBACK, announced)
    const told = announced.map((address) => `${address}/p2p/${network.peer}`)
    assert.deepEqual(network.addresses(), told)
    const many = Array.from({ length: 9 }, (_, index) => `/ip4/192.0.2.${index}/tcp/1`)
    assert.equal((await create(LOOPBACK, many)).addresses().length, 8)
    assert.match((await create(LOOPBACK)).addresses().join(), /^\/ip4\/127\.0\.0\.1\/tcp\/\d+\/p2p\/\w+$/)
  })

  it('listening on an address that the host does not have suggests --announce', async () => {
    const outer = '/ip4/192.0.2.1/tcp/4001'
    const message = /192\.0\.2\.1\/tcp\/4001: .*--announce \/ip4\/192\.0\.2\.1\/tcp\/4001$/
    await assert.rejects(create([...LOOPBACK, outer]), { name: 'Usage', message })
  })

  it('a peer that listens elsewhere announces its new address, and is reached only there', async () => {
    const moving = await create(LOOPBACK)
    const other = await create(LOOPBACK)
    const told: string[][] = []
    record(moving, { addresses: (addresses) => void told.push(addresses) })
    record(other)
    const before = moving.addresses()
    await moving.listen(['/ip4/127.0.0.2/tcp/0'])
    assert.notDeepEqual(moving.addresses(), before)
    assert.deepEqual(told.at(-1), moving.addresses())
    await assert.rejects(other.connect(moving.peer, before), { name: 'Unreachable' })
    await other.connect(moving.peer, moving.addresses())
  })

  it('chunks stay as they arrived while others of all sizes are received, and their memory freed', async () => {
    const from = await create(LOOPBACK)
    const to = await create(LOOPBACK)
    for (const network of [from, to]) record(network)
    const all: { kept: Uint8Array[]; bytes: number }[] = []
    await to.serve('chunks', (wire) => {
      const own = { kept: [] as Uint8Array[], bytes: 0 }
      all.push(own)
      const data = (chunk: Uint8Array): void => {
        own.kept.push(chunk)
        own.bytes += chunk.byteLength
      }
      wire.listen({ data, closed: () => undefined })
    })
    // The chunks of this wire are released after use, like the chunks of pieces.
    await to.serve('released', (wire) =>
      wire.listen({ data: (chunk) => wire.release?.(chunk), closed: () => undefined })
    )
    const wires: Wire[] = []
    for (const name of ['chunks', 'released', 'chunks']) wires.push(await from.wire(to.peer, to.addresses(), name))
    const lengths = [1, 700, 1_300, 16_400, 30_000, 65_507, 65_536, 200_000, 5]
    const sent = Array.from({ length: 90 }, (_, at) => Buffer.alloc(lengths[(at * 7) % 9]! + at, at + 1))
    for (const [at, bytes] of sent.entries()) {
      for (const wire of wires) wire.send(bytes)
      if (at % 4 === 0) await new Promise(setImmediate)
    }
    const whole = Buffer.concat(sent)
    await until('all has arrived', () => all.length === 2 && all.every(({ bytes }) => bytes === whole.byteLength))
    for (const { kept } of all) assert.ok(whole.equals(Buffer.concat(kept)))
  })

  it('pieces that are freed once they are sent arrive whole, between other messages', async () => {
    const from = await create(LOOPBACK)
    const to = await create(LOOPBACK)
    record(from)
    const { messages } = record(to)
    await from.connect(to.peer, to.addresses())
    const bundle = 'ab'.repeat(32)
    const lengths = [4_194_304, 20_000, 1_000_001, 65_519, 300_000]
    const pieces = lengths.map((length, index) => Buffer.alloc(length, index + 1))
    const sent = pieces.map((piece) => joined([piece]))
    const sending = sent.map((bytes, index) => from.sendPiece(to.peer, { kind: 'piece', bundle, index, bytes }))
    for (let index = 0; index < 200; index++) from.send(to.peer, { kind: 'want', bundle, index })
    await Promise.all(sending)
    await until('all arrived', () => messages.length === 205)
    const arrived = messages.flatMap(([, message]) => (message.kind === 'piece' ? [message] : []))
    assert.ok(arrived.every(({ index, bytes }) => pieces[index]!.equals(bytes)))
    assert.deepEqual(
      sent.map(({ byteLength }) => byteLength),
      [0, 0, 0, 0, 0]
    )
  })

  it('a wire that has been widened takes more than the usual window while it is paused, and loses nothing', async () => {
    const from = await create(LOOPBACK)
    const to = await create(LOOPBACK)
    for (const network of [from, to]) record(network)
    let inbound: Wire | undefined
    let bytes = 0
    await to.serve('wide', (wire) => {
      inbound = wire
      wire.widen!()
      const data = (chunk: Uint8Array): void => {
        bytes += chunk.byteLength
      }
      wire.listen({ data, closed: () => undefined })
    })
    const wire = await from.wire(to.peer, to.addresses(), 'wide')
    let isWritable = true
    const drained = (): void => {
      isWritable = true
    }
    wire.listen({ data: () => undefined, drained, closed: () => undefined })
    await until('the wire is accepted', () => inbound !== undefined)
    wire.send(new Uint8Array(1))
    await until('the first byte has arrived', () => bytes === 1)
    inbound!.pause()
    for (let count = 0; count < 7; count++) {
      isWritable = wire.send(new Uint8Array(2 ** 20))
      await until(`${count + 1} MiB have left`, () => isWritable)
    }
    inbound!.resume()
    await until('all has arrived', () => bytes === 1 + 7 * 2 ** 20)
  })

  it('a wire that has been widened takes a single frame that exceeds the usual window', async () => {
    const from = await create(LOOPBACK)
    const to = await create(LOOPBACK)
    for (const network of [from, to]) record(network)
    let bytes = 0
    await to.serve('wide', (wire) => {
      const data = (chunk: Uint8Array): void => {
        bytes += chunk.byteLength
        wire.widen!()
        // This response follows the update of the window.
        if (bytes === 1) setImmediate(() => wire.send(Uint8Array.of(1)))
      }
      wire.listen({ data, closed: () => undefined })
    })
    const wire = await from.wire(to.peer, to.addresses(), 'wide')
    wire.listen({ data: () => void wire.send(new Uint8Array(3 * WIRE_WINDOW_BYTES)), closed: () => undefined })
    wire.send(Uint8Array.of(1))
    await until('all has arrived, or the wire has closed', () => bytes > 3 * WIRE_WINDOW_BYTES || !wire.open)
    assert.equal(bytes, 1 + 3 * WIRE_WINDOW_BYTES)
  })

  it('N3: a frame that no window can hold closes the connection before its body is buffered', async () => {
    const [peer, stranger] = await Promise.all(
      [LOOPBACK, []].map(async (listen) => createNode({ key: await createPeerKey(), listen }, () => true))
    )
    open.push(peer!, stranger!)
    const connection = await stranger!.dial(peer!.getMultiaddrs())
    const { muxer } = connection as Connection & { muxer: { send(bytes: Uint8Array): void } }
    // A yamux header has a version, a type, flags, a stream and a length. The type 0 announces data.
    const header = Buffer.alloc(12)
    header.writeUInt32BE(1001, 4)
    header.writeUInt32BE(WIRE_WINDOW_BYTES + 1, 8)
    muxer.send(header)
    // The unanswered ping would close the connection too, but only after half a minute.
    await until('the connection has closed', () => connection.status !== 'open', 8_000)
  })

  it('J3: more than a window of data makes the round trip to a node with the former packages of Noise and yamux', async () => {
    const former = await createLibp2p({
      addresses: { listen: LOOPBACK },
      transports: [tcp()],
      connectionEncrypters: [formerNoise()],
      streamMuxers: [formerYamux()]
    })
    open.push(former)
    await former.handle(protocolOf(FLEET, 'echo'), (stream) =>
      stream.addEventListener('message', ({ data }) => stream.send(data))
    )
    const own = await create([])
    record(own)
    const wire = await own.wire(`${former.peerId}`, former.getMultiaddrs().map(String), 'echo')
    const sent = randomBytes(3 * WIRE_WINDOW_BYTES)
    const echoed: Uint8Array[] = []
    wire.listen({ data: (chunk) => void echoed.push(chunk), closed: () => undefined })
    wire.send(sent)
    await until('all has returned', () => echoed.reduce((sum, { length }) => sum + length, 0) === sent.length)
    assert.ok(sent.equals(Buffer.concat(echoed)))
  })

  it('O7: an announcement of pieces comes with the round trip to its sender', async () => {
    const from = await create(LOOPBACK)
    const to = await create(LOOPBACK)
    const roundTrips: (number | undefined)[] = []
    record(from)
    record(to, { message: (_peer, _message, roundTripMs) => void roundTrips.push(roundTripMs) })
    await from.connect(to.peer, to.addresses())
    // The first announcement may arrive before the response to the first ping.
    await until('a round trip is reported', () => {
      from.send(to.peer, { kind: 'have', bundle: 'ab'.repeat(32), pieces: Uint8Array.of(1) })
      return roundTrips.some(Number.isFinite)
    })
  })

  it('both ends of a connection measure the round trip immediately, because a distant connection is slow until then', async () => {
    const [one, other] = await Promise.all(
      [LOOPBACK, []].map(async (listen) => createNode({ key: await createPeerKey(), listen }, () => true))
    )
    open.push(one!, other!)
    await other!.dial(one!.getMultiaddrs())
    const roundTripOf = (node: Node) => {
      // The library's public interface does not expose the muxer.
      const [connection] = node.getConnections() as (Connection & { muxer: { rtt: number } })[]
      return connection?.muxer.rtt ?? -1
    }
    // The next ping is due after ten seconds.
    await until('both know it', () => roundTripOf(one!) >= 0 && roundTripOf(other!) >= 0, 8_000)
  })
})
