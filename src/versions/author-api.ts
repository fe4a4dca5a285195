/** What authors of objects, simulation objects and transform functions see (SPEC V). */
import type { ScheduleAnswer, ScheduleContext } from '../schedule/custom-api.ts'
import type { MethodDeclaration } from '../upgrade/manifest.ts'
import type { StoreOf } from './typed-state.ts'

/** Plain values, for calls and for the key-value store. */
export type Value =
  | null
  | undefined
  | boolean
  | number
  | bigint
  | string
  | Uint8Array
  | Date
  | Value[]
  | { [key: string]: Value }

/** `'observer'` and `'mutator'` are short for `{ kind }`. */
export type MethodDeclarationInput = MethodDeclaration['kind'] | MethodDeclaration

/** Statics that a class's constructor carries; `pack` copies them into the manifest. */
export interface ObjectStatics {
  methods: Record<string, MethodDeclarationInput>
  /** Class that the code calls → the version that it was written for. */
  calls?: Record<string, number>
  /** Counters for `context.metrics`, by name. @default none */
  metrics?: Record<string, MetricDeclaration>
}

/** A counter that a class declares in `static metrics`. The peer shows it at `/metrics`. */
export interface MetricDeclaration {
  /** What it counts. */
  help: string
  /** @default none */
  labels?: readonly string[]
}

/**
 * Counters of a class, since the start of the peer. A class has up to 1,000 series on a peer; what exceeds them is counted with the label
 * `other`. Peers of earlier releases count nothing.
 */
export interface ClassMetrics {
  /** @param name from `static metrics` @param by @default 1 */
  count(name: string, labels?: Readonly<Record<string, string | number>>, by?: number): void
}

export interface SimulationStatics extends ObjectStatics {
  /** Mutators of the delegate that are offered to `intercept` before the delegate changes. */
  intercepts?: readonly string[]
}

/**
 * The host's transactional key-value store: synchronous, ordered by key. Writes made inside a mutator are committed
 * (fsynced) together before its reply leaves; those of a mutator that throws are undone.
 */
export interface KeyValueStore {
  get(key: string): Value
  put(key: string, value: Value): void
  delete(key: string): void
  /** Entries with `prefix`, ascending by key, from `after` (exclusive) on. */
  entries(options?: { prefix?: string; after?: string; limit?: number }): Iterable<[string, Value]>
}

export interface GroupTarget {
  group: string
  /**
   * The call prefers the member that this key chooses, and goes to another one while that is away. So the member does not own
   * the key: data that only one member stores needs `roster`.
   */
  key?: string
  /**
   * Number of a roster of the group. The call goes to the member that `key` chooses in it, or ends `Unavailable`, and never goes
   * to another one. A newer roster moves nothing: move the data first, then change the number here.
   */
  roster?: number
}

export interface CallTarget {
  /** A peer by its id, a member of a group, or any peer that hosts the class. */
  to?: { peer: string } | GroupTarget | 'any'
  /** Stable id of the operation: a retry with the same id can be recognised by the object. */
  id?: string
  /** Bound on the whole call, retries included. Milliseconds; default 10 000. */
  timeoutMs?: number
  signal?: AbortSignal
}
export interface CallRequest extends CallTarget {
  class: string
  version: number
  method: string
  args: Value[]
}

/** A member of the node's own group. */
export interface GroupMember {
  peer: string
  self: boolean
  reachable: boolean
}

/** The methods of a class as they are called from outside of it: every answer is awaited. */
export type Called<Class> = 0 extends 1 & Class
  ? any
  : {
      [Name in keyof Class as Class[Name] extends (...args: any) => unknown ? Name : never]: Class[Name] extends (
        ...args: infer Args
      ) => infer Answer
        ? (...args: Args) => Promise<Awaited<Answer>>
        : never
    }

/** Names that are written out, without those that an index signature stands for. */
type Named<Statics> = keyof {
  [Name in keyof Statics as string extends Name ? never : number extends Name ? never : Name]: unknown
}

/**
 * The methods that a class declares in `static methods`, as they are called from outside of it; nothing else. The class is given as
 * `typeof Seats`, or by the type of its objects, which has all of their methods.
 */
export type Declared<Class> = 0 extends 1 & Class
  ? any
  : Class extends { readonly methods: infer Statics; readonly prototype: infer Self }
    ? [Named<Statics>] extends [never]
      ? Called<Self>
      : Pick<Called<Self>, Named<Statics> & keyof Called<Self>>
    : Called<Class>

