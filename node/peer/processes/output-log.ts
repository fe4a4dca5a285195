/**
 * Stores the output of a peer's objects for `upstart logs`. Each object has one log file, which persists across
 * restarts and upgrades, and one rotated file. Each line is JSON, so hosted code cannot forge log lines.
 */

import { appendFile, type FileHandle, open, readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { onCode } from '../../../src/error-codes.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { makeDirectories, move } from '../../base/files/directories.ts'
import { escaped } from '../../base/os/control-characters.ts'
import { obstacle } from '../../base/os/system-errors.ts'

export interface OutputLine {
  /** The timestamp in ISO 8601 format. */
  at: string
  /** The code that printed the line, such as `Cart@2` or `transform Cart@2`, or `peer` for the host's own lines. */
  by: string
  text: string
  fields?: Record<string, Value>
  /** Whether the line only logs one of the peer's own health checks. Releases up to 0.4.0 omit this field. */
  isHealthCheck?: true
  /** The line without the service's secrets, if it has any. Releases up to 0.6.0 omit this field. */
  masked?: { text: string; fields: Record<string, Value> }
}

/** Returns a line as it may be shown anywhere other than in `upstart logs` (SPEC Y46). */
export const withoutSecrets = ({ masked, ...line }: OutputLine): OutputLine => ({ ...line, ...masked })

export interface LineSelection {
  /** The number of earlier lines. */
  last: number
  /** Whether to leave out the lines that log the peer's health checks. They then do not count towards `last`. @default false */
  hidesChecks?: boolean | undefined
}

/** The size at which a log file is rotated. Each object has at most two files. */
const MAX_BYTES = 2 * 1024 * 1024
/** How much output is buffered for a slow disk. Beyond that the oldest lines are dropped, because the last lines usually hold the error. */
const MAX_WAITING_BYTES = 1024 * 1024
const POLL_MS = 200
const ENDING = '.log'
const OLDER = '.1'

/** The variable with which `upstart logs --host` asks a host for `hidesChecks`. Hosts of 0.12.0 know no such flag. */
export const HIDE_CHECKS = 'UPSTART_HIDE_CHECKS'

export const outputDirectory = (data: string): string => join(data, 'logs')

export class OutputLog {
  readonly #directory: string
  readonly #files = new Map<string, OutputFile>()

  constructor(directory: string) {
    this.#directory = directory
  }

  /** Queues a line without blocking. If lines are dropped, their number is reported with the next successful write. */
  write(object: string, line: OutputLine): void {
    const file = this.#files.getOrInsertComputed(object, () => new OutputFile(this.#directory, object))
    file.append(line)
  }

  /** Resolves when all queued lines have been written. */
  async close(): Promise<void> {
    await Promise.all([...this.#files.values()].map((file) => file.written))
  }
}

const encodedLine = (line: OutputLine): Buffer => Buffer.from(`${escaped(JSON.stringify(line))}\n`)

/** The log file of one object. Writes are batched, and only one write is in progress at a time, so lines stay in order. */
class OutputFile {
  readonly #directory: string
  readonly #path: string
  /** The size of the file, or undefined before the first write. */
  #bytes: number | undefined
  #waiting: Buffer[] = []
  #waitingBytes = 0
  #lost = { lines: 0, reason: '' }
  written = Promise.resolve()

  constructor(directory: string, object: string) {
    this.#directory = directory
    this.#path = pathOf(directory, object)
  }

  append(line: OutputLine): void {
    const bytes = encodedLine(line)
    const isIdle = this.#waiting.length === 0
    this.#waiting.push(bytes)
    this.#waitingBytes += bytes.length
    while (this.#waitingBytes > MAX_WAITING_BYTES && this.#waiting.length > 1) {
      this.#waitingBytes -= this.#waiting.shift()!.length
      this.#lose(1, 'the disk was too slow')
    }
    if (isIdle) this.written = this.written.then(() => this.#writeWaiting())
  }

  #lose(lines: number, reason: string): void {
    this.#lost = { lines: this.#lost.lines + lines, reason }
  }

  /** Writes the queued lines. A failure, such as a full disk, drops the lines but does not stop the object. */
  async #writeWaiting(): Promise<void> {
    const lines = this.#waiting
    this.#waiting = []
    this.#waitingBytes = 0
    const { lines: lost, reason } = this.#lost
    if (lost > 0)
      lines.unshift(
        encodedLine({ at: new Date().toISOString(), by: 'peer', text: `${lost} lines were dropped: ${reason}` })
      )
    try {
      await this.#write(Buffer.concat(lines))
      this.#lost.lines -= lost
    } catch (error) {
      // The write may have been partial. Forgetting the size makes the next write start on a new line.
      this.#bytes = undefined
      this.#lose(lines.length - (lost > 0 ? 1 : 0), obstacle(error))
    }
  }

  async #write(text: Buffer): Promise<void> {
    makeDirectories(this.#directory)
    if (this.#bytes === undefined) {
      const bytes = (await ifThere(stat(this.#path)))?.size ?? 0
      // A killed peer may have left half a line.
      if (bytes > 0) await appendFile(this.#path, '\n')
      this.#bytes = bytes
    }
    if (this.#bytes > 0 && this.#bytes + text.length > MAX_BYTES) {
      move(this.#path, `${this.#path}${OLDER}`)
      this.#bytes = 0
    }
    await appendFile(this.#path, text, { mode: 0o600 })
    this.#bytes += text.length
  }
}

const pathOf = (directory: string, object: string): string => join(directory, `${object}${ENDING}`)

/** Resolves with undefined instead of failing if the file or directory does not exist. */
const ifThere = <Found>(reading: Promise<Found>): Promise<Found | undefined> =>
  reading.catch(onCode(undefined, 'ENOENT'))

/** Returns the names of the objects that have printed something. */
export async function printingObjects(directory: string): Promise<string[]> {
  const names = (await ifThere(readdir(directory))) ?? []
  // If the peer was killed during a rotation, only the rotated file exists.
  const newer = names.map((name) => (name.endsWith(OLDER) ? name.slice(0, -OLDER.length) : name))
  return [...new Set(newer)].filter((name) => name.endsWith(ENDING)).map((name) => name.slice(0, -ENDING.length))
}

/** Returns the last lines of an object's output, oldest first. @param bytes how much of the current file to read */
export async function lastLines(
  directory: string,
  object: string,
  { last, hidesChecks }: LineSelection,
  bytes = Number.POSITIVE_INFINITY
): Promise<OutputLine[]> {
  const path = pathOf(directory, object)
  const older = (await ifThere(readFile(`${path}${OLDER}`, 'utf8'))) ?? ''
  const newer = (await ifThere(readFile(path)))?.subarray(0, bytes).toString() ?? ''
  return last === 0 ? [] : linesIn(`${older}\n${newer}`, hidesChecks).slice(-last)
}

/** Parses log lines, skipping any partial line left by a peer that was killed. */
const linesIn = (text: string, hidesChecks = false): OutputLine[] =>
  text
    .split('\n')
    .flatMap((line) => (line === '' ? [] : ((tryParseJson(line) as OutputLine | undefined) ?? [])))
    .filter(({ isHealthCheck }) => !(hidesChecks && isHealthCheck))

async function whenThere(path: string): Promise<FileHandle> {
  for (;;) {
    const file = await ifThere(open(path))
    if (file !== undefined) return file
    await delay(POLL_MS)
  }
}

/** Yields the last lines of an object's output and then each new line, until the signal is aborted. */
export async function* followLines(
  directory: string,
  object: string,
  selection: LineSelection,
  signal?: AbortSignal
): AsyncGenerator<OutputLine[]> {
  const path = pathOf(directory, object)
  const found = await ifThere(open(path))
  let position = found === undefined ? 0 : (await found.stat()).size
  let file = found ?? (await whenThere(path))
  try {
    yield await lastLines(directory, object, selection, position)
    let rest = Buffer.alloc(0)
    let isReplaced = false
    while (signal?.aborted !== true) {
      const { buffer, bytesRead } = await file.read({ buffer: Buffer.alloc(64 * 1024), position })
      position += bytesRead
      rest = Buffer.concat([rest, buffer.subarray(0, bytesRead)])
      const end = rest.lastIndexOf('\n') + 1
      if (end > 0) yield linesIn(rest.subarray(0, end).toString(), selection.hidesChecks)
      rest = rest.subarray(end)
      if (bytesRead > 0) continue
      if (isReplaced) {
        await file.close()
        file = await open(path)
        position = 0
      }
      const current = await ifThere(stat(path))
      // After a rotation, read the old file once more before switching, because lines may have been appended just before the
      // rotation.
      isReplaced = current !== undefined && current.ino !== (await file.stat()).ino
      if (!isReplaced) await delay(POLL_MS)
    }
  } finally {
    await file.close()
  }
}
