/**
 * Extracts the method signatures of a class from its sources into one self-contained declaration file (SPEC U20). `pack` adds
 * the file to the bundle, and `upstart init --client` reads it from there.
 */
import type { ClassMethod, Expression, Node, TSDeclareMethod, TSMethodSignature } from '@babel/types'
import { type Found, isClass, type Missing, SourceModule } from '../../base/types/source-module.ts'
import { childrenOf, referenced } from '../../base/types/syntax-tree.ts'

export interface DeclaredTypes {
  /** The TypeScript source of the declarations. */
  text: string
  /** The methods whose types are partly `unknown`, with the reason. */
  unknown: { method: string; why: string }[]
}

/** The first line of every declaration file. */
const HEADER = '// The methods of the class, as its callers see them. Written by "upstart pack" from its sources.\n'

/** The names that generated clients use for their own declarations. An author's type with one of these names has to be renamed. */
const RESERVED = ['CallError', 'ClientOptions', 'Problem', 'Any', 'Literal', 'NotRequired', 'TypeAlias', 'TypedDict']

/** Returns whether a declaration is this package's `Value` type, which is no more informative than `unknown`. */
const isAnyValue = (found: Found | Missing): boolean =>
  typeof found === 'object' &&
  'module' in found &&
  /\b(versions\/author-api|upgrade\/plain-value)\.(d\.)?ts$/.test(found.module.path) &&
  found.node.type === 'TSTypeAliasDeclaration' &&
  found.node.id.name === 'Value'

type Signature = ClassMethod | TSDeclareMethod | TSMethodSignature

/**
 * Generates the declarations for a class.
 * @param path the module that exports the class
 * @param name the name of the generated interface
 * @param methods the methods that callers can use
 */
export function extractDeclarations(path: string, name: string, methods: readonly string[]): DeclaredTypes {
  const writer = new Writer(name)
  const found = SourceModule.open(path).findExport('default')
  const lines = methods.map((method) => `  ${writer.method(found, method)}`)
  const types = writer.declarations()
  const text = [`${HEADER}export interface ${name} {\n${lines.join('\n')}\n}\n`, ...types].join('\n')
  return { text, unknown: writer.unknown }
}

/**
 * Copies signatures from the author's modules, together with the types that the signatures refer to. Each referenced type is
 * queued once and gets a unique name. A type that cannot be copied becomes `unknown`, and is reported in the `unknown` field.
 */
class Writer {
  readonly unknown: DeclaredTypes['unknown'] = []
  /** The output name of each referenced declaration, by its module and position. */
  readonly #names = new Map<string, string>()
  readonly #waiting: (Found & { name: string })[] = []
  readonly #taken: Set<string>
  #method = ''

  constructor(name: string) {
    this.#taken = new Set([name, ...RESERVED])
  }

