/** Translates the TypeScript types of a class into Python type hints (SPEC U21). A type that Python cannot express becomes `Any`. */
import type { Node, TSTypeElement } from '@babel/types'
import type { SourceModule } from '../../base/types/source-module.ts'
import { KEYWORDS, type PythonNames } from './python-names.ts'

const PLAIN: Readonly<Record<string, string>> = {
  TSStringKeyword: 'str',
  TSNumberKeyword: 'float',
  TSBigIntKeyword: 'int',
  TSBooleanKeyword: 'bool',
  TSNullKeyword: 'None',
  TSUndefinedKeyword: 'None',
  TSVoidKeyword: 'None'
}
const CLASSES: Readonly<Record<string, string>> = { Date: 'datetime.datetime', Uint8Array: 'bytes', Buffer: 'bytes' }

/** Returns whether a name can be a field of a TypedDict class. Python would mangle a name that begins with two underscores. */
const isName = (text: string): boolean =>
  /^(?!__)[A-Za-z_]\w*$/.test(text) && (text === 'self' || !KEYWORDS.includes(text))

interface Field {
  name: string
  type: string
  isOptional: boolean
}

/** Produces type hints, and collects the TypedDict classes and aliases that they need. Each named type is declared only once. */
export class PythonTypes {
  readonly #module: SourceModule
  /** The generated declarations in dependency order, so nested types come first. */
  readonly #texts: string[] = []
  /** The hint for each type that has been translated, by its TypeScript name. */
  readonly #done = new Map<string, string>()
  /** The names of the TypedDict classes. */
  readonly #records = new Set<string>()
  readonly #names: PythonNames

  constructor(module: SourceModule, names: PythonNames) {
    this.#module = module
    this.#names = names
  }

  get declarations(): readonly string[] {
    return this.#texts
  }

  /** Returns the type hint for a type. @param place the name to use if the type is anonymous and needs a declaration */
  hint(given: Node | null | undefined, place: string): string {
    if (given == null) return 'Any'
    const node = given.type === 'TSTypeAnnotation' ? given.typeAnnotation : given
    const plain = PLAIN[node.type]
    if (plain !== undefined) return plain
    if (node.type === 'TSParenthesizedType' || node.type === 'TSOptionalType')
      return this.hint(node.typeAnnotation, place)
    if (node.type === 'TSTypeOperator')
      return node.operator === 'readonly' ? this.hint(node.typeAnnotation, place) : 'Any'
    if (node.type === 'TSArrayType') return `list[${this.hint(node.elementType, place)}]`
    if (node.type === 'TSTupleType') {
      const types = node.elementTypes.map((one) =>
        this.hint(one.type === 'TSNamedTupleMember' ? one.elementType : one, place)
      )
      return `list[${united(types)}]`
    }
    if (node.type === 'TSUnionType') return united(node.types.map((one) => this.hint(one, place)))
    if (node.type === 'TSLiteralType') return literalHint(node.literal)
    if (node.type === 'TSTypeLiteral') return this.#unnamed(place, this.#fieldsOf(node.members, place))
    if (node.type === 'TSTypeReference' && node.typeName.type === 'Identifier')
      return this.#named(node.typeName.name, (node.typeArguments as { params?: Node[] } | null)?.params ?? [], place)
    return 'Any'
  }

  #named(name: string, args: readonly Node[], place: string): string {
    const found = this.#module.find(name)
    if (found === 'unknown') {
      const [first, second] = args
      if (Object.hasOwn(CLASSES, name)) return CLASSES[name]!
      if (/^(Readonly)?Array$/.test(name)) return `list[${this.hint(first, place)}]`
      if (name === 'Record') return `dict[str, ${this.hint(second, place)}]`
      return /^(Promise|Readonly|NonNullable)$/.test(name) ? this.hint(first, place) : 'Any'
    }
    if ('package' in found) return 'Any'
    if (!this.#done.has(name)) {
      const own = this.#names.take(name)
      this.#done.set(name, own)
      if (!this.#declare(own, found.node)) {
        this.#done.set(name, 'Any')
        // A nested type that was declared in the meantime may already refer to this name.
        if (this.#texts.some((text) => text.includes(own))) this.#texts.push(`${own}: TypeAlias = Any\n`)
      }
    }
    return this.#done.get(name)!
  }

