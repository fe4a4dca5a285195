/**
 * Formats the report of the specification-free check. The report says what was compared and what was not. A finding
 * with the severity `broken` always fails the check, whereas a difference fails it only with `--strict`. If the check does not
 * fail, the verdict is inconclusive when there is a difference, a warning, or a class for which nothing was compared.
 */

import { formatCount } from '../../../src/format.ts'
import type { Finding } from '../../../src/spec/invisibility/findings.ts'
import type { MethodEvidence } from '../../../src/spec/invisibility/invisibility.ts'
import { table } from '../../os/text-layout.ts'
import type { ChainReport } from './chain-check.ts'

/** The findings that make `pack` and `check` fail. */
export const failuresOf = ({ findings }: ChainReport, isStrict: boolean): Finding[] =>
  findings.filter(({ severity }) => severity === 'broken' || (isStrict && severity === 'different'))

/** Lists methods by version, for example `get, put at versions 1, 2; has at version 2`. */
function methodsText(methods: readonly MethodEvidence[]): string {
  const versions = [...Map.groupBy(methods, ({ method }) => method)].map(([method, some]) => {
    return { method, at: `version${some.length === 1 ? '' : 's'} ${some.map(({ version }) => version).join(', ')}` }
  })
  return [...Map.groupBy(versions, ({ at }) => at)]
    .map(([at, some]) => `${some.map(({ method }) => method).join(', ')} at ${at}`)
    .join('; ')
}

/** A long history mostly repeats one call, so only its first and last rows are printed. */
const MAX_ROWS = 24

function historyLines({ history }: Finding): string[] {
  if (history.length === 0) return []
  const titles = history[0]!.responses.length === 1 ? ['RESULT'] : ['ON ONE PEER', 'ON ANOTHER PEER']
  const rows = history.map(({ step, responses }) => [step, ...responses])
  const omitted = rows.length - MAX_ROWS
  if (omitted > 1) rows.splice(MAX_ROWS / 2, omitted, [`… ${omitted} more steps …`])
  return table([['STEP', ...titles], ...rows])
    .split('\n')
    .map((line) => `    ${line}`)
}

function declarationText({ className, changes }: ChainReport, { declare }: Finding): string {
  const listed = (names: readonly string[]) =>
    `changes: [${[...changes, ...names].map((one) => `'${one}'`).join(', ')}]`
  const others = declare.slice(0, -1)
  const alternative =
    others.length === 0 ? '' : ` If the intended change is in ${others.join(' or ')}, list that method instead.`
  return `If this is intended, declare it for ${className} in upgrade.ts: ${listed(declare.slice(-1))}.${alternative}`
}

const TITLES = { broken: 'wrong', different: 'difference', warning: 'warning' } as const

export function findingLines(report: ChainReport, finding: Finding): string[] {
  const advice = [
    ...(finding.fix === undefined ? [] : [finding.fix]),
    ...(finding.declare.length === 0 ? [] : [declarationText(report, finding)])
  ]
  return [
    `${TITLES[finding.severity]}: ${report.className}: ${finding.text}`,
    ...historyLines(finding),
    ...advice.map((line) => `  ${line}`)
  ]
}

/** Returns the lines that say which methods the check exercised and which it did not. */
export function evidenceLines(report: ChainReport): string[] {
  const { methods, compared, comparedWithRollback, histories, changes, intended } = report
  const exercised = methods.filter(({ gap }) => gap === null)
  const missed = Map.groupBy(
    methods.filter(({ gap }) => gap !== null),
    ({ gap }) => gap
  )
  const rejecting = methods.find(({ needsExample }) => needsExample)
  const untyped = exercised.filter(({ isTyped }) => !isTyped)
  const rollback = comparedWithRollback > 0 ? ', with upgrades, restarts and rollbacks' : ', with upgrades and restarts'
  const unseen = compared === 0 ? [] : changes.filter((one) => !intended.includes(one))
  return [
    compared === 0
      ? 'no responses were compared'
      : `compared ${formatCount(compared, 'response')} in ${formatCount(histories, 'history', 'histories')}${rollback}: ${methodsText(exercised)}`,
    ...(intended.length === 0 ? [] : [`differences that are declared as intended: ${intended.join(', ')}`]),
    ...(unseen.length === 0 ? [] : [`declared in "changes", but no difference was found: ${unseen.join(', ')}`]),
    ...[...missed].map(([gap, some]) => `not checked: ${methodsText(some)}, because ${gap}`),
    ...(rejecting === undefined
      ? []
      : [
          `to check a method that rejects generated arguments, give valid arguments in upgrade.ts: examples: { ${rejecting.method}: [[ARGUMENT, …]] }`
        ]),
    ...(untyped.length === 0
      ? []
      : [`not checked: the result types of ${methodsText(untyped)}, because none are declared`]),
    ...report.gaps.map((gap) => `not checked: ${gap}`)
  ].map((line) => `${report.className}: ${line}`)
}

/** @param isSpecified whether the class was also checked against a specification, which covers its calls */
export const chainLines = (report: ChainReport, isSpecified: boolean): string[] => [
  ...report.findings.flatMap((finding) => findingLines(report, finding)),
  ...evidenceLines(report),
  ...(report.callsPeers && !isSpecified
    ? [
        `${report.className}: not checked: calls to other peers, because each peer runs alone and context.members() is empty`
      ]
    : []),
  ...report.notes.map((note) => `note: ${note}`)
]

/**
 * Returns the verdict of a check that did not fail, with the evidence behind it.
 * @param specified returns whether a class was checked against a specification
 */
export function verdictText(
  reports: readonly ChainReport[],
  specified: (className: string) => boolean
): string | undefined {
  const count = (severity: Finding['severity']) =>
    reports.flatMap(({ findings }) => findings).filter((one) => one.severity === severity).length
  const unchecked = reports.filter(({ className, compared }) => compared === 0 && !specified(className))
  const open = [
    ...(count('different') === 0
      ? []
      : [
          `${formatCount(count('different'), 'difference')} that callers can notice (--strict treats this as a failure)`
        ]),
    ...(count('warning') === 0 ? [] : [formatCount(count('warning'), 'warning')]),
    ...(unchecked.length === 0
      ? []
      : [`no responses were compared for ${unchecked.map((one) => one.className).join(', ')}`])
  ]
  if (open.length > 0) return `inconclusive: ${open.join('; ')}`
  if (reports.length === 0) return 'nothing was compared, since all classes are new'
  const hasUncheckedCalls = reports.some(({ callsPeers, className }) => callsPeers && !specified(className))
  if (!hasUncheckedCalls && reports.some(({ className }) => specified(className))) return undefined
  const methods = reports.flatMap((one) => one.methods)
  const exercised = methods.filter(({ gap }) => gap === null).length
  const compared = reports.reduce((sum, one) => sum + one.compared, 0)
  const limit = hasUncheckedCalls ? ' on a single peer; calls to other peers were not checked' : ''
  return `no undeclared difference was found in ${formatCount(compared, 'response')}, covering ${exercised} of ${formatCount(methods.length, 'method')} (counted once per version)${limit}`
}
