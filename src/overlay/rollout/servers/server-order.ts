/**
 * Decides in which order the members of a cluster ask for the permit for a new version (SPEC X6). The leader upgrades last.
 *
 * The `leader` hook comes with the new version and may fail or hang, so nothing here holds a permit while it
 * waits. The leader waits only for members that can upgrade before it. If two members both believe that they are the leader,
 * the member with the lower id upgrades first.
 */

import { peersInReason } from '../../../format.ts'
import { earlier, type Wait, wait, waitFor } from '../../../schedule/verdict.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { propertiesOf } from '../../../wait-kinds.ts'
import { shortened } from '../../../waiting-times.ts'
import type { Done, HookCommand } from '../../protocol/events.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import type { OutageObject } from '../outages/outage-work.ts'
import type { OtherMember } from '../rollout-components.ts'
import { describeDone } from './done-members.ts'

/** How often a waiting leader checks whether it is still the leader. */
const LEADER_POLL_MS = 1_000
/** How long a member waits for other members that may in turn be waiting for it, or may wait forever. */
const PATIENCE_MS = 60_000

type Owner = FutureSosOwner & OutageObject

export class ServerOrder {
  /** The version that the member is about to install. */
  readonly target: LineageVersion
  readonly #owner: Owner
  /**
   * The last result of the `leader` hook. If the hook fails, the member is assumed to be the leader, which at worst delays its
   * own upgrade.
   */
  #leads: { is: boolean; at: number; failure: string | undefined } | undefined
  /** The attempt in which the `leader` hook is running. */
  #asking: number | undefined
  #deferringSince: number | undefined
  #preparedSince: number | undefined

  constructor(owner: Owner, target: LineageVersion) {
    this.target = target
    this.#owner = owner
  }

  /**
   * Whether the other members cannot get a permit because this server is down or still holds its last permit. The outage of another
   * service on this host does not count, because stopping this server would not end it.
   */
  get #blocksOthers(): boolean {
    return !this.#owner.isUp || this.#owner.host.outage.affects(this.#owner)
  }

  /** Returns why a prepared member must not request a permit yet, or undefined if it may. Runs the `leader` hook when that is due. */
  consider(attempt: number, now: number): Wait | undefined {
    const peers = this.#findEarlierMembers(now)
    const leads = this.#leads
    if (peers.length === 0 || leads?.is === false) return this.awaitPreparations(now)
    const dueMs = leads === undefined ? 0 : leads.at + LEADER_POLL_MS - now
    if (dueMs <= 0) this.askLeader(attempt)
    if (leads === undefined) return wait('turn', {}, 'runs the "leader" hook to find out whether it is the leader')
    this.#deferringSince ??= now
    const role = leads.failure === undefined ? 'is the leader' : `may be the leader (${leads.failure})`
    const sentence = `${role}, so it upgrades after ${peersInReason(...peers)}`
    const patienceMs = this.#deferringSince + shortened(PATIENCE_MS) - now
    const inMs = earlier(dueMs > 0 ? dueMs : undefined, patienceMs > 0 ? patienceMs : undefined)
    return waitFor(peers, 'leader', {}, sentence, inMs)
  }

  /**
   * The first member stops only after the others have fetched and checked the version. That shortens the time with mixed
   * versions, and a check that fails on any host halts the rollout before a member has stopped.
   */
  awaitPreparations(now: number): Wait | undefined {
    const { host } = this.#owner
    const { object } = this.#owner.state
    const { version } = this.target
    this.#preparedSince ??= now
    const leftMs = this.#preparedSince + shortened(PATIENCE_MS) - now
    if (leftMs <= 0 || this.#blocksOthers) return undefined
    const members = host.otherMembers(object)
    if (members.some(({ record }) => (record?.objects[object]?.version ?? 0) >= version)) return undefined
    const isPreparing = ({ record, isConnected }: OtherMember): boolean => {
      const state = record?.objects[object]
      if (record === undefined || state === undefined || state.version === 0 || !isConnected) return false
      const isUnderWay = state.phase === 'fetching' || state.why?.kind === 'check'
      return record.head.version < version || (state.target === version && isUnderWay)
    }
    const peers = members.filter(isPreparing).map(({ peer }) => peer)
    if (peers.length === 0) return undefined
    return waitFor(peers, 'turn', {}, `waits for ${peersInReason(...peers)} to check the version`, leftMs)
  }

  /** Returns the hooks that have to agree to the stop once the member holds its permit. */
  listHooks(attempt: number, now: number): HookCommand[] {
    const { object } = this.#owner.state
    const { version, upgrade } = this.target
    const hooks: HookCommand[] = []
    // This member may have become the leader while it was waiting for its permit.
    if (this.#findEarlierMembers(now).length > 0) hooks.push({ command: 'leader', object, attempt, version })
    if (decodeVersion(upgrade).server!.beforeStop !== true) return hooks
    const members = this.#owner.host.otherMembers(object)
    const done = describeDone(members.filter(({ record }) => (record?.objects[object]?.version ?? 0) >= version))
    return [...hooks, { command: 'hand-over', object, attempt, version, done }]
  }

  onLeaderHook({ attempt, ok, declined, reason }: Done, now: number): void {
    if (this.#asking !== attempt) return
    this.#asking = undefined
    this.#leads = { is: declined !== true, at: now, failure: ok || declined === true ? undefined : reason }
  }

  askLeader(attempt: number): void {
    if (this.#asking === attempt) return
    this.#asking = attempt
    this.#owner.run({ command: 'leader', object: this.#owner.state.object, attempt, version: this.target.version })
  }

  /** Returns the members that upgrade before this member if it is the leader. */
  #findEarlierMembers(now: number): string[] {
    const { host } = this.#owner
    const { object } = this.#owner.state
    // A member must not wait for the members that it blocks.
    if (decodeVersion(this.target.upgrade).server!.leader !== true || this.#blocksOthers) return []
    const isPatient = now < (this.#deferringSince ?? now) + shortened(PATIENCE_MS)
    return host.otherMembers(object).flatMap((member) => (this.#goesEarlier(member, isPatient) ? [member.peer] : []))
  }

  #goesEarlier({ peer, record, isConnected }: OtherMember, isPatient: boolean): boolean {
    const { host } = this.#owner
    const { object } = this.#owner.state
    const { version } = this.target
    const state = record?.objects[object]
    // Unreachable members are not waited for here, because the permit protocol already counts them as down.
    if (record === undefined || state === undefined || !isConnected) return false
    if (state.version === 0 || state.version >= version) return false
    if (record.head.version < version) return true
    // The version has failed on that member.
    if (state.target === 0) return false
    if (state.why?.kind === 'leader') return peer < host.self
    const { leaderWaits } = propertiesOf(state.why)
    return leaderWaits === 'always' || (leaderWaits === 'briefly' && isPatient)
  }
}
