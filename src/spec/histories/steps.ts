/**
 * The basic types of the check. A *history* is a test case that consists of a sequence of steps, such as calls,
 * upgrades and crashes. A *violation* is a history in which the code deviates from its specification.
 */
import { argumentText } from '../model/deep-equality.ts'
import { type Call, methodOf, type Outcome, outcomeKey, type Side } from '../model/model.ts'
import type { Domain, Specification } from '../model/specification.ts'
import { lacksStub } from '../stages/other-classes.ts'
import type { Stage, Subject } from '../stages/stage.ts'

export type Step =
  | ({ readonly do: 'call' } & Call)
  /** The future simulation object starts. */
  | { readonly do: 'simulate'; readonly member?: number }
  /**
   * The node upgrades. If `interruptedAfter` is set, the transform function is also interrupted after that many writes and then
   * run again.
   */
  | { readonly do: 'upgrade'; readonly interruptedAfter?: number; readonly member?: number }
  /** The object's process is killed and restarted. */
  | { readonly do: 'restart'; readonly member?: number }
  /** A member of a group is disconnected from the others, or reconnected. */
  | { readonly do: 'away' | 'back'; readonly member: number }
  /** Two concurrent calls. `first` is paused at interruption point `heldAt` until `second` has finished or is blocked. */
  | { readonly do: 'together'; readonly first: Call; readonly second: Call; readonly heldAt: number }
  /** The object's process is killed at interruption point `heldAt` of a call, and then restarted. */
  | { readonly do: 'cut'; readonly first: Call; readonly heldAt: number }
  /** A call during which one nested call to another class fails. `lostAt` is the zero-based index of that nested call. */
  | { readonly do: 'unanswered'; readonly first: Call; readonly lostAt: number }
  /** Time passes without any calls. */
  | { readonly do: 'elapse'; readonly ms: number }
export type CallStep = Extract<Step, { do: 'call' }>
export type ElapseStep = Extract<Step, { do: 'elapse' }>

export const isElapse = (step: Step): boolean => step.do === 'elapse'

/** The number of members in a group under test. At most one of them is disconnected at a time. */
export const MEMBERS = 3

/** Returns the member that a step applies to. It is undefined in single-node histories, and for `elapse`, which applies to all members. */
export const memberOf = (step: Step): number | undefined => ('member' in step ? step.member : undefined)
export const isOfGroup = (steps: readonly Step[]): boolean => steps.some((step) => memberOf(step) !== undefined)

/** The name of the pass that replays the failing histories saved by an earlier check. */
export const FAILED_BEFORE = 'histories that failed before'

export type Rule = 'type' | 'sequence' | 'disallow' | 'rerun' | 'effects'

/** One line of a history in a report. */
export interface Line {
  step: Step
  /** The result of a call, or an empty string for other steps. */
  got: string
}

export interface Violation {
  rule: Rule
  lines: Line[]
  /** The result that the last call should have had. */
  expected: string
  /** Set if the last call should have thrown. */
  mustThrow?: true
  text: string
  /** Advice on how to change the specification if the code's behaviour is intended. */
  remedy?: string
}

/** The specification and the environment with which a history is run. */
export interface CheckSetup {
  spec: Specification
  /** The version numbers of the old and the new type. */
  from: number
  to: number
  /** Whether the future and the past simulation object exist. If one is missing, histories make no calls that would need it. */
  future: boolean
  past: boolean
  stage: Stage
}

/** The outcome of a call to the real code: a value, a refusal, or some other error. */
export type Answer =
  Exclude<Outcome, { throws: string }> | { readonly failed: string; readonly text: string; readonly lacksStub: boolean }

export const callStep = (call: Call): CallStep => ({ do: 'call', ...call })
export const versionOf = ({ from, to }: Pick<CheckSetup, 'from' | 'to'>, side: Side): number =>
  side === 'old' ? from : to

export async function callSubject(subject: Pick<Subject, 'call'>, setup: CheckSetup, call: Call): Promise<Answer> {
  try {
    return { value: await subject.call(versionOf(setup, call.side), call.method, call.args) }
  } catch (error) {
    const { name, message, cause } = error as Error
    if (name === 'NeedsDirectory') throw error
    if (name === 'Disallowed') return { refused: true }
    // Report the underlying error if a link forwarded the call to a type that lacks the method, or if the current object
    // refused the call. In both cases the call is not served.
    const hidden = (cause as Error | undefined)?.name ?? ''
    return { failed: HIDDEN.has(hidden) ? hidden : name, text: message, lacksStub: lacksStub(error) }
  }
}

const HIDDEN: ReadonlySet<string> = new Set(['NoSuchMethod', 'Disallowed'])

export const answerKey = (got: Answer): string => ('failed' in got ? got.failed : outcomeKey(got))

/** Formats a call for reports, for example getColor(1)@2. */
export function formatCall(setup: Pick<CheckSetup, 'from' | 'to'>, call: Call): string {
  const member = call.member === undefined ? '' : ` at member ${call.member + 1}`
  return `${call.method}(${call.args.map(argumentText).join(', ')})@${versionOf(setup, call.side)}${member}`
}

/**
 * Whether a history can happen. Every call must be for a version that is served at that point, at most one member may be
 * disconnected at a time, and a disconnected member must not be called.
 */
export function isPossible({ future, past }: CheckSetup, steps: readonly Step[]): boolean {
  const upgraded = new Set<number | undefined>()
  let away: number | undefined
  const isServed = ({ side, member }: Call) =>
    (member === undefined || member !== away) &&
    (upgraded.has(member) ? side === 'new' || past : side === 'old' || future)
  for (const step of steps) {
    if (step.do === 'upgrade') upgraded.add(step.member)
    else if (step.do === 'away' || step.do === 'back') {
      if (away !== (step.do === 'away' ? undefined : step.member)) return false
      away = step.do === 'away' ? step.member : undefined
    } else if (!callsOf(step).every(isServed)) return false
  }
  return true
}

export function callsOf(step: Step): Call[] {
  if (step.do === 'call') return [step]
  if (step.do === 'together') return [step.first, step.second]
  return step.do === 'cut' || step.do === 'unanswered' ? [step.first] : []
}

/**
 * Returns each argument's domain, together with the argument's index among that domain's small values. The index is -1 if the
 * argument is not a small value.
 */
export function argumentPositions(spec: Specification, call: Call): [Domain<any>, number][] {
  const domains = methodOf(spec, call).args as Domain<any>[]
  return domains.map((domain, at) => [domain, domain.small.indexOf(call.args[at])])
}
