/**
 * Evaluates the modules of a bundle again, as a new process would. Node never frees an ES module, whether it was imported or
 * created with `vm`. Each module is therefore compiled once into a function, whose results are garbage like any other value.
 */
import { readFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { compileFunction, constants } from 'node:vm'
import type { parse } from '@babel/parser'

type Exports = Record<string, unknown>
type Factory = (load: (specifier: string) => Promise<Exports>, meta: object) => Promise<Exports>
type Statement = ReturnType<typeof parse>['program']['body'][number]

interface Span {
  start?: number | null
  end?: number | null
}

/** The parameters of a factory. A bundle is unlikely to use these names. */
const LOAD = '$upstartLoad'
const META = '$upstartMeta'

const factories = new Map<string, Factory>()

const quoteName = (name: { name: string } | { value: string }): string =>
  JSON.stringify('name' in name ? name.name : name.value)

/** Translates an import into declarations, and an export into fields of the result. The bundler emits no other forms. */
function translate(statement: Statement): { imports: string[]; exports: string[] } | undefined {
  const loaded = ({ value }: { value: string }): string => `(await ${LOAD}(${JSON.stringify(value)}))`
  if (statement.type === 'ExportAllDeclaration') return { imports: [], exports: [`...${loaded(statement.source)}`] }
  if (statement.type === 'ExportNamedDeclaration') {
    const named = statement.specifiers.filter((one) => one.type === 'ExportSpecifier')
    return {
      imports: [],
      exports: named.map((one) => `${quoteName(one.exported)}: ${JSON.parse(quoteName(one.local))}`)
    }
  }
  if (statement.type !== 'ImportDeclaration') return undefined
  const module = loaded(statement.source)
  const bindings = statement.specifiers.map((one) => {
    if (one.type === 'ImportNamespaceSpecifier') return `const ${one.local.name} = ${module};`
    const name = one.type === 'ImportSpecifier' ? quoteName(one.imported) : '"default"'
    return `const ${one.local.name} = ${module}[${name}];`
  })
  return { imports: [`${module};`, ...bindings], exports: [] }
}

function listImportMetas(root: object): Span[] {
  const found: Span[] = []
  const left: any[] = [root]
  for (let node = left.pop(); node !== undefined; node = left.pop()) {
    if (node.type === 'MetaProperty' && node.meta.name === 'import') found.push(node)
    for (const child of Object.values(node)) if (typeof child === 'object' && child !== null) left.push(child)
  }
  return found
}

function compile(path: string, parser: { parse: typeof parse }): Factory {
  const source = readFileSync(path, 'utf8')
  const { program } = parser.parse(source, { sourceType: 'module', attachComment: false })
  const edits = listImportMetas(program).map((span) => ({ span, text: META }))
  const imports: string[] = []
  const exports: string[] = []
  for (const statement of program.body) {
    const translated = translate(statement)
    if (translated === undefined) continue
    imports.push(...translated.imports)
    exports.push(...translated.exports)
    edits.push({ span: statement, text: ';' })
  }
  let body = ''
  let at = program.interpreter?.end ?? 0
  for (const { span, text } of edits.sort((one, other) => one.span.start! - other.span.start!)) {
    body += source.slice(at, span.start!) + text
    at = span.end!
  }
  const code = `${imports.join('')}${body}${source.slice(at)}\nreturn { ${exports.join(', ')} }`
  const options = { filename: path, importModuleDynamically: constants.USE_MAIN_CONTEXT_DEFAULT_LOADER }
  return compileFunction(`'use strict'; return (async () => {${code}})()`, [LOAD, META], options) as Factory
}

/** The modules of one simulated process. Each file is evaluated once, and the modules of Node are shared with all others. */
export class ModuleInstances {
  readonly #loaded = new Map<string, Promise<Exports>>()

  load(path: string): Promise<Exports> {
    return this.#loaded.getOrInsertComputed(path, async () => {
      const meta = { url: pathToFileURL(path).href, filename: path, dirname: dirname(path) }
      const load = (specifier: string): Promise<Exports> =>
        specifier.startsWith('.') ? this.load(resolve(meta.dirname, specifier)) : import(specifier)
      // Most checks confirm nothing, and need not load the parser.
      const parser = await import('@babel/parser')
      const factory = factories.getOrInsertComputed(path, () => compile(path, parser))
      return await factory(load, meta)
    })
  }
}
