/**
 * Generates a random scenario from a seed, including the fleet size, upgrades, statements and faults (SPEC M11). In the first
 * phase, anything may happen at any time, and the safety rules must hold. Then the faults stop, and the fleet must converge.
 */

import { Generator } from '../../src/prng.ts'
import type { Condition, Constraint } from '../../src/schedule/schedule.ts'
import { calmHost, calmNetwork } from '../environment.ts'
import { indexAt, sum } from '../numbers.ts'
import {
  type Action,
  type CallOptions,
  type Fault,
  immediateSchedule,
  rollingSchedule,
  type Scenario,
  scenario
} from '../scenario.ts'
import { addCode, withOwnTurns } from './custom-functions.ts'
import { drawHostility, drawStatements, drawTickets } from './events.ts'
import { withIndependentHosts } from './independent-hosts.ts'
import { withMigrations } from './migrations.ts'
import { withPlacements } from './placements.ts'
import { addPeerConditions, laterUpgrades, REGIONS } from './schedules.ts'
import { withSharingReleases } from './shared-code.ts'
import { withTurns } from './turns.ts'

/** Derives a new seed from the current time in seconds. The seed is short enough to retype. */
export const freshSeed = (nowMs: number): number => 1_000_000 + (Math.floor(nowMs / 1000) % 1_000_000_000)

export interface RandomScenario {
  scenario: Scenario
  /** A one-line description for reports. */
  summary: string
}

/** Returns a group size that divides the fleet evenly, if possible. A single leftover peer would wait forever for other group members. */
const fitting = (drawn: number, peers = 0): number =>
  [drawn, 3, 4, 5].find((size) => peers % size === 0 && peers >= size) ?? drawn

/** @param peers the fleet size, which is rounded to whole groups @default random */
export function drawScenario(seed: number, peers?: number): RandomScenario {
  const drawn = drawGroupScenario(seed, peers)
  const independent = withIndependentHosts(drawn.scenario)
  const migrating = withMigrations(independent)
  const sharing = withSharingReleases(migrating)
  const turning = sharing === drawn.scenario ? withOwnTurns(sharing) : sharing
  const scenario = turning === drawn.scenario ? withPlacements(turning) : turning
  const features = [
    ...(independent === drawn.scenario ? [] : ['independent hosts']),
    ...(migrating === independent ? [] : ['migrateOnce']),
    ...(sharing === migrating ? [] : ['shared code']),
    ...(turning === sharing ? [] : ['own turns']),
    ...(scenario === turning ? [] : ['placements'])
  ]
  return { scenario, summary: [drawn.summary, ...features].join(', ') }
}

/** Draws a scenario in which every upgrade needs a permit. */
export function drawGroupScenario(seed: number, peers?: number): RandomScenario {
  const drawn = drawWithoutTurns(seed, peers)
  declareStateless(new Generator(seed, 45), drawn.scenario.actions)
  return { ...drawn, scenario: withTurns(drawn.scenario) }
}

