/** Defines the report of a check for one class upgrade, and formats the steps of a history. */
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { CheckReport } from '../../../src/spec/check.ts'
import { callsOf, formatCall, type Line, type Step } from '../../../src/spec/histories/steps.ts'
import type { Difference, MatrixRow } from '../../../src/spec/method-matrix.ts'
import type { Interceptors, Refusal as SuggestedRefusal } from '../../../src/spec/suggest.ts'

export interface ClassReport {
  className: string
  becomes: string
  from: number
  to: number
  matrix: MatrixRow[]
  differences: Difference[]
  /** Where the check ran: 'in memory' or 'on a disk'. It is null if the class has no specification. */
  stage: string | null
  check: CheckReport | null
  /** The file that holds the failing history, if an earlier check had already found that history. */
  failedBefore?: string
  /** The calls that could be disallowed to prevent the violation, or null if no candidate prevents it. It is set only with `suggest`. */
  suggestion?: readonly SuggestedRefusal[] | null
  /** Whether the search for a suggestion stopped before it had tried all candidates. */
  suggestionGaveUp?: boolean
  /** The methods that simulation objects could intercept instead of disallowing a call. */
  interceptors?: readonly Interceptors[]
}

/** One step of a replayed history, with what the code did and the resulting states of the model. */
export interface TracedStep {
  step: string
  got: string
  /** The expected result, if this step violates the specification. */
  must: string
  did: string[]
  old: string
  next: string
}
export interface Replay {
  steps: TracedStep[]
  violates: string | null
}

/** A history that failed. */
export interface KeptHistory {
  id: string
  /** The name of the class in the new version. */
  className: string
  steps: readonly Step[]
}

export type Versions = Pick<ClassReport, 'from' | 'to'>

/** Returns the lines to print. The line that starts a future simulation object is omitted if the next call implies that step. */
export const shownLines = (lines: readonly Line[]): Line[] =>
  lines.filter(
    ({ step }, at) => step.do !== 'simulate' || callsOf(lines[at + 1]?.step ?? step).every(({ side }) => side === 'old')
  )

const HOURS = { d: 24, h: 1 }

/** Formats a duration exactly, in the largest unit that gives a whole number. */
function durationText(ms: number): string {
  const hours = ms / 3_600_000
  const unit = Object.entries(HOURS).find(([, one]) => Number.isInteger(hours / one))
  return unit === undefined ? exactDuration(ms) : `${hours / unit[1]}${unit[0]}`
}

export function stepText({ step }: Pick<Line, 'step'>, versions: Versions): string {
  switch (step.do) {
    case 'call':
      return formatCall(versions, step)
    case 'together':
      return `${formatCall(versions, step.first)}, paused at point ${step.heldAt + 1} while ${formatCall(versions, step.second)} runs`
    case 'cut':
      return `${formatCall(versions, step.first)}, killed at point ${step.heldAt + 1}`
    case 'unanswered':
      return `${formatCall(versions, step.first)}, whose call ${step.lostAt + 1} to another class is lost`
    case 'upgrade':
      if (step.member !== undefined) return `*member ${step.member + 1} upgrades*`
      return step.interruptedAfter === undefined ? '*upgrade*' : '*upgrade*, with the migration run twice'
    case 'simulate':
      return `*the future adapter starts${step.member === undefined ? '' : ` at member ${step.member + 1}`}*`
    case 'elapse':
      return `*${durationText(step.ms)} later*`
    case 'restart':
      return `*${step.member === undefined ? 'the process' : `member ${step.member + 1}`} is killed and restarted*`
    case 'away':
    case 'back':
      return `*member ${step.member + 1} is ${step.do === 'away' ? 'offline' : 'back online'}*`
  }
}
