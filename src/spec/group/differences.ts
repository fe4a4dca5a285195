/**
 * Compares the responses of two runs of a group field by field, so that a timestamp in a response does not hide the amount next to
 * it. The items of a list are compared in any order, because messages from different peers have none.
 */
import { isSameResponse, type Response } from '../invisibility/paired-histories.ts'
import { isRecord } from '../invisibility/value-types.ts'
import { keyOf } from '../model/deep-equality.ts'
import type { ClientCall, GroupRun } from './group-histories.ts'

/** A place in the response to a call. A path such as `.items[].price` stands for that field in all items. */
export interface Spot {
  readonly call: ClientCall
  readonly path: string
}

/** A sum that was computed in euros and in cents can differ in its last digits. */
const DIGITS = 12

/** Returns the values at each path. A list is also described by its length, and an object by the names of its fields. */
export function flatten(value: unknown, path = '', found = new Map<string, string[]>()): Map<string, string[]> {
  const values = found.getOrInsertComputed(path, () => [])
  if (Array.isArray(value)) {
    values.push(`[${value.length}]`)
    for (const item of value) flatten(item, `${path}[]`, found)
  } else if (isRecord(value)) {
    const names = Object.keys(value).filter((name) => value[name] !== undefined)
    values.push(`{${names.sort()}}`)
    for (const name of names) flatten(value[name], `${path}.${name}`, found)
  } else {
    const isFraction = typeof value === 'number' && !Number.isInteger(value)
    values.push(keyOf(isFraction ? Number(value.toPrecision(DIGITS)) : (value ?? null)))
  }
  return found
}

/** Errors are not told apart, because the error of a nested call names the peer and the version. */
const flattenResponse = (response: Response | undefined): Map<string, string[]> =>
  response?.kind === 'value' ? flatten(response.value) : new Map([['', [`no value: ${response?.kind}`]]])

const textAt = (values: Map<string, string[]>, path: string): string => values.get(path)?.sort().join() ?? ''

/** Returns the values of a run at a spot, in a form that can be compared. */
export const valuesAt = ({ responses }: GroupRun, { call, path }: Spot): string =>
  textAt(flattenResponse(responses.get(call)), path)

/** Lists the spots at which two runs differ. */
export function listDifferences(calls: readonly ClientCall[], one: GroupRun, other: GroupRun): Spot[] {
  return calls.flatMap((call) => {
    const responses = [one.responses.get(call), other.responses.get(call)] as const
    if (isSameResponse(...responses)) return []
    const a = flattenResponse(responses[0])
    const b = flattenResponse(responses[1])
    const paths = [...new Set([...a.keys(), ...b.keys()])]
    return paths.filter((path) => textAt(a, path) !== textAt(b, path)).map((path) => ({ call, path }))
  })
}

/** Whether a spot is one of the given ones, or lies inside one of them. */
export const isWithin = (spots: readonly Spot[], { call, path }: Spot): boolean =>
  spots.some((one) => one.call === call && path.startsWith(one.path) && /^($|[.[])/.test(path.slice(one.path.length)))

export const includesSpot = (spots: readonly Spot[], { call, path }: Spot): boolean =>
  spots.some((one) => one.call === call && one.path === path)
