/**
 * Writes the log to stderr in a way that can never block or crash the process. Lines are dropped if they cannot be
 * written, because the disk is full or because the reader has exited or is stuck. The number of dropped lines is logged once
 * writing works again.
 */

import { fstatSync, write, writeSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { hasCode } from '../../../src/error-codes.ts'
import { escaped } from './control-characters.ts'
import { obstacle } from './system-errors.ts'

/** How much output is buffered for a slow reader. Further lines are dropped. */
const MAX_WAITING_BYTES = 1024 * 1024
/** How long to wait before retrying a write to a full pipe. */
const RETRY_MS = 50
const NEWLINE = 10
const WARNING = 40

/** The syslog priorities of pino's levels. */
const PRIORITIES: Readonly<Record<string, number>> = { 10: 7, 20: 7, 30: 6, 40: 4, 50: 3, 60: 2 }
const ERROR_PRIORITY = 3

const writeTo = promisify(write)

/** Returns whether a descriptor is connected to the systemd journal. systemd identifies that stream in `JOURNAL_STREAM`. */
function isJournal(descriptor: number): boolean {
  const stream = process.env['JOURNAL_STREAM']
  if (stream === undefined) return false
  const { dev, ino } = fstatSync(descriptor, { bigint: true })
  return stream === `${dev}:${ino}`
}

/** Prefixes each line with its priority, which the journal reads and strips. Lines that do not come from pino are treated as errors. */
const withPriorities = (text: string): string =>
  text.replace(/^(?:\{"level":(\d+))?.+/gm, (line, level = '') => `<${PRIORITIES[level] ?? ERROR_PRIORITY}>${line}`)

/**
 * Returns the formatter for a descriptor. It escapes control characters, and adds priorities for `journalctl -p` if the output
 * goes to the journal.
 */
export const formatForLog = (descriptor: number): ((text: string) => string) =>
  isJournal(descriptor) ? (text) => withPriorities(escaped(text)) : escaped

/** A bounded, asynchronous log writer. Only one write is in progress at a time, so lines stay in order, and `write` never blocks. */
export class LogOutput {
  readonly #descriptor: number
  readonly #format: (text: string) => string
  #waiting: Buffer[] = []
  #waitingBytes = 0
  /** The write in progress, or undefined if there is none. */
  #writing: Promise<void> | undefined
  /** Whether the output so far ends in the middle of a line. */
  #isTorn = false
  #dropped = 0
  #reason: string | undefined

  /**
   * @param descriptor must be non-blocking if it is a pipe or socket, because a write that blocks in a worker thread would keep
   * the process from exiting
   */
  constructor(descriptor: number) {
    this.#descriptor = descriptor
    this.#format = formatForLog(descriptor)
  }

  /** Returns the log output for stderr. It also keeps other failed writes to stderr from crashing the process. */
  static ofProcess(): LogOutput {
    // Accessing `process.stderr` also makes Node switch a pipe or socket to non-blocking mode.
    process.stderr.on('error', () => undefined)
    const output = new LogOutput(process.stderr.fd)
    process.on('exit', () => output.#writeLast())
    return output
  }

  /** The reason why the log currently cannot be written, if any. */
  get obstacle(): string | undefined {
    return this.#reason
  }

  /** Queues one or more lines without blocking. They are escaped, because they may quote hosted code or other peers. */
  write(text: string): void {
    const bytes = Buffer.from(this.#format(text))
    if (this.#waitingBytes + bytes.length > MAX_WAITING_BYTES) {
      this.#drop(bytes, 'the program that reads the log is too slow')
      return
    }
    this.#waiting.push(bytes)
    this.#waitingBytes += bytes.length
    this.#writing ??= this.#writeAll().finally(() => {
      this.#writing = undefined
    })
  }

  /** Resolves when all queued lines have been written or dropped, or after `boundMs`. */
  async flush(boundMs: number): Promise<void> {
    await Promise.race([this.#writing, delay(boundMs, undefined, { ref: false })])
  }

  /** Writes the queued lines synchronously on exit, because they usually explain why the process failed. */
  #writeLast(): void {
    try {
      if (this.#waiting.length > 0) writeSync(this.#descriptor, Buffer.concat(this.#waiting))
    } catch {
      // There is nowhere left to report this error.
      return
    }
  }

  async #writeAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      const lines = this.#waiting
      this.#waiting = []
      this.#waitingBytes = 0
      await this.#writeLines(lines)
    }
  }

  async #writeLines(lines: readonly Buffer[]): Promise<void> {
    const reported = this.#dropped
    // If the last line was cut off, start a new line. The rest of that line is lost.
    const begin: Buffer[] = this.#isTorn ? [Buffer.from('\n')] : []
    if (reported > 0) begin.push(Buffer.from(this.#format(droppedLine(reported, this.#reason))))
    const text = Buffer.concat(lines)
    let rest: Buffer = Buffer.concat([...begin, text])
    try {
      while (rest.length > 0) {
        const written = await this.#writeSome(rest)
        if (written > 0) this.#isTorn = rest[written - 1] !== NEWLINE
        rest = rest.subarray(written)
      }
      this.#dropped -= reported
      if (this.#dropped === 0) this.#reason = undefined
    } catch (error) {
      const isReported = rest.length <= text.length
      if (isReported) this.#dropped -= reported
      this.#drop(isReported ? rest : text, obstacle(error))
    }
  }

  async #writeSome(bytes: Buffer): Promise<number> {
    try {
      return (await writeTo(this.#descriptor, bytes)).bytesWritten
    } catch (error) {
      if (!hasCode(error, 'EAGAIN')) throw error
      await delay(RETRY_MS, undefined, { ref: false })
      return 0
    }
  }

  #drop(lines: Buffer, reason: string): void {
    for (const byte of lines) if (byte === NEWLINE) this.#dropped += 1
    this.#reason = reason
  }
}

const droppedLine = (count: number, reason = ''): string =>
  `${JSON.stringify({ level: WARNING, time: Date.now(), msg: `${count} lines of this log were dropped: ${reason}` })}\n`
