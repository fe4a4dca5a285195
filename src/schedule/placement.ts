/**
 * Stores the `hosts` of a class in its signed schedule (SPEC S66). A manifest has no field for them, so a placement is a `where` in a
 * group of its own, ahead of the author's condition. Peers of every release obey it as they obey any `where`. The group tells it apart
 * from a `where` that limits only one version to some hosts, which later versions must not inherit.
 */
import type { Condition, ConditionOf, Schedule } from './schedule.ts'

export type Placement = ConditionOf<'where'>

/** @param label a name and a value, such as 'role=store' */
export function placementFor(label: string): Placement {
  const [name, value] = label.split('=') as [string, string]
  return { kind: 'where', labels: { [name]: [value] } }
}

export function withPlacement(schedule: Schedule, placement: Placement | undefined): Schedule {
  if (placement === undefined) return schedule
  return { ...schedule, when: { kind: 'all', of: [{ kind: 'all', of: [placement] }, schedule.when] } }
}

/** Reverses `withPlacement`. */
export function splitPlacement(when: Condition): { placement: Placement | undefined; timing: Condition } {
  const unplaced = { placement: undefined, timing: when }
  if (when.kind !== 'all' || when.of.length !== 2) return unplaced
  const [group, timing] = when.of as [Condition, Condition]
  if (group.kind !== 'all' || group.of.length !== 1) return unplaced
  const placement = group.of[0]!
  return placement.kind === 'where' ? { placement, timing } : unplaced
}

export const placementOf = (schedule: Schedule | undefined): Placement | undefined =>
  schedule && splitPlacement(schedule.when).placement
