/**
 * Extracts a program's command from the module that `pack` generated (SPEC Y1). In the bundles of all releases the command is a
 * single literal, so it can be read without running the module.
 */

import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type ParseResult, parse } from '@babel/parser'
import { Refusal } from '../../../src/errors.ts'
import { resolveProgram } from '../../../src/upgrade/application/application-description.ts'
import { decodeModule } from '../../../src/upgrade/module-names.ts'
import { type ObjectProgram, objectProgramSchema } from '../../../src/upgrade/program.ts'
import type { ServerProgram } from '../../../src/upgrade/server-recipe.ts'
import type { UnitProgram } from '../../../src/upgrade/unit-recipe.ts'
import type { PackedFiles } from '../../library/program/installation.ts'
import type { PackedServer } from '../process-protocol/packed-server.ts'
import { readDescription } from './description-file.ts'
import { sourceParts } from './source-parts.ts'

export interface PackedProgram {
  program: ObjectProgram
  /** The files that are included in the bundle as an archive. */
  packed: PackedFiles | undefined
  /** The directory that the paths of its files are relative to. */
  bundle: string
}

type Node = ParseResult['program']['body'][number] | { type: string }

/**
 * Returns the program that a built module describes, or undefined if it is not a program.
 * @throws Refusal if its command cannot be found
 */
export function programIn(module: string): PackedProgram | undefined {
  const { role, repeats } = decodeModule(module)
  if (role !== 'program') return undefined
  const { found, bundle } = findInModules(module, programArguments) ?? {}
  if (found === undefined || bundle === undefined) {
    // The author of a class may have given its module the name of a program's wrapper.
    if (repeats === undefined) return undefined
    throw undescribed(module, 'a program')
  }
  const [program, , installer] = found
  const packed = installer as PackedFiles | undefined
  // Leave `files` out of the validation. It holds paths within the bundle, which the schema for authors rejects.
  const { files = [], ...others } = program as Partial<ObjectProgram>
  const parsed = { ...objectProgramSchema.parse(others), files }
  const written = readDescription(module)
  const { application } = parsed
  if (application === undefined || written === undefined) return { program: parsed, packed, bundle }
  return { program: resolveProgram(written, { ...parsed, application }), packed, bundle }
}

/** Returns the server that a built module describes. @throws Refusal if it has no recipe */
export function serverIn(module: string): PackedServer {
  const recipeOf = (node: Node) =>
    node.type === 'ObjectExpression' ? (literal(node) as Partial<PackedServer>).recipe : undefined
  const server = findInModules(module, recipeOf)
  if (server === undefined) throw undescribed(module, 'a server')
  return { recipe: server.found, bundle: server.bundle }
}

/** Returns the recipe of a server and the description of its archive, whether the peer or a unit runs that server. */
export function recipeIn(module: string): { bundle: string; recipe: ServerProgram | UnitProgram; packed: unknown } {
  const { recipe, bundle } = serverIn(module)
  const packedOf = (node: Node) => {
    const { packed } = node.type === 'ObjectExpression' ? (literal(node) as { packed?: PackedFiles }) : {}
    return packed?.archive === undefined ? undefined : packed
  }
  return { bundle, recipe, packed: findInModules(module, packedOf)?.found }
}

const undescribed = (module: string, what: string): Refusal =>
  new Refusal('DamagedStore', `${module} does not describe ${what}`, { fix: 'restore a backup of the peer' })

/**
 * Returns a digest of the code that the class's author wrote, independent of the version and directory that it was packed with.
 * Returns undefined if the author's code cannot be identified in the module.
 */
export function digestOfClass(module: string): string | undefined {
  const parts = [...modulesOf(module)].flatMap(({ text }) => [...sourceParts(text).values()].map((part) => part.trim()))
  const distinct = [...new Set(parts)].filter((part) => part !== '').sort()
  return distinct.length === 0 ? undefined : hash('sha256', JSON.stringify(distinct))
}

/**
 * Yields a module and the bundle's modules that it imports. Imports matter because a rollback's module only wraps the module of
 * the restored version.
 */
function* modulesOf(module: string): Iterable<{ path: string; text: string; syntax: ParseResult['program'] }> {
  const paths = new Set([module])
  for (const path of paths) {
    const text = readFileSync(path, 'utf8')
    const syntax = parse(text, { sourceType: 'module' }).program
    yield { path, text, syntax }
    for (const statement of syntax.body) {
      const source = 'source' in statement ? statement.source?.value : undefined
      if (source?.startsWith('.') === true) paths.add(join(dirname(path), source))
    }
  }
}

function findInModules<Found>(module: string, read: (node: Node) => Found | undefined) {
  for (const { path, syntax } of modulesOf(module)) {
    const found = find(syntax, read)
    if (found !== undefined) return { found, bundle: dirname(path) }
  }
  return undefined
}

/**
 * Matches the call to `objectOf` by its shape, because the bundler may rename the function. Returns the call's arguments. The
 * first two are an object that has a command, and the bundle's directory.
 */
function programArguments(node: Node): unknown[] | undefined {
  const { type, arguments: given } = node as { type: string; arguments?: Node[] }
  if (type !== 'CallExpression' || given?.[0]?.type !== 'ObjectExpression' || given[1]?.type !== 'MemberExpression')
    return undefined
  const [program, directory, installer] = given.map(literal)
  return Array.isArray((program as Partial<ObjectProgram>).command) ? [program, directory, installer] : undefined
}

/** Searches a syntax tree, and returns the first result of `read` that is not undefined. */
function find<Found>(node: unknown, read: (node: Node) => Found | undefined): Found | undefined {
  if (Array.isArray(node)) {
    for (const one of node) {
      const found = find(one, read)
      if (found !== undefined) return found
    }
    return undefined
  }
  if (typeof node !== 'object' || node === null || !('type' in node)) return undefined
  return read(node as Node) ?? find(Object.values(node), read)
}

/** Evaluates a literal. A call evaluates to its first argument, and any other expression evaluates to undefined. */
function literal(node: unknown): unknown {
  const one = node as Record<string, any> & { type: string }
  switch (one.type) {
    case 'StringLiteral':
    case 'NumericLiteral':
    case 'BooleanLiteral':
      return one['value']
    case 'NullLiteral':
      return null
    case 'UnaryExpression':
      return one['operator'] === '!' ? !literal(one['argument']) : undefined
    case 'TemplateLiteral':
      return one['quasis'].length === 1 ? one['quasis'][0].value.cooked : undefined
    case 'ArrayExpression':
      return one['elements'].map(literal)
    case 'ObjectExpression':
      return Object.fromEntries(
        one['properties'].map(({ key, value }: Record<string, any>) => [key.name ?? key.value, literal(value)])
      )
    case 'CallExpression':
      return literal(one['arguments'][0])
    default:
      return undefined
  }
}
