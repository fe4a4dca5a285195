/**
 * Reads the method signatures of a class for the client generators (SPEC U21). Unlike the check, a client cannot simply treat a
 * complex type as `unknown`. The type may contain a value that cannot be sent, or a bigint that Python has to distinguish from
 * a number.
 */
import type { Node } from '@babel/types'
import { UNKNOWN, type ValueType } from '../../../src/spec/invisibility/value-types.ts'
import { type Extension, type Scope, TypeReader } from '../../base/types/method-types.ts'
import { type Found, SourceModule } from '../../base/types/source-module.ts'
import type { ClientMethod, ClientPlan } from './client-plan.ts'
import { childrenOf, referenced } from './declarations.ts'

/** A type that could not be read completely, with whatever is known about it. */
interface Opaque {
  readonly kind: 'unknown'
  /** For a recursive reference, the key of the definition that it refers to. */
  readonly definition?: string
  /** The kinds of values that the type's source text mentions, in the format that `#partsOf` returns. */
  readonly mentions?: readonly string[]
}

export interface Parameter {
  name: string
  isOptional: boolean
  isRest: boolean
  annotation: Node | undefined
  type: ValueType
}

export interface TypedMethod extends ClientMethod {
  /** The signature, or undefined if the bundle does not declare the method. */
  signature: { typeParameters: Node | undefined; parameters: Parameter[]; result: Node | undefined } | undefined
  /** Whether JSON cannot represent the declared result. */
  needsCbor: boolean
  /** Why no client can call the method, or undefined if clients can call it. */
  obstacle: string | undefined
  /** Whether a parameter contains a bigint whose position cannot be determined. */
  hidesBigint: boolean
}

/** The built-in classes whose instances cannot be sent in a call. */
const UNSENDABLE: ReadonlySet<string> = new Set(
  `Map ReadonlyMap WeakMap Set ReadonlySet WeakSet WeakRef RegExp Error TypeError RangeError URL URLSearchParams Function Symbol
  ArrayBuffer SharedArrayBuffer DataView Uint8ClampedArray Int8Array Int16Array Uint16Array Int32Array Uint32Array Float16Array
  Float32Array Float64Array BigInt64Array BigUint64Array Blob File FormData Headers Request Response ReadableStream WritableStream
  AbortSignal Iterator IterableIterator Generator AsyncIterable AsyncIterator AsyncIterableIterator AsyncGenerator`.split(
    /\s+/
  )
)
const FUNCTION = 'a function'
const HIDDEN_BIGINT = 'a hidden bigint'
const PARTS_OF_NODES: Readonly<Record<string, string>> = {
  TSFunctionType: FUNCTION,
  TSConstructorType: FUNCTION,
  TSMethodSignature: FUNCTION,
  TSCallSignatureDeclaration: FUNCTION,
  TSSymbolKeyword: 'Symbol',
  TSBigIntKeyword: HIDDEN_BIGINT,
  BigIntLiteral: HIDDEN_BIGINT
}
/** The class's interface is given this name before parsing, because its real name may be a keyword or may shadow a built-in type. */
const METHODS = '$$Methods'

/** Limits the expansion of a generic type whose arguments grow at each level of recursion. */
const MAX_DEFINITIONS = 10_000

/**
 * The parsed signatures of one class. It extends TypeReader with support for recursive and complex types, and reads each named
 * type only once for each list of type arguments.
 */
export class ClientTypes implements Extension {
  readonly module: SourceModule
  readonly methods: readonly TypedMethod[]
  /** The declarations of the types that the methods refer to. */
  readonly declarations: readonly Node[]
  /** The named types that have been read, by name and type arguments. While a type is being read, its entry is a reference to itself. */
  readonly #definitions = new Map<string, ValueType>()
  /** A number for each type argument, used to build the keys of `#definitions`. */
  readonly #numbers = new Map<ValueType, number>()

