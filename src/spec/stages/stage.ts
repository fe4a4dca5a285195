/**
 * The interfaces for the node under test, which has the code of two versions (SPEC Q5). A *stage* is a factory for nodes under
 * test. The nodes can run in memory (`memory-stage.ts`), on disk or in separate processes (`node/authoring/check/`).
 */
import type { Interface, Simulation } from '../../upgrade/manifest.ts'
import type { HostedObject, TransformFunction, Value } from '../../versions/author-api.ts'

type Construct = (context: any) => HostedObject

interface LinkCode {
  construct: Construct
  /** The earlier versions that have the same code. @default none */
  sameAs?: readonly number[]
}

export type CheckedSimulation = Pick<Simulation, 'interface' | 'intercepts' | 'effects'> & LinkCode

/** The code of one class upgrade, as it appears in the bundle. */
export interface CheckedCode {
  from: number
  to: number
  old: { className: string; interface: Interface } & LinkCode
  new: { className: string; interface: Interface } & LinkCode
  future: CheckedSimulation | null
  past: CheckedSimulation | 'subtype' | null
  transform: TransformFunction | null
  /** The transform functions for peers that skip replaced versions, keyed by the version that the peer runs. @default none */
  ways?: ReadonlyMap<number, TransformFunction | null>
}

/** Thrown when the code uses files, which means that it must be checked on a stage with a disk. */
export class NeedsDirectory extends Error {
  override name = 'NeedsDirectory'
}

/** Thrown when the transform function produces a different state on a second run. */
export class RerunDiffers extends Error {
  override name = 'RerunDiffers'
}

export interface Subject {
  /** @throws CallError */
  call(version: number, method: string, args: readonly Value[]): Promise<Value>
  /** Starts the future simulation object. */
  simulate(): Promise<void>
  /**
   * Stops the old object, runs the transform function, and starts the new object with its past simulation object. If
   * `interruptedAfter` is given, the transform function is also interrupted after that many writes and then run again.
   * @throws RerunDiffers if the second run produces a different state
   */
  upgrade(interruptedAfter?: number): Promise<void>
  /** Kills and restarts the object's process. */
  restart(): Promise<void>
  /** Advances the code's clock and runs the timers that become due. It requires `isTimed`. */
  elapse(ms: number): Promise<void>
  close(): Promise<void>
  /** The members, if the subject is a group. The subject's own methods then act on the first member. */
  readonly members?: readonly Member[]
}

/** One node of a group. */
export interface Member extends Pick<Subject, 'call' | 'simulate' | 'upgrade' | 'restart'> {
  /** Disconnects or reconnects the member. A disconnected member keeps running, but cannot communicate with the others. */
  setAway(isAway: boolean): Promise<void>
}

/** Creates fresh nodes that run the old version. */
export interface Stage {
  /** The name for reports, such as 'in memory', 'on a disk' or 'in processes'. */
  readonly name: string
  open(hooks?: Hooks): Promise<Subject>
  /** Resolves once an unfinished call can be assumed to be blocked by another call. @default after 100 microtasks */
  patience?(): Promise<void>
  /** Whether code on any node of this stage has read the clock. */
  hasAskedForTime?(): boolean
}

/** Callbacks through which the check interferes with running calls. */
export interface Hooks {
  /** Awaited at each interruption point of a call. The check uses it to interleave calls and to inject crashes. */
  point?(): Promise<void> | void
  /** Whether synchronous code should be killed at this point. */
  isKilled?(): boolean
  /** Whether the code's next call to another class gets a response. @default every call gets a response */
  isAnswered?(): boolean
  /** If true, the code's clock advances only through `elapse`. @default the code sees the real clock */
  isTimed?: boolean
}
