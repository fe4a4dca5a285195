/**
 * Doubts the last numbered items of a list or a key prefix, as `table-pair.ts` doubts the last rows of a table. A program that counts
 * on from the highest number gives the numbers of lost items to new ones.
 */
import { isDeepStrictEqual } from 'node:util'
import { isRecord } from '../../rehearsal/responses/fields.ts'

export type Fields = Record<string, unknown>

export const isFields = (value: unknown): value is Fields =>
  isRecord(value) && !Array.isArray(value) && !JSON.isRawJSON(value)

export const own = (value: unknown, key: string): unknown =>
  isFields(value) && Object.hasOwn(value, key) ? value[key] : undefined

export function isBlank(value: unknown): boolean {
  if (Array.isArray(value) || value instanceof Uint8Array) return value.length === 0
  return isFields(value) ? Object.keys(value).length === 0 : (value ?? '') === ''
}

/** Blank values say nothing. @param isEvidence whether a field counts */
export function resemble(
  was: unknown,
  now: unknown,
  isEvidence: (key: string) => boolean
): 'same' | 'altered' | undefined {
  const pairs = isFields(was)
    ? Object.keys(was).flatMap((key) => (key !== 'id' && isEvidence(key) ? [[was[key], own(now, key)]] : []))
    : [[was, now]]
  const telling = pairs.filter((pair) => !pair.some(isBlank))
  if (telling.length === 0) return undefined
  return telling.every(([one, other]) => isDeepStrictEqual(one, other)) ? 'same' : 'altered'
}

type Likeness = ReturnType<typeof resemble>

/** Other ids, such as random ones and times, are never reused. */
const numberOf = (id: string): number => (/^\d{1,10}$/.test(id) ? Number(id) : -1)

export class Doubts {
  /** The id of the last item that is certainly the same. */
  #known = -1
  #lowest = Infinity

  constructor(ids: Iterable<string>, compare: (id: string) => Likeness) {
    const numbered = [...ids].filter((id) => numberOf(id) >= 0)
    for (const id of numbered.toSorted((a, b) => numberOf(b) - numberOf(a))) {
      const likeness = compare(id)
      if (likeness === 'altered') this.#lowest = numberOf(id)
      if (likeness !== 'same') continue
      this.#known = numberOf(id)
      return
    }
  }

  /** If a missing item returned, the doubtful ones before it would no longer be the last ones. */
  has(id: string, likeness: Likeness | 'missing'): boolean {
    return likeness === 'missing' ? numberOf(id) > this.#lowest : likeness === 'altered' && numberOf(id) > this.#known
  }
}
