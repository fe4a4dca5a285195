/** The rollback from version 2 of examples/sets, whose sets have colours, to version 1. It maps each path in `v2/undo` to its contents. */
export const ROLLBACK = {
  'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({
  version: 3,
  description: 'back to sets without colours',
  replaces: [2],
  classes: {
    ColorSet: {
      becomes: 'IntSet',
      object: './int-set.ts',
      transform: './transform.ts',
      ways: { 1: './from-1.ts' },
      future: './future-int-set.ts',
      past: './past-color-set.ts',
      spec: './spec.ts'
    }
  }
})
`,
  'int-set.ts': `export { default } from '../../v1/int-set.ts'\n`,
  'future-int-set.ts': `export { default } from '../past-int-set.ts'\n`,
  'past-color-set.ts': `export { default } from '../future-color-set.ts'\n`,
  'transform.ts': `import type { TransformContext } from 'upstart-peer'
export default function transform({ old, new: next, past }: TransformContext): void {
  for (const [key, value] of old.state.entries({ prefix: 'element/' })) {
    const [x, color] = value as [number, string]
    next.state.put(key, x)
    past.state.put(\`color/\${x}\`, color)
  }
}
`,
  'from-1.ts': `import type { TransformContext } from 'upstart-peer'
export default function transform({ old, new: next, skipped }: TransformContext): void {
  for (const [key, value] of old.state.entries()) next.state.put(key, value)
  for (const { future, past } of skipped)
    for (const [key, value] of future?.state.entries() ?? []) past.state.put(key, value)
}
`,
  'spec.ts': `import { defineSpec } from 'upstart-peer/spec'
import { added, ColorSet, IntSet, removed, without } from '../../models.ts'
export default defineSpec({
  old: ColorSet,
  new: IntSet,
  invariant: (colors, set) => set.length === Object.keys(colors).length && set.every((x) => x in colors),
  mapping: (colors) => Object.keys(colors).map(Number).sort((a, b) => a - b),
  shadows: {
    old: {
      insert: (colors, x) => (x in colors ? colors : { ...colors, [x]: 'blue' }),
      delete: (colors, x) => without(colors, x)
    },
    new: { insertColor: (set, x, _color) => added(set, x), delete: removed }
  }
})
`
}
