/**
 * Writes and reads `concerns.json` in the data directory (SPEC J15). The file holds the part of the status that `upstart doctor
 * --data` needs to check the peer's objects and its fleet, so the command needs neither a port nor a ticket. The file
 * identifies the process that wrote it, because it is left behind after a crash.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { hasCode } from '../../src/error-codes.ts'
import { removeFile } from '../files/removed-trees.ts'
import { writeAtomically } from '../files/whole-file.ts'
import type { ObjectStatus, Status } from '../operator/status.ts'
import { obstacle } from '../os/system-errors.ts'
import { startOf } from './server-report.ts'

const FILE = 'concerns.json'

export type ExaminedObject = Pick<
  ObjectStatus,
  'className' | 'version' | 'phase' | 'serving' | 'reason' | 'why' | 'entrance'
>

/** A subset of `Status`. */
export interface ConcernsReport extends Pick<Status, 'peer' | 'concerns' | 'unobserved'> {
  objects: Record<string, ExaminedObject>
}

export class ConcernsFile {
  readonly #file: string
  readonly #log: Logger
  readonly #started = startOf(process.pid)
  #written = ''
  #isFailing = false
  #isClosed = false

  constructor(data: string, log: Logger) {
    this.#file = join(data, FILE)
    this.#log = log
  }

  /** Never rejects: only doctor reads the file, so a full disk must not stop the peer. */
  async update({ peer, concerns, unobserved, objects: all }: Status): Promise<void> {
    const objects = Object.fromEntries(
      Object.entries(all).map(([name, { className, version, phase, serving, reason, why, entrance }]) => [
        name,
        { className, version, phase, serving, reason, why, entrance }
      ])
    )
    try {
      const writer = { pid: process.pid, started: await this.#started }
      this.#write(`${JSON.stringify({ ...writer, peer, concerns, unobserved, objects })}\n`)
      this.#isFailing = false
    } catch (error) {
      if (!this.#isFailing)
        this.#log.warn(
          { reason: obstacle(error) },
          `${FILE} cannot be written, so "upstart doctor --data" cannot check the objects or the fleet`
        )
      this.#isFailing = true
    }
  }

  close(): void {
    this.#isClosed = true
  }

  #write(text: string): void {
    if (text === this.#written || this.#isClosed) return
    this.#written = ''
    try {
      // The write is not synced, because the report is stale after a power failure anyway.
      writeAtomically(this.#file, text, { mode: 0o600, isDurable: false })
    } catch (error) {
      // Remove the stale report, since it might claim that everything is healthy.
      removeFile(this.#file)
      throw error
    }
    this.#written = text
  }
}

/** Returns the report, or undefined if the currently running daemon has not written one. */
export async function readConcerns(data: string): Promise<ConcernsReport | undefined> {
  let text: string
  try {
    text = readFileSync(join(data, FILE), 'utf8')
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return undefined
    throw error
  }
  // A power cut may leave the file empty.
  if (!text.endsWith('}\n')) return undefined
  const { pid, started, ...report } = JSON.parse(text) as ConcernsReport & { pid: number; started: string | null }
  return (await startOf(pid)) === started ? report : undefined
}
