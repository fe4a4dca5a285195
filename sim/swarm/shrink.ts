/**
 * Shrinks a failing scenario for as long as it still violates the same rule. It applies delta debugging to the
 * groups, faults and actions, and then tries a list of simplifications. Each attempt is a full run, so the number of attempts
 * is limited.
 */
import { combinedCondition, conditionsOf } from '../../src/schedule/schedule.ts'
import { calmHost, calmNetwork } from '../environment.ts'
import { isRemovable, withActions, withoutGroup } from '../random/parts.ts'
import { type Action, type Scenario, schedulesOf } from '../scenario.ts'
import type { ApplicationEpisode } from './application-episode.ts'
import type { Episode } from './episode.ts'

export interface Shrunk {
  scenario: Scenario
  /** The number of scenarios that were run. */
  runs: number
}

/** @param breaks returns whether a scenario violates the rule; it is called at most `runs` times */
export function shrink(failing: Scenario, breaks: (candidate: Scenario) => boolean, runs: number): Shrunk {
  let best = failing
  let asked = 0
  const takes = (candidate: Scenario): boolean => {
    if (asked >= runs) return false
    asked += 1
    if (!breaks(candidate)) return false
    best = candidate
    return true
  }
  const dropFaults: Drop = (isInRange) => {
    const faults = best.faults.filter((fault, index) => !isInRange(index) || !isRemovable(fault))
    return faults.length < best.faults.length && takes({ ...best, faults })
  }
  const dropActions: Drop = (isInRange) => {
    const kept = best.actions.filter((_, index) => !isInRange(index))
    const candidate = withActions(best, kept)
    return candidate.actions.length < best.actions.length && takes(candidate)
  }
  for (let before = ''; before !== JSON.stringify(best) && asked < runs; ) {
    before = JSON.stringify(best)
    dropGroups(() => best, takes)
    dropRanges(0, () => best.faults.length, dropFaults)
    // The first action installs version 1, so it is always kept.
    dropRanges(1, () => best.actions.length, dropActions)
    for (const simpler of SIMPLER) {
      const candidate = simpler(best)
      if (JSON.stringify(candidate) !== JSON.stringify(best)) takes(candidate)
    }
  }
  return { scenario: best, runs: asked }
}

/** Removes steps and quirks from an episode. @param breaks returns whether an episode still fails in the same way */
export function shrinkEpisode(failing: Episode, breaks: (candidate: Episode) => boolean, runs: number): Episode {
  let best = failing
  let left = runs
  const takes = (candidate: Episode): boolean => {
    if (JSON.stringify(candidate) === JSON.stringify(best) || left-- <= 0 || !breaks(candidate)) return false
    best = candidate
    return true
  }
  for (let before: Episode | undefined; before !== best; ) {
    before = best
    dropRanges(
      0,
      () => best.steps.length,
      (isInRange) => takes({ ...best, steps: best.steps.filter((_, index) => !isInRange(index)) })
    )
    takes({ ...best, first: {} })
    const { side: _, ...alone } = best
    takes(alone)
    if (best.service === 'unit') takes({ ...best, service: 'server' })
    for (const plain of [{ readiness: 'self' }, { needsBootstrap: false }, { drainMs: null }, { replayMs: 0 }] as const)
      takes({ ...best, quirks: { ...best.quirks, ...plain } })
    for (const hook of best.quirks.hooks.filter((one) => one !== 'ready'))
      takes({ ...best, quirks: { ...best.quirks, hooks: best.quirks.hooks.filter((one) => one !== hook) } })
    for (const [index, step] of best.steps.entries())
      if (step.what === 'deploy') takes({ ...best, steps: best.steps.with(index, { ...step, code: {} }) })
  }
  return best
}

/** Removes steps, hosts, faults and migrations from the episode of an application. */
export async function shrinkApplicationEpisode(
  failing: ApplicationEpisode,
  breaks: (candidate: ApplicationEpisode) => Promise<boolean>,
  runs: number
): Promise<ApplicationEpisode> {
  let best = failing
  let left = runs
  const attempt = async (change: Partial<ApplicationEpisode>): Promise<void> => {
    const candidate = { ...best, ...change }
    if (JSON.stringify(candidate) === JSON.stringify(best) || left-- <= 0) return
    if (await breaks(candidate)) best = candidate
  }
  for (let before: ApplicationEpisode | undefined; before !== best; ) {
    before = best
    for (const size of [4, 1])
      for (let from = best.steps.length - size; from >= 0; from -= size)
        await attempt({ steps: best.steps.toSpliced(from, size) })
    await attempt({ hosts: Math.max(1, best.hosts - 1) })
    for (const index of best.steps.keys())
      for (const key of ['fault', 'migrateOnce', 'hasDatabase', 'sideAtMs'])
        await attempt({ steps: best.steps.with(index, { ...best.steps[index]!, [key]: undefined }) })
  }
  return best
}

/** Tries to remove the items in a range of indexes from the best scenario, and returns whether they were removed. */
type Drop = (isInRange: (index: number) => boolean) => boolean

/**
 * Tries to remove halves of a list, then quarters, and so on down to single items.
 * @param first the index of the first item that may be removed
 * @param length returns the current length of the list, which shrinks with every successful attempt
 */
function dropRanges(first: number, length: () => number, drop: Drop): void {
  for (let size = Math.ceil(length() / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let from = first; from < length(); ) if (!drop((index) => index >= from && index < from + size)) from += size
  }
}

function dropGroups(best: () => Scenario, takes: (candidate: Scenario) => boolean): void {
  const count = ({ peers, groupSize }: Scenario) => Math.ceil(peers / Math.max(1, groupSize))
  for (let group = count(best()) - 1; group >= 0; group--) {
    const candidate = withoutGroup(best(), group)
    if (candidate !== undefined) takes(candidate)
  }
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
