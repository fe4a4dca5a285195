import assert from 'node:assert/strict'
import { freeProcessors, type ProcessorOptions } from '../../../sim/environment.ts'
import { run } from '../../../sim/fleet/simulator.ts'
import { EventKind, Kernel } from '../../../sim/kernel/event-queue.ts'
import { SigningWorld } from '../../../sim/machine/simulated-signatures.ts'
import { CpuContention } from '../../../sim/network/cpu-contention.ts'
import { Publication } from '../../../sim/network/gossipsub.ts'
import { scenario } from '../../../sim/scenario.ts'
import type { Message } from '../../../src/overlay/protocol/messages.ts'

/** Returns all events up to a given time, each with its time and its node. */
function played(options: Partial<ProcessorOptions>, plan: (kernel: Kernel, processors: CpuContention) => void) {
  const kernel = new Kernel()
  const processors = new CpuContention(
    kernel,
    { ...freeProcessors, count: 1, ...options },
    5,
    new SigningWorld(1, false)
  )
  plan(kernel, processors)
  const happened: [node: number, kind: number, at: number][] = []
  while (kernel.next(1000))
    if (processors.admit()) happened.push([kernel.node, kernel.kind, Math.round(kernel.now * 10) / 10])
  return happened
}
const want: Message = { kind: 'want', bundle: '0'.repeat(64), index: 0 }

describe('sim/network/cpu-contention', () => {
  it('events wait for a busy CPU in order of arrival, and do not delay other CPUs', () => {
    const happened = played({ count: 2, stepMs: 10 }, (kernel) => {
      for (const [node, at] of [
        [0, 0],
        [2, 1],
        [4, 2],
        [1, 3]
      ] as const)
        kernel.at(at, EventKind.wake, node)
    })
    assert.deepEqual(
      happened.map(([node, , at]) => [node, at]),
      [
        [0, 10],
        [1, 13],
        [2, 20],
        [4, 30]
      ]
    )
  })

  it('the sockets are read first, then the cores process those messages, and later messages wait for the next round', () => {
    const happened = played({ receiveMs: 1, copyMs: 5, steps: { 'message want': 10 } }, (kernel, processors) => {
      processors.spend(0, 1)
      kernel.at(0.5, EventKind.arrive, 0, 0, want)
      kernel.at(0.6, EventKind.arrive, 1, 0, want)
      kernel.at(2.5, EventKind.gossip, 2, 0, new Publication('entry', new Uint8Array(1), 0, 3))
    })
    assert.deepEqual(happened, [
      [0, EventKind.arrive, 13],
      [1, EventKind.arrive, 23],
      [2, EventKind.gossip, 28]
    ])
  })

  it('work outside an event delays the next event, but a commit does not delay its own effects', () => {
    const happened = played({ stepMs: 1, commitMs: 2 }, (kernel, processors) => {
      assert.equal(processors.spend(0, 20), 20)
      kernel.at(5, EventKind.wake, 0)
      kernel.at(6, EventKind.synced, 0)
    })
    assert.deepEqual(happened, [
      [0, EventKind.synced, 6],
      [0, EventKind.wake, 23]
    ])
  })

  it('the CPU time of idle peers is unavailable for other work', () => {
    const happened = played({ stepMs: 10, restMs: 100 }, (kernel) => kernel.at(0, EventKind.wake, 0))
    assert.deepEqual(happened, [[0, EventKind.wake, 20]])
  })

  it('M1: a fleet on two CPUs is deterministic, and slower than a fleet with one CPU per peer', () => {
    const base = { seed: 3, peers: 8, groupSize: 0, durationMs: 120_000 }
    const costs = { ...freeProcessors, stepMs: 0.2, receiveMs: 0.2, receiveKibMs: 0.05, storeKibMs: 0.02 }
    const [shared, again] = [2, 2].map((count) => run(scenario({ ...base, processors: { ...costs, count } })))
    const own = run(scenario({ ...base, processors: { ...costs, count: 8 } }))
    assert.ok(shared!.converged && own.converged)
    assert.equal(shared!.trace, again!.trace)
    assert.ok(shared!.fetched.max > own.fetched.max, `${shared!.fetched.max} ms, ${own.fetched.max} ms`)
  })
})
