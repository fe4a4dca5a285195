/** Parses the YAML files that people edit by hand: a peer's configuration and a fleet's context file (SPEC C60). */
import { type Document, isMap, isNode, LineCounter, type Node, parseDocument, visit } from 'yaml'
import { EMPTY_FILE, mistakenFor } from '../../src/canonical-json.ts'
import { attempt, Refusal } from '../../src/errors.ts'
import { decodeText } from '../../src/text-decoding.ts'

export interface YamlFile {
  values: Record<string, unknown>
  /** Returns the file, line and column of the value at this path, or of its nearest enclosing value. */
  placeOf(path: readonly PropertyKey[]): string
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
  const document = parseDocument(text.replaceAll(/\r\n?/g, '\n'), { lineCounter, prettyErrors: false })
  const place = (offset: number): string => {
    const { line, col } = lineCounter.linePos(offset)
    return `${path}:${line}:${col}`
  }
  const [mistake] = document.errors
  if (mistake !== undefined) throw new Refusal('Usage', `${place(mistake.pos[0])}: ${mistake.message}`)
  const { contents } = document
  if (contents !== null && !isMap(contents))
    throw new Refusal('Usage', `${path}: the file is not a mapping of setting names to values`, {
      fix: `write one setting per line, such as "${example}"`
    })
  // Invalid UTF-8 is an error only in keys and values. Comments may use any encoding.
  if (undecoded !== undefined && JSON.stringify(document.toJS()).includes('\u{fffd}')) throw undecoded
  for (const { key, value } of contents?.items ?? []) if (isNode(value) && isText(String(key))) keepAsWritten(value)
  const placeOf = (names: readonly PropertyKey[]): string => {
    // Errors in a setting are reported at the position of its key. A list element has no key, so the position of its value is
    // used.
    const parent = names.length > 1 ? document.getIn(names.slice(0, -1), true) : contents
    const pair = isMap(parent) ? parent.items.find(({ key }) => String(key) === String(names.at(-1))) : undefined
    const node = pair?.key ?? document.getIn(names, true)
    if (isNode(node) && node.range) return place(node.range[0])
    return names.length > 1 ? placeOf(names.slice(0, -1)) : path
  }
  return { values: (document.toJS() ?? {}) as Record<string, unknown>, placeOf, document }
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
