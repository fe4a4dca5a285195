/** What a peer knows when it evaluates a condition. */
import type { PublishedCalls } from './cohort-wait.ts'
import type { ScheduleAnswer } from './custom-api.ts'
import type { PeerSample } from './peer-sample.ts'

/** The inputs of conditions. Expensive inputs are functions, which are called only by the conditions that need them. */
export interface Facts extends PublishedCalls {
  /** Whether an operator has approved the upgrade. */
  readonly approved: boolean
  /** The wall-clock time in Unix milliseconds. */
  readonly now: number
  /** The peer's own id, which `where` compares with `PEER_LABEL`. */
  readonly peer?: string
  /** The peer's own labels. */
  readonly labels: Readonly<Record<string, string>>
  others(): PeerSample
  /** Whether another peer cannot upgrade before this peer has. It is omitted if this peer is in nobody's way. */
  isBlocking?: (peer: string) => boolean
  /** Returns the last result of a custom schedule's code. */
  customAnswer(module: string): CustomAnswer
  /** Returns a number from 0 to 1 that is fixed for this peer, this upgrade and the salt. */
  place(salt: string): number
  /** Returns a new random number from 0 to 1, from the peer's own generator. */
  random(): number
  /** Returns all names that the object's class has had. */
  classes(): readonly string[]
  /** Whether the service of a class has been removed. By default, none has. */
  isRemoved?(className: string): boolean
  /** Returns why the wall clock cannot be trusted, or undefined if it can (S27). */
  clockError(): string | undefined
  /** Whether this node serves fewer than `loadBelow` calls per second, or undefined if that has not been measured yet. */
  isQuiet(loadBelow: number): boolean | undefined
  /** The locks that programs on this host hold. */
  readonly locks: readonly { readonly name: string; readonly reason: string }[]
}

/** The last result of a custom schedule's code. `inMs` is the delay until it runs again. */
export type CustomAnswer =
  | { known: 'asked' }
  | { known: 'answer'; answer: ScheduleAnswer; inMs: number | undefined }
  /** The code has answered, but the peer does not act on that yet. */
  | { known: 'delayed'; reason: string; inMs: number | undefined }
  | { known: 'failure'; reason: string; againMs: number; inMs: number | undefined }
