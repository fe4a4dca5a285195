/**
 * Sorts the places of a rehearsal into three sets: equal, different, and not compared (SPEC Q20). A place is equal only if a
 * comparison has said so, which means that a step that fails or never runs cannot pass for a success.
 */
import { formatSome } from '../../../src/format.ts'
import { lacksSpace } from '../../base/os/system-errors.ts'
import { describeSubject, type Finding, type Unit } from './findings.ts'
import type { Cause, Coverage, Gap, Obstacle, Place } from './report.ts'

export type Why = Pick<Gap, 'cause' | 'reason'>

/** What a comparison has observed. A place may occur in several lists, until `partition` decides where it belongs. */
export interface Outcome {
  findings: Finding[]
  compared: Place[]
  gaps: Gap[]
}

export const joinOutcomes = (outcomes: readonly Partial<Outcome>[]): Outcome => ({
  findings: outcomes.flatMap(({ findings = [] }) => findings),
  compared: outcomes.flatMap(({ compared = [] }) => compared),
  gaps: outcomes.flatMap(({ gaps = [] }) => gaps)
})

export const ALL_DATA: Place = { kind: 'data', name: '' }
export const ALL_RESPONSES: Place = { kind: 'responses', name: '' }
/** The element of a gap in a place that also has a finding. */
const REST = '(in part)'
/** The most serious cause comes first. */
const CAUSES: readonly Cause[] = ['time', 'space', 'error', 'format', 'varies', 'scope']
const KINDS = { row: 'table', entry: 'prefix', file: 'file', request: 'route', call: 'route' } as const
const UNITS = { table: 'row', prefix: 'entry', file: 'file' } as const
const SHOWN_PLACES = 3

export const placeOf = (unit: Unit, name: string): Place => ({ kind: KINDS[unit], name })

/** Returns one place for each field, or the subject as a whole if no field is named. */
export function placesOf({ unit, subject, fields }: Pick<Finding, 'unit' | 'subject' | 'fields'>): Place[] {
  const place = placeOf(unit, subject)
  return fields.length === 0 ? [place] : fields.map((element) => ({ ...place, element }))
}

/** Returns the unit of the findings about a place, or undefined if the place stands for all data or all responses. */
export function unitOf({ kind, name }: Place): Unit | undefined {
  if (kind === 'data' || kind === 'responses') return undefined
  return kind !== 'route' ? UNITS[kind] : name.includes(' ') ? 'request' : 'call'
}

export const isStored = ({ kind }: Place): boolean => kind !== 'route' && kind !== 'responses'
export const isObstacle = (cause: Cause): cause is Obstacle => ['time', 'space', 'error'].includes(cause)
export const nameOf = ({ kind, name }: Place): string => `${kind} ${name}`
const keyOf = ({ kind, name, element }: Place): string => JSON.stringify([kind, name, element])
const distinct = <T extends Place>(places: readonly T[]): T[] =>
  [...Map.groupBy(places, keyOf).values()].map(([first]) => first!)

/** Explains an error by its code, because its message may contain users' data. */
export function explainError(error: unknown): Why {
  if (lacksSpace(error)) return { cause: 'space', reason: 'the disk is full' }
  const { errstr, code, name } = error as NodeJS.ErrnoException & { errstr?: string }
  return { cause: 'error', reason: `reading failed (${errstr ?? code ?? name})` }
}

/** Runs the comparison of one place, so that an error affects only that place. */
export function comparePlace(place: Place, compare: () => Finding[]): Outcome {
  try {
    return { findings: compare(), compared: [place], gaps: [] }
  } catch (error) {
    return { findings: [], compared: [], gaps: [{ ...place, ...explainError(error) }] }
  }
}

export function partition({ findings, compared, gaps }: Outcome): Coverage {
  const different = distinct(
    findings.filter(({ kind }) => kind !== 'failure' && kind !== 'unmatched').flatMap(placesOf)
  )
  const differing = new Set(different.map(keyOf))
  const affected = new Set(different.map(nameOf))
  const open = gaps
    .map((gap) => (affected.has(nameOf(gap)) ? { element: REST, ...gap } : gap))
    .filter((gap) => !differing.has(keyOf(gap)))
  const notCompared = distinct(open.sort((a, b) => CAUSES.indexOf(a.cause) - CAUSES.indexOf(b.cause)))
  const missed = new Set(notCompared.map(keyOf))
  const equal = distinct(compared).filter((one) => !affected.has(nameOf(one)) && !missed.has(keyOf(one)))
  return { equal, different, notCompared }
}

export const findObstacle = ({ notCompared }: Coverage): Obstacle | null =>
  notCompared
    .filter(isStored)
    .map(({ cause }) => cause)
    .find(isObstacle) ?? null

function describePlace(place: Place): string {
  const { kind, name, element } = place
  if (kind === 'data') return `the stored ${element ?? 'data'}`
  if (kind === 'responses') return element ?? 'responses'
  return describeSubject(name, unitOf(place)!) + (element === undefined ? '' : ` ${element}`)
}

/** Returns one line for each reason. */
export function describeGaps(gaps: readonly Gap[], shown = SHOWN_PLACES): string[] {
  return [...Map.groupBy(gaps, ({ reason }) => reason)].map(([reason, places]) => {
    const wholes = places.filter((one) => unitOf(one) === undefined)
    const others = places.filter((one) => !wholes.some((whole) => isStored(whole) === isStored(one)))
    return `${formatSome([...wholes, ...others].map(describePlace), shown)}, because ${reason}`
  })
}
