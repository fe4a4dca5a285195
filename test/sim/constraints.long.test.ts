/** Tests constraints and local conditions on a simulated fleet of sixty (SPEC S20 to S27). */
import assert from 'node:assert/strict'
import { run } from '../../sim/fleet/simulator.ts'
import type { Machine } from '../../sim/machine/machine.ts'
import { type Action, EPOCH_MS, type Scenario, scenario } from '../../sim/scenario.ts'
import {
  after,
  any,
  gradual,
  guard,
  immediately,
  lock,
  manual,
  notWhile,
  quiet,
  rolling,
  window
} from '../../src/schedule/dsl.ts'
import type { Schedule } from '../../src/schedule/schedule.ts'

const PEERS = 60
const INJECTED_MS = 30_000
const MINUTE = 60_000

interface Outcome {
  /** The virtual time at which each node first served version 2, in milliseconds. */
  served: Map<number, number>
  machines: readonly Machine[]
  reasons: string[]
  /** The kind of each peer's wait. */
  kinds: (string | undefined)[]
  stuck: number
}

/** Rolls out version 2 with this schedule to a fault-free fleet that runs version 1. */
function rollOut(
  schedule: Schedule,
  fields: Partial<Scenario> & { broken?: number; errors?: { before: number; after: number }; injectedMs?: number } = {}
): Outcome {
  const { broken, errors, injectedMs = INJECTED_MS, ...rest } = fields
  const calm = scenario({ seed: 4, peers: PEERS, groupSize: 0, strict: false, history: 0, ...rest })
  const install = { ...calm.actions[0]!, errors: errors?.before } as Action
  const upgrade = { ...install, atMs: injectedMs, schedule, broken, errors: errors?.after } as Action
  const rosters = calm.actions.slice(1, -1)
  const actions = [install, ...rosters, upgrade]
  const served = new Map<number, number>()
  let machines: readonly Machine[] = []
  const one = { ...calm, durationMs: 20 * MINUTE, writesPerSecond: 0, ...rest, actions }
  const result = run(one, {
    prepare: (simulator) => {
      machines = simulator.machines
      for (const machine of machines) {
        const { onServing } = machine
        machine.onServing = (object, version) => {
          if (version === 2 && !served.has(machine.index)) served.set(machine.index, simulator.kernel.now)
          onServing.call(machine, object, version)
        }
      }
    }
  })
  assert.deepEqual(
    result.violations.filter((found) => found.rule !== 'M18'),
    []
  )
  const reasons = machines.map((machine) => Object.values(machine.objects)[0]?.reason ?? '')
  const kinds = machines.map((machine) => Object.values(machine.objects)[0]?.why?.kind)
  return { served, machines, reasons, kinds, stuck: result.stuck.length }
}
const within = (times: Iterable<number>, from: number, to: number): number =>
  [...times].filter((time) => time >= from && time < to).length
const failedOn = ({ machines }: Outcome): number => machines.filter((machine) => machine.failures.has(2)).length

