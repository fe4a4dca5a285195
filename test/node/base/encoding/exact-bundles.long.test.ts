/** SPEC H16: code that this release packs may store only what comes back exactly. Code of earlier releases works as before. */

import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { logChangedValues } from '../../../../node/base/encoding/value-codec.ts'
import { CHANGED_VALUE } from '../../../../src/versions/exact-values.ts'
import { allAt, frozenKeys, LiveFleet, until } from '../../../harness/fleet.ts'
import { PREVIOUS, packedBy, releasesBefore } from '../../../harness/frozen-release.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { previousRuntimes } from '../../library/forms/packed-histories.ts'
import { PackedNode } from '../../library/forms/packed-node.ts'
import { packVersions, rollbackOf } from '../../library/forms/packed-versions.ts'

const upgradeOf = (version: number, fields = '') => `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'a shop', classes: { Shop: { object: './shop.ts', ${fields} } } })`

const FIRST = `class Order { name = 'pot' }
export default class Shop {
  static methods = { instance: 'mutator', half: 'mutator', get: 'observer' } as const
  context: any
  constructor(context: any) { this.context = context }
  instance(): void { this.context.state.put('order/1', new Order()) }
  half(): void { this.context.state.put('order/2', { name: 'hi 😀'.slice(0, 4) }) }
  get(key: string): unknown { return this.context.state.get(key) ?? null }
}`

/** What the releases before 0.2.0 have packed from `FIRST`. */
const FROZEN = 'inexact-values/v1.upgrade'

const SECOND = `import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/shop.ts'
export default class Shop extends Former {
  static form = nextForm(Former, { 'order/': { from: ({ name }: any) => ({ name, paid: false }), to: ({ name }: any) => ({ name }) } })
}`

async function assertRefuses(node: PackedNode, version: number): Promise<void> {
  for (const method of ['instance', 'half'])
    await assert.rejects(node.call(version, method), { name: 'ApplicationError', message: /Malformed/ })
}

async function assertAccepts(node: PackedNode, version: number): Promise<void> {
  for (const method of ['instance', 'half']) await node.call(version, method)
  assert.deepEqual(await node.call(version, 'get', 'order/1'), { name: 'pot' })
}

describe('values that the store would change', function () {
  this.timeout(120_000)
  let directory: string
  let sources: string[]
  let files: string[]
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-exact-'))
    sources = [
      await writeSources(join(directory, 'v1'), { 'upgrade.ts': upgradeOf(1), 'shop.ts': FIRST }),
      await writeSources(join(directory, 'v2'), { 'upgrade.ts': upgradeOf(2), 'shop.ts': SECOND })
    ]
    files = (await packVersions(directory, sources)).map(({ file }) => file)
    files.push(await rollbackOf(files[1]!))
  })
  afterEach(() => logChangedValues(undefined))
  after(() => rm(directory, { recursive: true }))

  for (const release of [undefined, PREVIOUS])
    it(`H16: a new bundle refuses them at every version, on a peer of ${release ?? 'this release'}`, async () => {
      const runtimes = release === undefined ? undefined : await previousRuntimes(directory)
      const node = await PackedNode.start(join(directory, `new-on-${release}`), 'Shop', files, runtimes)
      for (const current of [1, 2, 3]) {
        if (current > 1) await node.upgrade()
        for (const version of [1, 2]) await assertRefuses(node, version)
        assert.equal(await node.call(current, 'get', 'order/1'), null)
      }
      await node.close()
    })

  for (const release of releasesBefore('0.2.0-b996f7db'))
    it(`H16: code that ${release} packed stores them with a warning, also as an adapter and after a rollback`, async () => {
      const work = await writeSources(join(directory, `old-${release}`), { 'empty.txt': '' })
      const first = packedBy(release, FROZEN, work)
      const [second] = await packVersions(work, [sources[1]!], [first])
      const node = await PackedNode.start(work, 'Shop', [first, second!.file, await rollbackOf(second!.file)])
      const warned: unknown[] = []
      logChangedValues((_, { key }) => warned.push(key))
      await assertAccepts(node, 1)
      await assertAccepts(node, 1)
      assert.deepEqual(warned, ['order/1', 'order/2'])
      await node.upgrade()
      await assertAccepts(node, 1)
      await assertRefuses(node, 2)
      await node.upgrade()
      for (const version of [1, 3]) await assertAccepts(node, version)
      await node.close()
    })

  describe('on a real peer', () => {
    const fleet = LiveFleet.ofSuite(frozenKeys())

    it('H16: a peer logs one warning for such values of an earlier bundle', async () => {
      const out = packedBy('0.1.0-a511d902', FROZEN, fleet.directory)
      const { stderr } = await fleet.spawn('p0')
      const client = await fleet.client()
      await client.injectUpgrade(out)
      await until('it serves', async () => allAt(await client.status(), 'Shop', 1, 1))
      for (const method of ['instance', 'instance', 'half'])
        await client.call({ class: 'Shop', version: 1, method, args: [] })
      const warnings = () => stderr.filter((line) => line.includes(CHANGED_VALUE)).map((line) => JSON.parse(line))
      await until('the second kind is logged', () => warnings().some(({ fields }) => fields.key === 'order/2'))
      assert.deepEqual(
        warnings().map(({ level }) => level),
        [40, 40]
      )
    })
  })

  it('H16: a hand-written migration fails for them', async () => {
    const work = await writeSources(join(directory, 'by-hand'), {
      'upgrade.ts': upgradeOf(2, "transform: './transform.ts', past: 'subtype'"),
      'shop.ts': FIRST,
      'transform.ts': "export default (context: any) => context.new.state.put('site', new URL('http://localhost/'))"
    })
    const [second] = await packVersions(work, [work], [files[0]!])
    const node = await PackedNode.start(join(work, 'node'), 'Shop', [files[0]!, second!.file])
    await assert.rejects(node.upgrade(), /an instance of URL/)
    await node.close()
  })
})
