/**
 * Remembers the most recent calls that changed a key, so that retries can be deduplicated (SPEC E11). The list is part of the
 * entry, so it is sent with every change of the key.
 */
import { createHash } from 'node:crypto'
import { serialize } from 'node:v8'
import { CallError } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'

/** How long a call is remembered. Retries arrive well within this time, since the default deadline of a call is 10 s. */
export const REPETITION_MS = 5 * 60_000
const MAX_CALLS = 1_000
/** This many recent calls are kept regardless of their age, because another member's clock may be ahead. */
const LAST_CALLS = 16
/**
 * The size limits for the stored results. The higher limit applies when at most `LAST_CALLS` calls remain. The limits exist
 * because an entry is sent as an argument of a call, and a call is limited to 8 MiB.
 */
const MAX_BYTES = 256 * 1024
const MAX_LAST_BYTES = 4 * 1024 * 1024
/** The length of a hashed call id. Longer ids are replaced by their hash when their result is dropped. */
const HASH_LENGTH = 43

export interface RememberedCall {
  id: string
  result: Value
  /** The time of the call in milliseconds, taken from the stamp that it wrote to the entry. */
  at: number
}

export interface RememberedCalls {
  /** The calls whose results are kept, oldest first. */
  calls: RememberedCall[]
  /**
   * Older calls whose results were dropped to save space. They need a separate field, because code packed by earlier releases
   * returns any result that it finds in `calls`. That code preserves this field unchanged.
   */
  executed?: [id: string, at: number][]
}

const shortId = (id: string): string =>
  id.length <= HASH_LENGTH ? id : createHash('sha256').update(id).digest('base64url')

/** Returns the outcome for a retried call, or undefined if no remembered call with this id has changed the key. */
export function repetitionOf(
  { calls, executed }: RememberedCalls,
  id: string,
  key: string
): { result: Value } | { error: unknown } | undefined {
  const call = calls.find((one) => one.id === id)
  if (call !== undefined) return { result: call.result }
  if (executed === undefined) return undefined
  const short = shortId(id)
  if (!executed.some(([known]) => known === short)) return undefined
  // The manual quotes the end of this message, and bundles of earlier releases use it too, so callers may look for it.
  const text = `this call has already changed ${JSON.stringify(key)}: executed, the answer is no longer kept`
  return { error: new CallError('ApplicationError', text) }
}

/** Adds a call to the list, and drops calls or results that exceed the limits on count, age and size. */
export function remember({ calls, executed = [] }: RememberedCalls, call: RememberedCall): RememberedCalls {
  const times = [...executed.map(([, at]) => at), ...calls.map(({ at }) => at)]
  const young = times.filter((at) => call.at - at < REPETITION_MS).length
  const count = Math.min(MAX_CALLS, Math.max(LAST_CALLS, young + 1))
  const all = last(count, [...calls, call])
  const answered = fitting(all)
  const others = all.slice(0, all.length - answered.length)
  return listed(
    answered,
    last(count - answered.length, [...executed, ...others.map(({ id, at }): [string, number] => [shortId(id), at])])
  )
}

const last = <T>(count: number, list: T[]): T[] => list.slice(Math.max(0, list.length - count))

const listed = (calls: RememberedCall[], executed: [string, number][]): RememberedCalls =>
  executed.length === 0 ? { calls } : { calls, executed }

/**
 * Returns the most recent calls whose results fit within the size limits. The list is halved at each step, so that most changes
 * serialize it only once.
 */
function fitting(calls: RememberedCall[]): RememberedCall[] {
  let kept = calls
  for (let bytes = serialize(kept).length; kept.length > 0; bytes = serialize(kept).length) {
    if (bytes <= (kept.length > LAST_CALLS ? MAX_BYTES : MAX_LAST_BYTES)) break
    const half = Math.floor(kept.length / 2)
    kept = kept.slice(kept.length - (kept.length > LAST_CALLS ? Math.max(LAST_CALLS, half) : half))
  }
  return kept
}

/** Removes the calls that are too old to be retried. Returns undefined if there are no such calls. */
export function withoutExpired({ calls, executed = [] }: RememberedCalls, now: number): RememberedCalls | undefined {
  const isYoung = (at: number): boolean => now - at < REPETITION_MS
  const kept = listed(
    calls.filter(({ at }) => isYoung(at)),
    executed.filter(([, at]) => isYoung(at))
  )
  const isSame = kept.calls.length === calls.length && (kept.executed ?? []).length === executed.length
  return isSame ? undefined : kept
}
