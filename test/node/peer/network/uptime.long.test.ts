/** Tests the network against the expiries and limits that libp2p applies by default (SPEC N31). */
import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { Startable } from '@libp2p/interface'
import { repeat } from '../../../../node/base/os/repeating.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { Relays } from '../../../../node/peer/network/relays.ts'
import { createNode, Libp2pTransport, type Node, type TransportInit } from '../../../../node/peer/network/transport.ts'
import { until } from '../../../harness/fleet.ts'

const LOOPBACK = ['/ip4/127.0.0.1/tcp/0']
const HOUR_MS = 3_600_000

describe('network: long uptimes', () => {
  const nodes: Node[] = []
  afterEach(async () => {
    await Promise.all(nodes.splice(0).map((node) => node.stop()))
    mock.restoreAll()
  })

  async function make(init: Partial<TransportInit> = {}) {
    const { relays = new Relays(undefined) } = init
    const node = await createNode({ key: await createPeerKey(), listen: LOOPBACK, ...init, relays }, () => true)
    nodes.push(node)
    const transport = new Libp2pTransport(node, relays)
    relays.start({ ownAddresses: () => [], addresses: () => [], admits: () => true, relays: () => undefined })
    return { node, relays, transport, peer: transport.peer }
  }
  type Member = Awaited<ReturnType<typeof make>>
  const makeRelay = () => make({ relays: new Relays({ bytesPerSecond: 1e9 }) })
  async function connect(from: Member, to: Member): Promise<void> {
    const identified = [from, to].map(
      ({ node }) => new Promise((resolve) => node.addEventListener('peer:identify', resolve))
    )
    await from.transport.dial(to.peer, to.transport.addresses())
    await Promise.all(identified)
  }
  function pass(hours: number, clock: { now(): number } = Date): void {
    const now = clock.now.bind(clock)
    mock.method(clock, 'now', () => now() + hours * HOUR_MS)
  }

  it('N31: a member is reached through a relay that the caller met hours ago', async () => {
    const [relay, shop, caller] = await Promise.all([makeRelay(), make(), make()])
    await connect(shop, relay)
    assert.ok(await shop.relays.reserve(relay.peer))
    await connect(caller, relay)
    await caller.transport.hangUp(relay.peer, true)
    pass(2)
    await caller.transport.dial(shop.peer, [`${relay.transport.addresses()[0]}/p2p-circuit/p2p/${shop.peer}`])
    assert.deepEqual(caller.relays.report().via, { [shop.peer]: relay.peer })
  })

  it('N31: a relay is dialled at the address that its member names, and not at a remembered one', async () => {
    const [relay, shop, caller] = await Promise.all([makeRelay(), make(), make()])
    await connect(shop, relay)
    assert.ok(await shop.relays.reserve(relay.peer))
    await connect(caller, relay)
    await caller.transport.hangUp(relay.peer, true)
    await relay.transport.listen([...LOOPBACK, '/ip4/127.0.0.2/tcp/0'])
    const named = relay.transport.addresses()[1]
    await caller.transport.dial(shop.peer, [`${named}/p2p-circuit/p2p/${shop.peer}`])
    assert.equal(String(caller.node.getConnections(relay.node.peerId)[0]!.remoteAddr), named)
  })

  it('N31: a relay that was asked while it was stopping is asked again', async () => {
    const [relay, shop] = await Promise.all([makeRelay(), make()])
    await connect(shop, relay)
    const server = relay.node.services['relay'] as Startable
    await server.stop()
    assert.equal(await shop.relays.reserve(relay.peer), false)
    await server.start()
    await until('it has a reservation', () => shop.relays.reserve(relay.peer))
  })

  it('N31: two relays that are asked at once both grant a reservation', async () => {
    const [shop, ...relays] = await Promise.all([make(), makeRelay(), makeRelay()])
    for (const relay of relays) await connect(shop, relay)
    assert.deepEqual(await Promise.all(relays.map(({ peer }) => shop.relays.reserve(peer))), [true, true])
  })

  it('N31: gossip forgets a peer that leaves after seven quiet hours', async () => {
    const gossip = { topics: ['news'], admits: () => true }
    const [staying, leaving] = await Promise.all([make({ gossip }), make({ gossip })])
    for (const { node } of [staying, leaving]) node.services.pubsub!.subscribe('news')
    await connect(leaving, staying)
    const isTagged = async () => (await staying.node.peerStore.get(leaving.node.peerId)).tags.has('news')
    await until('it is in the mesh', isTagged)
    pass(7)
    await leaving.node.stop()
    await until('it is forgotten', () => staying.node.services.pubsub!.getPeers().length === 0)
  })

  it('N31: a client that has left takes no memory after seven hours', async () => {
    const [peer, client] = await Promise.all([make(), make()])
    await connect(client, peer)
    await client.node.stop()
    await until('it has left', () => !peer.transport.connected(client.peer))
    assert.ok(await peer.node.peerStore.has(client.node.peerId))
    // The public methods would delete an expired entry by reading it.
    const { data } = (peer.node as any).components.datastore as { data: Map<string, unknown> }
    const isStored = () => data.has(`/peers/${client.node.peerId.toCID()}`)
    assert.ok(isStored())
    // This task makes the shared timer look at the clock.
    const end = repeat(50, () => undefined)
    pass(7)
    pass(7, performance)
    await until('it is forgotten', () => !isStored()).finally(end)
  })

  it('N31: a connection that cannot encrypt any more messages closes without an uncaught error', async () => {
    const [one, other] = await Promise.all([make(), make()])
    await connect(one, other)
    const { muxer } = one.node.getConnections()[0] as any
    muxer.maConn.handshake.encrypt = () => assert.fail('Cipherstate has reached maximum n')
    await assert.rejects(one.transport.open(other.peer, '/upstart/any'), { name: 'Unreachable' })
    await until('it has closed', () => !one.transport.connected(other.peer))
    await connect(one, other)
  })
})
