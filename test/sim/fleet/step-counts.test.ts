import assert from 'node:assert/strict'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { EventKind } from '../../../sim/kernel/event-queue.ts'
import { immediateSchedule, scenario } from '../../../sim/scenario.ts'
import type { Peer } from '../../../src/overlay/peer.ts'
import { gradual, signalled } from '../../../src/schedule/dsl.ts'

const PEERS = 200
const MINUTE = 60_000
const HOUR = 60 * MINUTE
const upgrade = { what: 'upgrade', pieces: 1, future: true, past: true } as const
/** A daemon also spreads its annex, and stores every ten minutes when it has last seen the other hosts. */
const BUDGETS = [
  { isLean: true, busy: { wakes: 31, messages: 78 }, idle: { wakes: 12, messages: 29 } },
  { isLean: false, busy: { wakes: 39, messages: 96 }, idle: { wakes: 36, messages: 29 } }
]

/** Returns a function that advances the run, and gives the mean wake-ups and messages per peer since the previous call. */
function counter(simulator: Simulator) {
  const { kernel, network } = simulator
  let wakes = 0
  let sent = 0
  const { next } = kernel
  kernel.next = (until) => {
    const isTaken = next.call(kernel, until)
    if (isTaken && kernel.kind === EventKind.wake) wakes += 1
    return isTaken
  }
  return (untilMs: number): { wakes: number; messages: number } => {
    wakes = 0
    sent = network.sent
    simulator.advance(untilMs)
    return { wakes: wakes / PEERS, messages: (network.sent - sent) / PEERS }
  }
}

describe('the work of a peer in a fleet larger than its view (SPEC O4, O5, O21)', () => {
  for (const { isLean, ...most } of BUDGETS)
    it(`a one-hour roll-out and several idle hours need few wake-ups and messages${isLean ? ' on a lean peer' : ''} @long`, () => {
      const plan = scenario({
        isLean,
        seed: 1,
        peers: PEERS,
        start: 'formed',
        groupSize: 0,
        strict: false,
        history: 0,
        writesPerSecond: 0,
        limits: { view: 20, strangers: 8, passive: 8 },
        actions: [
          { atMs: 0, ...upgrade, schedule: immediateSchedule },
          { atMs: 2 * MINUTE, ...upgrade, schedule: { when: gradual({ over: HOUR }), constraints: [] } }
        ]
      })
      const simulator = new Simulator(plan, {})
      const count = counter(simulator)
      simulator.advance(MINUTE)
      const counters = simulator.machines.map(({ record }) => record!.counter)
      const busy = count(63 * MINUTE)
      assert.equal(simulator.measures.upgraded.count, PEERS)
      const signed =
        simulator.machines.reduce((sum, { record }, at) => sum + record!.counter - counters[at]!, 0) / PEERS
      assert.ok(signed < 3, `${signed} records signed, where each peer went through eight phases`)
      for (const { id, peer } of simulator.machines) {
        const own = (peer as Peer).queries.records().find((record) => record.peer === id)!
        assert.equal(own.objects['Thingv1']!.version, 2, 'what the peer itself reads is as of now')
      }
      count(8 * HOUR)
      const idle = count(12 * HOUR)
      assert.ok(
        busy.wakes <= most.busy.wakes && busy.messages <= most.busy.messages,
        `${busy.wakes} wakes and ${busy.messages} messages in the roll-out`
      )
      assert.ok(
        idle.wakes <= most.idle.wakes && idle.messages <= most.idle.messages,
        `${idle.wakes} wakes and ${idle.messages} messages in four idle hours`
      )
    })

  it('reports show the current state of a peer, not the state at its last signature or action', () => {
    const waiting = { when: signalled({ fraction: 1 }), constraints: [] }
    const plan = scenario({
      ...{ seed: 1, peers: 60, start: 'formed', groupSize: 0, strict: false, history: 0, writesPerSecond: 0 },
      limits: { view: 20, strangers: 8, passive: 8 },
      actions: [
        { atMs: 0, ...upgrade, schedule: immediateSchedule },
        { atMs: MINUTE, ...upgrade, schedule: immediateSchedule },
        { atMs: 2 * MINUTE, what: 'forget', upgrade: 1 },
        { atMs: 3 * MINUTE, ...upgrade, schedule: waiting }
      ]
    })
    const simulator = new Simulator(plan, {})
    simulator.advance(3 * MINUTE - 1)
    assert.ok(simulator.world.statements.some(({ body }) => body.what === 'forget'))
    for (let ms = 3 * MINUTE; ms < 4 * MINUTE; ms += 250) {
      simulator.advance(ms)
      for (const { objects, peer } of simulator.machines) assert.equal(objects, (peer as Peer).queries.versionVector)
    }
  })
})
