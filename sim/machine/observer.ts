/**
 * How a machine is checked: an observer sees the effects of each step, durable writes and host commands. It does not rely on what the
 * peer says of itself, so that a faulty peer cannot hide a violation.
 */
import type { Effect, Event } from '../../src/overlay/protocol/events.ts'
import type { PeerRecord } from '../../src/overlay/protocol/record.ts'
import type { Disk } from './disk.ts'

export interface ObservedMachine {
  readonly index: number
  readonly id: string
  /** Index of its group; −1: none. */
  readonly group: number
  readonly disk: Pick<Disk, 'isUnpacked'>
  readonly durable: ReadonlyMap<string, unknown>
  readonly viewSize: number
  readonly viewLimit: number
  /** Contacts beside the neighbours, and how many there may be. */
  readonly contacts: number
  readonly contactLimit: number
  /** What its clock shows, ms. */
  readonly clockMs: number
  /** Grows with every start of the process. */
  readonly process: number
  /** The newest record that the peer signed. */
  readonly record: PeerRecord | undefined
  /** Records of other peers that the peer holds. */
  known(): Iterable<PeerRecord>
}

/** Rules of docs/internals/specification.md that the machine and its host check themselves. */
export type MachineRule = 'M13' | 'M14' | 'M19' | 'M78'

export interface MachineObserver {
  violation(rule: MachineRule, machine: ObservedMachine, text: string): void
  /** A step, before any of its effects is performed. `event` is undefined where the peer took several events in one step. */
  onStep(machine: ObservedMachine, event: Event | undefined, effects: readonly Effect[]): void
  /** A value becomes durable in place of `before`. */
  onPut(machine: ObservedMachine, key: string, value: unknown, before: unknown): void
  /** Code of this version is about to run. */
  onRuns(machine: ObservedMachine, version: number): void
  /** An object stops serving for an upgrade. */
  onDown(machine: ObservedMachine, object: string): void
  onServing(machine: ObservedMachine, object: string, version: number): void
  /** The peer leaves the fleet, and all that it persisted before is durable. */
  onLeft(machine: ObservedMachine): void
}
