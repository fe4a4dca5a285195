/**
 * Reads the signatures of methods from the declarations in a bundle (SPEC U20). The check generates calls from them, and a gateway
 * decodes JSON by them.
 */
import type { Node, TSTypeElement } from '@babel/types'
import { type Field, type Signature, UNKNOWN, type ValueType } from '../../../src/spec/invisibility/value-types.ts'
import { SourceModule } from './source-module.ts'

const PLAIN: Readonly<Record<string, ValueType>> = {
  TSStringKeyword: { kind: 'string' },
  TSTemplateLiteralType: { kind: 'string' },
  TSNumberKeyword: { kind: 'number' },
  TSBigIntKeyword: { kind: 'bigint' },
  TSBooleanKeyword: { kind: 'boolean' },
  TSVoidKeyword: { kind: 'void' },
  TSNullKeyword: { kind: 'literal', value: null },
  TSUndefinedKeyword: { kind: 'literal', value: undefined }
}
/** References that are nested deeper than this become `unknown`, which also cuts off recursive types. */
const MAX_DEPTH = 5
/**
 * The depth limit that applies when the reader has an `Extension`. The limit is reached only by a generic type whose arguments
 * grow at each level.
 */
const MAX_EXTENDED_DEPTH = 32

const DATA_MEMBERS: ReadonlySet<string> = new Set(['TSPropertySignature', 'TSIndexSignature'])

/** The argument of each type parameter, by name. */
export type Scope = ReadonlyMap<string, ValueType>

/** Hooks that let the client generators read types that the check treats as `unknown`. */
export interface Extension {
  /** Reads a type that the reader cannot express. */
  other(node: Node, reader: TypeReader, scope: Scope): ValueType
  /** Reads a declared type by calling `read`, unless that would recurse. */
  named(name: string, args: readonly ValueType[], read: () => ValueType): ValueType
}

/** Returns the signature of each method, by name. @param text the declarations of a class, as `pack` wrote them */
export function signaturesIn(text: string, className: string): Record<string, Signature> {
  const module = SourceModule.open(`${className}.d.ts`, text)
  const found = module.findExport(className)
  if (typeof found === 'string' || 'package' in found || found.node.type !== 'TSInterfaceDeclaration') return {}
  const reader = new TypeReader(module, new Map(), 0)
  return Object.fromEntries(
    found.node.body.body.flatMap((one) => {
      if (one.type !== 'TSMethodSignature' || one.key.type !== 'Identifier') return []
      const { params, returnType } = one as unknown as { params: Node[]; returnType?: Node | null }
      const parameters = params.flatMap((parameter) => reader.parameter(parameter))
      const last = params.at(-1)
      const rest = last === undefined ? undefined : reader.rest(last)
      return [[one.key.name, { parameters, result: reader.type(returnType), ...(rest && { rest }) }]]
    })
  )
}

export class TypeReader {
  readonly #module: SourceModule
  readonly #scope: Scope
  readonly #depth: number
  readonly #extension: Extension | undefined

  constructor(module: SourceModule, scope: Scope, depth: number, extension?: Extension) {
    this.#extension = extension
    this.#module = module
    this.#scope = scope
    this.#depth = depth
  }

  /** Reads a parameter. A rest parameter is represented as two optional parameters. */
  parameter(node: Node): Field[] {
    const type = this.type((node as { typeAnnotation?: Node | null }).typeAnnotation)
    if (node.type === 'Identifier') return [{ name: node.name, type, isOptional: node.optional === true }]
    if (type.kind === 'tuple') return [...type.items]
    const rest = this.rest(node) ?? { name: '', type: UNKNOWN, isOptional: true }
    return [1, 2].map((at) => ({ ...rest, name: rest.name + at }))
  }

  /** Reads one argument of a rest parameter. Returns undefined unless the parameter takes any number of arguments. */
  rest(node: Node): Field | undefined {
    if (node.type !== 'RestElement') return undefined
    const type = this.type(node.typeAnnotation)
    if (type.kind === 'tuple') return undefined
    const name = node.argument.type === 'Identifier' ? node.argument.name : ''
    return { name, type: type.kind === 'list' ? type.of : UNKNOWN, isOptional: true }
  }

  /**
   * Returns a reader for the body of a generic declaration. A type parameter without an argument is bound to its default or its
   * constraint.
   */
  within(parameters: Node | null | undefined, args: readonly ValueType[] = []): TypeReader {
    const scope = new Map<string, ValueType>()
    const inner = new TypeReader(this.#module, scope, this.#depth + 1, this.#extension)
    const declared = parameters?.type === 'TSTypeParameterDeclaration' ? parameters.params : []
    for (const [at, { name, default: preset, constraint }] of declared.entries())
      scope.set((name as { name?: string }).name ?? String(name), args[at] ?? inner.type(preset ?? constraint))
    return inner
  }

  type(node: Node | null | undefined): ValueType {
    const type = this.#read(node)
    return type === UNKNOWN && node != null ? (this.#extension?.other(node, this, this.#scope) ?? type) : type
  }

  #read(node: Node | null | undefined): ValueType {
    switch (node?.type) {
      case undefined:
        return UNKNOWN
      case 'TSTypeAnnotation':
      case 'TSParenthesizedType':
        return this.type(node.typeAnnotation)
      case 'TSTypeOperator':
        return node.operator === 'readonly' ? this.type(node.typeAnnotation) : UNKNOWN
      case 'TSArrayType':
        return { kind: 'list', of: this.type(node.elementType) }
      case 'TSTupleType':
        return this.#tuple(node.elementTypes)
      case 'TSUnionType':
        return { kind: 'union', of: node.types.map((one) => this.type(one)) }
      case 'TSIntersectionType':
        return merged(node.types.map((one) => this.type(one)))
      case 'TSLiteralType':
        return readLiteral(node.literal)
      case 'TSTypeLiteral':
        return this.#object(node.members)
      case 'TSTypeReference':
        return this.#named(node.typeName, node.typeArguments)
      default:
        return PLAIN[node!.type] ?? UNKNOWN
    }
  }

  #tuple(elements: readonly Node[]): ValueType {
    if (elements.some(({ type }) => type === 'TSRestType'))
      return this.#extension === undefined ? { kind: 'list', of: UNKNOWN } : UNKNOWN
    const items = elements.map((one): Field => {
      if (one.type === 'TSNamedTupleMember')
        return { name: one.label.name, type: this.type(one.elementType), isOptional: one.optional }
      const isOptional = one.type === 'TSOptionalType'
      return { name: '', type: this.type(isOptional ? one.typeAnnotation : one), isOptional }
    })
    return { kind: 'tuple', items }
  }

