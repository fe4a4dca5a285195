/** What a host stores about the comparisons that follow a commit (SPEC L58). */
import type { HaltingFinding } from '../../upgrade/peer-rehearsal.ts'

/** A column or a field that has been blanked in most rows or entries. */
export interface Blanking extends HaltingFinding {
  /** Its name for `upstart recover --only`. If the name is masked in `text`, it may be users' data, and is never published. */
  readonly item: string
  readonly isMasked: boolean
  readonly count: number
  /** Whether the data shows an ordinary cause, such as finished jobs. That raises no alarm, but does not end one either. */
  readonly isOrdinary: boolean
}

export interface StoredBlanking extends Blanking {
  /** The number of `retry` statements when it was found. Any further one ends it. */
  readonly retries: number
  /** Whether the last comparison has found the values back in their place. */
  readonly isRepaired: boolean
}

export interface LaterComparison {
  /** The committed version, and the hash of its entry. */
  readonly version: number
  readonly entry: string
  /** The version whose state the commit has replaced. */
  readonly from: number
  /** The attempt whose state has last been compared after it had served for a minute. */
  readonly comparedAttempt?: number | undefined
  /** The end of a canary's soak, in Unix milliseconds. It is removed once the comparison at that time has ended. */
  readonly soakEndsAt?: number | undefined
  /** The items whose blanking has been excused in advance. */
  readonly excused: readonly string[]
  readonly findings: readonly StoredBlanking[]
}

/** An object that is gone as a whole is excused by the fields that it had. */
export const isExcusedItem = (excused: readonly string[], item: string): boolean =>
  excused.some((one) => one === item || one.startsWith(`${item}.`))
