/**
 * Reads the YAML that users write: service files, settings, context files and scenarios. The limits keep the time and the stack
 * small for any text. What an earlier release accepted, but is probably a mistake, gets a warning, so that the file keeps working.
 */
import {
  type Alias,
  Composer,
  type CST,
  type Document,
  isAlias,
  isCollection,
  isNode,
  isPair,
  isScalar,
  Lexer,
  LineCounter,
  type Node,
  Parser,
  type Scalar
} from 'yaml'
import { errorMessage } from './error-codes.ts'
import { Refusal } from './errors.ts'
import { nameInvisible, show } from './field-issues.ts'

/** The limit on the size of a file. Its aliases may add as much again. */
export const MAX_YAML_BYTES = 4 * 1024 * 1024
export const OVERSIZE = {
  problem: 'it is larger than 4 MiB, the limit for YAML',
  fix: 'check that it is the right file'
}
const MAX_WARNINGS = 10
const MAX_DEPTH = 100
/** These leave room for the 10,000 faults that a generated scenario may have. */
const MAX_KEYS = 100_000
const MAX_ITEMS = 250_000
/** The library searches all earlier anchors and aliases for each alias. */
const MAX_REFERENCES = 10_000

const QUOTE = 'put the value in quotes'
const RETYPE = 'delete it, or type an ordinary space instead'
const TOO_DEEP = `values are nested more than ${MAX_DEPTH} levels deep`

export interface YamlDialect {
  /** The name of the refusals. */
  code: 'Usage' | 'Malformed'
  formatPlace(line: number, column: number): string
  /** Whether the values under a top-level key stay strings. YAML would read 25921e05, 0123 and 1.10 as other numbers. */
  isText?(key: string): boolean
  /** Whether to merge `<<` and to allow repeated keys, as Ruby does. */
  isRuby?: boolean
}

/** How many levels a value has, and how many characters its aliases add. */
interface Extent {
  levels: number
  added: number
}

/** Returns what is wrong with a number such as 10.000. A fraction would not need the last zero. */
export function describeThousands(text: string): string | undefined {
  if (!/^[1-9]\d{0,2}\.\d\d0$/.test(text)) return undefined
  return `${text} means ${Number(text)}; write ${text.replace('.', '')} or ${Number(text)}`
}

/** A parsed YAML text with its positions. The constructor throws a `Refusal` for the first mistake. */
export class YamlText {
  /** The parsed document, including its comments. */
  readonly document: Document.Parsed
  readonly value: unknown
  readonly warnings: string[] = []
  readonly #source: string
  readonly #dialect: YamlDialect
  readonly #lines = new LineCounter()
  /** What an alias of each anchor would add. It is null until the anchored value ends. */
  readonly #anchors = new Map<string, Extent | null>()
  #references = 0

