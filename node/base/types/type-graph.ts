/**
 * Reads declared types as a graph (SPEC U21, N34). Each named type is read once for each list of type arguments, and a recursive
 * one refers to itself, so the cost is linear and the depth has no limit. For a type that cannot be read, the graph still says
 * which kinds of values its source text mentions.
 */
import type { Node } from '@babel/types'
import { type Signature, UNKNOWN, type ValueType } from '../../../src/spec/invisibility/value-types.ts'
import { derive, type Extension, readSignatures, type Scope, TypeReader } from './method-types.ts'
import { type Found, SourceModule } from './source-module.ts'
import { childrenOf, referenced } from './syntax-tree.ts'
import { HIDDEN_BIGINT } from './type-parts.ts'

export const FUNCTION = 'a function'
const PARTS_OF_NODES: Readonly<Record<string, string>> = {
  TSFunctionType: FUNCTION,
  TSConstructorType: FUNCTION,
  TSMethodSignature: FUNCTION,
  TSCallSignatureDeclaration: FUNCTION,
  TSSymbolKeyword: 'Symbol',
  TSBigIntKeyword: HIDDEN_BIGINT,
  BigIntLiteral: HIDDEN_BIGINT
}
const PARTS_OF_NAMES: Readonly<Record<string, string>> = { Date: 'date', Uint8Array: 'bytes', Buffer: 'bytes' }
const UNKNOWN_NAME: ValueType = { kind: 'union', of: [{ kind: 'string' }, { kind: 'number' }] }
const CONTAINERS: ReadonlySet<ValueType['kind']> = new Set(['object', 'list', 'tuple', 'union'])

/** These limits are reached only by a generic type whose arguments grow at each level of recursion. */
const MAX_GENERIC_DEPTH = 64
const MAX_DEFINITIONS = 10_000

/** Returns the signature of each method, by name. @param text the declarations of a class, as `pack` wrote them */
export function signatureGraphsIn(text: string, className: string): Record<string, Signature> {
  const module = SourceModule.open(`${className}.d.ts`, text)
  const { reader } = new TypeGraph(module)
  return readSignatures(module, className, (read) => read(reader))
}

export class TypeGraph implements Extension {
  readonly readsOnlyData = true
  readonly reader: TypeReader
  readonly #module: SourceModule
  /** The named types that have been read, by name and type arguments. While a type is being read, its entry is a reference to itself. */
  readonly #definitions = new Map<string, ValueType>()
  /** A number for each type argument, used to build the keys of `#definitions`. */
  readonly #numbers = new Map<ValueType, number>()
  #genericDepth = 0

  constructor(module: SourceModule) {
    this.#module = module
    this.reader = new TypeReader(module, new Map(), this)
  }

  named(name: string, args: readonly ValueType[], read: () => ValueType): ValueType {
    for (const one of args) if (!this.#numbers.has(one)) this.#numbers.set(one, this.#numbers.size)
    const key = [name, ...args.map((one) => this.#numbers.get(one))].join('.')
    const known = this.#definitions.get(key)
    if (known !== undefined) return known
    if (this.#definitions.size >= MAX_DEFINITIONS || this.#genericDepth >= MAX_GENERIC_DEPTH) return UNKNOWN
    this.#definitions.set(key, { kind: 'reference', resolve: () => this.#definitions.get(key)! })
    const step = Math.sign(args.length)
    this.#genericDepth += step
    const type = read()
    this.#genericDepth -= step
    this.#definitions.set(key, this.#define(name, key, type, args))
    return this.#definitions.get(key)!
  }

  #define(name: string, key: string, type: ValueType, args: readonly ValueType[]): ValueType {
    if (type !== UNKNOWN) return CONTAINERS.has(type.kind) && type.name === undefined ? { ...type, name: key } : type
    const { node } = this.#module.find(name) as Found
    return this.#opaque(node, new Map(), args)
  }

  other(node: Node, reader: TypeReader, scope: Scope): ValueType {
    if (node.type === 'TSTypeOperator' && node.operator === 'keyof') return UNKNOWN_NAME
    if (node.type === 'TSMappedType') return { kind: 'object', fields: [], others: reader.type(node.typeAnnotation) }
    if (node.type !== 'TSIndexedAccessType') return this.#opaque(node, scope)
    const operands = [reader.type(node.objectType), reader.type(node.indexType)]
    return derive(operands, ([whole, index]) => select(whole!, index!) ?? this.#opaque(node, scope))
  }

  /** Returns a type that cannot be read. Its arguments may refer to types that are still being read, so it lists its parts later. */
  #opaque(start: Node, scope: Scope, args: readonly ValueType[] = []): ValueType {
    const mentions: string[] = []
    const hidden = [...args]
    const nodes = new Set([start])
    for (const node of nodes) {
      const name = referenced(node)?.[0].name ?? ''
      const argument = scope.get(name)
      const found = this.#module.find(name)
      if (argument !== undefined) hidden.push(argument)
      else if (typeof found === 'object' && 'node' in found) nodes.add(found.node)
      else mentions.push(PARTS_OF_NODES[node.type] ?? PARTS_OF_NAMES[name] ?? name)
      // The type argument in Uint8Array<ArrayBuffer> does not describe a part of the value.
      if (PARTS_OF_NAMES[name] === undefined) for (const child of childrenOf(node)) nodes.add(child)
    }
    return { kind: 'unknown', mentions: [...new Set(mentions)], hidden }
  }
}

/** Evaluates an indexed access type such as `Order['id']` or `Lines[number]`. */
function select(whole: ValueType, index: ValueType): ValueType | undefined {
  if (index.kind === 'number' && whole.kind === 'list') return { kind: 'union', of: [whole.of] }
  if (index.kind === 'number' && whole.kind === 'tuple')
    return { kind: 'union', of: whole.items.map(({ type }) => type) }
  if (whole.kind !== 'object' || index.kind !== 'literal') return undefined
  const field = whole.fields.find(({ name }) => name === String(index.value))
  return field?.isOptional === true
    ? { kind: 'union', of: [field.type, { kind: 'void' }] }
    : (field?.type ?? whole.others)
}
