/**
 * Suggests how to change the specification if the code's behaviour is intended. A violation can be a bug in either
 * the code or the specification, and only the author knows which. Each suggestion therefore states the condition under which it
 * applies.
 */

import {
  type Answer,
  type CallStep,
  type CheckSetup,
  callsOf,
  isElapse,
  isOfGroup,
  type Step,
  versionOf
} from '../histories/steps.ts'
import { anyOrder, near } from '../model/accepted-answers.ts'
import { keyOf, same } from '../model/deep-equality.ts'
import { methodOf, type Outcome } from '../model/model.ts'
import { namesIn, withoutNames } from '../model/opaque.ts'
import { makesUp } from '../model/specification.ts'

/** The largest difference between numbers that is attributed to floating-point rounding. */
const ROUNDING = 1e-6
/** Matches UUIDs, ISO timestamps, and Unix times in milliseconds from 2001 onwards. */
const MADE_UP = /[0-9a-f]{8}-[0-9a-f]{4}-|\d{4}-\d\d-\d\dT\d\d:|\b[1-9]\d{12}\b/

export const IN_GROUP =
  'a single peer responds correctly, but the group does not. Members share only the values that "change" stores, and convert them with "static form" instead of a migration. Every member must also serve the version in "calls", which is used for voting. If members are allowed to respond differently, write inGroup: false'

/** Returns a suggestion for a violation, if there is one. @param steps the history, which ends with `call` */
export function suggestRemedy(
  setup: CheckSetup,
  steps: readonly Step[],
  call: CallStep,
  wanted: Outcome,
  got: Answer
): string | undefined {
  const { spec, from, to } = setup
  if (isOfGroup(steps)) return IN_GROUP
  if (spec.durationsMs === undefined && steps.some(isElapse))
    return 'if the data is meant to expire this soon, set "durations", and give both types an "elapse" that describes the effect of time'
  if ('throws' in wanted && 'failed' in got)
    return `if callers do not rely on the ${spec.errors === 'message' ? 'message' : 'name'} of the error, write errors: '${spec.errors === 'message' ? 'name' : 'any'}'`
  const ofAnswer =
    'value' in wanted && 'value' in got ? remedyOfAnswer(setup, call, wanted.value, got.value) : undefined
  if (ofAnswer !== undefined || 'refused' in wanted || 'refused' in got) return ofAnswer
  // The error message already says which stub is missing from "others".
  if ('failed' in got && got.lacksStub) return undefined
  const isOld = (step: Step) =>
    step.do !== 'upgrade' && step.do !== 'simulate' && callsOf(step).every(({ side }) => side === 'old')
  return steps.every(isOld)
    ? `version ${from} behaves this way even without the upgrade, so update its model to match. If version ${to} fixes the behaviour, list the method in "corrects"`
    : undefined
}

function remedyOfAnswer(setup: CheckSetup, call: CallStep, wanted: unknown, got: unknown): string | undefined {
  const { spec } = setup
  // Ignore placeholder names, because the code and the model number their generated values differently.
  const answer = withoutNames(got)
  const expected = withoutNames(wanted)
  if (methodOf(spec, call).accepts === undefined && !same(answer, expected)) {
    if (anyOrder(answer, expected))
      return `if ${call.method} does not guarantee an order, set "accepts" to anyOrder in its model`
    if (near(ROUNDING)(answer, expected))
      return `if callers of ${call.method} tolerate rounding, set "accepts" to near(0.001) in its model`
  }
  if (namesIn(wanted).length > namesIn(got).length && MADE_UP.test(keyOf(got)))
    return `if the code generates values in this format at version ${versionOf(setup, call.side)}, describe the format in "madeUp"`
  if (!makesUp(spec) && MADE_UP.test(keyOf(got)) && !MADE_UP.test(keyOf(wanted)))
    return 'if the code generates this id or timestamp, use fresh() for it in the model, and describe its format in "madeUp"'
  return undefined
}
