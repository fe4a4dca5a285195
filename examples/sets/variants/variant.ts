/**
 * Types that describe correct and incorrect designs of a class upgrade, and the expected verdict for each design. The verdicts
 * were derived by hand and confirmed by exhaustive search, so they can be used to test the check itself.
 */
import type { Specification } from 'upstart-peer/spec'

export interface Correct {
  is: 'correct'
  /** The rejections that the design declares unnecessarily, as the check names them. @default none */
  droppable?: readonly string[]
}

export interface Wrong {
  is: 'wrong'
  /** The requirement that the design violates. */
  rule: 'type' | 'sequence' | 'disallow'
  /** The shortest history that shows the violation. It consists of calls, and of events between asterisks. */
  history: readonly string[]
  /** `answers` is the actual result of the last call, and `must` is the required result. */
  answers: string
  must: string
}

/** The modules of a class upgrade, as paths relative to examples/sets. */
export interface Parts {
  old: string
  new: string
  future: string
  past: string
  transform: string
}

export type Place = 'disk' | 'restarts' | 'callers'

/** One design. For any module that it omits, the module of the shipped example is used. */
export interface Variant extends Partial<Parts> {
  design: string
  /** @default the shipped specification, which allows no rejections */
  spec?: Specification
  /**
   * The setting that is needed to show the design's behaviour: state on disk, histories with restarts, or adapters that run on
   * the caller's peer.
   * @default in memory, in all histories
   */
  where?: Place
  expected: Correct | Wrong
}

export interface Family {
  upgrade: string
  from: number
  to: number
  shipped: Parts
  spec: Specification
  variants: readonly Variant[]
}

type Refusals = Partial<Specification['disallows']>

/** Returns a copy of the specification that allows the given rejections. */
export const refusing = (spec: Specification, { before = {}, after = {} }: Refusals): Specification => ({
  ...spec,
  disallows: { before, after }
})

export const always = (): boolean => true
