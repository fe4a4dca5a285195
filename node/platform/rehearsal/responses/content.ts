/** Parses the body and the headers of a response into the values that a rehearsal compares. */
import { isUtf8 } from 'node:buffer'
import { Parser } from 'htmlparser2'
import { withoutId } from '../../../../src/overlay/protocol/route-window.ts'
import { Encoded } from '../../../base/encoding/encoded-value.ts'
import { isCall, type Sample } from '../../../peer/daemon/sampling/samples.ts'
import type { Observation } from '../replay/player.ts'
import { parseJson } from './fields.ts'
import { type Page, readPage } from './page.ts'

export interface Content {
  /** An `asset` is a style sheet or a script. */
  format: 'structure' | 'lines' | 'page' | 'asset'
  value: unknown
  page?: Page
  /** For each XML element, its own values and those of its children, at the same paths as in `value`. */
  items?: unknown[]
  hasHeading?: boolean
  /** The text of a JSON body. */
  json?: string
}

/** Returns the contents of the tags by their names. */
function readTags(text: string): Record<string, string[]> {
  const parts: { name: string; text: string }[] = []
  const onopentag = (name: string, attributes: Record<string, string>): void => {
    for (const [key, value] of Object.entries(attributes)) parts.push({ name: `${name}.${key}`, text: value })
    parts.push({ name, text: '' })
  }
  const ontext = (more: string): void => {
    if (parts.length > 0) parts.at(-1)!.text += more
  }
  const onclosetag = (name: string): void => void parts.push({ name, text: '' })
  new Parser({ onopentag, ontext, onclosetag }, { xmlMode: true }).end(text)
  const groups = [...Map.groupBy(parts, ({ name }) => name)]
  return Object.fromEntries(groups.map(([name, some]) => [name, some.flatMap((one) => one.text.trim() || [])]))
}

function readItems(text: string): unknown[] {
  const items: unknown[] = []
  const open: { text: string; attributes: [string, string][]; children: [string, string][] }[] = []
  const onopentag = (name: string, given: Record<string, string>): void => {
    open.push({
      text: '',
      attributes: Object.entries(given).map(([key, one]) => [`${name}.${key}`, one]),
      children: []
    })
  }
  const ontext = (more: string): void => {
    if (open.length > 0) open.at(-1)!.text += more
  }
  const onclosetag = (name: string): void => {
    const element = open.pop()
    if (element === undefined) return
    const own: [string, string][] = [...element.attributes, [name, element.text]]
    open.at(-1)?.children.push(...own)
    const filled = [...own, ...element.children].filter(([, one]) => one.trim() !== '')
    const fields = [...Map.groupBy(filled, ([key]) => key)].map(([key, some]) => [
      key,
      some.map(([, one]) => one.trim())
    ])
    if (fields.length > 0) items.push(Object.fromEntries(fields))
  }
  new Parser({ onopentag, ontext, onclosetag }, { xmlMode: true }).end(text)
  return items
}

/** Splits CSV into rows and cells (RFC 4180). */
function splitTable(text: string, delimiter: string): string[][] {
  const rows: string[][] = []
  const row = [] as string[]
  let cell = ''
  let isQuoted = false
  for (let at = 0; at < text.length; at++) {
    const character = text[at]!
    if (character === '"' && isQuoted && text[at + 1] === '"') cell += text[at++]
    else if (character === '"' && (isQuoted || cell === '')) isQuoted = !isQuoted
    else if (!isQuoted && (character === delimiter || character === '\n')) {
      row.push(cell)
      cell = ''
      if (character === '\n') rows.push(row.splice(0))
    } else if (isQuoted || character !== '\r') cell += character
  }
  return row.length === 0 && cell === '' ? rows : [...rows, [...row, cell]]
}

