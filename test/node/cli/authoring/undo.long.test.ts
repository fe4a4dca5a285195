/** Tests that a daemon that is killed during the migration of a rollback repeats the migration and loses nothing (SPEC U12, L3). */
import assert from 'node:assert/strict'
import { cp, mkdir, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import { openUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { type Daemon, LiveFleet, NO_SANDBOX, until } from '../../../harness/fleet.ts'
import { FAR } from '../../../src/upgrade/fleet.ts'
import { ROLLBACK } from './sets-rollback.ts'

const SETS = resolve(import.meta.dirname, '../../../../examples/sets')
const ELEMENTS = [1, 2, 3, 4, 5]

describe('a rollback on a peer that is killed', function () {
  this.timeout(180_000)
  const fleet = LiveFleet.ofEachTest()

  it('U12: after kill -9 during the migration, the state is complete and both versions are served', async () => {
    const at = (...path: string[]) => join(fleet.directory, ...path)
    for (const name of ['models.ts', 'package.json', 'v1', 'v2'])
      await cp(join(SETS, name), at('sets', name), { recursive: true })
    await mkdir(at('sets/v2/undo'))
    const slow = ROLLBACK['transform.ts'].replace(
      'void {',
      'void {\n  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_000)'
    )
    for (const [name, text] of Object.entries({ ...ROLLBACK, 'transform.ts': slow }))
      await writeFile(at('sets/v2/undo', name), text)

    await fleet.processes.spawnAll([{ name: 'p0', group: 'g0', flags: NO_SANDBOX }])
    const [daemon] = fleet.daemons as [Daemon]
    const client = await fleet.client()
    await fleet.rosters(client, 1)
    const object = async () => (await client.status()).objects['IntSet']
    const runs = (version: number) =>
      until(
        `version ${version} runs`,
        async () => {
          const found = await object()
          return found?.version === version && found.serving
        },
        60_000,
        object
      )

    const signers = fleet.keys.release.slice(0, 2)
    const pack = { fleet: fleet.keys.trust.fleet, expiresMs: FAR, signers }
    await packWithRollback({ ...pack, source: at('sets/v1'), parents: [], out: at('1.upgrade') })
    await client.injectUpgrade(at('1.upgrade'))
    await runs(1)
    const first = await openUpgradeFile(at('1.upgrade'))
    await packWithRollback({ ...pack, source: at('sets/v2'), parents: [first.envelope], out: at('2.upgrade') })
    await client.injectUpgrade(at('2.upgrade'))
    await runs(2)
    for (const x of ELEMENTS)
      await client.call({ class: 'ColorSet', version: 2, method: 'insertColor', args: [x, 'red'] })

    const second = await openUpgradeFile(at('2.upgrade'))
    const init = { upgrade: second.envelope, bundle: second.bundle(), out: at('3.upgrade') }
    await writeRollback({ ...init, expiresMs: FAR, signers: async () => signers })
    await Promise.all([first.close(), second.close()])
    await client.injectUpgrade(at('3.upgrade'))
    for (let kills = 0; kills < 2; kills++) {
      await until('it converts the state', async () => (await object())?.phase === 'transforming', 60_000, object)
      await fleet.processes.stop(daemon, 'SIGKILL')
      await fleet.processes.restart(daemon)
    }
    await runs(3)
    for (const x of ELEMENTS) {
      assert.equal(await client.call({ class: 'IntSet', version: 1, method: 'contains', args: [x] }), true)
      assert.equal(await client.call({ class: 'ColorSet', version: 2, method: 'getColor', args: [x] }), 'red')
    }
  })
})
