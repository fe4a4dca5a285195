import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { multiaddr } from '@multiformats/multiaddr'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { networkOf } from '../../../../node/peer/network/connection-limits.ts'
import type { Network } from '../../../../node/peer/network/network.ts'
import { createNetwork } from '../../../../node/peer/network/own-network.ts'
import { type SlotHolder, SlotPool } from '../../../../node/peer/network/slot-pool.ts'
import { FLEET, record, until } from './contract.ts'

const LISTEN = ['/ip4/127.0.0.1/tcp/0']

describe('network: bounded connections (SPEC N20)', () => {
  const networks: Network[] = []
  const sockets: Socket[] = []
  const make = async (more: { maxConnections?: number; maxPending?: number } = {}, listen = LISTEN) => {
    const network = await createNetwork({ fleet: FLEET, key: await createPeerKey(), listen, ...more })
    networks.push(network)
    record(network)
    return network
  }
  afterEach(async () => {
    for (const socket of sockets.splice(0)) socket.destroy()
    await Promise.all(networks.splice(0).map((network) => network.close()))
  })

  it('connections without a handshake lock no peer out', async () => {
    const server = await make({ maxPending: 5 })
    const [, port] = /tcp\/(\d+)/.exec(server.addresses()[0]!)!
    let closed = 0
    for (let count = 0; count < 20; count++) {
      const socket = connect(Number(port), '127.0.0.1')
      socket.on('error', () => undefined)
      socket.on('close', () => {
        closed += 1
      })
      sockets.push(socket)
      await once(socket, 'connect')
    }
    await until('all but five are evicted', () => closed === 15)
    const client = await make()
    await client.connect(server.peer, server.addresses())
  })

  it('idle connections lock no peer out, and a connection in use stays', async () => {
    const server = await make({ maxConnections: 3 })
    await server.serve('call', (wire) => wire.listen({ data: () => undefined, closed: () => undefined }))
    const busy = await make()
    await busy.connect(server.peer, server.addresses())
    const ended: string[] = []
    for (let count = 0; count < 2; count++) {
      const wire = await busy.wire(server.peer, server.addresses(), 'call')
      wire.listen({ data: () => undefined, closed: (reason) => void ended.push(reason) })
    }
    for (let count = 0; count < 8; count++) {
      const one = await make({}, [])
      await one.connect(server.peer, server.addresses())
      await until('it is in', () => server.peers().includes(one.peer))
    }
    await until('the others are evicted', () => server.peers().length <= 3)
    assert.ok(server.peers().includes(busy.peer))
    assert.deepEqual(ended, [])
  })

  it('the holder with the most slots loses its least valuable one, the first of equals', () => {
    const slots = new SlotPool(4)
    const evicted: string[] = []
    const one = (holder: string, value: number): SlotHolder => ({
      holder,
      value: () => value,
      evict: () => void evicted.push(`${holder}${value}`)
    })
    for (const [holder, value] of [
      ['a', 1],
      ['b', 3],
      ['b', 2],
      ['b', 2],
      ['a', 9],
      ['c', 0]
    ] as const)
      assert.ok(slots.acquire(one(holder, value)))
    assert.deepEqual(evicted, ['b2', 'a1'])
    const full = new SlotPool(1)
    assert.ok(full.acquire(one('a', Number.POSITIVE_INFINITY)))
    assert.equal(full.acquire(one('b', 1)), false)
  })

  it('addresses of one network count as one holder', () => {
    for (const [address, network] of [
      ['/ip4/192.0.2.7/tcp/1', '192.0.2.7'],
      ['/ip6/2001:db8:1:2:3:4:5:6/tcp/1', '2001:db8:1:2'],
      ['/ip6/2001:db8:1:2::9/tcp/1', '2001:db8:1:2'],
      ['/ip6/2001:db8::9/tcp/1', '2001:db8:0:0'],
      ['/ip6/::1/tcp/1', '::1']
    ])
      assert.equal(networkOf(multiaddr(address!)), network)
  })
})
