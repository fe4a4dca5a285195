/** SPEC V16: peers of the previous release serve callers of both versions with code that was derived from a form. */

import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { unpackPrevious } from '../../../harness/frozen-release.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { CENTS, EUROS } from './box-office.ts'

describe('a fleet of two releases', function () {
  this.timeout(240_000)
  const fleet = LiveFleet.ofSuite()

  it('every peer serves both versions, before and after its upgrade', async () => {
    const unpacked = join(fleet.directory, 'released')
    mkdirSync(unpacked)
    unpackPrevious(unpacked)
    const program = join(unpacked, 'package/node/bin/upstart-peer.js')
    const present = await fleet.spawn('present', 'g0')
    const bootstrap = present.addresses
    // Clear NODE_OPTIONS, so that no code of the current release is loaded into the earlier release.
    const environment = { ...process.env, NODE_OPTIONS: '' }
    const flags = ['--sandbox', 'none']
    const released = await fleet.processes.spawn({
      name: 'released-peer',
      group: 'g1',
      bootstrap,
      program,
      environment,
      flags
    })
    const client = await fleet.client(present.addresses)
    const call = (peer: string, version: number, method: string, ...args: any[]) =>
      client.call({ class: 'BoxOffice', version, method, args, to: { peer }, timeoutMs: 30_000 })

    await client.injectUpgrade(await fleet.pack('', await writeSources(join(fleet.directory, 'v1'), EUROS)))
    await until('both run version 1', async () => allAt(await client.status(), 'BoxOffice', 1, 2))
    const waiting = CENTS['upgrade.ts']!.replace('defineUpgrade }', 'defineUpgrade, manual }').replace(
      "'./box-office.ts'",
      "'./box-office.ts', schedule: { when: manual(), constraints: [] }"
    )
    const second = await fleet.pack(
      '',
      await writeSources(join(fleet.directory, 'v2'), { ...CENTS, 'upgrade.ts': waiting })
    )
    await client.injectUpgrade(second)
    const peers = [present.peer, released.peer]
    for (const peer of peers) {
      await call(peer, 1, 'put', 'order/a', { price: 0.1 + 0.2 })
      assert.deepEqual(await call(peer, 2, 'get', 'order/a'), { price: 30, zone: 'hall' })
      await call(peer, 2, 'put', 'order/b', { price: 500, zone: 'box' })
    }
    await client.injectStatement(fleet.statement({ what: 'approve', target: second.envelope.hash }))
    await until('both run version 2', async () => allAt(await client.status(), 'BoxOffice', 2, 2))
    for (const peer of peers) {
      assert.deepEqual(await call(peer, 1, 'all'), [
        ['order/a', { price: 0.1 + 0.2 }],
        ['order/b', { price: 5 }]
      ])
      assert.deepEqual(await call(peer, 2, 'get', 'order/b'), { price: 500, zone: 'box' })
    }
  })
})