  #object(members: readonly TSTypeElement[]): ValueType {
    if (this.#extension !== undefined && members.some(({ type }) => !DATA_MEMBERS.has(type))) return UNKNOWN
    const fields = members.flatMap((one): Field[] => {
      if (one.type !== 'TSPropertySignature' || one.computed === true) return []
      const name = one.key.type === 'Identifier' ? one.key.name : String((one.key as { value?: unknown }).value)
      return [{ name, type: this.type(one.typeAnnotation), isOptional: one.optional === true }]
    })
    const index = members.find((one) => one.type === 'TSIndexSignature')
    return { kind: 'object', fields, ...(index && { others: this.type(index.typeAnnotation) }) }
  }

  #named(name: Node, given: Node | null | undefined): ValueType {
    const maxDepth = this.#extension === undefined ? MAX_DEPTH : MAX_EXTENDED_DEPTH
    if (name.type !== 'Identifier' || this.#depth >= maxDepth) return UNKNOWN
    const args = ((given as { params?: Node[] } | null | undefined)?.params ?? []).map((one) => this.type(one))
    const found = this.#scope.has(name.name) ? 'unknown' : this.#module.find(name.name)
    if (found === 'unknown') return this.#scope.get(name.name) ?? builtIn(name.name, args)
    if ('package' in found) return UNKNOWN
    const { node } = found
    if (node.type !== 'TSTypeAliasDeclaration' && node.type !== 'TSInterfaceDeclaration') return UNKNOWN
    const read = (): ValueType => {
      const inner = this.within(node.typeParameters, args)
      if (node.type === 'TSTypeAliasDeclaration') return inner.type(node.typeAnnotation)
      const bases = (node.extends ?? []).map((one) => inner.#named(one.expression, one.typeArguments))
      return merged([...bases, inner.#object(node.body.body)])
    }
    return this.#extension?.named(name.name, args, read) ?? read()
  }
}

function readLiteral(literal: Node): ValueType {
  if (literal.type === 'StringLiteral' || literal.type === 'NumericLiteral' || literal.type === 'BooleanLiteral')
    return { kind: 'literal', value: literal.value }
  const unsigned = literal.type === 'UnaryExpression' ? literal.argument : literal
  if (unsigned.type === 'BigIntLiteral') return { kind: 'bigint' }
  if (literal.type === 'UnaryExpression' && literal.argument.type === 'NumericLiteral')
    return { kind: 'literal', value: -literal.argument.value }
  return literal.type === 'TemplateLiteral' ? { kind: 'string' } : UNKNOWN
}

/** Evaluates an intersection. Object types are merged, and a branded type such as `string & Brand` becomes the primitive. */
function merged(types: readonly ValueType[]): ValueType {
  const primitive = types.find(({ kind }) => kind === 'string' || kind === 'number' || kind === 'bigint')
  if (primitive !== undefined) return primitive
  if (!types.every((one) => one.kind === 'object')) return UNKNOWN
  const fields = new Map(types.flatMap((one) => one.fields).map((field) => [field.name, field]))
  return Object.assign({}, ...types, { fields: [...fields.values()] })
}

const namesIn = (type: ValueType): string[] | undefined => {
  const all = type.kind === 'union' ? type.of : [type]
  return all.every((one) => one.kind === 'literal') ? all.map(({ value }) => String(value)) : undefined
}

/** Evaluates a built-in type such as `Array`, `Record` or `Pick`. */
function builtIn(name: string, [first = UNKNOWN, second = UNKNOWN]: readonly ValueType[]): ValueType {
  if (['Promise', 'Awaited', 'Readonly', 'NonNullable'].includes(name)) return first
  if (name === 'Array' || name === 'ReadonlyArray') return { kind: 'list', of: first }
  if (name === 'Date') return { kind: 'date' }
  if (name === 'Uint8Array' || name === 'Buffer') return { kind: 'bytes' }
  if (name === 'Record') {
    const fields = namesIn(first)?.map((key) => ({ name: key, type: second, isOptional: false }))
    return fields === undefined ? { kind: 'object', fields: [], others: second } : { kind: 'object', fields }
  }
  if (first.kind !== 'object') return UNKNOWN
  if (name === 'Partial' || name === 'Required')
    return { ...first, fields: first.fields.map((one) => ({ ...one, isOptional: name === 'Partial' })) }
  const keys = name === 'Pick' || name === 'Omit' ? namesIn(second) : undefined
  if (keys === undefined) return UNKNOWN
  return { ...first, fields: first.fields.filter((one) => keys.includes(one.name) === (name === 'Pick')) }
}
