import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { LiveFleet, until } from '../../../harness/fleet.ts'

/** The fleet is larger than a peer's neighbour limit, so some peers have no connection to the peer that stops. */
const PEERS = 20

describe('a host that is down in a fleet without groups', () => {
  const fleet = LiveFleet.ofSuite()

  it('every peer reports it, even those that were never connected to it', async () => {
    for (let at = 0; at < PEERS; at++) await fleet.embed(`p${at}`, null, { reportIntervalMs: 2_000 })
    const everyPeer = (holds: (peer: (typeof fleet.peers)[number]) => boolean) => async () =>
      fleet.peers.every(holds) || (await delay(1_000, false))
    const knowsAll = everyPeer((one) => one.status().peers.filter(({ reportsAll }) => reportsAll).length === PEERS)
    await until('all peers know each other', knowsAll, 120_000)
    // Peers choose their neighbours at random, so the victim is the peer with the fewest connections.
    const strangersOf = (one: (typeof fleet.peers)[number]) => one.status().peers.filter(({ connected }) => !connected)
    fleet.peers.sort((a, b) => strangersOf(a).length - strangersOf(b).length)
    const victim = fleet.peers.pop()!
    assert.ok(strangersOf(victim).length > 0)
    await victim.close()
    const missedBy = (one: (typeof fleet.peers)[number]) =>
      one.status().concerns!.flatMap(({ kind, peers }) => (kind === 'peer' ? peers : []))
    await until(
      'all miss it, and no other peer',
      everyPeer((one) => missedBy(one).join() === victim.id),
      180_000
    )
  }).timeout(400_000)
})
