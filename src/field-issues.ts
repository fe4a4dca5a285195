/**
 * Turns the schema errors of a hand-written file into one message. It picks the most relevant error, and says which field is
 * wrong and what to write instead.
 */
import type { z } from 'zod'
import { hideUrlPasswords } from './url-passwords.ts'

/** Names the first character that looks like a space or like nothing, as web pages and word processors insert them. */
export function nameInvisible(text: string): string | undefined {
  const [found] = /[\u00a0\u2000-\u200b\u202f\u2060\u3000\ufeff]/.exec(text) ?? []
  if (found === undefined) return undefined
  const name = '\u00a0\u2007\u202f'.includes(found) ? 'a no-break space' : 'an invisible character'
  return `${name} (U+${found.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')})`
}

/** Returns the remark that follows a quoted value which has such a character, or else an empty string. */
export function remarkInvisible(text: string): string {
  const name = nameInvisible(text)
  return name === undefined ? '' : ` with ${name}`
}

/** Quotes the beginning of a value for an error message. */
export const show = (value: unknown): string => {
  if (value === undefined) return 'nothing'
  const text = hideUrlPasswords(JSON.stringify(value) ?? String(value))
  return (text.length > 60 ? `${text.slice(0, 57)}…` : text) + remarkInvisible(text)
}

/** The location of a field in a file, as a list of field names and list indexes. */
export type FieldPath = (string | number)[]

/** A field error that the schema cannot detect, such as a conflict with another field. */
export class FieldError extends Error {
  readonly path: FieldPath
  constructor(path: FieldPath, message: string) {
    super(message)
    this.name = 'FieldError'
    this.path = path
  }
}

export interface Issue {
  readonly code?: string | undefined
  readonly path: readonly PropertyKey[]
  readonly message: string
  readonly keys?: readonly string[]
  readonly errors?: readonly (readonly Issue[])[]
}

const KINDS: Readonly<Record<string, string>> = {
  number: 'a number',
  int: 'a whole number',
  string: 'a string',
  boolean: 'true or false',
  array: 'a list, like [a, b]'
}

const UNITS: Readonly<Record<string, string>> = { array: ' items', string: ' characters' }

/** Returns the message for an error that has no custom message in the schema. */
export function describeIssue(issue: z.core.$ZodRawIssue): string | undefined {
  const written = issue.input === undefined ? 'the value is missing' : `${show(issue.input)} is not valid`
  const isQuoted = typeof issue.input === 'string' && /^[\d.,'\s]*\d$/.test(issue.input)
  if (issue.code === 'invalid_type' && isQuoted && ['number', 'int'].includes(issue.expected))
    return `${show(issue.input)} is a string; write the number without quotes, thousands separators or a decimal comma`
  if (issue.code === 'invalid_type')
    return `${written}; expected ${KINDS[issue.expected] ?? 'a map of "name: value" fields'}`
  if (issue.code === 'too_small') return `${written}; expected at least ${issue.minimum}${UNITS[issue.origin] ?? ''}`
  if (issue.code === 'too_big') return `${written}; expected at most ${issue.maximum}${UNITS[issue.origin] ?? ''}`
  if (issue.code === 'invalid_value') return `${written}; expected ${issue.values.join(' or ')}`
  return undefined
}

/** Returns the path of an error. For an unknown field, the path includes the field itself. */
const pathOf = ({ code, path, keys }: Issue): readonly PropertyKey[] =>
  code === 'unrecognized_keys' ? [...path, keys![0]!] : path

/**
 * Picks the error to report. Unknown fields come first, because a misspelt field also causes a "missing" error. If a value
 * matches no alternative of a union, this function picks the alternative that matched most deeply. Among equally deep matches,
 * it picks the alternative with the fewest unknown and missing fields.
 */
export function deepest(issues: readonly Issue[]): Pick<Issue, 'path' | 'message'> {
  const issue = issues.find(({ code }) => code === 'unrecognized_keys') ?? issues[0]!
  const inner = (issue.errors ?? []).flatMap((alternative) =>
    alternative.length === 0
      ? []
      : [{ ...deepest(alternative), unknown: unknownIn(alternative), all: alternative.length }]
  )
  const [furthest] = inner.toSorted((a, b) => b.path.length - a.path.length || a.unknown - b.unknown || a.all - b.all)
  if (furthest === undefined || furthest.path.length === 0) return { path: pathOf(issue), message: issue.message }
  return { path: [...issue.path, ...furthest.path], message: furthest.message }
}

const unknownIn = (issues: readonly Issue[]): number => issues.reduce((sum, { keys }) => sum + (keys?.length ?? 0), 0)
