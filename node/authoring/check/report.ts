/** What a check says of one class upgrade, as plain data, and how it writes the steps of histories. */
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { CheckReport } from '../../../src/spec/check.ts'
import type { Difference, MatrixRow } from '../../../src/spec/method-matrix.ts'
import { callsOf, formatCall, type Line, type Step } from '../../../src/spec/steps.ts'
import type { Interceptors, Refusal as SuggestedRefusal } from '../../../src/spec/suggest.ts'

export interface ClassReport {
  className: string
  becomes: string
  from: number
  to: number
  matrix: MatrixRow[]
  differences: Difference[]
  /** 'in memory' or 'on a disk'; null without a specification. */
  stage: string | null
  check: CheckReport | null
  /** File of the history that failed, if an earlier check had found it. */
  failedBefore?: string
  /** With `suggest`, for a violation: refusals that prevent it; null if none of those tried does. */
  suggestion?: readonly SuggestedRefusal[] | null
  /** There are more refusals than were tried. */
  suggestionGaveUp?: boolean
  /** What SOs could intercept in place of a refusal. */
  interceptors?: readonly Interceptors[]
}

/** One step of a history that is played again, and what the code and the model did. */
export interface TracedStep {
  step: string
  got: string
  /** Of a step that violates the specification. */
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
  /** Name of the class in the new version. */
  className: string
  steps: readonly Step[]
}

export type Versions = Pick<ClassReport, 'from' | 'to'>

/** Without the start of a future SO where the next call implies it. */
export const shownLines = (lines: readonly Line[]): Line[] =>
  lines.filter(
    ({ step }, at) => step.do !== 'simulate' || callsOf(lines[at + 1]?.step ?? step).every(({ side }) => side === 'old')
  )

const HOURS = { d: 24, h: 1 }

/** Exactly, in the longest unit of which it is a whole number. */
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
      return `${formatCall(versions, step.first)}, held at its point ${step.heldAt + 1} while ${formatCall(versions, step.second)}`
    case 'cut':
      return `${formatCall(versions, step.first)}, killed at its point ${step.heldAt + 1}`
    case 'unanswered':
      return `${formatCall(versions, step.first)}, whose call ${step.lostAt + 1} to another class is lost`
    case 'upgrade':
      if (step.member !== undefined) return `*member ${step.member + 1} upgrades*`
      return step.interruptedAfter === undefined ? '*upgrade*' : '*upgrade*, the TF run twice'
    case 'simulate':
      return `*the future SO starts${step.member === undefined ? '' : ` at member ${step.member + 1}`}*`
    case 'elapse':
      return `*${durationText(step.ms)} later*`
    case 'restart':
      return `*${step.member === undefined ? 'the process' : `member ${step.member + 1}`} is killed and started again*`
    case 'away':
    case 'back':
      return `*member ${step.member + 1} is ${step.do}*`
  }
}
