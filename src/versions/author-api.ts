/** The types that authors use to write objects, adapters (simulation objects) and migrations (transform functions) (SPEC V). */
import type { ScheduleAnswer, ScheduleContext } from '../schedule/custom-api.ts'
import type { MethodDeclaration } from '../upgrade/manifest.ts'
import type { Value } from '../upgrade/plain-value.ts'
import type { StoreOf } from './typed-state.ts'

export type { Value }

/** The declaration of a method. `'observer'` (read-only) and `'mutator'` are shorthand for `{ kind }`. */
export type MethodDeclarationInput = MethodDeclaration['kind'] | MethodDeclaration

/** The static fields of a class. `pack` copies them into the upgrade. */
export interface ObjectStatics {
  methods: Record<string, MethodDeclarationInput>
  /** The classes that this code calls. Each class name maps to the version that this code was written against. */
  calls?: Record<string, number>
  /**
   * Declares that any member of a group can serve any call, because the members share their data or have none. A call without a
   * target may then go to any member.
   * @default false
   */
  interchangeable?: boolean
  /**
   * Lets the clients of the previous version run this class instead of their own, so that a bug fix reaches them. It has no
   * effect if this version changes the data or a signature.
   * @default false
   */
  servesOldClients?: boolean
  /**
   * The observers that must return true once all messages have arrived. Only `upstart check` asks them.
   * @default none
   */
  invariants?: readonly string[]
  /** Counters for `context.metrics`, by name. @default none */
  metrics?: Record<string, MetricDeclaration>
}

/** A counter that a class declares in `static metrics`. The peer exports it at `/metrics`. */
export interface MetricDeclaration {
  /** A description of what is counted. */
  help: string
  /** The names of the counter's labels. @default none */
  labels?: readonly string[]
}

/**
 * The counters of a class. They start at zero when the peer starts. A class can have up to 1,000 series per peer, and any
 * further series are counted under the label value `other`.
 */
export interface ClassMetrics {
  /** Increments a counter. @param name a name declared in `static metrics` @param by the increment @default 1 */
  count(name: string, labels?: Readonly<Record<string, string | number>>, by?: number): void
}

export interface SimulationStatics extends ObjectStatics {
  /** The delegate's mutators to intercept. `intercept` is called before each of these mutators runs. */
  intercepts?: readonly string[]
}

/**
 * The host's transactional key-value store. It is synchronous and ordered by key. A mutator's writes are committed and fsynced
 * together before its response is sent, and they are rolled back if the mutator throws.
 */
export interface KeyValueStore {
  get(key: string): Value
  put(key: string, value: Value): void
  delete(key: string): void
  /** Lists the entries whose keys start with `prefix`, in ascending key order, beginning with the first key after `after`. */
  entries(options?: { prefix?: string; after?: string; limit?: number }): Iterable<[string, Value]>
}

export interface GroupTarget {
  group: string
  /**
   * A routing key. The call prefers the member that the key maps to, but fails over to another member while that member is
   * down. If the data is stored on only one member, set `roster` as well.
   */
  key?: string
  /**
   * The number of one of the group's rosters. The call goes only to the member that `key` maps to in that roster, and fails
   * with `Unavailable` if that member is down. Switching to a newer roster does not move any data, so move the data first and
   * then change this number.
   */
  roster?: number
}

export interface CallTarget {
  /**
   * The destination: the peer with this id or name, a member of a group, or any peer that hosts the class. By default, the call
   * goes to the object on the caller's own peer, or else to the only host. If several hosts have separate data, it fails with
   * `TargetRequired`.
   */
  to?: { peer: string } | GroupTarget | 'any' | undefined
  /** A stable id for the operation, by which the object can recognize a retry. Only an observer or an idempotent method is retried. */
  id?: string
  /** The timeout for the whole call, including retries, in milliseconds. The default is 10,000. */
  timeoutMs?: number
  signal?: AbortSignal
}
export interface CallRequest extends CallTarget {
  class: string
  version: number
  method: string
  args: Value[]
}

export interface WaitOptions {
  /** The check runs again after each commit that has written or deleted a key with this prefix. */
  prefix: string
  /** The longest wait, in milliseconds. The wait also ends shortly before the deadline of the call. */
  timeoutMs: number
}

/** A member of this node's group, or a host of a class. */
export interface GroupMember {
  peer: string
  self: boolean
  reachable: boolean
}

/** Who has made a call. No argument or header can set it. */
export interface CallSource {
  /** The id of the authenticated peer or client that has sent the call on its last hop. It may be this peer. */
  readonly peer: string
  /**
   * Whose call the sender claims to pass on: that of an HTTP client of its gateway or proxy, of a program, or of a class. No
   * supported release causes `unknown`, which remains so that code that tests for it still compiles.
   */
  readonly via: 'gateway' | 'program' | 'class' | 'unknown'
}

