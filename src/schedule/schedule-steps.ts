/** Describes a schedule as a list of steps for display. Peers do not use these steps; they evaluate the conditions directly. */
import { formatCount, formatPercent, peersInReason } from '../format.ts'
import { firstWave } from './canaries-and-waves.ts'
import { formatDuration } from './duration.ts'
import { describeMarker, isMarker } from './markers.ts'
import { PEER_LABEL } from './peer-label.ts'
import { type Candidate, MAX_JUDGED } from './peer-sample.ts'
import {
  branchOf,
  type Condition,
  dependsOnPeers,
  type Filter,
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
  const cohorts = (names: readonly string[], soakMs: number, success: number): ScheduleStep[] =>
    filtersOf(condition).map((filter, at) => ({
      kind,
      text: names[at]!,
      cohort: {
        filter,
        membersOf: atMost,
        success,
        ...('minimumCalls' in condition ? { minimumCalls: condition.minimumCalls } : {})
      },
      soakMs
    }))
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
      const text =
        'count' in share
          ? `canaries: ${formatCount(share.count, 'peer')}`
          : `canaries: ${formatPercent(share.perMillion / 1e6)} of the fleet`
      return cohorts([text], soakMs, success).map((step) => withLeaders(step, share))
    }
    case 'waves': {
      const { ends, everyMs, success } = condition
      const names = ends.map(
        (end, at) => `wave ${at + 1} of ${ends.length}: up to ${formatPercent(end / 1e6)} of the fleet`
      )
      const [first, ...later] = cohorts(names, everyMs, success)
      return first === undefined ? [] : [withLeaders(first, { perMillion: ends[0]! }), ...later]
    }
    case 'domains':
      return cohorts(
        condition.order.map((values) => `peers with ${condition.by}=${values.join('|')}`),
        condition.everyMs,
        condition.success
      )
    case 'afterClass':
      return cohorts([`peers of ${condition.class}, once they run version ${condition.version}`], 0, condition.success)
    default:
      return [{ kind, text: conditionText(condition, classes), cohort: null, soakMs: 0 }]
  }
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

const labelsText = (labels: Readonly<Record<string, string[]>>): string =>
  Object.entries(labels)
    .map(([label, values]) => `${label}=${values.join('|')}`)
    .join(', ')

function conditionText(condition: Condition, classes: readonly string[]): string {
  const text = (one: Condition): string => conditionText(one, classes)
  switch (condition.kind) {
    case 'immediately':
      return 'at once'
    case 'never':
      return 'never'
    case 'manual':
      return 'an operator approves it'
    case 'after':
      return `${formatDuration(condition.delayMs)} have passed`
    case 'at':
      return `from ${new Date(condition.timeMs).toISOString().replace(/\.000Z$/, 'Z')} on`
    case 'gradual':
      return `one peer after another over ${formatDuration(condition.overMs)}`
    case 'random':
      return `each peer at a random time within ${formatDuration(condition.withinMs)}`
    case 'window':
      return `in a window: ${condition.cron} ${condition.timezone}, for ${formatDuration(condition.durationMs)}`
    case 'quiet':
      return `when a peer has had fewer than ${condition.loadBelow} calls per second for ${formatDuration(condition.forMs)}`
    case 'lock':
      return `while no program on the host holds a lock, or after ${formatDuration(condition.timeoutMs)}`
    case 'where':
      if (PEER_LABEL in condition.labels) return `only on ${peersInReason(...condition.labels[PEER_LABEL]!)}`
      return `on peers with ${labelsText(condition.labels)}`
    case 'signalled':
      return `${formatPercent(condition.share / 1e6)} of the peers are ready to upgrade`
    case 'custom':
      return `when the code of ${condition.module} allows it`
    case 'unknown':
      return `a condition from a later release: ${condition.strategy}`
    case 'not':
      if (condition.of.kind === 'where' && !(PEER_LABEL in condition.of.labels))
        return `on all peers except those with ${labelsText(condition.of.labels)}`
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
      return stepsIn(condition, classes)
        .map((step) => step.text)
        .join(', then ')
  }
}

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
