/** Makes the releases of some random scenarios refer to the bundles of earlier versions (SPEC M11, U36). */
import { Generator } from '../../src/prng.ts'
import type { Action, Scenario } from '../scenario.ts'

/** Only seeds from this number on share code. Fresh seeds are above it, and the seeds below it keep their scenarios. */
export const FIRST_SEED_WITH_SHARED_CODE = 799_674_000

const isRelease = (action: Action): boolean => action.what === 'upgrade' && action.isRelease === true

export function withSharingReleases(scenario: Scenario): Scenario {
  const { seed, actions } = scenario
  const random = new Generator(seed, 73)
  if (seed < FIRST_SEED_WITH_SHARED_CODE || !actions.some(isRelease) || !random.chance(0.7)) return scenario
  const toSharing = (action: Action): Action =>
    action.what === 'upgrade' && isRelease(action)
      ? { ...action, sharesCode: random.pick(['previous', 'same', 'same'] as const) }
      : action
  return { ...scenario, actions: actions.map(toSharing) }
}
