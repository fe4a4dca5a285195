/**
 * How a transform function lets the host convert a state while its object still serves (SPEC H15). The function itself converts
 * everything at once, for hosts that do not know this. Its code comes with the upgrade, so this only grows.
 */
import type { TransformContext } from './author-api.ts'

/** Property of a transform function that makes a `GradualConversion`. */
export const CONVERT_GRADUALLY = Symbol.for('upstart-peer.convert-gradually')

/** Its result is that of the transform function, except for files. Keys are those of the store, which has more than the code of classes sees. */
export interface GradualConversion {
  /** Converts the state as it is, one entry with each step. */
  convert(): Iterable<unknown>
  /** The old state has an entry changed. Called before it is written and after it. */
  note(key: string): void
  /** Converts again what was noted, one entry with each step. */
  follow(): Iterable<unknown>
  /** The old state has all changes, those of files included. Throws if the result must not be used. */
  finish?(): void
}

export type MakeConversion = (context: TransformContext) => GradualConversion