/** A function that a program provides to the classes on its peer. `observer` and `mutator` create one. */
export interface ProvidedFunction<Args extends any[] = any[], Result = unknown> {
  readonly kind: MethodDeclaration['kind']
  readonly run: (...args: Args) => Result | Promise<Result>
}

/** The functions of a program, by name. Their arguments and results must be plain values. */
export type ProvidedFunctions = Readonly<Record<string, ProvidedFunction>>

/** Provided functions as a class sees them. Each returns a promise. */
export type Provided<Functions> = 0 extends 1 & Functions
  ? any
  : {
      readonly [Name in keyof Functions]: Functions[Name] extends ProvidedFunction<infer Args, infer Result>
        ? (...args: Args) => Promise<Result>
        : never
    }

/** The methods of a class as a caller sees them. Every method returns a promise. */
export type Called<Class> = 0 extends 1 & Class
  ? any
  : {
      [Name in keyof Class as Class[Name] extends (...args: any) => unknown ? Name : never]: Class[Name] extends (
        ...args: infer Args
      ) => infer Answer
        ? (...args: Args) => Promise<Awaited<Answer>>
        : never
    }

/** The explicitly named keys of a type, without its index signatures. */
type Named<Statics> = keyof {
  [Name in keyof Statics as string extends Name ? never : number extends Name ? never : Name]: unknown
}

/**
 * The methods that a class declares in `static methods`, as a caller sees them. Pass the class as `typeof Seats`. If you pass
 * the instance type instead, all of its methods are included.
 */
export type Declared<Class> = 0 extends 1 & Class
  ? any
  : Class extends { readonly methods: infer Statics; readonly prototype: infer Self }
    ? [Named<Statics>] extends [never]
      ? Called<Self>
      : Pick<Called<Self>, Named<Statics> & keyof Called<Self>>
    : Called<Class>

/**
 * The previous version of a class as the base class of the next one, as in `extends (Former as Extendable<typeof Former>)`. The
 * subclass can then leave methods out of `static methods`, which TypeScript does not otherwise allow.
 *
 * To give a method other types, list every method that the subclass redefines, as in `Extendable<typeof Former, 'get' | 'put'>`,
 * and write them without `override`.
 */
export type Extendable<
  Class extends new (
    ...args: any[]
  ) => object,
  Redefined extends keyof InstanceType<Class> = never
> = Omit<Class, 'methods' | 'servesOldClients' | 'prototype'> & {
  methods: object
  new (
    ...args: ConstructorParameters<Class>
  ): [Redefined] extends [never] ? InstanceType<Class> : Without<InstanceType<Class>, Redefined>
}

/** An object without some of its methods, which its `context.self` lacks too. */
type Without<Instance, Names extends PropertyKey> = {
  [Name in keyof Instance as Exclude<Name, Names>]: Instance[Name] extends { self: infer Self; state: unknown }
    ? Omit<Instance[Name], 'self'> & { readonly self: 0 extends 1 & Self ? any : Omit<Self, Names> }
    : Instance[Name]
}

/**
 * The context that is passed to a class's constructor. The optional `Entries` parameter types `state` by key prefix, for
 * example `{ 'order/': Order; 'total/': number }`. `Functions` is the type of what the program passes as `provide`.
 */
export interface ObjectContext<Self = any, Entries = unknown, Functions = any> {
  readonly peer: string
  readonly group: string | null
  /** The version that this code belongs to. */
  readonly version: number
  /** A directory for this object's files. It persists across restarts. */
  readonly directory: string
  readonly state: StoreOf<Self, Entries, KeyValueStore>
  /** The stable id of the current call, or undefined outside a call. */
  readonly callId: string | undefined
  /** Who has made the current call. Outside a call, and in a call through `self`, it is a class on this peer. */
  readonly caller: CallSource
  /**
   * The functions of the program that embeds this peer. The version must list them in `needs.provided`. They are outside of the
   * method's transaction. Until the upgrade is committed, only observers can be called.
   */
  readonly provided: Provided<Functions>
  /**
   * Calls this object's own methods as an external caller would, so the call takes the lock and interceptors see it. To get
   * typed methods, use `ObjectContext<typeof Seats>`.
   */
  readonly self: Declared<Self>
  /** Returns the members in the latest roster of this node's group, including this node. It is empty if there is no group or no roster. */
  members(): GroupMember[]
  /**
   * Returns the peers that are known to have installed a class, in the order of their ids. The class must be listed in `calls`. The
   * list comes from gossip, so it may lag, and may be partial in a large fleet.
   */
  hosts(className: string): Promise<GroupMember[]>
  /**
   * Calls an object on another node, at the version given in the class's `calls`. Until the upgrade is committed, only
   * observers can be called.
   */
  call(className: string, method: string, args: Value[], target?: CallTarget): Promise<any>
  /** A typed alternative to `call`, for example `context.object<typeof Seats>('Seats', { to: { group: 'hall' } }).hold('A1', 'ann')`. */
  object<Class = any>(className: string, target?: CallTarget): Declared<Class>
  /**
   * Fires when the object begins to finish its calls, for example for an upgrade or a shutdown. Read it again in each call,
   * because an object that goes on afterwards gets a new signal.
   */
  readonly draining: AbortSignal
  /**
   * Lets a concurrent method wait for news. It runs `check` at once and after each change under the prefix, at whichever version
   * that change was made, and resolves with the first result other than undefined, null or false. It resolves with undefined if
   * the time is up, the caller has gone, or the object begins to drain. `check` must only read.
   */
  waitFor<Found>(
    check: () => Found | undefined | null | false | Promise<Found | undefined | null | false>,
    options: WaitOptions
  ): Promise<Found | undefined>
  readonly metrics: ClassMetrics
  log(message: string, fields?: Record<string, Value>): void
}

