/** The interface between a chain and its host: the services that the host provides, and the incoming and outgoing calls. */

import type { CallSource, CallTarget, GroupMember, Value } from './author-api.ts'
import type { ChainStore } from './state-store.ts'

/** The class name under which a provided function is called. It is not a valid name, so no call from the network can have it. */
export const PROVIDED = 'context.provided'
/** The longest timeout that a host accepts from hosted code. */
export const MAX_OUTWARD_TIMEOUT_MS = 3_600_000

/** A call from hosted code to an object on another node, or to a provided function. */
export interface OutwardCall {
  /** For a provided function this is `PROVIDED`, and `version` is the version that the calling code serves. */
  class: string
  version: number
  method: string
  args: Value[]
  to: CallTarget['to']
  callId: string
  /** Whether the caller holds an object's lock, in which case it may call only concurrent methods. */
  held: boolean
  timeoutMs: number
  /** True while the caller's upgrade is not committed. Calling a mutator then fails with NotCommitted. */
  observersOnly: boolean
  /** The version that a simulation object on the caller's node is simulating with this call. */
  simulates?: number
  /** The place in the order of calls (`call-order.ts`). A call that background work makes has none. */
  position?: string | undefined
  /** Whether a rehearsal has caused the enclosing call. */
  isFromRehearsal?: boolean | undefined
  /** The version that has shipped the calling code. */
  shippedBy?: number | undefined
}

export interface ChainComponents {
  peer: string
  group: string | null
  store: ChainStore
  outward(call: OutwardCall): Promise<Value>
  members(): GroupMember[]
  /** Returns the peers that have installed a class. @default the members of the group, or this peer alone if there are none */
  hosts?(className: string, version: number): Promise<GroupMember[]>
  log(message: string, fields: Record<string, Value>): void
  /** Reports that a simulation object is no longer served. If it has state, the quarantine has been recorded durably. */
  faulty(version: number, reason: string): void
  /** Reports an error in hosted code that no caller receives, so that the node can log it. @default the error is not logged */
  threw?(what: string, error: unknown): void
  /** Throws if a return value cannot be sent. The mutator that returned it then fails and is rolled back. @default accepts every value */
  checkAnswer?(answer: Value): void
  /** Reports that the store has failed. The process must exit. */
  fatal(error: Error): void
  /** Runs the callback in a later turn of the event loop. */
  defer(callback: () => void): void
  /** Runs the callback after `ms` milliseconds. @returns a function that cancels the timer */
  after(ms: number, callback: () => void): () => void
  /** Whether `context.waitFor` checks once and never waits, because the host makes only one call at a time. @default false */
  skipsWaits?: boolean | undefined
  /** Returns a new id for a call that was not caused by another call. */
  newCallId(): string
  /** Returns the Unix time in milliseconds. It must never decrease. */
  now(): number
}

export interface CallTicket {
  cancelled: boolean
  /** Called when the object begins to execute the call. */
  begin?(): void
  /** False if the caller has too many calls that wait for a change. @default true */
  readonly mayWait?: boolean
  /** Called whenever the call begins to wait for a change. */
  wait?(): void
  /** Calls the listener if the call is cancelled. @returns a function that removes the listener */
  onCancel?(listener: () => void): () => void
}

export interface ChainCall {
  version: number
  method: string
  args: Value[]
  callId: string
  held: boolean
  /** @default a program on this peer */
  source?: CallSource | undefined
  /**
   * The version that the caller is simulating with this call. The call is rejected if the chain now serves a version that would
   * be a closer delegate for the simulated version.
   */
  simulates?: number
  /** Whether the call continues an operation that started before the object began draining. Such calls are accepted during the drain. */
  continues?: boolean
  /** The place of a nested call in the order of calls, which decides whether a draining chain serves it. */
  position?: string | undefined
  /** Whether a rehearsal has caused the call. Its nested calls inherit this mark. */
  isFromRehearsal?: boolean
  /** Returns the number of milliseconds until the caller's timeout. If it is omitted, there is no timeout. */
  leftMs?: () => number
  /** Lets the caller cancel the call. A cancelled call that is still waiting for the lock is not executed. */
  ticket?: CallTicket
}
