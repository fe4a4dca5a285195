/**
 * Halts a roll-out after a server had to be killed when it was stopped for its upgrade (SPEC X4). The server may have lost what
 * it had not saved yet, and the same would happen to every other member.
 *
 * The member completes its own upgrade, because returning to the old version would only lead to a second kill. The kill is stored
 * and published as a failure of the version that the member runs. Records of every release can carry that, such a record spreads
 * quickly, and `upstart retry` clears it like any other failure.
 */
import { peersInReason } from '../../../format.ts'
import type { Reason } from '../../../schedule/verdict.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { type Failure, type ObjectState, withFailure } from '../../protocol/lifecycle.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import { failureOf, forbidden } from '../objects/target.ts'

type Owner = Pick<FutureSosOwner, 'state' | 'host'>

/** Returns the kill that preceded the current version, unless it has been cleared. */
export const storedKill = ({ current, failures }: ObjectState): Failure | undefined =>
  failures.find(({ entry }) => entry === current?.entry)

/**
 * Returns the state after a kill in the phase `draining`. An upgrade that is resumed skips that phase, and stops a systemd unit in
 * the phase `proving` (X34). A repair must not be halted, so a kill for a repair only raises an alarm.
 */
export function withKill({ state, host }: Owner, reason: string): ObjectState {
  const { phase, object } = state
  if (phase.name !== 'draining' && phase.name !== 'proving') return state
  if (host.log.get(phase.entry)?.manifest.replaces === undefined)
    return withFailure(state, reason.slice(0, 300), host.statements.retries(phase.entry, host.self))
  host.outbox.alarm('ServerKilled', `${object}, at the stop for version ${phase.target}: ${reason}`)
  return state
}

/** Returns the state without the kill if an operator has retried the version since, and otherwise the same state. */
export function withoutRetriedKill({ state, host }: Owner): ObjectState {
  const kill = storedKill(state)
  if (kill === undefined || failureOf(host, state, kill.entry) !== undefined) return state
  return { ...state, failures: state.failures.filter((one) => one !== kill) }
}

/** Says that this member's own kill halts the roll-out, or returns undefined if there is no kill or the roll-out has ended anyway. */
export function describeOwnKill({ state, host }: Owner): Reason | undefined {
  const kill = storedKill(state)
  if (kill === undefined || forbidden(host, kill.entry) !== undefined) return undefined
  return { kind: 'killed', sentence: `halts the roll-out until "upstart retry ${kill.version}": ${kill.reason}` }
}

/** Returns why a kill on any known peer keeps this member from stopping for `target`. This does not depend on the schedule's guard. */
export function findKillHalt(owner: Owner, target: LineageVersion): Reason | undefined {
  if (target.entry.manifest.replaces !== undefined) return undefined
  const own = describeOwnKill(owner)
  if (own !== undefined) return own
  const kills = owner.host.kills(owner.state.object).filter(({ version }) => version <= target.version)
  const [first] = kills
  if (first === undefined) return undefined
  const sentence = `halted until "upstart retry ${first.version}"; ${peersInReason(first.peer)}: ${first.reason}`
  return { kind: 'guard', sentence, peers: kills.map(({ peer }) => peer) }
}