  constructor(text: string, dialect: YamlDialect) {
    // The parser does not recognise a lone carriage return.
    this.#source = text.replaceAll(/\r\n?/g, '\n')
    this.#dialect = dialect
    this.#lines.addNewLine(0)
    if (text.length > MAX_YAML_BYTES) throw this.#refusal(0, OVERSIZE.problem, OVERSIZE.fix)
    this.document = this.#compose()
    if (this.#check(this.document.contents, 0, false).added > MAX_YAML_BYTES)
      throw this.#refusal(0, 'the file has too many aliases, which add more than 4 MiB', 'repeat fewer values')
    try {
      this.value = this.document.toJS({ maxAliasCount: -1 })
    } catch (error) {
      throw this.#refusal(0, errorMessage(error))
    }
  }

  placeAt(offset: number): string {
    const { line, col } = this.#lines.linePos(offset)
    return this.#dialect.formatPlace(line, col)
  }

  /** Returns the offset of the key or list item at a path, or of the nearest enclosing one that the text has. */
  findOffset(path: readonly PropertyKey[]): number | undefined {
    let node: unknown = this.document.contents
    let offset: number | undefined
    for (const step of path) {
      if (!isCollection(node)) break
      const items: unknown[] = node.items
      const item = items.find((one, index) => String(isPair(one) ? one.key : index) === String(step))
      offset = startOf(isPair(item) ? item.key : item) ?? offset
      node = isPair(item) ? item.value : item
    }
    return offset
  }

  /** Returns a node as it is written. */
  sourceOf({ range }: Node): string {
    return this.#source.slice(range?.[0], range?.[1])
  }

  #refusal(at: number | Node, problem: string, fix?: string): Refusal {
    const place = this.placeAt(typeof at === 'number' ? at : (startOf(at) ?? 0))
    return new Refusal(this.#dialect.code, `${place}: ${problem}`, { fix })
  }

  #compose(): Document.Parsed {
    // The library's own search for repeated keys takes quadratic time.
    const composer = new Composer({ uniqueKeys: false, ...(this.#dialect.isRuby === true && { merge: true }) })
    let first: Refusal | undefined
    // The library would create an Error for every further mistake, which takes minutes for a large file that is not YAML.
    const onError = (at: number | number[] | CST.Token, code: string, message: string, isWarning = false): void => {
      const offset = typeof at === 'number' ? at : Array.isArray(at) ? at[0]! : at.offset
      if (!isWarning) first ??= this.#explain(offset, message, code)
    }
    Reflect.set(composer, 'onError', onError)
    const [document, second] = composer.compose(this.#parse(), true, this.#source.length)
    if (first !== undefined) throw first
    const [stray] = document!.errors
    if (stray !== undefined) throw this.#explain(stray.pos[0], stray.message)
    if (second !== undefined) throw this.#refusal(second.range[0], 'a second document begins here', 'remove this line')
    return document!
  }

  /** Feeds the parser one token at a time, in order to stop as soon as a limit is exceeded. */
  *#parse(): Generator<CST.Token> {
    const parser = new Parser(this.#lines.addNewLine)
    let keys = 0
    let items = 0
    for (const lexeme of new Lexer().lex(this.#source)) {
      for (const token of parser.next(lexeme)) {
        yield token
        if (token.type === 'error') return
      }
      // The stack also holds the document and a scalar.
      if (parser.stack.length > MAX_DEPTH + 2) throw this.#refusal(parser.offset, TOO_DEEP, 'use fewer levels')
      if (lexeme === ':' || lexeme === '?') keys += 1
      if (lexeme === ',' || lexeme === '-') items += 1
      if (keys > MAX_KEYS) throw this.#refusal(0, `the file has more than ${MAX_KEYS} keys`, OVERSIZE.fix)
      if (items > MAX_ITEMS) throw this.#refusal(0, `the file has more than ${MAX_ITEMS} list items`, OVERSIZE.fix)
    }
    yield* parser.end()
  }

  /** Looks for what pasting leaves behind, because the parser reports only its consequences. */
  #explain(offset: number, message: string, code?: string): Refusal {
    const fence = this.#source.search(/^(```|~~~)/m)
    if (fence >= 0)
      return this.#refusal(fence, 'this line is a Markdown fence', 'keep only the text between the fences')
    const { line } = this.#lines.linePos(offset)
    for (const start of this.#lines.lineStarts.slice(Math.max(0, line - 2), line + 1)) {
      const name = nameMisplaced(this.#source.slice(start).split(/[\n#]/, 1)[0]!.replace(/^ +/, ''))
      if (name !== undefined) return this.#refusal(start, `this line has ${name}`, RETYPE)
    }
    if (code === 'TAB_AS_INDENT') return this.#refusal(offset, 'YAML does not allow tabs for indentation', 'use spaces')
    const fix = 'correct the YAML, and put a value that contains ": " or begins with a symbol in quotes'
    return this.#refusal(offset, message.split('\n')[0]!.slice(0, 200), fix)
  }

  /** Checks a node and everything in it. @param depth the number of collections around the node */
  #check(node: unknown, depth: number, isText: boolean): Extent {
    const extent = { levels: 0, added: 0 }
    if (!isNode(node)) return extent
    if (isAlias(node) || node.anchor !== undefined) this.#references += 1
    if (this.#references > MAX_REFERENCES)
      throw this.#refusal(node, `the file has more than ${MAX_REFERENCES} anchors and aliases`, 'write the values out')
    if (isAlias(node)) return this.#resolve(node, depth)
    if (node.anchor !== undefined) this.#anchors.set(node.anchor, null)
    if (isScalar(node)) this.#checkScalar(node, isText)
    const keys = new Set<unknown>()
    for (const item of isCollection(node) ? node.items : []) {
      if (isPair(item)) this.#checkKey(item.key, keys, depth)
      const beginsText = depth === 0 && isPair(item) && this.#dialect.isText?.(String(item.key)) === true
      for (const child of isPair(item) ? [item.key, item.value] : [item]) {
        const { levels, added } = this.#check(child, depth + 1, isText || beginsText)
        extent.levels = Math.max(extent.levels, levels + 1)
        extent.added += added
      }
    }
    // An anchor of the same name inside this node is the later one, and stays in force.
    if (node.anchor !== undefined && this.#anchors.get(node.anchor) === null)
      this.#anchors.set(node.anchor, { ...extent, added: extent.added + this.sourceOf(node).length })
    return extent
  }

  #resolve(alias: Alias, depth: number): Extent {
    const extent = this.#anchors.get(alias.source)
    if (extent === undefined)
      throw this.#refusal(alias, `YAML reads *${alias.source} as an alias, but there is no such anchor`, QUOTE)
    if (extent === null)
      throw this.#refusal(alias, `the alias *${alias.source} refers to a value that contains it`, QUOTE)
    if (depth + extent.levels > MAX_DEPTH) throw this.#refusal(alias, TOO_DEEP, 'use fewer levels')
    return extent
  }

  #checkKey(key: unknown, earlier: Set<unknown>, depth: number): void {
    if (isCollection(key))
      throw this.#refusal(key, 'YAML reads these brackets as a key that is a list or a mapping', QUOTE)
    if (!isScalar(key) || this.#dialect.isRuby === true) return
    if (earlier.has(key.value))
      throw this.#refusal(key, `keys must be unique, but ${show(key.value)} is set twice`, 'remove one of them')
    earlier.add(key.value)
    // No format has such a key at the top, whereas a label further down may have any name.
    const name = depth === 0 ? nameInvisible(String(key.value)) : undefined
    if (name !== undefined) throw this.#refusal(key, `this line has ${name}`, RETYPE)
  }

  #checkScalar(scalar: Scalar, isText: boolean): void {
    const { value, source = '', type } = scalar
    const warn = (text: string): void => {
      if (this.warnings.length < MAX_WARNINGS) this.warnings.push(`${this.placeAt(startOf(scalar) ?? 0)}: ${text}`)
    }
    if (isText && ['number', 'boolean'].includes(typeof value)) scalar.value = source
    const thousands = typeof scalar.value === 'number' ? describeThousands(source) : undefined
    if (thousands !== undefined) warn(thousands)
    const name = type === 'PLAIN' ? nameMisplaced(source) : undefined
    if (name === undefined) return
    if (scalar === this.document.contents && source.includes(':'))
      throw this.#refusal(scalar, `this text has ${name}`, RETYPE)
    warn(`${name} is part of this text; ${RETYPE}`)
  }
}

const startOf = (node: unknown): number | undefined => (isNode(node) ? node.range?.[0] : undefined)

/** Names an invisible character that stands where a space would have a meaning: at either end, or after punctuation. */
const nameMisplaced = (text: string): string | undefined =>
  nameInvisible(text.match(/^.|(?<=[:,-]).|.$/g)?.join('') ?? '')
