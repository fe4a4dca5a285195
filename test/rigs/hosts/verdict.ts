/** Decides from the clients' ledger whether a run passed. It passes if no call failed and no acknowledged write was lost. */
import type { LoadReport } from '../demo/clients.ts'

export interface Verdict {
  /** Every call succeeded, and no acknowledged write is lost. */
  held: boolean
  calls: number
  failed: number
  repeated: number
  longestWaitMs: number
  lostWrites: number
}

export const formatVerdict = (passed: boolean): string => (passed ? 'all checks passed' : 'some checks FAILED')

/** Returns the verdict, and a description of it for the terminal. */
export function verdictOf(report: LoadReport): { verdict: Verdict; text: string } {
  const { calls, waits, lost, repeated, failures, acknowledged } = report
  const sum = (counts: readonly { count: number }[]): number => counts.reduce((total, one) => total + one.count, 0)
  const all = sum(calls)
  const failed = all - sum(calls.filter(({ outcome }) => outcome === 'ok'))
  const longestWaitMs = Math.round(Math.max(waits[1].longestMs, waits[2].longestMs))
  const held = failed === 0 && lost.length === 0
  const text = [
    `\n${formatVerdict(held)}`,
    `${failed} of ${all} calls failed; ${repeated} were retried; the longest wait was ${longestWaitMs} ms`,
    `${lost.length} of ${acknowledged} keys with an acknowledged write returned a wrong value`,
    ...[...failures, ...lost].map((one) => `  ${one}`)
  ].join('\n')
  return { verdict: { held, calls: all, failed, repeated, longestWaitMs, lostWrites: lost.length }, text }
}

/** Collects the checks of a run that continues after a failed check. */
export class Checks {
  readonly #say: (line: string) => void
  readonly #lines: string[] = []
  #held = true

  constructor(say: (line: string) => void) {
    this.#say = say
  }

  note(hasPassed: boolean, line: string): void {
    this.#held &&= hasPassed
    this.#lines.push(hasPassed ? line : `FAILED: ${line}`)
    this.#say(this.#lines.at(-1)!)
  }

  /** Prints all checks again. @returns whether all of them passed */
  conclude({ on, json }: { on: string; json: boolean }): boolean {
    this.#say(`\n${formatVerdict(this.#held)}\n${this.#lines.join('\n')}`)
    if (json) this.#say(JSON.stringify({ held: this.#held, on }))
    return this.#held
  }
}
