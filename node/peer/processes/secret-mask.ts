/**
 * Hides a service's secrets in text that its code has produced (SPEC Y46). It protects against accidents, such as an error that quotes
 * a database URL. Code that wants to reveal a secret can always encode it.
 */
import { unescape as decodePercents } from 'node:querystring'
import { hideUrlPasswords } from '../../../src/url-passwords.ts'
import { divideValue, isNamedPassword, listPasswords } from './secret-parts.ts'
import { type Range, SecretRuns } from './secret-runs.ts'

export type Mask = (text: string) => string
type Variable = readonly [name: string, value: string]

/** A shorter value cannot be told from ordinary text, such as an exit code. */
const MIN_LENGTH = 4
/** A shorter value is hidden only where it is a whole word. */
const DISTINCT_LENGTH = 8
/** Output is cut without an ellipsis only at this length or later. */
const CUT_LENGTH = 1_000

/** A secrets file holds settings too. Hiding a word such as "error" would make the output unreadable. */
const SETTING =
  /^(?:true|false|none|null|production|staging|development|test|trace|debug|info|warn|warning|error|fatal|localhost|127\.0\.0\.1|0\.0\.0\.0|\d{1,5})$/i

const HTML_ESCAPES: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' }

export const looksConfidential = (name: string, value: string): boolean =>
  isNamedPassword(name, value) || listPasswords(value).length > 0

/** Returns a value, and the parts of it that a program may print alone. Output is masked line by line. */
function listParts(value: string): string[] {
  const passwords = listPasswords(value)
  const lines = value.split(/\n|\\n/).map((line) => line.trim())
  const distinctLines = lines.filter((line) => line.length >= DISTINCT_LENGTH)
  return [value.trim(), ...distinctLines, ...passwords, ...passwords.map((one) => decodePercents(one))]
}

function indexRuns(variables: readonly Variable[]): SecretRuns {
  const divided = variables.flatMap(([name, value]) => divideValue(name, value))
  const addresses = divided.flatMap(({ address }) => address ?? [])
  return new SecretRuns(
    divided.flatMap(({ parts }) => parts),
    addresses.join('\n')
  )
}

const listSpellings = (part: string): string[] => [
  part,
  JSON.stringify(part).slice(1, -1),
  encodeURIComponent(part.toWellFormed()),
  part.replace(/[&<>"]/g, (one) => HTML_ESCAPES[one]!)
]

function* findAll(text: string, wanted: string): Generator<number> {
  for (let at = text.indexOf(wanted); at !== -1; at = text.indexOf(wanted, at + 1)) yield at
}

function isWholeWord(text: string, start: number, end: number): boolean {
  // The escape sequence of a colour ends in a letter.
  const continues = /[a-z\d]$(?<!\[[\d;]*m)/i.test(text.slice(Math.max(0, start - 16), start))
  return !continues && !/[a-z\d]/i.test(text[end] ?? '')
}

function* findWhole(text: string, secret: string, name: string): Generator<Range> {
  for (const start of findAll(text, secret)) {
    const end = start + secret.length
    if (secret.length >= DISTINCT_LENGTH || isWholeWord(text, start, end)) yield { start, end, name }
  }
}

/** Finds what is left of a secret on both sides of a place where the text was shortened. */
function* findRemains(text: string, cut: number, secret: string, name: string): Generator<Range> {
  const before = text.slice(Math.max(0, cut - secret.length), cut)
  for (const at of findAll(before, secret.slice(0, MIN_LENGTH)))
    if (secret.startsWith(before.slice(at))) yield { start: cut - before.length + at, end: cut, name }
  const start = cut + 1
  const after = text.slice(start, start + secret.length)
  for (const at of findAll(after, secret.slice(-MIN_LENGTH)))
    if (secret.endsWith(after.slice(0, at + MIN_LENGTH))) yield { start, end: start + at + MIN_LENGTH, name }
}

/** Ranges that overlap get one placeholder. */
function replaceRanges(text: string, ranges: readonly Range[]): string {
  let result = ''
  let position = 0
  for (const { start, end, name } of ranges.toSorted((a, b) => a.start - b.start || b.end - a.end)) {
    if (start >= position) result += `${text.slice(position, start)}[secret ${name}]`
    position = Math.max(position, end)
  }
  return result + text.slice(position)
}

/** Returns a function that replaces each value with `[secret NAME]`, and the password of any other URL with `[secret]`. */
export function createMask(variables: Iterable<Variable>): Mask {
  const secrets = [...variables].filter(([name, value]) => !SETTING.test(value) || isNamedPassword(name, value))
  const runs = indexRuns(secrets)
  const names = new Map<string, string>()
  for (const [name, value] of secrets) {
    const parts = listParts(value).filter((part) => part.length >= MIN_LENGTH)
    for (const secret of parts.flatMap(listSpellings)) names.set(secret, name)
  }
  return (text) => {
    // A hosted process shortens a text at a few places, but the service itself may print any number of ellipses.
    const ellipses = [...findAll(text, '…')].slice(0, 8)
    const cuts = text.length >= CUT_LENGTH ? [...ellipses, text.length] : ellipses
    const ranges: Range[] = []
    for (const [secret, name] of names) {
      if (text.includes(secret)) for (const range of findWhole(text, secret, name)) ranges.push(range)
      for (const cut of cuts) ranges.push(...findRemains(text, cut, secret, name))
    }
    return hideUrlPasswords(replaceRanges(text, [...ranges, ...runs.find(text)]))
  }
}
