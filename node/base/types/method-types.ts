/**
 * Reads the signatures of methods from the declarations in a bundle (SPEC U20). The check generates calls from them, so they are
 * unfolded into finite trees here. `type-graph.ts` reads them without a limit on their depth.
 */
import type { Node, TSTypeElement } from '@babel/types'
import {
  type Field,
  resolveType,
  type Signature,
  UNKNOWN,
  type ValueType
} from '../../../src/spec/invisibility/value-types.ts'
import { SourceModule } from './source-module.ts'
import { nameOfMember } from './syntax-tree.ts'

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
/** In a tree, named types that are nested deeper than this become `unknown`, which also cuts off recursive types. */
const MAX_DEPTH = 5
/** A method whose types would unfold more named types than this gets a lower depth. */
const MAX_UNFOLDED = 2_000

const DATA_MEMBERS: ReadonlySet<string> = new Set(['TSPropertySignature', 'TSIndexSignature'])

/** The argument of each type parameter, by name. */
export type Scope = ReadonlyMap<string, ValueType>

/** Decides how named types are read, and what becomes of the types that the reader cannot express. */
export interface Extension {
  /** Whether an object type with methods, or a tuple with a rest, counts as a type that the reader cannot express. */
  readonly readsOnlyData: boolean
  other(node: Node, reader: TypeReader, scope: Scope): ValueType
  /** Reads a declared type by calling `read`, unless that would recurse. */
  named(name: string, args: readonly ValueType[], read: () => ValueType): ValueType
}

/** Unfolds named types into a tree. */
class Unfolding implements Extension {
  readonly readsOnlyData = false
  count = 0
  #levelsLeft: number

  constructor(depth: number) {
    this.#levelsLeft = depth
  }

  other(): ValueType {
    return UNKNOWN
  }

  named(_name: string, _args: readonly ValueType[], read: () => ValueType): ValueType {
    if (this.#levelsLeft === 0 || ++this.count > MAX_UNFOLDED) return UNKNOWN
    this.#levelsLeft -= 1
    const type = read()
    this.#levelsLeft += 1
    return type
  }
}

/** Returns the signature of each method, by name. @param text the declarations of a class, as `pack` wrote them */
export function signaturesIn(text: string, className: string): Record<string, Signature> {
  const module = SourceModule.open(`${className}.d.ts`, text)
  return readSignatures(module, className, (read) => {
    for (let depth = MAX_DEPTH; ; depth--) {
      const unfolding = new Unfolding(depth)
      const signature = read(new TypeReader(module, new Map(), unfolding))
      if (unfolding.count <= MAX_UNFOLDED) return signature
    }
  })
}

/** @param withReader supplies the reader for one method */
export function readSignatures(
  module: SourceModule,
  className: string,
  withReader: (read: (reader: TypeReader) => Signature) => Signature
): Record<string, Signature> {
  const found = module.findExport(className)
  if (typeof found === 'string' || 'package' in found || found.node.type !== 'TSInterfaceDeclaration') return {}
  return Object.fromEntries(
    found.node.body.body.flatMap((one) => {
      const name = nameOfMember(one)
      return name === undefined ? [] : [[name, withReader((reader) => readSignature(one, reader))]]
    })
  )
}

function readSignature(method: Node, reader: TypeReader): Signature {
  const { params, returnType } = method as unknown as { params: Node[]; returnType?: Node | null }
  const parameters = params.flatMap((parameter) => reader.parameter(parameter))
  const last = params.at(-1)
  const rest = last === undefined ? undefined : reader.rest(last)
  return { parameters, result: reader.type(returnType), ...(rest && { rest }) }
}

/** Computes a type from others. If one of them is still being read, the result is a reference that is computed at its first use. */
export function derive(
  operands: readonly ValueType[],
  compute: (operands: readonly ValueType[]) => ValueType
): ValueType {
  if (operands.every(({ kind }) => kind !== 'reference')) return compute(operands)
  let known: ValueType | undefined
  const resolve = (): ValueType => {
    if (known !== undefined) return known
    // An invalid declaration may need its own result.
    known = UNKNOWN
    known = compute(operands.map(resolveType))
    return known
  }
  return { kind: 'reference', resolve }
}

export class TypeReader {
  readonly #module: SourceModule
  readonly #scope: Scope
  readonly #extension: Extension

