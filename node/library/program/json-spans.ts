/** Finds where each value of a JSON text is written, and writes containers from such pieces again. */

/** A value and its place in a text. */
export interface Span {
  readonly text: string
  readonly parent: Span | undefined
  /** The key in an object. The items of an array have the array's key, followed by "[]". */
  readonly key: string
  /** What `JSON.parse` has made of the value. */
  readonly value: unknown
  /** In an array, this equals `start`. */
  readonly keyStart: number
  readonly start: number
  end: number
  /** The members of an object or the items of an array, in the order of the text. */
  members: Span[] | undefined
  /** Whether this is an object with numeric or repeated keys, whose order JavaScript does not keep. */
  hasOwnOrder: boolean
}

const SPACE = 32
const QUOTE = 34
const COMMA = 44
const BACKSLASH = 92
const OPENING_BRACKET = 91
const CLOSING_BRACKET = 93
const OPENING_BRACE = 123
const CLOSING_BRACE = 125

export const textOf = ({ text, start, end }: Span): string => text.slice(start, end)
export const isArraySpan = (span: Span | undefined): span is Span =>
  span?.text.charCodeAt(span.start) === OPENING_BRACKET
export const isObjectSpan = (span: Span | undefined): span is Span =>
  span?.text.charCodeAt(span.start) === OPENING_BRACE

export const byKeys = (members: readonly Span[]): Map<string, Span> =>
  new Map(members.map((member) => [member.key, member]))

/** Of repeated keys, the last one counts. */
export const membersOf = (span: Span | undefined): readonly Span[] =>
  span?.hasOwnOrder === true ? [...byKeys(span.members!).values()] : (span?.members ?? [])

/** Returns the colon of an object's member, with the white space around it. */
export const colonOf = ({ text, keyStart, start }: Span): string => text.slice(findStringEnd(text, keyStart), start)

function skipSpace(text: string, from: number): number {
  let at = from
  while (at < text.length && text.charCodeAt(at) <= SPACE) at += 1
  return at
}

function findStringEnd(text: string, start: number): number {
  let at = start + 1
  for (let code = text.charCodeAt(at); code !== QUOTE; code = text.charCodeAt(at)) at += code === BACKSLASH ? 2 : 1
  return at + 1
}

function findLiteralEnd(text: string, start: number): number {
  for (let at = start; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code <= SPACE || code === COMMA || code === CLOSING_BRACKET || code === CLOSING_BRACE) return at
  }
  return text.length
}

/** Whether a key is written without escapes. Comparing it is much cheaper than cutting a new string out of the text. */
function isKeyAt(text: string, keyStart: number, key: string): boolean {
  for (let at = 0; at < key.length; at++) {
    const code = text.charCodeAt(keyStart + 1 + at)
    if (code !== key.charCodeAt(at) || code === BACKSLASH || code === QUOTE) return false
  }
  return text.charCodeAt(keyStart + 1 + key.length) === QUOTE
}

function readSpan(
  text: string,
  parent: Span | undefined,
  key: string,
  value: unknown,
  keyStart: number,
  start: number
): Span {
  const span: Span = { text, parent, key, value, keyStart, start, end: 0, members: undefined, hasOwnOrder: false }
  const first = text.charCodeAt(start)
  if (first === OPENING_BRACE) span.end = readFields(span)
  else if (first === OPENING_BRACKET) span.end = readItems(span)
  else span.end = first === QUOTE ? findStringEnd(text, start) : findLiteralEnd(text, start)
  return span
}

/** Returns the position of the next member, or that of the closing bracket. */
function skipSeparator({ text, end }: Span): number {
  const at = skipSpace(text, end)
  return text.charCodeAt(at) === COMMA ? skipSpace(text, at + 1) : at
}

/** Returns the end of the array. */
function readItems(array: Span): number {
  const { text } = array
  const items = array.value as unknown[] | null | undefined
  const key = `${array.key}[]`
  const members: Span[] = []
  let at = skipSpace(text, array.start + 1)
  while (text.charCodeAt(at) !== CLOSING_BRACKET) {
    const member = readSpan(text, array, key, items?.[members.length], at, at)
    members.push(member)
    at = skipSeparator(member)
  }
  array.members = members
  return at + 1
}

/** Returns the end of the object. */
function readFields(object: Span): number {
  const { text } = object
  const fields = (object.value ?? {}) as Record<string, unknown>
  const keys = Object.keys(fields)
  const members: Span[] = []
  let at = skipSpace(text, object.start + 1)
  while (text.charCodeAt(at) !== CLOSING_BRACE) {
    const expected = keys[members.length]
    const isExpected = expected !== undefined && isKeyAt(text, at, expected)
    const keyEnd = isExpected ? at + expected.length + 2 : findStringEnd(text, at)
    const key: string = isExpected ? expected : JSON.parse(text.slice(at, keyEnd))
    const member = readSpan(text, object, key, fields[key], at, skipSpace(text, skipSpace(text, keyEnd) + 1))
    object.hasOwnOrder ||= key !== expected
    members.push(member)
    at = skipSeparator(member)
  }
  object.members = members
  return at + 1
}

/**
 * Returns the span of the whole text. The spans inside a member whose key is repeated later have meaningless values.
 * @param text valid JSON
 * @param parsed the unchanged result of parsing that text
 */
export function readSpans(text: string, parsed: unknown): Span {
  const start = skipSpace(text, 0)
  return readSpan(text, undefined, '', parsed, start, start)
}

/** A text, or a span that is to be written as it was read. */
export type Written = string | Span

export const textIn = (written: Written): string => (typeof written === 'string' ? written : textOf(written))

/** Joins the members of a container with the white space of its source. Unchanged neighbours are copied in one piece. */
export class MemberWriter {
  readonly #source: Span | undefined
  #text = ''
  #count = 0
  /** The unchanged members that follow `#text`. */
  #first: Span | undefined
  #last: Span | undefined

  constructor(source: Span | undefined) {
    this.#source = source
  }

  /** Adds a member of the source, with its key. */
  keep(member: Span): void {
    if (this.#last !== undefined && skipSeparator(this.#last) === member.keyStart) this.#count += 1
    else {
      this.add('')
      this.#first = member
    }
    this.#last = member
  }

  add(text: string): void {
    this.#flush()
    if (this.#count > 0) this.#text += this.#separator
    this.#text += text
    this.#count += 1
  }

  finish(open: string, close: string): Written {
    const source = this.#source
    const members = source?.members ?? []
    const first = members[0]
    const last = members[members.length - 1]
    if (source !== undefined && this.#count === members.length && this.#first === first && this.#last === last)
      return source
    this.#flush()
    if (first === undefined || this.#count === 0) return open + this.#text + close
    const { text, start, end } = source!
    return text.slice(start, first.keyStart) + this.#text + text.slice(last!.end, end)
  }

  #flush(): void {
    if (this.#first === undefined) return
    this.#text += this.#first.text.slice(this.#first.keyStart, this.#last!.end)
    this.#first = undefined
    this.#last = undefined
  }

  /** Additional members are separated like the last two of the source. */
  get #separator(): string {
    const members = this.#source?.members ?? []
    const at = Math.min(this.#count, members.length - 1)
    if (at > 0) return members[at]!.text.slice(members[at - 1]!.end, members[at]!.keyStart)
    return at < 0 ? ',' : `,${this.#source!.text.slice(this.#source!.start + 1, members[0]!.keyStart)}`
  }
}