/** Names the cells by the first row if it looks like a heading, and otherwise by their position. */
function readTable(text: string, expectsHeading = false): Content {
  const line = text.split('\n', 1)[0]!
  const [delimiter] = [',', ';', '\t'].sort((a, b) => line.split(b).length - line.split(a).length)
  const rows = splitTable(text.replace(/^\uFEFF/, ''), delimiter!)
  const names = (rows[0] ?? []).map((cell) => cell.replaceAll(/\W+/g, '_'))
  const firstAt = new Map(names.map((name, at) => [name, at] as const).reverse())
  const areNames = names.map((name, at) => withoutId(name) === name && firstAt.get(name) === at)
  const hasHeading = rows.length > 0 && (expectsHeading || areNames.every(Boolean))
  const records = rows.map((row) =>
    Object.fromEntries(row.map((cell, at) => [(hasHeading && areNames[at] && names[at]) || `column${at + 1}`, cell]))
  )
  const value = { delimiter, heading: hasHeading ? records.shift() : undefined, rows: records }
  return { format: 'structure', value, hasHeading }
}

/** A rehearsal compares its responses again after each run, and pages are slow to parse. The player bounds the kept bodies. */
const pages = new WeakMap<Buffer, Page>()

/** Two texts can differ in their bytes and still mean the same, so only the digest of other bodies says that they differ. */
const OPAQUE_TYPE = /^(image\/(?!svg)|audio\/|video\/|font\/|application\/(octet-stream|pdf|zip|gzip|x-tar|wasm))/i

/** Whether `contentOf` can tell what a response means. */
export const hasContent = ({ body, headers }: Observation): boolean =>
  body!.bytes !== undefined || OPAQUE_TYPE.test(headers?.['content-type'] ?? '')

/** @param old the content to compare with, so that both tables are read in the same way */
export function contentOf(sample: Sample, { body, headers }: Observation, old?: Content): Content {
  const { bytes = Buffer.of(), digest } = body!
  const structure = (value: unknown): Content => ({ format: 'structure', value })
  if (isCall(sample)) return structure(Encoded.from(bytes).value ?? null)
  if (body!.bytes === undefined) return structure(`a large body with the SHA-256 ${digest}`)
  const type = headers?.['content-type']?.toLowerCase() ?? ''
  const isUnicode = isUtf8(bytes)
  const summary = `${bytes.length} bytes with the SHA-256 ${digest}`
  if (!isUnicode && !type.startsWith('text/')) return structure(summary)
  const text = bytes.toString(isUnicode ? 'utf8' : 'latin1')
  const json = parseJson(text)
  if (json !== undefined) return { ...structure(json), json: text }
  if (type.includes('html') && text.includes('<'))
    return { format: 'page', value: summary, page: pages.getOrInsertComputed(bytes, () => readPage(text)) }
  if (/csv|tab-separated/.test(type)) return readTable(text, old?.hasHeading)
  if (/css|javascript/.test(type)) return { format: 'asset', value: summary }
  const tags = /html|xml/.test(type) ? readTags(text) : {}
  if (Object.keys(tags).length === 0) return { format: 'lines', value: text.split('\n') }
  return { ...structure(tags), items: readItems(text) }
}

/** Such links name a page's assets, which belong to its template. */
const ASSET_LINK = /;rel=(preload|modulepreload|prefetch|preconnect|stylesheet)/

/** Returns the values of the compared headers by their paths, without differences in spelling that mean nothing to a client. */
export function headerValuesOf({ headers = {} }: Observation): Map<string, string[]> {
  const compact = (text = '') => text.replaceAll(/[\s"]/g, '')
  const type = compact(headers['content-type'])
    .toLowerCase()
    .replaceAll(/;(charset=utf-?8|boundary=[^;]*)/g, '')
    .replace(/^text\/(xml|javascript)/, 'application/$1')
  const links = compact(headers.link).split(/,(?=<)/)
  return new Map([
    ['header.content-type', type === '' ? [] : [type]],
    ['header.location', headers.location === undefined ? [] : [headers.location]],
    ['header.link', links.filter((link) => link !== '' && !ASSET_LINK.test(link))]
  ])
}
