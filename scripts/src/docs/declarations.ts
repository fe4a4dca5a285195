/**
 * Uses the compiler to extract the declarations that modules export, and the declarations that those depend on. The result has
 * signatures and comments, but no bodies or private members.
 */
import { join, relative } from 'node:path'
import {
  type ClassDeclaration,
  type Expression,
  type FunctionDeclaration,
  type Identifier,
  type Node,
  SyntaxKind,
  type TypeAliasDeclaration,
  type VariableDeclaration
} from 'typescript/ast'
import {
  API,
  type Checker,
  type Symbol as Name,
  NodeBuilderFlags,
  SignatureKind,
  SymbolFlags,
  type Type
} from 'typescript/sync'

export interface Declaration {
  name: string
  /** The path of the declaring file, relative to the root and without an extension. */
  module: string
  /** The offset of the declaration in its file. */
  position: number
  text: string
  /** Whether programs can import the declaration. If not, it is included because an exported declaration uses it. */
  isExported: boolean
}

const FLAGS = NodeBuilderFlags.NoTruncation | NodeBuilderFlags.UseSingleQuotesForStringLiteralType

type FunctionLike = Pick<FunctionDeclaration, 'parameters' | 'type' | 'typeParameters'> & Node & { body?: Node }

const isFunction = (node: Node | undefined): node is FunctionLike & Expression =>
  node?.kind === SyntaxKind.ArrowFunction || node?.kind === SyntaxKind.FunctionExpression

interface Printed {
  text: string
  /** The nodes in the text that may refer to other declarations. */
  shown: readonly Node[]
  /** The type to append to `text`, if the code infers the type from a value such as a schema. */
  inferred?: Type
}

interface Found extends Declaration {
  inferred: Type | undefined
}

export class Declarations {
  readonly #root: string
  readonly #api: API
  readonly #checker: Checker
  readonly #exportsOf: (module: string) => readonly Name[]
  /** The name under which each symbol is exported, by symbol id. */
  readonly #exported = new Map<number, string>()
  readonly #found = new Map<number, Found>()
  /** The names of types that are inferred from schemas, by type id. Types that contain an inferred type refer to it by name. */
  readonly #inferred = new Map<number, string>()

