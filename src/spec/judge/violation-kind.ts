/**
 * Classifies a violation. In a *type* violation, the callers of one version got results that their version's type
 * could never produce, no matter what other callers did in between. Any other violation is a *sequence* violation.
 */

import type { Answer, Line } from '../histories/steps.ts'
import { isAccepted } from '../model/accepted-answers.ts'
import {
  effectOf,
  initialPair,
  methodOf,
  outcomeKey,
  type Pair,
  perform,
  resolveArgs,
  type Side,
  smallCalls,
  stateAfter,
  stateKey
} from '../model/model.ts'
import { eraseNames, withoutNames } from '../model/opaque.ts'
import type { Specification } from '../model/specification.ts'

/** The maximum number of states to track. Beyond this limit, the results are assumed to be explainable. */
const MAX_STATES = 2_000

/**
 * A cache of one type's states by key, and of the states that are one mutator call away from each. Many histories visit the
 * same states.
 */
class States {
  readonly #spec: Specification
  readonly #side: Side
  readonly #states = new Map<string, { state: unknown; next: ReadonlySet<string> | undefined }>()

  constructor(spec: Specification, side: Side) {
    this.#spec = spec
    this.#side = side
  }

  keyOf(state: unknown): string {
    const key = stateKey(state)
    if (!this.#states.has(key)) this.#states.set(key, { state, next: undefined })
    return key
  }

  at(key: string): unknown {
    return this.#states.get(key)!.state
  }

  /** Returns the given states and every state that other callers could reach from them. */
  closed(keys: Iterable<string>): Set<string> {
    const all = new Set(keys)
    for (const key of all) {
      if (all.size >= MAX_STATES) break
      for (const next of this.#nextOf(key)) all.add(next)
    }
    return all
  }

  #nextOf(key: string): ReadonlySet<string> {
    const known = this.#states.get(key)!
    known.next ??= new Set(
      smallCalls(this.#spec, this.#side, 'mutator').map((call) =>
        this.keyOf(effectOf(methodOf(this.#spec, call), known.state, call.args, call.method))
      )
    )
    return known.next
  }
}

const known = new WeakMap<Specification, Record<Side, States>>()

/**
 * Whether the results of one version's calls could be explained by other callers making calls in between. If so, the violation
 * is a *sequence* violation. Otherwise the link does not implement the type of its version.
 */
export function isExplained(
  spec: Specification,
  side: Side,
  lines: readonly Line[],
  answers: ReadonlyMap<Line, Answer>
): boolean {
  const states = known.getOrInsertComputed(spec, () => ({
    old: new States(spec, 'old'),
    new: new States(spec, 'new')
  }))[side]
  const { old, next } = initialPair(spec)
  let possible = states.closed([states.keyOf(side === 'old' ? old : next)])
  for (const line of lines) {
    const { step, got } = line
    if (step.do === 'elapse')
      possible = states.closed(
        [...possible].map((key) => states.keyOf(stateAfter(spec[side], side, states.at(key), step.ms)))
      )
    if (step.do !== 'call' || step.side !== side || got === 'refused') continue
    const model = methodOf(spec, step)
    const answer = answers.get(line)
    const left = new Set<string>()
    for (const key of possible) {
      const state = states.at(key)
      const { args } = resolveArgs(spec, { old: state, next: state } as Pair, step)
      const done = perform(step.method, model, state, args)
      // Generated values are ignored here, because the particular value that was returned says nothing about the type.
      const isRight =
        eraseNames(outcomeKey(done)) === eraseNames(got) ||
        (answer !== undefined &&
          'value' in answer &&
          'value' in done &&
          isAccepted(step.method, model, withoutNames(answer.value), withoutNames(done.value)))
      if (!isRight) continue
      left.add(model.kind === 'observer' ? key : states.keyOf(effectOf(model, state, step.args, step.method)))
    }
    if (left.size === 0) return false
    possible = states.closed(left)
    if (possible.size >= MAX_STATES) return true
  }
  return true
}
