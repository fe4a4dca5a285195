/**
 * Decides how a host protects its data from a version (SPEC L55). The host's place in the roll-out, its sandbox and the command that has
 * packed the version are deliberately not among the inputs that can turn the comparison off.
 */
import type { RehearsalWish } from './peer-rehearsal.ts'

export interface ProtectionFacts {
  /** Whether the host runs an earlier version, and so may have data. */
  readonly isUpgrade: boolean
  readonly isServer: boolean
  readonly isRollback: boolean
  /** It is null if the author has written `rehearse: none`. */
  readonly wish: RehearsalWish | null
  readonly isHastened: boolean
  /** Whether an operator has ordered the hosts not to compare their data. */
  readonly isWaived: boolean
}

export interface Protection {
  /** What the host tests on a copy while the old version serves. `usual` depends on its place in the roll-out (L23). */
  readonly rehearsal: 'usual' | 'form' | 'none'
  /** Whether the host compares its real data after the migration and the first start, and before the commit. */
  readonly comparesData: boolean
}

export function chooseProtection(facts: ProtectionFacts): Protection {
  const { isUpgrade, isServer, isRollback, wish, isHastened, isWaived } = facts
  const hasOwnRules = !isUpgrade || isServer || isRollback
  if (hasOwnRules || wish === null || isWaived) return { rehearsal: 'none', comparesData: false }
  if (wish.peers !== undefined && !isHastened) return { rehearsal: 'usual', comparesData: true }
  // The comparison leaves converted entries to the test of their form, so that test is as little a mere wait as the comparison.
  return { rehearsal: wish.hasForm ? 'form' : 'none', comparesData: true }
}
