/** The way to switch an application without a pause: the new version starts while the old one serves (SPEC Y38). */
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { Done } from '../../protocol/events.ts'
import { MOST_INTERRUPTIONS } from '../../protocol/lifecycle.ts'
import type { CurrentObject } from '../objects/current-object.ts'
import type { FutureSimulationObjects, FutureSosOwner } from '../objects/future-sos.ts'
import type { Switch, SwitchControls } from '../switching/switch.ts'

interface OverlappingObject extends Pick<FutureSosOwner, 'updateState'> {
  readonly current: Pick<CurrentObject, 'handOver'>
  readonly futureSos: Pick<FutureSimulationObjects, 'loaded'>
}

/**
 * Proves the new version next to the old one, asks again whether it may take over, and commits.
 *
 * All of this happens in the phase `warming`, which a peer resumes without counting the crash. Two versions may exhaust the memory
 * of the host, though, so the proof counts as interrupted until it has completed (L20).
 */
export class OverlapSwitch implements Switch {
  warmingSince: number | undefined
  readonly #attempt: SwitchControls
  readonly #object: OverlappingObject
  readonly #past: readonly number[]

  /** @param past the past versions that the new process has loaded */
  constructor(attempt: SwitchControls, object: OverlappingObject, past: readonly number[]) {
    this.#attempt = attempt
    this.#object = object
    this.#past = past
  }

  begin(target: LineageVersion, now: number): void {
    const attempt = this.#attempt
    attempt.consumeCopy()
    const { state, id } = attempt
    if (state.interruptions >= MOST_INTERRUPTIONS)
      return attempt.fail(
        `this node's daemon was stopped ${MOST_INTERRUPTIONS} times while the version started next to the old one`
      )
    this.#object.updateState({ ...state, interruptions: state.interruptions + 1 }, true)
    this.warmingSince = now
    const onDone = (event: Done, at: number): void => this.#onProved(target, event, at)
    attempt.run(
      { command: 'overlap', ...id, past: this.#past, future: this.#object.futureSos.loaded() },
      onDone,
      onDone
    )
  }

  #onProved(target: LineageVersion, event: Done, now: number): void {
    const attempt = this.#attempt
    // The next transition makes this durable.
    this.#object.updateState({ ...attempt.state, interruptions: attempt.state.interruptions - 1 }, false)
    if (!event.ok) return attempt.onFailure(event, now)
    attempt.whenAnswered(target, (at) => this.#confirm(at), now)
  }

  #confirm(now: number): void {
    const attempt = this.#attempt
    const target = attempt.confirmTarget(now)
    const claim = target && attempt.claim(target, now)
    if (claim === undefined || !attempt.isAdmitted(claim, now)) return attempt.waitAgain()
    attempt.beginOutage({ start: () => this.#takeOver() }, claim, now)
  }

  #takeOver(): void {
    this.#attempt.commit(this.#attempt.id.attempt, this.#object.current.handOver())
  }
}
