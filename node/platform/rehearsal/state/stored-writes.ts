/**
 * Compares what the same writes store in the old version and in the new version (SPEC Q40). A wrong response disappears with a
 * rollback, but a wrong value in the database stays. The new version may store more, such as new columns and additional rows.
 */
import { ALL_RESPONSES, isObstacle, type Outcome, placeOf, type Why } from '../coverage.ts'
import { excused, type Finding, MAX_EXAMPLES, UNREADABLE } from '../findings.ts'
import type { Gap } from '../report.ts'
import { namedPaths, ROOT } from '../responses/fields.ts'
import { surplusOf } from '../responses/variation.ts'
import type { Written, WrittenField } from './written-values.ts'

export const STORED_VALUES = { ...ALL_RESPONSES, element: 'the values that writes store' }

const VARIES: Why = { cause: 'varies', reason: 'the values that writes store there also vary without an upgrade' }
const UNCONFIRMED: Why = { cause: 'time', reason: 'the old version did not repeat the writes' }

type Name = Pick<WrittenField, 'unit' | 'subject' | 'field'>

const keyOf = ({ unit, subject, field }: Name): string => JSON.stringify([unit, subject, field])
const byName = ({ fields }: Written) => new Map(fields.map((one) => [keyOf(one), one]))

/** Describes how the second run differs from the first, or returns undefined if it has stored all that the first has. */
function describeDifference(was: WrittenField | undefined, now: WrittenField | undefined): string | undefined {
  const list = was?.isComputed === true || now?.isComputed === true ? 'rounded' : 'values'
  const old = was?.[list] ?? []
  const values = now?.[list] ?? []
  const [missing] = surplusOf(old, values, String)
  const [instead = 'nothing'] = surplusOf(values, old, String)
  if (missing !== undefined) return `the new version stores ${instead}, but the old version stored ${missing}`
  const before = was?.replaced ?? 0
  const after = now?.replaced ?? 0
  if (before === after) return undefined
  return `the new version replaces or deletes ${after} of the existing values, but the old version did that to ${before}`
}

const isIn = ({ kind, name, element }: Gap, { unit, subject, field }: Name): boolean =>
  kind === placeOf(unit, subject).kind &&
  name === subject &&
  (element === undefined || field === element || field.startsWith(`${element}.`))

const toGap = ({ unit, subject, field }: Name, why: Why): Gap => ({
  ...placeOf(unit, subject),
  ...(field !== '' && { element: field }),
  ...why
})

function toFinding(differing: readonly { written: WrittenField; example: string }[]): Finding {
  const { unit, subject, isOpaque } = differing[0]!.written
  const finding: Finding = {
    ...{ kind: 'stored', after: 'upgrade', subject, unit, count: 1, of: 1, halts: true },
    fields: namedPaths(differing.map(({ written }) => written.field || ROOT)),
    examples: differing.slice(0, MAX_EXAMPLES).map(({ written, example }) => `${written.field || subject}: ${example}`)
  }
  return isOpaque ? { ...excused(finding, UNREADABLE), isReported: true } : finding
}

/**
 * Almost every table has a timestamp, so a difference counts only after the old version has repeated the writes.
 * @param old what each run of the old version has stored
 * @param again what the new version has stored in its second run. A background job that the stop has interrupted differs only once.
 * @returns `isOpen` says whether another run of the old version may explain a difference
 */
export function compareStoredWrites(
  old: readonly Written[],
  now: Written,
  again = now
): Pick<Outcome, 'findings' | 'gaps'> & { isOpen: boolean } {
  const [reference, ...controls] = old.map(byName)
  const after = byName(now)
  const repeated = byName(again)
  const skipped = [...old, now].flatMap(({ gaps }) => gaps)
  const gaps = [...skipped]
  const differing: { written: WrittenField; example: string }[] = []
  let isOpen = false
  for (const [key, written] of new Map([...after, ...reference!])) {
    const was = reference!.get(key)
    const example = describeDifference(was, after.get(key))
    if (example === undefined || skipped.some((gap) => isIn(gap, written))) continue
    const isRepeated =
      describeDifference(was, repeated.get(key)) !== undefined || again.gaps.some((gap) => isIn(gap, written))
    const varies = !isRepeated || controls.some((run) => describeDifference(was, run.get(key)) !== undefined)
    isOpen ||= !varies
    if (varies || controls.length === 0) gaps.push(toGap(written, varies ? VARIES : UNCONFIRMED))
    else differing.push({ written, example })
  }
  const groups = Map.groupBy(differing, ({ written }) => keyOf({ ...written, field: String(written.isOpaque) }))
  // An obstacle in a table would say that its existing data was not compared.
  const placed = gaps.map(({ cause, reason, ...place }) => ({
    ...(isObstacle(cause) ? STORED_VALUES : place),
    cause,
    reason
  }))
  return { findings: [...groups.values()].map(toFinding), gaps: placed, isOpen }
}
