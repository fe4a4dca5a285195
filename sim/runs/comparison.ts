/** Answers a command with several runs on one screen: a table of the variants, and what the runs have assumed. */
import { formatCount } from '../../src/format.ts'
import { describeCallers } from './assumptions.ts'
import { formatTitle } from './briefing.ts'
import { MAIN_MEASURES, type MeasureRow, SPREAD_NOTE, tabulate } from './measure-table.ts'
import type { Outcome } from './outcome.ts'
import { aligned, formatVariant, type Summary, shortenVariant, summarize } from './statistics.ts'

const SCREEN_COLUMNS = 120
/** The measures outside of the summary that can decide between variants. */
const DECISIVE = ['load.aboveMs', 'rollout.bytesPerPeer', 'cost']
const DOWNLOAD = ['fetched.max', 'download.serverMs', 'download.swarmMs']
/** Without these, the most reckless variant would look like the best one. */
const RISKS = [
  'upgraded.peers',
  'availability.served.time',
  'availability.served.calls',
  'availability.failed',
  'badVersion.tried'
]

/** @param chosen the measures of `--plot` @param isDetailed whether to show every measure */
export function formatComparison(outcomes: readonly Outcome[], chosen: readonly string[], isDetailed: boolean): string {
  const summaries = summarize(outcomes)
  const sizes = new Set(outcomes.map(({ peers }) => peers))
  const fleet = sizes.size === 1 ? ` on ${formatCount(outcomes[0]!.peers, 'peer')}` : ''
  return [
    `${formatTitle(outcomes)}${fleet}, ${formatCount(outcomes.length, 'simulated run')}; times count from the injection`,
    formatTable(summaries, chosen, isDetailed),
    '',
    ...(outcomes.length > summaries.length ? [SPREAD_NOTE] : []),
    ...listSharedAssumptions(outcomes).map((one) => `assumed: ${one}`),
    ...(isDetailed ? [] : ['Add --details for each run and every measure.'])
  ].join('\n')
}

/** Gives each variant a column. If they do not fit, it gives each a row, with fewer measures. */
function formatTable(summaries: readonly Summary[], chosen: readonly string[], isDetailed: boolean): string {
  const sections = tabulate(summaries)
  const all = sections.flatMap(({ rows }) => rows)
  const decisive = all.some(({ measure }) => measure === 'download.serverMs') ? [...DECISIVE, ...DOWNLOAD] : DECISIVE
  const isUsual = (row: MeasureRow): boolean => sections[0]!.rows.includes(row) || decisive.includes(row.measure)
  const isShown = (row: MeasureRow): boolean => {
    if (isDetailed || [...RISKS, ...chosen].includes(row.measure)) return true
    return isUsual(row) && summaries.some(({ measures }) => measures[row.measure]?.most)
  }
  const toCells = (rows: readonly MeasureRow[]): string[][] => [
    ['', ...summaries.map(({ variant }) => formatVariant(shortenVariant(variant)))],
    ['Result', ...summaries.map(({ result }) => result)],
    ...rows.map(({ name, cells }) => [name, ...cells.map((cell) => cell ?? '-')])
  ]
  const wide = aligned(toCells(all.filter(isShown)))
  if (isDetailed || wide.indexOf('\n') <= SCREEN_COLUMNS) return wide
  const few = chosen.length > 0 ? chosen : MAIN_MEASURES
  const isRisk = ({ measure, cells }: MeasureRow): boolean => RISKS.includes(measure) && new Set(cells).size > 1
  const columns = toCells(all.filter((row) => few.includes(row.measure) || isRisk(row)))
  return aligned(columns[0]!.map((_, row) => columns.map((column) => column[row]!)))
}

/** Lists what all runs have assumed. An assumption that differs between them is about a swept field. */
export function listSharedAssumptions(outcomes: readonly Outcome[]): string[] {
  const [first = [], ...others] = outcomes.map(({ callers, assumptions = [], availability }) =>
    callers === undefined || availability.calls === 0 ? assumptions : [...assumptions, describeCallers(callers)]
  )
  return first.filter((one) => others.every((other) => other.includes(one)))
}
