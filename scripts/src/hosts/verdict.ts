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
