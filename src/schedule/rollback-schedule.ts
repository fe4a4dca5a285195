/** Derives the schedule of a rollback (SPEC U12). A rollback is urgent, but it stops at its first failure. */
import { defaultSchedule } from './dsl.ts'
import { placementOf, splitPlacement, withPlacement } from './placement.ts'
import { type Constraint, MAX_CONSTRAINTS, placesOf, type Schedule } from './schedule.ts'

/**
 * A rollback has no canaries and no delays, but takes down only one member of a group at a time. It applies to the same peers
 * as the undone version, because it would otherwise install the class on other peers. It needs permits only if that version
 * did, because it would otherwise wait for groups that do not exist.
 * @param written the rollback's own schedule, whether written by hand or derived
 * @param undone the schedule of the version that it rolls back
 */
export function rollbackSchedule(written: Schedule, undone: Schedule | undefined): Schedule {
  const timingOf = (schedule: Schedule): Schedule => ({ ...schedule, when: splitPlacement(schedule.when).timing })
  const urgent = makeUrgent(timingOf(written), undone && timingOf(undone))
  return withPlacement(urgent, placementOf(written) ?? placementOf(undone))
}

function makeUrgent(written: Schedule, undone: Schedule | undefined): Schedule {
  const { when, constraints } = written
  const guards = constraints.filter(({ kind }) => kind === 'guard')
  const isUrgent =
    (when.kind === 'immediately' || when.kind === 'where') &&
    constraints.every(({ kind }) => kind === 'rolling' || kind === 'guard')
  if (isUrgent) return withGuard(written)
  const own = placesOf(when)
  const rolls = undone === undefined || undone.constraints.some(({ kind }) => kind === 'rolling')
  const oneAtATime: Constraint[] = rolls ? [{ kind: 'rolling', by: 'group', unavailable: 1 }] : []
  return withGuard({
    when: own.kind === 'immediately' && undone !== undefined ? placesOf(undone.when) : own,
    constraints: [...oneAtATime, ...guards]
  })
}

/**
 * Adds the guard of the default schedule, unless the author has set a limit on failures. Earlier releases packed rollbacks
 * without any guard, so `undo` also applies this function to the rollbacks that it reads.
 */
export function withGuard(schedule: Schedule): Schedule {
  const { when, constraints } = schedule
  const isGuarded = constraints.some((one) => one.kind === 'guard' && one.failedPerMillion !== undefined)
  if (isGuarded || constraints.length >= MAX_CONSTRAINTS) return schedule
  return {
    when,
    constraints: [...constraints, ...defaultSchedule(true).constraints.filter(({ kind }) => kind === 'guard')]
  }
}
