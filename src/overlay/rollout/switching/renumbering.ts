/** The way to take a rollback without a restart, for an object that has never left the code that the rollback restores (SPEC L27). */
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { Done, HostCommand } from '../../protocol/events.ts'
import type { CurrentObject } from '../objects/current-object.ts'
import type { Switch, SwitchControls } from './switch.ts'

interface RenumberedObject {
  readonly current: Pick<CurrentObject, 'canRenumber' | 'refuseRenumbering'>
  pastOf(version: number): readonly number[]
  commit(directory: number, hostedPast: readonly number[]): void
  run(command: HostCommand): void
}

/**
 * Tries the version in the running process, commits, and then gives the process its new number. Nothing is taken out of service, so
 * this needs neither a preparation nor a permit.
 */
export class RenumberingSwitch implements Switch {
  readonly #attempt: SwitchControls
  readonly #object: RenumberedObject

  constructor(attempt: SwitchControls, object: RenumberedObject) {
    this.#attempt = attempt
    this.#object = object
  }

  begin({ version, entry }: LineageVersion): void {
    const onDone = (event: Done, now: number): void => this.#onTried(entry.hash, event, now)
    const past = this.#object.pastOf(version)
    this.#attempt.run({ command: 'renumber', ...this.#attempt.id, past, isTrial: true }, onDone, onDone)
  }

  #onTried(entry: string, { ok }: Done, now: number): void {
    const { current } = this.#object
    // After a failed trial, the ordinary upgrade finds out whether the version is at fault.
    if (!ok) current.refuseRenumbering(entry)
    const target = this.#attempt.confirmTarget(now)
    if (target === undefined || !current.canRenumber(target)) return this.#attempt.waitAgain()
    const { id, state } = this.#attempt
    const past = this.#object.pastOf(target.version)
    this.#object.commit(state.current!.attempt, past)
    this.#object.run({ command: 'renumber', ...id, past, isTrial: false })
  }
}
