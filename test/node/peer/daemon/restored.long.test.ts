import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Client } from '../../../../node/index.ts'
import { allAt, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'

/** Phases in which an object is down for its upgrade. */
const DOWN = new Set(['draining', 'transforming', 'proving', 'activating', 'returning'])
const ROLLING: [string, string] = [
  'when: immediately(), constraints: []',
  "when: immediately(), constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }]"
]

describe('a data directory restored from an older copy (real processes, SPEC P12)', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofEachTest()

  /** Waits until all three peers run a version. Returns the largest number of peers that were seen down at once. */
  const upgraded = async (client: Client, version: number): Promise<number> => {
    let most = 0
    await until(
      `all at version ${version}`,
      async () => {
        const status = await client.status()
        const objects = status.peers.map((peer) => peer.objects['IntSet'])
        most = Math.max(most, objects.filter((one) => one !== undefined && DOWN.has(one.phase)).length)
        return allAt(status, 'IntSet', version, 3)
      },
      60_000,
      async () => (await client.status()).peers
    )
    return most
  }

  it('copied while the peer ran: it upgrades again, one member at a time, under the same roster', async () => {
    const first = await fleet.spawn('p0')
    await fleet.spawn('p1')
    const restored = await fleet.spawn('p2')
    const client = await fleet.client(first.addresses)
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    await fleet.rosters(client, 3)
    await upgraded(client, 1)
    const data = join(fleet.directory, 'p2')
    const copy = join(fleet.directory, 'copy')
    await cp(data, copy, { recursive: true, filter: (path) => !path.endsWith('.sock') })

    await client.injectUpgrade(await fleet.pack('', await fleet.variant('second', 'trivial', [ROLLING])))
    assert.ok((await upgraded(client, 2)) <= 1)

    restored.process.kill('SIGTERM')
    await once(restored.process, 'exit')
    await rm(data, { recursive: true })
    await cp(copy, data, { recursive: true })
    const again = await fleet.spawn('p2')
    assert.equal(again.peer, restored.peer)
    // Ask the peer itself, because other peers may have outdated information about it.
    const own = await fleet.client(again.addresses)
    assert.ok((await upgraded(own, 2)) <= 1, 'it catches up')

    await client.injectUpgrade(await fleet.pack('', await fleet.variant('third', 'v3', [ROLLING])))
    assert.ok((await upgraded(client, 3)) <= 1)
    assert.deepEqual(
      (await client.status()).rosters.map(({ number }) => number),
      [1]
    )
  })
})
