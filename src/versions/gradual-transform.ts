/**
 * The interface through which a transform function lets the host convert a state while the object is still serving calls (SPEC
 * H15). Hosts that do not support it call the function itself, which converts everything at once. The implementation comes from
 * the upgrade's bundle, so members can be added to this interface but never changed.
 */
import type { TransformContext } from './author-api.ts'

/** The property of a transform function that holds a factory for a `GradualConversion`. */
export const CONVERT_GRADUALLY = Symbol.for('upstart-peer.convert-gradually')

/**
 * An incremental conversion. It produces the same entries as the transform function, but does not handle files. It works with
 * raw store keys, including those that are hidden from the class's code.
 */
export interface GradualConversion {
  /** Converts all existing entries, one per iteration step. */
  convert(): Iterable<unknown>
  /** Records that an entry of the old state has changed. It is called both before and after the write. */
  note(key: string): void
  /** Converts the entries recorded by `note` again, one per iteration step. */
  follow(): Iterable<unknown>
  /** Called once the old state, including its files, is final. Throws if the result must not be used. */
  finish?(): void
}

export type MakeConversion = (context: TransformContext) => GradualConversion
