/**
 * Decides when the `finish` hook of a server runs (SPEC X9).
 *
 * A member that has stored the operator's `finish` statement announces this in its annex, and `finish` runs only when all
 * members have announced it. After its announcement, a member is downgraded only if another member proves that it will never
 * agree to finish (`server-downgrade.ts`).
 */

import { peersInReason } from '../../../format.ts'
import type { Reason } from '../../../schedule/verdict.ts'
import { finishTarget } from '../../../statements/statement.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { isPlacedElsewhere } from '../../../wait-kinds.ts'
import { shortened } from '../../../waiting-times.ts'
import type { FinishStep } from '../../protocol/annex.ts'
import type { Done } from '../../protocol/events.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import { BROKEN_MS, NOT_YET_MS } from '../outages/outage.ts'
import type { OtherMember } from '../rollout-components.ts'

/** One version of a server on this member. A new instance is made for each version with a `finish` hook that the member commits. */
export class ServerFinish {
  readonly #owner: FutureSosOwner
  readonly #current: LineageVersion
  readonly #statementTarget: string
  #isRunning = false
  #retryAt = 0
  /** Why the hook has not succeeded yet, although an operator has asked for it. */
  reason: Reason | undefined

  constructor(owner: FutureSosOwner, current: LineageVersion) {
    this.#owner = owner
    this.#current = current
    this.#statementTarget = finishTarget(current.entry.hash)
  }

  get #isFinished(): boolean {
    return this.#owner.state.finished === this.#current.entry.hash
  }

  /** Returns why this member must not leave its version yet, or undefined if it may. */
  obstacle(): Reason | undefined {
    const { version, entry, upgrade } = this.#current
    const isPending = upgrade.from !== null && !this.#isFinished
    if (!isPending || this.#owner.host.releases.isTakenBack(this.#owner.state.object, entry.hash)) return undefined
    const sentence = `waits until version ${version} is finished: upstart finish ${version}`
    return this.reason ?? { kind: 'unfinished', sentence }
  }

  /**
   * Publishes that this member has given up the option to roll back, and runs the hook once all members have done so. Returns
   * the time of the next run.
   * @param isStaying false while the member is upgrading to another version
   */
  advance(isReady: boolean, isStaying: boolean, now: number): number {
    const never = Number.POSITIVE_INFINITY
    const { host, state } = this.#owner
    const { version, entry } = this.#current
    if (!host.statements.approved(this.#statementTarget) || !isStaying) return never
    host.publish('finish', state.object, { version, step: this.#isFinished ? 'done' : 'agreed' })
    if (this.#isFinished || this.#isRunning) return never
    if (now < this.#retryAt) return this.#retryAt
    const isReplaced = host.releases.isTakenBack(this.#owner.state.object, entry.hash)
    const peers = host.otherMembers(state.object).flatMap((one) => (this.#hasAgreed(one, isReplaced) ? [] : one.peer))
    if (host.lacksRoster) {
      this.reason = { kind: 'finish', sentence: 'runs "finish" once its group has a roster; sign one: upstart roster' }
    } else if (peers.length > 0) {
      const sentence = `waits for ${peersInReason(...peers)} to be ready at version ${version} and to give up the rollback before it runs "finish"`
      this.reason = { kind: 'finish', sentence, peers }
    } else if (isReady) {
      this.#isRunning = true
      this.reason ??= { kind: 'finish', sentence: 'runs the "finish" hook' }
      this.#owner.run({ command: 'finish', object: state.object, attempt: state.current!.attempt, version })
    }
    return never
  }

  #hasAgreed({ record, annex }: OtherMember, isReplaced: boolean): boolean {
    const { object } = this.#owner.state
    const { version } = this.#current
    const state = record?.objects[object]
    // A member that does not know the version may still install an older version.
    if (record === undefined || record.head.version < version) return false
    // The class is not installed on that member.
    if (state === undefined || isPlacedElsewhere(state)) return true
    if (state.version === 0 && state.target === 0) return true
    const said: FinishStep | undefined = annex.finish?.[object]
    if (state.version <= version) return state.serving && said?.version === version
    // A member moves past a version only after finishing it, unless that version was replaced. A later version that this peer
    // does not know proves nothing, because it may be a rollback.
    return state.serving && !isReplaced && state.version <= this.#owner.host.log.head.version
  }

  onDone({ ok, declined, reason, version }: Done, now: number): void {
    if (version !== this.#current.version) return
    this.#isRunning = false
    this.#retryAt = now + (declined === true ? NOT_YET_MS : shortened(BROKEN_MS))
    this.reason = ok ? undefined : { kind: declined === true ? 'finish' : 'hook', sentence: reason }
    if (ok) this.#owner.persistState({ ...this.#owner.state, finished: this.#current.entry.hash })
  }
}
