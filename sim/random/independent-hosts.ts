/** Turns some random scenarios into releases from a service file, with their default schedule and hosts that are switched off (SPEC M11). */
import { Generator } from '../../src/prng.ts'
import { independentSchedule } from '../../src/upgrade/application/independent-hosts.ts'
import type { Action, Fault, Scenario } from '../scenario.ts'
import { laterUpgrades } from './schedules.ts'

/** Only seeds from this number on have independent hosts. Fresh seeds are above it, and the seeds below it keep their scenarios. */
export const FIRST_SEED_WITH_INDEPENDENT_HOSTS = 799_620_000

export function withIndependentHosts(scenario: Scenario): Scenario {
  const { seed, peers, actions, faults } = scenario
  const random = new Generator(seed, 71)
  if (seed < FIRST_SEED_WITH_INDEPENDENT_HOSTS || !random.chance(0.2)) return scenario
  const releases = new Set<Action>(laterUpgrades(actions))
  const toRelease = (action: Action): Action => {
    if (action.what !== 'upgrade' || !releases.has(action)) return action
    const { code: _, ...upgrade } = action
    return { ...upgrade, isRelease: true, schedule: independentSchedule() }
  }
  const untilMs = faults.find(({ what }) => what === 'stop')!.atMs
  const switchedOff = Array.from({ length: random.below(peers) }, (): Fault => {
    const atMs = random.between(1000, untilMs - 1)
    return { atMs, what: 'crash', node: random.below(peers), downMs: random.between(30_000, 900_000) }
  })
  return {
    ...scenario,
    // Without a permit, nothing guarantees how many members of a group are down.
    unavailable: Number.POSITIVE_INFINITY,
    actions: actions.map(toRelease),
    faults: [...faults, ...switchedOff]
  }
}
