/**
 * Compares values by their structure. A value is split into columns: all values at one path, such as "items[].price". Columns
 * are compared without regard to order, so no item of one list has to be matched with an item of another. That keeps the
 * comparison meaningful for unordered lists, and for items whose ids are random.
 */
import { keyOf } from '../../src/spec/deep-equality.ts'
import { withoutId } from './samples.ts'

/** The path of the value as a whole. */
export const ROOT = '$'

export type Columns = Map<string, unknown[]>

/** Floating-point arithmetic in another order changes only later digits. */
const SIGNIFICANT_DIGITS = 12
const NEARLY_ZERO = 1e-9

/** Returns a string that is equal for two scalars if they are equal, apart from floating-point rounding. */
export function scalarKey(value: unknown): string {
  if (typeof value !== 'number' || Number.isInteger(value)) return keyOf(value)
  return Math.abs(value) < NEARLY_ZERO ? '0' : String(Number(value.toPrecision(SIGNIFICANT_DIGITS)))
}

/** Parses JSON without rounding large integers. Returns undefined if the string is not JSON. */
export function parseJson(marked: string): unknown {
  const text = marked.startsWith('\uFEFF') ? marked.slice(1) : marked
  const exactly = (_: string, value: unknown, { source = '' }: { source?: string } = {}) =>
    typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value
  try {
    return /\d{16}/.test(text) ? JSON.parse(text, exactly) : JSON.parse(text)
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof RangeError) return undefined
    throw error
  }
}

const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !(value instanceof Uint8Array) && !(value instanceof Date)

const itemPath = (path: string): string => (path === ROOT ? '[]' : `${path}[]`)
const fieldPath = (path: string, key: string): string => `${path === ROOT ? '' : `${path}.`}${withoutId(key)}`

export function columnsOf(value: unknown): Columns {
  const columns: Columns = new Map()
  const add = (path: string, scalar: unknown): void => {
    if (!columns.has(path)) columns.set(path, [])
    columns.get(path)!.push(scalar)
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
}

export function differingColumns(before: Columns, after: Columns): FieldDifference[] {
  return [...new Set([...before.keys(), ...after.keys()])].flatMap((path) => {
    const surplus = new Map<string, number>()
    const tally = (column: unknown[] | undefined, step: number): void => {
      for (const key of column?.map(scalarKey) ?? []) surplus.set(key, (surplus.get(key) ?? 0) + step)
    }
    tally(before.get(path), 1)
    tally(after.get(path), -1)
    const [was] = [...surplus].find(([, count]) => count > 0) ?? []
    const [now] = [...surplus].find(([, count]) => count < 0) ?? []
    return was === undefined && now === undefined ? [] : [{ path, was, now, isAdded: !before.has(path) }]
  })
}

/**
 * Returns a string that is equal for two values if they are equal apart from the ignored paths. Unlike the columns, it shows
 * which values belong to the same item.
 */
export function canonicalText(value: unknown, ignored: ReadonlySet<string>, isOrdered: boolean, path = ROOT): string {
  if (!isRecord(value) || Object.keys(value).length === 0) return ignored.has(path) ? '' : scalarKey(value)
  const textOf = (one: unknown, at: string) => canonicalText(one, ignored, isOrdered, at)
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

/**
 * Compares two stored values, in which the order of a list matters. Returns the paths that differ.
 * @param mayGrow whether the second value may have additional fields
 */
export function changedPaths(before: unknown, after: unknown, mayGrow: boolean): string[] {
  const differences = differingColumns(columnsOf(before), columnsOf(after))
  const added = new Set(differences.flatMap(({ path, isAdded }) => (isAdded && mayGrow ? [path] : [])))
  const paths = differences.flatMap(({ path }) => (added.has(path) ? [] : [path]))
  if (paths.length > 0) return paths
  return canonicalText(before, added, true) === canonicalText(after, added, true) ? [] : [ROOT]
}

const MAX_NAMED = 50

/** Returns the paths to name in a finding. A difference in the value as a whole needs no name. */
export function namedPaths(paths: Iterable<string>): string[] {
  return [...new Set(paths)].filter((path) => path !== ROOT && path !== '[]').slice(0, MAX_NAMED)
}

/** Returns the first part of a key, such as "order/". A key without a separator has the empty prefix. */
export const prefixOf = (key: string): string => /^[^/:]{0,48}[/:]/.exec(key)?.[0] ?? ''

const MAX_SHOWN = 200

/** Shortens a value for an example. */
export const shortened = (text: string): string => (text.length > MAX_SHOWN ? `${text.slice(0, MAX_SHOWN)}…` : text)
