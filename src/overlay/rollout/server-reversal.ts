/**
 * Reverses `beforeStop` if the old version of a server keeps running after all (SPEC X7). That hook may have drained the server,
 * which then looks healthy but takes no work.
 *
 * `handedOver` in the object's state is durable before the hook starts. It is cleared by the commit, or when `afterAbort` has
 * succeeded, so the reversal also follows a crash of the peer. `afterAbort` never runs during an attempt. If the version has no
 * such hook, the operator is told instead, until the operator restarts the server.
 */
import { hasAfterAbort } from '../../upgrade/server.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import { shortened } from '../../waiting-times.ts'
import type { Done } from '../protocol/events.ts'
import type { ObjectState } from '../protocol/lifecycle.ts'
import type { FutureSosOwner } from './future-sos.ts'

/**
 * How long the reversal waits for the next attempt at the same version. A hook that responds with "not yet" usually watches a
 * drain that it has started, and a reversal between two runs would undo that progress.
 */
const NEXT_ATTEMPT_MS = 10_000
/** The delays before `afterAbort` runs again after it has responded with "not yet", and after it has failed. */
const [NOT_YET_MS, BROKEN_MS] = [1_000, 30_000]

/** A `beforeStop` hook whose effect may still be in force. */
export interface Unreversed {
  /** The version that the hook belongs to. */
  version: number
  /** Why `afterAbort` has failed, or undefined if the version has no such hook. */
  failure: string | undefined
}

export class ServerReversal {
  readonly #owner: FutureSosOwner
  #isRunning = false
  #attemptEndedAt: number | undefined
  #retryAt = 0
  #failure: string | undefined

  constructor(owner: FutureSosOwner) {
    this.#owner = owner
  }

  get isRunning(): boolean {
    return this.#isRunning
  }

  /** The hook that needs an operator's attention, if there is one. */
  get unreversed(): Unreversed | undefined {
    const { handedOver } = this.#owner.state
    if (handedOver === undefined || (handedOver.isReported !== true && this.#failure === undefined)) return undefined
    return { version: handedOver.version, failure: this.#failure }
  }

  /** Whether the hook of the running version has run for a turn, and is about to be reversed. */
  get isDue(): boolean {
    const { handedOver, current } = this.#owner.state
    return handedOver !== undefined && handedOver.entry === current?.entry && handedOver.isReported !== true
  }

  get needsRestart(): boolean {
    return this.isDue && !this.#hasHook(this.#owner.state.handedOver!)
  }

  /** Called before the `beforeStop` hook of the running version starts. An `afterAbort` hook that is already due stays due. */
  onOwnHandOver(): void {
    const { handedOver, current } = this.#owner.state
    this.#attemptEndedAt = undefined
    if (handedOver !== undefined && this.#hasHook(handedOver)) return
    const { version, entry } = current!
    this.#owner.persistState({ ...this.#owner.state, handedOver: { version, entry } })
  }

  /**
   * Called when the server starts again during a turn, which is all that a version without `afterAbort` gets.
   * @param isCompletion whether this is the restart for which the hook ran. As after an upgrade, nothing is then reversed.
   */
  onRestart(isCompletion: boolean): void {
    const { handedOver } = this.#owner.state
    if (handedOver !== undefined && (!this.#hasHook(handedOver) || (isCompletion && this.isDue))) this.#clear()
  }

  /**
   * Called when the peer starts, which is the remedy that the operator was given, and after each commit.
   * @param isUnit whether the server's own unit runs it, in which case the server has not restarted with the peer
   */
  onStart(isUnit: boolean): void {
    this.#failure = undefined
    if (!isUnit && this.#owner.state.handedOver?.isReported === true) this.#clear()
  }

  /** Called before the `beforeStop` hook of a version starts. */
  onHandOver({ version, entry }: LineageVersion): void {
    const { state } = this.#owner
    this.#attemptEndedAt = this.#failure = undefined
    this.#retryAt = 0
    if (state.handedOver?.entry !== entry.hash)
      this.#owner.persistState({ ...state, handedOver: { version, entry: entry.hash } })
  }

  /** The hook may have failed only because the server was still starting. */
  onReady(): void {
    this.#retryAt = 0
  }

  /** Returns the state for the stop of the server. If the upgrade fails later, the restart is all that a version without the hook gets. */
  withStop(state: ObjectState): ObjectState {
    const { handedOver, ...stopped } = state
    return handedOver === undefined || this.#hasHook(handedOver) ? state : stopped
  }

  /** Runs the hook, or reports that there is none, once that is due. Returns the time of the next run. */
  advance(now: number): number {
    const never = Number.POSITIVE_INFINITY
    const { state, isServing } = this.#owner
    const { handedOver, phase, object, current } = state
    if (handedOver === undefined || handedOver.isReported === true) return never
    const need = this.#owner.host.turn?.needsHandOver
    if (this.#isRunning || !isServing || 'attempt' in phase || need === 'now') return never
    this.#attemptEndedAt ??= now
    const mayContinue = this.isDue ? need === 'soon' : 'entry' in phase && phase.entry === handedOver.entry
    const dueAt = Math.max(this.#retryAt, mayContinue ? this.#attemptEndedAt + shortened(NEXT_ATTEMPT_MS) : 0)
    if (now < dueAt) return dueAt
    this.#isRunning = this.#hasHook(handedOver)
    if (this.#isRunning)
      this.#owner.run({ command: 'after-abort', object, attempt: current!.attempt, version: handedOver.version })
    else this.#owner.persistState({ ...state, handedOver: { ...handedOver, isReported: true } })
    return never
  }

  onDone({ ok, declined, reason }: Done, now: number): void {
    this.#isRunning = false
    this.#retryAt = now + (declined === true ? NOT_YET_MS : shortened(BROKEN_MS))
    this.#failure = ok || declined === true ? undefined : reason
    if (ok) this.#clear()
  }

  #hasHook({ version, entry }: { version: number; entry: string }): boolean {
    const { host, state } = this.#owner
    return hasAfterAbort(host.log.schemaOf(entry).at(state.object, version)?.upgrade)
  }

  #clear(): void {
    const { handedOver: _, ...state } = this.#owner.state
    this.#owner.persistState(state)
  }
}
