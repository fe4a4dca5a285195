/**
 * What the objects of a peer print (SPEC H13): one file for each object, through restarts and upgrades, and one older file that it
 * replaces when it is full. Its lines are JSON, so that text of hosted code cannot imitate one. `upstart logs` reads them.
 */

import { appendFile, type FileHandle, open, readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { onCode } from '../../src/error-codes.ts'
import type { Value } from '../../src/versions/author-api.ts'
import { makeDirectories, move } from '../files/directories.ts'
import { escaped } from '../os/control-characters.ts'
import { obstacle } from '../os/system-errors.ts'

export interface OutputLine {
  /** ISO 8601. */
  at: string
  /** The code that printed it, like `Cart@2` or `transform Cart@2`; `peer` for the host's own lines. */
  by: string
  text: string
  fields?: Record<string, Value>
}

/** An object has two files of this size. */
const MAX_BYTES = 2 * 1024 * 1024
/** Text that waits for a slow disk; more is dropped. */
const MAX_WAITING_BYTES = 1024 * 1024
const POLL_MS = 200
const ENDING = '.log'
const OLDER = '.1'

export const outputDirectory = (data: string): string => join(data, 'logs')

export class OutputLog {
  readonly #directory: string
  readonly #files = new Map<string, OutputFile>()

  constructor(directory: string) {
    this.#directory = directory
  }

  /** Returns at once. What cannot be written is counted in the next line that can. */
  write(object: string, line: OutputLine): void {
    const file = this.#files.get(object) ?? new OutputFile(this.#directory, object)
    this.#files.set(object, file)
    file.append(line)
  }

  /** Resolves when everything is written. */
  async close(): Promise<void> {
    await Promise.all([...this.#files.values()].map((file) => file.written))
  }
}

const encodedLine = (line: OutputLine): Buffer => Buffer.from(`${escaped(JSON.stringify(line))}\n`)

class OutputFile {
  readonly #directory: string
  readonly #path: string
  /** Undefined until the first write. */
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
    if (this.#waitingBytes + bytes.length > MAX_WAITING_BYTES) return this.#lose(1, 'the disk was too slow')
    const isIdle = this.#waiting.length === 0
    this.#waiting.push(bytes)
    this.#waitingBytes += bytes.length
    if (isIdle) this.written = this.written.then(() => this.#writeWaiting())
  }

  #lose(lines: number, reason: string): void {
    this.#lost = { lines: this.#lost.lines + lines, reason }
  }

  /** An output that cannot be kept, on a full disk for example, does not stop the object. */
  async #writeWaiting(): Promise<void> {
    const lines = this.#waiting
    this.#waiting = []
    this.#waitingBytes = 0
    const { lines: lost, reason } = this.#lost
    if (lost > 0)
      lines.unshift(
        encodedLine({ at: new Date().toISOString(), by: 'peer', text: `${lost} lines were not kept: ${reason}` })
      )
    try {
      await this.#write(Buffer.concat(lines))
      this.#lost.lines -= lost
    } catch (error) {
      // A part may have been written: the next lines begin as after a killed peer.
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

/** Undefined for a file or directory that does not exist. */
const ifThere = <Found>(reading: Promise<Found>): Promise<Found | undefined> =>
  reading.catch(onCode(undefined, 'ENOENT'))

/** Names of the objects that have printed something. */
export async function printingObjects(directory: string): Promise<string[]> {
  const names = (await ifThere(readdir(directory))) ?? []
  // A peer that was killed between two files has left the older one alone.
  const newer = names.map((name) => (name.endsWith(OLDER) ? name.slice(0, -OLDER.length) : name))
  return [...new Set(newer)].filter((name) => name.endsWith(ENDING)).map((name) => name.slice(0, -ENDING.length))
}

/** Its last lines, oldest first. @param bytes of the newer file that are read */
export async function lastLines(
  directory: string,
  object: string,
  count: number,
  bytes = Number.POSITIVE_INFINITY
): Promise<OutputLine[]> {
  const path = pathOf(directory, object)
  const older = (await ifThere(readFile(`${path}${OLDER}`, 'utf8'))) ?? ''
  const newer = (await ifThere(readFile(path)))?.subarray(0, bytes).toString() ?? ''
  return count === 0 ? [] : linesIn(`${older}\n${newer}`).slice(-count)
}

function linesIn(text: string): OutputLine[] {
  return text.split('\n').flatMap((line) => {
    try {
      return line === '' ? [] : [JSON.parse(line) as OutputLine]
    } catch {
      // Half a line, which a killed peer has left.
      return []
    }
  })
}

async function whenThere(path: string): Promise<FileHandle> {
  for (;;) {
    const file = await ifThere(open(path))
    if (file !== undefined) return file
    await delay(POLL_MS)
  }
}

/** Its last lines, and then each new one, until the signal aborts. */
export async function* followLines(
  directory: string,
  object: string,
  count: number,
  signal?: AbortSignal
): AsyncGenerator<OutputLine[]> {
  const path = pathOf(directory, object)
  const found = await ifThere(open(path))
  let position = found === undefined ? 0 : (await found.stat()).size
  let file = found ?? (await whenThere(path))
  try {
    yield await lastLines(directory, object, count, position)
    let rest = Buffer.alloc(0)
    let isReplaced = false
    while (signal?.aborted !== true) {
      const { buffer, bytesRead } = await file.read({ buffer: Buffer.alloc(64 * 1024), position })
      position += bytesRead
      rest = Buffer.concat([rest, buffer.subarray(0, bytesRead)])
      const end = rest.lastIndexOf('\n') + 1
      if (end > 0) yield linesIn(rest.subarray(0, end).toString())
      rest = rest.subarray(end)
      if (bytesRead > 0) continue
      if (isReplaced) {
        await file.close()
        file = await open(path)
        position = 0
      }
      const current = await ifThere(stat(path))
      // The last lines of a file may have been written just before another one took its place.
      isReplaced = current !== undefined && current.ino !== (await file.stat()).ino
      if (!isReplaced) await delay(POLL_MS)
    }
  } finally {
    await file.close()
  }
}
