/** Decodes the YAML files that are a mapping of settings: a service file, a peer's configuration and a context file (SPEC C60). */
import { closeSync, openSync, readSync } from 'node:fs'
import { type Document, isMap, type Node } from 'yaml'
import { EMPTY_FILE, mistakenFor } from '../../../src/canonical-json.ts'
import { attempt, Refusal } from '../../../src/errors.ts'
import { decodeText } from '../../../src/text-decoding.ts'
import { MAX_YAML_BYTES, OVERSIZE, YamlText } from '../../../src/yaml-reader.ts'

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
  /** The values that are probably mistakes, each with its position. */
  warnings: string[]
}

export interface YamlFormat {
  /** The flag that names the file, followed by a space. It precedes messages about the file as a whole. */
  flag: string
  /** A valid line, for error messages. */
  example: string
  /** Whether the values under a top-level key consist only of strings. */
  isText(key: string): boolean
}

/** Nearly every file is smaller than this. A buffer for the largest file would trigger needless full garbage collections. */
const INITIAL_BUFFER_BYTES = 64 * 1024

/** Reads no more of a file than `parseYamlFile` needs in order to refuse its size. The file may be a pipe. */
export function readYamlBytes(path: string, refuse: (cause: unknown) => never): Buffer {
  let bytes = Buffer.allocUnsafe(INITIAL_BUFFER_BYTES)
  let file: number | undefined
  try {
    file = openSync(path, 'r')
    for (let length = 0; ;) {
      if (length === INITIAL_BUFFER_BYTES) bytes = Buffer.concat([bytes], MAX_YAML_BYTES + 1)
      const count = readSync(file, bytes, length, bytes.length - length, null)
      if (count === 0) return bytes.subarray(0, length)
      length += count
    }
  } catch (error) {
    return refuse(error)
  } finally {
    if (file !== undefined) closeSync(file)
  }
}

/** @param path The name of the file, for error messages. @throws Refusal `Usage`, with the line and column of the error. */
export function parseYamlFile(path: string, bytes: Buffer, { flag, example, isText }: YamlFormat): YamlFile {
  const { undecoded, text } = decode(path, bytes, flag)
  const yaml = new YamlText(text, { code: 'Usage', formatPlace: (line, column) => `${path}:${line}:${column}`, isText })
  const placeOfNode = (node: Node): string => yaml.placeAt(node.range?.[0] ?? 0)
  const { document, warnings } = yaml
  const { contents } = document
  if (contents !== null && !isMap(contents))
    throw new Refusal('Usage', `${placeOfNode(contents)}: the file is not a mapping of setting names to values`, {
      fix: `write one setting per line, such as "${example}"`
    })
  const values = (yaml.value ?? {}) as Record<string, unknown>
  // Invalid UTF-8 is an error only in keys and values. Comments may use any encoding.
  if (undecoded !== undefined && JSON.stringify(values).includes('\u{fffd}')) throw undecoded
  const placeOf = (names: readonly PropertyKey[]): string => {
    const offset = yaml.findOffset(names)
    return offset === undefined ? path : yaml.placeAt(offset)
  }
  return { values, placeOf, placeOfNode, sourceOf: (node) => yaml.sourceOf(node), document, warnings }
}

/** Decodes the file, replacing any invalid bytes. If there were any, `undecoded` is the error to throw if they turn out to matter. */
function decode(path: string, bytes: Buffer, flag: string): { text: string; undecoded?: Refusal } {
  const text = attempt(() => decodeText(path, bytes))
  const oversize = bytes.length > MAX_YAML_BYTES ? OVERSIZE : undefined
  const mistaken = mistakenFor(typeof text === 'string' ? Buffer.from(text) : bytes) ?? oversize
  // An empty file is a mapping without entries.
  if (mistaken !== undefined && mistaken !== EMPTY_FILE)
    throw new Refusal('Usage', `${flag}${path}: ${mistaken.problem}`, { fix: mistaken.fix })
  if (typeof text === 'string') return { text }
  return { text: bytes.toString('utf8'), undecoded: new Refusal('Usage', `${flag}${text.problem}`, { fix: text.fix }) }
}
