import assert from 'node:assert/strict'
import { chmod, chown, mkdtemp, readdir, rm, stat, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import { decode } from '../../../../node/base/encoding/cbor.ts'
import { FrameReader } from '../../../../node/base/encoding/frames.ts'
import { createPeerKey, loadPeerKey, readPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import type { Network } from '../../../../node/peer/network/network.ts'
import { createNetwork } from '../../../../node/peer/network/own-network.ts'
import { Outbound } from '../../../../node/peer/network/peer-session.ts'
import type { Wire, WireHandlers } from '../../../../node/peer/network/wire.ts'
import { peerIdOf, privateKeyFromSeed } from '../../../../src/trust/keys.ts'
import { FLEET, networkContract, OTHER_FLEET, type Recorded, record, until } from './contract.ts'
import { createMemoryNetwork, MemoryHub, MemoryTransport } from './memory-network.ts'

const LOOPBACK = ['/ip4/127.0.0.1/tcp/0']

const hub = new MemoryHub()
let names = 0
networkContract({
  name: 'memory',
  create: (fleet) => createMemoryNetwork({ hub, fleet, peer: `memory${++names}x` }),
  cut: (one, other) => hub.cut(one.peer, other.peer)
})

networkContract({
  name: 'libp2p',
  create: async (fleet) => createNetwork({ fleet, key: await createPeerKey(), listen: LOOPBACK }),
  cut: (one, other) => one.disconnect(other.peer, 'cut', true)
})

describe('network: libp2p', () => {
  const networks: Network[] = []
  afterEach(async () => {
    await Promise.all(networks.splice(0).map((network) => network.close()))
  })

  it('N1: a wildcard address is expanded to what can be dialled', async () => {
    const network = await createNetwork({ fleet: FLEET, key: await createPeerKey(), listen: ['/ip4/0.0.0.0/tcp/0'] })
    networks.push(network)
    assert.ok(network.addresses().length > 0)
    for (const address of network.addresses()) assert.doesNotMatch(address, /0\.0\.0\.0|tcp\/0\//)
  })

  it('a connection that uses no protocol is closed; those of members and callers stay', async () => {
    const create = async (fleet: string) => {
      const network = await createNetwork({ fleet, key: await createPeerKey(), listen: LOOPBACK, sweepMs: 400 })
      networks.push(network)
      return record(network)
    }
    const a = await create(FLEET)
    const member = await create(FLEET)
    const caller = await create(FLEET)
    const idler = await create(OTHER_FLEET)
    await member.network.connect(a.network.peer, a.network.addresses())
    await a.network.serve('call', (wire) => wire.listen({ data: () => undefined, closed: () => undefined }))
    await caller.network.wire(a.network.peer, a.network.addresses(), 'call')
    await assert.rejects(idler.network.connect(a.network.peer, a.network.addresses()), { name: 'WrongFleet' })
    assert.ok(a.network.reachable(idler.network.peer))
    await until('the idler is gone', () => !a.network.reachable(idler.network.peer))
    assert.ok(a.network.reachable(member.network.peer) && a.network.reachable(caller.network.peer))
    assert.deepEqual(a.disconnected, [])
  })

  it('N1: thirty peers of one host connect at once, and one message reaches all @long', async function () {
    this.timeout(60_000)
    const peers: Recorded[] = []
    for (let count = 0; count < 30; count++) {
      const network = await createNetwork({ fleet: FLEET, key: await createPeerKey(), listen: LOOPBACK })
      networks.push(network)
      peers.push(record(network))
    }
    // Form a ring with chords, which gives each peer the eight neighbours that the overlay aims for.
    await Promise.all(
      peers.map(async ({ network }, index) => {
        for (const step of [1, 3, 7, 12]) {
          const other = peers[(index + step) % peers.length]!.network
          await network.connect(other.peer, other.addresses())
        }
      })
    )
    await until('all have met', () => peers.every(({ connected }) => connected.length === 8), 30_000)
    peers[7]!.network.publish('entry', Buffer.from('to all'))
    await until('all have it', () => peers.every((peer, index) => index === 7 || peer.published.length === 1), 30_000)
  })
})

describe('network: sessions', () => {
  it('a dial may take longer than a session that follows it', async () => {
    const dialled = Promise.withResolvers<void>()
    const { dial } = MemoryTransport.prototype
    const slow = mock.method(
      MemoryTransport.prototype,
      'dial',
      async function (this: MemoryTransport, peer: string, addresses: string[]) {
        await dialled.promise
        await dial.call(this, peer, addresses)
      }
    )
    mock.timers.enable({ apis: ['setTimeout'] })
    const one = await createMemoryNetwork({ hub, fleet: FLEET, peer: `memory${++names}x` })
    const other = await createMemoryNetwork({ hub, fleet: FLEET, peer: `memory${++names}x` })
    try {
      for (const network of [one, other]) record(network)
      const connecting = one.connect(other.peer, other.addresses())
      mock.timers.tick(15_000)
      dialled.resolve()
      await connecting
    } finally {
      mock.timers.reset()
      slow.mock.restore()
      await Promise.all([one.close(), other.close()])
    }
  })

  it('after a wire breaks within a piece, the next one does not begin with the rest of it', () => {
    const outbound = new Outbound(assert.fail)
    const attach = () => {
      const sent: Uint8Array[] = []
      let handlers: WireHandlers | undefined
      const wire = {
        open: true,
        // The wire reports backpressure after every write.
        send: (bytes: Uint8Array) => sent.push(bytes) === 0,
        listen: (own: WireHandlers) => {
          handlers = own
        }
      }
      outbound.attach(wire as unknown as Wire, () => undefined)
      return { sent, handlers: handlers! }
    }
    const first = attach()
    outbound.send({ kind: 'piece', bundle: '0'.repeat(64), index: 0, bytes: new Uint8Array(100_000) })
    outbound.send({ kind: 'want', bundle: '0'.repeat(64), index: 1 })
    first.handlers.closed('broken')
    const next = attach()
    next.handlers.drained?.()
    const reader = new FrameReader(1_000_000)
    const messages = next.sent.flatMap((bytes) => Array.from(reader.read(bytes), (one) => decode(one)))
    const { kind, piece, left } = messages[1] as Record<string, unknown>
    assert.deepEqual(messages[0], { kind: 'want', bundle: '0'.repeat(64), index: 1 })
    assert.deepEqual([kind, piece, Number(left) > 0], ['part', ['0'.repeat(64), 0], true])
  })
})

describe('network: peer key', () => {
  let directory: string
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-key-'))
  })
  afterEach(() => rm(directory, { recursive: true }))

  it('N1: it is created once, readable by its owner only, and stays the same', async () => {
    const path = join(directory, 'peer.key')
    const [one, other] = await Promise.all([loadPeerKey(path), loadPeerKey(join(directory, 'other.key'))])
    assert.notEqual(one.peer, other.peer)
    await chmod(path, 0o644)
    assert.equal((await loadPeerKey(path)).peer, one.peer)
    assert.equal((await stat(path)).mode & 0o777, 0o600)
  })

  it('N1: a draft left by a crash does not block its creation, even if the PID is reused', async () => {
    const path = join(directory, 'peer.key')
    await writeFile(`${path}.${process.pid}.new`, '')
    const { peer } = await loadPeerKey(path)
    assert.equal((await loadPeerKey(path)).peer, peer)
    assert.deepEqual(await readdir(directory), ['peer.key'])
  })

  it("N1: root follows a symlink to a key only with the permissions of the directory's owner, and changes nothing", async function () {
    if (process.getuid?.() !== 0) return this.skip() // lacks: root
    const path = join(directory, 'peer.key')
    const target = join(directory, 'target')
    const { peer } = await loadPeerKey(target)
    await symlink(target, path)
    await chown(directory, 65_534, 65_534)
    await assert.rejects(readPeerKey(path), { code: 'EACCES' })
    await chmod(target, 0o644)
    assert.equal((await readPeerKey(path)).peer, peer)
    assert.equal((await stat(target)).mode & 0o777, 0o644)
  })

  it('N1: a damaged key is reported and never replaced', async () => {
    const path = join(directory, 'peer.key')
    await writeFile(path, 'not a key')
    await assert.rejects(loadPeerKey(path), { name: 'DamagedStore' })
  })

  it('N1: a peer id is the key that records are signed with', async () => {
    const key = await createPeerKey()
    assert.equal(key.peer, peerIdOf(privateKeyFromSeed(key.seed)))
    assert.equal((await createPeerKey(key.seed)).peer, key.peer)
  })
})
