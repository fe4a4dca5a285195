/** Tests which code the clients of a faulty version run after its correction, and after the versions that follow (SPEC V16). */
import assert from 'node:assert/strict'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readParents } from '../../../../../node/authoring/pack/parent-files.ts'
import { packWithRollback } from '../../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { firstReplicated, replicatedClasses } from '../../../../../node/authoring/scaffold/replicated-scaffold.ts'
import { type Sources, upgradeFile } from '../../../../../node/authoring/scaffold/scaffold.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { FAR, testFleet } from '../../../../src/upgrade/fleet.ts'
import { PackedNode } from '../../../library/forms/packed-node.ts'
import { rollbackOf } from '../../../library/forms/packed-versions.ts'
import { writeSources } from '../sets.ts'

const { fleet } = testFleet().trust

/** A class whose method `code` says which code has run. */
const stock = (code: string, members = ''): string => `export default class Stock {
  static methods = { put: 'mutator', get: 'observer', code: 'observer' } as const
  context: any
  constructor(context: any) { this.context = context }
  put(price: object): void { this.context.state.put('price/tea', price) }
  get(): object { return this.context.state.get('price/tea') }
  code(): string { return '${code}' }
  ${members}
}`

const inCents = (code: string): string => `import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/stock.ts'
${stock(
  code,
  `static form = nextForm(Former, { 'price/': {
    from: ({ euros }: any, last: any) => ({ cents: euros * 100, unit: last?.unit ?? 'cup' }),
    to: ({ cents }: any) => ({ euros: cents / 100 }) } })
  valid(_key: string, { cents }: any): boolean { return cents >= 0 }`
)}`

const bugFix = (code: string, base: number): string => `import { nextForm } from 'upstart-peer/forms'
import Former from '../v${base}/stock.ts'
export default class Stock extends Former {
  static form = nextForm(Former, {})
  static servesOldClients = true
  code(): string { return '${code}' }
}`

const adapter = (members = ''): string => `import { adapterOf } from 'upstart-peer'
import Stock from './stock.ts'
export default class extends adapterOf(Stock, { forwards: ${members === '' ? "['put', 'get', 'code']" : "['put', 'get']"} }) { ${members} }`

const till = (version: number): string => `import { nextForm } from 'upstart-peer/forms'
${version === 1 ? '' : "import Former from '../v1/till.ts'"}
export default class Till {
  ${version === 1 ? '' : 'static form = nextForm(Former, {})'}
  static methods = { ask: { kind: 'observer', concurrent: true } } as const
  static calls = { Stock: ${version} }
  context: any
  constructor(context: any) { this.context = context }
  ask(): Promise<number> { return this.context.object('Stock').code() }
}`

