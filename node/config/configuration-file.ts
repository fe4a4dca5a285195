/** Reads and writes the configuration as a YAML file (SPEC J1). JSON files work too, because JSON is valid YAML. */
import { readFileSync } from 'node:fs'
import { Document, isMap, isNode, LineCounter, type Node, type Pair, parseDocument, type Scalar, visit } from 'yaml'
import { EMPTY_FILE, mistakenFor } from '../../src/canonical-json.ts'
import { attempt, Refusal } from '../../src/errors.ts'
import { decodeText } from '../../src/text-decoding.ts'
import { obstacle } from '../os/system-errors.ts'
import { type Configuration, FIELDS, type Kind, type Sources } from './settings.ts'

export interface ConfigurationFile {
  values: Record<string, unknown>
  /** Returns the file, line and column of the value at this path, or of its nearest enclosing value. */
  placeOf(path: readonly PropertyKey[]): string
  /** The parsed document, including its comments. */
  document: Document
}

const TEXTS: ReadonlySet<Kind> = new Set<Kind>(['text', 'list', 'pairs'])
/** The settings whose values consist only of strings. Durations are excluded, because they may be numbers. */
const TEXT_FIELDS = new Set<string>(
  FIELDS.filter(({ name, kind }) => TEXTS.has(kind) && !name.endsWith('Ms')).map(({ name }) => name)
)

/** Parses a configuration file. @throws Refusal `Usage`, with the line and column of the error. */
export function readFile(path: string): ConfigurationFile {
  const lineCounter = new LineCounter()
  // Line endings are normalized, because the parser does not recognize a lone carriage return.
  const { undecoded, ...read } = readText(path)
  const text = read.text.replaceAll(/\r\n?/g, '\n')
  const document = parseDocument(text, { lineCounter, prettyErrors: false })
  const place = (offset: number): string => {
    const { line, col } = lineCounter.linePos(offset)
    return `${path}:${line}:${col}`
  }
  const [mistake] = document.errors
  if (mistake !== undefined) throw new Refusal('Usage', `${place(mistake.pos[0])}: ${mistake.message}`)
  const { contents } = document
  if (contents !== null && !isMap(contents))
    throw new Refusal('Usage', `${path}: the file is not a mapping of setting names to values`, {
      fix: 'write one setting per line, such as "logLevel: info"'
    })
  // Invalid UTF-8 is an error only in keys and values. Comments may use any encoding.
  if (undecoded !== undefined && JSON.stringify(document.toJS()).includes('\u{fffd}')) throw undecoded
  for (const { key, value } of contents?.items ?? [])
    if (isNode(value) && TEXT_FIELDS.has(String(key))) keepAsWritten(value)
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

/** Reads the file as text, replacing any invalid bytes. If there were any, `undecoded` is the error to throw if they turn out to matter. */
function readText(path: string): { text: string; undecoded?: Refusal } {
  let bytes: Buffer
  try {
    bytes = readFileSync(path)
  } catch (error) {
    throw new Refusal('Usage', `--config ${path}: cannot be read: ${obstacle(error)}`, {
      fix: 'specify the path of a YAML file'
    })
  }
  const text = attempt(() => decodeText(path, bytes))
  const mistaken = mistakenFor(typeof text === 'string' ? Buffer.from(text) : bytes)
  // An empty file is a valid configuration.
  if (mistaken !== undefined && mistaken !== EMPTY_FILE)
    throw new Refusal('Usage', `--config ${path}: ${mistaken.problem}`, { fix: mistaken.fix })
  if (typeof text === 'string') return { text }
  return {
    text: bytes.toString('utf8'),
    undecoded: new Refusal('Usage', `--config ${text.problem}`, { fix: text.fix })
  }
}

/** Formats the complete configuration as YAML, with a comment that gives the source of each value. */
export function written(configuration: Configuration, sources: Sources): string {
  const document = new Document(Object.fromEntries(FIELDS.map(({ name }) => [name, configuration[name]])))
  for (const { key, value } of (document.contents as unknown as { items: Pair<Scalar<string>, Node>[] }).items) {
    // Flow style keeps each setting on one line, with its comment at the end.
    if (value !== null && 'items' in value) value.flow = true
    value!.comment = ` ${sources.get(key.value) ?? 'default'}`
  }
  return document.toString({ lineWidth: 0, flowCollectionPadding: false })
}

/**
 * Formats only the settings that were given explicitly: the configuration file with its comments, updated with the values of
 * flags and variables. Defaults are omitted, because another release may have different defaults, and would reject any setting
 * that it does not know.
 * @param isJson Whether to write JSON, which drops the comments.
 */
export function givenAsFile(
  configuration: Configuration,
  sources: Sources,
  file: ConfigurationFile | null,
  isJson: boolean
): string {
  const document = file?.document.clone() ?? new Document({})
  for (const { name } of FIELDS) {
    const source = sources.get(name)
    if (source === undefined || source === file?.placeOf([name])) continue
    const before = document.get(name, true)
    const value = document.createNode(configuration[name], { flow: true }) as Node
    // The comment next to the old value describes the setting, so it is kept.
    if (isNode(before)) value.comment = before.comment ?? null
    document.set(name, value)
  }
  return isJson
    ? `${JSON.stringify(document.toJS(), null, 2)}\n`
    : document.toString({ lineWidth: 0, flowCollectionPadding: false })
}
