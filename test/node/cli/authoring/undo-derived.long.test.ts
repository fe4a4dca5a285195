/** Tests the rollback that is derived from an upgrade without forms, for an ordinary class and for a replicated class (SPEC U14). */
import assert from 'node:assert/strict'
import { join, resolve } from 'node:path'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import type { Client, RunningPeer } from '../../../../node/index.ts'
import { openUpgradeFile, type UpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { FAR } from '../../../src/upgrade/fleet.ts'
import { INT_SET, writeSources } from '../../authoring/pack/sets.ts'

const SEATS = resolve(import.meta.dirname, '../../../../examples/seats')
const MORE = `import IntSet from '../v1/int-set.ts'
export default class MoreSet extends IntSet {
  static override methods = { ...IntSet.methods, both: 'observer' } as const
  both(x: number, y: number): boolean { return this.contains(x) && this.contains(y) }
}
`
const UPGRADE = `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 2, description: 'pairs', classes: { IntSet: { object: './more.ts', past: 'subtype' } } })
`

describe('the rollback that is derived from an upgrade', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  let client: Client
  let first: RunningPeer

  /** Upgrades all peers to version 2 and rolls them back. @param between Called after each step, with the running version. */
  async function thereAndBack(sources: string[], object: string, between: (version: number) => Promise<void>) {
    first = await fleet.embed('p0')
    for (const name of ['p1', 'p2']) await fleet.embed(name)
    client = await fleet.client()
    await fleet.rosters(client, 3)
    const signers = fleet.keys.release.slice(0, 2)
    const init = { fleet: fleet.keys.trust.fleet, expiresMs: FAR, signers }
    const files: UpgradeFile[] = []
    const run = async (path: string, version: number): Promise<void> => {
      const { version: injected, hash } = await client.injectUpgrade(path).then(() => first.status().head)
      await client.injectStatement(fleet.statement({ what: 'hasten', target: hash }))
      assert.equal(injected, version)
      const runs = () => allAt(first.status(), object, version, 3)
      await until(`version ${version} runs`, runs, 120_000, () => first.status().objects)
      await between(version)
    }
    for (const [at, source] of sources.entries()) {
      const out = join(fleet.directory, `${at + 1}.upgrade`)
      const parents = files.map((one) => one.envelope)
      const paths = files.map((one) => one.path)
      await packWithRollback({ ...init, source, parents, files: paths, out })
      files.push(await openUpgradeFile(out))
      await run(out, at + 1)
    }
    const [, second] = files
    const out = join(fleet.directory, 'undo.upgrade')
    const upgrade = { upgrade: second!.envelope, bundle: second!.bundle() }
    await writeRollback({ ...upgrade, out, expiresMs: FAR, signers: async () => signers })
    await run(out, 3)
    for (const file of files) await file.close()
  }

  it('serves the old methods to callers of a subtype, and refuses the new methods', async () => {
    const at = (name: string) => join(fleet.directory, 'sets', name)
    const sources = [
      await writeSources(at('v1'), INT_SET),
      await writeSources(at('v2'), { 'upgrade.ts': UPGRADE, 'more.ts': MORE })
    ]
    await thereAndBack(sources, 'IntSet', async (version) => {
      const call = (pinned: number, method: string, ...args: number[]) =>
        client.call({ class: 'IntSet', version: pinned, method, args, to: { peer: first.id } })
      await call(version, 'insert', version)
      for (let pinned = 1; pinned <= version; pinned++) assert.equal(await call(pinned, 'contains', version), true)
      if (version === 2) assert.equal(await call(2, 'both', 1, 2), true)
      if (version === 3) await assert.rejects(call(2, 'both', 1, 2), { name: 'Disallowed', message: /rolled back/ })
    })
  })

  it('keeps what each version of a replicated class has stored', async () => {
    const sources = ['v1', 'v2'].map((name) => join(SEATS, name))
    await thereAndBack(sources, 'Seats', async (version) => {
      const call = (pinned: number, method: string, ...args: any[]) =>
        client.call({ class: 'Seats', version: pinned, method, args, to: { group: 'g0' } })
      if (version === 1) return void (await call(1, 'book', 'A1', 'ann'))
      const party = { name: 'eve', guests: version }
      await call(2, 'reserve', `A${version}`, party)
      assert.deepEqual(await call(2, 'seat', `A${version}`), { party, waiting: [] })
      assert.deepEqual(await call(1, 'seat', `A${version}`), { guest: 'eve', waiting: [] })
      assert.deepEqual(await call(2, 'seat', 'A2'), { party: { name: 'eve', guests: 2 }, waiting: [] })
      assert.deepEqual(await call(1, 'sold'), ['A1', 'A2', 'A3'].slice(0, version))
    })
  })
})
