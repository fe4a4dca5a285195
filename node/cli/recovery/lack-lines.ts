/** Describes what the present lacks of an earlier state, and what a recovery does about it. */
import { formatCount } from '../../../src/format.ts'
import { quoted } from '../../../src/shell-words.ts'
import { itemOf, type Lack } from '../../peer/status/applications/recovery-report.ts'

const PLURALS = { row: 'rows', entry: 'entries', file: 'files' } as const
/** A listing shows this many items of each state. */
const MAX_LISTED = 12

const weightOf = ({ missing, blanked, differing }: Lack): number => missing + blanked + differing

/** Missing and blank data comes first, because values also differ after ordinary edits. */
export const sortLacks = (lacks: readonly Lack[]): Lack[] =>
  lacks.toSorted((a, b) => b.missing + b.blanked - a.missing - a.blanked || b.differing - a.differing)

/** The number of selected differences that stay although the operator probably wants them back. */
export const countLeft = (lack: Lack): number => (lack.obstacle === undefined ? lack.doubtful + lack.forbidden : 1)

function countOf({ unit, field }: Lack, count: number): string {
  return field === undefined ? formatCount(count, unit, PLURALS[unit]) : formatCount(count, 'value')
}

function describeDifferences(lack: Lack): string {
  const { missing, blanked, differing, of, unit } = lack
  const counts = Object.entries({ missing, blank: blanked, different: differing }).filter(([, count]) => count > 0)
  const parts = counts.map(([word, count]) => `${countOf(lack, count)} ${word}`)
  return `${parts.join(', ')}${of > 0 && parts.length > 0 ? `, of ${formatCount(of, unit, PLURALS[unit])}` : ''}`
}

const describeObstacle = ({ obstacle }: Lack): string[] =>
  obstacle === undefined ? [] : [`it cannot be put back, because ${obstacle}`]

/** @param isComplete whether all items and examples are shown */
export function listLacks(lacks: readonly Lack[], isComplete: boolean): string[] {
  const all = sortLacks(lacks).filter((one) => weightOf(one) > 0 || one.obstacle !== undefined)
  if (all.length === 0) return ['  the present lacks nothing of it']
  const shown = isComplete ? all : all.slice(0, MAX_LISTED)
  const lines = shown.flatMap((lack) => [
    `  ${quoted(itemOf(lack))}: ${[describeDifferences(lack), ...describeObstacle(lack)].filter(Boolean).join('; ')}`,
    ...lack.examples.slice(0, isComplete ? undefined : 1).map((one) => `      ${one}`)
  ])
  const more = all.length - shown.length
  return more === 0 ? lines : [...lines, `  and ${formatCount(more, 'further item')}, which --from shows`]
}

/** @param isDone whether the recovery has taken place */
export function listReturns(lacks: readonly Lack[], overwrite: boolean, isDone: boolean): string[] {
  return sortLacks(lacks).flatMap((lack) => {
    const { returned, edited, doubtful, forbidden, differing, reasons } = lack
    const left = (count: number, why: string): string[] =>
      count === 0 ? [] : [`left: ${countOf(lack, count)}, ${why}`]
    const show = (examples: readonly string[]): string[] => (isDone ? [] : examples.map((one) => `  ${one}`))
    const returns = `${isDone ? 'put back' : 'to put back'}: ${countOf(lack, returned)}`
    const lines = [
      ...(returned === 0 ? [] : [returns, ...show(lack.examples)]),
      ...left(overwrite ? 0 : differing, 'because only --damaged-by or --overwrite replaces what differs'),
      ...left(edited, 'because of a later write'),
      ...left(doubtful, 'because later data may have taken the ids'),
      ...show(lack.leftExamples),
      ...left(forbidden, `because the present does not allow them (${reasons.join('; ')})`),
      ...describeObstacle(lack)
    ]
    return lines.length === 0 ? [] : [`  ${quoted(itemOf(lack))}`, ...lines.map((one) => `    ${one}`)]
  })
}

export const toJson = (lacks: readonly Lack[]): object[] =>
  sortLacks(lacks).map((lack) => ({ item: itemOf(lack), ...lack }))
