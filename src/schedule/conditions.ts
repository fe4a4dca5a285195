/**
 * Evaluates the condition of a schedule to a verdict, which is either to proceed or to wait for a stated reason
 * (SPEC S2 to S10, S27). The evaluation is a pure function. The caller passes the progress in and stores the new progress, so
 * soak times survive restarts. This file combines the verdicts of the conditions in `leaf-conditions.ts`.
 */

import { listCustomModules } from './custom-condition.ts'
import { formatTime } from './duration.ts'
import type { Facts } from './facts.ts'
import { describeUnknown } from './forward-compatibility.ts'
import { evaluateLeaf } from './leaf-conditions.ts'
import { branchOf, type Condition, hasDeadline } from './schedule.ts'
import { selectsPeer } from './selected-peers.ts'
import {
  awaitsApproval,
  awaitsOperator,
  type Evaluation,
  earlier,
  type Progress,
  proceed,
  type Reason,
  type Verdict,
  type Wait,
  wait
} from './verdict.ts'

/**
 * @param passedMs how long the peer has been running since the last evaluation with this progress
 * @param path the key prefix for this condition's progress, if several conditions share the progress
 */
export function evaluate(condition: Condition, progress: Progress, passedMs: number, facts: Facts, path = ''): Verdict {
  return evaluateOne(condition, { path, progress, passedMs, now: facts.now }, facts)
}

function evaluateOne(condition: Condition, evaluation: Evaluation, facts: Facts): Verdict {
  const { path, progress } = evaluation
  switch (condition.kind) {
    case 'unknown':
      return wait('unknown', progress, describeUnknown([condition])!)
    case 'byClass': {
      const [name, branch] = branchOf(condition, facts.classes())
      return evaluateOne(branch, { ...evaluation, path: `${path}/${name}` }, facts)
    }
    case 'not':
      return evaluateNot(condition.of, evaluation, facts)
    case 'any':
      return evaluateAny(condition.of, evaluation, facts)
    case 'all':
      return evaluateAll(condition.of, evaluation, facts)
    case 'sequence':
      return evaluateSequence(condition.of, evaluation, facts)
    default:
      return evaluateLeaf(condition, evaluation, facts)
  }
}

function evaluateNot(child: Condition, evaluation: Evaluation, facts: Facts): Verdict {
  const one = evaluateOne(child, { ...evaluation, path: `${evaluation.path}/0` }, facts)
  if (!one.go && one.unsure === true) return one
  if (!one.go) return proceed(one.progress, one.inMs)
  return wait('not', one.progress, `waits until this condition no longer holds: ${child.kind}`, one.forMs)
}

/** Holds if any child holds. All children are evaluated, so that each of them accumulates time. */
function evaluateAny(children: readonly Condition[], evaluation: Evaluation, facts: Facts): Verdict {
  let { progress } = evaluation
  let met: Verdict | undefined
  const waits: Wait[] = []
  for (const [index, child] of children.entries()) {
    const one = evaluateOne(child, { ...evaluation, progress, path: `${evaluation.path}/${index}` }, facts)
    progress = one.progress
    if (one.go) met ??= one
    else waits.push(one)
  }
  if (met !== undefined) return { ...met, progress }
  const inMs = waits.reduce((first: number | undefined, one) => earlier(first, one.inMs), undefined)
  const unsure = waits.some((one) => one.unsure) ? { unsure: true as const } : {}
  return { go: false, progress, reason: eitherOf(children, waits, evaluation, facts), inMs, ...unsure }
}

