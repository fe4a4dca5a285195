/** Tests members that cannot dial each other and communicate through a third member (SPEC N24). */

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { ReceivedCall } from '../../../../node/base/encoding/call.ts'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { createCalls } from '../../../../node/peer/calls/connections.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import type { Network, NetworkHandlers } from '../../../../node/peer/network/network.ts'
import { createNetwork, type NetworkInit } from '../../../../node/peer/network/own-network.ts'
import type { RelayLimits } from '../../../../node/peer/network/relay-server.ts'
import { ByteRateLimit } from '../../../../node/peer/network/relay-server.ts'
import type { Message } from '../../../../src/overlay/protocol/messages.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { FLEET, type Recorded, record, until } from './contract.ts'

const LOOPBACK = ['/ip4/127.0.0.1/tcp/0']
const MIB = 2 ** 20

interface Peer extends Recorded {
  /** The addresses of the peer's relays. */
  relays: string[]
}

describe('network: relays (SPEC N24)', () => {
  const networks: Network[] = []
  afterEach(async () => {
    await Promise.all(networks.splice(0).map((network) => network.close()))
  })

  async function make(init: Partial<NetworkInit> = {}, handlers: Partial<NetworkHandlers> = {}): Promise<Peer> {
    const network = await createNetwork({ fleet: FLEET, key: await createPeerKey(), listen: [], ...init })
    networks.push(network)
    const relays = (addresses: string[]): void => {
      made.relays = addresses
    }
    const made: Peer = { relays: [], ...record(network, { relays, ...handlers }) }
    return made
  }
  const relay = (limits: Partial<RelayLimits> = {}, handlers: Partial<NetworkHandlers> = {}, init = {}) =>
    make({ listen: LOOPBACK, relay: { bytesPerSecond: 1e9, ...limits }, ...init }, handlers)
  const connect = (one: Peer, other: Peer) => one.network.connect(other.network.peer, other.network.addresses())

  const waysTo = ({ network: { peer }, relays }: Peer): string[] =>
    relays.map((address) => `${address}/p2p-circuit/p2p/${peer}`)
  const reach = (one: Peer, other: Peer) => one.network.connect(other.network.peer, waysTo(other))

  /** Makes the peer reserve a slot on the relay, as it does when other peers cannot reach it. */
  const reserved = (peer: Peer, server: Peer): Promise<void> =>
    until('it has a reservation', () => {
      void peer.network.relays!.reserve(server.network.peer)
      return peer.relays.length > 0
    })

  /** Creates two peers that do not listen and are connected to the relay. The first peer is reachable through the relay. */
  async function apart(server: Peer, handlers: Partial<NetworkHandlers> = {}): Promise<[Peer, Peer]> {
    const a = await make({}, handlers)
    const b = await make()
    await connect(a, server)
    await connect(b, server)
    await reserved(a, server)
    return [a, b]
  }

  /** Publishes until a message arrives, because the mesh only forms on a heartbeat. */
  async function gossiping(from: Peer, to: Peer): Promise<void> {
    let probes = 0
    await until('a broadcast', () => {
      from.network.publish('statement', Buffer.from(`probe ${probes++}`))
      return to.published.length > 0
    })
  }

  it('sessions, calls and gossip are relayed, and the relay reports them', async () => {
    // The relay does not forward gossip itself.
    const server = await relay({}, { validate: () => 'ignore' })
    const [a, b] = await apart(server)
    assert.deepEqual(a.relays, server.network.addresses())
    await a.network.serve('call', (wire) =>
      wire.listen({ data: (bytes) => void wire.send(bytes), closed: () => undefined })
    )
    await reach(b, a)
    await until('both have a session', () => a.connected.length === 2 && b.connected.length === 2)
    const bytes = randomBytes(4 * MIB)
    for (const [one, other] of [[a, b] as const, [b, a] as const]) {
      one.network.send(other.network.peer, { kind: 'piece', bundle: '0'.repeat(64), index: 0, bytes } as Message)
      await until('a piece', () => other.messages.length === 1)
      assert.ok(bytes.equals((other.messages[0]![1] as { bytes: Uint8Array }).bytes))
    }
    const wire = await b.network.wire(a.network.peer, [], 'call')
    const echoed: string[] = []
    wire.listen({ data: (chunk) => void echoed.push(Buffer.from(chunk).toString()), closed: () => undefined })
    wire.send(Buffer.from('hello'))
    await until('an answer', () => echoed.join('') === 'hello')
    await gossiping(a, b)
    await server.network.close()
    await until('what went by way of it has ended', () => a.disconnected.length === 2 && b.disconnected.length === 2)
  })

  it('status: the relay of a connection, and what a relay relays', async () => {
    const server = await relay()
    const [a, b] = await apart(server)
    await reach(b, a)
    assert.deepEqual(b.network.relays!.report(), {
      via: { [a.network.peer]: server.network.peer },
      relayed: undefined
    })
    const { relayed } = server.network.relays!.report()
    assert.deepEqual(relayed!.reservations, [a.network.peer])
    const ends = relayed!.circuits.map(({ from, to }) => [from, to])
    assert.deepEqual(ends, [[b.network.peer, a.network.peer]])
    assert.ok(relayed!.bytes > 0)
    b.network.disconnect(a.network.peer, 'enough', true)
    await until('it has ended', () => server.network.relays!.report().relayed!.circuits.length === 0)
    assert.ok(server.network.relays!.report().relayed!.bytes >= relayed!.bytes)
  })

  it('a relay reads no faster than the slower end does @long', async () => {
    let open = (): void => undefined
    const gate = new Promise<void>((resolve) => {
      open = resolve
    })
    let taken = 0
    const message = (): Promise<void> => {
      taken += 1
      return gate
    }
    const server = await relay()
    const [a, b] = await apart(server, { message })
    await reach(b, a)
    const pieces = 12
    for (let index = 0; index < pieces; index++)
      b.network.send(a.network.peer, { kind: 'piece', bundle: '0'.repeat(64), index, bytes: randomBytes(4 * MIB) })
    const relayed = (): number => server.network.relays!.report().relayed!.bytes
    // Ignore the small amount of traffic from pings and heartbeats.
    let before = 0
    let same = 0
    const hasStopped = (): boolean => {
      const moved = relayed() - before > 64 * 1024
      if (moved) before = relayed()
      same = moved || taken === 0 ? 0 : same + 1
      return same > 60
    }
    await until('nothing moves', hasStopped, 60_000)
    assert.ok(before < 20 * MIB, `${before} bytes of ${pieces * 4 * MIB} were read`)
    open()
    await until('all are taken', () => taken === pieces, 60_000)
  })

  it('data above the rate limit is delayed, not lost @long', async () => {
    const server = await relay({ bytesPerSecond: 8 * MIB })
    const [a, b] = await apart(server)
    await reach(b, a)
    const pieces = 6
    for (let index = 0; index < pieces; index++)
      b.network.send(a.network.peer, { kind: 'piece', bundle: '0'.repeat(64), index, bytes: randomBytes(4 * MIB) })
    await until('all arrive', () => a.messages.length === pieces, 60_000)
    assert.deepEqual(b.disconnected, [])
  })

  it('all relayed connections share one rate limit', () => {
    const rate = new ByteRateLimit(1000)
    assert.equal(rate.spend(100), 0)
    const rests = [rate.spend(1000), rate.spend(1000)]
    assert.ok(rests[0]! > 800 && rests[0]! <= 1100 - 250, `${rests[0]}`)
    assert.ok(rests[1]! - rests[0]! > 900 && rests[1]! - rests[0]! <= 1000, `${rests}`)
  })

  for (const [title, handlers] of [
    ['are not admitted', (admits: (peer: string) => boolean) => ({ admits })],
    ['it does not relay for', (relaysFor: (peer: string) => boolean) => ({ relaysFor, admits: () => true })]
  ] as const)
    it(`peers that ${title} get neither reservations nor connections`, async () => {
      const admitted = new Set<string>()
      const server = await relay(
        {},
        handlers((peer) => admitted.has(peer))
      )
      const a = await make()
      const b = await make()
      await connect(a, server)
      await connect(b, server)
      const report = () => server.network.relays!.report().relayed!
      await until('both know that it relays', () => {
        for (const { network } of [b, a]) void network.relays!.reserve(server.network.peer)
        return [a, b].every(({ network }) => network.relays!.needs(server.network.peer))
      })
      for (const { network } of [a, b]) assert.equal(await network.relays!.reserve(server.network.peer), false)
      admitted.add(a.network.peer)
      await reserved(a, server)
      await assert.rejects(reach(b, a), { name: 'Unreachable' })
      assert.deepEqual([report().circuits, report().reservations, b.relays], [[], [a.network.peer], []])
      admitted.add(b.network.peer)
      await reach(b, a)
    })

  it('at the limit the peer with the most connections loses its least recently used one', async () => {
    const server = await relay({ maxCircuits: 2, maxReservations: 2 })
    const report = () => server.network.relays!.report().relayed!
    const [a, b] = await apart(server)
    const [c, d] = await apart(server)
    await until('it knows that it relays', () => {
      void d.network.relays!.reserve(server.network.peer)
      return d.network.relays!.needs(server.network.peer)
    })
    assert.equal(await d.network.relays!.reserve(server.network.peer), false)
    await reach(b, a)
    await reach(b, c)
    await reach(d, a)
    await until('one has ended', () => report().circuits.length === 2)
    assert.deepEqual(
      report()
        .circuits.map(({ from }) => from)
        .sort(),
      [b.network.peer, d.network.peer].sort()
    )
    assert.deepEqual([report().reservations.length, d.relays], [2, []])
  })

  it('a direct connection replaces a relayed one, and cuts no call', async () => {
    const server = await relay()
    const known = new Map<string, string[]>()
    const a = await make({}, { addressesOf: (peer) => known.get(peer) ?? [] })
    const b = await make({ listen: LOOPBACK })
    await connect(a, server)
    await connect(b, server)
    await reserved(a, server)
    const running: (() => void)[] = []
    const serve = ({ method, args }: ReceivedCall): Promise<Encoded> =>
      new Promise((resolve) => (method === 'late' ? running.push(() => resolve(args)) : resolve(args)))
    const ends = [createCalls({ wires: a.network }), createCalls({ wires: b.network, idleMs: 400 })] as const
    await ends[0].serve(serve)
    const call = async (method: string): Promise<Value> => {
      const about = { class: 'Echo', version: 1, callId: method }
      const args = Encoded.of([method])
      const message = { ...about, method, args, held: false, timeoutMs: 30_000, observersOnly: false }
      return (await ends[1].call(a.network.peer, waysTo(a), message)).value
    }
    const circuits = (): number => server.network.relays!.report().relayed!.circuits.length
    const late = call('late')
    await until('it runs', () => running.length === 1)
    assert.equal(circuits(), 1)
    known.set(b.network.peer, b.network.addresses())
    await until('there is a better way', () => {
      a.network.relays!.tick()
      return b.network.relays!.report().via[a.network.peer] === undefined
    })
    assert.deepEqual(await call('next'), ['next'])
    assert.equal(circuits(), 1, 'the first call goes on')
    running[0]!()
    assert.deepEqual(await late, ['late'])
    await until('nothing is relayed', () => {
      for (const { network } of [a, b]) network.relays!.tick()
      return circuits() === 0
    })
    assert.deepEqual([a.disconnected, b.disconnected], [[], []])
    a.network.send(b.network.peer, { kind: 'want', bundle: '0'.repeat(64), index: 7 })
    await until('the session goes on', () => b.messages.length === 1)
    await server.network.close()
    await gossiping(a, b)
    await Promise.all(ends.map((one) => one.close()))
  })

  it('after a restart of the relay there is a reservation again', async () => {
    const key = await createPeerKey()
    const first = await relay({}, {}, { key })
    const [a, b] = await apart(first)
    const { relays } = a
    const [listen] = first.network.addresses().map((address) => address.replace(/\/p2p\/.*/, ''))
    await first.network.close()
    const second = await relay({}, {}, { key, listen: [listen!] })
    await connect(a, second)
    await connect(b, second)
    await until('it has a reservation', () => second.network.relays!.report().relayed!.reservations.length === 1)
    assert.deepEqual(a.relays, relays)
    await reach(b, a)
  })
})
