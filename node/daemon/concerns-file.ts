/**
 * `concerns.json` in the data directory (SPEC J15): the part of the status that `upstart doctor --data` needs to judge the objects of the
 * peer and its fleet. The command needs neither a port nor a ticket that way. The file names its writer, because it outlives a crash.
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

/** A `Status` has all of these fields. */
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
        this.#log.warn({ reason: obstacle(error) }, `${FILE} cannot be written, so "upstart doctor --data" lacks it`)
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
      // Not synced: after a power cut the report is out of date in any case.
      writeAtomically(this.#file, text, { mode: 0o600, isDurable: false })
    } catch (error) {
      // An old report could say that all is well.
      removeFile(this.#file)
      throw error
    }
    this.#written = text
  }
}

/** @returns undefined if the process that runs on the directory has written no report */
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
