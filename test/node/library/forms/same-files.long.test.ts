/** SPEC H8: an upgrade preserves the files, regardless of how the state is converted and which release runs the upgrade. */

import assert from 'node:assert/strict'
import { linkSync, mkdirSync, mkdtempSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { TRANSFORM } from '../../../../node/authoring/scaffold/scaffold.ts'
import { filesOf } from '../../../../node/base/sqlite/object-state.ts'
import { Generator } from '../../../../src/prng.ts'
import { describeTree, RandomTree } from '../../../harness/random-tree.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { CENTS, EUROS } from './box-office.ts'
import { previousRuntimes } from './packed-histories.ts'
import { PackedNode, type Runtimes } from './packed-node.ts'
import { packVersions, rollbackOf } from './packed-versions.ts'

/** The second version keeps its class, and has the migration that `upstart init` writes. */
const SCAFFOLDED = {
  ...EUROS,
  'transform.ts': TRANSFORM,
  'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 2, description: 'orders',
  classes: { BoxOffice: { object: './box-office.ts', past: 'subtype', transform: './transform.ts' } } })
`
}

describe('the files of an object after an upgrade', function () {
  this.timeout(120_000)
  let directory: string
  /** Version 1, version 2 with a form, and the generated rollback. */
  let byForm: string[]
  let byHand: string[]
  const nodes: PackedNode[] = []
  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-same-files-'))
    const sources = [await writeSources(join(directory, 'v1'), EUROS), await writeSources(join(directory, 'v2'), CENTS)]
    const packed = await packVersions(directory, sources)
    assert.deepEqual(
      packed.flatMap(({ warnings }) => warnings.filter((one) => /files|addon/.test(one))),
      []
    )
    byForm = [...packed.map(({ file }) => file), await rollbackOf(packed[1]!.file)]
    const other = join(directory, 'by-hand')
    const [second] = await packVersions(other, [await writeSources(join(other, 'v2'), SCAFFOLDED)], [byForm[0]!])
    byHand = [byForm[0]!, second!.file]
  })
  after(async () => {
    for (const node of nodes) await node.close()
    removeDirectory(directory)
  })

  const filesIn = (node: PackedNode): string => filesOf(node.state, 'object')

  async function start(files: string[], runtimes?: Runtimes): Promise<PackedNode> {
    const node = await PackedNode.start(
      join(directory, `node-${nodes.length}`),
      'BoxOffice',
      files.slice(0, 2),
      runtimes
    )
    nodes.push(node)
    await node.call(1, 'put', 'order/a', { price: 3 })
    mkdirSync(filesIn(node), { recursive: true })
    return node
  }

  function grow(node: PackedNode, seed: number): RandomTree {
    const tree = new RandomTree(filesIn(node), new Generator(seed))
    tree.grow(60)
    addLinksAndHoles(filesIn(node))
    return tree
  }

  function addLinksAndHoles(root: string): void {
    writeFileSync(join(root, 'sparse'), 'data')
    truncateSync(join(root, 'sparse'), 8_000_000)
    linkSync(join(root, 'sparse'), join(root, 'second name'))
    symlinkSync(join(root, 'sparse'), join(root, 'absolute'))
  }

  /** Upgrades, and asserts that the file tree is the same as when the old version stopped. */
  async function upgrade(node: PackedNode, to: number): Promise<void> {
    const read = () => [...describeTree(filesIn(node))]
    const before = read()
    await node.upgrade(to)
    assert.deepEqual(read(), before, `version ${to}`)
  }

  for (const seed of [1, 2, 3])
    for (const isServing of [true, false])
      it(`H8 ${isServing ? 'conversion while serving' : 'conversion in the pause'} and its rollback keep the tree (seed ${seed})`, async () => {
        const node = await start(byForm)
        const tree = grow(node, seed)
        if (isServing) await node.convertAhead(2)
        tree.change(15)
        await upgrade(node, 2)
        await node.learn(byForm[2]!)
        if (isServing) await node.convertAhead(3)
        await upgrade(node, 3)
        assert.equal(node.convertedAhead, isServing ? 2 : 0)
      })

  it('H8 the rollback keeps the tree on a peer that never ran the version', async () => {
    const node = await start(byForm)
    grow(node, 4)
    await node.learn(byForm[2]!)
    await upgrade(node, 3)
  })

  it('H8 the migration that the scaffold generates keeps the tree', async () => {
    const node = await start(byHand)
    grow(node, 5)
    await upgrade(node, 2)
  })

  it('H8 a bundle from this release keeps the tree on a peer of the previous release', async () => {
    const runtimes = await previousRuntimes(directory)
    for (const files of [byForm, byHand]) {
      const node = await start(files, runtimes)
      grow(node, 6)
      await upgrade(node, 2)
      if (files === byForm) {
        await node.learn(byForm[2]!)
        await upgrade(node, 3)
      }
    }
  })
})
