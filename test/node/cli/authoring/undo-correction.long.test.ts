/** Tests that a correction is rolled back with the rollback of the version that it replaced (SPEC C37). */
import assert from 'node:assert/strict'
import { cp, mkdir, readFile, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import { openUpgradeFile, type UpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { FAR } from '../../../src/upgrade/fleet.ts'
import { ROLLBACK } from './sets-rollback.ts'

const SETS = resolve(import.meta.dirname, '../../../../examples/sets')
const CORRECTION = `import { defineUpgrade, immediately } from 'upstart-peer'
export default defineUpgrade({
  version: 3,
  description: 'colours, corrected',
  replaces: [2],
  classes: {
    ColorSet: { object: './color-set.ts', past: 'subtype', ways: { 1: './transform.ts' }, schedule: { when: immediately(), constraints: [] } }
  }
})
`

describe('the rollback of a correction', function () {
  this.timeout(180_000)
  const fleet = LiveFleet.ofEachTest()

  it('restores the code from before both versions, and keeps the state', async () => {
    const at = (...path: string[]) => join(fleet.directory, ...path)
    for (const name of ['models.ts', 'package.json', 'v1', 'v2'])
      await cp(join(SETS, name), at('sets', name), { recursive: true })
    await cp(at('sets/v2'), at('sets/v3'), { recursive: true })
    await writeFile(at('sets/v3/upgrade.ts'), CORRECTION)
    await mkdir(at('sets/v2/undo'))
    for (const [name, text] of Object.entries(ROLLBACK)) await writeFile(at('sets/v2/undo', name), text)

    const peer = await fleet.embed('p0', 'g0')
    const client = await fleet.client()
    await fleet.rosters(client, 1)
    const signers = fleet.keys.release.slice(0, 2)
    const pack = { fleet: fleet.keys.trust.fleet, expiresMs: FAR, signers, check: false }
    const files: UpgradeFile[] = []
    for (const version of [1, 2, 3]) {
      const source = at(`sets/v${version}`)
      const out = at(`${version}.upgrade`)
      const parents = files.map((one) => one.envelope)
      await packWithRollback({ ...pack, source, parents, out })
      files.push(await openUpgradeFile(out))
      await client.injectUpgrade(out)
      const runs = () => peer.status().objects['IntSet']?.version === version
      await until(`version ${version} runs`, runs, 60_000, () => peer.status().objects)
      if (version > 1) await client.call({ class: 'ColorSet', version, method: 'insertColor', args: [version, 'red'] })
    }
    const [, second, third] = files as [UpgradeFile, UpgradeFile, UpgradeFile]
    const replaced = { upgrade: second.envelope, bundle: second.bundle() }
    const init = { upgrade: third.envelope, bundle: third.bundle(), replaced, out: at('4.upgrade'), expiresMs: FAR }
    const manifest = await writeRollback({ ...init, signers: async () => signers })
    assert.deepEqual([manifest?.version, manifest?.replaces], [4, [third.envelope.hash]])
    await client.injectUpgrade(await readFile(at('4.upgrade')))
    await until(
      'version 4 runs',
      () => peer.status().objects['IntSet']?.version === 4,
      60_000,
      () => peer.status().objects
    )
    for (const x of [2, 3]) {
      assert.equal(await client.call({ class: 'IntSet', version: 1, method: 'contains', args: [x] }), true)
      assert.equal(await client.call({ class: 'ColorSet', version: 3, method: 'getColor', args: [x] }), 'red')
    }
    for (const file of files) await file.close()
  })
})