  method(found: Found | Missing, method: string): string {
    this.#method = method
    const signature = findMethod(found, method)
    if (signature === undefined) {
      this.#lacks('it is inherited from a package, or created at run time')
      return `${method}(...args: unknown[]): unknown`
    }
    const { module, node } = signature
    const { typeParameters, returnType } = node
    const own = typeParameters == null ? '' : this.#text(module, typeParameters)
    const scope = new Set(parametersIn(typeParameters))
    const lastRequired = node.params.findLastIndex((one) => !isOmittable(one))
    const params = node.params.map((one, at) => this.#parameter(module, one, at, scope, at < lastRequired)).join(', ')
    const result = returnType == null ? inferResult(node) : this.#type(module, returnType, scope)
    if (result === undefined) this.#lacks('its result has no type')
    return `${method}${own}(${params}): ${result ?? 'unknown'}`
  }

  /** Returns the declarations of all types that the methods refer to, directly or indirectly. */
  declarations(): string[] {
    const texts: string[] = []
    for (let next = this.#waiting.shift(); next !== undefined; next = this.#waiting.shift()) {
      const { module, node, name } = next
      const parameters = 'typeParameters' in node ? (node.typeParameters as Node | null | undefined) : undefined
      const scope = new Set(parametersIn(parameters))
      const generic = parameters == null ? '' : this.#text(module, parameters, scope)
      if (node.type === 'TSTypeAliasDeclaration')
        texts.push(`export type ${name}${generic} = ${this.#text(module, node.typeAnnotation, scope)}\n`)
      else if (node.type === 'TSInterfaceDeclaration') {
        const above = (node.extends ?? []).map((one) => this.#text(module, one, scope)).join(', ')
        const body = this.#text(module, node.body, scope)
        texts.push(`export interface ${name}${generic}${above === '' ? '' : ` extends ${above}`} ${body}\n`)
      } else if (node.type === 'TSEnumDeclaration') texts.push(`export type ${name} = ${enumText(node)}\n`)
    }
    return texts
  }

  #lacks(why: string): void {
    if (!this.unknown.some((one) => one.method === this.#method && one.why === why))
      this.unknown.push({ method: this.#method, why })
  }

  /**
   * Returns the declaration of a parameter.
   * @param isFollowed whether a required parameter follows, in which case TypeScript does not allow a question mark
   */
  #parameter(module: SourceModule, given: Node, at: number, scope: ReadonlySet<string>, isFollowed: boolean): string {
    const isOptional = given.type === 'AssignmentPattern'
    const rest = given.type === 'RestElement'
    const node = (isOptional ? given.left : rest ? given.argument : given) as Node
    const name = node.type === 'Identifier' ? node.name : `argument${at + 1}`
    const typed = (rest ? given : node) as { typeAnnotation?: Node | null; optional?: boolean | null }
    const mark = isOptional || typed.optional === true ? '?' : ''
    const type = this.#parameterType(module, typed.typeAnnotation, given, scope)
    if (mark !== '' && isFollowed) return `${name}: ${orUndefined(type)}`
    return `${rest ? '...' : ''}${name}${mark}: ${type}`
  }

  #parameterType(module: SourceModule, type: Node | null | undefined, given: Node, scope: ReadonlySet<string>): string {
    if (type != null) return this.#type(module, type, scope)
    const literal = given.type === 'AssignmentPattern' ? kindOf(given.right) : undefined
    if (literal !== undefined) return literal
    this.#lacks('a parameter has no type')
    return given.type === 'RestElement' ? 'unknown[]' : 'unknown'
  }

  #type(module: SourceModule, annotation: Node, scope: ReadonlySet<string>): string {
    const node = annotation.type === 'TSTypeAnnotation' ? annotation.typeAnnotation : annotation
    return this.#text(module, node, scope)
  }

  /** Returns the source of a type, with comments removed and references changed to their output names. */
  #text(module: SourceModule, node: Node, scope: ReadonlySet<string> = new Set()): string {
    const start = node.start!
    const end = node.end!
    const edits = module.comments
      .filter((one) => one.start >= start && one.end <= end)
      .map((one) => ({ start: one.start, end: one.end, text: '' }))
    this.#collect(module, node, scope, edits)
    let text = ''
    let at = start
    for (const edit of edits.sort((a, b) => a.start - b.start)) {
      if (edit.start < at) continue
      text += module.text.slice(at, edit.start) + edit.text
      at = edit.end
    }
    return (text + module.text.slice(at, end)).replaceAll(/\n\s*(?=\n)/g, '')
  }

  #collect(module: SourceModule, node: Node, outer: ReadonlySet<string>, edits: Edit[]): void {
    const replace = (one: Node, text: string) => edits.push({ start: one.start!, end: one.end!, text })
    const scope = new Set([...outer, ...parametersIn((node as { typeParameters?: Node }).typeParameters)])
    if (node.type === 'TSInferType') scope.add(textOfName(node.typeParameter.name))
    if (node.type === 'TSAnyKeyword') return void replace(node, 'unknown')
    if (node.type === 'TSTypeQuery') return void replace(node, this.#constant(module, node.exprName))
    if (node.type === 'TSImportType') {
      this.#lacks('it uses an inline import() type')
      return void replace(node, 'unknown')
    }
    const base =
      node.type === 'TSIndexedAccessType'
        ? node.objectType
        : node.type === 'TSTypeOperator' && node.operator === 'keyof'
          ? node.typeAnnotation
          : undefined
    // `unknown` has no fields, so indexing it would be a type error, and `keyof` would give `never`.
    if (base !== undefined && /^\(*unknown\)*$/.test(this.#text(module, base, scope)))
      return void replace(node, 'unknown')
    const named = referenced(node)
    if (named !== undefined) {
      const [root, isWhole] = named
      const text = isWhole
        ? this.#reference(module, root.name, scope)
        : this.#foreign(module.text.slice(node.start!, node.end!))
      // Replace the whole reference, because `unknown` takes no type arguments.
      if (text === 'unknown') return void replace(node, text)
      if (text !== root.name) replace(root, text)
    }
    for (const child of childrenOf(node)) if (child !== named?.[0]) this.#collect(module, child, scope, edits)
  }

  /** Returns the output name for a type that a module refers to, and queues the type's declaration. */
  #reference(module: SourceModule, name: string, scope: ReadonlySet<string>): string {
    if (scope.has(name)) return name
    const found = module.find(name)
    if (isAnyValue(found)) return 'unknown'
    // A name that the module neither declares nor imports is a built-in type.
    if (found === 'unknown') return name
    if ('package' in found) return this.#foreign(`${name} of ${found.package}`)
    if (!DECLARATIONS.has(found.node.type)) return this.#foreign(name)
    const key = `${found.module.path} ${found.node.start}`
    return this.#names.getOrInsertComputed(key, () => {
      const { id } = found.node as { id?: Node | null }
      const own = id?.type === 'Identifier' ? id.name : name
      let free = own
      for (let count = 2; this.#taken.has(free); count++) free = `${own}${count}`
      this.#taken.add(free)
      this.#waiting.push({ ...found, name: free })
      return free
    })
  }

  #foreign(name: string): string {
    this.#lacks(`it uses the type ${name}, which clients do not have`)
    return 'unknown'
  }

