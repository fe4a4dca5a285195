/**
 * Adds a guard to schedules with waves. A wave observes at most 64 peers of each earlier wave, so in a large fleet
 * most failures would be missed. A guard counts all failures.
 */
import { branchOf, type Condition, type Constraint, MAX_CONSTRAINTS, MILLION, type Schedule } from './schedule.ts'

type Waves = Extract<Condition, { kind: 'waves' }>

/** Separates the waves that every peer must follow from the other waves, which can be bypassed by an `any` or are inverted by a `not`. */
function wavesIn(condition: Condition, classes: readonly string[]): { followed: Waves[]; other: Waves[] } {
  switch (condition.kind) {
    case 'waves':
      return { followed: [condition], other: [] }
    case 'byClass':
      return wavesIn(branchOf(condition, classes)[1], classes)
    case 'all':
    case 'sequence':
    case 'any':
    case 'not': {
      const parts = [condition.of].flat().map((one) => wavesIn(one, classes))
      const followed = parts.flatMap((one) => one.followed)
      const other = parts.flatMap((one) => one.other)
      const isFollowed = condition.kind === 'all' || condition.kind === 'sequence'
      return isFollowed ? { followed, other } : { followed: [], other: [...followed, ...other] }
    }
    default:
      return { followed: [], other: [] }
  }
}

const isGuarded = ({ constraints }: Schedule): boolean => constraints.some(({ kind }) => kind === 'guard')

/**
 * Adds a guard that is as strict as the schedule's waves, if it has waves but no guard.
 * @param classes all names of the class that the schedule is for
 */
export function withWaveGuard(schedule: Schedule, classes: readonly string[]): Schedule {
  const { when, constraints } = schedule
  const { followed } = wavesIn(when, classes)
  if (followed.length === 0 || isGuarded(schedule) || constraints.length >= MAX_CONSTRAINTS) return schedule
  const failedPerMillion = MILLION - Math.max(...followed.map(({ success }) => success))
  const guard: Constraint = { kind: 'guard', failedPerMillion }
  return { when, constraints: [...constraints, guard] }
}

/** Whether a schedule has waves, but no guard that counts their failures. */
export function hasUnguardedWaves(schedule: Schedule, classes: readonly string[] = []): boolean {
  const { followed, other } = wavesIn(schedule.when, classes)
  return followed.length + other.length > 0 && !isGuarded(schedule)
}