  constructor({ className, methods, types = '' }: ClientPlan) {
    this.module = SourceModule.open(
      'types.d.ts',
      types.replace(`interface ${className} {`, () => `interface ${METHODS} {`)
    )
    const own = this.module.declarations.find((one) => one.type === 'TSInterfaceDeclaration' && one.id.name === METHODS)
    this.declarations = this.module.declarations.filter((one) => one !== own)
    const members = own?.type === 'TSInterfaceDeclaration' ? own.body.body : []
    const names = members.map(nameOfMember)
    // The manifest sorts the methods. Restore the author's order from the declarations.
    this.methods = methods
      .toSorted((a, b) => names.indexOf(a.name) - names.indexOf(b.name))
      .map((one) => this.#typed(one, members[names.indexOf(one.name)]))
  }

  /** Separates the methods that a client offers from the methods that it omits. @param whyNot returns the reason to omit a method */
  select(whyNot: (method: TypedMethod) => string | undefined) {
    const methods = this.methods.filter((one) => whyNot(one) === undefined)
    const omitted = this.methods.filter((one) => !methods.includes(one))
    return { methods, leftOut: omitted.map((one) => ({ method: one.name, why: whyNot(one)! })) }
  }

  /** Resolves a recursive reference. Any other type is returned unchanged. */
  resolve(type: ValueType): ValueType {
    const { definition } = type as Opaque
    return definition === undefined ? type : this.#definitions.get(definition)!
  }

  #typed(method: ClientMethod, member: Node | undefined): TypedMethod {
    if (member === undefined)
      return { ...method, signature: undefined, needsCbor: false, obstacle: undefined, hidesBigint: false }
    const { params, returnType, typeParameters } = member as unknown as {
      params: Node[]
      returnType?: Node | null
      typeParameters?: Node | null
    }
    const reader = new TypeReader(this.module, new Map(), 0, this).within(typeParameters)
    const parameters = params.map((one) => readParameter(one, reader)).filter(({ name }) => name !== 'this')
    const result = returnType?.type === 'TSTypeAnnotation' ? returnType.typeAnnotation : undefined
    const [sent, returned] = [parameters.map(({ type }) => type), [reader.type(result)]].map((some) =>
      this.#partsOf(some)
    )
    const unsendable = (parts: string[]) => parts.find((part) => part === FUNCTION || UNSENDABLE.has(part))
    const inArguments = unsendable(sent!)
    const inResult = unsendable(returned!)
    const place = inArguments === undefined ? `its result contains ${inResult}` : `a parameter contains ${inArguments}`
    return {
      ...method,
      signature: { typeParameters: typeParameters ?? undefined, parameters, result },
      needsCbor: returned!.some((part) => ['bigint', 'date', 'bytes', HIDDEN_BIGINT].includes(part)),
      obstacle: (inArguments ?? inResult) === undefined ? undefined : `${place}, which cannot be sent in a call`,
      hidesBigint: sent!.includes(HIDDEN_BIGINT)
    }
  }

