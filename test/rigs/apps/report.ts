/** What the lives have shown, as one table, and the judgement of it. */
import { aligned } from '../../../sim/runs/statistics.ts'
import { formatCount } from '../../../src/format.ts'
import type { Request, Write } from './client.ts'
import type { Driver } from './driver.ts'

export interface Remark {
  step: string
  text: string
}

export class Report {
  readonly driver: Pick<Driver, 'name' | 'editLimit'>
  /** The keys of the generated file that had to change. */
  edits: readonly string[] = []
  /** The halts that protect the application, such as that of the faulty release. */
  readonly rightHalts: Remark[] = []
  /** The other halts and refusals, and each time that the application stayed down. */
  readonly wrongHalts: Remark[] = []
  /** What the rehearsals of ordinary releases have not compared. */
  readonly unchecked: Remark[] = []
  /** Any other requirement that was not met. */
  readonly faults: Remark[] = []
  requests: readonly Request[] = []
  /** The steps in which requests may fail. */
  readonly disruptive = new Set<string>()
  acknowledged = 0
  /** The missing writes that no command was told to give up. */
  readonly lost: Write[] = []
  readonly givenUp: Write[] = []

  constructor(driver: Report['driver']) {
    this.driver = driver
  }

  get #failed(): Request[] {
    return this.requests.filter(({ failure }) => failure !== undefined)
  }

  get #wronglyFailed(): Request[] {
    return this.#failed.filter(({ step }) => !this.disruptive.has(step))
  }

  /** Lists the requirements that this life has not met. */
  listViolations(): string[] {
    const { editLimit = Number.POSITIVE_INFINITY } = this.driver
    const lines = [...this.wrongHalts, ...this.faults].map(formatRemark)
    if (this.edits.length > editLimit) lines.push(`the generated file needs more than ${editLimit} edits`)
    for (const [step, some] of Map.groupBy(this.#wronglyFailed, (one) => one.step))
      lines.push(`${step}: ${formatCount(some.length, 'request')} failed, first with: ${some[0]!.failure}`)
    for (const [step, some] of Map.groupBy(this.lost, (one) => one.step))
      lines.push(`${step}: lost ${formatCount(some.length, 'write')} of this step, such as ${some[0]!.key}`)
    return lines
  }

  toRow(): string[] {
    const served = this.requests.filter(({ failure }) => failure === undefined)
    const [longest] = served.toSorted((a, b) => b.ms - a.ms)
    const wrong = this.#wronglyFailed.length
    return [
      this.driver.name,
      String(this.edits.length),
      `${this.wrongHalts.length} (+${this.rightHalts.length})`,
      String(this.unchecked.length),
      `${wrong} (+${this.#failed.length - wrong}) of ${this.requests.length}`,
      `${this.lost.length} (+${this.givenUp.length}) of ${this.acknowledged}`,
      longest === undefined ? '' : `${(longest.ms / 1000).toFixed(1)} s (${longest.step})`,
      this.listViolations().length === 0 ? 'passed' : 'FAILED'
    ]
  }

  listDetails(): string[] {
    return [
      ...(this.edits.length === 0 ? [] : [`edited: ${this.edits.join(', ')}`]),
      ...this.rightHalts.map((one) => `halted rightly: ${formatRemark(one)}`),
      ...this.unchecked.map((one) => `not checked: ${formatRemark(one)}`),
      ...this.listViolations().map((one) => `WRONG: ${one}`)
    ]
  }
}

const formatRemark = ({ step, text }: Remark): string => `${step}: ${text.replace(/\s*\n\s*/g, ' | ')}`

const HEADINGS = ['', 'edits', 'halts', 'not checked', 'failed requests', 'lost writes', 'longest wait', '']
const LEGEND =
  'The numbers after a plus sign are expected: right halts, failures in a disruptive step, and writes that were given up.'

export function formatReports(reports: readonly Report[]): string {
  const details = reports.map((one) => [one.driver.name, ...one.listDetails()].join('\n  '))
  return [...details, aligned([HEADINGS, ...reports.map((one) => one.toRow())]), LEGEND].join('\n\n')
}
