/** The steps of a history, their answers, and what a violation is (SPEC Q6). */
import { argumentText } from './deep-equality.ts'
import { type Call, methodOf, type Outcome, outcomeKey, type Side } from './model.ts'
import type { Domain, Specification } from './specification.ts'
import type { Stage, Subject } from './stage.ts'

export type Step =
  | ({ readonly do: 'call' } & Call)
  /** The future SO starts. */
  | { readonly do: 'simulate'; readonly member?: number }
  /** With a number the TF is also interrupted after that many writes, and run again. */
  | { readonly do: 'upgrade'; readonly interruptedAfter?: number; readonly member?: number }
  /** The object's process is killed and started again. */
  | { readonly do: 'restart'; readonly member?: number }
  /** A member of a group is cut off from the others, or reaches them again. */
  | { readonly do: 'away' | 'back'; readonly member: number }
  /** Two concurrent calls: `first` is held at its point number `heldAt` until `second` has ended or waits for it. */
  | { readonly do: 'together'; readonly first: Call; readonly second: Call; readonly heldAt: number }
  /** The object's process is killed at point number `heldAt` of a call, and started again. */
  | { readonly do: 'cut'; readonly first: Call; readonly heldAt: number }
  /** Of the call's own calls to other classes the one with this number, from 0, is lost. */
  | { readonly do: 'unanswered'; readonly first: Call; readonly lostAt: number }
  /** Time without calls. */
  | { readonly do: 'elapse'; readonly ms: number }
export type CallStep = Extract<Step, { do: 'call' }>
export type ElapseStep = Extract<Step, { do: 'elapse' }>

export const isElapse = (step: Step): boolean => step.do === 'elapse'

/** Of a group under check. One of them may be away. */
export const MEMBERS = 3

/** Undefined in a history of one node, and for time, which all members share. */
export const memberOf = (step: Step): number | undefined => ('member' in step ? step.member : undefined)
export const isOfGroup = (steps: readonly Step[]): boolean => steps.some((step) => memberOf(step) !== undefined)

/** Name of the pass over histories that an earlier check has kept. */
export const FAILED_BEFORE = 'histories that failed before'

export type Rule = 'type' | 'sequence' | 'disallow' | 'rerun' | 'effects'

/** One line of a history in a report. */
export interface Line {
  step: Step
  /** The answer of a call; empty for other steps. */
  got: string
}

export interface Violation {
  rule: Rule
  lines: Line[]
  /** The answer that the last call should have had. */
  expected: string
  text: string
  /** What to write if the code is meant as it is. */
  remedy?: string
}

/** What a history runs on. */
export interface CheckSetup {
  spec: Specification
  /** Versions of the two types. */
  from: number
  to: number
  /** Whether there are such SOs. Without one, histories have no calls of its version in its phase. */
  future: boolean
  past: boolean
  stage: Stage
}

/** An answer of the real code: a value, a refusal, or the name of another error. */
export type Answer = Exclude<Outcome, { throws: string }> | { readonly failed: string; readonly text: string }

export const callStep = (call: Call): CallStep => ({ do: 'call', ...call })
export const versionOf = ({ from, to }: Pick<CheckSetup, 'from' | 'to'>, side: Side): number =>
  side === 'old' ? from : to

export async function answerOf(subject: Pick<Subject, 'call'>, setup: CheckSetup, call: Call): Promise<Answer> {
  try {
    return { value: await subject.call(versionOf(setup, call.side), call.method, call.args) }
  } catch (error) {
    const { name, message, cause } = error as Error
    if (name === 'NeedsDirectory') throw error
    if (name === 'Disallowed') return { refused: true }
    // A link that passes a call on to a type without that method does not serve it; nor does a current object that refuses.
    const hidden = (cause as Error | undefined)?.name ?? ''
    return { failed: HIDDEN.has(hidden) ? hidden : name, text: message }
  }
}

const HIDDEN: ReadonlySet<string> = new Set(['NoSuchMethod', 'Disallowed'])

export const answerKey = (got: Answer): string => ('failed' in got ? got.failed : outcomeKey(got))

/** A call as reports write it: getColor(1)@2. */
export function formatCall(setup: Pick<CheckSetup, 'from' | 'to'>, call: Call): string {
  const member = call.member === undefined ? '' : ` at member ${call.member + 1}`
  return `${call.method}(${call.args.map(argumentText).join(', ')})@${versionOf(setup, call.side)}${member}`
}

/** Whether a history has only calls that some SO or object serves, and at most one member is away, which nobody calls. */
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

/** The domain of each argument, and the index of its value among the small ones. */
export function placesOf(spec: Specification, call: Call): [Domain<any>, number][] {
  const domains = methodOf(spec, call).args as Domain<any>[]
  return domains.map((domain, at) => [domain, domain.small.indexOf(call.args[at])])
}
