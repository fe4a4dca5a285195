/** Describes a schedule as a list of steps for display. Peers do not use these steps; they evaluate the conditions directly. */
import { type CohortCondition, firstWave } from './canaries-and-waves.ts'
import { formatLabels, type LeafCondition, rulesOf } from './leaf-conditions.ts'
import { describeMarker, isMarker } from './markers.ts'
import { PEER_LABEL } from './peer-label.ts'
import { type Candidate, type Filter, MAX_JUDGED } from './peer-sample.ts'
import {
  branchOf,
  type Condition,
  dependsOnPeers,
  filtersOf,
  hasDeadline,
  MILLION,
  type RealConstraint,
  type Schedule
} from './schedule.ts'

export interface ScheduleStep {
  /** The kind of the condition, as it appears in the records of waiting peers. `rest` stands for all peers that no earlier step covers. */
  kind: Condition['kind'] | 'rest'
  text: string
  /** Describes the constraints, which only the step `rest` has. */
  constraints?: string[]
  /** The peers that upgrade in this step, which the next step waits for. It is null if the step is not a set of peers. */
  cohort: Cohort | null
  /** How long those peers must run the version before the next step. */
  soakMs: number
  /** Set if the step's timer starts only after the previous step is over. Other steps count their time concurrently. */
  isSequential?: true
}

export interface Cohort {
  filter: Filter
  /** Selects the members from the peers that match the filter. */
  membersOf(fitting: readonly Candidate[]): readonly Candidate[]
  /** The fraction of the members that must run the version, in millionths. */
  success: number
  /** The number of calls that the members must have served in total. */
  minimumCalls?: number | undefined
}

const atMost = (fitting: readonly Candidate[]): readonly Candidate[] => fitting.slice(0, MAX_JUDGED)

/** @param classes all names that the object's class has had */
export function stepsOf({ when, constraints }: Schedule, classes: readonly string[]): ScheduleStep[] {
  const steps = stepsIn(when, classes)
  const isFirst = steps.every(({ cohort }) => cohort === null)
  const text = isFirst ? 'all peers' : 'all other peers'
  const shown = constraints.flatMap((one) => (isMarker(one) ? (describeMarker(one) ?? []) : constraintText(one)))
  return [...steps, { kind: 'rest', text, constraints: shown, cohort: null, soakMs: 0 }]
}

export const formatStep = ({ text, constraints = [] }: Pick<ScheduleStep, 'text' | 'constraints'>): string =>
  [text, ...constraints].join('; ')

function stepsIn(condition: Condition, classes: readonly string[]): ScheduleStep[] {
  const { kind } = condition
  switch (kind) {
    case 'immediately':
      return []
    case 'all':
      return condition.of.flatMap((one) => stepsIn(one, classes))
    case 'sequence':
      return condition.of.flatMap((one) =>
        stepsIn(one, classes).map((step, at) => (at === 0 ? { ...step, isSequential: true as const } : step))
      )
    case 'any':
      return alternatives(condition.of, classes)
    case 'byClass':
      return stepsIn(branchOf(condition, classes)[1], classes)
    case 'canary': {
      const { share, soakMs, success = MILLION } = condition
      return cohortSteps(condition, soakMs, success).map((step) => withLeaders(step, share))
    }
    case 'waves': {
      const { ends, everyMs, success } = condition
      const [first, ...later] = cohortSteps(condition, everyMs, success)
      return first === undefined ? [] : [withLeaders(first, { perMillion: ends[0]! }), ...later]
    }
    case 'domains':
      return cohortSteps(condition, condition.everyMs, condition.success)
    case 'afterClass':
      return cohortSteps(condition, 0, condition.success)
    default:
      return [{ kind, text: conditionText(condition, classes), cohort: null, soakMs: 0 }]
  }
}

function cohortSteps(condition: CohortCondition, soakMs: number, success: number): ScheduleStep[] {
  const phrases = phrasesOf(condition)
  const minimum = 'minimumCalls' in condition ? { minimumCalls: condition.minimumCalls } : {}
  return filtersOf(condition).map((filter, at) => ({
    kind: condition.kind,
    text: phrases[at]!,
    cohort: { filter, membersOf: atMost, success, ...minimum },
    soakMs
  }))
}

function withLeaders(step: ScheduleStep, share: Parameters<typeof firstWave>[0]): ScheduleStep {
  const membersOf = (judged: readonly Candidate[]) => firstWave(share, { judged })
  return { ...step, cohort: { ...step.cohort!, membersOf } }
}

/** Returns the steps of the alternative that depends on other peers. The other alternatives are appended to the text of its last step. */
function alternatives(children: readonly Condition[], classes: readonly string[]): ScheduleStep[] {
  // A peer that waits for a deadline reports the kind of the deadline's condition, not `any`.
  const isDeadline = hasDeadline(children)
  const main = children.find(dependsOnPeers)
  if (main === undefined) {
    const text = children.map((one) => conditionText(one, classes)).join(separatorOf(children))
    return [{ kind: isDeadline ? children[0]!.kind : 'any', text, cohort: null, soakMs: 0 }]
  }
  const steps = stepsIn(main, classes)
  const others = children.filter((one) => one !== main).map((one) => conditionText(one, classes))
  return steps.map((step, at) => ({
    ...step,
    kind: isDeadline ? step.kind : 'any',
    text: at === steps.length - 1 ? [step.text, ...others].join(separatorOf(children)) : step.text
  }))
}

const isSelection = (condition: Condition): boolean =>
  (condition.kind === 'not' ? condition.of : condition).kind === 'where'

/** Whether a condition selects peers and then says when they upgrade, as each branch of `byLabel` does. */
const isBranch = (condition: Condition): boolean =>
  condition.kind === 'all' && condition.of.length > 1 && isSelection(condition.of[0]!)

const separatorOf = (alternatives: readonly Condition[]): string => (alternatives.every(isBranch) ? '; ' : ', or ')

function conditionText(condition: Condition, classes: readonly string[]): string {
  const text = (one: Condition): string => conditionText(one, classes)
  switch (condition.kind) {
    case 'unknown':
      return `a condition from a later release: ${condition.strategy}`
    case 'not':
      if (condition.of.kind === 'where' && !(PEER_LABEL in condition.of.labels))
        return `on all peers except those with ${formatLabels(condition.of.labels)}`
      return `not: ${text(condition.of)}`
    case 'any':
      return condition.of.map(text).join(separatorOf(condition.of))
    case 'all':
    case 'sequence':
      if (isBranch(condition)) return `${text(condition.of[0]!)}: ${condition.of.slice(1).map(text).join(', then ')}`
      return condition.of.map(text).join(', then ')
    case 'byClass':
      return text(branchOf(condition, classes)[1])
    default:
      return phrasesOf(condition).join(', then ')
  }
}

const phrasesOf = (condition: LeafCondition): string[] => [rulesOf(condition).describe(condition)].flat()

function constraintText(constraint: RealConstraint): string {
  switch (constraint.kind) {
    case 'rolling': {
      const { unavailable, minimumAlive } = constraint
      const alive = minimumAlive === undefined ? '' : ` while ${minimumAlive} others serve`
      return `${unavailable} per group at a time${alive}`
    }
    case 'guard':
      return 'the guard halts the roll-out if the version fails'
    case 'notWhile':
      return `not while: ${conditionText(constraint.condition, [])}`
    case 'unknown':
      return `a constraint from a later release: ${constraint.strategy}`
  }
}
