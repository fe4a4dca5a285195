/**
 * Constraints (SPEC S5, S20 to S23): evaluated when the conditions hold, and again before the object stops. Nothing
 * overrides them. The permit that `rolling` needs comes from the group (SPEC P); the rest is decided here.
 */

import { formatPercent, peersInReason } from '../format.ts'
import { evaluate, type Facts } from './conditions.ts'
import { formatTime } from './duration.ts'
import { describeUnknown } from './forward-compatibility.ts'
import { type Condition, type Constraint, MILLION, type Worse } from './schedule.ts'
import { type Evaluation, earlier, type Progress, type Verdict, wait } from './verdict.ts'

/** How the version does elsewhere. */
export interface Evidence {
  /** Whose records it comes from, as sentences name them: 'known peers'. */
  readonly of: string
  /** Peers that run the version or a later one, or rolled back from it. */
  readonly tried: number
  /** Peers that had not tried it by their records, which may be hours old, though failures of the same peers would be known. */
  readonly mayRun: number
  readonly failed: number
  /** Others that are known only because they failed: they count where none may, and say nothing of a share. */
  readonly failedBeside: number
  /** Peers that run it or a later one. */
  readonly run: number
  readonly unhealthy: number
  /** Of the peers that run exactly this version, and know how their calls did before it. */
  readonly calls: ComparedCalls
  /** Some of the peers that failed or are unhealthy. */
  readonly culprits: readonly Culprit[]
}

export interface ComparedCalls {
  readonly calls: number
  readonly failed: number
  /** Failures that these calls would have had at the rate before the upgrade. */
  readonly expected: number
  /** Calls before the upgrade from which that rate is known. */
  readonly before: number
}

export interface Culprit {
  readonly peer: string
  readonly what: 'failed' | 'unhealthy' | 'worse'
  readonly reason: string
}

export interface ConstraintFacts extends Facts {
  /** The upgrade of this object elsewhere. Each piece of evidence can halt alone; none outweighs another. */
  evidence(): readonly Evidence[]
  /** Other members of this peer's group, by its newest roster; undefined without one. */
  groupMembers(): { group: string; serving: number; down: number } | undefined
}

/** All but permits. `serves`: the object answers calls, so that its stop costs service; otherwise `rolling` does not apply. */
export function evaluateConstraints(
  constraints: readonly Constraint[],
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
  return { go: true, progress: next, ...(forMs === undefined ? {} : { forMs }) }
}

function evaluateConstraint(
  constraint: Constraint,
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
    // These depend on the state of the server, so the overlay enforces them (`rollout/server-member.ts`).
    case 'server':
    case 'downgrade':
      return { go: true, progress }
    case 'unknown':
      return wait('unknown', progress, describeUnknown([constraint])!)
  }
}

/** Members that may stop at the same moment, with permits of their own, do not count as alive. */
function evaluateMinimumAlive(
  { unavailable, minimumAlive }: Extract<Constraint, { kind: 'rolling' }>,
  progress: Progress,
  facts: ConstraintFacts
): Verdict {
  const members = minimumAlive === undefined ? undefined : facts.groupMembers()
  if (members === undefined || minimumAlive === undefined) return { go: true, progress }
  const { group, serving, down } = members
  const mayStop = Math.max(0, unavailable - 1 - down)
  if (serving - mayStop >= minimumAlive) return { go: true, progress }
  const because = mayStop === 0 ? '' : ` (${minimumAlive} must, and ${mayStop} of them may stop for an upgrade)`
  const sentence = `waits until ${minimumAlive + mayStop} other members of group ${group} serve${because}: ${serving} do`
  return wait('rolling', progress, sentence)
}

