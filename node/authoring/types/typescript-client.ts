/** Generates a TypeScript module that calls a class through a peer's gateway (SPEC U21). */
import type { Node } from '@babel/types'
import { childrenOf, referenced } from '../../base/types/syntax-tree.ts'
import {
  type ClientPlan,
  type GeneratedClient,
  gatewayCommand,
  takeName,
  WRITTEN_BY,
  withUnexecutedErrors
} from './client-plan.ts'
import { ClientTypes, type Parameter, type TypedMethod } from './client-types.ts'
import { orUndefined } from './declarations.ts'
import { TYPESCRIPT_RUNTIME } from './typescript-runtime.ts'

/** The types that the module itself declares or uses, and the words that cannot name an interface. */
const RESERVED =
  `CallError CallTarget ClientOptions MethodTraits PreparedCall CborEncoder Promise Awaited Record Readonly Error Date
  Uint8Array Buffer ArrayBuffer ArrayLike any unknown never void null undefined string number bigint boolean symbol object break case
  catch class const continue debugger default delete do else enum export extends false finally for function if import in instanceof
  new return super switch this throw true try typeof var while with implements interface let package private protected public static
  yield await as infer keyof readonly unique`.split(/\s+/)

/** Copies the author's types, and renames those whose names are reserved. */
class TypeWriter {
  readonly interfaceName: string
  readonly #text: string
  readonly #renamed = new Map<string, string>()

  constructor(className: string, { module, declarations }: ClientTypes) {
    this.#text = module.text
    const declared = declarations.flatMap((one) => ('id' in one && one.id?.type === 'Identifier' ? [one.id.name] : []))
    const mentioned = declarations.length === module.declarations.length ? [] : module.declarations.flatMap(namesIn)
    // A class named Map or Omit must not shadow the built-in type of that name, which the class's signatures may use.
    const taken = new Set([...RESERVED, ...declared, ...mentioned.map(({ name }) => name)])
    this.interfaceName = takeName(className, taken)
    for (const name of declared) if (RESERVED.includes(name)) this.#renamed.set(name, takeName(name, taken))
  }

  textOf(node: Node): string {
    let text = ''
    let at = node.start!
    for (const { name, start, end } of namesIn(node).sort((a, b) => a.start! - b.start!)) {
      text += this.#text.slice(at, start!) + (this.#renamed.get(name) ?? name)
      at = end!
    }
    return text + this.#text.slice(at, node.end!)
  }

  signatureOf({ name, signature }: TypedMethod): string {
    const key = name === 'new' ? "'new'" : name
    if (signature === undefined) return `${key}(...args: unknown[]): Promise<unknown>`
    const { typeParameters, parameters, result } = signature
    const lastRequired = parameters.findLastIndex(({ isOptional, isRest }) => !isOptional && !isRest)
    const texts = parameters.map((one, at) => this.#parameter(one, at < lastRequired))
    const generic = typeParameters === undefined ? '' : this.textOf(typeParameters)
    return `${key}${generic}(${texts.join(', ')}): ${this.#promised(result)}`
  }

  /**
   * Returns the declaration of a parameter.
   * @param isFollowed whether a required parameter follows this one. Earlier releases wrongly declared such parameters as
   * optional.
   */
  #parameter({ name, isOptional, isRest, annotation }: Parameter, isFollowed: boolean): string {
    const type = annotation === undefined ? 'unknown' : this.textOf(annotation)
    if (isOptional && isFollowed) return `${name}: ${orUndefined(type)}`
    return `${isRest ? '...' : ''}${name}${isOptional ? '?' : ''}: ${type}`
  }

  #promised(result: Node | undefined): string {
    if (result === undefined || result.type === 'TSThisType') return 'Promise<unknown>'
    if (result.type === 'TSTypePredicate') return result.asserts === true ? 'Promise<void>' : 'Promise<boolean>'
    const text = this.textOf(result)
    if (referenced(result)?.[0].name === 'Promise') return text
    return namesIn(result).some(({ name }) => name === 'Promise') ? `Promise<Awaited<${text}>>` : `Promise<${text}>`
  }
}

/** Lists the type names that a node declares or refers to. */
function namesIn(node: Node): Extract<Node, { type: 'Identifier' }>[] {
  const isDeclaration = node.type === 'TSInterfaceDeclaration' || node.type === 'TSTypeAliasDeclaration'
  const own = isDeclaration ? node.id : referenced(node)?.[0]
  return [...(own === undefined ? [] : [own]), ...childrenOf(node).flatMap(namesIn)]
}

function formatCall({ name, isRepeatable, needsCbor }: TypedMethod): string {
  const traits = [...(isRepeatable ? ['repeatable: true'] : []), ...(needsCbor ? ['cbor: true'] : [])]
  return `    ${name}: (...args) => call('${name}', args${traits.length === 0 ? '' : `, { ${traits.join(', ')} }`})`
}

export function typescriptClient(plan: ClientPlan): GeneratedClient {
  const { className, version } = plan
  const types = new ClientTypes(plan)
  const writer = new TypeWriter(className, types)
  const { methods, leftOut } = types.select(({ obstacle }) => obstacle)
  // Decode bytes as Buffer only if the signatures use that type, because it does not exist outside Node.
  const usesBuffer = types.module.declarations.flatMap(namesIn).some(({ name }) => name === 'Buffer')
  const bytes = usesBuffer && types.module.find('Buffer') === 'unknown' ? 'Buffer' : 'Uint8Array'
  const text = `/**
 * Calls ${className} through the interface of version ${version}, whichever version the fleet runs. ${WRITTEN_BY}
 *
 * To serve it over HTTP, start a peer with: ${gatewayCommand(plan)}
 *
 *     const client = connect${className}('http://127.0.0.1:7001')
 */

${plan.types === undefined ? '/** The types are unknown, because an earlier release packed this class. */\n' : ''}export interface ${writer.interfaceName} {
${methods.map((one) => `  ${writer.signatureOf(one)}\n`).join('')}}
${types.declarations.map((one) => `\nexport ${writer.textOf(one)}\n`).join('')}
/** @param url the URL of a peer's gateway */
export function connect${className}(url: string, options: ClientOptions = {}): ${writer.interfaceName} {
  const call = callerOf(url, '${className}', options)
  return {
${methods.map(formatCall).join(',\n')}
  }
}

${withUnexecutedErrors(TYPESCRIPT_RUNTIME).replace('__BYTES__', bytes)}`
  return { text, leftOut }
}