describe('the clients of a corrected version', function () {
  this.timeout(300_000)
  let service: string
  let files: string[]
  let nodes: PackedNode[]
  beforeEach(async () => {
    service = await mkdtemp(join(tmpdir(), 'upstart-corrections-'))
    files = []
    nodes = []
  })
  afterEach(async () => {
    for (const node of nodes) await node.close()
    removeDirectory(service)
  })

  /** Packs the next version, and returns what `pack` says about old clients. */
  async function pack(sources: Sources, { again = 0, fields = '' } = {}): Promise<string> {
    const version = files.length + 1
    const others = 'till.ts' in sources ? "Till: { object: './till.ts' }" : ''
    const upgrade = `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, ${again === 0 ? '' : `again: ${again},`} description: 'shop',
  classes: { Stock: { object: './stock.ts', ${fields} }, ${others} } })`
    const source = await writeSources(join(service, `v${version}`), { 'upgrade.ts': upgrade, ...sources })
    const init = { source, fleet, parents: await readParents(files), files: [...files], expiresMs: FAR }
    const { oldClients, path } = await packWithRollback({ ...init, out: `${source}.upgrade` })
    files.push(path)
    return oldClients.join()
  }
  const undo = async () => files.push(await rollbackOf(files.at(-1)!))
  async function start(object = 'Stock'): Promise<PackedNode> {
    nodes.push(await PackedNode.start(join(service, `node${nodes.length}`), object, files))
    return nodes.at(-1)!
  }
  /** Upgrades a node, and returns the code that the clients of each version up to the new one run. */
  async function upgrade(node: PackedNode, to: number): Promise<string> {
    await node.upgrade(to)
    const codes: string[] = []
    for (let version = 1; version <= to; version++) codes.push(await node.call(version, 'code'))
    return codes.join(' ')
  }

  it('V16: run each correction of a class with a form, and the bug fixes and subtypes that follow', async () => {
    await pack({ 'stock.ts': stock('old') })
    await pack({ 'stock.ts': inCents('bug') })
    await undo()
    assert.match(await pack({ 'stock.ts': inCents('fix') }, { again: 2 }), /^the clients of versions 1, 3 of Stock/)
    await undo()
    assert.match(await pack({ 'stock.ts': inCents('next') }, { again: 4 }), /^the clients of versions 1, 3, 5 of Stock/)
    assert.match(await pack({ 'stock.ts': bugFix('sub', 6) }, { fields: "past: 'subtype'" }), /versions 1, 3, 5 of/)
    assert.match(await pack({ 'stock.ts': bugFix('last', 7) }), /versions 1, 3, 5 of/)
    await undo()
    const node = await start()
    await node.call(2, 'put', { cents: 100, unit: 'pot' })
    for (const [to, codes] of [
      [2, 'old bug'],
      [3, 'old bug old'],
      [4, 'old fix old fix'],
      [5, 'old fix old fix old'],
      [6, 'old next old next old next'],
      [7, 'old sub old sub old sub sub'],
      [8, 'old last old last old last last last'],
      [9, 'old sub old sub old sub sub sub sub']
    ] as const) {
      assert.equal(await upgrade(node, to), codes)
      await node.call(1, 'put', { euros: to })
      assert.deepEqual(await node.call(2, 'get'), { cents: 100 * to, unit: 'pot' })
      if (to !== 3 && to !== 5) await assert.rejects(node.call(1, 'put', { euros: -1 }), { name: 'Disallowed' })
    }

    // This peer has served version 2 through its future adapter, and has never installed it.
    const skipping = await start()
    await skipping.call(2, 'put', { cents: 100, unit: 'pot' })
    await skipping.upgrade(3)
    assert.equal(await upgrade(skipping, 4), 'old fix old fix')
    await skipping.retire(1)
    await skipping.restart()
    assert.deepEqual(
      [await skipping.call(2, 'code'), await skipping.call(2, 'get')],
      ['fix', { cents: 100, unit: 'pot' }]
    )
  })

  it('V16: run a correction that was shipped without a rollback', async () => {
    await pack({ 'stock.ts': stock('old') })
    await pack({ 'stock.ts': inCents('bug') })
    assert.match(await pack({ 'stock.ts': bugFix('fix', 2) }), /^the clients of version 1 of Stock/)
    const node = await start()
    await node.upgrade(2)
    assert.equal(await upgrade(node, 3), 'old fix fix')
  })

  it('run the correction of a class with hand-written adapters, also after further versions', async () => {
    const fields = "past: './past.ts', future: './future.ts'"
    const written = (code: string): Sources => ({
      'stock.ts': stock(code),
      'past.ts': adapter(),
      'future.ts': adapter(`code(): string { return 'future-${code}' }`)
    })
    await pack({ 'stock.ts': stock('old') })
    await pack(written('bug'), { fields })
    await undo()
    await pack(written('fix'), { again: 2, fields })
    await pack({ 'stock.ts': stock('sub') }, { fields: "past: 'subtype'" })
    await pack(written('last'), { fields })
    const node = await start()
    await node.upgrade(2)
    assert.equal(await upgrade(node, 3), 'old future-bug old')
    assert.equal(await upgrade(node, 4), 'fix fix fix fix')
    assert.equal(await upgrade(node, 5), 'sub sub sub sub sub')
    assert.equal(await upgrade(node, 6), 'last last last last last last')
  })

  it('V16: run the correction of a replicated class, and its next bug fix', async () => {
    const next = (version: number, base: number, code: string, again = ''): Sources => {
      const running = { name: 'Stock', code: `../v${base}/stock.ts`, models: null, ways: [] }
      const generated = replicatedClasses(version, [{ ...running, interface: { methods: {}, calls: { Stock: 1 } } }])
      const methods = "{ ...Former.methods, code: 'observer' }"
      return {
        ...generated.sources,
        'upgrade.ts': upgradeFile(version, 'next', generated.classes).replace('description:', `${again} description:`),
        'stock.ts': generated.sources['stock.ts']!.replace('{ ...Former.methods }', methods).replace(
          /^}/m,
          `  code(): string { return '${code}' }\n}`
        )
      }
    }
    await pack(firstReplicated(['Stock']))
    await pack(next(2, 1, 'bug'))
    await undo()
    assert.equal(await pack(next(4, 1, 'fix', 'again: 2,')), '')
    await pack(next(5, 4, 'last'))
    const node = await start()
    for (const [to, code] of [
      [2, 'bug'],
      [3, 'bug'],
      [4, 'fix'],
      [5, 'last']
    ] as const) {
      await node.upgrade(to)
      await node.call(1, 'put', 'tea', `${to} euros`)
      assert.deepEqual([await node.call(2, 'code'), await node.call(2, 'get', 'tea')], [code, `${to} euros`])
    }
  })

  it('keep their own format if a subtype with a new form follows a rollback, and is rolled back too', async () => {
    const fields = "past: './past.ts', future: './future.ts'"
    await pack({ 'stock.ts': stock('old') })
    await pack({ 'stock.ts': stock('bug'), 'past.ts': adapter(), 'future.ts': adapter() }, { fields })
    await undo()
    await pack({ 'stock.ts': inCents('sub') }, { fields: "past: 'subtype'" })
    await undo()
    const node = await start()
    await node.call(1, 'put', { euros: 1 })
    for (const to of [2, 3, 4, 5]) await node.upgrade(to)
    assert.deepEqual(
      [await node.call(1, 'get'), await node.call(4, 'get')],
      [{ euros: 1 }, { cents: 100, unit: 'cup' }]
    )
  })

  it('R6: the adapter of a rollback calls the restored classes at the version of the rollback', async () => {
    await pack({ 'stock.ts': stock('old'), 'till.ts': till(1) })
    await pack({ 'stock.ts': inCents('bug'), 'till.ts': till(2) })
    for (const again of [2, 4]) {
      await undo()
      await pack({ 'stock.ts': inCents('fix'), 'till.ts': till(2) }, { again })
    }
    const node = await start('Till')
    for (const to of [2, 3, 4, 5, 6]) await node.upgrade(to)
    const called: number[] = []
    for (const version of [1, 2, 3, 4, 5, 6]) called.push(await node.call(version, 'ask'))
    assert.deepEqual(called, [5, 2, 5, 2, 5, 2])
  })
})
