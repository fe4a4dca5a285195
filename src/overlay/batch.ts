/**
 * Steps that share one durable write (SPEC D20). Events that arrive while a peer waits for its disk are taken one after the other, each
 * settled by itself, and their effects are joined here. The daemon and the simulator both perform batches, so a crash leaves the same
 * states in both: all persists or none, and after that any number of the other effects, in their order.
 */
import type { Effect, Persist } from './protocol/events.ts'

/** An effect that others can see: it waits until what the peer has decided is durable. */
export type Action = Exclude<Effect, { type: 'persist' }>

export interface Batch {
  /** Is durable before the first action; undefined if no step persists anything. */
  readonly persist: Persist | undefined
  readonly actions: readonly Action[]
}

export const isAction = (effect: Effect): effect is Action => effect.type !== 'persist'

/** @param effects of consecutive steps, in their order */
export function batchOf(effects: readonly Effect[]): Batch {
  const persists = effects.filter((effect) => effect.type === 'persist')
  return { persist: persists.length > 1 ? merged(persists) : persists[0], actions: effects.filter(isAction) }
}

/** The last write or deletion of each key counts. */
function merged(persists: readonly Persist[]): Persist {
  const put = new Map<string, unknown>()
  const deleted = new Set<string>()
  for (const persist of persists) {
    for (const key of persist.delete) {
      put.delete(key)
      deleted.add(key)
    }
    for (const [key, value] of persist.put) {
      deleted.delete(key)
      put.set(key, value)
    }
  }
  return { put: [...put], delete: [...deleted] }
}
