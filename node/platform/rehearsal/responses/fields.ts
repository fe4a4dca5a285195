/**
 * Compares values by their structure. A value is split into columns: all values at one path, such as "items[].price". Columns
 * are compared without regard to order, so no item of one list has to be matched with an item of another. That keeps the
 * comparison meaningful for unordered lists, and for items whose ids are random.
 */

import { withoutId } from '../../../../src/overlay/protocol/route-window.ts'
import { keyOf } from '../../../../src/spec/model/deep-equality.ts'
import { Decimal, isComputed, readNumber, withoutRoundingError } from './numbers.ts'

/** The path of the value as a whole. */
export const ROOT = '$'
/** The only path of a file that the rehearsal cannot read. */
export const CONTENT = 'content'

export type Columns = Map<string, unknown[]>

/** Returns a string that is equal for two scalars if they are exactly equal. */
export const scalarKey = (value: unknown): string => (value instanceof Decimal ? value.digits : keyOf(value))

/** Like `scalarKey`, but disregards the digits that floating-point rounding may have changed. */
export const roundedKey = (value: unknown): string => scalarKey(withoutRoundingError(value))

/** Matches every literal that a double may not hold. */
const LONG_NUMBER = /\d[\d.]{15}|\d[eE][+-]?\d{3}/

/** Parses JSON without rounding any number. Returns undefined if the string is not JSON. */
export const parseJson = (text: string): unknown => parseWith(text, LONG_NUMBER.test(text) ? readNumber : undefined)

/** Like `parseJson`, but each number is its literal, so that 2.0 differs from 2. */
export const parseLiterals = (text: string): unknown => parseWith(text, (literal) => new Decimal(literal))

function parseWith(marked: string, read: ((literal: string, value: number) => unknown) | undefined): unknown {
  const text = marked.startsWith('\uFEFF') ? marked.slice(1) : marked
  const revive = (_: string, value: unknown, { source = '' }: { source?: string } = {}): unknown =>
    typeof value === 'number' ? read!(source, value) : value
  try {
    return JSON.parse(text, read && revive)
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof RangeError) return undefined
    throw error
  }
}

export const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' &&
  value !== null &&
  !(value instanceof Uint8Array || value instanceof Date || value instanceof Decimal)

const itemPath = (path: string): string => (path === ROOT ? '[]' : `${path}[]`)
export const fieldPath = (path: string, key: string): string => `${path === ROOT ? '' : `${path}.`}${withoutId(key)}`

export function columnsOf(value: unknown): Columns {
  const columns: Columns = new Map()
  const add = (path: string, scalar: unknown): void => {
    columns.getOrInsert(path, []).push(scalar)
  }
  const visit = (one: unknown, path: string): void => {
    if (!isRecord(one) || Object.keys(one).length === 0) add(path, one)
    else if (Array.isArray(one)) for (const item of one) visit(item, itemPath(path))
    else
      for (const [key, field] of Object.entries(one)) {
        // A key that is an id is itself a value.
        if (withoutId(key) !== key) add(path, key)
        if (field !== undefined) visit(field, fieldPath(path, key))
      }
  }
  visit(value, ROOT)
  return columns
}

export interface FieldDifference {
  path: string
  /** One value that only the first column has, and one that only the second column has. */
  was: string | undefined
  now: string | undefined
  /** Whether only the second value has this field. */
  isAdded: boolean
  /** Whether the columns differ only by floating-point rounding. */
  isRounded: boolean
}

/** Returns one value that only the first column has, and one that only the second column has. */
function findSurplus(
  before: readonly unknown[],
  after: readonly unknown[],
  toKey: (value: unknown) => string
): Pick<FieldDifference, 'was' | 'now'> | undefined {
  const old = before.map(toKey)
  const now = after.map(toKey)
  const surplus = new Map<string, number>()
  for (const key of old) surplus.set(key, (surplus.get(key) ?? 0) + 1)
  for (const key of now) surplus.set(key, (surplus.get(key) ?? 0) - 1)
  const gone = old.findIndex((key) => surplus.get(key)! > 0)
  const come = now.findIndex((key) => surplus.get(key)! < 0)
  if (gone < 0 && come < 0) return undefined
  return { was: gone < 0 ? undefined : scalarKey(before[gone]), now: come < 0 ? undefined : scalarKey(after[come]) }
}

