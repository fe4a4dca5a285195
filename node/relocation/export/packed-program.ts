/**
 * The command of a program, from the module that `pack` has made of it (SPEC Y1). Bundles of all releases have it there as one literal,
 * which is read without running the module.
 */

import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type ParseResult, parse } from '@babel/parser'
import { Refusal } from '../../../src/errors.ts'
import { type ObjectProgram, objectProgramSchema } from '../../../src/upgrade/program.ts'
import { releaseOf } from '../../../src/upgrade/same-release.ts'
import { sourceParts } from '../../bundles/source-parts.ts'
import type { PackedFiles } from '../../library/program/installation.ts'
import type { PackedServer } from '../../runtime/server/server-runtime.ts'

export interface PackedProgram {
  program: ObjectProgram
  /** Files that travel as an archive. */
  packed: PackedFiles | undefined
  /** The directory that the paths of its files are relative to. */
  bundle: string
}

type Node = ParseResult['program']['body'][number] | { type: string }

/** `pack` gives the module of every program such a name. The author of a class may have chosen it, too. */
const PROGRAM_SUFFIX = '.object.js'

/** @param module path of a built module @returns undefined if its class is no program @throws Refusal if its command cannot be found */
export function programIn(module: string): PackedProgram | undefined {
  if (!module.endsWith(PROGRAM_SUFFIX)) return undefined
  const { found, bundle } = findInModules(module, programArguments) ?? {}
  if (found === undefined || bundle === undefined) {
    if (releaseOf(module) === undefined) return undefined
    throw undescribed(module, 'a program')
  }
  const [program, , installer] = found
  const packed = installer as PackedFiles | undefined
  // Its files have their paths in the bundle, which the schema for authors refuses.
  const { files = [], ...others } = program as Partial<ObjectProgram>
  return { program: { ...objectProgramSchema.parse(others), files }, packed, bundle }
}

/** @param module path of the built module of a server @throws Refusal if it has no recipe */
export function serverIn(module: string): PackedServer {
  const recipeOf = (node: Node) =>
    node.type === 'ObjectExpression' ? (literal(node) as Partial<PackedServer>).recipe : undefined
  const server = findInModules(module, recipeOf)
  if (server === undefined) throw undescribed(module, 'a server')
  return { recipe: server.found, bundle: server.bundle }
}

const undescribed = (module: string, what: string): Refusal =>
  new Refusal('DamagedStore', `${module} does not describe ${what}`, { fix: 'restore a backup of the peer' })

/**
 * Identifies the code that the author of a class wrote, whichever version and directory it was packed as.
 * @returns undefined if the module does not show which parts are the author's
 */
export function digestOfClass(module: string): string | undefined {
  const parts = [...modulesOf(module)].flatMap(({ text }) => [...sourceParts(text).values()].map((part) => part.trim()))
  const distinct = [...new Set(parts)].filter((part) => part !== '').sort()
  return distinct.length === 0 ? undefined : hash('sha256', JSON.stringify(distinct))
}

/** A module, and the modules of the bundle that it imports. The module of a rollback only wraps that of the version which it brings back. */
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

/** The arguments of `objectOf`, whatever the bundler calls it: an object with a command, and the directory of the bundle. */
function programArguments(node: Node): unknown[] | undefined {
  const { type, arguments: given } = node as { type: string; arguments?: Node[] }
  if (type !== 'CallExpression' || given?.[0]?.type !== 'ObjectExpression' || given[1]?.type !== 'MemberExpression')
    return undefined
  const [program, directory, installer] = given.map(literal)
  return Array.isArray((program as Partial<ObjectProgram>).command) ? [program, directory, installer] : undefined
}

/** The first result of `read` for a node of the syntax tree. */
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

/** The value of a literal. Of a call it is that of the first argument, and undefined for what is no literal. */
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
