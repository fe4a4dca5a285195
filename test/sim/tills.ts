/** A simulated fleet of independent hosts, which a test switches on and off while releases with the default schedule roll out. */
import assert from 'node:assert/strict'
import { type RunOptions, Simulator } from '../../sim/fleet/simulator.ts'
import type { Machine } from '../../sim/machine/machine.ts'
import { storedObject } from '../../sim/machine/observer.ts'
import { hash53 } from '../../sim/names.ts'
import { type Action, type Scenario, scenario, type UpgradeAction } from '../../sim/scenario.ts'
import { targetOf } from '../../src/overlay/protocol/lifecycle.ts'
import { independentSchedule } from '../../src/upgrade/application/independent-hosts.ts'

export const MINUTE_MS = 60_000
const STEP_MS = 250

/** The virtual time at which a version is injected. Version 2 is the first release. */
export const releasedAt = (version: number): number => (version - 1) * 6 * MINUTE_MS

/** It starts a minute before the first release, when all hosts run version 1. */
export class Tills {
  readonly simulator: Simulator
  /** For each version, when each host stopped its service for it, in that order. */
  readonly #tries = new Map<number, Map<Machine, number>>()
  /** The most hosts that were down for an upgrade at once. */
  mostDown = 0

  constructor(
    peers: number,
    releases: readonly Partial<UpgradeAction>[] = [{}],
    more: Partial<Scenario> = {},
    options: RunOptions = {}
  ) {
    const quiet = { strict: false, history: 0, unavailable: Infinity, writesPerSecond: 2 }
    const calm = scenario({ seed: 7, peers, groupSize: 0, ...quiet, start: 'formed', startMs: 0, ...more })
    const [install, ...setUp] = calm.actions.slice(0, -1)
    const usual = { ...install, isRelease: true, future: false, past: false, schedule: independentSchedule() }
    const actions = releases.map((one, at) => ({ ...usual, atMs: releasedAt(at + 2), ...one }) as Action)
    this.simulator = new Simulator({ ...calm, actions: [install!, ...setUp, ...actions], durationMs: 1e9 }, options)
    const down = new Set<Machine>()
    for (const machine of this.hosts) {
      const { onDown, onServing } = machine
      machine.onDown = (object) => {
        const version = targetOf(storedObject(machine, object)!.phase)
        const tries = this.#tries.get(version) ?? new Map<Machine, number>()
        if (!tries.has(machine)) this.#tries.set(version, tries.set(machine, this.now))
        this.mostDown = Math.max(this.mostDown, [...down.add(machine)].filter(({ up }) => up).length)
        onDown.call(machine, object)
      }
      machine.onServing = (object, version) => {
        down.delete(machine)
        onServing.call(machine, object, version)
      }
    }
    this.advance(releasedAt(2) - MINUTE_MS)
  }

  get hosts(): readonly Machine[] {
    return this.simulator.machines
  }
  get online(): Machine[] {
    return this.hosts.filter(({ up }) => up)
  }
  get now(): number {
    return this.simulator.kernel.now
  }

  /** Returns the hosts in the order in which they become canaries. The entry of a version is the same in every run with the seed. */
  rank(version: number): Machine[] {
    const twin = new Simulator(this.simulator.scenario, {})
    twin.advance(releasedAt(version) + 1)
    const { entries } = twin.world
    const place = ({ id }: Machine): number => hash53(`${entries[version - 1]!.hash}/${id}`)
    return this.hosts.toSorted((a, b) => place(a) - place(b))
  }

  listTries(version: number): [host: Machine, atMs: number][] {
    return [...(this.#tries.get(version) ?? [])]
  }

  runs(host: Machine, version: number): boolean {
    return host.up && host.host.servedVersion('Thingv1') === version
  }

  advance(untilMs: number): void {
    this.simulator.advance(untilMs)
    assert.deepEqual(this.simulator.checkers.violations, [])
  }

  /** Advances the virtual time until a condition holds, and fails if it does not by `untilMs`. */
  until(untilMs: number, holds: () => boolean): void {
    for (let atMs = this.now; !holds(); atMs += STEP_MS) {
      const reasons = () => new Set(this.online.map(({ objects }) => objects['Thingv1']?.reason))
      if (atMs > untilMs) assert.fail(`the hosts are still waiting: ${[...reasons()].slice(0, 5).join('; ')}`)
      this.advance(atMs)
    }
  }

  untilCurrent(version: number, untilMs: number, hosts: readonly Machine[] = this.online): void {
    assert.ok(hosts.length > 0)
    this.until(untilMs, () => hosts.every((host) => this.runs(host, version)))
  }
}
