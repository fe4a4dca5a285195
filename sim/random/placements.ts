/** Places the classes of some random scenarios on the hosts with a label, hastens their upgrades, and changes labels (SPEC M11). */
import { Generator } from '../../src/prng.ts'
import { placementFor, withPlacement } from '../../src/schedule/placement.ts'
import type { Condition, Constraint, Schedule } from '../../src/schedule/schedule.ts'
import type { Action, Fault, Scenario } from '../scenario.ts'
import { laterUpgrades } from './schedules.ts'

/** Only seeds from this number on have placements. Fresh seeds are above it, and the seeds below it keep their scenarios. */
export const FIRST_SEED_WITH_PLACEMENTS = 799_920_000

const STORES = placementFor('role=store')

/** A group may have a single host of the class, which would wait forever for another one to serve. */
function withoutMinimum(constraint: Constraint): Constraint {
  if (constraint.kind !== 'rolling') return constraint
  const { minimumAlive: _, ...rolling } = constraint
  return rolling
}

function drawTiming(random: Generator): Condition {
  const canary: Condition = { kind: 'canary', share: { count: random.between(1, 3) }, soakMs: random.below(20_000) }
  return random.pick<Condition>([canary, canary, { kind: 'after', delayMs: random.below(60_000) }])
}

export function withPlacements(scenario: Scenario): Scenario {
  const { seed, peers, actions, faults } = scenario
  const random = new Generator(seed, 83)
  if (seed < FIRST_SEED_WITH_PLACEMENTS || !random.chance(0.2)) return scenario
  const usesHosts = random.chance(0.5)
  const place = (schedule: Schedule): Schedule =>
    usesHosts ? withPlacement(schedule, STORES) : { ...schedule, when: { kind: 'all', of: [STORES, schedule.when] } }
  const later = new Set<Action>(laterUpgrades(actions))
  const toPlaced = (action: Action): Action => {
    if (action.what !== 'upgrade') return action
    if (!later.has(action)) return { ...action, schedule: place(action.schedule) }
    const { code: _, ...upgrade } = action
    const constraints = action.schedule.constraints.map(withoutMinimum)
    return { ...upgrade, schedule: place({ when: drawTiming(random), constraints }) }
  }
  const placed = actions.map(toPlaced)
  const hastened = [...later]
    .filter(() => random.chance(0.5))
    .map((one): Action => ({ atMs: one.atMs + random.below(30_000), what: 'hasten', upgrade: actions.indexOf(one) }))
  const untilMs = faults.find(({ what }) => what === 'stop')!.atMs
  const relabelled = Array.from({ length: random.below(4) }, (): Fault => {
    const labels = { role: random.pick(['store', 'web']) }
    return { atMs: random.between(1000, untilMs - 1), what: 'crash', node: random.below(peers), downMs: 500, labels }
  })
  return {
    ...scenario,
    labels: { role: { store: 0.6, web: 0.4 } },
    actions: [...placed, ...hastened],
    faults: [...faults, ...relabelled]
  }
}
