/** Finds where each value of a JSON text is written, so that it can be written in the same way again. */

/** A value and its place in a text. */
export interface Span {
  readonly text: string
  readonly parent: Span | undefined
  /** The key in an object. The items of an array have the array's key, followed by "[]". */
  readonly key: string
  /** What `JSON.parse` has made of the value. */
  readonly value: unknown
  /** The position after the preceding bracket or comma. */
  readonly from: number
  /** In an array, both equal `start`. */
  readonly keyStart: number
  readonly keyEnd: number
  readonly start: number
  end: number
  /** The position of the following comma or bracket. */
  to: number
  /** The members of an object or the items of an array, in the order of the text. */
  members: Span[] | undefined
  /** Whether this is an object with numeric or repeated keys, whose order JavaScript does not keep. */
  hasOwnOrder: boolean
}

const [SPACE, QUOTE, COMMA, BACKSLASH, CLOSING_BRACKET, CLOSING_BRACE] = [32, 34, 44, 92, 93, 125]

export const textOf = ({ text, start, end }: Span): string => text.slice(start, end)
export const isArraySpan = (span: Span | undefined): span is Span => span?.text[span.start] === '['
export const isObjectSpan = (span: Span | undefined): span is Span => span?.text[span.start] === '{'

function skipSpace(text: string, from: number): number {
  let at = from
  while (text.charCodeAt(at) <= SPACE) at += 1
  return at
}

function findStringEnd(text: string, start: number): number {
  let at = start + 1
  for (let code = text.charCodeAt(at); code !== QUOTE; code = text.charCodeAt(at)) at += code === BACKSLASH ? 2 : 1
  return at + 1
}

function findLiteralEnd(text: string, start: number): number {
  for (let at = start; ; at++) {
    const code = text.charCodeAt(at)
    if (!(code > SPACE) || code === COMMA || code === CLOSING_BRACKET || code === CLOSING_BRACE) return at
  }
}

/**
 * Returns the span of the whole text. The spans inside a member whose key is repeated later have meaningless values.
 * @param text valid JSON
 * @param parsed the unchanged result of parsing that text
 * @param visit is called for each span once it is complete
 */
export function readSpans(text: string, parsed: unknown, visit: (span: Span) => void): Span {
  const read = (parent: Span | undefined, from: number, itemKey?: string): Span => {
    const keyStart = skipSpace(text, from)
    const keyEnd = itemKey === undefined ? findStringEnd(text, keyStart) : keyStart
    const start = itemKey === undefined ? skipSpace(text, skipSpace(text, keyEnd) + 1) : keyStart
    let key = itemKey ?? text.slice(keyStart + 1, keyEnd - 1)
    if (itemKey === undefined && key.includes('\\')) key = JSON.parse(`"${key}"`)
    const holder = parent?.value as Record<string, unknown> | null | undefined
    const value = parent === undefined ? parsed : holder?.[itemKey === undefined ? key : parent.members!.length]
    const span: Span = {
      text,
      parent,
      key,
      value,
      from,
      keyStart,
      keyEnd,
      start,
      end: 0,
      to: 0,
      members: undefined,
      hasOwnOrder: false
    }
    const first = text[start]
    if (first === '{' || first === '[') span.end = readMembers(span, first === '[' ? `${key}[]` : undefined)
    else span.end = first === '"' ? findStringEnd(text, start) : findLiteralEnd(text, start)
    span.to = skipSpace(text, span.end)
    visit(span)
    return span
  }
  const readMembers = (span: Span, itemKey: string | undefined): number => {
    const members: Span[] = []
    span.members = members
    const inside = skipSpace(text, span.start + 1)
    if (text[inside] === '}' || text[inside] === ']') return inside + 1
    let at = span.start
    do {
      members.push(read(span, at + 1, itemKey))
      at = members.at(-1)!.to
    } while (text.charCodeAt(at) === COMMA)
    if (itemKey === undefined) {
      const keys = Object.keys(span.value ?? {})
      span.hasOwnOrder = members.some(({ key }, index) => key !== keys[index])
    }
    return at + 1
  }
  return read(undefined, 0, '')
}
