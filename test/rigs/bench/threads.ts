/**
 * `scripts/bench threads [PEERS…]` estimates the maximum speed-up from running one simulation on two threads. One thread can
 * run ahead of the other only by the minimum latency, because a message could arrive after that time. The benchmark therefore
 * divides a roll-out into windows of that length, and counts the events in each half of the fleet. Each window takes as long as
 * its busier half.
 */
import { parseArgs } from 'node:util'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { immediateSchedule, type Scenario, scenario } from '../../../sim/scenario.ts'
import { gradual } from '../../../src/schedule/dsl.ts'

const MINUTE_MS = 60_000
const OVER_MS = 60 * MINUTE_MS
/** The mean latencies to evaluate. The latency of a connection is at least half of the mean. */
const LATENCIES_MS = [5, 20, 100]
/** The CPU time of one event, and of one synchronization between the threads, in microseconds. */
const EVENT_US = 20
const MEETING_US = 10

function planned(peers: number): Scenario {
  const upgrade = { what: 'upgrade', pieces: 1, future: true, past: true } as const
  const limits = { view: 20, strangers: 8, passive: 8 }
  const actions = [
    { atMs: 0, ...upgrade, schedule: immediateSchedule },
    { atMs: 2 * MINUTE_MS, ...upgrade, schedule: { when: gradual({ over: OVER_MS }), constraints: [] } }
  ]
  const lean = { start: 'formed', groupSize: 0, strict: false, history: 0, writesPerSecond: 0 } as const
  return scenario({ seed: 1, peers, ...lean, limits, actions, durationMs: 2 * OVER_MS })
}

/** Returns the time of each event of the roll-out in milliseconds, and whether it occurs in the first half of the fleet. */
function eventsOf(peers: number): { times: number[]; isFirst: boolean[] } {
  const simulator = new Simulator(planned(peers), {})
  const { kernel } = simulator
  simulator.advance(2 * MINUTE_MS - 1)
  const times: number[] = []
  const isFirst: boolean[] = []
  const { next } = kernel
  kernel.next = (untilMs) => {
    if (!next.call(kernel, untilMs)) return false
    times.push(kernel.now)
    isFirst.push(kernel.node < peers / 2)
    return true
  }
  simulator.advance(OVER_MS + 3 * MINUTE_MS)
  return { times, isFirst }
}

const { positionals } = parseArgs({ allowPositionals: true })
for (const peers of positionals.length > 0 ? positionals.map(Number) : [10_000]) {
  const { times, isFirst } = eventsOf(peers)
  for (const latencyMs of LATENCIES_MS) {
    let windows = 0
    let longest = 0
    for (let at = 0; at < times.length; windows++) {
      const endMs = times[at]! + latencyMs / 2
      const counts = [0, 0]
      for (; at < times.length && times[at]! < endMs; at++) counts[isFirst[at] ? 0 : 1]! += 1
      longest += Math.max(...counts)
    }
    const bound = times.length / longest
    const likely = times.length / (longest + (windows * MEETING_US) / EVENT_US)
    console.log(
      `${peers} peers, latency ${latencyMs} ms: ${(times.length / windows).toFixed(1)} events a window, at most ${bound.toFixed(2)} x; ${likely.toFixed(2)} x if threads take ${MEETING_US} µs to meet`
    )
  }
}
