/** SPEC U14: forms combined with rollbacks, corrections and hand-written parts. */

import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { writeSources } from '../../authoring/pack/sets.ts'
import { previousRuntimes } from './packed-histories.ts'
import { PackedNode, type Runtimes } from './packed-node.ts'
import { packVersions, rollbackOf } from './packed-versions.ts'

const IMPORTS = `import { futureOf, nextForm, transformOf, withOlderAdapters } from 'upstart-peer/forms'
import { MarkedEntries, StoredEntries } from '${import.meta.dirname}/stored-entries.ts'
import { futureAdapter, pastAdapter } from '${import.meta.dirname}/moved-keys.ts'
`
const PLAIN = 'export default class Shop extends StoredEntries {}'
const inCents = (factor: number) => `import Former from '../v1/shop.ts'
export default class Shop extends MarkedEntries {
  static form = nextForm(Former, { 'order/': {
    from: ({ price }, last) => ({ cents: price * ${factor}, zone: last?.zone ?? 'hall' }),
    to: ({ cents }) => ({ price: cents / ${factor} }) } })
}`
const mapping = (value: string) =>
  `export default ({ old, new: next }) => { for (const [key, value] of old.state.entries()) next.state.put(key, ${value}) }`
const STORING = `import Shop from './shop.ts'
export default class extends futureOf(Shop) {
  mark(text) { const store = this.context.state; store.put('~mark', text) }
}`

