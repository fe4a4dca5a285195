/** Limits the length and rate of log lines from hosted processes, so that output neither floods a log nor delays anything. */

import { inspect } from 'node:util'
import type { Value } from '../../../src/versions/author-api.ts'
import { MAX_LINE_LENGTH } from '../../base/os/lines.ts'

const MAX_FIELDS = 16
const MAX_NAME_LENGTH = 64
const MAX_FIELD_LENGTH = 1024
const SHORT = { depth: 3, maxArrayLength: 32, maxStringLength: MAX_FIELD_LENGTH, breakLength: Number.POSITIVE_INFINITY }
const LINES_PER_SECOND = 50
const LINES_AT_ONCE = 500
/** How many lines from the end of a throttled burst are kept. That is enough for an error and its stack trace. */
const LAST_LINES = 30
const HOLD_MS = 1_000
/** A longer line counts as several lines, so that a limit bounds the bytes too. */
const USUAL_LINE_LENGTH = 512
const DROPPED = 'lines were dropped because of the rate limit'

/**
 * Matches the lines of a crash report that do not state the cause: empty lines, indented lines, closing brackets and the
 * Node version.
 */
export const ASIDE = /^\s|^[\])}]*$|^Node\.js v/

export type Log = (message: string, fields: Record<string, Value>) => void

/** A token bucket that allows `perSecond` events on average, and bursts of up to `atOnce` events. */
export class RateLimit {
  readonly #perSecond: number
  readonly #atOnce: number
  #allowance: number
  #refused = 0
  #last = performance.now()

  constructor(perSecond: number, atOnce: number) {
    this.#perSecond = perSecond
    this.#atOnce = atOnce
    this.#allowance = atOnce
  }

  allows(events = 1): boolean {
    const now = performance.now()
    this.#allowance = Math.min(this.#atOnce, this.#allowance + ((now - this.#last) / 1000) * this.#perSecond)
    this.#last = now
    if (this.#allowance >= events) {
      this.#allowance -= events
      return true
    }
    this.#refused += 1
    return false
  }

  /** The number of refused events. Reading it resets the count. */
  get refused(): number {
    const refused = this.#refused
    this.#refused = 0
    return refused
  }
}

export type ThrottledLog = Log & {
  /** Forwards the lines that are being held back. Call it when their source has exited. */
  flush(): void
}

/**
 * Forwards lines up to the limit. Once a line exceeds the limit, all lines are held back for a second. The last of them are then
 * forwarded, because the end of a burst usually holds the error. They follow a line that says how many lines were dropped.
 */
export function throttled(
  log: Log,
  limit = new RateLimit(LINES_PER_SECOND, LINES_AT_ONCE),
  lastLines = LAST_LINES
): ThrottledLog {
  /** A ring buffer. `heldCount` includes the lines that have been overwritten. */
  let held: Parameters<Log>[] = []
  let heldCount = 0
  /** The lines that an earlier throttle has dropped. Its notice would get lost in the burst, so it is added to ours. */
  let droppedEarlier = 0
  let timer: NodeJS.Timeout | undefined
  const flush = (): void => {
    clearTimeout(timer)
    timer = undefined
    const oldest = heldCount % lastLines
    const lines = [...held.slice(oldest), ...held.slice(0, oldest)]
    const count = droppedEarlier + heldCount - lines.length
    held = []
    heldCount = 0
    droppedEarlier = 0
    if (count > 0) log(DROPPED, { count })
    for (const line of lines) log(...line)
  }
  const forward: Log = (message, fields) => {
    const line: Parameters<Log> = [String(message).slice(0, MAX_LINE_LENGTH), bounded(fields)]
    if (timer === undefined && limit.allows(1 + Math.floor(line[0].length / USUAL_LINE_LENGTH))) return log(...line)
    timer ??= setTimeout(flush, HOLD_MS).unref()
    const { count } = line[1]
    if (message === DROPPED && typeof count === 'number') droppedEarlier += count
    else held[heldCount++ % lastLines] = line
  }
  return Object.assign(forward, { flush })
}

/** Limits the number and length of the log fields that a process sends. */
function bounded(fields: unknown): Record<string, Value> {
  if (typeof fields !== 'object' || fields === null || Array.isArray(fields) || ArrayBuffer.isView(fields)) return {}
  const few: Record<string, Value> = {}
  for (const name of Object.keys(fields).slice(0, MAX_FIELDS)) {
    const length = name === 'stack' ? MAX_LINE_LENGTH : MAX_FIELD_LENGTH
    few[name.slice(0, MAX_NAME_LENGTH)] = shortened((fields as Record<string, unknown>)[name], length)
  }
  return few
}

function shortened(value: unknown, length: number): Value {
  if (typeof value === 'number' || typeof value === 'boolean' || value === null) return value
  const text = typeof value === 'string' ? value : inspect(value, SHORT)
  return text.slice(0, length)
}
