/**
 * The graph of model states, in which each node is a pair of old and new states and each edge is a call with small arguments.
 * The graph ignores refusals, so that the search for unnecessary refusals can reuse it for many variants of one
 * specification.
 */

import { keyOf } from '../model/deep-equality.ts'
import { type Call, elapsed, expect, type Outcome, outcomeKey, type Pair, resolveArgs } from '../model/model.ts'
import { canonical } from '../model/opaque.ts'
import type { Specification } from '../model/specification.ts'
import type { Work } from './work.ts'

/** A pair of states with its index in the graph. There is exactly one such object per pair, regardless of how the pair was reached. */
export interface NumberedPair {
  readonly number: number
  readonly pair: Pair
  /** The canonical strings of the two states. */
  readonly old: string
  readonly next: string
}

/** The cost of evaluating a model on this pair, where an evaluation on small states costs 1. */
const weightOf = ({ old, next }: NumberedPair): number => 1 + (old.length + next.length) / LARGE
/** The state size, in characters, that doubles the cost of an evaluation. */
const LARGE = 200
/** The cost of a step whose result is already cached. */
export const KNOWN_STEP = 0.05

/** An edge of the graph, which is one call made in one pair of states. */
export interface Move {
  /** The call with its arguments resolved. */
  readonly given: Call
  readonly outcome: string
  readonly answer: Outcome
  readonly from: NumberedPair
  readonly to: NumberedPair
}

/** The graph for one specification. It is built lazily, and evaluates each call at most once per pair. */
export class Pairs {
  readonly #spec: Specification
  readonly #places: NumberedPair[] = []
  readonly #byKey = new Map<string, NumberedPair>()
  readonly #moves = new Map<Call, Move[]>()

  constructor(spec: Specification) {
    this.#spec = { ...spec, disallows: { before: {}, after: {} } }
  }

  /** Whether this graph also applies to another specification. It does if the two specifications differ only in their refusals. */
  isOf({ old, new: next, invariant, mapping, shadows, opaque, madeUp }: Specification): boolean {
    const own = this.#spec
    const isSameType = own.old === old && own.new === next && own.opaque === opaque && own.madeUp === madeUp
    return isSameType && own.shadows === shadows && own.invariant === invariant && own.mapping === mapping
  }

  at(number: number): NumberedPair {
    return this.#places[number]!
  }

  placeOf(pair: Pair): NumberedPair {
    const old = keyOf(pair.old)
    const next = keyOf(pair.next)
    const key = canonical(`${old} / ${next}`)
    return this.#byKey.getOrInsertComputed(key, () => {
      const place = { number: this.#places.length, pair, old, next }
      this.#places.push(place)
      return place
    })
  }

  /**
   * Returns the edge for a call.
   * @param call a call from `smallCalls` that is not refused in this pair
   * @param work the budget to charge if the result is not cached yet
   */
  move(from: NumberedPair, call: Call, work?: Work): Move {
    const moves = this.#moves.getOrInsertComputed(call, () => [])
    let move = moves[from.number]
    if (move === undefined) {
      work?.spend(weightOf(from))
      move = this.#moved(from, call)
      moves[from.number] = move
    }
    return move
  }

  /** Returns the pair after `ms` milliseconds without calls. */
  elapsed(from: NumberedPair, ms: number): NumberedPair {
    return this.placeOf(elapsed(this.#spec, from.pair, ms))
  }

  #moved(from: NumberedPair, call: Call): Move {
    const given = resolveArgs(this.#spec, from.pair, call)
    const { outcome, pair } = expect(this.#spec, from.pair, 'before', given)
    return {
      given,
      outcome: outcomeKey(outcome),
      answer: outcome,
      from,
      to: pair === from.pair ? from : this.placeOf(pair)
    }
  }
}

const known = new WeakMap<Specification['shadows'], Pairs>()

export function pairsOf(spec: Specification): Pairs {
  const found = known.get(spec.shadows)
  if (found?.isOf(spec)) return found
  const pairs = new Pairs(spec)
  known.set(spec.shadows, pairs)
  return pairs
}
