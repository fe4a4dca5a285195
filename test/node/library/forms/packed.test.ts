/** SPEC U14, V15 to V18: the code that `pack` derives from forms, run with the peers' real storage and runtime. */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { rehearse } from '../../../../node/authoring/rehearse/rehearse.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { CENTS, CORRECTED, EUROS } from './box-office.ts'
import { PackedNode } from './packed-node.ts'
import { packVersions, rollbackOf } from './packed-versions.ts'

describe('packed forms', function () {
  this.timeout(120_000)
  let directory: string
  let count = 0
  let files: string[]

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-forms-'))
    const sources = []
    for (const [at, one] of [EUROS, CENTS].entries())
      sources.push(await writeSources(join(directory, `v${at + 1}`), one))
    const packed = await packVersions(directory, sources)
    assert.deepEqual(
      packed.flatMap(({ warnings }) => warnings),
      []
    )
    files = [...packed.map(({ file }) => file), await rollbackOf(packed[1]!.file)]
  })
  after(() => rm(directory, { recursive: true }))

  const withNode = async (use: (node: PackedNode) => Promise<void>) => {
    const node = await PackedNode.start(join(directory, `node${++count}`), 'BoxOffice', files.slice(0, 2))
    try {
      await use(node)
    } finally {
      await node.close()
    }
  }
  const THIRD = 0.1 + 0.2

  it('callers of both versions are served before and after the upgrade', () =>
    withNode(async (node) => {
      await node.call(1, 'put', 'order/a', { price: THIRD })
      await node.call(1, 'put', 'revenue/all', 1.5)
      assert.deepEqual(await node.call(2, 'get', 'order/a'), { price: 30, zone: 'hall' })
      await node.call(2, 'put', 'order/b', { price: 500, zone: 'box' })
      for (const step of ['restart', 'upgrade', 'restart'] as const) {
        await node[step]()
        assert.deepEqual(await node.call(1, 'all'), [
          ['order/a', { price: THIRD }],
          ['order/b', { price: 5 }],
          ['revenue/all', 1.5]
        ])
        assert.deepEqual(await node.call(2, 'all'), [
          ['order/a', { price: 30, zone: 'hall' }],
          ['order/b', { price: 500, zone: 'box' }],
          ['total/all', 150]
        ])
      }
    }))

  it('a rehearsal counts the entries of each rule, and fails if a round trip changes a value', () =>
    withNode(async (node) => {
      await node.call(1, 'put', 'order/a', { price: 0.301 })
      await node.call(1, 'put', 'order/b', { price: 5 })
      await node.call(1, 'put', 'other/a', 1)
      const [first, second] = files
      const init = { upgrade: second!, state: node.state, parents: [first!], sandbox: 'none', allowed: [] } as const
      const [result] = await rehearse(init)
      assert.equal(result!.ok, false)
      assert.equal(result!.rollback!.ok, true)
      const example = 'order/a: {"price":0.301} comes back as {"price":0.3}'
      const orders = { entries: 2, changed: 1, example }
      const rules = [
        { prefix: 'order/', ...orders },
        { prefix: 'revenue/', entries: 0, changed: 0 }
      ]
      assert.deepEqual(result!.converted, { ...orders, rules, unmatched: 1, copied: ['other/'], files: 0 })
      const [accepted] = await rehearse({ ...init, accepted: ['order/'] })
      assert.equal(accepted!.failure, null)
    }))

  it('a replacing version keeps what callers of the replaced version wrote', async () => {
    const source = await writeSources(join(directory, 'v3'), CORRECTED)
    const [third] = await packVersions(directory, [source], files.slice(0, 2))
    assert.deepEqual(third!.warnings, [])
    for (const ran of [false, true])
      await withNode(async (node) => {
        await node.call(1, 'put', 'order/a', { price: THIRD })
        await node.call(2, 'put', 'order/b', { price: 500, zone: 'box' })
        if (ran) await node.upgrade()
        await node.learn(third!.file)
        await node.upgrade(3)
        assert.deepEqual(await node.call(1, 'get', 'order/a'), { price: THIRD })
        for (const version of [2, 3])
          assert.deepEqual(await node.call(version, 'get', 'order/b'), { price: 500, zone: 'box' })
        await node.call(1, 'put', 'order/b', { price: 6 })
        assert.deepEqual(await node.call(3, 'get', 'order/b'), { price: 600, zone: 'box' })
      })
  })

  it('one method of a derived simulation object can be written by hand', async () => {
    const by = (role: string) => `import { ${role}Of } from 'upstart-peer/forms'
import BoxOffice from './box-office.ts'
export default class extends ${role}Of(BoxOffice) {
  async get(key: string) { return { ...(await super.get(key)), by: '${role}' } }
}
`
    const parts = { 'past.ts': by('past'), 'future.ts': by('future') }
    const named = "'./box-office.ts', past: './past.ts', future: './future.ts'"
    const upgrade = CENTS['upgrade.ts']!.replace("'./box-office.ts'", named)
    const source = await writeSources(join(directory, 'hand/v2'), { ...CENTS, ...parts, 'upgrade.ts': upgrade })
    await writeSources(join(directory, 'hand/v1'), EUROS)
    const [second] = await packVersions(join(directory, 'hand'), [source], files.slice(0, 1))
    assert.deepEqual(second!.warnings, [])
    const node = await PackedNode.start(join(directory, 'hand/node'), 'BoxOffice', [files[0]!, second!.file])
    await node.call(2, 'put', 'order/a', { price: 500, zone: 'box' })
    assert.deepEqual(await node.call(2, 'get', 'order/a'), { price: 500, zone: 'box', by: 'future' })
    assert.deepEqual(await node.call(1, 'get', 'order/a'), { price: 5 })
    await node.upgrade()
    assert.deepEqual(await node.call(1, 'get', 'order/a'), { price: 5, by: 'past' })
    await node.close()
  })

  for (const way of ['that ran the version', 'that skips the version'])
    it(`the rollback preserves the values of every version on a peer ${way}`, () =>
      withNode(async (node) => {
        await node.call(1, 'put', 'order/a', { price: THIRD })
        await node.call(2, 'put', 'order/b', { price: 500, zone: 'box' })
        if (way.includes('ran')) await node.upgrade()
        await node.learn(files[2]!)
        assert.deepEqual(await node.call(3, 'get', 'order/a'), { price: THIRD })
        await node.upgrade(3)
        for (const version of [1, 3]) assert.deepEqual(await node.call(version, 'get', 'order/a'), { price: THIRD })
        assert.deepEqual(await node.call(2, 'get', 'order/b'), { price: 500, zone: 'box' })
        await node.call(1, 'put', 'order/c', { price: THIRD })
        assert.deepEqual(await node.call(3, 'get', 'order/c'), { price: THIRD })
      }))
})
