import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type Crowd, partsOf } from './crowd.ts'
import type { Look } from './embedded-peers.ts'
import { FIXTURES, LiveFleet, until } from './fleet.ts'

const PEERS = 30

describe('many real peers on one host (test harness)', () => {
  it('connected components and one-sided links are counted', () => {
    const look = (peer: string, ...neighbours: string[]) => ({ peer, neighbours })
    const pairs = [look('a', 'b'), look('b', 'a'), look('c', 'd'), look('d', 'c')]
    assert.deepEqual(partsOf(pairs), { parts: 2, oneSided: 0 })
    assert.deepEqual(partsOf([...pairs, look('e', 'd', 'a')]), { parts: 1, oneSided: 2 })
    assert.deepEqual(partsOf([look('a'), look('b')]), { parts: 2, oneSided: 0 })
  })

  it('M21: thirty peers form one overlay, and a pause blocks all of them and a peer that joins later', async () => {
    const fleet = await LiveFleet.create()
    const crowd: Crowd = fleet.crowd(2)
    const all = async (what: string, count: number, holds: (look: Look) => boolean) => {
      let odd: Look[] = []
      const check = async () => {
        const looks = await crowd.look()
        odd = looks.filter((one) => !holds(one))
        return looks.length === count && odd.length === 0
      }
      await until(what, check, 120_000, () => odd.map(({ peer, reason }) => ({ peer, reason })))
    }
    try {
      const addresses = await crowd.start(PEERS)
      const client = await fleet.client(addresses)
      await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
      await all('all run version 1 and know all', PEERS, ({ serving, known }) => serving === 1 && known === PEERS)
      await until('one overlay', async () => {
        const { parts, oneSided } = partsOf(await crowd.look())
        return parts === 1 && oneSided === 0
      })
      // No peer starts this upgrade while the pause is spreading.
      const later = await fleet.variant('later', 'trivial', [
        ['immediately }', 'after }'],
        ['immediately()', "after({ delay: '1h' })"]
      ])
      const next = await fleet.pack('', later)
      await client.injectUpgrade(next)
      await all('all wait for version 2', PEERS, ({ reason }) => /^waits until \d/.test(reason))
      await client.injectStatement(
        fleet.statement({ what: 'pause', target: next.envelope.hash }, Date.now() + 3_600_000)
      )
      const isPaused = ({ reason, serving }: Look) => serving === 1 && reason.startsWith('paused by statement')
      await all('all are paused', PEERS, isPaused)
      await crowd.join('late', addresses[0]!)
      await all('the newcomer is paused, too', PEERS + 1, isPaused)
    } finally {
      await fleet.close()
    }
  }).timeout(300_000)
})