  /** Declares a named type. Returns false if Python cannot express it. */
  #declare(name: string, node: Node): boolean {
    if ((node as { typeParameters?: Node | null }).typeParameters != null) return false
    if (node.type === 'TSInterfaceDeclaration') {
      const bases = (node.extends ?? []).map(({ expression }) =>
        expression.type === 'Identifier' ? this.#baseOf(expression.name) : undefined
      )
      const fields = this.#fieldsOf(node.body.body, name)
      return !bases.includes(undefined) && this.#record(name, fields, bases as string[]) === name
    }
    if (node.type !== 'TSTypeAliasDeclaration') return false
    const { typeAnnotation: type } = node
    if (type.type === 'TSTypeLiteral') return this.#record(name, this.#fieldsOf(type.members, name), []) === name
    if (type.type === 'TSIntersectionType') return this.#joined(name, type.types)
    // The alias is written as a string, because types may refer to each other.
    this.#texts.push(`${name}: TypeAlias = ${JSON.stringify(this.hint(type, name))}\n`)
    return true
  }

  /** Declares an intersection such as `OldOrder & { guest: string }` as a TypedDict with base classes. */
  #joined(name: string, types: readonly Node[]): boolean {
    const bases: (string | undefined)[] = []
    const members: TSTypeElement[] = []
    for (const one of types) {
      if (one.type === 'TSTypeLiteral') members.push(...one.members)
      else
        bases.push(
          one.type === 'TSTypeReference' && one.typeName.type === 'Identifier'
            ? this.#baseOf(one.typeName.name)
            : undefined
        )
    }
    return !bases.includes(undefined) && this.#record(name, this.#fieldsOf(members, name), bases as string[]) === name
  }

  /** Returns the Python name of a type if it is a TypedDict class, and can therefore be a base class. */
  #baseOf(name: string): string | undefined {
    const hint = this.#named(name, [], name)
    return this.#records.has(hint) ? hint : undefined
  }

  #fieldsOf(members: readonly TSTypeElement[], place: string): Field[] | undefined {
    const fields = members.map((one): Field | undefined => {
      if (one.type !== 'TSPropertySignature' || one.key.type !== 'Identifier' || !isName(one.key.name)) return undefined
      const { name } = one.key
      const type = this.hint(one.typeAnnotation, place + name[0]!.toUpperCase() + name.slice(1))
      return { name, type, isOptional: one.optional === true }
    })
    return fields.includes(undefined) ? undefined : (fields as Field[])
  }

  #unnamed(place: string, fields: readonly Field[] | undefined): string {
    const isDeclared = typeof this.#module.find(place) === 'object'
    return this.#record(fields === undefined ? place : this.#names.take(isDeclared ? `${place}_` : place), fields, [])
  }

  #record(name: string, fields: readonly Field[] | undefined, bases: readonly string[]): string {
    if (fields === undefined) return 'dict[str, Any]'
    const lines = fields.map((one) => `    ${one.name}: ${one.isOptional ? `NotRequired[${one.type}]` : one.type}`)
    const above = bases.length === 0 ? 'TypedDict' : [...new Set(bases)].join(', ')
    this.#records.add(name)
    this.#texts.push(`class ${name}(${above}):\n${lines.length === 0 ? '    pass' : lines.join('\n')}\n`)
    return name
  }
}

const united = (types: readonly string[]): string =>
  types.includes('Any') ? 'Any' : [...new Set(types)].join(' | ') || 'Any'

export const pythonString = (text: string): string => `'${JSON.stringify(text).slice(1, -1).replaceAll("'", "\\'")}'`

function literalHint(literal: Node): string {
  if (literal.type === 'StringLiteral') return `Literal[${pythonString(literal.value)}]`
  if ((literal.type === 'UnaryExpression' ? literal.argument : literal).type === 'BigIntLiteral') return 'int'
  if (literal.type === 'TemplateLiteral') return 'str'
  if (literal.type === 'BooleanLiteral') return `Literal[${literal.value ? 'True' : 'False'}]`
  return literal.type === 'NumericLiteral' && Number.isSafeInteger(literal.value)
    ? `Literal[${literal.value}]`
    : 'float'
}
