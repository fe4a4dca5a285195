/**
 * Formats the report of the specification-free check. The report says what was compared and what was not. A finding
 * with the severity `broken` always fails the check, whereas a difference or a crash of the check fails it unless `--no-strict` is set. If
 * the check does not fail, the verdict is inconclusive when there is any finding, or a class for which nothing was compared.
 */

import { formatCount } from '../../../src/format.ts'
import type { GroupEvidence } from '../../../src/spec/group/group-check.ts'
import type { Finding } from '../../../src/spec/invisibility/findings.ts'
import type { MethodEvidence } from '../../../src/spec/invisibility/invisibility.ts'
import { table } from '../../base/os/text-layout.ts'
import type { ChainReport } from './chain-check.ts'

/** The findings that make `pack` and `check` fail. */
export const failuresOf = ({ findings }: ChainReport, isStrict: boolean): Finding[] =>
  findings.filter(({ severity }) => severity === 'broken' || (isStrict && severity !== 'warning'))

/** Whether a finding says something about the upgrade, rather than about the check. */
export const blames = ({ severity }: Finding): boolean => severity !== 'unchecked'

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

function historyLines({ history, isOfGroup }: Finding): string[] {
  if (history.length === 0) return []
  const titles = history[0]!.responses.length === 1 ? ['RESULT'] : ['ON ONE PEER', 'ON ANOTHER PEER']
  const rows = history.map(({ step, responses }) => [step, ...responses])
  const omitted = rows.length - MAX_ROWS
  if (omitted > 1) rows.splice(MAX_ROWS / 2, omitted, [`… ${omitted} more steps …`])
  // The steps of a group are too long for columns.
  const inOneLine = ([step, ...responses]: string[]): string =>
    responses.length === 0 ? step! : `${step} ⇒ ${responses.join(', instead of ')}`
  const lines = isOfGroup ? rows.map(inOneLine) : table([['STEP', ...titles], ...rows]).split('\n')
  return lines.map((line) => `    ${line}`)
}

function declarationText({ className, changes }: ChainReport, { declare }: Finding): string {
  const listed = (names: readonly string[]) =>
    `changes: [${[...changes, ...names].map((one) => `'${one}'`).join(', ')}]`
  const others = declare.slice(0, -1)
  const alternative =
    others.length === 0 ? '' : ` If the intended change is in ${others.join(' or ')}, list that method instead.`
  return `If this is intended, declare it for ${className} in upgrade.ts: ${listed(declare.slice(-1))}.${alternative}`
}

const INVARIANTS = 'docs/reference/check.md#state-an-invariant'
const UNCOMPARED = `A declared method is no longer compared, so state what must still hold in an invariant (${INVARIANTS}).`

const TITLES = { broken: 'wrong', different: 'difference', warning: 'warning', unchecked: 'could not run' } as const

export function findingLines(report: ChainReport, finding: Finding): string[] {
  const advice = [
    ...(finding.fix === undefined ? [] : [finding.fix]),
    ...(finding.declare.length === 0 ? [] : [declarationText(report, finding), UNCOMPARED])
  ]
  return [
    `${TITLES[finding.severity]}: ${report.className}: ${finding.text}`,
    ...historyLines(finding),
    ...advice.map((line) => `  ${line}`)
  ]
}

function invariantLines({ invariants }: ChainReport): string[] {
  if (invariants === undefined || invariants.histories === 0) return []
  const { names, histories, mutators } = invariants
  const asked = `asked the invariant${names.length === 1 ? '' : 's'} ${names.join(', ')}`
  return [
    `${asked} after ${formatCount(histories, 'history', 'histories')}, in which clients called ${mutators.join(', ')}`
  ]
}

function declaredLines({ changes, invariants }: ChainReport): string[] {
  if (changes.length === 0) return []
  const advice = invariants === undefined ? `; an invariant can still check such a method (${INVARIANTS})` : ''
  return [`not compared, because "changes" lists them: ${changes.join(', ')}${advice}`]
}