function evaluateNotWhile(condition: Condition, { path, progress, passedMs }: Evaluation, facts: Facts): Verdict {
  const one = evaluate(condition, progress, passedMs, facts, path)
  if (one.go) {
    const end = one.forMs === undefined ? '' : `, until ${formatTime(facts.now + one.forMs)}`
    return wait('notWhile', one.progress, `waits while this condition holds: ${condition.kind}${end}`, one.forMs)
  }
  if (one.unsure !== true)
    return { go: true, progress: one.progress, ...(one.inMs === undefined ? {} : { forMs: one.inMs }) }
  const sentence = `waits while it is unknown whether this condition holds: ${condition.kind} (${one.reason.sentence})`
  const unknown = wait('notWhile', one.progress, sentence, one.inMs)
  return { ...unknown, reason: { ...unknown.reason, peers: one.reason.peers ?? [] } }
}

function evaluateGuard(
  { failedPerMillion, unhealthyPerMillion, worse }: Extract<Constraint, { kind: 'guard' }>,
  progress: Progress,
  facts: ConstraintFacts
): Verdict {
  for (const one of facts.evidence()) {
    const alarm =
      tooManyFailed(one, failedPerMillion) ?? tooManyUnhealthy(one, unhealthyPerMillion) ?? callsGotWorse(one, worse)
    if (alarm === undefined) continue
    const culprits = one.culprits.filter(({ what }) => what === alarm.what)
    const [first] = culprits
    const example = first === undefined ? '' : `; ${peersInReason(first.peer)}: ${first.reason}`
    const halted = wait('guard', progress, `halted: ${alarm.sentence}${example}`)
    return { ...halted, reason: { ...halted.reason, peers: culprits.map(({ peer }) => peer) } }
  }
  return { go: true, progress }
}

type Alarm = { what: Culprit['what']; sentence: string } | undefined

/** Without those that may run it a few failures would halt any large fleet: they are known first. */
function tooManyFailed({ of, mayRun, ...known }: Evidence, limit: number | undefined): Alarm {
  const beside = limit === 0 ? known.failedBeside : 0
  const [failed, tried] = [known.failed + beside, known.tried + beside]
  if (limit === undefined || !isAbove(failed, tried + mayRun, limit)) return undefined
  const others = mayRun === 0 ? '' : `, and ${mayRun} others may have tried it`
  const sentence = `${failed} of ${tried} ${of} that tried the version rolled back${others} (limit ${formatPercent(limit / 1e6)})`
  return { what: 'failed', sentence }
}

function tooManyUnhealthy({ of, unhealthy, run }: Evidence, limit: number | undefined): Alarm {
  if (limit === undefined || !isAbove(unhealthy, run, limit)) return undefined
  const sentence = `${unhealthy} of ${run} ${of} that run the version are unhealthy (limit ${formatPercent(limit / 1e6)})`
  return { what: 'unhealthy', sentence }
}

/** Worse by factor, by difference, and by more than chance: three standard errors of the difference of two shares. */
function callsGotWorse({ of, calls: compared }: Evidence, worse: Worse | undefined): Alarm {
  const { calls, failed, expected, before } = compared
  if (worse === undefined || calls < worse.calls || before < worse.calls) return undefined
  const [share, baseline] = [failed / calls, expected / calls]
  const difference = share - baseline
  const pooled = (failed + baseline * before) / (calls + before)
  const standardError = Math.sqrt(pooled * (1 - pooled) * (1 / calls + 1 / before))
  const isWorse = share * 100 > baseline * worse.factorPercent && difference * MILLION > worse.differencePerMillion
  if (!isWorse || difference <= 3 * standardError) return undefined
  const [now, then] = [share, baseline].map((one) => `${(one * 100).toPrecision(2)} %`)
  return { what: 'worse', sentence: `${now} of ${calls} calls to ${of} fail, ${then} did before the upgrade` }
}

/** A single peer says nothing of a share of the fleet: alone it halts only where the limit is 0. */
const isAbove = (bad: number, all: number, limit: number): boolean =>
  bad * MILLION > all * limit && (bad > 1 || limit === 0)
