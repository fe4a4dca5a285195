/**
 * Decides whether callers could tell two model states apart. States that differ only internally, such as in the order
 * of a list that no method reveals, are treated as equivalent.
 */
import { isAlike } from '../model/accepted-answers.ts'
import {
  allSmallCalls,
  type Call,
  methodOf,
  type Outcome,
  outcomeKey,
  perform,
  resolveArgs,
  type Side,
  stateKey
} from '../model/model.ts'
import { makesUp, type Specification } from '../model/specification.ts'
import { KNOWN_STEP, type NumberedPair, pairsOf } from './state-graph.ts'
import type { Work } from './work.ts'

/** The result of one call in a state, and the state after the call. */
interface Seen<State> {
  call: Call
  outcome: string
  answer: Outcome
  next: State
}

/** The maximum number of state pairs to compare. If no difference has appeared by then, the states count as equivalent. */
const MAX_COMPARED = 60

function differ<State>(
  spec: Specification,
  one: State,
  other: State,
  keyOf: (state: State) => string | number,
  look: (state: State) => readonly Seen<State>[],
  work: Work
): boolean {
  const known = new Set<string>()
  const open: [State, State][] = []
  const add = (one: State, other: State) => {
    const left = keyOf(one)
    const right = keyOf(other)
    const key = `${left} / ${right}`
    if (left === right || known.has(key) || open.length >= MAX_COMPARED) return
    known.add(key)
    open.push([one, other])
  }
  add(one, other)
  for (const [left, right] of open) {
    const seen = look(left)
    const others = look(right)
    work.spend((seen.length + others.length) * KNOWN_STEP)
    for (const [at, { call, outcome, answer, next }] of seen.entries()) {
      const second = others[at]!
      // An undetermined result is never returned to a caller, so it cannot reveal a difference.
      const isSame = outcome === second.outcome || outcome === 'undetermined' || second.outcome === 'undetermined'
      if (!isSame && !isAlike(call.method, methodOf(spec, call), answer, second.answer)) return true
      add(next, second.next)
    }
  }
  return false
}

/** Whether calls of either type can distinguish two pairs of states. */
export function differInCalls(spec: Specification, one: NumberedPair, other: NumberedPair, work: Work): boolean {
  // Whether two generated values are equal can be decided only from a whole history. So if the specification has generated
  // values, assume that callers can tell any two distinct pairs apart.
  if (makesUp(spec)) return one.number !== other.number
  const pairs = pairsOf(spec)
  const calls = [...allSmallCalls(spec, 'old'), ...allSmallCalls(spec, 'new')]
  const look = (place: NumberedPair) =>
    calls.map((call) => {
      const { outcome, answer, to } = pairs.move(place, call, work)
      return { call, outcome, answer, next: to }
    })
  return differ(spec, one, other, ({ number }) => number, look, work)
}

/** Tries every small call of one type in a state, and returns each call's result and next state. */
function lookAt(spec: Specification, side: Side, state: unknown): Seen<unknown>[] {
  return allSmallCalls(spec, side).map((call) => {
    const { args } = resolveArgs(spec, { old: state, next: state }, call)
    const done = perform(call.method, methodOf(spec, call), state, args)
    return { call, outcome: outcomeKey(done), answer: done, next: 'throws' in done ? state : done.state }
  })
}

/** Whether callers of one type can distinguish two of its states. */
export function differInType(spec: Specification, side: Side, one: unknown, other: unknown, work: Work): boolean {
  if (makesUp(spec)) return stateKey(one) !== stateKey(other)
  const look = (state: unknown) => {
    const seen = lookAt(spec, side, state)
    work.spend(seen.length)
    return seen
  }
  return differ(spec, one, other, stateKey, look, work)
}
