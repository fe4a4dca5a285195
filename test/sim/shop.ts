/** Three simulated hosts of an application with a shared database. */

import assert from 'node:assert/strict'
import { Simulator } from '../../sim/fleet/simulator.ts'
import type { Machine } from '../../sim/machine/machine.ts'
import { type Action, immediateSchedule, type MigrationPlan, scenario, type UpgradeAction } from '../../sim/scenario.ts'

export const MINUTE_MS = 60_000
export const RELEASED = 30_000
export const MANUAL = { when: { kind: 'manual' }, constraints: [] } satisfies UpgradeAction['schedule']

export function release(atMs: number, plan: Partial<MigrationPlan> = {}, more: Partial<UpgradeAction> = {}): Action {
  const usual = { what: 'upgrade', isRelease: true, pieces: 1, future: false, past: false } as const
  const migrateOnce = { durationMs: 10_000, ending: 'succeeds', node: 0, ...plan } as const
  return { ...usual, atMs, schedule: immediateSchedule, migrateOnce, ...more }
}

/** Three hosts, which run version 1 by `RELEASED`. Its run is on the first host. The operator does nothing about runs until `attend`. */
export class Shop {
  readonly simulator: Simulator

  constructor(...actions: Action[]) {
    const first = actions[0]?.atMs === 2000 ? [] : [release(2000)]
    const quiet = { seed: 3, peers: 3, groupSize: 0, writesPerSecond: 0, durationMs: 1e9 }
    this.simulator = new Simulator(scenario({ ...quiet, actions: [...first, ...actions] }), {})
    this.simulator.migrations!.isAttended = false
  }

  get hosts(): [Machine, Machine, Machine] {
    return this.simulator.machines as [Machine, Machine, Machine]
  }
  get begun(): number {
    return this.simulator.migrations!.counts.begun
  }
  get versions(): number[] {
    return this.hosts.map(({ host }) => host.servedVersion('Thingv1'))
  }

  /** The state of a release's newest run, as the last host knows it. */
  stateOf(version: number, host = this.hosts[2]): string | undefined {
    const ledger = host.peer!.queries.runs!
    return ledger.stateOf(ledger.runsOf(this.simulator.world.entries[version - 1]!.hash).at(-1)!)
  }

  at(ms: number): this {
    this.simulator.advance(ms)
    assert.deepEqual(this.simulator.checkers.violations, [])
    return this
  }

  pass(ms: number): this {
    return this.at(this.simulator.kernel.now + ms)
  }

  attend(): this {
    this.simulator.migrations!.isAttended = true
    return this.pass(4 * MINUTE_MS)
  }

  /** Shuts a host down cleanly, and starts it again after `meanwhile`. */
  restart(host: Machine, meanwhile?: () => void): this {
    host.step({ type: 'stopping' })
    this.pass(500)
    host.crash()
    meanwhile?.()
    host.boot()
    return this.pass(10_000)
  }

  isolate(node: number | undefined): void {
    const cells = Int32Array.from(this.hosts, ({ index }) => Number(index === node))
    this.simulator.network.partition(node === undefined ? undefined : cells)
  }
}
