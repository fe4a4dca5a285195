/** Carries out an operator's order to put data of an earlier state back into the present one (SPEC L57). */

import type { RecoveryOrder } from '../../../statements/recovery-order.ts'
import { explainUnrecoverable } from '../../../upgrade/version-facts.ts'
import type { Done, HostCommand } from '../../protocol/events.ts'
import { MOST_INTERRUPTIONS, type RecoveryResult } from '../../protocol/lifecycle.ts'
import type { UpgradeOwner } from './upgrade.ts'

const MAX_REASON = 600

export interface RecoveryOwner extends UpgradeOwner {
  recovery: Recovery | undefined
  readonly upgrade: { wish: unknown; abandonCopy(): void } | undefined
  /** Makes the directory of an attempt current, in one durable write with the result. */
  commitRecovery(attempt: number, result: RecoveryResult): void
  onRecovered(served: Done, now: number): void
}

/**
 * A recovery is a switch from a version to the same version. The host copies the state while the object serves. Under the outage it
 * then drains the object, writes the data into the copy, and proves the version on it. The old state is never modified.
 *
 * Only the commit is durable. A restart of the peer before it deletes the copy, and ends the order, which names one incarnation.
 */
export class Recovery {
  /** When the last copy was complete. */
  copiedAt = Number.NEGATIVE_INFINITY
  readonly #owner: RecoveryOwner
  readonly #hash: string
  readonly #order: RecoveryOrder
  #step: 'ordered' | 'copying' | 'copied' | 'warming' | 'stopped' | 'committed' | 'over' = 'ordered'
  /** It is 0 until the host has been told to build a new directory. */
  #attempt = 0
  /** The simulation objects whose state the copy has. */
  #hosted = ''
  #lostCopies = 0
  #past: readonly number[] | undefined
  #awaited: { name: HostCommand['command']; proceed(event: Done, now: number): void } | undefined

  /** @param hash that of the directive */
  constructor(owner: RecoveryOwner, hash: string, order: RecoveryOrder) {
    this.#owner = owner
    this.#hash = hash
    this.#order = order
  }

  /** Whether the outage has begun for it. Nothing else may then change the object. */
  get isSwitching(): boolean {
    return this.#step === 'warming' || this.#step === 'stopped' || this.#step === 'committed'
  }

  get isCommitted(): boolean {
    return this.#step === 'committed'
  }

  get isCopying(): boolean {
    return this.#step === 'copying'
  }

  get isOver(): boolean {
    return this.#step === 'over'
  }

  /** Returns why the order can no longer be carried out. */
  findRefusal(): string | undefined {
    const { state, host } = this.#owner
    if (state.current?.version !== this.#order.version) return `the host no longer runs version ${this.#order.version}`
    return explainUnrecoverable(host.log.schemaOf(state.current.entry).at(state.object, this.#order.version)!.upgrade)
      ?.problem
  }

  /**
   * A withheld simulation object has state, but no process that a copy could follow. An object may also crash more often than a
   * copy can complete, and new copies would then hold its upgrades back forever. In both cases, the copy is made during the downtime.
   */
  get #canCopyAhead(): boolean {
    const { isServing, state } = this.#owner
    return isServing && state.withheld.length === 0 && this.#lostCopies < MOST_INTERRUPTIONS
  }

  /** Takes the steps that precede the request for a permit. Returns what they are waiting for, or undefined if all are done. */
  prepare(): string | undefined {
    const owner = this.#owner
    owner.recovery = this
    owner.upgrade?.abandonCopy()
    if (owner.upgrade !== undefined) owner.upgrade.wish = undefined
    if (!this.#canCopyAhead || this.#hosted !== owner.current.hosted) this.#dropCopy()
    if (this.#canCopyAhead && this.#step === 'ordered') {
      this.#step = 'copying'
      this.#hosted = owner.current.hosted
      this.#run({ command: 'copy', ...this.#id(), future: owner.futureSos.loaded() }, (_, now) => {
        this.#step = 'copied'
        this.copiedAt = now
      })
    }
    return this.isCopying ? 'copies its state' : owner.decision.dataUse?.sentence
  }

  /** @param findObstacle returns why the object may no longer stop */
  begin(findObstacle: (now: number) => string | undefined): void {
    if (this.#step !== 'copied') return this.#stop()
    this.#step = 'warming'
    this.#run({ command: 'warm', ...this.#id(), ...this.#links() }, (_, now) => {
      const obstacle = this.#owner.decision.dataUse?.sentence ?? findObstacle(now)
      if (obstacle === undefined) this.#stop()
      else this.fail(`it could not stop: ${obstacle}`)
    })
  }