describe('sequences of forms', function () {
  this.timeout(300_000)
  let directory: string
  let count = 0
  let first: string
  let second: string[]

  /** Packs the next version, and returns all upgrade files including the new one. */
  async function next(files: readonly string[], sources: Record<string, string>, fields = '', again = '') {
    const version = files.length + 1
    const place = join(directory, version === 1 ? 'v1' : `sources${++count}`)
    await writeSources(place, {
      ...Object.fromEntries(Object.entries(sources).map(([name, text]) => [name, IMPORTS + text])),
      'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, ${again} description: 'shop', classes: { Shop: { object: './shop.ts', ${fields} } } })`
    })
    const [packed] = await packVersions(place, [place], files)
    return [...files, packed!.file]
  }
  const undone = async (files: readonly string[]) => [...files, await rollbackOf(files.at(-1)!)]
  async function withNode(files: readonly string[], use: (node: PackedNode) => Promise<void>, runtimes?: Runtimes) {
    const node = await PackedNode.start(join(directory, `node${++count}`), 'Shop', files, runtimes)
    await use(node).finally(() => node.close())
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-succession-'))
    first = (await next([], { 'shop.ts': PLAIN }))[0]!
    second = await next([first], { 'shop.ts': inCents(10) })
  })
  after(() => rm(directory, { recursive: true }))

  it('a corrected form converts the entries again, and keeps the data that only its version can represent', async () => {
    const files = await next(await undone(second), { 'shop.ts': inCents(100) }, '', 'again: 2,')
    for (const isRetired of [false, true])
      await withNode(files, async (node) => {
        await node.call(1, 'put', 'order/a', { price: 1 })
        await node.upgrade()
        await node.call(2, 'put', 'order/a', { cents: 10, zone: 'box' })
        await node.call(2, 'put', 'order/b', { cents: 10, zone: 'stall' })
        await node.upgrade()
        if (isRetired) await node.retire(2)
        await node.call(3, 'put', 'order/b', { price: 2 })
        await node.call(4, 'put', 'order/c', { cents: 300, zone: 'roof' })
        for (const step of ['restart', 'upgrade'] as const) {
          await node[step]()
          assert.deepEqual(await node.call(4, 'all'), [
            ['order/a', { cents: 100, zone: 'box' }],
            ['order/b', { cents: 200, zone: 'stall' }],
            ['order/c', { cents: 300, zone: 'roof' }]
          ])
        }
      })
  })

  it('V18 a hand-written reverse migration restores the fields that only the older version has', async () => {
    const sources = {
      'shop.ts': inCents(100),
      'transform.ts': mapping("{ cents: value.price * 100, zone: 'hall' }"),
      'undo/transform.ts': mapping('{ price: value.cents / 100 }')
    }
    await withNode(await undone(await next([first], sources, "transform: './transform.ts'")), async (node) => {
      await node.call(1, 'put', 'order/a', { price: 1, fax: '123' })
      await node.upgrade()
      await node.upgrade()
      assert.deepEqual(await node.call(3, 'get', 'order/a'), { price: 1, fax: '123' })
    })
  })

  it('values also survive if both migrations are written by hand', async () => {
    const sources = {
      'shop.ts': inCents(100),
      'transform.ts': mapping("{ cents: value.price * 100, zone: 'hall' }"),
      'undo/transform.ts': mapping('{ price: value.cents / 100 }')
    }
    const fields = "transform: './transform.ts'"
    const files = await next(await undone(await next([first], sources, fields)), sources, fields, 'again: 2,')
    await withNode(files, async (node) => {
      await node.upgrade()
      await node.call(2, 'put', 'order/a', { cents: 100, zone: 'box' })
      for (const version of [3, 4]) {
        await node.upgrade()
        await node.call(1, 'put', 'order/a', { price: version })
        assert.deepEqual(await node.call(2, 'get', 'order/a'), { cents: 100 * version, zone: 'box' })
      }
    })
  })

  it('a derived migration fails only if the future adapter has stored something', async () => {
    const files = await next([first], { 'shop.ts': inCents(100), 'future.ts': STORING }, "future: './future.ts'")
    await withNode(files, async (node) => {
      await node.call(2, 'put', 'order/a', { cents: 100, zone: 'box' })
      await node.upgrade()
    })
    await withNode(await undone(files), async (node) => {
      await node.call(2, 'mark', 'red')
      await assert.rejects(node.upgrade(3), { name: 'UnreadState' })
    })
  })

  it('U14 peers that skip a version run its migration to keep what its future adapter has stored', async () => {
    const transform = `import Shop from './shop.ts'
export default (context) => {
  transformOf(Shop)(context)
  context.new.state.put('~mark', context.future?.state.get('~mark') ?? null)
}`
    const sources = { 'shop.ts': inCents(100), 'future.ts': STORING, 'transform.ts': transform }
    const files = await undone(await next([first], sources, "future: './future.ts', transform: './transform.ts'"))
    await withNode(files, async (node) => {
      await node.call(2, 'mark', 'red')
      await node.call(2, 'put', 'order/a', { cents: 100, zone: 'box' })
      await node.upgrade(3)
      assert.equal(await node.call(2, 'marked'), 'red')
      assert.deepEqual(await node.call(2, 'all'), [['order/a', { cents: 100, zone: 'box' }]])
      assert.deepEqual(await node.call(1, 'all'), [['order/a', { price: 1 }]])
    })
  })

  it('U14 peers of this and of the previous release keep the data of a skipped future adapter even without a form', async () => {
    const sources = {
      'shop.ts': 'export default class Shop extends MarkedEntries {}',
      'future.ts': 'export default futureAdapter([])'
    }
    const files = await undone(await next([first], sources, "future: './future.ts', past: 'subtype'"))
    for (const runtimes of [undefined, await previousRuntimes(directory)])
      await withNode(
        files,
        async (node) => {
          await node.call(2, 'mark', 'red')
          await node.call(1, 'put', 'a', 1)
          await node.upgrade(3)
          assert.deepEqual([await node.call(2, 'marked'), await node.call(3, 'get', 'a')], ['red', 1])
        },
        runtimes
      )
  })

  it('U14 the rollback of a subtype starts while a derived adapter is served', async () => {
    const sources = { 'shop.ts': 'export default class Shop extends MarkedEntries {}' }
    await withNode(await undone(await next(second, sources, "past: 'subtype'")), async (node) => {
      for (const version of [2, 3, 4]) {
        await node.upgrade()
        await node.call(1, 'put', 'order/a', { price: version })
        assert.deepEqual(await node.call(version, 'get', 'order/a'), { cents: 10 * version, zone: 'hall' })
      }
    })
  })

  it('a subtype with its own migration is rejected while older classes still read the entries', async () => {
    const sources = {
      'shop.ts': 'export default class Shop extends MarkedEntries {}',
      'transform.ts': mapping('value')
    }
    const refused = { name: 'Malformed', message: /withOlderAdapters\(Past, \{ 1: / }
    await assert.rejects(next(second, sources, "past: 'subtype', transform: './transform.ts'"), refused)
  })

  it('an adapter for an older version must implement all methods of that version', async () => {
    const past = 'export default withOlderAdapters(futureAdapter([]), { 1: class { get() {} } })'
    const sources = { 'shop.ts': 'export default class Shop extends MarkedEntries {}', 'past.ts': past }
    await assert.rejects(next(second, sources, "past: './past.ts'"), { name: 'Malformed', message: /lacks all, put/ })
  })
})
