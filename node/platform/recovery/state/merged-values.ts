/** Puts the fields of an earlier value back into the present one, for entries and for JSON files. */
import { isDeepStrictEqual } from 'node:util'
import { keyOf } from '../../../../src/spec/model/deep-equality.ts'
import { fieldPath, ROOT, shortened } from '../../rehearsal/responses/fields.ts'
import type { Item, Kind, Lacks, Stays } from './lacks.ts'
import { Doubts, type Fields, isBlank, isFields, own, resemble } from './reused-ids.ts'

/** One value in the three states. Without `unchangedSince`, `since` is the present value. */
export interface Versions {
  was: unknown
  now: unknown
  since: unknown
  /** Whether the present value may belong to a later item that has taken the id. */
  isDoubtful?: boolean | undefined
}

export interface Difference {
  /** It is undefined for the value as a whole. */
  field: string | undefined
  kind: Kind
  stays: Stays
  describe(): string
}

/** Returns whether the earlier value is taken. */
export type Decide = (difference: Difference) => boolean

const show = (value: unknown): string => shortened(JSON.isRawJSON(value) ? value.rawJSON : (keyOf(value) ?? 'nothing'))

const idOf = (id: unknown): string =>
  JSON.isRawJSON(id) ? id.rawJSON : String(typeof id === 'object' ? keyOf(id) : id)

/** Returns the items of a list by their ids, or undefined unless each has one of its own. Any other list is one value. */
function indexById(list: unknown): Map<string, unknown> | undefined {
  if (!Array.isArray(list) || list.some((one) => isBlank(own(one, 'id')))) return undefined
  const items = new Map(list.map((one) => [idOf(own(one, 'id')), one]))
  return items.size === list.length ? items : undefined
}

/** Returns the present value itself if nothing is taken. */
export function mergeValues(
  versions: Versions,
  lacks: Lacks,
  { names }: Pick<Place, 'names'>,
  decide: Decide
): unknown {
  const choose = ({ was, now, since, isDoubtful }: Versions, path: string, kind: Kind): unknown => {
    const describe = (): string => (now === undefined ? `${show(was)} is missing` : `${show(was)} is now ${show(now)}`)
    const doubt = isDoubtful === true && lacks.selection.ids !== 'same' ? 'doubtful' : undefined
    const stays = isDeepStrictEqual(now, since) ? doubt : 'edited'
    return decide({ field: path === ROOT ? undefined : path, kind, stays, describe }) ? was : now
  }
  const mergeItems = ({ was, now, since, isDoubtful }: Versions, path: string): unknown[] | undefined => {
    const earlier = indexById(was)
    const items = indexById(now)
    if (earlier === undefined || items === undefined) return undefined
    const between = indexById(since)
    const inner = path === ROOT ? '[]' : `${path}[]`
    const isEvidence = (key: string): boolean => lacks.isEvidence(names, fieldPath(inner, key))
    const compare = (id: string) => resemble(earlier.get(id), items.get(id), isEvidence)
    const doubts = new Doubts(earlier.keys(), compare)
    const merged = [...new Set([...items.keys(), ...earlier.keys()])].map((id) => {
      const isInDoubt = isDoubtful || doubts.has(id, items.has(id) ? compare(id) : 'missing')
      const item = { was: earlier.get(id), now: items.get(id), since: between?.get(id), isDoubtful: isInDoubt }
      if (item.was === undefined) return item.now
      return item.now === undefined ? choose(item, inner, 'missing') : merge(item, inner)
    })
    return merged.filter((one) => one !== undefined)
  }
  const mergeFields = (was: Fields, now: Fields, { since, isDoubtful }: Versions, path: string): Fields => {
    const taken = Object.keys(was).flatMap((key) => {
      const field = { was: was[key], now: own(now, key), since: own(since, key), isDoubtful }
      const value = merge(field, fieldPath(path, key))
      return value === own(now, key) ? [] : [[key, value]]
    })
    return taken.length === 0 ? now : { ...now, ...Object.fromEntries(taken) }
  }
  const merge = (one: Versions, path: string): unknown => {
    const { was, now } = one
    if (isDeepStrictEqual(was, now)) return now
    if (isFields(was) && isFields(now)) return mergeFields(was, now, one, path)
    const items = mergeItems(one, path)
    if (items !== undefined) return isDeepStrictEqual(items, now) ? now : items
    if (isBlank(was) && (isBlank(now) || !lacks.takes('differing'))) return now
    return choose(one, path, isBlank(now) ? 'blanked' : 'differing')
  }
  return merge(versions, ROOT)
}

/** The item of an entry or a file, and the names under which it can be selected. */
export interface Place extends Omit<Item, 'field'> {
  name: string
  names: readonly string[]
}

/** Counts the selected differences of a value, and takes those that a recovery would put back. */
export const noting =
  (lacks: Lacks, { unit, subject, name, names }: Place): Decide =>
  ({ field, kind, stays, describe }) =>
    lacks.selects(names, field) && lacks.note({ unit, subject, field }, kind, stays, () => `${name}: ${describe()}`)

/** Takes the selected differences of a value, and counts them as returned. */
export const returning =
  (lacks: Lacks, { unit, subject, names }: Place): Decide =>
  ({ field, kind, stays }) => {
    if (stays !== undefined || !lacks.takes(kind) || !lacks.selects(names, field)) return false
    lacks.of({ unit, subject, field }).returned += 1
    return true
  }
