/** Adds restarts, maintenance, reboots and backups to a random scenario (SPEC M11), most of them while an upgrade rolls out. */
import { Generator } from '../../src/prng.ts'
import { type Fault, isUpgrade, type Scenario } from '../scenario.ts'

/** Only seeds from this number on have turns. Fresh seeds are above it, and the seeds below it keep their scenarios. */
export const FIRST_SEED_WITH_TURNS = 799_330_000

export function withTurns(scenario: Scenario): Scenario {
  const { seed, peers, groupSize, actions, faults } = scenario
  const random = new Generator(seed, 63)
  if (seed < FIRST_SEED_WITH_TURNS || random.chance(0.3)) return scenario
  const untilMs = faults.find(({ what }) => what === 'stop')!.atMs
  const turns: Fault[] = []
  for (let bursts = random.between(1, 6); bursts > 0; bursts--) {
    const startMs = random.chance(0.6) ? random.pick(actions.filter(isUpgrade)).atMs : random.below(untilMs)
    // Peers with neighbouring numbers are in the same group, so the commands of a burst compete for one permit.
    const first = random.below(peers)
    const spreadMs = random.pick([1, 2000, 30_000])
    for (let left = random.between(1, 2 * Math.max(1, groupSize)); left > 0; left--) {
      const atMs = Math.min(untilMs - 1, startMs + random.below(spreadMs))
      turns.push(drawTurn(random, atMs, (first + random.below(Math.max(1, groupSize))) % peers))
    }
  }
  return { ...scenario, faults: [...faults, ...turns] }
}

function drawTurn(random: Generator, atMs: number, node: number): Fault {
  if (random.chance(0.4)) {
    const isReload = random.chance(0.2)
    const unlessLeader = random.chance(0.4)
    const onlyIfDown = random.chance(0.15)
    return { atMs, what: 'restart', node, lineage: random.below(3), isReload, unlessLeader, onlyIfDown }
  }
  const purpose = random.pick(['maintenance', 'reboot', 'reboot', 'backup'] as const)
  const workMs = random.pick([0, 2000, 40_000])
  const downMs = random.pick([500, 15_000, 60_000])
  return { atMs, what: 'maintain', node, purpose, workMs, downMs }
}
