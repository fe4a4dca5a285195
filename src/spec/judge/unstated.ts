/**
 * Checks two things that callers rely on even if the specification does not mention them: how long data is kept, and the names
 * of errors. The reference is a node that runs only the caller's version. A deviation from the model counts as a
 * violation only if the reference node agrees with the model.
 */

import {
  type Answer,
  type CallStep,
  type CheckSetup,
  callsOf,
  isElapse,
  isOfGroup,
  type Line,
  type Step,
  type Violation
} from '../histories/steps.ts'
import { errorName, isExpectedError } from '../model/accepted-answers.ts'
import { type Call, methodOf, type Outcome, type Pair, THROWN } from '../model/model.ts'
import type { Specification } from '../model/specification.ts'

/** The options of `judge` that this file uses. Any others are passed through. */
interface PlayOptions {
  draft?: boolean
  trace?: (line: Line, must: string, pair: Pair) => void
}

/** Runs a history and returns its first deviation from the model. */
type Play = (setup: CheckSetup, steps: readonly Step[], options: PlayOptions) => Promise<Violation | undefined>

/**
 * The methods whose error names differ from the model's even when each version's own class serves the call. The author
 * evidently did not intend these names to be compared.
 */
const unnamed = new WeakMap<Specification, Set<string>>()
const titleOf = ({ side, method }: Call): string => `${side} ${method}`

/** Whether the code throws an error with a different name from the model's, in a specification that does not set `errors`. */
export function hasOtherName(spec: Specification, call: Call, wanted: Outcome, got: Answer): boolean {
  if (spec.errors !== undefined || !('throws' in wanted) || !('failed' in got)) return false
  if (errorName(wanted.throws) === undefined || isExpectedError('name', got.text, wanted.throws)) return false
  return spec.corrects?.includes(call.method) !== true && unnamed.get(spec)?.has(titleOf(call)) !== true
}

/** Runs a history and returns the first deviation that counts as a violation. */
export async function judgeUnstated(
  setup: CheckSetup,
  steps: readonly Step[],
  options: PlayOptions,
  play: Play
): Promise<Violation | undefined> {
  const { spec } = setup
  const found = await play(setup, steps, options)
  if (found === undefined) return undefined
  if (spec.errors === undefined && isOtherException(found)) {
    const isKept = await keepsName(setup, found, play)
    if (isKept === undefined)
      return await judgeUnstated({ ...setup, spec: { ...spec, errors: 'any' } }, steps, options, play)
    if (!isKept) {
      unnamed.set(spec, new Set(unnamed.get(spec)).add(titleOf(found.lines.at(-1)!.step as CallStep)))
      return await judgeUnstated(setup, steps, options, play)
    }
  }
  if (spec.durationsMs !== undefined || !steps.some(isElapse)) return found
  const alone = toSingleVersion(spec, found)
  return alone === undefined || (await play(setup, alone, { draft: true })) !== undefined ? undefined : found
}

const isOtherException = ({ lines, mustThrow }: Violation): boolean =>
  lines.at(-1)!.got === THROWN && mustThrow === true

/**
 * Whether the class at the caller's version throws an error with the name that the model expects. Returns undefined if this
 * history is inconclusive.
 */
async function keepsName(setup: CheckSetup, found: Violation, play: Play): Promise<boolean | undefined> {
  const alone = toSingleVersion(setup.spec, found)
  if (alone === undefined) return undefined
  let got = ''
  const trace = (line: Line) => {
    got = line.got
  }
  const own = await play(setup, alone, { trace, draft: true })
  if (own === undefined) return got === THROWN ? true : undefined
  return own.lines.length === alone.length && isOtherException(own) ? false : undefined
}

/**
 * Rewrites a history for a node that runs only the last call's version. Returns undefined if calls of the other version have
 * changed the state.
 */
function toSingleVersion(spec: Specification, { lines }: Violation): Step[] | undefined {
  const all = lines.map((line) => line.step)
  const last = all.at(-1)!
  if (last.do !== 'call' || isOfGroup(all)) return undefined
  const isOwn = (step: Step) => isElapse(step) || (step.do === 'call' && step.side === last.side)
  const isIdle = (step: Step) => callsOf(step).every((call) => methodOf(spec, call).kind === 'observer')
  if (!all.every((step) => isOwn(step) || isIdle(step))) return undefined
  return last.side === 'old' ? all.filter(isOwn) : [{ do: 'upgrade' }, ...all.filter(isOwn)]
}
