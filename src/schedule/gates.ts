/**
 * Separates what a schedule demands of a release, such as an approval or a soak, from the conditions that only choose the moment
 * for one host (SPEC L46, L47).
 */
import { memoize } from '../caches.ts'
import { kindsWith } from './leaf-conditions.ts'
import {
  type Condition,
  type ConditionOf,
  childrenOf,
  combinedCondition,
  conditionsOf,
  MILLION,
  placesOf,
  type RealConstraint,
  type RealSchedule
} from './schedule.ts'

type Kinds = ReadonlySet<Condition['kind']>
type Cohorts = ConditionOf<'canary' | 'waves' | 'domains'>

const COHORTS: Kinds = new Set(['canary', 'waves', 'domains'])
const CLOCK: Kinds = new Set(kindsWith('readsClock'))
const PACE: Kinds = new Set(kindsWith('setsPace'))

const contains = (condition: Condition, kinds: Kinds): boolean =>
  [...conditionsOf(condition)].some(({ kind }) => kinds.has(kind))

/** Treats the conditions of some kinds as met. The others keep their positions, under which their timers are stored. */
function waive(condition: Condition, kinds: Kinds): Condition {
  switch (condition.kind) {
    case 'all':
    case 'any':
    case 'sequence':
      return { ...condition, of: condition.of.map((one) => waive(one, kinds)) }
    case 'byClass': {
      const classes = Object.entries(condition.classes).map(([name, one]) => [name, waive(one, kinds)])
      return { ...condition, classes: Object.fromEntries(classes), otherwise: waive(condition.otherwise, kinds) }
    }
    default:
      return contains(condition, kinds) ? placesOf(condition) : condition
  }
}

function waiveInSchedule({ when, constraints }: RealSchedule, kinds: Kinds): RealSchedule {
  const waiveConstraint = (one: RealConstraint): RealConstraint =>
    one.kind === 'notWhile' && contains(one.condition, kinds) ? { ...one, condition: { kind: 'never' } } : one
  return { when: waive(when, kinds), constraints: constraints.map(waiveConstraint) }
}

/** Returns a schedule without its delays and canaries. */
export const withoutPace = memoize((schedule: RealSchedule) => waiveInSchedule(schedule, PACE))

/** Returns a schedule without its delays, canaries and windows. Labels, approvals, locks, guards and custom code remain. */
export const withoutTiming = memoize((schedule: RealSchedule) => waiveInSchedule(withoutPace(schedule), CLOCK))

/** The other constraints keep their positions. */
export const withoutGuards = memoize(
  ({ when, constraints }: RealSchedule): RealSchedule => ({
    when,
    constraints: constraints.map((one) =>
      one.kind === 'guard' ? { kind: 'notWhile', condition: { kind: 'never' } } : one
    )
  })
)

const isForAllHosts = (condition: Condition): boolean => placesOf(condition).kind === 'immediately'

/** Whether some host needs an approval, for however long it waits. */
function hasApproval(condition: Condition): boolean {
  if (condition.kind === 'manual') return true
  if (condition.kind === 'not') return false
  const alternatives = condition.kind === 'any' ? condition.of.filter(isForAllHosts) : []
  return alternatives.every(hasApproval) && childrenOf(condition).some(hasApproval)
}

/** Returns the time before which no host may begin, which is Infinity while every host needs an approval. */
export function findEmbargoEnd(condition: Condition, isApproved: boolean): number {
  if (condition.kind === 'manual') return isApproved ? 0 : Number.POSITIVE_INFINITY
  if (condition.kind === 'at') return condition.timeMs
  const ends = childrenOf(condition).map((one) => findEmbargoEnd(one, isApproved))
  if (condition.kind === 'not' || ends.length === 0) return 0
  return condition.kind === 'all' || condition.kind === 'sequence' ? Math.max(...ends) : Math.min(...ends)
}

/** Whether canaries or waves still come first once the version is approved. */
function hasCohortsIfApproved(condition: Condition): boolean {
  const alternatives = condition.kind === 'any' ? condition.of.filter(isForAllHosts) : []
  if (alternatives.some((one) => hasApproval(one) && !hasCohortsIfApproved(one))) return false
  return COHORTS.has(condition.kind) || childrenOf(condition).some(hasCohortsIfApproved)
}

export interface Gates {
  readonly hasApproval: boolean
  /** Whether the schedule has a window or a fixed time. */
  readonly hasWindow: boolean
  /** The conditions that let some hosts go first. */
  readonly cohorts: readonly Cohorts[]
  readonly hasCohortsIfApproved: boolean
  /** How long the first hosts have to serve, and how many calls. */
  readonly soakMs: number
  readonly minimumCalls: number
}

export const gatesOf = memoize((schedule: RealSchedule): Gates => {
  const cohorts = [...conditionsOf(schedule.when)].filter((one): one is Cohorts => COHORTS.has(one.kind))
  return {
    hasApproval: hasApproval(schedule.when),
    hasWindow: contains(combinedCondition(schedule), CLOCK),
    cohorts,
    hasCohortsIfApproved: hasCohortsIfApproved(schedule.when),
    soakMs: Math.max(0, ...cohorts.map((one) => (one.kind === 'canary' ? one.soakMs : one.everyMs))),
    minimumCalls: Math.max(0, ...cohorts.map((one) => one.minimumCalls ?? 0))
  }
})

type Hosts = readonly { readonly labels: Readonly<Record<string, string>> }[]

function sizeOfFirst(cohorts: Cohorts, hosts: Hosts): number {
  if (cohorts.kind === 'domains')
    return hosts.filter(({ labels }) => cohorts.order[0]?.includes(labels[cohorts.by] ?? '')).length
  const share = cohorts.kind === 'canary' ? cohorts.share : { perMillion: cohorts.ends[0]! }
  return 'count' in share ? Math.min(share.count, hosts.length) : (hosts.length * share.perMillion) / MILLION
}

/** Returns how many of these hosts have to run a version before its soak counts. */
export const countFirstHosts = ({ cohorts }: Gates, hosts: Hosts): number =>
  Math.max(1, ...cohorts.map((one) => Math.ceil((sizeOfFirst(one, hosts) * (one.success ?? MILLION)) / MILLION)))
