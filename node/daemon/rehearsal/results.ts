/** Splits the report of a rehearsal into the result that is gossiped, and the details that only operators may read. */
import { shortenAtWord } from '../../../src/format.ts'
import { MAX_RESULT_LINES, MAX_RESULT_TEXT, type RehearsalResult } from '../../../src/upgrade/peer-rehearsal.ts'
import { declarationFor, isAboutResponses, summarize } from '../../rehearsal/findings.ts'
import { describeCompared, type RehearsalReport } from '../../rehearsal/report.ts'

/** The last lines of the code's output that the details include for a failed step. */
const MAX_OUTPUT_LINES = 20
const MAX_DETAILED = 50
const MAX_EXAMPLE_LENGTH = 1_000

/** What `upstart findings` shows. The examples and the failures are users' data. */
export interface RehearsalDetails {
  object: string
  version: number
  compared: string
  findings: { summary: string; halts: boolean; examples: string[]; declaration: string | null }[]
  failures: { step: string; reason: string; output: string[] }[]
  skipped: string[]
  /** The fields in which the old version differs from itself. */
  ignored: string[]
}

export interface Rehearsed {
  result: RehearsalResult
  details: RehearsalDetails
}

export interface Subject extends Pick<RehearsalResult, 'version' | 'scope'> {
  object: string
}

const clip = (text: string, most = MAX_RESULT_TEXT): string => shortenAtWord(text, most)

function fitLines(lines: readonly string[]): string[] {
  const shown = lines.length <= MAX_RESULT_LINES ? lines : lines.slice(0, MAX_RESULT_LINES - 1)
  const more = lines.length - shown.length
  return [...shown.map((line) => clip(line)), ...(more === 0 ? [] : [`and ${more} more`])]
}

/** @param limits what the peer left out before the comparison began, and why */
export function describeReport(
  { object, version, scope }: Subject,
  report: RehearsalReport,
  limits: string[]
): Rehearsed {
  const { findings, ignored, oldFailure, upgrade, rollback } = report
  const halting = findings.filter(({ halts }) => halts)
  const [compared, skipped] = [describeCompared(report), [...limits, ...report.skipped]]
  const hasCompared = Object.values(report.compared).some((count) => typeof count === 'number' && count > 0)
  const result: RehearsalResult = {
    version,
    scope,
    ...(halting.length === 0 ? {} : { level: halting.every(isAboutResponses) ? 'responses' : 'data' }),
    ...(hasCompared ? { compared: clip(compared) } : {}),
    findings: fitLines(halting.map(summarize)),
    notes: fitLines(findings.filter(({ halts }) => !halts).map(summarize)),
    skipped: fitLines(skipped)
  }
  const clipExample = (text: string): string => clip(text, MAX_EXAMPLE_LENGTH)
  const failed = [
    ['the old version', oldFailure],
    ['the upgrade', upgrade.failure],
    ['the rollback', rollback?.failure]
  ] as const
  const failures = failed.flatMap(([side, failure]) => {
    if (failure == null) return []
    const output = failure.said.slice(-MAX_OUTPUT_LINES).map(clipExample)
    return [{ step: `${side}, ${failure.step}`, reason: clipExample(failure.reason), output }]
  })
  const detailed = findings.slice(0, MAX_DETAILED).map((one) => ({
    summary: summarize(one),
    halts: one.halts,
    examples: one.examples.map(clipExample),
    declaration: (one.halts && declarationFor(one)) || null
  }))
  return { result, details: { object, version, compared, findings: detailed, failures, skipped, ignored } }
}

/**
 * Describes a rehearsal that has compared nothing.
 * @param why the reason, without users' data
 * @param cause the message of the error behind it, which may contain users' data
 */
export function describeSkipped({ object, version, scope }: Subject, why: string, cause?: string): Rehearsed {
  const reason = cause && clip(cause, MAX_EXAMPLE_LENGTH)
  const failures = reason === undefined ? [] : [{ step: 'the rehearsal itself', reason, output: [] }]
  return {
    result: { version, scope, findings: [], notes: [], skipped: [clip(why)] },
    details: { object, version, compared: 'nothing', findings: [], failures, skipped: [why], ignored: [] }
  }
}
