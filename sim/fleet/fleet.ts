/**
 * The interface through which the operator, fault injection, hostile peers and the warm start access the simulator. `Simulator`
 * implements it.
 */

import type { RunHost } from '../../src/schedule/markers.ts'
import type { Condition } from '../../src/schedule/schedule.ts'
import type { Entry } from '../../src/upgrade/manifest.ts'
import type { Checkers } from '../checks/checkers.ts'
import type { Measures } from '../checks/measures.ts'
import type { HostOptions } from '../environment.ts'
import type { Kernel } from '../kernel/event-queue.ts'
import type { Machine } from '../machine/machine.ts'
import type { PowerCuts } from '../machine/power-loss.ts'
import type { SigningWorld } from '../machine/simulated-signatures.ts'
import type { Network } from '../network/network.ts'
import type { MigrationPlan, Scenario } from '../scenario.ts'
import type { Downtime } from './downtime.ts'

export interface Fleet {
  readonly scenario: Scenario
  readonly kernel: Kernel
  readonly world: SigningWorld
  readonly network: Network
  /** The host options, which faults may modify. */
  readonly hosts: HostOptions
  /** All machines, ordered by index. */
  readonly machines: readonly Machine[]
  readonly checkers: Checkers
  readonly measures: Measures
  readonly downtime: Downtime
  /** Injects power cuts at durable steps. Undefined if the scenario has no power cuts. */
  readonly power: PowerCuts | undefined
  /** Undefined if no release has a `migrateOnce`. */
  readonly migrations:
    | {
        prepare(plan: MigrationPlan, when: Condition): void
        nameHost(node?: number): RunHost
        nameRivalHost(node?: number): RunHost
        onRelease(entry: Entry, plan: MigrationPlan): void
      }
    | undefined
  /** Undefined if the scenario has no restarts and no maintenance. */
  readonly turns: { whyNotDone(machine: Machine): string | undefined } | undefined
}
