/**
 * Evaluates the condition of a schedule to a verdict, which is either to proceed or to wait for a stated reason
 * (SPEC S2 to S10, S27). The evaluation is a pure function. The caller passes the progress in and stores the new progress, so
 * soak times survive restarts.
 */

import { peersInReason } from '../format.ts'
import { evaluateAfterClass, evaluateDomains, evaluateSignalled, evaluateWaves } from './canaries-and-waves.ts'
import type { PublishedCalls } from './cohort-wait.ts'
import { type CustomAnswer, evaluateCustom, listCustomModules } from './custom-condition.ts'
import { formatDuration, formatTime } from './duration.ts'
import { describeUnknown } from './forward-compatibility.ts'
import { PEER_LABEL, withPeerLabel } from './peer-label.ts'
import type { PeerSample } from './peer-sample.ts'
import { branchOf, type Condition, type ConditionOf, hasDeadline } from './schedule.ts'
import { selectsPeer } from './selected-peers.ts'
import {
  awaitsApproval,
  awaitsOperator,
  countTime,
  type Evaluation,
  earlier,
  type Progress,
  proceed,
  type Reason,
  type Verdict,
  type Wait,
  wait,
  withFacts,
  without
} from './verdict.ts'
import { windowAt } from './window.ts'

/** The inputs of conditions. Expensive inputs are functions, which are called only by the conditions that need them. */
export interface Facts extends PublishedCalls {
  /** Whether an operator has approved the upgrade. */
  readonly approved: boolean
  /** The wall-clock time in Unix milliseconds. */
  readonly now: number
  /** The peer's own id, which `where` compares with `PEER_LABEL`. */
  readonly peer?: string
  /** The peer's own labels. */
  readonly labels: Readonly<Record<string, string>>
  others(): PeerSample
  /** Whether another peer cannot upgrade before this peer has. It is omitted if this peer is in nobody's way. */
  isBlocking?: (peer: string) => boolean
  /** Returns the last result of a custom schedule's code. */
  customAnswer(module: string): CustomAnswer
  /** Returns a number from 0 to 1 that is fixed for this peer, this upgrade and the salt. */
  place(salt: string): number
  /** Returns a new random number from 0 to 1, from the peer's own generator. */
  random(): number
  /** Returns all names that the object's class has had. */
  classes(): readonly string[]
  /** Whether the service of a class has been removed. By default, none has. */
  isRemoved?(className: string): boolean
  /** Returns why the wall clock cannot be trusted, or undefined if it can (S27). */
  clockError(): string | undefined
  /** Whether this node serves fewer than `loadBelow` calls per second, or undefined if that has not been measured yet. */
  isQuiet(loadBelow: number): boolean | undefined
  /** The locks that programs on this host hold. */
  readonly locks: readonly { readonly name: string; readonly reason: string }[]
}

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
    case 'immediately':
      return { go: true, progress }
    case 'never':
      return wait('never', progress, 'this node never upgrades by this schedule')
    case 'manual':
      return facts.approved ? { go: true, progress } : wait('manual', progress, 'waits for an approval')
    case 'where':
      return evaluateWhere(condition.labels, progress, facts)
    case 'after':
      return evaluateDelay('after', condition.delayMs, evaluation, `${formatDuration(condition.delayMs)} in all`)
    case 'gradual':
      return evaluateGradual(condition, evaluation, facts)
    case 'random':
      return evaluateRandom(condition, evaluation, facts)
    case 'at':
    case 'window':
      return evaluateByClock(condition, progress, facts)
    case 'quiet':
      return evaluateQuiet(condition, evaluation, facts)
    case 'lock':
      return evaluateLock(condition, evaluation, facts)
    case 'canary':
    case 'waves':
      return unlessBlocking(evaluateWaves(condition, evaluation, facts.others(), facts), facts)
    case 'domains':
      return unlessBlocking(evaluateDomains(condition, evaluation, facts.labels, facts.others, facts), facts)
    case 'afterClass':
      if (facts.isRemoved?.(condition.class) === true) return { go: true, progress: evaluation.progress }
      return evaluateAfterClass(condition, evaluation, facts.others())
    case 'signalled':
      return evaluateSignalled(condition, evaluation, facts.others())
    case 'custom':
      return evaluateCustom(condition, progress, facts.customAnswer(condition.module))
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
  }
}

/** A peer does not wait for a peer that is waiting for it (SPEC X5). */
const unlessBlocking = (verdict: Verdict, { isBlocking }: Facts): Verdict =>
  !verdict.go && isBlocking !== undefined && verdict.reason.peers?.length && verdict.reason.peers.every(isBlocking)
    ? proceed(verdict.progress, undefined)
    : verdict

function evaluateWhere(wanted: Record<string, string[]>, progress: Progress, facts: Facts): Verdict {
  const labels = withPeerLabel(facts)
  const mismatch = Object.entries(wanted).find(([label, values]) => !values.includes(labels[label] ?? ''))
  if (mismatch === undefined) return { go: true, progress }
  const [label, values] = mismatch
  if (label === PEER_LABEL) return wait('where', progress, `is only for ${peersInReason(...values)}`)
  const own = labels[label] === undefined ? `has no label ${label}` : `has ${label}=${labels[label]}`
  return wait('where', progress, `is for peers with ${label}=${values.join('|')}; this peer ${own}`)
}

