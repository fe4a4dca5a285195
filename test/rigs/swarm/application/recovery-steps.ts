/** Adds recoveries to a drawn episode. They have a generator of their own, so that the other steps of a seed stay as they are. */
import {
  type ApplicationEpisode,
  type ApplicationStep,
  drawApplicationEpisode,
  type RecoveryAmbush
} from '../../../../sim/swarm/application-episode.ts'
import { Generator } from '../../../../src/prng.ts'

export const RECOVERY_STEPS = ['copy', 'warm', 'drain', 'transform', 'prove', 'serve'] as const
const RELEASE: ApplicationStep = { what: 'deploy', schedule: 'immediate', thenMs: 20_000 }

function drawRecovery(random: Generator, host: number, thenMs: number): ApplicationStep {
  const ambush: RecoveryAmbush = {
    kills: random.pick(['peer', 'process'] as const),
    step: random.pick(RECOVERY_STEPS),
    side: random.pick(['begins', 'ends'] as const)
  }
  return { what: 'recover', host, back: random.below(5), thenMs, ...(random.chance(0.6) && { ambush }) }
}

/** A recovery follows the deed at some time during its wait, or comes just before the next deed, which then interrupts it. */
function interrupt(random: Generator, step: ApplicationStep, hosts: number): ApplicationStep[] {
  const host = random.below(hosts)
  if (step.until !== undefined || random.chance(0.5)) return [step, drawRecovery(random, host, random.below(600))]
  const afterMs = Math.min(step.thenMs, random.below(random.pick([1000, 10_000, 90_000])))
  return [{ ...step, thenMs: afterMs }, drawRecovery(random, host, step.thenMs - afterMs)]
}

/** One host gets enough earlier states to reach the limit, and then returns to a disk from before its last recovery. */
function drawRepairs(random: Generator, hosts: number): ApplicationStep[] {
  const host = random.below(hosts)
  const repair = (): ApplicationStep => drawRecovery(random, host, random.pick([0, 300, 8000, 8000]))
  return [
    { what: 'all-on', thenMs: 20_000 },
    ...[RELEASE, repair(), repair(), RELEASE, repair(), repair(), repair()],
    { what: 'back-up', thenMs: 0 },
    { what: 'off', host, isClean: true, thenMs: 1000 },
    { what: 'on', host, thenMs: 10_000 },
    repair(),
    { what: 'restore', host, thenMs: 20_000 }
  ]
}

export function drawEpisodeWithRecoveries(seed: number): ApplicationEpisode {
  const episode = drawApplicationEpisode(seed)
  const { hosts } = episode
  // A history for law 11 leaves nothing to chance.
  if (episode.steps.some(({ sideAtMs }) => sideAtMs !== undefined)) return episode
  const random = new Generator(seed, 94)
  const share = random.pick([0, 0.1, 0.4])
  const steps = episode.steps.flatMap((step) => (random.chance(share) ? interrupt(random, step, hosts) : step))
  return { ...episode, steps: seed % 4 === 3 ? [...steps, ...drawRepairs(random, hosts)] : steps }
}
