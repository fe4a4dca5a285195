import assert from 'node:assert/strict'
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { PeerId } from '@libp2p/interface'
import type { Client, Status } from '../../../node/index.ts'
import { type Daemon, LiveFleet, until } from '../../harness/fleet.ts'
import { unpackPrevious } from '../../harness/frozen-release.ts'
import { Nodes, type ServiceNode } from './nodes.ts'

/** The daemon closes a connection that it considers unused after 45 s. */
const IDLE_MS = 5 * 60_000
const RELEASED_IDLE_MS = 2 * 60_000

describe('a libp2p node with the service, in a fleet with the previous release (SPEC N42; real processes)', function () {
  this.timeout(IDLE_MS + 180_000)
  const fleet = LiveFleet.ofEachTest()
  beforeEach(() => unpackPrevious(fleet.directory))

  // Clear NODE_OPTIONS, so that no code of the current release is loaded into the earlier release.
  const spawnReleased = (name: string): Promise<Daemon> =>
    fleet.spawn(name, name, fleet.bootstrap, {
      program: join(fleet.directory, 'package/node/bin/upstart-peer.js'),
      environment: { NODE_OPTIONS: '' }
    })

  /** Injects a pause at each end in turn, waits until the other end has it, and prints how long that took. */
  async function exchangePauses(node: ServiceNode, client: Client): Promise<void> {
    const { upstart } = node.services
    const cross = async (
      direction: string,
      inject: (statement: Uint8Array) => Promise<unknown>,
      readStatus: () => Status | Promise<Status>
    ): Promise<void> => {
      const before = (await readStatus()).pauses.length
      const begunMs = performance.now()
      await inject(fleet.statement({ what: 'pause', target: null }))
      await until(`a pause has crossed ${direction}`, async () => (await readStatus()).pauses.length > before)
      console.log(`      a pause crossed ${direction} in ${Math.round(performance.now() - begunMs)} ms`)
    }
    await cross('to the daemon', upstart.inject.bind(upstart), () => client.status())
    await cross('to the node', client.injectStatement.bind(client), () => upstart.status())
  }

  /** Without a listener, the node has only the connection that it has dialled. That one must last, and must then carry pauses. */
  async function checkIdleConnection(daemon: Daemon, idleMs: number, services = {}): Promise<void> {
    await using stack = new AsyncDisposableStack()
    const nodes = stack.adopt(new Nodes(fleet), (all) => all.stop())
    const node = await nodes.start('node', { bootstrap: daemon.addresses }, { addresses: { listen: [] }, services })
    await until('the daemon is a neighbour', () => node.services.upstart.status().neighbours.includes(daemon.peer))
    const listConnections = () => node.getConnections().map(({ id }) => id)
    const connections = listConnections()
    assert.equal(connections.length, 1)

    const closed = new AbortController()
    const begunMs = performance.now()
    node.addEventListener('connection:close', () => closed.abort())
    await delay(idleMs, undefined, { signal: closed.signal }).catch(() =>
      assert.fail(`the connection was closed after ${Math.round((performance.now() - begunMs) / 1000)} s`)
    )

    await exchangePauses(node, await fleet.client(daemon.addresses))
    assert.deepEqual(listConnections(), connections)
  }

  it('one connection to a released daemon lasts for five idle minutes', async () => {
    await checkIdleConnection(await spawnReleased('daemon'), IDLE_MS)
  })

  it('the connection of a released service to a current daemon lasts for two idle minutes', async () => {
    const daemon = await fleet.spawn('daemon', 'daemon', [])
    // The service shares the packages of libp2p with the program around it.
    symlinkSync(join(import.meta.dirname, '../../../node_modules'), join(fleet.directory, 'node_modules'))
    const released = await import(join(fleet.directory, 'package/dist/node/libp2p.js'))
    const data = join(fleet.directory, 'released')
    const upstart = released.upstart({ data, root: fleet.keys.rootBytes, sandbox: 'none', bootstrap: daemon.addresses })
    await checkIdleConnection(daemon, RELEASED_IDLE_MS, { upstart })
  })

  it('a pause crosses between the node and a daemon to which it is not connected', async () => {
    await using stack = new AsyncDisposableStack()
    const nodes = stack.adopt(new Nodes(fleet), (all) => all.stop())
    const near = await spawnReleased('near')
    const far = await spawnReleased('far')
    const connectionGater = { denyOutboundEncryptedConnection: (peer: PeerId) => peer.toString() !== near.peer }
    const node = await nodes.start(
      'node',
      { bootstrap: near.addresses },
      { addresses: { listen: [] }, connectionGater }
    )
    const connected = new Set(node.getPeers().map(String))
    node.addEventListener('peer:connect', ({ detail }) => connected.add(detail.toString()))
    const client = await fleet.client(far.addresses)
    await until('the node knows both daemons', () => far.peer in node.services.upstart.versionVectors())
    await until('the daemons are neighbours', async () => (await client.status()).neighbours.includes(near.peer))
    // Only after a few heartbeats of gossipsub do the daemons use it between them.
    await delay(5_000)

    await exchangePauses(node, client)
    assert.deepEqual([...connected], [near.peer])
  })
})
