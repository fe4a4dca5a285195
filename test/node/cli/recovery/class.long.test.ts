/** SPEC L57: `upstart recover` on a real peer, for a class whose format changes. */
import assert from 'node:assert/strict'
import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { until } from '../../../harness/fleet.ts'
import { ReleaseFleet } from '../../../harness/release-fleet.ts'
import { inProcess } from '../in-process.ts'

const FIRST = `export default class Cart {
  static methods = { put: 'mutator', drop: 'mutator', all: 'observer' } as const
  readonly context: any
  constructor(context: any) { this.context = context }
  put(key: string, value: any): void { this.context.state.put(key, value) }
  drop(key: string): void { this.context.state.delete(key) }
  all(): any { return Object.fromEntries(this.context.state.entries()) }
}`
const IN_CENTS = `import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/cart.ts'
export default class Cart extends Former {
  static form = nextForm(Former, { 'item/': { was: 'order/',
    from: ({ euros, note }: any) => ({ cents: 100 * euros, note }),
    to: ({ cents, note }: any) => ({ euros: cents / 100, note }) } })
}`
const WRAPPING = `export default ({ old, new: next }: any) => {
  for (const [key, value] of old.state.entries()) next.state.put(key, { wrapped: value })
}`

describe('recover, for a class', function () {
  this.timeout(600_000)
  let fleet: ReleaseFleet

  const call = async (version: number, method: string, ...args: unknown[]) => {
    const { result } = await fleet.upstart([
      'call',
      'Cart',
      '--at',
      String(version),
      method,
      ...args.map((one) => JSON.stringify(one))
    ])
    return result
  }
  const recover = (flags: string[], codes = [0]) =>
    fleet.upstart(['recover', 'Cart', '--sign', 'me', ...flags], undefined, codes)

  async function release(
    version: number,
    files: Record<string, string>,
    fields = '',
    flags: string[] = []
  ): Promise<void> {
    const definition = `import { defineUpgrade, immediately } from 'upstart-peer'
      export default defineUpgrade({ version: ${version}, description: 'test',
        classes: { Cart: { object: './cart.ts', schedule: { when: immediately(), constraints: [] }, ${fields} } } })`
    mkdirSync(fleet.path(`v${version}`))
    for (const [name, text] of Object.entries({ ...files, 'upgrade.ts': definition }))
      writeFileSync(fleet.path(`v${version}/${name}`), text)
    const parents = Array.from({ length: version - 1 }, (_, at) => ['--parent', `v${at + 1}.upgrade`]).flat()
    const line = [
      'pack',
      `v${version}`,
      ...parents,
      ...flags,
      '--no-check',
      '--root',
      'root.json',
      '--sign',
      'me',
      '-o',
      `v${version}.upgrade`
    ]
    const packed = await inProcess(fleet.directory, line, 'upstart')
    assert.equal(packed.code, 0, packed.error)
    await fleet.upstart(['inject', `v${version}.upgrade`])
    await fleet.upstart(['wait', String(version), '--settle', '1s'])
    await until('one directory is left', () => globSync(fleet.path('first/objects/Cart/*')).length === 1, 120_000)
  }

  before(async () => {
    fleet = await ReleaseFleet.start()
    writeFileSync(fleet.path('package.json'), '{"type":"module"}')
    await release(1, { 'cart.ts': FIRST })
    for (const name of ['a', 'b', 'c']) await call(1, 'put', `order/${name}`, { euros: 2, note: name })
    await release(2, { 'cart.ts': IN_CENTS }, "rehearse: 'none'")
  })
  after(() => fleet.close())

  it('L57: passes the entries through the form, and callers of both versions see them', async () => {
    await call(2, 'put', 'item/a', { cents: 350, note: '' })
    await call(2, 'drop', 'item/b')
    await recover(['--from', '1', '--only', 'item/', '--yes'])
    assert.deepEqual(await call(2, 'all'), {
      'item/a': { cents: 350, note: 'a' },
      'item/b': { cents: 200, note: 'b' },
      'item/c': { cents: 200, note: 'c' }
    })
    assert.deepEqual((await call(1, 'all'))['order/a'], { euros: 3.5, note: 'a' })
  })

  it('L57: puts nothing back across a hand-written migration until the operator says what it does', async () => {
    await fleet.upstart(['retire', '1', '--sign', 'me', '--force'])
    const files = { 'cart.ts': FIRST, 'transform.ts': WRAPPING }
    await release(3, files, "transform: './transform.ts', past: 'subtype', rehearse: 'none'", ['--retired', '1'])
    await call(3, 'drop', 'item/c')
    const flags = ['--from', '1', '--only', 'item/c', '--yes']
    const { error } = await recover(flags, [1])
    assert.match(error.message, /version 3 is hand-written.*--migrations all.*--out DIRECTORY/)
    await recover([...flags, '--migrations', 'all'])
    assert.deepEqual((await call(3, 'all'))['item/c'], { wrapped: { cents: 200, note: 'c' } })
  })

  it('tells two states of one version apart by their names', async () => {
    const { error } = await recover(['--from', '2'], [1])
    assert.match(error.message, /several states of version 2 .* version-2-\S+, version-2-\S+/)
  })

  it('downloads the entries as lines of JSON', async () => {
    await recover(['--from', '1', '--out', 'earlier'])
    const [first] = readFileSync(fleet.path('earlier/entries.jsonl'), 'utf8').split('\n')
    assert.deepEqual(JSON.parse(first!), { key: 'order/a', value: { euros: 2, note: 'a' } })
  })

  it('L57: takes back what a migration has changed, but no edit under the faulty version', async () => {
    for (const name of ['a', 'b']) await call(3, 'put', `price/${name}`, 250)
    const transform = WRAPPING.replace('{ wrapped: value }', "key.startsWith('price/') ? 2 : value")
    const fields = "transform: './transform.ts', past: 'subtype', rehearse: 'none'"
    await release(4, { 'cart.ts': FIRST, 'transform.ts': transform }, fields, ['--retired', '1'])
    await call(4, 'put', 'price/b', 300)
    const { states } = await recover([])
    await recover(['--from', states[0].from, '--only', 'price/', '--damaged-by', '4', '--yes'])
    const entries = await call(4, 'all')
    assert.deepEqual([entries['price/a'], entries['price/b']], [250, 300])
  })
})
