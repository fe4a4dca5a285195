/** The usual way to switch: the old version stops before the new one starts (SPEC L2, L3, Z3). */
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { attemptOf } from '../../protocol/lifecycle.ts'
import type { CurrentObject } from '../objects/current-object.ts'
import type { FutureSimulationObjects } from '../objects/future-sos.ts'
import type { Claim } from '../outages/outage-work.ts'
import { UNCONFIRMED } from '../permits/own-permit.ts'
import type { ObjectHost } from '../rollout-components.ts'
import type { Switch, SwitchControls } from './switch.ts'

const NEVER = Number.POSITIVE_INFINITY
const COMPARING = 'the migrated data is being compared with the old data'

/** The parts of a hosted object that this switch needs. */
export interface StoppingObject {
  readonly host: Pick<ObjectHost, 'adopted' | 'permit' | 'rehearsals'>
  readonly current: Pick<CurrentObject, 'service' | 'stop' | 'drainCommand'>
  readonly futureSos: Pick<FutureSimulationObjects, 'loaded'>
  reason: string | undefined
  pastOf(version: number): readonly number[]
}

/**
 * Takes the object out of service, drains it, transforms its state, proves the new version, compares the data, and commits. The methods are in that
 * order. Each phase is stored before its command runs, and the old state is never modified, so the steps from `transform` on can be
 * repeated after a crash.
 */
export class StopFirstSwitch implements Switch {
  awaits: Switch['awaits']
  protected readonly attempt: SwitchControls
  readonly #object: StoppingObject
  readonly #longPause: string | undefined
  #isComparing = false

  /** @param longPause why the host expects a long pause, if it does */
  constructor(attempt: SwitchControls, object: StoppingObject, longPause: string | undefined) {
    this.attempt = attempt
    this.#object = object
    this.#longPause = longPause
  }

  begin(target: LineageVersion, now: number): void {
    const claim = this.attempt.claim(target, now)
    if (claim === undefined) return this.stop()
    if (!this.attempt.isAdmitted(claim, now)) return this.attempt.waitAgain()
    if (this.#longPause !== undefined && this.#isServing) this.#object.reason = this.#longPause
    this.beginOutage(target, claim, now)
  }

  protected beginOutage(_target: LineageVersion, claim: Claim, now: number): void {
    this.attempt.beginOutage({ start: () => this.stop() }, claim, now)
  }

  protected stop(): void {
    const wasServing = this.#isServing
    this.awaits = undefined
    this.attempt.consumeCopy()
    this.#object.current.stop()
    this.onStopped?.()
    if (wasServing) this.#drain()
    else if (this.#adoptionStep === 'prepared') this.awaits = 'data'
    else this.#beginTransform()
  }

  protected onStopped?(): void

  #drain(): void {
    this.attempt.enter({ name: 'draining', ...attemptOf(this.attempt.state) })
    this.attempt.run(this.#object.current.drainCommand(), () => this.#beginTransform())
  }

  #beginTransform(): void {
    this.awaits = undefined
    this.attempt.enter({ name: 'transforming', ...attemptOf(this.attempt.state) })
    this.transform()
  }

  /** This is also the first step of an attempt that repeats an interrupted one. */
  transform(): void {
    const { id, state } = this.attempt
    const { current, futures } = state
    const from = current === null ? null : { attempt: current.attempt, version: current.version, future: futures }
    const location = { ...this.#object.host.adopted.flagOf(state), ...this.inPlace }
    this.attempt.run({ command: 'transform', ...id, from, ...location }, () => this.#prove())
  }

  #prove(): void {
    const { id } = this.attempt
    this.attempt.enter({ ...attemptOf(this.attempt.state), name: 'proving' })
    const past = this.#object.pastOf(id.version)
    // The future simulation objects above the new version keep running, with the new version as their delegate.
    const future = this.#object.futureSos.loaded().filter((one) => one > id.version)
    this.attempt.run({ command: 'prove', ...id, past, future, ...this.inPlace }, () => this.#compare())
  }

  /** The new version has started, and has had no call. It is committed only if it has kept this host's data (L55). */
  #compare(): void {
    const verdict = this.#object.host.rehearsals?.judgeAttempt(this.attempt.state) ?? { step: 'commit' }
    if (this.#isComparing || verdict.step === 'wait')
      this.#object.reason = verdict.step === 'wait' ? COMPARING : undefined
    this.#isComparing = verdict.step === 'wait'
    if (verdict.step === 'commit') this.commit()
    if (verdict.step === 'return') this.attempt.rollBack(verdict.reason)
  }

  protected commit(): void {
    this.attempt.commit()
  }

  // ---- steps that no completion triggers

  /** Takes over an attempt whose old version had already stopped when the peer restarted. */
  resume(): void {
    this.awaits = 'confirmation'
  }

  advance(now: number): number {
    if (this.awaits === 'data' && this.#adoptionStep === 'given') this.#beginTransform()
    if (this.#isComparing) {
      this.#compare()
      // The parts of the peer that run before its objects have not seen this commit or rollback yet.
      return this.#isComparing ? NEVER : now
    }
    return this.awaits === 'confirmation' ? this.confirmPermit(now) : NEVER
  }

  /**
   * The disk may be an older copy whose permit has since been released (P12). In that case the old version serves, and the upgrade
   * requests a new permit. Returns the time of the next run.
   */
  protected confirmPermit(now: number): number {
    const isAllowed = this.attempt.state.current === null || this.#object.host.permit.mayResume(now)
    if (typeof isAllowed === 'number') {
      this.#object.reason = UNCONFIRMED
      return isAllowed
    }
    this.awaits = undefined
    this.#object.reason = undefined
    if (isAllowed) this.transform()
    else this.attempt.rollBack('members of its group did not confirm the permit that it held before it restarted')
    return NEVER
  }

  /** The directory that the new version keeps using, or undefined if its state is built in a new one. */
  protected get inPlace(): { inPlace: number } | undefined {
    return undefined
  }
  get #isServing(): boolean {
    return this.#object.current.service === 'serving'
  }
  get #adoptionStep(): string | undefined {
    return this.#object.host.adopted.all.get(this.attempt.state.object)?.step
  }
}
