import assert from 'node:assert/strict'
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { allAt, assertUnavailable, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'

describe('a real peer that is several versions behind', function () {
  this.timeout(180_000)
  const fleet = LiveFleet.ofEachTest()

  it('L8: serves a version whose adapter could not start, as soon as it has upgraded', async () => {
    const peer = await fleet.embed('p0', null, { hosted: 'in processes' })
    const client = await fleet.client()
    const inject = async (source: string) => client.injectUpgrade(await fleet.pack('', source))
    const call = (timeoutMs: number) =>
      peer.call({ class: 'Courier', version: 3, method: 'follow', args: [[]], timeoutMs })
    await inject(join(FIXTURES, 'courier1'))
    await until('version 1 serves', () => allAt(peer.status(), 'Courier', 1, 1))
    symlinkSync(join(FIXTURES, 'courier1'), join(fleet.directory, 'courier1'))
    await inject(await fleet.variant('held', 'courier2', [['immediately()', "{ kind: 'manual' }"]]))
    await inject(join(FIXTURES, 'courier3'))
    await assertUnavailable(() => call(1_000))
    await until('the adapter has failed', () => JSON.stringify(peer.status()).includes('it cannot run on version 1'))
    await client.injectStatement(fleet.statement({ what: 'approve', target: fleet.entries[1]!.hash }))
    assert.deepEqual(await call(60_000), [2])
  })
})
