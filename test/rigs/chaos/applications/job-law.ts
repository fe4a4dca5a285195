/**
 * Judges the worker of one application on one host, from its output. A finished job is an acknowledged row. Only SIGKILL cuts a job
 * off, and a job never begins before the previous one has ended, whichever versions they belong to.
 */
import type { Breach } from '../breach.ts'
import type { RowLedger } from './row-law.ts'

/** A line of the worker's output. The time is in Unix milliseconds. */
export interface JobReport {
  step: 'begun' | 'done'
  key: string
  edition: number
  atMs: number
}

export class JobLedger {
  readonly #place: string
  readonly #rows: RowLedger
  /** When each job reached each step. */
  readonly #times = { begun: new Map<string, number>(), done: new Map<string, number>() }

  constructor(place: string, rows: RowLedger) {
    this.#place = place
    this.#rows = rows
  }

  get count(): number {
    return this.#times.begun.size
  }

  /** A report may be added more than once. */
  add({ step, key, edition, atMs }: JobReport): void {
    if (this.#times[step].has(key)) return
    this.#times[step].set(key, atMs)
    if (step === 'done') this.#rows.add({ table: 'table1', key, edition, atMs })
  }

  /** @param kills when the peer or its workers were killed */
  judge(kills: readonly number[]): Breach | undefined {
    const jobs = [...this.#times.begun].sort(([, a], [, b]) => a - b)
    for (const [at, [key, begunMs]] of jobs.slice(0, -1).entries()) {
      const nextMs = jobs[at + 1]![1]
      const doneMs = this.#times.done.get(key)
      const job = `${key} of ${this.#place}, which began at ${new Date(begunMs).toISOString()}`
      if (doneMs !== undefined && doneMs > nextMs)
        return { law: 1, kind: 'two workers overlap', text: `another job began during ${job}` }
      const isKilled = kills.some((killMs) => killMs >= begunMs && killMs <= nextMs)
      if (doneMs === undefined && !isKilled)
        return { law: 1, kind: 'a job is cut off', text: `nobody has killed ${job}` }
    }
    return undefined
  }
}
