/**
 * Reads the method signatures of a class for the client generators (SPEC U21). Unlike the check, a client cannot simply treat a
 * complex type as `unknown`. The type may contain a value that cannot be sent, or a bigint that Python has to distinguish from
 * a number.
 */
import type { Node } from '@babel/types'
import type { ValueType } from '../../../src/spec/invisibility/value-types.ts'
import type { TypeReader } from '../../base/types/method-types.ts'
import { SourceModule } from '../../base/types/source-module.ts'
import { nameOfMember } from '../../base/types/syntax-tree.ts'
import { FUNCTION, TypeGraph } from '../../base/types/type-graph.ts'
import { HIDDEN_BIGINT, partsOf } from '../../base/types/type-parts.ts'
import type { ClientMethod, ClientPlan } from './client-plan.ts'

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
/** The class's interface is given this name before parsing, because its real name may be a keyword or may shadow a built-in type. */
const METHODS = '$$Methods'

/** The parsed signatures of one class. */
export class ClientTypes {
  readonly module: SourceModule
  readonly methods: readonly TypedMethod[]
  /** The declarations of the types that the methods refer to. */
  readonly declarations: readonly Node[]
  readonly #graph: TypeGraph

  constructor({ className, methods, types = '' }: ClientPlan) {
    this.module = SourceModule.open(
      'types.d.ts',
      types.replace(`interface ${className} {`, () => `interface ${METHODS} {`)
    )
    this.#graph = new TypeGraph(this.module)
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

  #typed(method: ClientMethod, member: Node | undefined): TypedMethod {
    if (member === undefined)
      return { ...method, signature: undefined, needsCbor: false, obstacle: undefined, hidesBigint: false }
    const { params, returnType, typeParameters } = member as unknown as {
      params: Node[]
      returnType?: Node | null
      typeParameters?: Node | null
    }
    const reader = this.#graph.reader.within(typeParameters)
    const parameters = params.map((one) => readParameter(one, reader)).filter(({ name }) => name !== 'this')
    const result = returnType?.type === 'TSTypeAnnotation' ? returnType.typeAnnotation : undefined
    const [sent, returned] = [parameters.map(({ type }) => type), [reader.type(result)]].map((some) =>
      some.flatMap((type) => [...partsOf(type)])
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
