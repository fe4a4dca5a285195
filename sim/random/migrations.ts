/** Gives the upgrades of some random scenarios a `migrateOnce`, and aims crashes, restarts, partitions and restores at its hosts (SPEC M11). */
import { Generator } from '../../src/prng.ts'
import type { Action, Fault, MigrationPlan, Scenario } from '../scenario.ts'

/** Only seeds from this number on have `migrateOnce`. Fresh seeds are above it, and the seeds below it keep their scenarios. */
export const FIRST_SEED_WITH_MIGRATIONS = 799_638_000

export function withMigrations(scenario: Scenario): Scenario {
  const { seed, peers, actions, faults } = scenario
  const random = new Generator(seed, 72)
  const hasReleases = actions.some((one) => one.what === 'upgrade' && one.isRelease === true)
  if (seed < FIRST_SEED_WITH_MIGRATIONS || !random.chance(hasReleases ? 0.6 : 0.1)) return scenario
  const untilMs = faults.find(({ what }) => what === 'stop')!.atMs
  // A generator of its own keeps the rest of each scenario as it is.
  const retrying = new Generator(seed, 172)
  const aimed: Fault[] = []
  let node = random.below(peers)
  const toMigrating = (action: Action): Action => {
    if (action.what !== 'upgrade' || !random.chance(0.9)) return action
    if (random.chance(0.5)) node = random.below(peers)
    const ending = random.pick<MigrationPlan['ending']>([
      'succeeds',
      'succeeds',
      'succeeds',
      'succeeds',
      'fails',
      'hangs'
    ])
    aimed.push(...drawMishap(random, node, peers, action.atMs).filter(({ atMs }) => atMs < untilMs))
    const retries = Array.from({ length: retrying.below(4) }, () => retrying.pick(['failed', 'interrupted'] as const))
    const plan: MigrationPlan = { durationMs: random.pick([50, 3000, 30_000]), ending, retries, node }
    if (action.rival !== true) return { ...action, migrateOnce: plan }
    // The two releases can both begin only if their hosts do not hear of each other.
    const cutMs = action.atMs - 1
    if (cutMs < untilMs && random.chance(0.7)) aimed.push(...isolate(node, peers, cutMs, random.pick([5000, 60_000])))
    return { ...action, migrateOnce: { ...plan, rivalNode: random.below(peers) } }
  }
  return { ...scenario, actions: actions.map(toMigrating), faults: [...faults, ...aimed] }
}

const isolate = (node: number, peers: number, atMs: number, forMs: number): Fault[] => [
  { atMs, what: 'partition', cells: Array.from({ length: peers }, (_, one) => Number(one === node)) },
  { atMs: atMs + forMs, what: 'heal' }
]

/** Half of the clean restarts are followed by the return to a backup from while the peer was down. */
function drawRestart(random: Generator, node: number, atMs: number): Fault[] {
  const restart: Fault = { atMs, what: 'crash', node, downMs: 2000, isClean: true }
  if (random.chance(0.5)) return [restart]
  const restore: Fault = { atMs: atMs + random.between(2500, 30_000), what: 'restore', node, downMs: 5 }
  return [restart, { atMs: atMs + 1000, what: 'copy', node }, restore]
}

/** Draws what happens to the host of a run around the time of its release. */
function drawMishap(random: Generator, node: number, peers: number, releasedMs: number): Fault[] {
  const atMs = releasedMs + random.below(random.pick([2000, 30_000]))
  const downMs = random.pick([5, 5000, 60_000])
  switch (random.pick(['none', 'none', 'crash', 'restart', 'partition', 'restore'] as const)) {
    case 'none':
      return []
    case 'crash':
      return [{ atMs, what: 'crash', node, downMs }]
    case 'restart':
      return drawRestart(random, node, atMs)
    case 'partition':
      return isolate(node, peers, atMs, downMs)
    case 'restore':
      return [
        { atMs: random.between(Math.max(1000, releasedMs - 5000), atMs), what: 'copy', node },
        { atMs: atMs + 1, what: 'restore', node, downMs }
      ]
  }
}
