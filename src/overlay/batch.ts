/**
 * Group commit for the steps of a peer (SPEC D20). Events that arrive during a disk write are processed one at a time, and
 * their effects are combined into a batch with a single write. The daemon and the simulator both use batches, so a crash leaves
 * the same states in both. Either all writes of a batch are durable or none is. If they are durable, a prefix of the batch's
 * other effects may have happened. If they are not, no other effect has happened.
 */
import type { Effect, Persist } from './protocol/events.ts'

/** An externally visible effect. It must wait until the peer's decisions are durable. */
export type Action = Exclude<Effect, { type: 'persist' }>

export interface Batch {
  /** The write that must be durable before the first action, or undefined if no step persists anything. */
  readonly persist: Persist | undefined
  readonly actions: readonly Action[]
}

export const isAction = (effect: Effect): effect is Action => effect.type !== 'persist'

/** @param effects the effects of consecutive steps, in order */
export function batchOf(effects: readonly Effect[]): Batch {
  const persists = effects.filter((effect) => effect.type === 'persist')
  return { persist: persists.length > 1 ? merged(persists) : persists[0], actions: effects.filter(isAction) }
}

/** Merges writes so that the last write or deletion of each key wins. */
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
