/**
 * Evaluates the constraints of a schedule (SPEC S5, S20 to S22). They are checked once the condition holds, and again before
 * the object stops. Nothing overrides them. The permit for `rolling` is obtained from the group (SPEC P); everything else is
 * decided here.
 */

import { evaluate } from './conditions.ts'
import { formatTime } from './duration.ts'
import type { Facts } from './facts.ts'
import { describeUnknown } from './forward-compatibility.ts'
import { type Evidence, findHalt } from './guard.ts'
import type { Condition, RealConstraint } from './schedule.ts'
import { type Evaluation, earlier, type Progress, proceed, type Verdict, wait, waitFor, withFacts } from './verdict.ts'

export interface ConstraintFacts extends Facts {
  /** Returns the evidence of how the upgrade is doing on other peers. Any one piece of evidence is enough to halt the upgrade. */
  evidence(): readonly Evidence[]
  /** Counts the other members in the newest roster of this peer's group, or returns undefined if there is no roster. */
  groupMembers(): { group: string; serving: number; down: number } | undefined
}

/** Evaluates everything except permits. @param serves whether the object is serving calls. If it is not, `rolling` does not apply. */
export function evaluateConstraints(
  constraints: readonly RealConstraint[],
  progress: Progress,
  passedMs: number,
  facts: ConstraintFacts,
  serves: boolean
): Verdict {
  let next = progress
  let forMs: number | undefined
  for (const [index, constraint] of constraints.entries()) {
    const evaluation = { path: `constraint/${index}`, progress: next, passedMs, now: facts.now }
    const verdict = evaluateConstraint(constraint, evaluation, facts, serves)
    if (!verdict.go) return verdict
    next = verdict.progress
    forMs = earlier(forMs, verdict.forMs)
  }
  return proceed(next, forMs)
}

function evaluateConstraint(
  constraint: RealConstraint,
  evaluation: Evaluation,
  facts: ConstraintFacts,
  serves: boolean
): Verdict {
  const { progress } = evaluation
  switch (constraint.kind) {
    case 'rolling':
      return serves ? evaluateMinimumAlive(constraint, progress, facts) : { go: true, progress }
    case 'notWhile':
      return evaluateNotWhile(constraint.condition, evaluation, facts)
    case 'guard':
      return evaluateGuard(constraint, progress, facts)
    case 'unknown':
      return wait('unknown', progress, describeUnknown([constraint])!)
  }
}

/** Members that could obtain their own permits and stop at the same time as this one do not count as alive. */
function evaluateMinimumAlive(
  { unavailable, minimumAlive }: Extract<RealConstraint, { kind: 'rolling' }>,
  progress: Progress,
  facts: ConstraintFacts
): Verdict {
  const members = minimumAlive === undefined ? undefined : facts.groupMembers()
  if (members === undefined || minimumAlive === undefined) return { go: true, progress }
  const { group, serving, down } = members
  const mayStop = Math.max(0, unavailable - 1 - down)
  if (serving - mayStop >= minimumAlive) return { go: true, progress }
  const because = mayStop === 0 ? '' : ` (the minimum is ${minimumAlive}, and ${mayStop} may stop for an upgrade)`
  const sentence = `waits until ${minimumAlive + mayStop} other members of group ${group} are serving${because}: currently ${serving}`
  return wait('rolling', progress, sentence)
}

function evaluateNotWhile(condition: Condition, { path, progress, passedMs }: Evaluation, facts: Facts): Verdict {
  const one = evaluate(condition, progress, passedMs, facts, path)
  if (one.go) {
    const until = one.forMs === undefined ? undefined : facts.now + one.forMs
    const end = until === undefined ? '' : `, until ${formatTime(until)}`
    const sentence = `waits while this condition holds: ${condition.kind}${end}`
    return withFacts(wait('notWhile', one.progress, sentence, one.forMs), { until })
  }
  if (one.unsure !== true) return proceed(one.progress, one.inMs)
  const sentence = `waits while it is unknown whether this condition holds: ${condition.kind} (${one.reason.sentence})`
  return waitFor(one.reason.peers ?? [], 'notWhile', one.progress, sentence, one.inMs)
}

function evaluateGuard(
  guard: Extract<RealConstraint, { kind: 'guard' }>,
  progress: Progress,
  facts: ConstraintFacts
): Verdict {
  const halt = findHalt(guard, facts.evidence())
  if (halt === undefined) return { go: true, progress }
  return waitFor(halt.peers, 'guard', progress, `halted: ${halt.sentence}`)
}
