import assert from 'node:assert/strict'
import { join } from 'node:path'
import { gossipsub } from '@chainsafe/libp2p-gossipsub'
import { circuitRelayServer, circuitRelayTransport } from '@libp2p/circuit-relay-v2'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { identify } from '@libp2p/identify'
import type { Libp2p } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
import { encode } from '../../../node/base/encoding/cbor.ts'
import { overlayProtocols } from '../../../node/peer/network/network.ts'
import { returnPeer } from '../../../node/platform/export/return-peer.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { freePort } from '../../harness/free-port.ts'
import {
  addressesOf,
  isTagged,
  Nodes,
  openChat,
  record,
  type ServiceNode,
  streamsBetween,
  untilNeighbours
} from './nodes.ts'

describe('the libp2p service among the connections of its node (SPEC N40 to N43)', () => {
  afterEach(() => nodes.stop())
  const fleet = LiveFleet.ofEachTest()
  const nodes = new Nodes(fleet)
  const knows = (node: ServiceNode, peer: unknown) => String(peer) in node.services.upstart.versionVectors()
  /** This is what libp2p does with the report of a discovery mechanism. */
  const discover = (node: Libp2p, other: Libp2p) =>
    node.peerStore.merge(other.peerId, { multiaddrs: other.getMultiaddrs() })

  it('N41: a discovered member becomes a neighbour, and a stranger gets no stream', async () => {
    const a = await nodes.start('a')
    const b = await nodes.start('b')
    const stranger = await nodes.stranger()
    const opened: string[] = []
    a.addEventListener('connection:open', ({ detail: connection }) => {
      if (!connection.remotePeer.equals(stranger.peerId)) return
      const newStream = connection.newStream.bind(connection)
      connection.newStream = (protocols, options) => {
        opened.push(String(protocols))
        return newStream(protocols, options)
      }
    })
    await discover(a, stranger)
    await until('the stranger is identified', async () => (await a.peerStore.get(stranger.peerId)).protocols.length > 0)
    await discover(a, b)
    await untilNeighbours(a, b)
    assert.deepEqual([opened.filter((one) => one.startsWith('/upstart/')), await isTagged(a, stranger)], [[], false])
  })

  it('N40: the peer closes the connections that it has opened, unless the owner uses them or has asked for them', async () => {
    const a = await nodes.start('a')
    const dialled = await nodes.stranger()
    const chatting = await nodes.stranger()
    const tagged = await nodes.stranger()
    const joined = await nodes.stranger()
    const reused = await nodes.stranger()
    const unused = await nodes.stranger()
    const isConnected = (other: Libp2p): boolean => a.getConnections(other.peerId).length > 0
    await a.dial(dialled.getMultiaddrs())
    await a.peerStore.merge(tagged.peerId, { tags: { chat: { value: 1 } } })
    let echo: Promise<() => Promise<void>> | undefined
    a.addEventListener('peer:identify', ({ detail }) => {
      if (detail.peerId.equals(chatting.peerId)) echo ??= openChat(a, chatting)
    })
    // The owner asks for one connection while the peer is still dialling it, and for another one afterwards.
    await discover(a, joined)
    await a.dial(joined.peerId)
    for (const one of [chatting, tagged, reused]) await discover(a, one)
    await until('they are probed', () => echo !== undefined && [tagged, reused].every(isConnected))
    await a.dial(reused.peerId)
    const closed = new Promise((resolve) => unused.addEventListener('peer:disconnect', resolve))
    await discover(a, unused)
    await closed
    assert.deepEqual([dialled, chatting, tagged, joined, reused].map(isConnected), [true, true, true, true, true])
    await (await echo!)()
  })

  it('N41: probes leave room for visitors', async () => {
    const a = await nodes.start('a', {}, { connectionManager: { maxConnections: 4 } })
    const strangers = await Promise.all(Array.from({ length: 6 }, () => nodes.stranger()))
    for (const one of strangers) await discover(a, one)
    await until('one is probed', () => a.getConnections().length > 0 && a.getDialQueue().length === 0)
    await (await nodes.stranger()).dial(a.getMultiaddrs())
  })

  it('N41: the status names a relay that limits a connection, and a later direct connection counts', async () => {
    const relay = await nodes.stranger({ services: { identify: identify(), circuit: circuitRelayServer() } })
    const isRelayed = (address: unknown): boolean => `${address}`.includes('p2p-circuit')
    let isPunched = false
    const hidden = {
      addresses: { listen: ['/ip4/127.0.0.1/tcp/0', `${relay.getMultiaddrs()[0]}/p2p-circuit`] },
      transports: [tcp(), circuitRelayTransport()],
      connectionGater: { denyDialMultiaddr: (to: unknown) => !isPunched && !`${to}`.includes(`${relay.peerId}`) }
    }
    const a = await nodes.start('a', { allowAnyCaller: true }, hidden)
    const b = await nodes.start('b', { allowAnyCaller: true }, hidden)
    const problems = () => a.services.upstart.status().problems.filter(({ value }) => value === `${b.peerId}`)
    await a.dial(b.getMultiaddrs().filter(isRelayed))
    await until('the problem is listed', () => problems().length > 0)
    assert.match(problems()[0]!.cause, new RegExp(`only through the relay /ip4/.*/p2p/${relay.peerId},`))
    // Both peers dial each other once, fail, and give up.
    await until('nobody dials', () => a.getDialQueue().length + b.getDialQueue().length === 0)
    isPunched = true
    const direct = b.getMultiaddrs().filter((one) => !isRelayed(one))
    await a.dial(direct, { force: true })
    isPunched = false
    await untilNeighbours(a, b)
    assert.deepEqual(problems(), [])
  })

  it('N41: two members that announce no address become neighbours', async () => {
    const a = await nodes.start('a', {}, { addresses: { listen: [] } })
    const addresses = { listen: [`/ip4/127.0.0.1/tcp/${await freePort()}`], announceFilter: () => [] }
    const b = await nodes.start('b', {}, { addresses })
    await a.dial(multiaddr(addresses.listen[0]))
    await untilNeighbours(a, b)
  })

  it('N41: a node that has gained the service is found at its new address', async () => {
    const privateKey = await generateKeyPair('Ed25519')
    const a = await nodes.start('a')
    const before = await nodes.stranger({ privateKey })
    await discover(a, before)
    await until('it is identified', async () => (await a.peerStore.get(before.peerId)).protocols.length > 0)
    await before.stop()
    await until('it is disconnected', () => a.getConnections().length === 0)
    const b = await nodes.start('b', {}, { privateKey })
    await discover(a, b)
    await untilNeighbours(a, b)
  })

  it('N40: the owner may abort a connection in the event that shows a member', async () => {
    const a = await nodes.start('a')
    const b = await nodes.start('b')
    let aborted = 0
    a.addEventListener('peer:update', ({ detail: { peer } }) => {
      if (!peer.protocols.some((one) => one.startsWith('/upstart/')) || aborted > 0) return
      for (const connection of a.getConnections(peer.id)) {
        aborted += 1
        connection.abort(new Error('not now'))
      }
    })
    await a.dial(b.getMultiaddrs())
    await untilNeighbours(a, b)
    assert.equal(aborted, 1)
  })

  it('N40: a node that has the key but no service does not hide the peer with that key', async () => {
    const privateKey = await generateKeyPair('Ed25519')
    const a = await nodes.start('a')
    await (await nodes.stranger({ privateKey })).dial(a.getMultiaddrs())
    const b = await nodes.start('b', { bootstrap: addressesOf(a) }, { privateKey })
    await a.services.upstart.inject(fleet.statement({ what: 'pause', target: null }))
    await until('the peer has the pause', () => b.services.upstart.status().pauses.length === 1)
  })

  it('N41: a member that the node has stored before the start is found', async () => {
    const a = await nodes.start('a')
    const b = await nodes.start('b', {}, { start: false })
    await discover(b, a)
    await b.start()
    await untilNeighbours(a, b)
  })

  it("N40: the node's gater applies to the dials of the peer", async () => {
    const a = await nodes.start('a')
    let asked = 0
    const connectionGater = { denyDialPeer: () => ++asked > 0 }
    const b = await nodes.start('b', { bootstrap: addressesOf(a) }, { connectionGater })
    await until('the gater is asked', () => asked > 0)
    await until('the dial has failed', () => JSON.stringify(b.services.upstart.status().problems).includes('bootstrap'))
    assert.deepEqual(a.getConnections(), [])
  })

  it("N40: the node's pruning spares a neighbour", async () => {
    const a = await nodes.start('a', {}, { connectionManager: { maxConnections: 2 } })
    const b = await nodes.start('b', { bootstrap: addressesOf(a) })
    await untilNeighbours(a, b)
    const [kept] = a.getConnections(b.peerId)
    const pruned: string[] = []
    a.addEventListener('connection:prune', ({ detail }) =>
      pruned.push(...detail.map(({ remotePeer }) => `${remotePeer}`))
    )
    for (let count = 0; count < 2; count++) {
      const stranger = await nodes.stranger()
      // Without its own tag, the neighbour would be worth less than these.
      await a.peerStore.merge(stranger.peerId, { tags: { chat: { value: 10 } } })
      await a.dial(stranger.getMultiaddrs())
    }
    await until('a connection is pruned', () => pruned.length > 0)
    assert.deepEqual([pruned.includes(`${b.peerId}`), kept!.status], [false, 'open'])
  })

  it('N40: a malformed message ends the session, but not the connection', async () => {
    const a = await nodes.start('a')
    const stranger = await nodes.stranger()
    const echo = await openChat(stranger, a)
    const stream = await stranger.dialProtocol(a.peerId, overlayProtocols(fleet.keys.trust.fleet)[0]!)
    const payload = encode({ kind: 'nonsense' })
    stream.send(Uint8Array.of(0, 0, 0, payload.length, ...payload))
    await until('the stream is reset', () => stream.status === 'reset')
    await echo()
  })

  it('N40: a peer that leaves emits "stopped", and its node keeps its connections', async () => {
    const a = await nodes.start('a')
    const b = await nodes.start('b', { bootstrap: addressesOf(a) })
    await untilNeighbours(a, b)
    const echo = await openChat(a, b)
    const stopped = record(b, 'stopped')
    await a.services.upstart.inject(fleet.statement({ what: 'leave', peer: `${b.peerId}` }))
    await until('the peer has stopped', () => stopped.length > 0)
    assert.deepEqual(stopped, [{ reason: 'left' }])
    await until(
      'no stream and no tag is left',
      async () => streamsBetween(a, b).length === 0 && !(await isTagged(a, b))
    )
    assert.deepEqual([b.status, await isTagged(b, a), knows(a, b.peerId)], ['started', false, false])
    await echo()

    await b.stop()
    await b.start()
    // A program adds its listeners only after the start.
    const again = record(b, 'stopped')
    await until('the restart is reported', () => again.length > 0)
    assert.deepEqual(again, [{ reason: 'left' }])
    assert.throws(() => b.services.upstart.status(), { message: /has left its fleet.*upstart return --data / })
    assert.equal(await returnPeer(join(fleet.directory, 'b')), 'stopped')
    await b.stop()
    await b.start()
    await untilNeighbours(a, b)
    assert.equal(again.length, 1)
  })

  it('N40: of two nodes with one key, one emits "stopped" with the cause', async () => {
    const privateKey = await generateKeyPair('Ed25519')
    const common = await fleet.embed('common', null)
    const first = await nodes.start('first', { bootstrap: common.addresses() }, { privateKey })
    const stopped = record(first, 'stopped')
    await until('the first has joined', () => knows(first, common.id))
    const second = await nodes.start('second', {}, { privateKey })
    const alsoStopped = record(second, 'stopped')
    await second.dial(multiaddr(common.addresses()[0]!))
    await until('one has stopped', () => stopped.length + alsoStopped.length > 0)
    const [detail, ...others] = [...stopped, ...alsoStopped]
    assert.deepEqual([detail!.reason, others, first.status, second.status], ['failed', [], 'started', 'started'])
    assert.match((detail as { error: Error }).error.message, /same identity.*privateKey/)
  })

  it("N42: a command crosses a chain of both kinds of peer, and leaves the owner's gossipsub alone", async () => {
    const daemon = await fleet.embed('daemon', null)
    const a = await nodes.start('a', { bootstrap: daemon.addresses() }, { services: { pubsub: gossipsub() } })
    const connectionGater = { denyDialPeer: (peer: unknown) => `${peer}` === daemon.id }
    const b = await nodes.start('b', { bootstrap: addressesOf(a) }, { connectionGater, addresses: { listen: [] } })
    await untilNeighbours(a, b)
    await until('the ends know each other', () => knows(b, daemon.id))
    await b.services.upstart.inject(fleet.statement({ what: 'pause', target: null }))
    await until('the daemon has the pause', () => daemon.status().pauses.length === 1)
    await daemon.injection.statement(fleet.statement({ what: 'pause', target: null }))
    await until('the node has the pause', () => b.services.upstart.status().pauses.length === 2)
    assert.deepEqual((a.services as any).pubsub.getTopics(), [])
  })

  it('N43: in an open fleet, a peer dials no other host', async () => {
    const peer = (await nodes.stranger()).peerId
    let dials = 0
    const connectionGater = { denyDialPeer: () => ++dials > 0 }
    const a = await nodes.start('a', { bootstrap: [`/ip4/203.0.113.1/tcp/4001/p2p/${peer}`] }, { connectionGater })
    await until('the status names the option', () =>
      JSON.stringify(a.services.upstart.status().problems).includes('allowAnyCaller')
    )
    assert.equal(dials, 0)
  })

  it('N40: a damaged store is repaired through the node', async () => {
    const privateKey = await generateKeyPair('Ed25519')
    const a = await nodes.start('a')
    const b = await nodes.start('b', { bootstrap: addressesOf(a) }, { privateKey })
    await a.services.upstart.inject(fleet.statement({ what: 'pause', target: null, note: 'a note to damage' } as never))
    await until('it has the pause', () => b.services.upstart.status().pauses.length === 1)
    await b.stop()
    assert.ok((await fleet.rot('b', 'a note to damage')) > 0)
    await b.start()
    assert.equal(b.services.upstart.status().pauses.length, 1)
    await untilNeighbours(a, b)
  })
})