function drawWithoutTurns(seed: number, peers?: number): RandomScenario {
  const random = new Generator(seed, 5)
  const groupSize = fitting(random.pick([3, 3, 3, 4, 5]), peers)
  const groups = peers === undefined ? random.between(1, 4) : Math.max(1, Math.floor(peers / groupSize))
  const count = groups * groupSize
  const unavailable = groupSize > 3 && random.chance(0.3) ? 2 : 1
  const untilMs = random.between(60, 180) * 1000
  const actions = drawActions(random, groups, groupSize, unavailable, untilMs)
  addCanaries(new Generator(seed, 6), actions)
  addConstraints(new Generator(seed, 8), actions)
  // Each of these steps has its own random stream, so that adding a step does not invalidate seeds that reproduce known bugs.
  const keepMs = dropPastSos(new Generator(seed, 7), actions)
  startFutures(new Generator(seed, 21), actions)
  addCode(new Generator(seed, 22), actions)
  const weights = drawWeights(random)
  const faults = drawEvents(random, weights, count, untilMs)
  addDisturbances(seed, faults, count, untilMs)
  const plan = { seed, groups, groupSize, untilMs, actions, faults }
  drawStatements(plan)
  drawHostility(plan)
  const isPrivate = drawTickets(plan)
  const raw = random.chance(0.2)
  const network = {
    ...calmNetwork,
    delayMs: random.pick([1, 5, 20, 100]),
    jitterMs: random.pick([0, 3, 50]),
    loss: random.pick([0, 0, 0.001, 0.01, raw ? 0.1 : 0.03]),
    raw,
    duplication: raw ? random.pick([0, 0.05, 0.3]) : 0,
    detectionMaxMs: random.pick([300, 5000, 30_000])
  }
  const rate = random.pick([0, 0, 0.03, 0.15])
  const failures = { start: rate, warm: rate / 3, transform: rate / 3, prove: rate / 3, serve: rate, simulate: rate }
  const lineages = random.chance(0.2) ? ['Thing', 'Other'] : ['Thing']
  addPeerConditions(seed, actions, lineages, untilMs)
  return {
    summary: `${count} peers in groups of ${groupSize}, k ${unavailable}, ${faults.length} faults until ${untilMs} ms${raw ? ', raw' : ''}`,
    scenario: scenario({
      seed,
      peers: count,
      private: isPrivate,
      groupSize,
      unavailable,
      lineages,
      regions: REGIONS,
      limits: {
        keepMs,
        strangers: new Generator(seed, 8).pick([4, 256]),
        passive: new Generator(seed, 38).pick([6, 32]),
        ...(random.chance(0.3) ? { view: random.pick([8, 12, 20]), degree: 4, degreeMax: 6 } : {})
      },
      lateShare: random.pick([0, 0, 0.2]),
      lateMs: untilMs / 2,
      network,
      host: {
        ...calmHost,
        failures,
        durationsMs: {
          ...calmHost.durationsMs,
          transform: random.pick([
            [10, 200],
            [1000, 20_000]
          ])
        }
      },
      disk: {
        syncMs: random.pick([
          [0.5, 3],
          [0.5, 3],
          [5, 500]
        ]),
        storeMs: [2, 50]
      },
      actions,
      faults: [...faults, { atMs: untilMs, what: 'stop' }],
      calls: drawCalls(new Generator(seed, 37)),
      // A peer with a small view receives records every half hour. It may need several records in sequence, and each can take
      // up to an hour to arrive.
      durationMs: untilMs + 4 * 3_600_000
    })
  }
}

function drawCalls(random: Generator): CallOptions {
  return {
    perSecond: random.pick([0, 1, 4]),
    deadlineMs: 5000,
    from: random.pick(['fleet', 'fleet', 'clients']),
    idempotent: random.chance(0.3),
    // A peer serves the calls to its own group itself, so only a call that names a peer is sure to cross the network.
    failover: random.chance(0.5)
  }
}

/** Makes a member leave. The `leave` statement and the new roster may come in either order. */
function drawLeave(random: Generator, group: number, groupSize: number, untilMs: number): Action[] {
  const members = Array.from({ length: groupSize }, (_, member) => group * groupSize + member)
  const node = random.pick(members)
  return [
    { atMs: random.between(20_000, untilMs), what: 'leave', node },
    {
      atMs: random.between(20_000, untilMs),
      what: 'roster',
      group,
      number: 2,
      members: members.filter((one) => one !== node)
    }
  ]
}

