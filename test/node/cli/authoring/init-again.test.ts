/** Tests the sources that `init --again` generates for a corrected version. */
import assert from 'node:assert/strict'
import { mkdtemp, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beginAgain } from '../../../../node/cli/authoring/init-again.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { PackedNode } from '../../library/forms/packed-node.ts'
import { packVersions, rollbackOf } from '../../library/forms/packed-versions.ts'

describe('init --again', function () {
  this.timeout(60_000)

  it('writes a single "again" field, even if the copied version was itself a correction', async () => {
    const service = await mkdtemp(join(tmpdir(), 'upstart-again-'))
    const upgrade = (version: number, replaces: string[] = []) =>
      ({ hash: `h${version}`, content: { version, replaces, classes: [{ from: 'Hall', to: 'Hall' }] } }) as never
    const upgrades = [upgrade(1), upgrade(2), upgrade(3, ['h2']), upgrade(4), upgrade(5, ['h4'])]
    await writeSources(join(service, 'v2'), {
      'upgrade.ts': `export default defineUpgrade({\n  version: 2,\n  description: 'zones', standIn: './a.ts',\n  classes: {}\n})\n`
    })
    const begun = async (again: number, count: number) => {
      const { directory, notes } = await beginAgain(service, upgrades.slice(0, count), again)
      assert.deepEqual(notes, [])
      return await readFile(join(directory, 'upgrade.ts'), 'utf8')
    }
    const textOf = (version: number, again: number) =>
      `export default defineUpgrade({\n  version: ${version},\n  again: ${again},\n  description: 'zones, corrected', standIn: './a.ts',\n  classes: {}\n})\n`
    try {
      assert.equal(await begun(2, 3), textOf(4, 2))
      assert.equal(await begun(4, 5), textOf(6, 4))
    } finally {
      removeDirectory(service)
    }
  })

  it('callers of a restored version reach its code directly, even with hand-written adapters', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-detour-'))
    const versions = [
      await writeSources(join(directory, 'v1'), LABELS),
      await writeSources(join(directory, 'v2'), colors(2))
    ]
    try {
      const files = (await packVersions(directory, versions)).map(({ file }) => file)
      files.push(await rollbackOf(files[1]!))
      const node = await PackedNode.start(join(directory, 'node'), 'Labels', files.slice(0, 2))
      await node.call(1, 'label', 'a', 'mine')
      await node.upgrade(2)
      await node.call(2, 'color', 'a', 'red')
      assert.deepEqual([await node.call(1, 'labelOf', 'a'), await node.call(2, 'colorOf', 'a')], ['?', 'red'])

      await node.learn(files[2]!)
      await node.upgrade(3)
      await node.call(1, 'label', 'a', 'mine')
      assert.deepEqual([await node.call(1, 'labelOf', 'a'), await node.call(2, 'colorOf', 'a')], ['mine', '?'])

      const source = await writeSources(join(directory, 'v4'), colors(4, 'again: 2,'))
      const [packed] = await packVersions(directory, [source], files)
      assert.doesNotMatch(packed!.warnings.join('\n'), /still translated/)
      await node.learn(packed!.file)
      await node.upgrade(4)
      await node.call(2, 'color', 'a', 'green')
      const seen = [
        await node.call(1, 'labelOf', 'a'),
        await node.call(2, 'colorOf', 'a'),
        await node.call(4, 'colorOf', 'a')
      ]
      assert.deepEqual(seen, ['?', 'green', 'green'])

      await node.learn(await rollbackOf(packed!.file))
      await node.upgrade(5)
      await node.call(3, 'label', 'a', 'yours')
      assert.deepEqual([await node.call(1, 'labelOf', 'a'), await node.call(5, 'labelOf', 'a')], ['yours', 'yours'])
      await node.close()
    } finally {
      removeDirectory(directory)
    }
  })

  it('an adapter with interceptors keeps serving its callers, and `pack` reports that', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-detour-'))
    const intercepting = (version: number, more?: string) => {
      const { 'future.ts': future, ...others } = colors(version, more)
      const past = others['past.ts']!.replace('  static methods', '  effects() { return [] }\n  static methods')
      const changed = future!.replace(
        '  static methods',
        "  static intercepts = ['label']\n  intercept() { return [] }\n  static methods"
      )
      return writeSources(join(directory, `v${version}`), { ...others, 'future.ts': changed, 'past.ts': past })
    }
    try {
      const sources = [await writeSources(join(directory, 'v1'), LABELS), await intercepting(2)]
      const files = (await packVersions(directory, sources)).map(({ file }) => file)
      files.push(await rollbackOf(files[1]!))
      const [packed] = await packVersions(directory, [await intercepting(4, 'again: 2,')], files)
      assert.match(packed!.warnings.join('\n'), /Labels: .* version 2 .* still translated .* version 4/)
    } finally {
      removeDirectory(directory)
    }
  })
})

/** Neither version can express what the other one stores. */
const codeOf = (change: string, look: string): string => `export default class Labels {
  static methods = { ${change}: 'mutator', ${look}: 'observer' } as const
  context: any
  constructor(context: any) { this.context = context }
  ${change}(name: string, value: string): void { this.context.state.put(name, value) }
  ${look}(name: string): string | null { return this.context.state.get(name) ?? null }
}
`
/** Serves callers of one version on the other. */
const simulationOf = (change: string, look: string, below: string): string => `export default class Simulated {
  static methods = { ${change}: 'mutator', ${look}: 'observer' } as const
  context: any
  constructor(context: any) { this.context = context }
  async ${change}(name: string): Promise<void> { await this.context.delegate.${below}(name, '?') }
  ${look}(): string { return '?' }
}
`
const CONVERSION = `export default function transform({ old, new: next }: any): void {
  for (const [name] of old.state.entries()) next.state.put(name, '?')
}
`
const LABELS = {
  'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'labels', classes: { Labels: { object: './labels.ts' } } })
`,
  'labels.ts': codeOf('label', 'labelOf')
}
const colors = (version: number, more = ''): Record<string, string> => ({
  'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, ${more} description: 'colours', classes: { Labels: {
  object: './colors.ts', transform: './transform.ts', future: './future.ts', past: './past.ts'
} } })
`,
  'colors.ts': codeOf('color', 'colorOf'),
  'future.ts': simulationOf('color', 'colorOf', 'label'),
  'past.ts': simulationOf('label', 'labelOf', 'color'),
  'transform.ts': CONVERSION,
  'undo/transform.ts': CONVERSION
})
