/**
 * The interfaces through which the checkers observe a machine. An observer sees the effects of each step, durable writes and
 * host commands. It does not rely on the peer's own reports, so a faulty peer cannot hide a violation.
 */

import type { Effect, Event } from '../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import type { PeerRecord } from '../../src/overlay/protocol/record.ts'
import type { HostClusters } from './cluster-interface.ts'
import type { Disk } from './disk.ts'

export interface ObservedMachine {
  readonly clusters?: Pick<HostClusters, 'haveSameProgram'> | undefined
  readonly index: number
  readonly id: string
  /** The index of the machine's group, or −1 if it has no group. */
  readonly group: number
  readonly disk: Pick<Disk, 'isUnpacked'>
  readonly durable: ReadonlyMap<string, unknown>
  readonly viewSize: number
  readonly viewLimit: number
  /** The number of contacts that are not neighbours, and the maximum allowed. */
  readonly contacts: number
  readonly contactLimit: number
  /** The wall-clock time according to the peer. */
  readonly clockMs: number
  /** A number that increases every time the process starts. */
  readonly process: number
  /** The newest record that the peer signed. */
  readonly record: PeerRecord | undefined
  /** Returns the records that the peer holds about other peers. */
  known(): Iterable<PeerRecord>
  /** Whether the peer holds a valid ticket of another peer, or needs none. */
  admits(peer: string): boolean
}

export const hasStatement = ({ durable }: ObservedMachine, { hash }: { hash: string }): boolean =>
  durable.has(`statement/${hash}`)

/** Returns whether a machine has stored the bytes of an entry, a statement or a root. */
export const hasStored = ({ durable }: ObservedMachine, { bytes }: { bytes: Uint8Array }): boolean =>
  [...durable.values()].includes(bytes)

/** Returns the durable state of an object, or undefined if the machine has not stored any. */
export const storedObject = ({ durable }: ObservedMachine, object: string): ObjectState | undefined =>
  durable.get(`object/${object}`) as ObjectState | undefined

/** The rules in docs/internals/specification.md that the machine and its host check themselves. */
export type MachineRule = 'M13' | 'M14' | 'M19' | 'M78'

export interface MachineObserver {
  violation(rule: MachineRule, machine: ObservedMachine, text: string): void
  /** Called for each step, before its effects are performed. `event` is undefined if the step processed several events. */
  onStep(machine: ObservedMachine, event: Event | undefined, effects: readonly Effect[]): void
  /** Called when a value becomes durable and replaces `before`. */
  onPut(machine: ObservedMachine, key: string, value: unknown, before: unknown): void
  /** Called before code of this version runs. */
  onRuns(machine: ObservedMachine, version: number): void
  /** Called when an object stops serving for an upgrade. */
  onDown(machine: ObservedMachine, object: string): void
  onServing(machine: ObservedMachine, object: string, version: number): void
  /** Called when the peer leaves the fleet. All its earlier writes are durable by then. */
  onLeft(machine: ObservedMachine): void
}
