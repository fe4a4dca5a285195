/** Parses the author's modules and resolves names to their declarations, following imports and re-exports (SPEC U20). */
import { readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type ParseResult, type ParserPlugin, parse } from '@babel/parser'
import type { Class, Node, Statement } from '@babel/types'
import { ENTRY_FILES } from './own-package.ts'

/** A declaration and the module that contains it. */
export interface Found {
  module: SourceModule
  node: Node
}

/** Why a name has no declaration that can be copied. Either the name comes from a package, or it is not declared at all. */
export type Missing = { package: string } | 'unknown'

interface Imported {
  from: string
  /** The name under which the other module exports it. */
  name: string
}

/** Resolves an import path to a file. For a JavaScript module, it prefers the type declarations next to it. */
function resolveImport(path: string): string | undefined {
  const plain = path.replace(/\.[cm]?js$/, '')
  const candidates = [path, path.replace(/\.ts$/, '.d.ts'), `${path}.ts`, `${path}/index.ts`]
  return (plain === path ? candidates : [`${plain}.d.ts`, `${plain}.ts`, path]).find(
    (one) => statSync(one, { throwIfNoEntry: false })?.isFile() === true
  )
}

/** Parses a module. A file that is not valid TypeScript, such as imported JSON, is treated as empty. */
function parsed(path: string, text: string): Pick<ParseResult, 'program' | 'comments'> {
  const plugins: ParserPlugin[] = [['typescript', { dts: path.endsWith('.d.ts') }], 'decorators']
  if (/x$/.test(path)) plugins.push('jsx')
  const options = { sourceType: 'module', plugins, errorRecovery: true } as const
  try {
    return parse(text, options)
  } catch (error) {
    if (error instanceof SyntaxError) return parse('', options)
    throw error
  }
}

/**
 * The top-level declarations, imports and exports of one parsed module. Imported modules are parsed on demand, and each is
 * parsed only once.
 */
export class SourceModule {
  readonly path: string
  readonly text: string
  readonly comments: readonly { start: number; end: number }[]
  readonly #known: Map<string, SourceModule>
  /** The types, classes and constants of this module, by their local names. */
  readonly #declared = new Map<string, Node>()
  readonly #imported = new Map<string, Imported>()
  readonly #exported = new Map<string, Imported | string>()
  /** The modules that this module re-exports with `export * from`. */
  readonly #passed: string[] = []
  /** The exports that are currently being looked up. This stops the recursion when modules re-export each other. */
  readonly #wanted = new Set<string>()

  private constructor(path: string, text: string, known: Map<string, SourceModule>) {
    this.path = path
    this.text = text
    this.#known = known
    const { program, comments } = parsed(path, text)
    this.comments = (comments ?? []) as { start: number; end: number }[]
    for (const one of program.body) this.#read(one)
  }

  /** Parses a module. @param text the source, if it should not be read from `path` */
  static open(path: string, text = readFileSync(path, 'utf8'), known = new Map<string, SourceModule>()): SourceModule {
    return known.getOrInsertComputed(path, () => new SourceModule(path, text, known))
  }

  #read(statement: Statement): void {
    if (statement.type === 'ImportDeclaration') {
      for (const one of statement.specifiers) {
        if (one.type === 'ImportNamespaceSpecifier') continue
        const name = one.type === 'ImportDefaultSpecifier' ? 'default' : nameOf(one.imported)
        this.#imported.set(one.local.name, { from: statement.source.value, name })
      }
    } else if (statement.type === 'ExportAllDeclaration') this.#passed.push(statement.source.value)
    else if (statement.type === 'ExportDefaultDeclaration') {
      const { declaration } = statement
      if (declaration.type === 'Identifier') this.#exported.set('default', declaration.name)
      else {
        this.#declared.set('default', declaration)
        this.#exported.set('default', 'default')
        this.#declare(declaration)
      }
    } else if (statement.type === 'ExportNamedDeclaration') {
      for (const name of statement.declaration == null ? [] : this.#declare(statement.declaration))
        this.#exported.set(name, name)
      for (const one of statement.specifiers) {
        if (one.type !== 'ExportSpecifier') continue
        const name = nameOf(one.local)
        this.#exported.set(
          nameOf(one.exported),
          statement.source == null ? name : { from: statement.source.value, name }
        )
      }
    } else this.#declare(statement)
  }

  /** Records a declaration, and returns the names that it declares. */
  #declare(node: Node): string[] {
    if (node.type === 'VariableDeclaration')
      return node.declarations.flatMap(({ id, init }) => {
        if (id.type !== 'Identifier' || init == null) return []
        this.#declared.set(id.name, init)
        return [id.name]
      })
    if (!('id' in node) || node.id?.type !== 'Identifier') return []
    this.#declared.set(node.id.name, node)
    return [node.id.name]
  }

  get declarations(): Node[] {
    return [...this.#declared.values()]
  }

  /** Resolves a name that is used in this module to its declaration. */
  find(name: string): Found | Missing {
    const node = this.#declared.get(name)
    if (node !== undefined) return { module: this, node }
    const imported = this.#imported.get(name)
    return imported === undefined ? 'unknown' : this.#follow(imported)
  }

  findExport(name: string): Found | Missing {
    const exported = this.#exported.get(name)
    if (typeof exported === 'string') return this.find(exported)
    if (exported !== undefined) return this.#follow(exported)
    if (this.#wanted.has(name)) return 'unknown'
    this.#wanted.add(name)
    let found: Found | Missing = 'unknown'
    for (const from of this.#passed) {
      found = this.#follow({ from, name })
      if (typeof found === 'object' && 'node' in found) break
    }
    this.#wanted.delete(name)
    return found
  }

  #follow({ from, name }: Imported): Found | Missing {
    const own = ENTRY_FILES.get(from)
    if (own === undefined && !/^\.\.?\//.test(from)) return { package: from }
    const path = own ?? resolveImport(join(dirname(this.path), from))
    const found = path === undefined ? 'unknown' : SourceModule.open(path, undefined, this.#known).findExport(name)
    // Do not return 'unknown' for an imported name, because callers would mistake it for a built-in type.
    return found === 'unknown' ? { package: from } : found
  }
}

const nameOf = (node: { type: string; name?: string; value?: string }): string => node.name ?? node.value ?? ''

export const isClass = (node: Node): node is Class =>
  node.type === 'ClassDeclaration' || node.type === 'ClassExpression'