  /** @param project the path of a tsconfig.json under `root` */
  constructor(root: string, project: string) {
    this.#root = root
    this.#api = new API({ cwd: root })
    const [found] = this.#api.createSnapshot({ openProjects: [project] }).getProjects()
    const { program, checker } = found!
    this.#checker = checker
    this.#exportsOf = (module) => {
      const file = program.getSourceFile(join(root, `${module}.ts`))
      if (file === undefined) throw new Error(`the project has no ${module}.ts`)
      return checker.getExportsOfModule(checker.getSymbolAtLocation(file)!)
    }
  }

  close(): void {
    this.#api.close()
  }

  /**
   * Returns, for each module, its exported names and the declarations to document under it. These are the exports that no
   * earlier module has, plus the types that they use and that none of the modules exports.
   */
  of(modules: readonly string[]): { exported: string[]; declarations: Declaration[] }[] {
    for (const known of [this.#exported, this.#found, this.#inferred]) known.clear()
    const all = modules.map((module) => this.#exportsOf(module))
    for (const one of all.flat()) this.#exported.set(this.#original(one).id, one.name)
    const found = all.map((symbols) => {
      const before = this.#found.size
      for (const one of symbols) this.#add(this.#original(one))
      return { exported: symbols.map(({ name }) => name), declarations: [...this.#found.values()].slice(before) }
    })
    // Inferred types can refer to each other, so they are expanded only after all of them have been found.
    for (const one of this.#found.values())
      if (one.inferred !== undefined) one.text += this.#members(one.inferred, one.name)
    return found
  }

  #original(symbol: Name): Name {
    return (symbol.flags & SymbolFlags.Alias) === 0 ? symbol : this.#checker.getAliasedSymbol(symbol)
  }

  #add(symbol: Name): void {
    if (this.#found.has(symbol.id)) return
    const exportedAs = this.#exported.get(symbol.id)
    const isExported = exportedAs !== undefined
    const node = symbol.declarations[0]?.resolve()
    const module = node === undefined ? '..' : relative(this.#root, node.getSourceFile().fileName)
    if (node === undefined || module.startsWith('..') || module.includes('node_modules')) return
    const printed = this.#print(node, isExported)
    if (printed === undefined) {
      if (isExported) throw new Error(`${module}: ${symbol.name} is no declaration that can be shown`)
      return
    }
    const isRenamed = isExported && exportedAs !== symbol.name
    const renaming = isRenamed ? `\nexport { ${symbol.name} as ${exportedAs} }` : ''
    const text = `${commentOf(node)}${isExported && !isRenamed ? 'export ' : ''}${printed.text}${renaming}`
    const position = node.getStart()
    const { inferred } = printed
    if (inferred !== undefined) this.#inferred.set(inferred.id, symbol.name)
    const place = { module: module.replace(/\.ts$/, ''), position }
    this.#found.set(symbol.id, { name: symbol.name, ...place, text, isExported, inferred })
    const used = this.#checker.getSymbolAtLocation(printed.shown.flatMap(identifiersIn))
    for (const one of used.map((symbol) => symbol && this.#original(symbol)))
      if (one !== undefined && !this.#exported.has(one.id)) this.#add(one)
  }

  #print(node: Node, isExported: boolean): Printed | undefined {
    switch (node.kind) {
      case SyntaxKind.InterfaceDeclaration:
        return { text: node.getText().replace(/^export /, ''), shown: [node] }
      case SyntaxKind.TypeAliasDeclaration:
        return this.#alias(node as TypeAliasDeclaration)
      case SyntaxKind.ClassDeclaration:
        return this.#class(node as ClassDeclaration, isExported)
      case SyntaxKind.FunctionDeclaration:
        return this.#function(`function ${(node as FunctionDeclaration).name!.text}`, node as FunctionDeclaration)
      case SyntaxKind.VariableDeclaration:
        return this.#variable(node as VariableDeclaration)
      default:
        return undefined
    }
  }

  #variable(node: VariableDeclaration): Printed | undefined {
    if (node.name.kind !== SyntaxKind.Identifier) return undefined
    const { initializer, type, name } = node
    if (type === undefined && isFunction(initializer)) return this.#function(`function ${name.text}`, initializer)
    const shownType = type?.getText() ?? this.#checker.typeToString(this.#checker.getTypeAtLocation(name)!, node, FLAGS)
    return { text: `const ${name.text}: ${shownType}`, shown: type === undefined ? [] : [type] }
  }

  /** Prints a function's signature, including the types that the compiler infers. */
  #function(name: string, node: FunctionLike): Printed {
    const { typeParameters, parameters, type } = node
    const list = (nodes: readonly Node[] | undefined) => nodes?.map((one) => one.getText()).join(', ') ?? ''
    const shownParameters = parameters.map(({ dotDotDotToken, name: given, questionToken, type: of, initializer }) => {
      const isOptional = questionToken !== undefined || initializer !== undefined
      const shown = of?.getText() ?? this.#checker.typeToString(this.#checker.getTypeAtLocation(given)!, node, FLAGS)
      return `${dotDotDotToken === undefined ? '' : '...'}${nameOf(given)}${isOptional ? '?' : ''}: ${shown}`
    })
    const generics = typeParameters === undefined ? '' : `<${list(typeParameters)}>`
    const head = `${name}${generics}(${shownParameters.join(', ')})`
    return {
      text: node.kind === SyntaxKind.Constructor ? head : `${head}: ${type?.getText() ?? this.#returned(node)}`,
      shown: [
        ...(typeParameters ?? []),
        ...parameters.flatMap((one) => one.type ?? []),
        ...(type === undefined ? [] : [type])
      ]
    }
  }

  #returned(node: Node): string {
    const signature = this.#checker.getSignatureFromDeclaration(node)!
    return this.#checker.typeToString(this.#checker.getReturnTypeOfSignature(signature)!, node, FLAGS)
  }

  /** Prints a class without its private members. If the class is not exported, its constructor and static members are omitted too. */
  #class(node: ClassDeclaration, isExported: boolean): Printed {
    const shown: Node[] = [...(node.typeParameters ?? []), ...(node.heritageClauses ?? [])]
    const members: string[] = []
    for (const member of node.members) {
      const { name, modifiers = [] } = member as Node & { name?: Node; modifiers?: readonly Node[] }
      const words = modifiers.map((one) => one.getText()).filter((word) => word !== 'async' && word !== 'override')
      const isStatic = words.includes('static')
      if (words.includes('private') || name?.kind === SyntaxKind.PrivateIdentifier) continue
      if (!isExported && (isStatic || member.kind === SyntaxKind.Constructor)) continue
      const printed = this.#member(member, name)
      members.push(indented(`${commentOf(member)}${[...words, printed.text].join(' ')}`))
      shown.push(...printed.shown)
    }
    const words = node.modifiers?.map((one) => one.getText()).filter((word) => word === 'abstract') ?? []
    const generics =
      node.typeParameters === undefined ? '' : `<${node.typeParameters.map((one) => one.getText()).join(', ')}>`
    const heritage = node.heritageClauses?.map((one) => ` ${one.getText()}`).join('') ?? ''
    const head = [...words, `class ${node.name!.text}${generics}${heritage}`].join(' ')
    return { text: members.length === 0 ? `${head} {}` : `${head} {\n${members.join('\n')}\n}`, shown }
  }

  #member(member: Node, name: Node | undefined): Printed {
    switch (member.kind) {
      case SyntaxKind.Constructor:
        return this.#function('constructor', member as unknown as FunctionLike)
      case SyntaxKind.MethodDeclaration:
        return this.#function(nameAndMark(member, name!), member as unknown as FunctionLike)
      case SyntaxKind.GetAccessor: {
        const { text, shown } = this.#function(name!.getText(), member as unknown as FunctionLike)
        return { text: `readonly ${text.replace('()', '')}`, shown }
      }
      default: {
        const { type } = member as Node & { type?: Node }
        const inferred = () => this.#checker.typeToString(this.#checker.getTypeAtLocation(name!)!, member, FLAGS)
        const text = `${nameAndMark(member, name!)}: ${type?.getText() ?? inferred()}`
        return { text, shown: type === undefined ? [] : [type] }
      }
    }
  }

  /** Prints a type alias. A type that is inferred from a value, such as a schema, is expanded to show its members. */
  #alias(node: TypeAliasDeclaration): Printed {
    const { name, type, typeParameters } = node
    if (typeParameters !== undefined || !this.#isInferred(type))
      return { text: node.getText().replace(/^export /, ''), shown: [node] }
    return { text: `type ${name.text} = `, shown: [], inferred: this.#checker.getTypeFromTypeNode(type)! }
  }

  /** Returns whether the type uses `typeof` on a value that is not exported. */
  #isInferred(type: Node): boolean {
    const values = [...type.getText().matchAll(/\btypeof (\w+)/g)].map(([, name]) => name!)
    const names = identifiersIn(type).filter((one) => values.includes(one.getText()))
    return names.some((one) => !this.#exported.has(this.#original(this.#checker.getSymbolAtLocation(one)!).id))
  }

  /** @param own the name of the type that is being defined, which must be expanded rather than referred to by name */
  #members(type: Type, own?: string): string {
    const known = this.#inferred.get(type.id)
    if (known !== undefined && known !== own) return known
    const plain = this.#checker.typeToString(type, undefined, FLAGS)
    if (!plain.includes('{')) return plain
    if (type.isUnionType()) return this.#union(type.getTypes())
    if (this.#checker.isArrayType(type)) {
      const [element] = this.#checker.getTypeArguments(type as never)
      const text = this.#members(element!)
      return text.includes(' | ') && !text.startsWith('{') ? `(${text})[]` : `${text}[]`
    }
    if (type.getAliasSymbol()?.name === 'Record') {
      const [key, value] = type.getAliasTypeArguments!()
      return `Record<${this.#members(key!)}, ${this.#members(value!)}>`
    }
    const members = this.#properties(type)
    return members.length === 0 ? plain : literal(members)
  }

  /** Prints a union. Properties that all of its members share are shown only once. */
  #union(types: readonly Type[]): string {
    const all = types.map((one) => this.#properties(one))
    const common = all[0]!.filter((line) => all.every((lines) => lines.includes(line)))
    if (common.length < 2) return types.map((one) => this.#members(one)).join(' | ')
    const own = all.map((lines) => literal(lines.filter((line) => !common.includes(line))))
    return `${literal(common)} & (${own.join(' | ')})`
  }

  /** Returns the properties of an object type with their comments. The list is empty for functions and non-object types. */
  #properties(type: Type): string[] {
    if (!type.isObjectType() || this.#checker.getSignaturesOfType(type, SignatureKind.Call).length > 0) return []
    return this.#checker.getPropertiesOfType(type).map((property) => {
      const isOptional = (property.flags & SymbolFlags.Optional) !== 0
      const text = this.#members(this.#checker.getTypeOfSymbol(property)!)
      const comment = property.getDocumentationComment(this.#checker)
      const line = `${property.name}${isOptional ? '?' : ''}: ${isOptional ? text.replace(/^undefined \| | \| undefined$/, '') : text}`
      return `${comment === '' ? '' : `/** ${comment} */\n`}${line}`
    })
  }
}

function literal(members: readonly string[]): string {
  const short = `{ ${members.join('; ')} }`
  return short.length <= 80 && !short.includes('\n') ? short : `{\n${indented(members.join('\n'))}\n}`
}

const indented = (text: string): string => text.replaceAll(/^(?=.)/gm, '  ')

const nameAndMark = (member: Node & { postfixToken?: Node }, name: Node): string =>
  `${name.getText()}${member.postfixToken?.getText() === '?' ? '?' : ''}`

/** Returns the name of a parameter. A destructured parameter is shown as `options`. */
const nameOf = (name: Node): string => (name.kind === SyntaxKind.Identifier ? (name as Identifier).text : 'options')

/** Returns the doc comment of a declaration, without its indentation. */
function commentOf(node: Node): string {
  const owner = node.kind === SyntaxKind.VariableDeclaration ? node.parent.parent : node
  const comment = owner.jsDoc?.at(-1)?.getText()
  if (comment === undefined) return ''
  return `${comment.replaceAll(/^\s+\*/gm, ' *')}\n`
}

function identifiersIn(node: Node): Node[] {
  if (node.kind === SyntaxKind.Identifier) return [node]
  const found: Node[] = []
  node.forEachChild((child) => void found.push(...identifiersIn(child)))
  return found
}
