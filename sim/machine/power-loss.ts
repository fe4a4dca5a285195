/**
 * Injects power cuts at durable steps. A durable step stores a write, a piece, an unpacked bundle or the result of a
 * host command. The power may be cut just before the step, or after it but before the peer is notified. It may also be cut
 * between the actions that follow a write.
 */
import type { Persist } from '../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import type { Generator } from '../../src/prng.ts'

export type Side = 'before' | 'after'

/** The number of power cuts before and after each kind of step. */
export type Cuts = Record<string, Record<Side, number>>

/** The possible durations of a power cut. */
const DOWN_MS = [1, 20, 500, 5000] as const

/**
 * The maximum number of cuts before or after each kind of step in a run. Without this limit, machines might never get past
 * their first steps.
 */
const MAX_CUTS = 24

/** The kinds of storage keys. A write that contains several kinds is classified by the one that comes first in this list. */
const KINDS = [
  'object',
  'permit',
  'root',
  'entry',
  'statement',
  'halt',
  'fault',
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

  /** @param share the fraction of steps at which the power is cut */
  constructor(random: Generator, share: number) {
    this.#random = random
    this.#share = share
  }

  /** Returns whether the power is cut before or after this step, or undefined if it is not cut. */
  at(step: string): Side | undefined {
    if (this.#share === 0 || !this.#random.chance(this.#share)) return undefined
    const side = this.#random.chance(0.5) ? 'before' : 'after'
    const counts = this.cuts[step] ?? { before: 0, after: 0 }
    if (counts[side] >= MAX_CUTS) return undefined
    this.cuts[step] = counts
    counts[side] += 1
    return side
  }

  /** Picks the index of the one action at which the power may be cut. */
  placeAmong(actions: number): number {
    return this.#random.below(Math.max(1, actions))
  }

  downMs(): number {
    return this.#random.pick(DOWN_MS)
  }

  /** Stops injecting power cuts. */
  end(): void {
    this.#share = 0
  }
}

/** Classifies a write. Writes of an object's state are further distinguished by the phase that they store. */
export function classifyWrite({ put, delete: removed }: Persist): string {
  for (const kind of KINDS) {
    const written = put.find(([key]) => key === kind || key.startsWith(`${kind}/`))
    if (written === undefined) continue
    return kind === 'object' ? `persist object, ${(written[1] as ObjectState).phase.name}` : `persist ${kind}`
  }
  return put.length > 0 ? 'persist other' : `persist, ${removed.length > 0 ? 'deletions' : 'nothing'}`
}
