/** Decides whether a schedule gives a version only to other peers, whatever else the schedule waits for (SPEC S49, S66, P8). */
import { evaluate } from '../../../schedule/conditions.ts'
import type { Facts } from '../../../schedule/facts.ts'
import { branchOf, type Condition, type Schedule } from '../../../schedule/schedule.ts'
import { placesIn } from '../../../schedule/selected-peers.ts'
import type { Reason } from '../../../schedule/verdict.ts'

/** A `never` that applies to all peers names no hosts. It only holds the version back, so `hasten` may end it. */
function withoutNever(places: Condition, classes: readonly string[]): Condition {
  if (places.kind === 'byClass') return withoutNever(branchOf(places, classes)[1], classes)
  if (places.kind === 'all') return { kind: 'all', of: places.of.map((one) => withoutNever(one, classes)) }
  return places.kind === 'never' ? { kind: 'immediately' } : places
}

/**
 * Returns why a schedule is not for this peer, or undefined if it is. The kind is `where` for any combination of labels, because
 * other peers and commands recognize by that kind that this peer does not host the service.
 */
export function findOtherPlace(schedule: Schedule, readFacts: () => Facts, isHastened = false): Reason | undefined {
  const places = placesIn(schedule)
  if (places.kind === 'immediately') return undefined
  const facts = readFacts()
  const verdict = evaluate(isHastened ? withoutNever(places, facts.classes()) : places, {}, 0, facts)
  if (verdict.go) return undefined
  return verdict.reason.kind === 'never' ? verdict.reason : { kind: 'where', sentence: verdict.reason.sentence }
}
