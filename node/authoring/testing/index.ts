/**
 * The `upstart-peer/testing` entry point, which runs objects in memory under any test runner. A group of peers runs
 * inside the test's process, using the same code as real peers. It supports adapters and upgrades, but has no network,
 * schedules or call timeouts.
 */
import type { TransformFunction, Value } from '../../../src/versions/author-api.ts'
import { MemoryTestGroup, type TestGroup, type TestGroupInit } from './group.ts'

export type { ScheduleContext } from '../../../src/schedule/custom-api.ts'
export type { Called, Value } from '../../../src/versions/author-api.ts'
export type {
  LoggedLine,
  ObjectClass,
  SimulationClass,
  TestClass,
  TestGroup,
  TestGroupInit,
  TestPeer,
  TestPeerInit,
  TestUpgrade
} from './group.ts'
export { scheduleContext } from './schedule-context.ts'

/** Creates a group of peers and starts their objects. Close the group at the end of the test. */
export async function createTestGroup(init: TestGroupInit): Promise<TestGroup> {
  const group = new MemoryTestGroup(init)
  await group.start()
  return group
}

/** The entries of `context.state`. */
export type StateEntries = Readonly<Record<string, Value>>

export interface TransformInput {
  /** The state of the old object. */
  old: StateEntries
  /** The state of the future adapter. @default no future adapter was started */
  future?: StateEntries
}

/** Runs a migration on the given state. @returns the states of the new object and of the past adapter */
export async function runTransform(
  transform: TransformFunction,
  { old, future }: TransformInput
): Promise<{ new: Record<string, Value>; past: Record<string, Value> }> {
  const Old = Object.assign(class {}, { methods: {} })
  class Future {
    static methods = {}
    readonly context: { state: { put(key: string, value: Value): void } }
    constructor(context: Future['context']) {
      this.context = context
    }
    initial(): void {
      for (const [key, value] of Object.entries(future ?? {})) this.context.state.put(key, value)
    }
  }
  const upgrade = { object: Old, transform, ...(future === undefined ? {} : { future: Future }) }
  await using group = new MemoryTestGroup({ classes: { Old: { object: Old, state: old, upgrades: [upgrade] } } })
  await group.start()
  const [peer] = group.peers
  if (future !== undefined) await group.objectOn(peer!, 'Old').simulate(2)
  await peer!.upgrade('Old')
  return { new: peer!.stored('Old'), past: peer!.stored('Old', 1) }
}
