/** Formats the result of `upstart rehearse`. The text includes examples, because the user has the data anyway. */
import { formatSome } from '../../../src/format.ts'
import type { Rehearsal } from '../../authoring/rehearse/result.ts'
import type { RehearsedServer } from '../../authoring/rehearse/server-rehearsal.ts'
import { describeGaps, isStored } from '../../platform/rehearsal/coverage.ts'
import {
  declarationFor,
  describeSubject,
  type Finding,
  formatUnits,
  summarize,
  type Unit
} from '../../platform/rehearsal/findings.ts'
import { describeCompared, type RehearsedForm } from '../../platform/rehearsal/report.ts'

type Evidence = NonNullable<Rehearsal['evidence']>

const MIB = 1024 * 1024
const mib = (bytes: number): string => `${(bytes / MIB).toFixed(1)} MiB`
const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`

const stepLines = ({ from, transformMs, startMs }: Rehearsal): string[] => [
  ...(from === 0 ? [] : [`  migration   ${seconds(transformMs)}, including copying the state`]),
  `  start       ${seconds(startMs)} until the new version and its past adapters were healthy`
]

/** Returns the lines that replace the usual migration and start lines in the report for a server. */
function serverStepLines({ from, ok, transformMs }: Rehearsal, server: RehearsedServer): string[] {
  const timed = transformMs === 0 && !ok ? 'did not complete' : `${seconds(transformMs)}, including copying the state`
  const check = server.checked ? 'passed' : ok ? 'the recipe has no "check" hook' : 'did not pass'
  return [
    ...(from === 0 ? [] : [`  migration   ${server.migrated ? timed : 'none; the data stays in place'}`]),
    `  check       ${check}`,
    `  not tried   ${server.untried.join(', ')}`
  ]
}

/** @param upgrade the result of the upgrade, if `one` is the result of its rollback */
export function rehearsalText(one: Rehearsal, upgrade = one): string {
  const lines = [
    one.from === 0 ? `${one.object}: version ${one.to}, installed` : `${one.object}: version ${one.from} → ${one.to}`,
    ...(one.server === undefined ? stepLines(one) : serverStepLines(one, one.server)),
    `  space       ${mib(one.neededBytes)} of free disk needed; state of ${mib(one.stateBytes)} before, ${mib(one.newStateBytes)} after`,
    `  memory      ${one.peakMemoryBytes === null ? 'not measured on this system' : `${mib(one.peakMemoryBytes)} at the peak, across all processes`}`
  ]
  if (one.retired === null ? one.served.length > 2 : one.retired.length > 0)
    lines.push(`  versions    ${versionsText(one)}`)
  lines.push(...one.notes.flatMap((note) => labelled('note', [note])))
  if (one.evidence !== undefined) lines.push(...evidenceLines(one.evidence))
  if (one.observed !== null) lines.push(`  observers   ${one.observed} responses, ${outcomeText(one, 'call')}`)
  if (one.converted !== null) lines.push(...convertedLines(one.converted))
  if (one.requests !== null) lines.push(`  requests    ${requestsText(one)}`)
  lines.push(...one.findings.flatMap(findingLines))
  const { failure } = one
  if (failure === null) lines.push(`  ${describeVerdict(one, upgrade)}`)
  else lines.push(`  FAILED: ${failure.step}: ${failure.reason}`, ...failure.said.map((line) => `    ${line}`))
  if (one.rollback !== null) lines.push('rollback:', rehearsalText(one.rollback, one))
  else if (one.noRollback !== null) lines.push(`  no rollback: ${one.noRollback}`)
  return lines.join('\n')
}

const labelled = (label: string, lines: readonly string[]): string[] =>
  lines.map((line, at) => `  ${(at === 0 ? label : '').padEnd(12)}${line}`)

const SHOWN_COLLECTIONS = 40
const SHOWN_NAMES = 10

function evidenceLines({ collections, compared, ignored, coverage, oldFailure }: Evidence): string[] {
  const counts = collections.slice(0, SHOWN_COLLECTIONS).map(({ name, unit, before, after }) => {
    const [was, now] = [before, after].map((count) => (count === null ? 'absent' : formatUnits(count, unit)))
    return `${describeSubject(name, unit)}: ${was} before the upgrade, ${now} after`
  })
  if (collections.length > counts.length) counts.push(`and ${collections.length - counts.length} more (see --json)`)
  const varying = `${formatSome(ignored, SHOWN_NAMES)}, where a version differs from itself`
  const gaps = coverage.notCompared.filter((one) => isStored(one) || one.cause !== 'varies')
  const cause =
    oldFailure === null ? [] : [`the old version failed in the step "${oldFailure.step}": ${oldFailure.reason}`]
  return [
    ...labelled('data', counts),
    ...labelled('compared', [describeCompared({ compared })]),
    ...labelled('ignored', ignored.length === 0 ? [] : [varying]),
    ...labelled('skipped', [...describeGaps(gaps, SHOWN_NAMES), ...cause])
  ]
}

function findingLines(finding: Finding): string[] {
  const declaration = finding.halts ? declarationFor(finding) : undefined
  const advice = declaration === undefined ? [] : [`if this is intended, declare it in upgrade.ts: ${declaration}`]
  if (finding.kind === 'unmatched')
    advice.push(
      "correct the prefixes of the rules, or pass each rule's prefix to --accept if this state has no such entries"
    )
  return labelled(finding.halts ? 'wrong' : 'note', [summarize(finding), ...finding.examples, ...advice])
}

const outcomeText = ({ findings }: Rehearsal, unit: Unit): string =>
  findings.some((one) => one.unit === unit) ? 'with differences' : 'all identical before and after'

function requestsText(one: Rehearsal): string {
  const { played, lacking } = one.requests!
  const sent = played === 0 ? 'none compared' : `${played} compared, ${outcomeText(one, 'request')}`
  if (lacking.length === 0) return sent
  return `${sent}; others need ${lacking.join(', ')}: put NAME=VALUE lines in a file, and pass that file with --credentials`
}

const entriesText = (count: number): string => formatUnits(count, 'entry')

/** Returns one line per rule of the form, and one line for the entries that match no rule. */
function convertedLines({ rules, unmatched, copied, files }: RehearsedForm): string[] {
  const lines = rules.map(({ prefix, entries, changed, example }) => {
    const rule = prefix === '' ? 'all keys' : `'${prefix}'`
    if (entries === 0) return `${rule}: no entry matches, so this rule was not tried`
    const outcome = changed === 0 ? 'all unchanged' : `${changed} of them changed, such as ${example}`
    return `${rule}: ${entriesText(entries)} converted and converted back, ${outcome}`
  })
  const prefixes = formatSome(
    copied.map((prefix) => `'${prefix}'`),
    SHOWN_NAMES
  )
  if (unmatched > 0) lines.push(`${entriesText(unmatched)} copied as stored, since no rule matches: ${prefixes}`)
  if (files > 0)
    lines.push('the object keeps files; calls that use context.directory fail at versions whose adapters are derived')
  return labelled('form', lines)
}

function versionsText({ served, retired }: Rehearsal): string {
  if (retired === null) return `${served.join(', ')}; the state does not record which of them are retired`
  return `${served.join(', ')}; retired, so not started: ${retired.join(', ')}`
}

function describeVerdict(
  { converted, server, observed, requests, findings }: Rehearsal,
  { evidence, failure }: Rehearsal
): string {
  // The rollback does not repeat a loss that the upgrade reports, and its verdict is the last line of the output.
  if (failure !== null) return 'the rollback showed no further fault, but the upgrade failed (see above)'
  if (server !== undefined)
    return 'no step failed; the server was not started, so this does not show that it can open the data or join its cluster'
  if (evidence?.obstacle != null)
    return 'INCOMPLETE: no step failed, but some of the stored data could not be compared. Remove the cause that "skipped" names, or pass that table, key prefix or file to --accept'
  const untried = converted?.rules.filter(({ entries }) => entries === 0).length ?? 0
  if (untried > 0)
    return `no step failed, but ${untried} of the form's ${converted!.rules.length} rules had no matching entry to test`
  if (findings.length > 0) return 'no step failed, and the differences above do not count as faults'
  const {
    reads = 0,
    writes = 0,
    refusedReads = 0,
    refusedWrites = 0,
    rows = 0,
    entries = 0,
    files = 0,
    rollback
  } = evidence?.compared ?? {}
  const hasResponses = (observed ?? 0) + (requests?.played ?? 0) > 0 && reads + writes > refusedReads + refusedWrites
  const gaps = evidence?.coverage.notCompared ?? []
  if (hasResponses || (converted?.entries ?? 0) > 0)
    return gaps.length === 0 ? 'it went well' : 'it went well, apart from what was ignored or skipped'
  if (evidence?.coverage.different.some(isStored) === true)
    return 'no step failed, but some of the stored data differs, and no responses were compared'
  if (rollback === true && rows + entries + files > 0)
    return `no step failed and no ${gaps.some(isStored) ? 'compared ' : ''}data was lost, but no responses were compared`
  return 'no step failed, but no values or responses were compared'
}