export interface SimulationContext<Delegate = any, Entries = unknown, Functions = any>
  extends ObjectContext<any, Entries, Functions> {
  /**
   * The adjacent version in the direction of the current object. Pass its class as the type argument to get typed methods.
   * Calls to it share the lock that the current call holds.
   */
  readonly delegate: Declared<Delegate>
}

/**
 * The optional lifecycle methods of an object. A class that has none of them should not implement this interface, because the
 * compiler would report "no properties in common".
 */
export interface HostedObject {
  /** Opens persistent state. It is called once, before the first call. */
  start?(): Promise<void> | void
  stop?(): Promise<void> | void
  /**
   * Persists anything that mutators have written outside `context.state` since the last flush. It is called once per batch of
   * mutators, just before their shared commit and their responses. No mutator runs during the flush.
   */
  flush?(): Promise<void> | void
  /** Throws if the object cannot serve calls. It is called before an upgrade is committed, and periodically afterwards. */
  health?(): Promise<void> | void
}

/**
 * A write that an intercepting adapter makes to its own state. It is applied together with the writes of the intercepted call,
 * and only if that call succeeds.
 */
export type StateWrite = { put: [key: string, value: Value] } | { delete: string }

/** A mutator call, expressed in the adapter's own version. */
export type Effect = [method: string, ...args: Value[]]

export interface HostedSimulation extends HostedObject {
  /** Builds the adapter's own state from the delegate's. It is called the first time that the adapter starts on a node. */
  initial?(): Promise<void> | void
  /** Called before the delegate executes `method`. It may call observers, but it can neither reject nor modify the call. */
  intercept?(method: string, args: Value[]): Promise<StateWrite[]> | StateWrite[]
  /**
   * Translates a mutator call that went directly to the delegate into equivalent calls in this adapter's version. `effects` is
   * called before the mutator runs, and may call observers. It is required if another adapter that is stacked on this adapter
   * intercepts calls.
   */
  effects?(method: string, args: Value[]): Promise<Effect[]> | Effect[]
}

/** The state of an object or adapter during a migration. It consists of a directory and a part of the key-value store. */
export interface LinkState {
  readonly directory: string
  readonly state: KeyValueStore
}

/**
 * A replaced version that this node skips. It holds the state of that version's future adapter, and the state that the
 * migration should fill in for its past adapter.
 */
export interface SkippedVersion {
  readonly version: number
  /** The state of the future adapter, or null if it was never started on this node. */
  readonly future: LinkState | null
  readonly past: LinkState
}

/** The argument of a migration, which is the default export of a `transform` module. `old` and `future` are private copies. */
export interface TransformContext {
  readonly from: number
  readonly to: number
  readonly peer: string
  readonly group: string | null
  readonly old: LinkState
  /** The state of the future adapter, or null unless it was started on this node and keeps state. */
  readonly future: LinkState | null
  readonly new: LinkState
  /**
   * The past adapter's state, which the migration fills in. It should hold any data from the old state that the new state
   * cannot represent.
   */
  readonly past: LinkState
  /** The versions between `from` and `to`, in ascending order. It is empty unless `to` replaces other versions. */
  readonly skipped: readonly SkippedVersion[]
  /** Reports progress to operators, as a number from 0 to 1. */
  progress(fraction: number): void
  log(message: string, fields?: Record<string, Value>): void
}

/** The default export of a custom schedule's module. */
export type ScheduleFunction = (context: ScheduleContext) => ScheduleAnswer | Promise<ScheduleAnswer>
export type TransformFunction = (context: TransformContext) => Promise<void> | void
