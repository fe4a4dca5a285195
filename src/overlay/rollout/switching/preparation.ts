/** The work for an object's next version that is done while the current version serves, and that can be thrown away (SPEC L). */
import type { Reason } from '../../../schedule/verdict.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { HostCommand } from '../../protocol/events.ts'
import type { CurrentObject } from '../objects/current-object.ts'
import type { FutureSimulationObjects, FutureSosOwner } from '../objects/future-sos.ts'
import type { ObjectHost } from '../rollout-components.ts'
import type { ServerMember } from '../servers/server-member.ts'

/** The copy may take minutes, so it is made before the permit is requested. Otherwise the rest of the group would have to wait. */
const COPYING: Reason = { kind: 'turn', sentence: 'its state is being copied before it requests a permit' }
const CHECKING: Reason = {
  kind: 'check',
  sentence: 'the new version is being unpacked and checked while the old version runs'
}

/** The parts of a hosted object that a preparation needs. */
interface PreparedObject extends Pick<FutureSosOwner, 'state' | 'isServing' | 'persistState' | 'run'> {
  readonly host: Pick<ObjectHost, 'adopted'>
  readonly current: Pick<CurrentObject, 'hosted'>
  readonly futureSos: Pick<FutureSimulationObjects, 'loaded'>
  readonly server: Pick<ServerMember, 'inPlace'> | undefined
}

/**
 * Copies the state for one version, and then warms that version: new processes load its code, and the copy catches up. The copy is
 * made in the phase `waiting`, and only if the upgrade has to wait for other members. Otherwise warming makes the whole copy.
 *
 * A preparation has one attempt number for its whole life. It outlives a return from `warming` to `waiting`, so that the copy is not
 * made again. It ends when a switch uses the copy, or when the attempt is abandoned. Nothing in it is durable.
 */
export class Preparation {
  readonly attempt: number
  /** When the `warm` command began, for as long as it runs. */
  warmingSince: number | undefined
  readonly #object: PreparedObject
  readonly #target: LineageVersion
  /** The simulation objects in the process at the beginning, each of which owns a part of the state. A new object has no state. */
  readonly #hosted: string | undefined
  /** `due` means that the host must be told to start or resume the copy, and `copied` that the copy has caught up. */
  #step: 'due' | 'copying' | 'copied' | 'warming' = 'due'

  constructor(object: PreparedObject, target: LineageVersion) {
    this.attempt = object.state.attempts + 1
    this.#object = object
    this.#target = target
    this.#hosted = object.state.current === null ? undefined : object.current.hosted
  }

  /** Whether there is a copy that is worth keeping while the object waits. */
  get hasCopy(): boolean {
    return this.#hosted !== undefined
  }
  get isCopying(): boolean {
    return this.#step === 'copying'
  }
  /** Why the permit must not be requested yet, or undefined if the copy has caught up. */
  get obstacle(): Reason | undefined {
    if (this.#step === 'copied') return undefined
    return this.#inPlace === undefined ? COPYING : CHECKING
  }
  get #inPlace(): { inPlace: number } | undefined {
    return this.#object.server?.inPlace
  }

  /** Whether the copy is for this version, and still follows the state of the serving process. */
  isOfUse(target: LineageVersion): boolean {
    if (target.entry.hash !== this.#target.entry.hash) return false
    return this.#object.isServing && this.#hosted === this.#object.current.hosted
  }

  /** Starts or resumes the copy if that is due. */
  copy(): void {
    if (this.#step !== 'due') return
    const { attempt } = this
    const { state } = this.#object
    // Persist the attempt number, so that it is never reused, even after a restart.
    if (state.attempts < attempt) this.#object.persistState({ ...state, attempts: attempt })
    this.#step = 'copying'
    const { version } = this.#target
    const future = this.#object.futureSos.loaded()
    this.#object.run({ command: 'copy', object: state.object, attempt, version, future, ...this.#inPlace })
  }

  onCopied(): void {
    this.#step = 'copied'
  }

  /** Begins to warm, and returns the command that does it. @param past the past versions that the new process hosts */
  warm(past: readonly number[], now: number): HostCommand {
    this.#step = 'warming'
    this.warmingSince = now
    const { object } = this.#object.state
    const { version } = this.#target
    const future = this.#object.futureSos.loaded()
    const location = { ...this.#object.host.adopted.flagOf(this.#object.state), ...this.#inPlace }
    return { command: 'warm', object, attempt: this.attempt, version, past, future, ...location }
  }

  onWarm(): void {
    this.warmingSince = undefined
  }

  /** Keeps the copy until the conditions hold again. A server without a migration has no copy to resume, so it counts as copied. */
  suspend(): void {
    this.#step = this.#inPlace === undefined ? 'due' : 'copied'
  }
}