export function differingColumns(before: Columns, after: Columns): FieldDifference[] {
  return [...new Set([...before.keys(), ...after.keys()])].flatMap((path) => {
    const old = before.get(path) ?? []
    const now = after.get(path) ?? []
    const exact = findSurplus(old, now, scalarKey)
    if (exact === undefined) return []
    const beyondRounding = old.some(isComputed) || now.some(isComputed) ? findSurplus(old, now, roundedKey) : exact
    return [{ path, ...(beyondRounding ?? exact), isAdded: !before.has(path), isRounded: beyondRounding === undefined }]
  })
}

/** The paths that a comparison leaves out, and those at which it disregards floating-point rounding. */
export interface Leniency {
  ignored: ReadonlySet<string>
  rounded: ReadonlySet<string>
}

export const pathsOf = (differences: readonly Pick<FieldDifference, 'path'>[]): string[] =>
  differences.map(({ path }) => path)

/**
 * Returns a string that is equal for two values if they are equal apart from the leniency. Unlike the columns, it shows which
 * values belong to the same item.
 */
export function canonicalText(value: unknown, leniency: Leniency, isOrdered: boolean, path = ROOT): string {
  const { ignored, rounded } = leniency
  if (!isRecord(value) || Object.keys(value).length === 0) {
    if (ignored.has(path)) return ''
    return rounded.has(path) ? roundedKey(value) : scalarKey(value)
  }
  const textOf = (one: unknown, at: string) => canonicalText(one, leniency, isOrdered, at)
  const parts = Array.isArray(value)
    ? value.map((item) => textOf(item, itemPath(path)))
    : Object.entries(value).map(([key, field]) => {
        const text = field === undefined ? '' : textOf(field, fieldPath(path, key))
        return text === '' ? '' : `${ignored.has(path) ? withoutId(key) : key}:${text}`
      })
  const kept = parts.filter((part) => part !== '')
  if (!isOrdered || !Array.isArray(value)) kept.sort()
  return kept.length === 0 ? '' : `(${kept.join()})`
}

/** Returns the paths that may hold rounding errors. Two items can exchange such errors, which leaves their column as it was. */
export const findComputed = (...all: readonly Columns[]): Set<string> =>
  new Set(all.flatMap((columns) => [...columns].flatMap(([path, column]) => (column.some(isComputed) ? [path] : []))))

/**
 * Compares two stored values, in which the order of a list matters. Returns the paths that differ by more than floating-point rounding.
 * @param mayGrow whether the second value may have additional fields
 */
export function changedPaths(before: unknown, after: unknown, mayGrow: boolean): string[] {
  const old = columnsOf(before)
  const now = columnsOf(after)
  const differences = differingColumns(old, now)
  const ignored = new Set(pathsOf(differences.filter(({ isAdded }) => isAdded && mayGrow)))
  const paths = pathsOf(differences.filter(({ path, isRounded }) => !isRounded && !ignored.has(path)))
  if (paths.length > 0) return paths
  const leniency = { ignored, rounded: findComputed(old, now) }
  return canonicalText(before, leniency, true) === canonicalText(after, leniency, true) ? [] : [ROOT]
}

const MAX_NAMED = 50

/**
 * Returns the paths to name in a finding. A difference in the value as a whole needs no name if it is the only one. Next to names,
 * `ROOT` stands for all that has none, so that declaring or accepting the named fields excuses nothing else.
 */
export function namedPaths(paths: Iterable<string>): string[] {
  const all = [...new Set(paths)]
  const named = all.filter((path) => path !== ROOT && path !== '[]').slice(0, MAX_NAMED)
  return named.length > 0 && named.length < all.length ? [...named, ROOT] : named
}

/** Joins the paths of several differences. A difference that has no path concerns the value as a whole. */
export const joinPaths = (lists: readonly (readonly string[])[]): string[] =>
  lists.flatMap((paths) => (paths.length === 0 ? ROOT : paths))

/** Returns the first part of a key, such as "order/". A key without a separator has the empty prefix. */
export const prefixOf = (key: string): string => /^[^/:]{0,48}[/:]/.exec(key)?.[0] ?? ''

/** Files are counted by their top-level directory. */
export const groupOf = (file: string): string => file.replace(/\/.*/s, '/')

const MAX_SHOWN = 200

/** Shortens a value for an example. */
export const shortened = (text: string): string => (text.length > MAX_SHOWN ? `${text.slice(0, MAX_SHOWN)}…` : text)
