/**
 * Power cuts at durable steps (SPEC M62). Whenever something becomes durable (a persist, a piece, an unpacked bundle, the result of a host
 * command) the power may be cut just before it, or just after it and before the peer is told. It may also be cut between the actions
 * that follow a persist.
 */
import type { Persist } from '../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import type { Generator } from '../../src/prng.ts'

export type Side = 'before' | 'after'

/** Power cuts by kind of step and side. */
export type Cuts = Record<string, Record<Side, number>>

/** How long a machine stays off, ms. */
const DOWN_MS = [1, 20, 500, 5000] as const

/** Most cuts at one kind of step in a run, so that machines get past their first steps. */
const MAX_CUTS = 24

/** Kinds of keys; a persist is named after the first that it has. */
const KINDS = [
  'object',
  'permit',
  'root',
  'entry',
  'statement',
  'left',
  'peer',
  'locks',
  'contacts',
  'heard',
  'history'
]

export class PowerCuts {
  readonly cuts: Cuts = {}
  readonly #random: Generator
  #share: number

  /** @param share of the steps at which the power is cut */
  constructor(random: Generator, share: number) {
    this.#random = random
    this.#share = share
  }

  /** The side of this step on which the power is cut; undefined: it is not. */
  at(step: string): Side | undefined {
    if (this.#share === 0 || !this.#random.chance(this.#share)) return undefined
    const side = this.#random.chance(0.5) ? 'before' : 'after'
    const counts = this.cuts[step] ?? { before: 0, after: 0 }
    if (counts[side] >= MAX_CUTS) return undefined
    this.cuts[step] = counts
    counts[side] += 1
    return side
  }

  /** The one of so many actions at which the power may be cut. */
  placeAmong(actions: number): number {
    return this.#random.below(Math.max(1, actions))
  }

  downMs(): number {
    return this.#random.pick(DOWN_MS)
  }

  /** No more cuts from now on. */
  end(): void {
    this.#share = 0
  }
}

/** The kind of a persist; those of objects are distinguished by the phase that becomes durable. */
export function stepOf({ put, delete: removed }: Persist): string {
  for (const kind of KINDS) {
    const written = put.find(([key]) => key === kind || key.startsWith(`${kind}/`))
    if (written === undefined) continue
    return kind === 'object' ? `persist object, ${(written[1] as ObjectState).phase.name}` : `persist ${kind}`
  }
  return put.length > 0 ? 'persist other' : `persist, ${removed.length > 0 ? 'deletions' : 'nothing'}`
}
