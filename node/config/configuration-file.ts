/** Reads and writes the configuration as a YAML file (SPEC J1). A JSON file is read too, since JSON is YAML. */
import { readFileSync } from 'node:fs'
import { Document, isMap, isNode, LineCounter, type Node, type Pair, parseDocument, type Scalar, visit } from 'yaml'
import { EMPTY_FILE, mistakenFor } from '../../src/canonical-json.ts'
import { attempt, Refusal } from '../../src/errors.ts'
import { decodeText } from '../../src/text-decoding.ts'
import { obstacle } from '../os/system-errors.ts'
import { type Configuration, FIELDS, type Kind, type Sources } from './settings.ts'

export interface ConfigurationFile {
  values: Record<string, unknown>
  /** File, line and column of the value at this path, or of the nearest one around it. */
  placeOf(path: readonly PropertyKey[]): string
  /** With its comments. */
  document: Document
}

const TEXTS: ReadonlySet<Kind> = new Set<Kind>(['text', 'list', 'pairs'])
/** Settings of which each part is a text. A duration may be a number, too. */
const TEXT_FIELDS = new Set<string>(
  FIELDS.filter(({ name, kind }) => TEXTS.has(kind) && !name.endsWith('Ms')).map(({ name }) => name)
)

/** @throws Refusal Usage, with line and column. */
export function readFile(path: string): ConfigurationFile {
  const lineCounter = new LineCounter()
  // The parser takes the line ends of old Macs for no ends.
  const { undecoded, ...read } = textOf(path)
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
    throw new Refusal('Usage', `${path}: no names with values`, { fix: 'write for example "logLevel: info"' })
  // Comments may have any encoding.
  if (undecoded !== undefined && JSON.stringify(document.toJS()).includes('\u{fffd}')) throw undecoded
  for (const { key, value } of contents?.items ?? [])
    if (isNode(value) && TEXT_FIELDS.has(String(key))) keepAsWritten(value)
  const placeOf = (names: readonly PropertyKey[]): string => {
    // The position of a setting is that of its name; an element of a list has only a value.
    const parent = names.length > 1 ? document.getIn(names.slice(0, -1), true) : contents
    const pair = isMap(parent) ? parent.items.find(({ key }) => String(key) === String(names.at(-1))) : undefined
    const node = pair?.key ?? document.getIn(names, true)
    if (isNode(node) && node.range) return place(node.range[0])
    return names.length > 1 ? placeOf(names.slice(0, -1)) : path
  }
  return { values: (document.toJS() ?? {}) as Record<string, unknown>, placeOf, document }
}

/** YAML takes 25921e05, 0123, 1.10 and true for no texts, and would write most of them differently. */
function keepAsWritten(node: Node): void {
  visit(node, {
    Scalar: (_, one) => {
      if (typeof one.value === 'number' || typeof one.value === 'boolean') one.value = one.source ?? String(one.value)
    }
  })
}

/** `undecoded`: the refusal of a character that the text has a replacement for. */
function textOf(path: string): { text: string; undecoded?: Refusal } {
  let bytes: Buffer
  try {
    bytes = readFileSync(path)
  } catch (error) {
    throw new Refusal('Usage', `--config ${path}: cannot be read: ${obstacle(error)}`, {
      fix: 'give the path of a YAML file'
    })
  }
  const text = attempt(() => decodeText(path, bytes))
  const mistaken = mistakenFor(typeof text === 'string' ? Buffer.from(text) : bytes)
  // A file without any setting is one, too.
  if (mistaken !== undefined && mistaken !== EMPTY_FILE)
    throw new Refusal('Usage', `--config ${path}: ${mistaken.problem}`, { fix: mistaken.fix })
  if (typeof text === 'string') return { text }
  return {
    text: bytes.toString('utf8'),
    undecoded: new Refusal('Usage', `--config ${text.problem}`, { fix: text.fix })
  }
}

/** The whole configuration as a file, with the source of each value in a comment. */
export function written(configuration: Configuration, sources: Sources): string {
  const document = new Document(Object.fromEntries(FIELDS.map(({ name }) => [name, configuration[name]])))
  for (const { key, value } of (document.contents as unknown as { items: Pair<Scalar<string>, Node>[] }).items) {
    // One line for each setting, with its comment at the end.
    if (value !== null && 'items' in value) value.flow = true
    value!.comment = ` ${sources.get(key.value) ?? 'default'}`
  }
  return document.toString({ lineWidth: 0, flowCollectionPadding: false })
}

/**
 * What was given, as a file: the configuration file with its comments, and the values of flags and variables in their places. Defaults
 * are left out: other releases may have others, and refuse settings that they do not know.
 *
 * @param isJson without comments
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
    // The comment beside a value is about the setting.
    if (isNode(before)) value.comment = before.comment ?? null
    document.set(name, value)
  }
  return isJson
    ? `${JSON.stringify(document.toJS(), null, 2)}\n`
    : document.toString({ lineWidth: 0, flowCollectionPadding: false })
}
