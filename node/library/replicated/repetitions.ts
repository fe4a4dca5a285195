/** The calls that changed a key last, by which a repetition is recognised (SPEC E11). They travel with each change of the key. */
import { createHash } from 'node:crypto'
import { serialize } from 'node:v8'
import { CallError } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'

/** A repetition of a call comes sooner than this after its first time: calls end after 10 s where callers say nothing else. */
export const REPETITION_MS = 5 * 60_000
const MAX_CALLS = 1_000
/** These are kept whatever their age, since another member's clock may be ahead. */
const LAST_CALLS = 16
/** Bounds of the results: of all, and of the last ones, which are kept longest. An entry is one argument of a call, of 8 MiB at most. */
const MAX_BYTES = 256 * 1024
const MAX_LAST_BYTES = 4 * 1024 * 1024
/** An id of a result that is no longer kept is at most as long as its hash. */
const HASH_LENGTH = 43

export interface RememberedCall {
  id: string
  result: Value
  /** By the stamp that the call gave to the entry, ms. */
  at: number
}

export interface RememberedCalls {
  /** Oldest first. */
  calls: RememberedCall[]
  /**
   * Older ones, whose results took too much. A field of its own, since code that was packed by earlier releases answers what it finds in
   * `calls`; it passes this one on.
   */
  executed?: [id: string, at: number][]
}

const shortId = (id: string): string =>
  id.length <= HASH_LENGTH ? id : createHash('sha256').update(id).digest('base64url')

/** The answer that a call was given before; undefined if it has not changed the key. */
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
  const text = `this call has changed ${JSON.stringify(key)} before: executed, the answer is no longer kept`
  return { error: new CallError('ApplicationError', text) }
}

/** With one more, and without those that are too many, too old or too large. */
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

/** The last ones whose results may be kept. Halved, so that not each change has to measure them several times. */
function fitting(calls: RememberedCall[]): RememberedCall[] {
  let kept = calls
  for (let bytes = serialize(kept).length; kept.length > 0; bytes = serialize(kept).length) {
    if (bytes <= (kept.length > LAST_CALLS ? MAX_BYTES : MAX_LAST_BYTES)) break
    const half = Math.floor(kept.length / 2)
    kept = kept.slice(kept.length - (kept.length > LAST_CALLS ? Math.max(LAST_CALLS, half) : half))
  }
  return kept
}

/** Without those that no repetition follows any more; undefined if there are none. */
export function withoutExpired({ calls, executed = [] }: RememberedCalls, now: number): RememberedCalls | undefined {
  const isYoung = (at: number): boolean => now - at < REPETITION_MS
  const kept = listed(
    calls.filter(({ at }) => isYoung(at)),
    executed.filter(([, at]) => isYoung(at))
  )
  const isSame = kept.calls.length === calls.length && (kept.executed ?? []).length === executed.length
  return isSame ? undefined : kept
}
