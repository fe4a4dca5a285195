/** The client of one application on one host. It never retries a write, and expects nothing of a write that was not acknowledged. */

import { lastLines, outputDirectory } from '../../../../node/peer/processes/output-log.ts'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { Application } from './episode.ts'
import type { Host } from './hosts.ts'
import { JobLedger } from './job-law.ts'
import { type Listing, RowLedger } from './row-law.ts'
import { type Installation, TreeLedger } from './tree-law.ts'
import type { VolumeLedger } from './volume-law.ts'

const TIMEOUT_MS = 20_000

export class RowClient {
  readonly application: Application
  readonly host: Host
  readonly ledger: RowLedger
  readonly jobs: JobLedger
  readonly trees: TreeLedger
  /** The clients of all hosts share it. */
  readonly volume: VolumeLedger | undefined
  /** The number of acknowledged writes. */
  acknowledged = 0
  /** Why the last request has failed. */
  failure = ''
  #writes = 0

  constructor(application: Application, host: Host, volume: VolumeLedger | undefined) {
    this.application = application
    this.host = host
    this.ledger = new RowLedger(`${application} on ${host.name}`)
    this.jobs = new JobLedger(`${application} on ${host.name}`, this.ledger)
    this.trees = new TreeLedger(`${application} on ${host.name}`)
    this.volume = volume
  }

  /** Reads what the worker has printed. */
  async readJobs(): Promise<void> {
    const lines = await lastLines(outputDirectory(this.host.name), this.application, { last: Number.POSITIVE_INFINITY })
    for (const { by, text, fields } of lines)
      if (by.startsWith('worker ') && fields?.['stream'] === 'stdout') this.jobs.add(JSON.parse(text))
  }

  /** Returns whether the write was acknowledged. */
  async write(): Promise<boolean> {
    const key = `${this.host.name}-${this.#writes++}`
    this.volume?.expect(key)
    const written = await this.#request<{ edition: number; tables: string[] }>('POST', key)
    if (written === undefined) return false
    for (const table of written.tables) this.ledger.add({ table, key, edition: written.edition, atMs: Date.now() })
    this.volume?.acknowledge(key)
    this.acknowledged += 1
    return true
  }

  async browse(): Promise<void> {
    await this.#request('GET', 'page')
  }

  list(): Promise<Listing | undefined> {
    return this.#request('GET', 'rows')
  }

  readInstallation(): Promise<Installation | undefined> {
    return this.#request('GET', 'installation')
  }

  /** Returns undefined if the request has failed. */
  async #request<Body>(method: string, path: string): Promise<Body | undefined> {
    try {
      const url = `http://127.0.0.1:${this.host.ports[this.application]}/${path}`
      const response = await fetch(url, { method, signal: AbortSignal.timeout(TIMEOUT_MS) })
      const body = await response.text()
      if (response.ok) return JSON.parse(body)
      this.failure = `${response.status} ${body.trim()}`
    } catch (error) {
      this.failure = errorMessage(error)
    }
    return undefined
  }
}
