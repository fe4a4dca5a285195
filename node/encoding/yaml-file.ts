/** Parses the YAML files that people edit by hand: a peer's configuration and a fleet's context file (SPEC C60). */
import { type Document, isCollection, isMap, isNode, LineCounter, type Node, parseDocument, visit } from 'yaml'
import { EMPTY_FILE, mistakenFor } from '../../src/canonical-json.ts'
import { attempt, Refusal } from '../../src/errors.ts'
import { decodeText } from '../../src/text-decoding.ts'

export interface YamlFile {
  values: Record<string, unknown>
  /** Returns the file, line and column of the value at this path, or of its nearest enclosing value. */
  placeOf(path: readonly PropertyKey[]): string
  /** Returns the file, line and column at which a node begins. */
  placeOfNode(node: Node): string
  /** Returns a node as it is written in the file. */
  sourceOf(node: Node): string
  /** The parsed document, including its comments. */
  document: Document
}

export interface YamlFormat {
  /** The flag that names the file, followed by a space. It precedes messages about the file as a whole. */
  flag: string
  /** A valid line, for error messages. */
  example: string
  /** Whether the values under a top-level key consist only of strings. */
  isText(key: string): boolean
}

/** @param path The name of the file, for error messages. @throws Refusal `Usage`, with the line and column of the error. */
export function parseYamlFile(path: string, bytes: Buffer, { flag, example, isText }: YamlFormat): YamlFile {
  const lineCounter = new LineCounter()
  const { undecoded, text } = decode(path, bytes, flag)
  // Line endings are normalized, because the parser does not recognize a lone carriage return.
  const source = text.replaceAll(/\r\n?/g, '\n')
  const document = parseDocument(source, { lineCounter, prettyErrors: false })
  const place = (offset: number): string => {
    const { line, col } = lineCounter.linePos(offset)
    return `${path}:${line}:${col}`
  }
  const placeOfNode = (node: Node): string => place(node.range?.[0] ?? 0)
  const sourceOf = ({ range }: Node): string => source.slice(range?.[0], range?.[1])
  const [mistake] = document.errors
  if (mistake?.code === 'MULTIPLE_DOCS')
    throw new Refusal('Usage', `${place(mistake.pos[0])}: a second document begins here`, { fix: 'remove this line' })
  if (mistake !== undefined) throw new Refusal('Usage', `${place(mistake.pos[0])}: ${mistake.message}`)
  const { contents } = document
  if (contents !== null && !isMap(contents))
    throw new Refusal('Usage', `${placeOfNode(contents)}: the file is not a mapping of setting names to values`, {
      fix: `write one setting per line, such as "${example}"`
    })
  checkSymbols(document, placeOfNode)
  for (const { key, value } of contents?.items ?? []) if (isNode(value) && isText(String(key))) keepAsWritten(value)
  const values = toValues(document, place(0))
  // Invalid UTF-8 is an error only in keys and values. Comments may use any encoding.
  if (undecoded !== undefined && JSON.stringify(values).includes('\u{fffd}')) throw undecoded
  const placeOf = (names: readonly PropertyKey[]): string => {
    // Errors in a setting are reported at the position of its key. A list element has no key, so the position of its value is
    // used.
    const parent = names.length > 1 ? document.getIn(names.slice(0, -1), true) : contents
    const pair = isMap(parent) ? parent.items.find(({ key }) => String(key) === String(names.at(-1))) : undefined
    const node = pair?.key ?? document.getIn(names, true)
    if (isNode(node) && node.range) return place(node.range[0])
    return names.length > 1 ? placeOf(names.slice(0, -1)) : path
  }
  return { values, placeOf, placeOfNode, sourceOf, document }
}

/** Refuses the unquoted values that the parser accepts but cannot convert, such as `*.md` and `{{name}}`. */
function checkSymbols(document: Document, placeOfNode: (node: Node) => string): void {
  const refuse = (node: Node, problem: string): never => {
    throw new Refusal('Usage', `${placeOfNode(node)}: ${problem}`, { fix: 'put the value in quotes' })
  }
  visit(document, {
    Alias: (_, alias, enclosing) => {
      const target = alias.resolve(document)
      if (target === undefined) refuse(alias, `YAML reads *${alias.source} as an alias, but there is no such anchor`)
      else if (enclosing.includes(target))
        refuse(alias, `the alias *${alias.source} refers to a value that contains it`)
    },
    Pair: (_, { key }) => {
      if (isCollection(key)) refuse(key, 'YAML reads these brackets as a key that is a list or a mapping')
    }
  })
}

function toValues(document: Document, start: string): Record<string, unknown> {
  try {
    return (document.toJS() ?? {}) as Record<string, unknown>
  } catch (cause) {
    // The parser limits how far aliases may expand.
    if (!(cause instanceof ReferenceError)) throw cause
    throw new Refusal('Usage', `${start}: the file has too many aliases`, { fix: 'write their values out', cause })
  }
}

/**
 * Keeps scalars as the strings that the user wrote. YAML would parse 25921e05, 0123, 1.10 and true as numbers or booleans, and
 * most of them would not survive a round trip.
 */
function keepAsWritten(node: Node): void {
  visit(node, {
    Scalar: (_, one) => {
      if (typeof one.value === 'number' || typeof one.value === 'boolean') one.value = one.source ?? String(one.value)
    }
  })
}

/** Decodes the file, replacing any invalid bytes. If there were any, `undecoded` is the error to throw if they turn out to matter. */
function decode(path: string, bytes: Buffer, flag: string): { text: string; undecoded?: Refusal } {
  const text = attempt(() => decodeText(path, bytes))
  const mistaken = mistakenFor(typeof text === 'string' ? Buffer.from(text) : bytes)
  // An empty file is a mapping without entries.
  if (mistaken !== undefined && mistaken !== EMPTY_FILE)
    throw new Refusal('Usage', `${flag}${path}: ${mistaken.problem}`, { fix: mistaken.fix })
  if (typeof text === 'string') return { text }
  return { text: bytes.toString('utf8'), undecoded: new Refusal('Usage', `${flag}${text.problem}`, { fix: text.fix }) }
}