describe('constraints on a simulated fleet (SPEC S20 to S27)', function () {
  this.timeout(60_000)

  it('S22: a guard halts a version that fails on a third of the nodes while few have tried it', () => {
    const schedule = { when: gradual({ over: '10m' }), constraints: [guard({ failedAbove: 0.1 })] }
    const outcome = rollOut(schedule, { broken: 0.33 })
    const tried = outcome.served.size + failedOn(outcome)
    assert.ok(failedOn(outcome) >= 2 && tried <= 15, `${tried} tried it, ${failedOn(outcome)} of them in vain`)
    const waiting = outcome.reasons.filter(
      (reason, node) => outcome.kinds[node] === 'guard' && /failed to install it/.test(reason)
    )
    assert.equal(waiting.length, PEERS - tried)
    assert.equal(outcome.stuck, 0, 'who is halted is at rest, and M18 names nobody')
  })

  it('S22: a guard does not halt a version that fails on fewer nodes than its limit', () => {
    const schedule = { when: gradual({ over: '10m' }), constraints: [guard({ failedAbove: 0.6 })] }
    const outcome = rollOut(schedule, { broken: 0.15 })
    assert.ok(failedOn(outcome) >= 2, `it failed on ${failedOn(outcome)}`)
    assert.equal(outcome.served.size, PEERS - failedOn(outcome))
  })

  it('S22: in a fleet larger than the view, a guard allows a version that fails on few peers, and halts one that fails on many', () => {
    const schedule = { when: gradual({ over: '1h' }), constraints: [guard({ failedAbove: 0.25 })] }
    const fields = { peers: 240, limits: { view: 64 }, start: 'formed', durationMs: 90 * MINUTE } as const
    const few = rollOut(schedule, { ...fields, broken: 0.08 })
    assert.ok(failedOn(few) >= 4, `it failed on ${failedOn(few)}`)
    assert.equal(few.served.size, 240 - failedOn(few))
    const many = rollOut(schedule, { ...fields, broken: 0.6 })
    const tried = many.served.size + failedOn(many)
    assert.ok(tried <= 40, `${tried} tried it, ${failedOn(many)} of them in vain`)
  })

  it('S21: notWhile blocks all peers despite any, hasten and an approval', () => {
    const start = new Date(EPOCH_MS)
    const busy = window({ cron: `${start.getUTCMinutes()} ${start.getUTCHours()} * * *`, duration: '12m' })
    const ends = 12 * MINUTE - start.getUTCSeconds() * 1000
    const { served } = rollOut({ when: any(immediately(), manual()), constraints: [notWhile(busy)] })
    assert.equal(served.size, PEERS)
    assert.ok(Math.min(...served.values()) >= ends && Math.max(...served.values()) < ends + 5_000)
  })

  it('S20: with minimumAlive, a group waits while one of its members is down, and the other groups continue', () => {
    const schedule = {
      when: immediately(),
      constraints: [rolling({ by: 'group', unavailable: 2, minimumAlive: 3 })]
    }
    // In groups of five, two members may be down in total. One member of group 0 is permanently gone, and two more might stop.
    const faults = [{ atMs: 25_000, what: 'depart' as const, node: 1 }]
    const outcome = rollOut(schedule, { groupSize: 5, unavailable: 2, faults, durationMs: 5 * MINUTE })
    const groupOf = (node: number) => Math.floor(node / 5)
    const groups = new Set([...outcome.served.keys()].map(groupOf))
    assert.equal(groups.has(0), true, 'one away and one down leave three')
    const strict = {
      when: immediately(),
      constraints: [rolling({ by: 'group', unavailable: 2, minimumAlive: 4 })]
    }
    const none = rollOut(strict, { groupSize: 5, unavailable: 2, durationMs: 5 * MINUTE })
    assert.equal(none.served.size, 0)
    assert.equal(none.kinds[7], 'rolling')
    assert.match(none.reasons[7]!, /\b5\b.*\b4\b.*\b1\b/)
    const away = { ...strict, constraints: [rolling({ by: 'group', unavailable: 1, minimumAlive: 4 })] }
    const most = rollOut(away, { groupSize: 5, unavailable: 1, faults, durationMs: 5 * MINUTE })
    assert.deepEqual(
      [...most.served.keys()].filter((node) => groupOf(node) === 0),
      []
    )
    assert.equal(most.served.size, PEERS - 5)
  })

  it('a guard halts a version that fails more calls than before, while few peers run it', () => {
    const schedule = { when: gradual({ over: '60m' }), constraints: [guard({ worseThanBaseline: true })] }
    const fields = { writesPerSecond: 60, injectedMs: 10 * MINUTE, durationMs: 80 * MINUTE }
    const worse = rollOut(schedule, { ...fields, errors: { before: 0.02, after: 0.3 } })
    assert.ok(worse.served.size >= 1 && worse.served.size <= 25, `${worse.served.size} run it`)
    const halted = worse.reasons.filter((reason, node) => worse.kinds[node] === 'guard' && /\d+ calls/.test(reason))
    assert.equal(halted.length, PEERS - worse.served.size)
    assert.equal(worse.stuck, 0, 'they stay there by design')
    const same = rollOut(schedule, { ...fields, errors: { before: 0.02, after: 0.02 } })
    assert.equal(same.served.size, PEERS)
  })

  it('with quiet, a busy node upgrades only after its load has been low for long enough, and the others upgrade immediately', () => {
    const schedule = { when: quiet({ loadBelow: 10, for: '2m' }), constraints: [] }
    const load = (atMs: number, node: number, perSecond: number) => ({ atMs, what: 'load' as const, node, perSecond })
    const faults = [
      load(10_000, 7, 50),
      load(4 * MINUTE, 7, 9),
      load(5 * MINUTE, 7, 2),
      load(8 * MINUTE, 8, 50),
      load(10_000, 9, 50)
    ]
    const { served, kinds } = rollOut(schedule, { faults, durationMs: 10 * MINUTE })
    assert.equal(within(served.values(), INJECTED_MS + 2 * MINUTE, INJECTED_MS + 2 * MINUTE + 10_000), PEERS - 2)
    // Nine calls per second are below the threshold, but too close to it to count as quiet after a load of fifty.
    assert.ok(served.get(7)! >= 7 * MINUTE && served.get(7)! < 7 * MINUTE + 10_000)
    assert.equal(kinds[9], 'quiet')
  })

  it('with lock, a node waits until its programs release their locks or the timeout expires', () => {
    const schedule = { when: lock({ timeout: '6m' }), constraints: [] }
    const hold = (node: number, forMs: number) => ({ atMs: 20_000, what: 'lock' as const, node, forMs })
    const faults = [
      hold(3, 60 * MINUTE),
      hold(4, 60 * MINUTE),
      hold(5, 4 * MINUTE),
      { atMs: 2 * MINUTE, what: 'unlock' as const, node: 3 },
      // The lock is durable, so a crash does not release it.
      { atMs: MINUTE, what: 'crash' as const, node: 4, downMs: 5_000 }
    ]
    const { served } = rollOut(schedule, { faults, durationMs: 10 * MINUTE })
    assert.equal(within(served.values(), INJECTED_MS, INJECTED_MS + 10_000), PEERS - 3)
    const near = (node: number, ms: number) =>
      assert.ok(Math.abs(served.get(node)! - ms) < 40_000, `${served.get(node)}`)
    near(3, 2 * MINUTE)
    // The crash loses at most one minute of the accumulated time.
    near(4, INJECTED_MS + 6.5 * MINUTE)
    near(5, 20_000 + 4 * MINUTE)
  })

  it('S27: a node with a wrong clock ignores its window until the clock is corrected', () => {
    const start = new Date(EPOCH_MS)
    const night = window({ cron: `${start.getUTCMinutes()} ${start.getUTCHours()} * * *`, duration: '15m' })
    const skew = (atMs: number, node: number, skewMs: number) => ({ atMs, what: 'skew' as const, node, skewMs })
    const faults = [skew(0, 11, 10 * MINUTE), skew(0, 12, -8 * MINUTE), skew(0, 13, 4 * MINUTE)]
    const { served, reasons, kinds } = rollOut({ when: night, constraints: [] }, { faults, durationMs: 10 * MINUTE })
    assert.equal(served.size, PEERS - 2)
    assert.deepEqual([kinds[11], kinds[12]], ['clock', 'clock'])
    assert.match(reasons[11]!, /1[01]m ahead/)
    assert.match(reasons[12]!, /8m behind/)
    const mended = rollOut(
      { when: night, constraints: [] },
      { faults: [...faults, skew(5 * MINUTE, 12, 0)], durationMs: 12 * MINUTE }
    )
    assert.ok(mended.served.get(12)! > 5 * MINUTE && !mended.served.has(11))
    const free = rollOut({ when: after({ delay: '1m' }), constraints: [] }, { faults })
    assert.equal(free.served.size, PEERS, 'durations are not concerned')
  })
})
