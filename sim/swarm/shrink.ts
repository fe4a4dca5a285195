/** The simplifications with which `shrinker.ts` shrinks a failing scenario or episode of the simulator. */
import { combinedCondition, conditionsOf } from '../../src/schedule/schedule.ts'
import { calmHost, calmNetwork } from '../environment.ts'
import { isRemovable, withActions, withoutGroup } from '../random/parts.ts'
import { type Action, type Scenario, schedulesOf } from '../scenario.ts'
import type { ApplicationEpisode } from './application-episode.ts'
import type { Episode } from './episode.ts'
import type { Simplify } from './shrinker.ts'

/** Removes groups, faults and actions from a scenario, and resets its other parts. */
export const simplifyScenario: Simplify<Scenario> = async (shrinker) => {
  const { peers, groupSize } = shrinker.best
  for (let group = Math.ceil(peers / Math.max(1, groupSize)) - 1; group >= 0; group--)
    await shrinker.attempt(withoutGroup(shrinker.best, group) ?? {})
  await shrinker.dropRanges(
    ({ faults }) => faults,
    ({ faults }, from, size) => ({
      faults: faults.filter((fault, index) => index < from || index >= from + size || !isRemovable(fault))
    })
  )
  // The first action installs version 1, so it is always kept.
  await shrinker.dropRanges(({ actions }) => actions, withoutActions, 1)
  for (const simpler of SIMPLER) await shrinker.attempt(simpler(shrinker.best))
}

function withoutActions(scenario: Scenario, from: number, size: number): Scenario {
  const candidate = withActions(scenario, scenario.actions.toSpliced(from, size))
  return candidate.actions.length < scenario.actions.length ? candidate : scenario
}

/** Removes steps and quirks from an episode. */
export const simplifyEpisode: Simplify<Episode> = async (shrinker) => {
  const attemptQuirks = (change: Partial<Episode['quirks']>) =>
    shrinker.attempt({ quirks: { ...shrinker.best.quirks, ...change } })
  await shrinker.dropRanges(
    ({ steps }) => steps,
    ({ steps }, from, size) => ({ steps: steps.toSpliced(from, size) })
  )
  await shrinker.attempt({ first: {} })
  await shrinker.attempt({ side: undefined })
  if (shrinker.best.service === 'unit') await shrinker.attempt({ service: 'server' })
  for (const plain of [{ readiness: 'self' }, { needsBootstrap: false }, { drainMs: null }, { replayMs: 0 }] as const)
    await attemptQuirks(plain)
  for (const hook of shrinker.best.quirks.hooks.filter((one) => one !== 'ready'))
    await attemptQuirks({ hooks: shrinker.best.quirks.hooks.filter((one) => one !== hook) })
  for (const [index, step] of shrinker.best.steps.entries())
    if (step.what === 'deploy')
      await shrinker.attempt({ steps: shrinker.best.steps.with(index, { ...step, code: {} }) })
}

/** Removes steps, hosts, faults and migrations from the episode of an application. */
export const simplifyApplicationEpisode: Simplify<ApplicationEpisode> = async (shrinker) => {
  const steps = () => shrinker.best.steps
  for (const size of [4, 1])
    for (let from = steps().length - size; from >= 0; from -= size)
      await shrinker.attempt({ steps: steps().toSpliced(from, size) })
  await shrinker.attempt({ hosts: Math.max(1, shrinker.best.hosts - 1) })
  for (const index of steps().keys())
    for (const key of ['fault', 'migrateOnce', 'hasDatabase', 'sideAtMs'])
      await shrinker.attempt({ steps: steps().with(index, { ...steps()[index]!, [key]: undefined }) })
}

const namesClass = (action: Action): boolean =>
  action.what === 'upgrade' &&
  [...schedulesOf(action).map(combinedCondition), ...(action.simulate === undefined ? [] : [action.simulate])]
    .flatMap((condition) => [...conditionsOf(condition)])
    .some(({ kind }) => kind === 'byClass' || kind === 'afterClass')

/** Each function resets one part of a scenario to its simplest value. */
const SIMPLER: readonly ((from: Scenario) => Scenario)[] = [
  (from) => ({ ...from, network: { ...calmNetwork, delayMs: from.network.delayMs } }),
  (from) => ({ ...from, network: { ...from.network, loss: 0, raw: false, duplication: 0 } }),
  (from) => ({ ...from, network: { ...from.network, delayMs: calmNetwork.delayMs } }),
  (from) => ({ ...from, host: { ...from.host, failures: {} } }),
  (from) => ({ ...from, host: { ...from.host, durationsMs: calmHost.durationsMs } }),
  (from) => ({ ...from, disk: { syncMs: [0.5, 3], storeMs: [2, 10] } }),
  (from) => ({ ...from, lateShare: 0 }),
  (from) => ({ ...from, limits: {} }),
  // Peers reject a schedule that names an unknown class. The run would then fail to converge for a different reason.
  (from) => (from.actions.some(namesClass) ? from : { ...from, lineages: from.lineages.slice(0, 1) }),
  (from) => ({ ...from, writesPerSecond: 0 }),
  (from) => ({ ...from, calls: { ...from.calls, perSecond: 0 } }),
  (from) => ({
    ...from,
    actions: from.actions.map((one) => (one.what === 'upgrade' ? { ...one, pieces: 1 } : one))
  })
]
