/**
 * The `custom` condition, in which code from the bundle decides whether to proceed or to wait. The code runs
 * in a separate process, and the core only sees its last result or failure.
 */
import { z } from 'zod'
import type { ScheduleAnswer, ScheduleFacts } from './custom-api.ts'
import { type Condition, conditionsOf, MAX_DELAY_MS } from './schedule.ts'

/** The minimum time between two runs of the code while an object waits. */
export const MIN_INTERVAL_MS = 5_000
/** The maximum number of neighbours, and of group members, in the input of the code. */
export const MAX_PEERS_LISTED = 64
/** The load is averaged over this many seconds. */
export const LOAD_SECONDS = 10
const MAX_REASON_LENGTH = 200

/** The input as the core knows it. If it lacks the load, the driver adds the present one. */
export type UnmeasuredFacts = Omit<ScheduleFacts, 'callsPerSecond'> & { readonly callsPerSecond?: number | undefined }

export const listCustomModules = (condition: Condition): string[] =>
  [...conditionsOf(condition)].flatMap((one) => (one.kind === 'custom' ? [one.module] : []))

const inMs = z.int().min(0).max(MAX_DELAY_MS).optional()
const answerSchema = z.union([
  z.strictObject({ go: z.literal(true), inMs }),
  z.strictObject({ wait: z.string().min(1), inMs })
])

/** @throws Error if the value is not a valid `ScheduleAnswer` */
export function readAnswer(value: unknown): ScheduleAnswer {
  const parsed = answerSchema.safeParse(value)
  if (!parsed.success)
    throw new Error(
      'the function must return { go: true } or { wait: "because …" }, optionally with a whole number inMs'
    )
  const answer = parsed.data
  const next = answer.inMs === undefined ? {} : { inMs: Math.max(MIN_INTERVAL_MS, answer.inMs) }
  return 'go' in answer ? { go: true, ...next } : { wait: answer.wait.slice(0, MAX_REASON_LENGTH), ...next }
}

/** Returns a deep copy of plain data, with `rename` applied to the module path of each custom condition. */
export function mapModules<Plain>(data: Plain, rename: (module: string) => string): Plain {
  if (data === null || typeof data !== 'object') return data
  if (Array.isArray(data)) return data.map((one) => mapModules(one, rename)) as Plain
  const copy = Object.fromEntries(Object.entries(data).map(([key, one]) => [key, mapModules(one, rename)]))
  return (copy['kind'] === 'custom' ? { ...copy, module: rename(String(copy['module'])) } : copy) as Plain
}
