/** SPEC E10: replicated forms as `pack` compiles them. */

import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { packedBy } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { PackedNode } from '../forms/packed-node.ts'
import { packVersions, rollbackOf } from '../forms/packed-versions.ts'

const FIRST = `import { mutator, observer, Replicated } from 'upstart-peer/replicated'
export default class Shop extends Replicated {
  static methods = { ...Replicated.methods, put: mutator, get: observer }
  static calls = { Shop: 1 }
  put(key, value) { return this.change(key, () => [value, null]) }
  get(key) { return this.read(key) }
}`
const zoned = (factor: number) =>
  `from: (euros, last) => ({ price: euros * ${factor}, zone: last?.zone ?? 'hall' }), to: ({ price }) => price / ${factor}`

describe('packed replicated forms', function () {
  this.timeout(300_000)
  let directory: string
  let files: string[]
  let node: PackedNode
  /** The directory of the upgrade files that an earlier release has packed from the same sources, while they are used. */
  let frozen: string | undefined

  /** Packs the next version, and upgrades to it. @param former the version whose sources it extends */
  async function release(former: number, form: string | null, fields = ''): Promise<string[]> {
    const version = files.length + 1
    const source = join(directory, `v${version}`)
    const simulation = (module: string) =>
      `import { simulationOf } from 'upstart-peer/replicated'\nimport Shop from '${module}'\nexport default simulationOf(Shop)`
    const next = `import { nextForm } from 'upstart-peer/replicated'
import Former from '../v${former}/shop.ts'
export default class Shop extends Former { ${form === null ? '' : `static form = nextForm(Former.form, { ${form} })`} }`
    const sources = {
      'shop.ts': version === 1 ? FIRST : next,
      'future.ts': simulation('./shop.ts'),
      'past.ts': simulation(`../v${former}/shop.ts`),
      'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'a shop', ${fields}
  classes: { Shop: { object: './shop.ts', ${version === 1 ? '' : "future: './future.ts', past: './past.ts'"} } } })`
    }
    mkdirSync(source, { recursive: true })
    for (const [name, text] of Object.entries(sources)) writeFileSync(join(source, name), text)
    if (frozen !== undefined) {
      await install(join(frozen, `v${version}.upgrade`))
      return []
    }
    const [packed] = await packVersions(directory, [source], files)
    await install(packed!.file)
    return packed!.warnings.filter((one) => one.includes('form '))
  }
  async function install(file: string): Promise<void> {
    files.push(file)
    if (files.length === 1) node = await PackedNode.start(directory, 'Shop', files)
    else await node.learn(file).then(() => node.upgrade())
  }
  const undo = async () => await install(await rollbackOf(files.at(-1)!))

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'replicated-forms-'))
    files = []
    frozen = undefined
  })
  async function begin(): Promise<void> {
    await release(0, null)
    await release(1, zoned(100))
    await node.call(2, 'put', 'a', { price: 200, zone: 'box' })
  }
  afterEach(async () => {
    await node.close()
    removeDirectory(directory)
  })

  for (const forms of [1, 2])
    it(`E10: a hand-written rollback to a class with ${forms} forms can be packed, and callers of the undone version keep their fields`, async () => {
      await release(0, null)
      if (forms === 2) await release(1, 'from: (euros) => euros, to: (euros) => euros')
      const version = forms + 1
      const undo = join(directory, `v${version}/undo`)
      const simulation = (module: string) =>
        `import { simulationOf } from 'upstart-peer/replicated'\nimport Shop from '${module}'\nexport default simulationOf(Shop)`
      const sources = {
        'shop.ts': `export { default } from '../../v${forms}/shop.ts'`,
        'future.ts': simulation('./shop.ts'),
        'past.ts': simulation('../shop.ts'),
        'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version + 1}, description: 'back', replaces: [${version}],
  classes: { Shop: { object: './shop.ts', future: './future.ts', past: './past.ts', ways: { ${forms}: null } } } })`
      }
      mkdirSync(undo, { recursive: true })
      for (const [name, text] of Object.entries(sources)) writeFileSync(join(undo, name), text)
      await release(forms, zoned(100))
      await node.call(version, 'put', 'a', { price: 200, zone: 'box' })
      await install(await rollbackOf(files.at(-1)!))
      assert.deepEqual(await node.call(version, 'get', 'a'), { price: 200, zone: 'box' })
      assert.equal(await node.call(version + 1, 'get', 'a'), 2)
    })

  it('E10: a different form after a rollback ignores the values of the undone form, and callers of the undone form keep them', async () => {
    await begin()
    await undo()
    assert.equal((await release(1, zoned(1000))).length, 1)
    assert.deepEqual(await node.call(4, 'get', 'a'), { price: 2000, zone: 'hall' })
    await node.call(4, 'put', 'a', { price: 3000, zone: 'stalls' })
    assert.deepEqual(await node.call(2, 'get', 'a'), { price: 300, zone: 'box' })
    await node.call(2, 'put', 'a', { price: 400, zone: 'box' })
    assert.deepEqual(await node.call(4, 'get', 'a'), { price: 4000, zone: 'stalls' })
    assert.deepEqual([await node.call(1, 'get', 'a'), await node.call(3, 'get', 'a')], [4, 4])
  })

  it('E10: every version can read values that an earlier release stored in three forms', async () => {
    frozen = packedBy('0.1.0-a511d902', 'replicated-forms', directory)
    await begin()
    await release(2, 'from: (order, last) => ({ order, note: last?.note ?? null }), to: ({ order }) => order')
    const noted = { order: { price: 500, zone: 'stalls' }, note: 'late' }
    await node.call(3, 'put', 'b', noted)
    frozen = undefined
    assert.deepEqual(await release(3, 'from: (noted) => [noted], to: ([noted]) => noted'), [])
    assert.deepEqual(await node.call(4, 'get', 'a'), [{ order: { price: 200, zone: 'box' }, note: null }])
    assert.deepEqual(await node.call(4, 'get', 'b'), [noted])
    assert.equal(await node.call(1, 'get', 'b'), 5)
    await node.call(1, 'put', 'b', 6)
    assert.deepEqual(await node.call(4, 'get', 'b'), [{ ...noted, order: { price: 600, zone: 'stalls' } }])
  })

  it('E10: a reintroduced version gets its fields back, and so do the versions after it', async () => {
    await begin()
    await undo()
    await node.call(3, 'put', 'a', 3)
    assert.deepEqual(await release(1, zoned(100), 'again: 2,'), [])
    assert.deepEqual(await release(4, null), [])
    assert.deepEqual(await release(5, 'from: (order) => ({ order }), to: ({ order }) => order'), [])
    assert.deepEqual(await node.call(6, 'get', 'a'), { order: { price: 300, zone: 'box' } })
    await node.call(6, 'put', 'a', { order: { price: 500, zone: 'stalls' } })
    for (const version of [1, 3]) assert.equal(await node.call(version, 'get', 'a'), 5)
    for (const version of [2, 4, 5])
      assert.deepEqual(await node.call(version, 'get', 'a'), { price: 500, zone: 'stalls' })
  })
})
