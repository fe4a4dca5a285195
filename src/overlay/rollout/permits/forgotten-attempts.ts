/**
 * Lets a peer learn of the permit attempts that its disk has no record of (SPEC P15).
 *
 * A peer that is restored from a backup takes its attempt numbers from the clock. If the clock was ahead earlier, those numbers
 * are too low. The members then refuse its requests as already released (P4), and a grant to a forgotten attempt is never
 * released (P3). Either would stop the group's upgrades permanently.
 */
import type { View } from '../../gossip/view.ts'
import { MAX_RELEASED_ATTEMPTS } from '../../protocol/annex.ts'
import type { PermitState } from './permits.ts'

/** Larger numbers are ignored, so that a faulty member cannot make this peer count beyond the safe integers. */
const MAX_ATTEMPT = 2 ** 52

/** Returns the releases that this peer knows of and that their own holders have forgotten, or undefined if there are none. */
export function listForgottenReleases(
  { released }: PermitState,
  view: View,
  members: readonly string[]
): Record<string, number> | undefined {
  const forgotten = members.filter((peer) => {
    const permit = view.get(peer)?.permit
    return permit != null && permit.released < (released[peer] ?? 0)
  })
  if (forgotten.length === 0) return undefined
  return Object.fromEntries(forgotten.slice(0, MAX_RELEASED_ATTEMPTS).map((peer) => [peer, released[peer]!]))
}

/** Returns the highest attempt of `self` that the members show as released or abandoned, or 0 if there is none. */
export function findEndedAttempt(state: PermitState, view: View, members: readonly string[], self: string): number {
  let ended = 0
  for (const peer of members) {
    const released = view.annexes.get(peer)?.annex.releasedAttempts?.[self] ?? 0
    // An attempt above this peer's counter belongs to an earlier process, so nobody else can release it.
    const orphaned = view.get(peer)?.permit?.grants.find((one) => one.holder === self && one.attempt > state.attempt)
    const attempt = Math.max(released, orphaned?.attempt ?? 0)
    if (attempt <= MAX_ATTEMPT) ended = Math.max(ended, attempt)
  }
  return ended
}