function drawActions(
  random: Generator,
  groups: number,
  groupSize: number,
  unavailable: number,
  untilMs: number
): Action[] {
  const upgrade = () => ({
    what: 'upgrade' as const,
    pieces: random.between(1, 12),
    future: random.chance(0.7),
    past: true
  })
  const rolling = { ...rollingSchedule, constraints: [{ kind: 'rolling' as const, by: 'group' as const, unavailable }] }
  const when = (): Condition => {
    const after = { kind: 'after' as const, delayMs: random.below(20_000) }
    return random.pick<Condition>([
      { kind: 'immediately' },
      { kind: 'immediately' },
      after,
      { kind: 'sequence', of: [after, { kind: 'all', of: [{ kind: 'immediately' }, after] }] }
    ])
  }
  const actions: Action[] = [{ atMs: 1500, ...upgrade(), schedule: immediateSchedule }]
  for (let group = 0; group < groups; group++) {
    actions.push({ atMs: random.between(1000, 20_000), what: 'roster', group, number: 1 })
    // A second roster with the same members exercises the hand-over of grants (P5, P6).
    if (random.chance(0.3)) actions.push({ atMs: random.between(20_000, untilMs), what: 'roster', group, number: 2 })
    else if (random.chance(0.15)) actions.push(...drawLeave(random, group, groupSize, untilMs))
  }
  for (let left = random.between(1, 3); left > 0; left--) {
    actions.push({ atMs: random.between(5000, untilMs), ...upgrade(), schedule: { ...rolling, when: when() } })
  }
  // Abort an upgrade during its roll-out, and then replace it, along with any upgrade that was built on it.
  if (random.chance(0.4)) {
    const first = actions.length
    const atMs = untilMs + random.between(-50_000, -20_000)
    const chained = random.chance(0.4)
    const next = () => ({ ...upgrade(), schedule: { ...rolling, when: when() } })
    actions.push({ atMs, ...next() }, { atMs: atMs + random.between(0, 15_000), what: 'abort', upgrade: first })
    if (chained) actions.push({ atMs: atMs + random.between(0, 15_000), ...next() })
    actions.push({ atMs: atMs + random.between(15_000, 19_000), ...next(), replaces: first })
  }
  if (random.chance(0.3)) actions.push({ atMs: random.between(10_000, untilMs), what: 'retire', version: 1 })
  if (random.chance(0.3)) {
    const pause = actions.length
    const atMs = random.between(10_000, untilMs)
    actions.push({ atMs, what: 'pause', version: random.pick([null, 2]), lastsMs: random.between(5000, 120_000) })
    if (random.chance(0.5)) actions.push({ atMs: atMs + random.between(1000, 60_000), what: 'resume', pause })
  }
  return actions
}

/** Adds canaries to some upgrades. */
function addCanaries(random: Generator, actions: Action[]): void {
  for (const action of laterUpgrades(actions)) {
    if (!random.chance(0.3)) continue
    const share = random.pick([{ count: random.between(1, 4) }, { perMillion: random.between(1, 600_000) }])
    const canary = { kind: 'canary' as const, share, soakMs: random.below(30_000) }
    const { when, constraints } = action.schedule
    const of = random.chance(0.5) ? [canary, when] : [when, canary]
    action.schedule = { when: { kind: random.pick(['sequence', 'all']), of }, constraints }
  }
}

/** Makes some future simulation objects start without waiting for a call. */
function startFutures(random: Generator, actions: Action[]): void {
  for (const action of actions) {
    if (action.what !== 'upgrade' || !random.chance(0.4)) continue
    action.simulate = random.pick<Condition>([
      { kind: 'immediately' },
      { kind: 'gradual', overMs: random.between(1000, 60_000), shape: 'even' },
      { kind: 'canary', share: { count: random.between(1, 4) }, soakMs: random.below(10_000) }
    ])
  }
}

/** Lets calling peers run the simulation objects of some upgrades. */
function declareStateless(random: Generator, actions: Action[]): void {
  for (const action of laterUpgrades(actions))
    if (random.chance(0.5)) action.effort = { simulation: { costMs: 1, disallows: 0, isStateless: true } }
}

/** Adds further constraints to some upgrades. Each is eventually satisfied, or causes a wait that the convergence check accepts (M18). */
function addConstraints(random: Generator, actions: Action[]): void {
  for (const action of laterUpgrades(actions)) {
    const { when, constraints } = action.schedule
    const drawn: Constraint[] = []
    if (random.chance(0.25)) {
      const perMillion = random.pick([0, 100_000, 500_000])
      drawn.push({ kind: 'guard', failedPerMillion: perMillion, unhealthyPerMillion: random.pick([0, perMillion]) })
    }
    const first = { kind: 'not', of: { kind: 'after', delayMs: random.below(30_000) } } as const
    const now = { kind: 'window', cron: '*/3 * * * *', timezone: 'UTC', durationMs: 60_000 } as const
    if (random.chance(0.25)) drawn.push({ kind: 'notWhile', condition: random.pick<Condition>([first, now]) })
    const local = random.pick<Condition>([
      { kind: 'quiet', loadBelow: 10, forMs: random.below(20_000) },
      { kind: 'lock', timeoutMs: random.between(1000, 60_000) }
    ])
    const gate: Condition = random.chance(0.3) ? { kind: 'all', of: [when, local] } : when
    const alive = random.chance(0.25)
    const rolling = constraints.map((one) => (alive && one.kind === 'rolling' ? { ...one, minimumAlive: 1 } : one))
    action.schedule = { when: gate, constraints: [...rolling, ...drawn] }
  }
}

