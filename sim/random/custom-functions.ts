/** Draws the custom scheduling functions of a random scenario. */

import { Generator } from '../../src/prng.ts'
import { defaultSchedule } from '../../src/schedule/dsl.ts'
import { rollbackSchedule } from '../../src/schedule/rollback-schedule.ts'
import type { Condition } from '../../src/schedule/schedule.ts'
import type { Action, Fault, Scenario, ScheduleCode } from '../scenario.ts'
import { laterUpgrades } from './schedules.ts'

/** A misbehaving custom schedule that throws, contradicts itself, and keeps asking to be re-evaluated. */
const moody: ScheduleCode = {
  'moody.js': ({ random, neighbours }) => {
    const mood = random()
    if (mood < 0.1) throw new Error('out of sorts')
    if (mood < 0.3) return { wait: `${neighbours.length} neighbours are no company`, inMs: 5_000 }
    return mood < 0.35 ? 'nonsense' : { go: true }
  }
}

/** A function that keeps the members of a group apart. It has no order of its own, so the members withdraw together. */
const apart: ScheduleCode = {
  'apart.js': ({ group, callsPerSecond, random }) => {
    if (group.some(({ reachable, phase }) => reachable && phase === 'warming'))
      return { wait: 'for a member that has begun' }
    // A member may stay down for good, and the fleet has to converge all the same.
    const isGoodTime = callsPerSecond < 100 && group.every(({ serving }) => serving)
    return isGoodTime || random() < 0.2 ? { go: true } : { wait: 'for a better time', inMs: 10_000 }
  }
}

/** The custom schedules, by the names that replay files use for them. */
export const scheduleCodes: Readonly<Record<string, ScheduleCode>> = { moody, apart }

/** Adds a custom schedule to some upgrades. */
export function addCode(random: Generator, actions: Action[]): void {
  for (const action of laterUpgrades(actions)) {
    if (!random.chance(0.2)) continue
    const { when, constraints } = action.schedule
    action.code = moody
    action.schedule = { when: { kind: 'all', of: [when, { kind: 'custom', module: 'moody.js' }] }, constraints }
  }
}

/** Only seeds from this number on have such versions. Fresh seeds are above it, and the seeds below it keep their scenarios. */
export const FIRST_SEED_WITH_OWN_TURNS = 799_820_000

/** May append a version that has a function instead of `rolling`, and its rollback. Members crash while that version is prepared. */
export function withOwnTurns(scenario: Scenario): Scenario {
  const { seed, peers, host } = scenario
  const random = new Generator(seed, 91)
  const upgrades = laterUpgrades(scenario.actions)
  if (seed < FIRST_SEED_WITH_OWN_TURNS || !random.chance(0.5)) return scenario
  const atMs = Math.max(...upgrades.map((one) => one.atMs)) + 1000
  const untilMs = Math.max(atMs, ...scenario.faults.map((one) => one.atMs)) + 180_000
  const common = { what: 'upgrade', pieces: 1, future: false, past: true } as const
  const own: Condition = { kind: 'custom', module: 'apart.js' }
  const when = random.pick<Condition>([own, own, { kind: 'sequence', of: [{ kind: 'after', delayMs: 5000 }, own] }])
  const schedule = { when, constraints: [] }
  const rollback = {
    ...common,
    schedule: rollbackSchedule(defaultSchedule(true), schedule),
    replaces: scenario.actions.length
  }
  const undone = random.chance(0.6) ? [{ ...rollback, atMs: random.between(atMs + 1000, untilMs) }] : []
  const crashes = Array.from({ length: peers }, (): Fault => {
    const downMs = random.between(5000, 60_000)
    return { atMs: random.between(atMs, untilMs - 1), what: 'crash', node: random.below(peers), downMs }
  })
  return {
    ...scenario,
    hasOwnTurns: true,
    host: { ...host, durationsMs: { ...host.durationsMs, warm: [100, 10_000] } },
    actions: [...scenario.actions, { ...common, atMs, schedule, code: apart }, ...undone],
    faults: [...scenario.faults.filter(({ what }) => what !== 'stop'), ...crashes, { atMs: untilMs, what: 'stop' }]
  }
}