  /** Expands a type such as `typeof COLOURS` to the literal type of that constant. */
  #constant(module: SourceModule, name: Node): string {
    const found = name.type === 'Identifier' ? module.find(name.name) : 'unknown'
    const text = typeof found === 'object' && 'node' in found ? literalType(found.node as Expression) : undefined
    return text ?? this.#foreign(`typeof ${module.text.slice(name.start!, name.end!)}`)
  }
}

const isOmittable = (parameter: Node): boolean =>
  parameter.type === 'AssignmentPattern' ||
  parameter.type === 'RestElement' ||
  ('optional' in parameter && parameter.optional === true)

export const orUndefined = (type: string): string => `${/^\w+$/.test(type) ? type : `(${type})`} | undefined`

interface Edit {
  start: number
  end: number
  text: string
}

const DECLARATIONS: ReadonlySet<string> = new Set([
  'TSTypeAliasDeclaration',
  'TSInterfaceDeclaration',
  'TSEnumDeclaration'
])

/** The types of literal expressions, by the kind of syntax node. */
const KINDS: Readonly<Record<string, string>> = {
  StringLiteral: 'string',
  TemplateLiteral: 'string',
  NumericLiteral: 'number',
  BooleanLiteral: 'boolean',
  BigIntLiteral: 'bigint',
  NullLiteral: 'null'
}
const COMPARISONS: ReadonlySet<string> = new Set(['==', '!=', '===', '!==', '<', '<=', '>', '>=', 'in', 'instanceof'])

function kindOf(node: Node): string | undefined {
  if (node.type === 'BinaryExpression' && COMPARISONS.has(node.operator)) return 'boolean'
  if (node.type === 'UnaryExpression' && node.operator === '-')
    return KINDS[node.argument.type] === 'bigint' ? 'bigint' : undefined
  return node.type === 'UnaryExpression' && node.operator === '!' ? 'boolean' : KINDS[node.type]
}

