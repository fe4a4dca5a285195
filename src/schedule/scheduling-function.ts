/**
 * Evaluates the scheduling function of a version for one object (SPEC S2 to S5). The scheduling function is the signed schedule,
 * a condition with constraints, as the operators have amended it with `pause` and `hasten`.
 *
 * The result depends only on the arguments, and nothing is stored here. A caller whose timers run stores the returned progress.
 * Reading a fact may cost its provider something, such as a random draw or a run of custom code, so no fact is read needlessly.
 */
import { evaluate } from './conditions.ts'
import { type ConstraintFacts, evaluateConstraints } from './constraints.ts'
import type { RealSchedule } from './schedule.ts'
import { type Delay, earlier, type Progress, proceed, type Verdict } from './verdict.ts'

export interface SchedulingInput {
  readonly facts: ConstraintFacts
  readonly progress: Progress
  /** The time since the last evaluation. It is undefined for a version that is not the target, whose timers do not run. */
  readonly passedMs: number | undefined
  readonly pause: Delay | undefined
  /** A hastened version skips its condition, but neither a pause nor a constraint. */
  readonly isHastened: boolean
  /** Whether the upgrade would take a running object out of service. */
  readonly stopsService: boolean
  /** Guards must not stop a repair, because members that have rolled back stay unhealthy until a quorum has rolled back. */
  readonly isRepair: boolean
}

/** The scheduling function says "go" if there is no delay from a pause, from the condition or from the constraints. */
export interface SchedulingResult {
  readonly pause?: Delay | undefined
  readonly condition?: Delay | undefined
  readonly constraints?: Delay | undefined
  readonly progress: Progress
  /** The time until a timer of the condition is due. */
  readonly dueMs?: number | undefined
  /** For how long a "go" is valid, as in a window. */
  readonly forMs?: number | undefined
}

const NO_EVIDENCE: ConstraintFacts['evidence'] = () => []

const delayOf = (verdict: Verdict): Delay | undefined => (verdict.go ? undefined : verdict)
const validityOf = (verdict: Verdict): number | undefined => (verdict.go ? verdict.forMs : undefined)

export function evaluateSchedulingFunction(schedule: RealSchedule, input: SchedulingInput): SchedulingResult {
  const { facts, progress, passedMs = 0, pause, isHastened, stopsService, isRepair } = input
  // Timers keep running during any wait (S3). Without timers, a part that cannot change the answer is not evaluated.
  const hasTimers = input.passedMs !== undefined
  if (pause !== undefined && !hasTimers) return { pause, progress }
  const when = isHastened && !hasTimers ? proceed(progress) : evaluate(schedule.when, progress, passedMs, facts)
  const condition = isHastened ? undefined : delayOf(when)
  if (condition !== undefined && !hasTimers) return { condition, progress }
  // A guard reads every record in the view and has no timer, so it gets its evidence only when its result matters.
  const isGuarded = condition === undefined && !isRepair
  const known = isGuarded ? facts : { ...facts, evidence: NO_EVIDENCE }
  const limits = evaluateConstraints(schedule.constraints, when.progress, passedMs, known, stopsService && !isRepair)
  return {
    pause,
    condition,
    constraints: delayOf(limits),
    progress: limits.progress,
    dueMs: delayOf(when)?.inMs,
    forMs: isHastened ? validityOf(limits) : earlier(validityOf(when), validityOf(limits))
  }
}

/** Returns how long the scheduling function delays a version. It is 0 for "go", and Infinity if the end of the wait is not known. */
export function firstDelayOf({ pause, condition, constraints }: SchedulingResult): number {
  const first = pause ?? condition ?? constraints
  return first === undefined ? 0 : (first.inMs ?? Number.POSITIVE_INFINITY)
}