/** `Entries` optionally types `state` by key prefix, such as `{ 'order/': Order; 'total/': number }`. */
export interface ObjectContext<Self = any, Entries = unknown> {
  readonly peer: string
  readonly group: string | null
  /** The version that this code came with. */
  readonly version: number
  /** A directory for files of this object. It outlives restarts. */
  readonly directory: string
  readonly state: StoreOf<Self, Entries, KeyValueStore>
  /** The running call's stable id, or undefined outside of a call. */
  readonly callId: string | undefined
  /**
   * This object's own methods, called as if from outside: the call takes the lock, and interceptors see it. For their types name the class:
   * `ObjectContext<typeof Seats>`.
   */
  readonly self: Declared<Self>
  /** Members of the newest roster of the own group, itself included; empty without a group or a roster. */
  members(): GroupMember[]
  /** Calls an object of another node, at the version that the class's `calls` names. Observers only until committed. */
  call(className: string, method: string, args: Value[], target?: CallTarget): Promise<any>
  /** The same with the methods and types of a class: `context.object<typeof Seats>('Seats', { to: { group: 'hall' } }).hold('A1', 'ann')`. */
  object<Class = any>(className: string, target?: CallTarget): Declared<Class>
  readonly metrics: ClassMetrics
  log(message: string, fields?: Record<string, Value>): void
}

export interface SimulationContext<Delegate = any, Entries = unknown> extends ObjectContext<any, Entries> {
  /** The next link toward the current object, at its own version (name its class as the type). Calls share the lock that the running call holds. */
  readonly delegate: Declared<Delegate>
}

/**
 * An object of a class. All members but the methods named in `static methods` are optional; a class that has none of
 * these need not implement it (the compiler finds "no properties in common").
 */
export interface HostedObject {
  /** Opens persistent state; called once before the first call. */
  start?(): Promise<void> | void
  stop?(): Promise<void> | void
  /**
   * Makes durable what mutators wrote outside of `context.state` since the last flush. Called once for a group of
   * mutators, just before their common commit and their replies; no mutator runs meanwhile.
   */
  flush?(): Promise<void> | void
  /** Throws if the object cannot serve. Called before an upgrade is committed, and regularly while the object serves. */
  health?(): Promise<void> | void
}

/** A write of an interceptor to its own state, applied with the intercepted call's if that succeeds. */
export type StateWrite = { put: [key: string, value: Value] } | { delete: string }

/** A mutator of the SO's own version, as it would be called there. */
export type Effect = [method: string, ...args: Value[]]

export interface HostedSimulation extends HostedObject {
  /** Makes the SO's own state from the delegate's, at its first start on a node. */
  initial?(): Promise<void> | void
  /** Called before the delegate executes `method`. It can call observers; it can neither refuse nor change the call. */
  intercept?(method: string, args: Value[]): Promise<StateWrite[]> | StateWrite[]
  /**
   * Translates a mutator of the delegate that did not come through this SO into mutators of the SO's own version. Called before
   * the change; it can call observers. Needed if another SO on top of this one intercepts.
   */
  effects?(method: string, args: Value[]): Promise<Effect[]> | Effect[]
}

/** The state of one link during a transform: its directory and its part of the key-value store. */
export interface LinkState {
  readonly directory: string
  readonly state: KeyValueStore
}

/** A replaced version that this node skips: the state of its future SO, and that for its past SO. */
export interface SkippedVersion {
  readonly version: number
  /** Null if none was started on this node. */
  readonly future: LinkState | null
  readonly past: LinkState
}

/** Handed to the default export of a `transform` module. `old` and `future` are private copies. */
export interface TransformContext {
  readonly from: number
  readonly to: number
  readonly peer: string
  readonly group: string | null
  readonly old: LinkState
  /** State of the future SO, if one was started on this node and keeps any. */
  readonly future: LinkState | null
  readonly new: LinkState
  /** State for the past SO: what the old state has beyond the new one. */
  readonly past: LinkState
  /** Versions between `from` and `to`, ascending; only where `to` replaces them. */
  readonly skipped: readonly SkippedVersion[]
  /** From 0 to 1, for operators. */
  progress(fraction: number): void
  log(message: string, fields?: Record<string, Value>): void
}

/** The default export of a custom schedule's module. */
export type ScheduleFunction = (context: ScheduleContext) => ScheduleAnswer | Promise<ScheduleAnswer>
export type TransformFunction = (context: TransformContext) => Promise<void> | void