  /**
   * Lists the kinds of all types that are nested in the given types. The list includes the kinds that are mentioned in the
   * source text of opaque types.
   */
  #partsOf(types: readonly ValueType[]): string[] {
    const all = new Set(types)
    for (const type of all) for (const inner of [this.resolve(type), ...typesWithin(type)]) all.add(inner)
    return [...all].flatMap((type) => [type.kind, ...((type as Opaque).mentions ?? [])])
  }

  named(name: string, args: readonly ValueType[], read: () => ValueType): ValueType {
    for (const one of args) if (!this.#numbers.has(one)) this.#numbers.set(one, this.#numbers.size)
    const key = [name, ...args.map((one) => this.#numbers.get(one))].join()
    const known = this.#definitions.get(key)
    if (known !== undefined) return known
    if (this.#definitions.size >= MAX_DEFINITIONS) return UNKNOWN
    this.#definitions.set(key, { kind: 'unknown', definition: key } as Opaque)
    const type = read()
    const { node } = this.module.find(name) as Found
    const mentions = () => [...this.#mentionedBy(node, new Map()), ...this.#hiddenPartsOf(args)]
    this.#definitions.set(key, type === UNKNOWN ? ({ kind: 'unknown', mentions: mentions() } as Opaque) : type)
    return this.#definitions.get(key)!
  }

  #hiddenPartsOf(types: readonly ValueType[]): string[] {
    return this.#partsOf(types).map((part) => (part === 'bigint' ? HIDDEN_BIGINT : part))
  }

  other(node: Node, reader: TypeReader, scope: Scope): ValueType {
    if (node.type === 'TSTypeOperator' && node.operator === 'keyof') return UNKNOWN_NAME
    if (node.type === 'TSMappedType') return { kind: 'object', fields: [], others: reader.type(node.typeAnnotation) }
    const selected =
      node.type === 'TSIndexedAccessType'
        ? select(reader.type(node.objectType), reader.type(node.indexType))
        : undefined
    return selected ?? ({ kind: 'unknown', mentions: this.#mentionedBy(node, scope) } as Opaque)
  }

  #mentionedBy(start: Node, scope: Scope): string[] {
    const mentions: string[] = []
    const nodes = new Set([start])
    for (const node of nodes) {
      const name = referenced(node)?.[0].name ?? ''
      const argument = scope.get(name)
      const found = this.module.find(name)
      if (argument !== undefined) mentions.push(...this.#hiddenPartsOf([argument]))
      else if (typeof found === 'object' && 'node' in found) nodes.add(found.node)
      else mentions.push(PARTS_OF_NODES[node.type] ?? PARTS_OF_NAMES[name] ?? name)
      // The type argument in Uint8Array<ArrayBuffer> does not describe a part of the value.
      if (PARTS_OF_NAMES[name] === undefined) for (const child of childrenOf(node)) nodes.add(child)
    }
    return mentions
  }
}

const PARTS_OF_NAMES: Readonly<Record<string, string>> = { Date: 'date', Uint8Array: 'bytes', Buffer: 'bytes' }
const UNKNOWN_NAME: ValueType = { kind: 'union', of: [{ kind: 'string' }, { kind: 'number' }] }

/** In an interface, a method with the name "new" looks like a constructor. */
function nameOfMember(member: Node): string | undefined {
  if (member.type === 'TSConstructSignatureDeclaration') return 'new'
  return member.type === 'TSMethodSignature' && member.key.type === 'Identifier' ? member.key.name : undefined
}

function readParameter(node: Node, reader: TypeReader): Parameter {
  const named = node.type === 'RestElement' ? node.argument : node
  const { typeAnnotation, optional } = node as { typeAnnotation?: Node | null; optional?: boolean | null }
  const annotation = typeAnnotation?.type === 'TSTypeAnnotation' ? typeAnnotation.typeAnnotation : undefined
  return {
    name: named.type === 'Identifier' ? named.name : 'argument',
    isOptional: optional === true,
    isRest: node.type === 'RestElement',
    annotation,
    type: reader.type(annotation)
  }
}

function typesWithin(type: ValueType): readonly ValueType[] {
  if (type.kind === 'list') return [type.of]
  if (type.kind === 'union') return type.of
  if (type.kind === 'tuple') return type.items.map((item) => item.type)
  return type.kind === 'object' ? [...type.fields.map((field) => field.type), type.others ?? UNKNOWN] : []
}

/** Evaluates an indexed access type such as `Order['id']` or `Lines[number]`. */
function select(whole: ValueType, index: ValueType): ValueType | undefined {
  if (index.kind === 'number' && (whole.kind === 'list' || whole.kind === 'tuple'))
    return { kind: 'union', of: typesWithin(whole) }
  if (whole.kind !== 'object' || index.kind !== 'literal') return undefined
  const field = whole.fields.find(({ name }) => name === String(index.value))
  return field?.isOptional === true
    ? { kind: 'union', of: [field.type, { kind: 'void' }] }
    : (field?.type ?? whole.others)
}
