/**
 * What the host has found out about the next version of a server while the current version runs (SPEC X25, X26): whether its
 * hooks work, and whether it can keep the running process.
 *
 * A version that keeps the process takes nothing out of service, so it usually needs no permit and begins no outage. Nothing here
 * is durable. After a restart of the peer, the next attempt asks the host again.
 */
import type { Done } from '../../protocol/events.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import type { Claim, OutageObject } from '../outages/outage-work.ts'

type Owner = Pick<FutureSosOwner, 'state' | 'host' | 'isServing'> & Pick<OutageObject, 'isUp'>

export class ServerAssessment {
  readonly #owner: Owner
  /** The attempt that can keep the process, according to the host's last report. */
  #keeping: number | undefined
  #hasDoubtfulHooks = false
  #warned: number | undefined

  constructor(owner: Owner) {
    this.#owner = owner
  }

  /** Takes the completion of `copy` or `warm`. Returns it as a failure if the trial of the hooks rules out the version. */
  review(event: Done): Done {
    const { host, state } = this.#owner
    const { attempt, version, keepsProcess, hookFailure } = event
    if (attempt !== state.attempts) return event
    this.#keeping = keepsProcess === true ? attempt : undefined
    this.#hasDoubtfulHooks = hookFailure !== undefined || event.isReadyUnproven === true
    if (hookFailure === undefined) return event
    // A hook may work only with its own version. A member that lags behind must still be able to follow the others.
    const isProven = keepsProcess !== true && this.#mayOverrule && this.#isReadyElsewhere(version)
    if (hookFailure.isAdvisory !== true && !isProven) return { ...event, ok: false, reason: hookFailure.reason }
    if (this.#warned !== attempt)
      host.outbox.alarm('HookTrialFailed', `${state.object} version ${version}: ${hookFailure.reason}`)
    this.#warned = attempt
    return event
  }

  /** The hook may also be wrong only on this host, so a running server stops for it only after the operator's `retry`. */
  get #mayOverrule(): boolean {
    const { statements, self } = this.#owner.host
    const { current, phase } = this.#owner.state
    return current === null || ('entry' in phase && statements.retries(phase.entry, self) > 0)
  }

  #isReadyElsewhere(version: number): boolean {
    const { host, state } = this.#owner
    return host.otherMembers(state.object).some(({ record }) => {
      const other = record?.objects[state.object]
      return other?.serving === true && other.version >= version
    })
  }

  /** Whether the version is committed while the server keeps running. Only a restart is sure to end a drain. */
  keepsProcess(attempt: number | undefined, claim: Claim | undefined): boolean {
    const { state, isServing } = this.#owner
    if (attempt === undefined || attempt !== this.#keeping || claim === undefined) return false
    return isServing && claim.isForced !== true && state.handedOver === undefined
  }

  /** Whether that may happen now, without a permit. A doubtful hook could otherwise make all ready members unready at once. */
  skipsTurn(attempt: number | undefined, claim: Claim, now: number): boolean {
    const { host, isUp } = this.#owner
    if (!this.keepsProcess(attempt, claim) || (isUp && this.#hasDoubtfulHooks)) return false
    return host.outage.findObstacle(claim, now) === undefined
  }
}