  constructor(module: SourceModule, scope: Scope, extension: Extension) {
    this.#extension = extension
    this.#module = module
    this.#scope = scope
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
    const inner = new TypeReader(this.#module, scope, this.#extension)
    const declared = parameters?.type === 'TSTypeParameterDeclaration' ? parameters.params : []
    for (const [at, { name, default: preset, constraint }] of declared.entries())
      scope.set((name as { name?: string }).name ?? String(name), args[at] ?? inner.type(preset ?? constraint))
    return inner
  }

  type(node: Node | null | undefined): ValueType {
    const type = this.#read(node)
    return type === UNKNOWN && node != null ? this.#other(node) : type
  }

  #other(node: Node): ValueType {
    return this.#extension.other(node, this, this.#scope)
  }

  #derive(
    node: Node,
    operands: readonly ValueType[],
    compute: (operands: readonly ValueType[]) => ValueType
  ): ValueType {
    return derive(operands, (resolved) => {
      const type = compute(resolved)
      return type === UNKNOWN ? this.#other(node) : type
    })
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
        return this.#derive(
          node,
          node.types.map((one) => this.type(one)),
          merged
        )
      case 'TSLiteralType':
        return readLiteral(node.literal)
      case 'TSTypeLiteral':
        return this.#object(node.members)
      case 'TSTypeReference':
        return this.#named(node, node.typeName, node.typeArguments)
      default:
        return PLAIN[node!.type] ?? UNKNOWN
    }
  }

  #tuple(elements: readonly Node[]): ValueType {
    if (elements.some(({ type }) => type === 'TSRestType'))
      return this.#extension.readsOnlyData ? UNKNOWN : { kind: 'list', of: UNKNOWN }
    const items = elements.map((one): Field => {
      if (one.type === 'TSNamedTupleMember')
        return { name: one.label.name, type: this.type(one.elementType), isOptional: one.optional }
      const isOptional = one.type === 'TSOptionalType'
      return { name: '', type: this.type(isOptional ? one.typeAnnotation : one), isOptional }
    })
    return { kind: 'tuple', items }
  }

  #object(members: readonly TSTypeElement[]): ValueType {
    if (this.#extension.readsOnlyData && members.some(({ type }) => !DATA_MEMBERS.has(type))) return UNKNOWN
    const fields = members.flatMap((one): Field[] => {
      if (one.type !== 'TSPropertySignature' || one.computed === true) return []
      const name = one.key.type === 'Identifier' ? one.key.name : String((one.key as { value?: unknown }).value)
      return [{ name, type: this.type(one.typeAnnotation), isOptional: one.optional === true }]
    })
    const index = members.find((one) => one.type === 'TSIndexSignature')
    return { kind: 'object', fields, ...(index && { others: this.type(index.typeAnnotation) }) }
  }

  #named(whole: Node, name: Node, given: Node | null | undefined): ValueType {
    if (name.type !== 'Identifier') return UNKNOWN
    const args = ((given as { params?: Node[] } | null | undefined)?.params ?? []).map((one) => this.type(one))
    const found = this.#scope.has(name.name) ? 'unknown' : this.#module.find(name.name)
    if (found === 'unknown')
      return this.#scope.get(name.name) ?? this.#derive(whole, args, (all) => builtIn(name.name, all))
    if ('package' in found) return UNKNOWN
    const { node } = found
    if (node.type !== 'TSTypeAliasDeclaration' && node.type !== 'TSInterfaceDeclaration') return UNKNOWN
    const read = (): ValueType => {
      const inner = this.within(node.typeParameters, args)
      if (node.type === 'TSTypeAliasDeclaration') return inner.type(node.typeAnnotation)
      const bases = (node.extends ?? []).map((one) => inner.#named(one, one.expression, one.typeArguments))
      return inner.#derive(node, [...bases, inner.#object(node.body.body)], merged)
    }
    return this.#extension.named(name.name, args, read)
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
  const others = types.findLast((one) => one.others !== undefined)?.others
  return { kind: 'object', fields: [...fields.values()], ...(others && { others }) }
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
  const { name: _, ...unnamed } = first
  if (name === 'Partial' || name === 'Required')
    return { ...unnamed, fields: first.fields.map((one) => ({ ...one, isOptional: name === 'Partial' })) }
  const keys = name === 'Pick' || name === 'Omit' ? namesIn(second) : undefined
  if (keys === undefined) return UNKNOWN
  return { ...unnamed, fields: first.fields.filter((one) => keys.includes(one.name) === (name === 'Pick')) }
}