  #stop(): void {
    const { current, isServing } = this.#owner
    this.#step = 'stopped'
    current.stop()
    if (isServing) this.#run(current.drainCommand(), () => this.#write())
    else this.#write()
  }

  #write(): void {
    const { current, futures } = this.#owner.state
    const from = { attempt: current!.attempt, version: current!.version, future: futures }
    this.#run({ command: 'transform', ...this.#id(), from }, () =>
      this.#run({ command: 'prove', ...this.#id(), ...this.#links() }, () => this.#commit())
    )
  }

  #commit(): void {
    this.#step = 'committed'
    this.#owner.current.onReplaced(this.#past!)
    this.#owner.commitRecovery(this.#attempt, { order: this.#hash, outcome: 'done' })
    const { recovery: _, ...id } = this.#id()
    this.#run({ command: 'serve', ...id }, (event, now) => {
      this.#end()
      this.#owner.onRecovered(event, now)
    })
  }

  /** Returns whether the completion was that of a command of this recovery. */
  onDone(event: Done, now: number): boolean {
    const awaited = this.#awaited
    const isOwn = event.command === 'drain' || event.attempt === this.#attempt
    if (awaited?.name !== event.command || !isOwn) return false
    this.#awaited = undefined
    if (event.ok || event.command === 'serve' || event.command === 'abandon') awaited.proceed(event, now)
    else if (event.command === 'copy' && event.interrupted === true) this.onCopyLost(event.attempt)
    else this.fail(event.command === 'prove' ? `it did not start on the recovered data: ${event.reason}` : event.reason)
    return true
  }

  /** The copy follows one process, so it is of no use once that has exited. Under the outage, the object is not started again. */
  onDied(): void {
    if (this.#step === 'warming') this.#owner.current.stop()
    else this.onCopyLost(this.#attempt)
  }

  /** Under the outage, `warm` or `transform` copies the state again. */
  onCopyLost(attempt: number): void {
    if (attempt === 0 || attempt !== this.#attempt || this.isSwitching) return
    this.#lostCopies += 1
    this.#dropCopy()
  }

  #dropCopy(): void {
    if (this.#attempt > 0) this.#owner.run({ command: 'abandon', object: this.#order.object, attempt: this.#attempt })
    this.#step = 'ordered'
    this.#attempt = 0
    this.#awaited = undefined
  }

  /** Leaves the state as it was. An object that has stopped for the recovery starts again once the copy is gone. */
  fail(reason: string): void {
    const owner = this.#owner
    const recovery = { order: this.#hash, outcome: 'failed', reason: reason.slice(0, MAX_REASON) } as const
    owner.persistState({ ...owner.state, recovery })
    if (!this.isSwitching) return this.abandon()
    this.#run({ command: 'abandon', object: this.#order.object, attempt: this.#id().attempt }, () => {
      this.#end()
      if (owner.current.service === 'stopped') owner.current.start()
    })
  }

  /** Gives up without starting the object. */
  abandon(): void {
    if (!this.isCommitted) this.#dropCopy()
    this.#end()
  }

  #end(): void {
    this.#step = 'over'
    if (this.#owner.recovery === this) this.#owner.recovery = undefined
  }

  /** Returns the fields with which a command names the attempt. Its number is stored first, so that it is never reused. */
  #id() {
    const { state } = this.#owner
    if (this.#attempt === 0) {
      this.#attempt = state.attempts + 1
      this.#owner.persistState({ ...state, attempts: this.#attempt })
    }
    const recovery = { hash: this.#hash, selection: this.#order }
    return { object: state.object, attempt: this.#attempt, version: this.#order.version, recovery }
  }

  /** The new process keeps the past versions with which it was loaded, even if one is retired meanwhile. */
  #links(): { past: readonly number[]; future: number[] } {
    this.#past ??= this.#owner.pastOf(this.#order.version)
    return { past: this.#past, future: this.#owner.futureSos.loaded() }
  }

  #run(command: HostCommand, proceed: (event: Done, now: number) => void): void {
    this.#awaited = { name: command.command, proceed }
    this.#owner.run(command)
  }
}