/** Combines the reasons of alternatives. For `deadline`, the result is the reason of its condition, followed by the deadline. */
function eitherOf(
  children: readonly Condition[],
  waits: readonly Wait[],
  { path, now }: Evaluation,
  facts: Facts
): Reason {
  const [first, latest] = waits
  if (waits.length === 2 && hasDeadline(children) && latest!.inMs !== undefined) {
    const deadline = now + latest!.inMs
    const end = formatTime(deadline)
    // In a sequence, the end of the last step is not known until that step has started.
    const steps = children[1]!.kind === 'sequence' ? children[1]!.of.length - 1 : 0
    const isLast = steps === 0 || latest!.progress[`${path}/1`] === steps
    // Peers that quote this reason remove both phrases (see `withoutDeadline`).
    const until = isLast ? `until ${end} at the latest` : `from ${end} on peers go one by one all the same`
    return { ...first!.reason, sentence: `${first!.reason.sentence}; ${until}`, deadline }
  }
  const reasons = waits.map(({ reason }) => reason)
  return {
    kind: 'any',
    sentence: `any of these: ${reasons.map(({ sentence }) => sentence).join('; ')}`,
    until: reasons.map(({ until }) => until).reduce(earlier, undefined),
    deadline: reasons.map(({ deadline }) => deadline).reduce(earlier, undefined),
    endedBy: reasons.every(awaitsOperator) ? 'operator' : undefined,
    ...(needsApproval(children, reasons, facts) && { endedBy: 'operator', needsApproval: true })
  }
}

/**
 * Whether alternatives wait for an approval, apart from those that are meant for other peers, as in `byLabel`. The kind of the
 * wait remains `any`, because a leader would wait without a limit for a member that reports `manual`.
 */
function needsApproval(
  children: readonly Condition[],
  reasons: readonly Reason[],
  { peer = '', labels }: Facts
): boolean {
  if (!reasons.some(awaitsApproval)) return false
  const own = reasons.filter((_, at) => selectsPeer(children[at]!, { peer, labels }))
  return own.some(awaitsApproval) && own.every(awaitsOperator)
}

function evaluateAll(children: readonly Condition[], evaluation: Evaluation, facts: Facts): Verdict {
  let verdict: Verdict = { go: true, progress: evaluation.progress }
  for (const [index, child] of children.entries()) {
    const { progress } = verdict
    verdict = both(verdict, evaluateOne(child, { ...evaluation, progress, path: `${evaluation.path}/${index}` }, facts))
  }
  return verdict
}

/**
 * Combines two verdicts that must both hold. The result has the reason of the first verdict that waits, and the earlier of the
 * two verdicts' times.
 */
function both(first: Verdict, second: Verdict): Verdict {
  const { progress } = second
  if (first.go) return second.go ? proceed(progress, earlier(first.forMs, second.forMs)) : second
  const { unsure, ...rest } = first
  const waits = { ...rest, progress, inMs: earlier(first.inMs, second.go ? undefined : second.inMs) }
  // If either condition is known to be false, the conjunction is known to be false.
  return unsure === true && (second.go || second.unsure === true) ? { ...waits, unsure } : waits
}

/**
 * A step stays met once it has been met, and the timer of the next step starts at that moment. A step that the peer passes only because
 * it blocks others is not recorded, so a peer that recovers waits for its canaries again.
 */
function evaluateSequence(steps: readonly Condition[], evaluation: Evaluation, facts: Facts): Verdict {
  const { path } = evaluation
  let { progress } = evaluation
  let passed = progress[path] ?? 0
  let excused: number | undefined
  for (; passed < steps.length; passed++) {
    const step = { ...evaluation, progress, path: `${path}/${passed}` }
    const one = evaluateOne(steps[passed]!, step, facts)
    if (one.go && isOnlyExcused(steps[passed]!, step, facts)) excused ??= passed
    progress = { ...one.progress, [path]: excused ?? passed }
    if (!one.go) {
      const sentence = `step ${passed + 1} of ${steps.length}: ${one.reason.sentence}`
      return { ...one, progress, reason: { ...one.reason, sentence } }
    }
    // The answer of a function has to hold until the service stops (S60).
    if (passed === steps.length - 1 && listCustomModules(steps[passed]!).length > 0) return { ...one, progress }
  }
  return { go: true, progress: { ...progress, [path]: excused ?? passed } }
}

function isOnlyExcused(step: Condition, evaluation: Evaluation, facts: Facts): boolean {
  if (facts.isBlocking === undefined) return false
  const { isBlocking: _, ...strict } = facts
  return !evaluateOne(step, evaluation, strict).go
}
