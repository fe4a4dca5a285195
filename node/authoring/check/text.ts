/** Formats the report of a check as text: the method matrix, errors in the specification, the passes, and a table for each violation. */

import { formatCount, formatPercent } from '../../../src/format.ts'
import type { CheckReport, PassReport } from '../../../src/spec/check.ts'
import type { Droppable, Undecided } from '../../../src/spec/consistency/needed-refusals.ts'
import { formatCall, type Line, type Violation } from '../../../src/spec/histories/steps.ts'
import { argumentText } from '../../../src/spec/model/deep-equality.ts'
import { table } from '../../base/os/text-layout.ts'
import { type ClassReport, type Replay, shownLines, stepText, type Versions } from './report.ts'

export function reportText(report: ClassReport, replay: string): string {
  const { className, becomes, from, to, matrix, differences, check, stage } = report
  const lines = [`${className}@${from} → ${becomes}@${to}`, '']
  lines.push(
    table([
      ['METHOD', 'KIND', 'BEFORE THE PEER UPGRADES', 'AFTER'],
      ...matrix.map((row) => [`${row.method}@${row.version}`, row.kind, row.before, row.after])
    ]),
    ''
  )
  for (const { method, what } of differences.filter((one) => one.what !== 'added')) {
    const isServed = matrix.some((row) => row.version === from && row.method === method && row.after === 'delegated')
    const served = what === 'gone' && isServed ? `, but the past adapter serves it for callers of version ${from}` : ''
    lines.push(`in version ${to}, ${method} ${what === 'gone' ? 'is gone' : what}${served}`)
  }
  const missing = matrix.filter((row) => row.before === 'missing' || row.after === 'missing')
  for (const row of missing)
    lines.push(`MISSING: ${row.method}@${row.version}: the adapter for that version does not implement this method`)
  if (check === null)
    lines.push('no specification ("spec: ./spec.ts"), so responses are compared only between the versions')
  else lines.push(...checkLines(check, report, stage ?? '', replay))
  if (report.suggestion !== undefined) lines.push(...suggestionLines(report))
  return lines.join('\n')
}

function suggestionLines({ suggestion: refusals, suggestionGaveUp, interceptors = [] }: ClassReport): string[] {
  const intercepting = interceptors.map(({ phase, methods }) => {
    const so = phase === 'before' ? 'future' : 'past'
    return `suggestion: make the ${so} adapter also intercept ${methods.join(' and ')}, so that it knows the correct result and does not have to refuse the call`
  })
  if (refusals === null || refusals === undefined) {
    const none = suggestionGaveUp
      ? 'suggestion: none found; the search stopped before it had tried refusing every candidate call'
      : 'suggestion: none found; the violation remains even if the adapters refuse one or two methods'
    return [...intercepting, none]
  }
  const named = refusals.map(({ phase, method, args }) => {
    const values = args.map((one) => (one === null ? '…' : quoted(one))).join(', ')
    return `${method}(${values}) ${phase} the upgrade`
  })
  return [
    ...intercepting,
    `suggestion: refuse ${named.join(', and ')}, both in the adapter and in the specification; the check then passes`
  ]
}

const quoted = (value: unknown): string => (typeof value === 'string' ? JSON.stringify(value) : argumentText(value))

/** Returns the largest number of mutators for which a pass tried every history, or null for a pass of random histories. */
const wholeLength = ({ mutators, share }: PassReport): number | null =>
  mutators === null || share === 1 ? mutators : mutators - 1

const mutatorsText = (count: number): string => `up to ${formatCount(count, 'mutator')}`

