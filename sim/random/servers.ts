/**
 * Generates random scenarios with servers (SPEC M11). It takes the ordinary scenario for a seed, with all its faults and
 * statements, and turns the classes into servers. The scenarios without servers are therefore unaffected.
 */

import { Generator } from '../../src/prng.ts'
import { calmHost, calmNetwork, type Range, type ServerOptions } from '../environment.ts'
import { type Action, isUpgrade, type Scenario, type ServerVersion, type UpgradeAction } from '../scenario.ts'
import { withActions } from './parts.ts'
import { drawGroupScenario, type RandomScenario } from './scenario.ts'

/**
 * Only seeds from this number on have minimum ready times, late crashes and `afterAbort`. Fresh seeds are above it. The seeds below
 * it keep their scenarios, because some of them are regression tests.
 */
export const FIRST_SEED_WITH_MIN_READY = 799_300_000

/** @param peers the fleet size, which is rounded to whole groups @default random */
export function drawServerScenario(seed: number, peers?: number): RandomScenario {
  const random = new Generator(seed, 61)
  const { scenario: drawn, summary } = drawGroupScenario(seed, peers)
  const untilMs = drawn.faults.find(({ what }) => what === 'stop')!.atMs
  const isCalm = random.chance(0.15)
  const base = isCalm ? withoutFaults(drawn) : drawn
  const actions = [...base.actions]
  if (!actions.some((one) => isUpgrade(one) && one.replaces !== undefined) && random.chance(0.7))
    addReplacement(random, actions, actions.findLastIndex(isUpgrade))
  const repair = actions.findLast((one) => isUpgrade(one) && one.replaces !== undefined) as UpgradeAction | undefined
  // If the rollback is refused or is itself bad, the operator rolls forward with another upgrade.
  if (repair !== undefined && random.chance(0.4))
    addReplacement(random, actions, random.pick([repair.replaces!, actions.indexOf(repair)]))
  makeServers(random, actions)
  if (seed >= FIRST_SEED_WITH_MIN_READY) addMinReady(random, actions)
  addStatements(random, actions, untilMs)
  const powerCuts = isCalm ? 0 : random.pick([0, 0, 0.01, 0.05])
  return {
    summary: `servers, ${isCalm ? `${base.peers} peers without faults` : summary}`,
    scenario: {
      ...base,
      actions,
      servers: drawOptions(random, isCalm),
      calls: { ...base.calls, perSecond: 0 },
      writesPerSecond: 1,
      ...(powerCuts === 0 ? {} : { powerCuts })
    }
  }
}

/** Removes all faults from a scenario. The rule that the leader upgrades last is checked only in fault-free runs (M80). */
function withoutFaults(scenario: Scenario): Scenario {
  const isPlain = (one: Action): boolean =>
    (isUpgrade(one) && one.rival !== true) || (one.what === 'roster' && one.members === undefined)
  const actions = scenario.actions.map((one) =>
    isUpgrade(one) ? { ...one, schedule: { ...one.schedule, when: { kind: 'immediately' as const } } } : one
  )
  return {
    ...withActions({ ...scenario, actions }, actions.filter(isPlain)),
    faults: scenario.faults.filter(({ what }) => what === 'stop'),
    network: calmNetwork,
    host: calmHost,
    lateShare: 0
  }
}

/** Appends an upgrade that replaces the upgrade with this index and all later upgrades. */
function addReplacement(random: Generator, actions: Action[], replaces: number): void {
  const upgrades = actions.filter(isUpgrade)
  if (upgrades.length < 2) return
  const atMs = Math.max(...upgrades.map((one) => one.atMs)) + random.between(1000, random.pick([10_000, 90_000]))
  const schedule = { ...upgrades.at(-1)!.schedule, when: { kind: 'immediately' as const } }
  actions.push({ atMs, what: 'upgrade', pieces: 1, future: false, past: false, schedule, replaces })
}

function makeServers(random: Generator, actions: Action[]): void {
  const replaced = new Set(actions.flatMap((one) => (isUpgrade(one) ? (one.replaces ?? []) : [])))
  const hooks = { leader: random.chance(0.8), beforeStop: random.chance(0.6) }
  for (const [index, action] of actions.entries()) {
    // Some clusters begin as ordinary programs.
    if (!isUpgrade(action) || (index === 0 && random.chance(0.1))) continue
    const server: ServerVersion = { ...hooks, finish: index > 0 && random.chance(0.4), migrates: random.chance(0.3) }
    const undo = random.pick([undefined, undefined, 'while-mixed', 'while-mixed', 'never'] as const)
    if (undo !== undefined) server.undo = undo
    if (action.replaces !== undefined) server.downgrades = random.chance(0.6)
    const { broken, rival, simulate: _, ...rest } = action
    const isFaulty = replaced.has(index) && random.chance(0.5)
    if (isFaulty) server.fault = random.pick(['unready', 'exits', 'quorum', 'quorum'] as const)
    // A repair must not wait for a canary, because no canary becomes ready in a cluster without a quorum.
    const when = action.replaces === undefined ? action.schedule.when : { kind: 'immediately' as const }
    actions[index] = {
      ...rest,
      ...(broken === undefined || isFaulty ? {} : { broken }),
      ...(rival === true && random.chance(0.2) ? { rival } : {}),
      schedule: { ...action.schedule, when },
      future: false,
      past: false,
      server
    }
  }
}

/** Gives most versions a minimum ready time, and lets some of the replaced versions crash after they have been ready. */
function addMinReady(random: Generator, actions: Action[]): void {
  const upgrades = actions.filter(isUpgrade)
  const replaced = new Set(upgrades.flatMap((one) => one.replaces ?? []))
  const afterAbort = random.chance(0.6)
  for (const [index, action] of actions.entries()) {
    if (!isUpgrade(action) || action.server === undefined) continue
    const { server } = action
    if (afterAbort && server.beforeStop === true) server.afterAbort = true
    const firstMs = random.pick([0, 5000, 60_000, 60_000])
    const othersMs = random.pick([0, 1000, 10_000, 10_000])
    if (random.chance(0.85)) server.minReady = { firstMs, othersMs }
    if (!replaced.has(index) || action.broken !== undefined || !random.chance(0.4)) continue
    server.fault = 'crashes'
    server.crashesAfterMs = random.pick<Range>([
      [100, 3000],
      [5000, 55_000],
      [30_000, 120_000]
    ])
  }
}

/** Finishes each version at a random time, and retries it after the faults stop, so that a random failure cannot mask a deadlock. */
function addStatements(random: Generator, actions: Action[], untilMs: number): void {
  for (const [upgrade, action] of [...actions.entries()]) {
    if (!isUpgrade(action)) continue
    if (action.server?.finish === true)
      actions.push({ atMs: action.atMs + random.below(60_000), what: 'finish', upgrade })
    if (action.atMs < untilMs + 120_000)
      actions.push({ atMs: untilMs + 120_000, what: 'retry', upgrade, peer: null, discardFuture: false })
  }
}

function drawOptions(random: Generator, isCalm: boolean): ServerOptions {
  const catchUpMs = random.pick<Range>([
    [10, 200],
    [500, 5000],
    [2000, 30_000]
  ])
  if (isCalm) return { catchUpMs }
  const notYet = random.pick([0, 0, 0.1, 0.4])
  // Two numbers are skipped, so that the seeds of regression tests keep their scenarios.
  random.bits()
  random.bits()
  return {
    catchUpMs,
    notYet,
    ...(random.chance(0.6) ? { leaderMovesMs: random.pick([500, 5000, 30_000]) } : {})
  }
}