/** Returns the lines that say which methods the check exercised and which it did not. */
export function evidenceLines(report: ChainReport): string[] {
  const { methods, compared, comparedWithRollback, histories, intended, isUncompared } = report
  const exercised = methods.filter(({ gap }) => gap === null)
  const missed = Map.groupBy(
    methods.filter(({ gap }) => gap !== null),
    ({ gap }) => gap
  )
  const rejecting = methods.find(({ needsExample }) => needsExample)
  const untyped = exercised.filter(({ isTyped }) => !isTyped)
  const rollback = comparedWithRollback > 0 ? ', with upgrades, restarts and rollbacks' : ', with upgrades and restarts'
  const where = histories === 0 ? 'the group' : `${formatCount(histories, 'history', 'histories')}${rollback}`
  const extent =
    compared === 0
      ? 'no responses were compared'
      : `compared ${formatCount(compared, 'response')} in ${where}: ${methodsText(exercised)}`
  return [
    ...(isUncompared ? [] : [extent]),
    ...invariantLines(report),
    ...(intended.length === 0 ? [] : [`differences that are declared as intended: ${intended.join(', ')}`]),
    ...declaredLines(report),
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

/** Returns the number of calls that went from one object to another in a group, and were served by an adapter or by another version. */
export const countMixedCalls = (group: GroupEvidence | undefined): number =>
  (group?.traffic ?? []).reduce((sum, { calls, isMixed }) => sum + (isMixed ? calls : 0), 0)

/** Whether a class declares calls that neither a group nor a specification has covered. */
export const hasUncheckedCalls = ({ callsPeers, group }: ChainReport, isSpecified: boolean): boolean =>
  !isSpecified && (group === undefined ? callsPeers : countMixedCalls(group) === 0)

/** Returns the lines that say which calls between which versions have happened in the group. */
function groupLines({ peers, histories, events, traffic, newFields }: GroupEvidence): string[] {
  const rows = traffic.map(({ caller, callee, adapter, methods, calls }) => {
    return [caller, callee, adapter ?? 'object', calls.toLocaleString('en-US'), methods.join(', ')]
  })
  const faults = events.length === 0 ? '' : `, with ${new Intl.ListFormat('en-GB').format(events)}`
  const seen = table([['CALLER', 'CALLEE', 'SERVED BY', 'CALLS', 'METHODS'], ...rows]).replaceAll(/^/gm, '    ')
  return [
    rows.length === 0
      ? 'group: the generated calls caused no call between peers; give valid arguments in upgrade.ts: examples: { METHOD: [[ARGUMENT, …]] }'
      : `group: compared ${formatCount(histories, 'history', 'histories')} on ${peers} peers${faults}\n${seen}`,
    ...(newFields.length === 0
      ? []
      : [`group: not compared, because only the new code fills them in: ${newFields.join(', ')}`])
  ]
}

/** @param specified returns whether a class was also checked against a specification, which covers its calls */
export function chainLines(reports: readonly ChainReport[], specified: (className: string) => boolean): string[] {
  // The search ends at its first finding, so what it has covered until then says little.
  const hasEnded = reports.some((one) => failuresOf(one, true).some(({ isOfGroup }) => isOfGroup))
  const group = reports.find((one) => one.group !== undefined)?.group
  const gaps = (group?.gaps ?? []).map((gap) => `group: not checked: ${gap}`)
  const ofClass = (report: ChainReport): string[] => [
    ...report.findings.flatMap((finding) => findingLines(report, finding)),
    ...evidenceLines(report),
    ...(report.group === undefined && hasUncheckedCalls(report, specified(report.className))
      ? [`${report.className}: not checked: calls to other peers`]
      : []),
    ...report.notes.map((note) => `note: ${note}`)
  ]
  return [...reports.flatMap(ofClass), ...(group === undefined || hasEnded ? [] : groupLines(group)), ...gaps]
}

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
  const comparable = reports.filter(({ isUncompared }) => isUncompared !== true)
  const unchecked = comparable.filter(({ className, compared }) => compared === 0 && !specified(className))
  const open = [
    ...(count('different') === 0 ? [] : [`${formatCount(count('different'), 'difference')} that callers can notice`]),
    ...(count('unchecked') === 0 ? [] : ['the check could not run']),
    ...(count('warning') === 0 ? [] : [formatCount(count('warning'), 'warning')]),
    ...(unchecked.length === 0
      ? []
      : [`no responses were compared for ${unchecked.map((one) => one.className).join(', ')}`])
  ]
  if (open.length > 0) return `inconclusive: ${open.join('; ')}`
  if (comparable.length === 0) return 'nothing was compared, since all classes are new'
  const lacksCalls = reports.some((one) => hasUncheckedCalls(one, specified(one.className)))
  if (!lacksCalls && reports.some(({ className }) => specified(className))) return undefined
  const methods = reports.flatMap((one) => one.methods)
  const exercised = methods.filter(({ gap }) => gap === null).length
  const compared = reports.reduce((sum, one) => sum + one.compared, 0)
  const mixed = Math.max(...reports.map(({ group }) => countMixedCalls(group)))
  const calls = mixed === 0 ? '' : `, and in ${formatCount(mixed, 'call')} between versions`
  const limit = lacksCalls ? '; calls to other peers were not checked' : calls
  return `no undeclared difference was found in ${formatCount(compared, 'response')}, covering ${exercised} of ${formatCount(methods.length, 'method')} (counted once per version)${limit}`
}
