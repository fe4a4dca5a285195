/**
 * A JSON file in the data directory through which the daemon reports to commands on the same host, so that those commands need
 * neither a port nor a ticket. A crash leaves the file behind. The file therefore identifies the process that wrote it, and a
 * report counts as current only while that process is running.
 */
import { readFileSync } from 'node:fs'
import { unlessMissing } from '../../../../src/error-codes.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import { startTimeOf } from '../../../base/os/processes.ts'

/** Returns the start time of a process without the boot id. In a system container, the peer's unit and a shell see different boot ids. */
const readStartTime = async (pid: number): Promise<string | null> => (await startTimeOf(pid))?.split('/').at(-1) ?? null

export interface ReportFileInit {
  path: string
  /** Whether to remove the previous report if a new report cannot be written. */
  removesStale: boolean
  /** Called when a write fails, unless the previous write failed too. */
  failed(error: unknown): void
}

export class ReportFile<Report> {
  readonly #init: ReportFileInit
  #started: Promise<string | null> | undefined
  #written = ''
  #isFailing = false
  #isClosed = false

  constructor(init: ReportFileInit) {
    this.#init = init
  }

  /** Writes the report if it has changed. Never rejects, because a full disk must not stop the peer. */
  async update(build: () => Report): Promise<void> {
    this.#started ??= readStartTime(process.pid)
    try {
      this.#write(`${JSON.stringify({ pid: process.pid, started: await this.#started, ...build() })}\n`)
      this.#isFailing = false
    } catch (error) {
      if (!this.#isFailing) this.#init.failed(error)
      this.#isFailing = true
    }
  }

  close(): void {
    this.#isClosed = true
  }

  #write(text: string): void {
    if (text === this.#written || this.#isClosed) return
    const { path, removesStale } = this.#init
    this.#written = ''
    try {
      // The write is not synced, because the report is stale after a power failure anyway.
      writeAtomically(path, text, { mode: 0o600, isDurable: false })
    } catch (error) {
      if (removesStale) removeFile(path)
      throw error
    }
    this.#written = text
  }
}

/** A report as it was read. `isCurrent` is true if the process that wrote it, `pid`, is still running. */
export type ReadReport<Report> = Report & { pid: number; isCurrent: boolean }

/** Returns the report, or undefined if there is no file. @param empty the report to assume if a power failure has emptied the file */
export async function readReport<Report>(path: string, empty: Report): Promise<ReadReport<Report> | undefined> {
  const text = unlessMissing(() => readFileSync(path, 'utf8'), undefined)
  if (text === undefined) return undefined
  if (!text.endsWith('}\n')) return { ...empty, pid: 0, isCurrent: false }
  const report = JSON.parse(text) as Report & { pid: number; started: string | null }
  return { ...report, isCurrent: (await readStartTime(report.pid)) === report.started }
}
