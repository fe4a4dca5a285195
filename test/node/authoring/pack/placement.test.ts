/** SPEC S66: what `pack` makes of `hosts`. */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readParents } from '../../../../node/authoring/pack/parent-files.ts'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import { openUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { defaultSchedule, where } from '../../../../src/schedule/dsl.ts'
import { placementOf, withPlacement } from '../../../../src/schedule/placement.ts'
import { defineUpgrade } from '../../../../src/upgrade/define.ts'
import { FAR, testFleet } from '../../../src/upgrade/fleet.ts'
import { INT_SET, writeSources } from './sets.ts'

const { trust } = testFleet()
const STORES = { kind: 'where' as const, labels: { role: ['store'] } }

describe('the hosts of a class', function () {
  this.timeout(120_000)
  let directory: string
  let files: string[]
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-hosts-'))
    files = []
  })
  afterEach(() => rm(directory, { recursive: true }))

  async function packNext(fields = '', more = '') {
    const version = files.length + 1
    const text = `import { defineUpgrade, where } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'sets', ${more}
  classes: { IntSet: { object: './int-set.ts', ${version === 1 ? '' : "past: 'subtype',"} ${fields} } } })
`
    const source = await writeSources(join(directory, `v${version}`), { ...INT_SET, 'upgrade.ts': text })
    const out = join(directory, `${version}.upgrade`)
    const parents = await readParents(files)
    const { manifest } = await packWithRollback({ fleet: trust.fleet, expiresMs: FAR, source, parents, files, out })
    files = [...files, out]
    return manifest.classes[0]!.schedule
  }

  async function rollBack() {
    const file = await openUpgradeFile(files.at(-1)!)
    const out = join(directory, 'undo.upgrade')
    const init = { upgrade: file.envelope, bundle: file.bundle(), out, expiresMs: FAR, signers: async () => [] }
    const manifest = await writeRollback(init).finally(() => file.close())
    files = [...files, out]
    return manifest!.classes[0]!.schedule
  }

  it('S66: a later version, its rollback and its correction keep them, until a version names others @long', async () => {
    assert.deepEqual(placementOf(await packNext("hosts: { label: 'role=store' }")), STORES)
    assert.deepEqual(await packNext(), withPlacement(defaultSchedule(), STORES))
    assert.deepEqual(
      (await rollBack()).when,
      withPlacement({ when: { kind: 'immediately' }, constraints: [] }, STORES).when
    )
    assert.deepEqual(await packNext('', 'again: 2,'), withPlacement(defaultSchedule(), STORES))
    assert.deepEqual(placementOf(await packNext("hosts: { label: 'role=web' }")), where({ role: 'web' }))
    assert.deepEqual(await packNext("hosts: 'each'"), defaultSchedule())
  })

  it('S66: a "where" in a schedule is not inherited @long', async () => {
    await packNext("schedule: { when: where({ role: 'store' }), constraints: [] }")
    assert.deepEqual(await packNext(), defaultSchedule())
  })

  it('S66: a label has one name and one value', () => {
    const classes = { IntSet: { object: './int-set.ts', hosts: { label: 'store' } } } as const
    assert.throws(() => defineUpgrade({ version: 1, description: '', classes }), {
      code: 'Malformed',
      message: /role=/
    })
  })
})
