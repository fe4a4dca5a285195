/**
 * Suggests how to change the specification if the code's behaviour is intended (SPEC Q6). A violation can be a bug in either
 * the code or the specification, and only the author knows which. Each suggestion therefore states the condition under which it
 * applies.
 */
import { anyOrder, near } from './accepted-answers.ts'
import { keyOf, same } from './deep-equality.ts'
import { methodOf, type Outcome } from './model.ts'
import { namesIn, withoutNames } from './opaque.ts'
import { makesUp } from './specification.ts'
import {
  type Answer,
  type CallStep,
  type CheckSetup,
  callsOf,
  isElapse,
  isOfGroup,
  type Step,
  versionOf
} from './steps.ts'

/** The largest difference between numbers that is attributed to floating-point rounding. */
const ROUNDING = 1e-6
/** Matches UUIDs, ISO timestamps, and Unix times in milliseconds from 2001 onwards. */
const MADE_UP = /[0-9a-f]{8}-[0-9a-f]{4}-|\d{4}-\d\d-\d\dT\d\d:|\b[1-9]\d{12}\b/

export const IN_GROUP =
  'one peer alone answers rightly. Members share only what "change" stores, convert it by "static form" and not by a transform, and vote at the version in "calls", which each must serve; if callers know that members answer differently, write inGroup: false'

/** Returns a suggestion for a violation, if there is one. @param steps the history, which ends with `call` */
export function remedyOf(
  setup: CheckSetup,
  steps: readonly Step[],
  call: CallStep,
  wanted: Outcome,
  got: Answer
): string | undefined {
  const { spec, from, to } = setup
  if (isOfGroup(steps)) return IN_GROUP
  if (spec.durationsMs === undefined && steps.some(isElapse))
    return 'if it is meant to expire so soon, name "durations", and say by "elapse" of both types what time changes'
  if ('throws' in wanted && 'failed' in got)
    return `if callers do not tell exceptions apart by that text, write errors: '${spec.errors === 'message' ? 'name' : 'any'}'`
  const ofAnswer =
    'value' in wanted && 'value' in got ? remedyOfAnswer(setup, call, wanted.value, got.value) : undefined
  if (ofAnswer !== undefined || 'refused' in wanted || 'refused' in got) return ofAnswer
  // The error message already says which stub is missing from "others".
  if ('failed' in got && got.text.includes('"others"')) return undefined
  const isOld = (step: Step) =>
    step.do !== 'upgrade' && step.do !== 'simulate' && callsOf(step).every(({ side }) => side === 'old')
  return steps.every(isOld)
    ? `version ${from} does this by itself, and cannot be changed: let its model say what it does; if version ${to} corrects that, name the method in "corrects"`
    : undefined
}

function remedyOfAnswer(setup: CheckSetup, call: CallStep, wanted: unknown, got: unknown): string | undefined {
  const { spec } = setup
  // Ignore placeholder names, because the code and the model number their generated values differently.
  const [answer, expected] = [withoutNames(got), withoutNames(wanted)]
  if (methodOf(spec, call).accepts === undefined && !same(answer, expected)) {
    if (anyOrder(answer, expected)) return `if ${call.method} promises no order, let its model accept anyOrder`
    if (near(ROUNDING)(answer, expected))
      return `if callers of ${call.method} allow for rounding, let its model accept near(0.001)`
  }
  if (namesIn(wanted).length > namesIn(got).length && MADE_UP.test(keyOf(got)))
    return `if what the code makes up has this form at version ${versionOf(setup, call.side)}, describe it in "madeUp"`
  if (!makesUp(spec) && MADE_UP.test(keyOf(got)) && !MADE_UP.test(keyOf(wanted)))
    return 'if the code makes up this id or time, write fresh() for it in the model, and describe its form in "madeUp"'
  return undefined
}
