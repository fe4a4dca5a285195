/** Reads the tested recipes in `examples/recipes`, from which `upstart init --manage` starts. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { type Document, parseDocument, type Scalar, type YAMLMap } from 'yaml'
import { z } from 'zod'
import { HOOKS, type HookName, type ServerCommand } from '../../../src/upgrade/server-recipe.ts'
import type { UnitProgram } from '../../../src/upgrade/unit-recipe.ts'
import { PACKAGE_DIRECTORY } from '../../base/startup/package.ts'

const DIRECTORY = join(PACKAGE_DIRECTORY, 'examples/recipes')

const fileSchema = z.strictObject({
  name: z.string(),
  unit: z.string(),
  library: z.string().optional(),
  port: z.int().optional(),
  note: z.string(),
  hooks: z.partialRecord(z.enum(HOOKS), z.union([z.string(), z.array(z.string())]))
})

export interface TestedRecipe {
  name: string
  /** The recipe fits only a server that has loaded this file. */
  library: string | undefined
  /** The port that the hooks connect to, unless they use a Unix socket. */
  port: number | undefined
  /** What the operator has to know about the recipe. */
  note: string
  hooks: Partial<Record<HookName, ServerCommand>>
  /** The lines that explain each hook. */
  comments: Record<string, string[]>
}

/** Returns the recipe that fits a unit. @param libraries the names of the shared objects that the unit's processes have loaded */
export const findRecipe = (unit: string, libraries: readonly string[] = []): TestedRecipe | undefined =>
  listRecipes(unit).find(({ library }) => library === undefined || libraries.includes(library))

/** Returns the hooks of the tested recipe that an existing recipe of a unit lacks, or undefined if there are none. */
export function findLackingHooks(existing: Pick<UnitProgram, 'unit' | HookName>): TestedRecipe | undefined {
  // Nobody has looked at the server's libraries, so only the hook shows that such a recipe fits.
  const recipe = listRecipes(existing.unit).find(
    ({ library, hooks }) => library === undefined || isDeepStrictEqual(hooks.ready, existing.ready)
  )
  // The tested `afterAbort` reverses only the tested `beforeStop`.
  const lacking = Object.entries(recipe?.hooks ?? {}).filter(
    ([name]) => existing[name as HookName] === undefined && (name !== 'afterAbort' || existing.beforeStop === undefined)
  )
  return lacking.length === 0 ? undefined : { ...recipe!, hooks: Object.fromEntries(lacking) }
}

export const describeLack = (service: string, { name, hooks }: TestedRecipe): string =>
  `${service} lacks these hooks of the tested recipe for ${name}: ${Object.keys(hooks).join(', ')}`

function listRecipes(unit: string): TestedRecipe[] {
  const recipes: TestedRecipe[] = []
  for (const file of readdirSync(DIRECTORY).filter((name) => name.endsWith('.yaml'))) {
    const document = parseDocument(readFileSync(join(DIRECTORY, file), 'utf8'))
    if (document.errors.length > 0) throw new Error(`${join(DIRECTORY, file)}: ${document.errors[0]!.message}`)
    const { name, unit: pattern, library, port, note, hooks } = fileSchema.parse(document.toJS())
    const match = new RegExp(`^(?:${pattern})$`).exec(unit)
    if (match === null) continue
    const values: Record<string, string | undefined> = { unit, ...match.groups }
    const fill = (text: string): string =>
      text.replace(/<(\w+)>/g, (whole, group) => (Object.hasOwn(values, group) ? (values[group] ?? '') : whole))
    const filled = Object.entries(hooks).map(([hook, one]) => [hook, Array.isArray(one) ? one.map(fill) : fill(one)])
    recipes.push({ name, library, port, note, hooks: Object.fromEntries(filled), comments: readComments(document) })
  }
  return recipes
}

function readComments(document: Document): TestedRecipe['comments'] {
  const hooks = document.get('hooks') as YAMLMap<Scalar<string>>
  return Object.fromEntries(
    hooks.items.map(({ key }, at) => {
      // The parser attaches the comment above the first key to the whole map.
      const { commentBefore } = at === 0 ? hooks : key
      return [key.value, commentBefore?.split('\n').map((line) => line.trim()) ?? []]
    })
  )
}
