/** The reference page of recipes claims to list every field. This test compares its tables with the schemas. */
import assert from 'node:assert/strict'
import { z } from 'zod'
import type { ReplacingServer } from '../../src/upgrade/define.ts'
import { HOOKS, serverProgramSchema } from '../../src/upgrade/server-recipe.ts'
import { unitProgramSchema } from '../../src/upgrade/unit-recipe.ts'
import { readPage } from './pages.ts'

/** Returns the fields in the first column of the table under a heading. `stop.signal` counts as `stop`. */
function listedUnder(title: string): string[] {
  const sections = readPage('docs/reference/server-recipes.md').split(/^#+ /m)
  const section = sections.find((text) => text.startsWith(`${title}\n`)) ?? ''
  return [...new Set([...section.matchAll(/^\| `(\w+)[`.]/gm)].map(([, name]) => name!))].sort()
}

/** Returns the fields that a schema accepts. Some fields exist only to be refused with a helpful message. */
const fieldsOf = ({ shape }: z.ZodObject): string[] =>
  Object.keys(shape).filter(
    (name) => !(shape[name] instanceof z.ZodOptional && shape[name].unwrap() instanceof z.ZodNever)
  )

describe('the reference page of recipes', () => {
  for (const [title, schema] of [
    ['For a server under its own unit', unitProgramSchema],
    ['For a server that the peer runs', serverProgramSchema]
  ] as const)
    it(`lists exactly the fields "${title.toLowerCase()}"`, () => {
      const listed = ['For every server', title, 'Hooks'].flatMap(listedUnder)
      assert.deepEqual(listed.sort(), fieldsOf(schema).sort())
    })

  it('lists the hooks in their own table', () => {
    assert.deepEqual(listedUnder('Hooks'), HOOKS.toSorted())
  })

  it('lists the fields next to the recipe', () => {
    // The type checker rejects this record when the interface gains or loses a field.
    const fields: Record<Exclude<keyof ReplacingServer, 'server'>, true> = {
      becomes: true,
      hosts: true,
      needs: true,
      new: true,
      schedule: true,
      transform: true,
      undo: true,
      ways: true
    }
    assert.deepEqual(listedUnder('Next to the recipe'), Object.keys(fields).sort())
  })
})
