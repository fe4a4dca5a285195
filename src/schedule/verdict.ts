/**
 * What the evaluation of a condition or a constraint yields (SPEC S2): go, or wait for a reason; for how long that holds;
 * and the progress that it has counted.
 */
import type { Condition, Constraint } from './schedule.ts'

/**
 * Path of a condition within its schedule → elapsed ms (`after`, soaks), steps passed (`sequence`), what was drawn or met.
 * It is durable, so that soaks survive restarts: its keys are a format on disk.
 */
export type Progress = Readonly<Record<string, number>>

/** `label`: a label that a schedule names, and that no peer has. `allow`: a need of the version that the peer does not allow. */
type PeerWait = 'clock' | 'pause' | 'permit' | 'bundle' | 'turn' | 'adoption' | 'label' | 'allow'

/**
 * What a member of a cluster waits for (SPEC X). `check`: it prepares the version. `beforeStop` and `finish`: that hook has answered "not yet", or is about to run.
 * `hook`: one of the two has failed. `unfinished`: an operator has yet to give `upstart finish`.
 */
type ServerWait = 'check' | 'ready' | 'leader' | 'beforeStop' | 'finish' | 'hook' | 'unfinished'

/** What a node waits for, as data and as one sentence. */
export interface Reason {
  kind: Condition['kind'] | Constraint['kind'] | PeerWait | ServerWait
  sentence: string
  /** Peers that it waits for, the first few. */
  peers?: readonly string[]
  /** Hash of the statement that holds it. */
  statement?: string
}

export type Wait = {
  go: false
  progress: Progress
  reason: Reason
  /** Evaluate again after this many ms; undefined: when something changes. */
  inMs: number | undefined
  /** Whether the condition holds is unknown: then `not` and `notWhile` wait, too. */
  unsure?: true
}

export type Verdict =
  | {
      go: true
      progress: Progress
      /** Valid for this many ms; absent: until something changes. */
      forMs?: number
    }
  | Wait

/** Where a condition keeps its progress, and the time since its last evaluation while the peer was up. */
export interface Evaluation {
  readonly path: string
  readonly progress: Progress
  readonly passedMs: number
  /** The wall clock, Unix ms: reasons name moments. */
  readonly now: number
}

export const wait = (kind: Reason['kind'], progress: Progress, sentence: string, inMs?: number): Wait => ({
  go: false,
  progress,
  reason: { kind, sentence },
  inMs
})

/** A reason without the end of its `deadline`, as this release says it and earlier ones did. */
export const withoutDeadline = (sentence: string): string =>
  sentence.replace(/; (until \S+ at the latest|at the latest in \w+|from \S+ on peers go one by one all the same)$/, '')

/**
 * The time at which a wait is expected to end, for display only. A record has no field for it, so it is read from the reason.
 * Upper bounds ("at the latest") are not expectations, and are left out.
 */
export const expectedEnd = (sentence: string): string | undefined =>
  /\d{4}-\d\d-\d\dT[\d:]+Z(?! at the latest)/.exec(withoutDeadline(sentence))?.[0]

export const earlier = (a: number | undefined, b: number | undefined): number | undefined =>
  a === undefined ? b : b === undefined ? a : Math.min(a, b)

/**
 * Adds the time since the last evaluation to `key`, if `mark` shows that the same was counted then. It stops at `limitMs`:
 * progress that cannot change any more costs no write.
 */
export function countTime(
  { progress, passedMs }: Pick<Evaluation, 'progress' | 'passedMs'>,
  key: string,
  mark: string,
  limitMs: number,
  counting = 1
): Progress {
  const elapsedMs = (progress[key] ?? 0) + (progress[mark] === counting ? passedMs : 0)
  return { ...progress, [key]: Math.min(limitMs, elapsedMs), [mark]: counting }
}

/** The progress without some keys: the same object if it has none of them. */
export const without = (progress: Progress, ...keys: string[]): Progress =>
  keys.some((key) => key in progress)
    ? Object.fromEntries(Object.entries(progress).filter(([key]) => !keys.includes(key)))
    : progress