/**
 * Removes the past simulation objects of some upgrades, so that old bundles are no longer needed. Returns how long peers keep
 * such bundles.
 */
function dropPastSos(random: Generator, actions: Action[]): number {
  for (const action of actions) if (action.what === 'upgrade' && random.chance(0.4)) action.past = false
  return random.pick([30_000, 60_000, 600_000])
}

/**
 * The relative frequency of each kind of fault. The weights are random, so some scenarios have only crashes while others have
 * every kind.
 */
type Weights = Record<
  Exclude<
    Fault['what'],
    | 'stop'
    | 'heal'
    | 'depart'
    | 'load'
    | 'lock'
    | 'unlock'
    | 'restart'
    | 'maintain'
    | 'hostile'
    | 'ticket'
    | 'copy'
    | 'restore'
  >,
  number
>

function drawWeights(random: Generator): Weights {
  const weights: Weights = { crash: 6, kill: 2, partition: 1, flap: 4, slow: 2, skew: 2, forge: 2, rot: 0.5, call: 4 }
  for (const kind of Object.keys(weights) as (keyof Weights)[]) if (random.chance(0.4)) weights[kind] = 0
  return weights
}

function drawEvents(random: Generator, weights: Weights, count: number, untilMs: number): Fault[] {
  const kinds = Object.keys(weights) as (keyof Weights)[]
  const shares = Object.values(weights)
  if (sum(shares) === 0) return []
  const faults: Fault[] = []
  for (let left = random.between(0, count * 6); left > 0; left--) {
    const kind = kinds[indexAt(shares, random.fraction())]!
    faults.push(...drawFault(random, kind, random.between(1000, untilMs - 1), count))
  }
  return faults.sort((a, b) => a.atMs - b.atMs)
}

/** Adds load, upgrade locks, and restores from backups. */
function addDisturbances(seed: number, faults: Fault[], count: number, untilMs: number): void {
  const random = new Generator(seed, 9)
  restoreCopies(new Generator(seed, 43), faults, count, untilMs)
  for (let left = random.below(count * 2); left > 0; left--) {
    const node = random.below(count)
    const atMs = random.between(1000, untilMs - 1)
    if (random.chance(0.5)) faults.push({ atMs, what: 'load', node, perSecond: random.below(30) })
    else faults.push({ atMs, what: 'lock', node, forMs: random.between(1000, 120_000) })
    if (random.chance(0.3)) faults.push({ atMs: atMs + random.below(20_000), what: 'unlock', node })
  }
}

/** Backs up some data directories, and later restores each machine from its backup once or twice. */
function restoreCopies(random: Generator, faults: Fault[], count: number, untilMs: number): void {
  if (!random.chance(0.4)) return
  for (let left = random.between(1, 4); left > 0; left--) {
    const node = random.below(count)
    const copiedMs = random.between(2000, untilMs - 1)
    faults.push({ atMs: copiedMs, what: 'copy', node })
    for (let times = random.between(1, 2); times > 0; times--) {
      const downMs = random.pick([5, 500, 5000])
      faults.push({ atMs: random.between(copiedMs, untilMs - 1), what: 'restore', node, downMs })
    }
  }
}

function drawFault(random: Generator, what: keyof Weights, atMs: number, count: number): Fault[] {
  const node = random.below(count)
  const from = random.below(count)
  switch (what) {
    case 'crash':
      return [{ atMs, what, node, downMs: random.pick([5, 500, 5000, 60_000]) * (0.5 + random.fraction()) }]
    case 'partition':
      return [
        { atMs, what, cells: Array.from({ length: count }, () => random.below(2)) },
        { atMs: atMs + random.between(1000, 40_000), what: 'heal' }
      ]
    case 'flap':
      return [{ atMs, what, node, share: random.pick([0.3, 1]) }]
    case 'slow':
      return [{ atMs, what, node, delayMs: random.pick([50, 2000, 12_000]), factor: random.pick([3, 30]) }]
    case 'skew':
      return [{ atMs, what, node, skewMs: random.between(-30_000, 600_000) }]
    case 'forge':
    case 'call':
      return [{ atMs, what, node, from }]
    case 'kill':
    case 'rot':
      return [{ atMs, what, node }]
  }
}
