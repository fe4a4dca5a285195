/**
 * Standard error as the log of a process that has to go on whatever happens to its log (SPEC J13). Lines that cannot be written (the
 * disk is full, the reader has gone or is stuck) are dropped, and counted in a line of their own once there is a way again.
 */

import { fstatSync, write, writeSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { hasCode } from '../../src/error-codes.ts'
import { escaped } from './control-characters.ts'
import { obstacle } from './system-errors.ts'

/** Text that waits for a slow reader; more is dropped. */
const MAX_WAITING_BYTES = 1024 * 1024
/** How long a full pipe is left alone. */
const RETRY_MS = 50
const NEWLINE = 10
const WARNING = 40

/** The syslog priorities of pino's levels. */
const PRIORITIES: Readonly<Record<string, number>> = { 10: 7, 20: 7, 30: 6, 40: 4, 50: 3, 60: 2 }
const ERROR_PRIORITY = 3

const writeTo = promisify(write)

/** systemd names the stream that leads to its journal, so that a program can tell whether its output was redirected. */
function isJournal(descriptor: number): boolean {
  const stream = process.env['JOURNAL_STREAM']
  if (stream === undefined) return false
  const { dev, ino } = fstatSync(descriptor, { bigint: true })
  return stream === `${dev}:${ino}`
}

/** The journal takes a line's priority from this prefix, and removes it. Lines that pino did not write report failures. */
const withPriorities = (text: string): string =>
  text.replace(/^(?:\{"level":(\d+))?.+/gm, (line, level = '') => `<${PRIORITIES[level] ?? ERROR_PRIORITY}>${line}`)

/** Text for a descriptor, with the priorities that `journalctl -p` selects by if the descriptor leads to the journal. */
export const formatForLog = (descriptor: number): ((text: string) => string) =>
  isJournal(descriptor) ? (text) => withPriorities(escaped(text)) : escaped

export class LogOutput {
  readonly #descriptor: number
  readonly #format: (text: string) => string
  #waiting: Buffer[] = []
  #waitingBytes = 0
  /** Undefined while nothing is being written. */
  #writing: Promise<void> | undefined
  /** The end of the written text is a part of a line. */
  #isTorn = false
  #dropped = 0
  #reason: string | undefined

  /** @param descriptor a pipe or socket must not block: a write that waits in a thread keeps the process from ending */
  constructor(descriptor: number) {
    this.#descriptor = descriptor
    this.#format = formatForLog(descriptor)
  }

  /** Standard error. Whatever else is written there by this process or its libraries cannot end it either. */
  static ofProcess(): LogOutput {
    // Node makes a pipe or socket non-blocking as soon as a program asks for the stream.
    process.stderr.on('error', () => undefined)
    const output = new LogOutput(process.stderr.fd)
    process.on('exit', () => output.#writeLast())
    return output
  }

  /** Why the log cannot be written at present. */
  get obstacle(): string | undefined {
    return this.#reason
  }

  /** One or more lines, which may quote hosted code and other peers. Returns at once. */
  write(text: string): void {
    const bytes = Buffer.from(this.#format(text))
    if (this.#waitingBytes + bytes.length > MAX_WAITING_BYTES) {
      this.#drop(bytes, 'its reader is too slow')
      return
    }
    this.#waiting.push(bytes)
    this.#waitingBytes += bytes.length
    this.#writing ??= this.#writeAll().finally(() => {
      this.#writing = undefined
    })
  }

  /** Resolves when everything is written or dropped, or after the time. */
  async flush(boundMs: number): Promise<void> {
    await Promise.race([this.#writing, delay(boundMs, undefined, { ref: false })])
  }

  /** What led to the end of a process that fails is in its last lines. Only synchronous writes are possible then. */
  #writeLast(): void {
    try {
      if (this.#waiting.length > 0) writeSync(this.#descriptor, Buffer.concat(this.#waiting))
    } catch {
      // There is no way to report it any more.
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
    // The rest of a line that was cut is lost.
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
