/** Parses and evaluates conditions that every run must meet, such as `--require 'served >= 99.9%'`. */
import { didYouMean } from '../../src/did-you-mean.ts'
import { Refusal } from '../../src/errors.ts'
import { parseDuration } from '../../src/schedule/duration.ts'
import { NEVER } from '../checks/measures.ts'
import { formatElapsed } from '../format.ts'
import type { Outcome } from './outcome.ts'
import { isShare, isTime, MEASURES } from './statistics.ts'

/** Short names for the most common measures: service uptime, the fraction of successful calls, and the fraction of upgraded peers. */
const ALIASES: ReadonlyMap<string, string> = new Map([
  ['served', 'availability.served.time'],
  ['answered', 'availability.served.calls'],
  ['upgraded', 'upgraded.peers']
])

/** Resolves a name given to `--require` or `--plot` to a measure. @param refusal creates the error for an unknown name */
export function measureNamed(name: string, refusal: (problem: string) => Error): string {
  const measure = ALIASES.get(name) ?? name
  if (Object.hasOwn(MEASURES, measure)) return measure
  const names = [...ALIASES.keys(), ...Object.keys(MEASURES)]
  const family = names.filter((one) => one.startsWith(`${name.split('.')[0]}.`))
  const hint = family.length > 0 ? `; use one of ${family.join(', ')}` : didYouMean(name, names)
  throw refusal(`there is no measure "${name}"${hint || `; the measures are ${names.join(', ')}`}`)
}

const COMPARISONS = {
  '>=': (value: number, limit: number) => value >= limit,
  '<=': (value: number, limit: number) => value <= limit,
  '>': (value: number, limit: number) => value > limit,
  '<': (value: number, limit: number) => value < limit,
  '=': (value: number, limit: number) => value === limit
} as const

export interface Requirement {
  text: string
  measure: string
  of: (outcome: Outcome) => number
  holds: (value: number) => boolean
}

/** @throws Refusal Usage */
export function parseRequirement(text: string): Requirement {
  const refusal = (problem: string) => new Refusal('Usage', `--require "${text}": ${problem}`)
  const [, measure, sign, written] = /^\s*([\w.]+)\s*(>=|<=|>|<|=)\s*(\S.*?)\s*$/.exec(text) ?? []
  if (measure === undefined) throw refusal('expected a measure, a comparison and a limit, such as "served >= 99.9%"')
  const measured = MEASURES[measureNamed(measure, refusal)]!
  const of = measure === 'upgraded' ? (outcome: Outcome) => measured(outcome) / outcome.peers : measured
  const limit = limitOf(written!, isTime(measure))
  if (limit === undefined)
    throw refusal(
      `"${written}" is not ${isTime(measure) ? 'a duration like 4h' : 'a number like 10, or a percentage like 99.9%'}`
    )
  return {
    text: text.trim(),
    measure,
    of,
    holds: (value) => COMPARISONS[sign as keyof typeof COMPARISONS](value, limit)
  }
}

function limitOf(written: string, isDuration: boolean): number | undefined {
  if (isDuration) return parseDuration(written)
  const [, digits, percent] = /^(\d+(?:\.\d+)?)\s*(%?)$/.exec(written) ?? []
  return digits === undefined ? undefined : Number(digits) / (percent === '' ? 1 : 100)
}

/** Describes the requirements that a run does not meet. A requirement on a missing measure counts as not met. */
export function unmetBy(outcome: Outcome, requirements: readonly Requirement[]): string[] {
  return requirements.flatMap(({ text, measure, of, holds }) => {
    const value = of(outcome)
    if (holds(value)) return []
    if (value === NEVER) return [`${text}: too many peers never got that far`]
    const isPercent = ALIASES.has(measure) || isShare(measure)
    const found = Number.isNaN(value)
      ? 'it was not measured'
      : `the actual value is ${isPercent ? `${Number((value * 100).toPrecision(6))}%` : isTime(measure) ? formatElapsed(value) : value}`
    return [`${text}: ${found}`]
  })
}
