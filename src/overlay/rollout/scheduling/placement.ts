/** Decides whether a schedule gives a version only to other peers, whatever else the schedule waits for (SPEC S49, P8). */
import { memoize } from '../../../caches.ts'
import { evaluate, type Facts } from '../../../schedule/conditions.ts'
import { type Condition, placesOf, type Schedule } from '../../../schedule/schedule.ts'
import type { Reason } from '../../../schedule/verdict.ts'

/** Reduces a schedule to the condition that selects which peers it applies to. */
const placesIn = memoize(({ when, constraints }: Schedule): Condition => {
  const exceptions = constraints.flatMap((one): Condition[] =>
    one.kind === 'notWhile' ? [{ kind: 'not', of: one.condition }] : []
  )
  return placesOf({ kind: 'all', of: [when, ...exceptions] })
})

/**
 * Returns why a schedule is not for this peer, or undefined if it is. The kind is `where` for any combination of labels, because
 * other peers and commands recognize by that kind that this peer does not host the service.
 */
export function findOtherPlace(schedule: Schedule, facts: () => Facts): Reason | undefined {
  const places = placesIn(schedule)
  if (places.kind === 'immediately') return undefined
  const verdict = evaluate(places, {}, 0, facts())
  if (verdict.go) return undefined
  return verdict.reason.kind === 'never' ? verdict.reason : { kind: 'where', sentence: verdict.reason.sentence }
}
