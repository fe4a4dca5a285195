/**
 * The node under test (SPEC Q5): it has the code of two versions. A *stage* makes such nodes: in memory (`memory-stage.ts`), on a disk
 * or in processes (`node/authoring/check/`).
 */
import type { Interface, Simulation } from '../upgrade/manifest.ts'
import type { HostedObject, TransformFunction, Value } from '../versions/author-api.ts'

type Construct = (context: any) => HostedObject

interface LinkCode {
  construct: Construct
  /** Earlier versions that are the same release. @default none */
  sameAs?: readonly number[]
}

export type CheckedSimulation = Pick<Simulation, 'interface' | 'intercepts' | 'effects'> & LinkCode

/** The code of one class upgrade, as in the bundle. */
export interface CheckedCode {
  from: number
  to: number
  old: { className: string; interface: Interface } & LinkCode
  new: { className: string; interface: Interface } & LinkCode
  future: CheckedSimulation | null
  past: CheckedSimulation | 'subtype' | null
  transform: TransformFunction | null
  /** Version → the TF of a peer that runs it and skips the replaced versions after it. @default none */
  ways?: ReadonlyMap<number, TransformFunction | null>
}

/** The code uses files, so that it needs a stage with a disk. */
export class NeedsDirectory extends Error {
  override name = 'NeedsDirectory'
}

/** The TF does not give the same result when it is run again. */
export class RerunDiffers extends Error {
  override name = 'RerunDiffers'
}

export interface Subject {
  /** @throws CallError */
  call(version: number, method: string, args: readonly Value[]): Promise<Value>
  /** Starts the future SO. */
  simulate(): Promise<void>
  /**
   * Stops the old object, runs the TF, and starts the new object with its past SO. With a number, the TF is also interrupted
   * after that many writes, and run again. @throws RerunDiffers if that makes another state
   */
  upgrade(interruptedAfter?: number): Promise<void>
  /** The object's process is killed and started again. */
  restart(): Promise<void>
  /** The code finds that so much time has passed, and its timers that are due run. Only if `isTimed` was asked for. */
  elapse(ms: number): Promise<void>
  close(): Promise<void>
  /** Of a group. The subject itself is then its first member. */
  readonly members?: readonly Member[]
}

/** One node of a group. */
export interface Member extends Pick<Subject, 'call' | 'simulate' | 'upgrade' | 'restart'> {
  /** A member that is away runs on, and neither reaches the others nor is reached. */
  setAway(isAway: boolean): Promise<void>
}

/** Makes a fresh node at the old version. */
export interface Stage {
  /** For reports: 'in memory', 'on a disk', 'in processes'. */
  readonly name: string
  open(hooks?: Hooks): Promise<Subject>
  /** Resolves when a call that has not ended must be waiting for another one. @default after 100 turns of the event loop */
  patience?(): Promise<void>
  /** Whether code of its nodes has looked at the time. */
  hasAskedForTime?(): boolean
}

/** What the check does at the points of running calls. */
export interface Hooks {
  /** Awaited at each point of a call: interleavings and crashes happen here. */
  point?(): Promise<void> | void
  /** Whether synchronous code is killed at this point. */
  isKilled?(): boolean
  /** Whether a call of the code to another class is answered. @default all are */
  isAnswered?(): boolean
  /** For the code, time stands still until `elapse`. @default it is that of the machine */
  isTimed?: boolean
}
