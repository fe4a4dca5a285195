import assert from 'node:assert/strict'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { Joining } from '../../../node/peer/daemon/joining/joining.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { Nodes, type ServiceNode, untilListed } from './nodes.ts'

describe('an expired ticket (SPEC A5)', () => {
  it('only a peer with a valid ticket can cast doubt on the ticket of this peer', () => {
    const findRefusing = (admitted: string[]): string | undefined => {
      let now = 0
      const core = {
        roots: { trust: { isPrivate: true } },
        neighbours: { connected: ['expired', 'valid'], size: 0 },
        admission: { admits: (peer: string) => admitted.includes(peer) }
      }
      const joining = new Joining({ core, hasJoined: true, now: () => now } as never)
      joining.refusing()
      now = 3_600_000
      return joining.refusing()
    }
    assert.deepEqual([findRefusing([]), findRefusing(['valid'])], [undefined, 'valid'])
  })

  it('both its holder and the peer that refuses it name the holder', async () => {
    await using stack = new AsyncDisposableStack()
    const fleet = stack.adopt(await LiveFleet.create(0, true), (one) => one.close())
    const nodes = stack.adopt(new Nodes(fleet), (all) => all.stop())
    const start = async (name: string, privateKey: PrivateKey, expires?: number): Promise<ServiceNode> => {
      const ticket = await fleet.admit(`for-${name}`, { peer: `${peerIdFromPrivateKey(privateKey)}` }, expires)
      return await nodes.start(name, { ticket }, { privateKey })
    }
    const key = await generateKeyPair('Ed25519')
    const a = await start('a', await generateKeyPair('Ed25519'))
    const before = await start('b', key)
    await before.dial(a.getMultiaddrs())
    await untilListed(a, before)
    await before.stop()
    await a.stop()
    await a.start()
    const b = await start('b', key, Date.now() - 60_000)
    await b.dial(a.getMultiaddrs())

    const findAboutB = (node: ServiceNode) =>
      node.services.upstart.status().concerns.find(({ cause, text }) => /ticket.* expired/.test(`${text} ${cause}`))
    const explain = () => [a, b].map((node) => node.services.upstart.status().concerns)
    await until('both report it', () => [a, b].every(findAboutB), 30_000, explain)
    for (const node of [a, b]) {
      assert.deepEqual(findAboutB(node)!.peers, [`${b.peerId}`])
      assert.match(findAboutB(node)!.fix, /upstart renew/)
    }
  })
})