/**
 * Infers the return type of a method without an annotation. This works only if the method returns nothing, or only literals and
 * comparisons.
 */
function inferResult(method: Signature): string | undefined {
  if (method.type !== 'ClassMethod' || method.generator) return undefined
  const returned = returnedBy(method.body)
  const kinds = new Set(returned.map((one) => (one === null ? 'void' : kindOf(one))))
  if (kinds.has(undefined) || (kinds.size > 1 && kinds.has('void'))) return undefined
  const result = kinds.size === 0 ? 'void' : [...kinds].join(' | ')
  return method.async ? `Promise<${result}>` : result
}

const returnedBy = (node: Node): (Node | null)[] =>
  node.type === 'ReturnStatement'
    ? [node.argument ?? null]
    : /Function|^Class|ObjectMethod/.test(node.type)
      ? []
      : childrenOf(node).flatMap(returnedBy)

/** Finds a method in a class or in its base classes. Base classes are searched only if their sources are available. */
function findMethod(found: Found | Missing, method: string): { module: SourceModule; node: Signature } | undefined {
  if (typeof found === 'string' || 'package' in found) return undefined
  const { module, node } = found
  // For code without sources, `upstart init` generates an interface that declares the methods.
  if (node.type === 'TSInterfaceDeclaration') {
    const own = node.body.body.find(
      (one) => one.type === 'TSMethodSignature' && one.key.type === 'Identifier' && one.key.name === method
    )
    return own === undefined ? undefined : { module, node: own as TSMethodSignature }
  }
  if (!isClass(node)) return undefined
  const members = node.body.body.filter(
    (one): one is ClassMethod | TSDeclareMethod =>
      (one.type === 'ClassMethod' || one.type === 'TSDeclareMethod') &&
      !one.static &&
      one.key.type === 'Identifier' &&
      one.key.name === method
  )
  // If the method is overloaded, use the first overload. Callers do not see the signature of the implementation.
  const own = members.find((one) => one.type === 'TSDeclareMethod') ?? members[0]
  if (own !== undefined) return { module, node: own }
  const base = node.superClass?.type === 'TSAsExpression' ? node.superClass.expression : node.superClass
  return base?.type === 'Identifier' ? findMethod(module.find(base.name), method) : undefined
}

function parametersIn(parameters: Node | null | undefined): string[] {
  if (parameters?.type !== 'TSTypeParameterDeclaration') return []
  return parameters.params.map(({ name }) => textOfName(name))
}

const textOfName = (name: string | { name: string }): string => (typeof name === 'string' ? name : name.name)

/** Returns the type of a literal constant, or undefined if its value is computed. */
function literalType(node: Expression): string | undefined {
  if (node.type === 'TSAsExpression' || node.type === 'TSSatisfiesExpression') return literalType(node.expression)
  if (node.type === 'StringLiteral') return JSON.stringify(node.value)
  if (node.type === 'NumericLiteral' || node.type === 'BooleanLiteral') return String(node.value)
  if (node.type === 'ArrayExpression') {
    const types = node.elements.map((one) => (one === null ? undefined : literalType(one as Expression)))
    return types.includes(undefined) ? undefined : `readonly [${types.join(', ')}]`
  }
  if (node.type !== 'ObjectExpression') return undefined
  const fields = node.properties.map((one) => {
    if (one.type !== 'ObjectProperty' || one.computed) return undefined
    const value = literalType(one.value as Expression)
    const name = one.key.type === 'Identifier' ? one.key.name : literalType(one.key as Expression)
    return value === undefined || name === undefined ? undefined : `readonly ${name}: ${value}`
  })
  return fields.includes(undefined) ? undefined : `{ ${fields.join('; ')} }`
}

function enumText(node: Extract<Node, { type: 'TSEnumDeclaration' }>): string {
  const { members } = node.body ?? node
  let next = 0
  const values = members!.map(({ initializer }) => {
    const value = initializer == null ? String(next) : literalType(initializer)
    next = Number(value) + 1
    return value
  })
  return values.includes(undefined) ? 'unknown' : values.join(' | ')
}