function passLine(pass: PassReport, stage: string): string {
  const { kind, name, mutators, share, histories, calls, longest, violation } = pass
  const whole = wholeLength(pass)
  const length = whole === null ? `up to ${longest} steps` : whole === 0 ? 'partial' : mutatorsText(whole)
  const more =
    share < 1 ? `; also ${formatPercent(share)} of the histories with ${formatCount(mutators!, 'mutator')}` : ''
  const verdict = violation === null ? 'ok' : `VIOLATES ${violation.rule}`
  const where = kind === 'processes' ? length : `${stage}, ${length}`
  return `${verdict}: ${name} (${where}): ${histories} histories, ${calls} calls${more}`
}

/** Describes the coverage of the least thorough pass. A successful check guarantees only that much coverage. */
export function extentText(reports: readonly ClassReport[]): string | null {
  const passes = reports.flatMap(({ check }) => check?.passes ?? [])
  const weakest = passes
    .filter((pass) => wholeLength(pass) !== null && pass.kind !== 'reduced')
    .sort((a, b) => wholeLength(a)! - wholeLength(b)!)[0]
  const random = passes.filter((pass) => pass.kind === 'random').sort((a, b) => a.longest - b.longest)[0]
  if (weakest === undefined || random === undefined) return null
  const whole = wholeLength(weakest)!
  const all =
    whole === 0
      ? `some of the short histories for "${weakest.name}"`
      : `all histories of ${mutatorsText(whole)} for "${weakest.name}"`
  return `${all}, and ${random.histories} random histories of up to ${random.longest} steps`
}

const isViolated = ({ passes }: CheckReport): boolean => passes.some((pass) => pass.violation !== null)

/** Lists the results that no simulation object could work out from the calls that it intercepts. */
function causeLines(check: CheckReport): string[] {
  const cause = isViolated(check) ? 'possible cause' : 'possible problem that no history triggered'
  return check.undecided.map((one) => `${cause}: ${undecidedText(one)}`)
}

/** Returns the findings of a check other than violations. */
export const hintLines = (check: CheckReport): string[] => [...causeLines(check), ...refusalLines(check)]

function refusalLines(check: CheckReport): string[] {
  return [
    ...check.droppable.map((one) => `unnecessary, unless it is a business rule: ${refusalText(one)}`),
    ...check.droppableByInterception.map(
      (one) => `unnecessary if the adapter intercepts all mutators: ${refusalText(one)}`
    ),
    ...check.notes.map((text) => `note: ${text}`)
  ]
}

export const breachLines = ({ breaches }: CheckReport, versions: Versions): string[] =>
  breaches.map(({ law, text, calls }) => {
    const way = calls
      .map((one) => ('do' in one ? stepText({ step: one }, versions) : formatCall(versions, one)))
      .join('; ')
    return `SPEC (${law}): ${text}${way === '' ? '' : `; after ${way}`}`
  })

function checkLines(check: CheckReport, report: ClassReport, stage: string, replay: string): string[] {
  const lines = [...breachLines(check, report), ...check.passes.map((pass) => passLine(pass, stage))]
  for (const violation of distinct(check)) lines.push('', ...violationLines(violation, report))
  if (report.failedBefore !== undefined)
    lines.push(`this history also failed in an earlier check and is saved in ${report.failedBefore}`)
  lines.push(...causeLines(check), ...(isViolated(check) ? [`replay: ${replay}`] : []), ...refusalLines(check))
  const unseen = check.passes.length > 1 ? check.coverage.filter((row) => row.served + row.refused === 0) : []
  for (const { method, side, phase } of unseen) {
    const version = side === 'old' ? report.from : report.to
    const row = report.matrix.find((one) => one.method === method && one.version === version)
    if (row?.[phase] !== 'not served') lines.push(`not exercised: ${method}@${version} ${phase} the upgrade`)
  }
  const { seen, all } = check.interleavings
  lines.push(`${seen} of ${all} ordered pairs of mutators were called one after the other; seed ${check.seed}`)
  return lines
}

