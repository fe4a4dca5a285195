/**
 * The command of a program, from the module that `pack` has made of it (SPEC Y1). Bundles of all releases have it there as one literal,
 * which is read without running the module.
 */
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type ParseResult, parse } from '@babel/parser'
import { Refusal } from '../../../src/errors.ts'
import { type ObjectProgram, objectProgramSchema } from '../../../src/upgrade/program.ts'
import type { PackedFiles } from '../../library/program/installation.ts'
import type { PackedServer } from '../../runtime/server/server-runtime.ts'

export interface PackedProgram {
  program: ObjectProgram
  /** Files that travel as an archive. */
  packed: PackedFiles | undefined
}

type Node = ParseResult['program']['body'][number] | { type: string }

/** @param module path of a built module @returns undefined if its class is no program */
export function programIn(module: string): PackedProgram | undefined {
  const found = find(syntaxOf(module), programArguments)
  if (found === undefined) return undefined
  const [program, , installer] = found
  const packed = installer as PackedFiles | undefined
  // Its files have their paths in the bundle, which the schema for authors refuses.
  const { files = [], ...others } = program as Partial<ObjectProgram>
  return { program: { ...objectProgramSchema.parse(others), files }, packed }
}

/** @param module path of the built module of a server @throws Refusal if it has no recipe */
export function serverIn(module: string): PackedServer {
  const syntax = syntaxOf(module)
  const recipe = find(syntax, (node) =>
    node.type === 'ObjectExpression' ? (literal(node) as Partial<PackedServer>).recipe : undefined
  )
  if (recipe !== undefined) return { recipe, bundle: dirname(module) }
  // The module of a rollback only exports that of the version which it brings back.
  const former = find(syntax, (node) => {
    const path = (node as { source?: { value?: string } | null }).source?.value
    return path?.startsWith('./') === true ? path : undefined
  })
  if (former !== undefined) return serverIn(join(dirname(module), former))
  throw new Refusal('DamagedStore', `${module} does not describe a server`, { fix: 'restore a backup of the peer' })
}

const syntaxOf = (module: string): unknown => parse(readFileSync(module, 'utf8'), { sourceType: 'module' }).program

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
