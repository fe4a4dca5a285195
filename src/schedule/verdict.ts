/**
 * The result of evaluating a condition or a constraint (SPEC S2). A verdict says whether to proceed or to wait, how long that
 * result is valid, and what progress has accumulated.
 */
import { propertiesOf, type WaitKind } from '../wait-kinds.ts'

/**
 * The state of each condition, keyed by its path in the schedule: elapsed milliseconds, completed steps, a random draw or a
 * flag. It is persisted so that soaks survive restarts, which makes its keys part of the on-disk format.
 */
export type Progress = Readonly<Record<string, number>>

/** What a node is waiting for, both as data and as a sentence. */
export interface Reason {
  kind: WaitKind
  sentence: string
  /** The first few peers that the node is waiting for. */
  peers?: readonly string[]
  /** The hash of the statement that blocks the upgrade. */
  statement?: string
  /** When the wait is expected to end, in Unix milliseconds. */
  until?: number | undefined
  /** When the wait ends at the latest, even if what it waits for never happens. */
  deadline?: number | undefined
  /** Set if only an operator can end this wait, although other waits of its kind end by themselves. */
  endedBy?: 'operator' | undefined
  /** Set if the wait is for one of several alternatives, and those that apply to this peer cannot go on without an approval. */
  needsApproval?: true | undefined
  /** Set while a server is being installed or started, before its first readiness probe. */
  isLaunching?: true | undefined
  /** Set if the last attempt to adopt the service has failed. */
  hasFailed?: true | undefined
}

/** The facts of a reason for which a record has no field. A peer publishes them in its annex. */
export type ReasonFacts = Pick<Reason, 'until' | 'deadline' | 'endedBy' | 'needsApproval' | 'isLaunching' | 'hasFailed'>

/** Whether only an operator can end a wait. */
export const awaitsOperator = (reason: ReasonFacts & { kind: string }): boolean =>
  reason.deadline === undefined && (reason.endedBy ?? propertiesOf(reason).endedBy) === 'operator'

export const awaitsApproval = (reason: ReasonFacts & { kind: string }): boolean =>
  reason.kind === 'manual' || reason.needsApproval === true

export type Wait = {
  go: false
  progress: Progress
  reason: Reason
  /** The delay until the next evaluation, or undefined if only a change can end the wait. */
  inMs: number | undefined
  /** Set if it is unknown whether the condition holds. An enclosing `not` or `notWhile` then waits too. */
  unsure?: true
}

/** Why an object waits, and when to look again. */
export type Delay = Pick<Wait, 'reason' | 'inMs'>

export type Verdict =
  | {
      go: true
      progress: Progress
      /**
       * How long the verdict is valid. If this is absent, it is valid until something changes. A peer that is still waiting for its
       * permit when the verdict ends, as at the end of a window, withdraws its request.
       */
      forMs?: number
    }
  | Wait

/** The context of one evaluation: the condition's key in the progress, and how long the peer has run since the last evaluation. */
export interface Evaluation {
  readonly path: string
  readonly progress: Progress
  readonly passedMs: number
  /** The wall-clock time in Unix milliseconds, for the absolute times in reasons. */
  readonly now: number
}

/** The words that follow the name of an awaited peer in a reason. A change to the text after these words does not cause a new record. */
export const NOT_UPGRADED = 'does not run it yet'

export const proceed = (progress: Progress, forMs?: number): Verdict =>
  forMs === undefined ? { go: true, progress } : { go: true, progress, forMs }

export const wait = (kind: Reason['kind'], progress: Progress, sentence: string, inMs?: number): Wait => ({
  go: false,
  progress,
  reason: { kind, sentence },
  inMs
})

/** Adds facts to the reason of a wait that the caller has just created. */
export function withFacts(waits: Wait, facts: ReasonFacts & Pick<Reason, 'peers'>): Wait {
  Object.assign(waits.reason, facts)
  return waits
}

/** Returns a wait for other peers, which its reason names. */
export const waitFor = (peers: readonly string[], ...rest: Parameters<typeof wait>): Wait =>
  withFacts(wait(...rest), { peers })

export const earlier = (a: number | undefined, b: number | undefined): number | undefined =>
  a === undefined ? b : b === undefined ? a : Math.min(a, b)

/**
 * Adds the time since the last evaluation to `key`, if `mark` shows that the same timer was running at the last evaluation. The
 * total is capped at `limitMs`, so that the progress stops changing and causes no further writes.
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

/** Returns the progress without the given keys, or the same object if it has none of them. */
export const without = (progress: Progress, ...keys: string[]): Progress =>
  keys.some((key) => key in progress)
    ? Object.fromEntries(Object.entries(progress).filter(([key]) => !keys.includes(key)))
    : progress