/** Removes duplicate violations. Several passes may find the same violation with different arguments. */
export function distinct({ passes }: CheckReport): Violation[] {
  const found = new Map<string, Violation>()
  for (const { violation } of passes) {
    if (violation === null) continue
    const methods = violation.lines.map(({ step }) => (step.do === 'call' ? `${step.side} ${step.method}` : step.do))
    const key = [violation.rule, ...methods].join()
    found.set(key, found.get(key) ?? violation)
  }
  return [...found.values()]
}

/** A run of consecutive calls to the same method is abbreviated if it is longer than this. */
const MAX_RUN = 8
/** The number of calls that are shown at the start of an abbreviated run. */
const SHOWN_OF_RUN = 3

function violationLines({ rule, lines: all, expected, text, remedy }: Violation, versions: Versions): string[] {
  const lines = shownLines(all)
  const rows = lines.map((line, at) => {
    const isLast = at === lines.length - 1
    return [
      stepText(line, versions),
      line.got === 'null' && !isLast ? '' : line.got,
      isLast ? `must be ${expected}` : ''
    ]
  })
  const runs = Object.values(Object.groupBy(rows.keys(), (at) => runOf(lines, at))) as number[][]
  const shown = runs.flatMap((run) => {
    const whole = run.map((at) => rows[at]!)
    if (run.length <= MAX_RUN) return whole
    const left = run.length - SHOWN_OF_RUN - 1
    return [...whole.slice(0, SHOWN_OF_RUN), [`… ${left} more calls to the same method`, '', ''], whole.at(-1)!]
  })
  return [
    `violates ${rule}: ${text}`,
    table([['STEP', 'RESULT', ''], ...shown]),
    ...(remedy === undefined ? [] : [`remedy: ${remedy}`])
  ]
}

/** Finds the run of consecutive calls to the same method that includes line `at`, and returns the index of the run's first line. */
function runOf(lines: readonly Line[], at: number): number {
  const nameAt = (at: number) => {
    const step = lines[at]?.step
    return step?.do === 'call' ? `${step.side} ${step.method}` : undefined
  }
  let first = at
  while (nameAt(at) !== undefined && nameAt(first - 1) === nameAt(at)) first -= 1
  return first
}

const undecidedText = ({ phase, text }: Undecided): string => `${phase} the upgrade, ${text}`

function refusalText({ phase, method, args }: Droppable): string {
  const which = args === null ? method : `${method}(${args.map(quoted).join(', ')})`
  return `the refusal of ${which} ${phase} the upgrade`
}

/** Describes the first violation in one line. If there is no violation, the line names the first method that a simulation object lacks. */
export function historyText(report: ClassReport): string {
  const violation = report.check?.passes.find((pass) => pass.violation !== null)?.violation
  if (violation !== undefined && violation !== null) {
    const steps = shownLines(violation.lines).map((line) => stepText(line, report))
    const kept =
      report.failedBefore === undefined
        ? ''
        : ` (it also failed in an earlier check and is saved in ${report.failedBefore})`
    const remedy = violation.remedy === undefined ? '' : ` (${violation.remedy})`
    return `${steps.join('; ')}: ${violation.text}${remedy}${kept}`
  }
  const { method, version } = report.matrix.find((row) => row.before === 'missing' || row.after === 'missing')!
  return `the adapter for version ${version} does not implement ${method}`
}

/** Formats a replayed history. Each step shows the call, what the code did for it, and the resulting states of the model. */
export function replayText({ steps, violates }: Replay, versions: Versions): string {
  const { from, to } = versions
  const parts = steps.map(({ step, got, must, did, old, next }, at) => [
    `${at + 1}. ${step}${got === '' || got === 'null' ? '' : ` = ${got}`}${must === '' ? '' : `   must be ${must}`}`,
    ...did.map((one) => `     ${one}`),
    `   model: ${from}: ${old}   ${to}: ${next}`
  ])
  return [...parts.flat(), '', violates === null ? 'nothing is wrong with this history' : `violates ${violates}`].join(
    '\n'
  )
}