/** Holds once the delay has passed. @param detail the end of the reason, which explains the delay */
function evaluateDelay(kind: Reason['kind'], delayMs: number, evaluation: Evaluation, detail: string): Verdict {
  const { path, progress, passedMs, now } = evaluation
  // The time is capped, so that the progress stops changing and causes no further writes.
  const elapsedMs = path in progress ? Math.min(delayMs, progress[path]! + passedMs) : 0
  const next = { ...progress, [path]: elapsedMs }
  const leftMs = delayMs - elapsedMs
  if (leftMs <= 0) return { go: true, progress: next }
  const until = now + leftMs
  return withFacts(wait(kind, next, `waits until ${formatTime(until)}, ${detail}`, leftMs), { until })
}

/** The rate of upgrades at the end of a `growing` rollout, as a multiple of the rate at its start. */
const GROWTH = 64

function evaluateGradual({ overMs, shape }: ConditionOf<'gradual'>, evaluation: Evaluation, facts: Facts): Verdict {
  const place = facts.place(`gradual${evaluation.path}`)
  const share = shape === 'even' ? place : Math.log(1 + place * (GROWTH - 1)) / Math.log(GROWTH)
  const detail = `the time assigned to this peer within ${formatDuration(overMs)}`
  return evaluateDelay('gradual', Math.floor(overMs * share), evaluation, detail)
}

/** The delay is drawn once, and is stored with the elapsed time. */
function evaluateRandom({ withinMs }: ConditionOf<'random'>, evaluation: Evaluation, facts: Facts): Verdict {
  const key = `${evaluation.path}/drawn`
  const drawnMs = evaluation.progress[key] ?? Math.floor(facts.random() * withinMs)
  const progress = { ...evaluation.progress, [key]: drawnMs }
  const detail = `a time chosen at random within ${formatDuration(withinMs)}`
  return evaluateDelay('random', drawnMs, { ...evaluation, progress }, detail)
}

/** While the clock may be wrong, it is unknown whether the scheduled time has arrived. */
function evaluateByClock(
  condition: ConditionOf<'at' | 'window'>,
  progress: Progress,
  { now, clockError }: Facts
): Verdict {
  const error = clockError()
  if (error !== undefined) return { ...wait('clock', progress, `${error}; correct the clock`), unsure: true }
  if (condition.kind === 'at') {
    const inMs = condition.timeMs - now
    if (inMs <= 0) return { go: true, progress }
    const until = condition.timeMs
    return withFacts(wait('at', progress, `waits until ${formatTime(until)}`, inMs), { until })
  }
  const { isOpen, untilMs } = windowAt(condition, now)
  const inMs = untilMs - now
  if (isOpen) return { go: true, progress, forMs: inMs }
  const window = `waits for its window (${condition.cron} ${condition.timezone})`
  if (inMs === Number.POSITIVE_INFINITY)
    return withFacts(wait('window', progress, `${window}, which never opens again`), { endedBy: 'operator' })
  return withFacts(wait('window', progress, `${window}, which opens at ${formatTime(untilMs)}`, inMs), {
    until: untilMs
  })
}

/**
 * The time between two consecutive evaluations counts if the node was quiet at both. As a result, little time is lost when the
 * peer restarts.
 */
function evaluateQuiet(
  { loadBelow, forMs }: ConditionOf<'quiet'>,
  evaluation: Evaluation,
  { isQuiet, now }: Facts
): Verdict {
  const { path, progress } = evaluation
  const mark = `${path}/quiet`
  const quiet = isQuiet(loadBelow)
  if (quiet === undefined) {
    const sentence = 'waits for the first measurement of its load'
    return { ...wait('quiet', without(progress, mark), sentence), unsure: true }
  }
  if (!quiet) {
    const sentence = `waits until it has served fewer than ${loadBelow} calls per second for ${formatDuration(forMs)}`
    return wait('quiet', without(progress, mark, path), sentence)
  }
  const counted = countTime(evaluation, path, mark, forMs)
  const leftMs = forMs - counted[path]!
  if (leftMs <= 0) return { go: true, progress: counted }
  const sentence = `waits until ${formatTime(now + leftMs)}, ${formatDuration(forMs)} in all with fewer than ${loadBelow} calls per second`
  return withFacts(wait('quiet', counted, sentence, leftMs), { until: now + leftMs })
}

/** The timeout covers all locks together, so a program cannot block an upgrade forever by taking a lock repeatedly. */
function evaluateLock({ timeoutMs }: ConditionOf<'lock'>, evaluation: Evaluation, { locks, now }: Facts): Verdict {
  const { path, progress } = evaluation
  const mark = `${path}/held`
  const [first] = locks
  if (first === undefined) return { go: true, progress: without(progress, mark) }
  const counted = countTime(evaluation, path, mark, timeoutMs)
  const leftMs = timeoutMs - counted[path]!
  if (leftMs <= 0) return { go: true, progress: counted }
  const more = locks.length > 1 ? ` and ${locks.length - 1} more` : ''
  const sentence = `waits for lock "${first.name}" (${first.reason})${more}, until ${formatTime(now + leftMs)} at the latest`
  return withFacts(wait('lock', counted, sentence, leftMs), { deadline: now + leftMs })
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
    // Earlier releases parse both of these phrases (see `earlier-releases.ts`).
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
