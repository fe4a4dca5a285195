/** Limits the length and rate of log lines from hosted processes, so that an object cannot flood the daemon's log. */
import type { Readable } from 'node:stream'
import { inspect } from 'node:util'
import type { Value } from '../../src/versions/author-api.ts'

const MAX_LINE_LENGTH = 4096
const MAX_FIELDS = 16
const MAX_NAME_LENGTH = 64
const MAX_FIELD_LENGTH = 1024
const SHORT = { depth: 3, maxArrayLength: 32, maxStringLength: MAX_FIELD_LENGTH, breakLength: Number.POSITIVE_INFINITY }
const LINES_PER_SECOND = 50
const LINES_AT_ONCE = 500
/** How many lines from the end of a throttled burst are kept. That is enough for an error and its stack trace. */
const LAST_LINES = 30
const HOLD_MS = 1_000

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

  allows(): boolean {
    const now = performance.now()
    this.#allowance = Math.min(this.#atOnce, this.#allowance + ((now - this.#last) / 1000) * this.#perSecond)
    this.#last = now
    if (this.#allowance >= 1) {
      this.#allowance -= 1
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
export function throttled(log: Log, limit = new RateLimit(LINES_PER_SECOND, LINES_AT_ONCE)): ThrottledLog {
  const held: Parameters<Log>[] = []
  let dropped = 0
  let timer: NodeJS.Timeout | undefined
  const flush = (): void => {
    clearTimeout(timer)
    timer = undefined
    if (dropped > 0) log('lines were dropped because of the rate limit', { count: dropped })
    dropped = 0
    for (const line of held.splice(0)) log(...line)
  }
  const forward: Log = (message, fields) => {
    const line: Parameters<Log> = [message.slice(0, MAX_LINE_LENGTH), bounded(fields)]
    if (timer === undefined && limit.allows()) return log(...line)
    timer ??= setTimeout(flush, HOLD_MS).unref()
    if (held.push(line) <= LAST_LINES) return
    held.shift()
    dropped += 1
  }
  return Object.assign(forward, { flush })
}

/** Limits the number and length of the log fields that a process sends. */
function bounded(fields: unknown): Record<string, Value> {
  if (typeof fields !== 'object' || fields === null || Array.isArray(fields) || ArrayBuffer.isView(fields)) return {}
  const few = Object.entries(fields).slice(0, MAX_FIELDS)
  return Object.fromEntries(
    few.map(([name, value]) => [
      name.slice(0, MAX_NAME_LENGTH),
      shortened(value, name === 'stack' ? MAX_LINE_LENGTH : MAX_FIELD_LENGTH)
    ])
  )
}

function shortened(value: unknown, length: number): Value {
  if (typeof value === 'number' || typeof value === 'boolean' || value === null) return value
  const text = typeof value === 'string' ? value : inspect(value, SHORT)
  return text.slice(0, length)
}

/** Calls `line` for every line of a stream. Long lines are split. */
export function eachLine(stream: Readable, line: (text: string) => void): void {
  let rest = ''
  stream.setEncoding('utf8')
  stream.on('data', (chunk: string) => {
    const lines = (rest + chunk).split('\n')
    rest = lines.pop()!
    for (const text of lines) line(text)
    for (; rest.length > MAX_LINE_LENGTH; rest = rest.slice(MAX_LINE_LENGTH)) line(rest.slice(0, MAX_LINE_LENGTH))
  })
  stream.on('end', () => {
    if (rest !== '') line(rest)
  })
}
