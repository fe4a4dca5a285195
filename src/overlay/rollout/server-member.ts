/**
 * The rules that an object follows when it is a server, or is about to become a server (SPEC X). `HostedObject` creates this
 * component only for these objects, and consults it at each step of an upgrade.
 *
 * The invariant is that a member keeps its permit from the time it stops until it has been ready again for its minimum ready
 * time. `awaitsReady` in the object's state records this durably, so the phases of the upgrade can finish while the server is
 * still catching up.
 */

import { peersInReason } from '../../format.ts'
import type { ServerConstraint } from '../../schedule/schedule.ts'
import type { Reason, Wait } from '../../schedule/verdict.ts'
import { findDowngrade, findServer, findUnit } from '../../upgrade/server.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import { propertiesOf } from '../../wait-kinds.ts'
import type { Done, MinReady } from '../protocol/events.ts'
import { BEGUN, type ObjectState } from '../protocol/lifecycle.ts'
import type { FutureSosOwner } from './future-sos.ts'
import type { FellowMember } from './rollout-components.ts'
import { forbidDowngrade, listRestricted } from './server-downgrade.ts'
import { ServerFinish } from './server-finish.ts'
import { describeOwnKill, findKillHalt, withKill, withoutRetriedKill } from './server-kill.ts'
import { describeMinReady, endMinReady, type MinReadyOwner } from './server-min-ready.ts'
import { type ReadinessEvent, ServerReadiness } from './server-readiness.ts'
import { ServerReversal } from './server-reversal.ts'
import { ServerTurn } from './server-turn.ts'

/** The committed version, if it is a server. */
interface RunningServer {
  readonly recipe: ServerConstraint
  readonly isUnit: boolean
  readonly readiness: ServerReadiness
  readonly finish: ServerFinish
}

export class ServerMember {
  readonly reversal: ServerReversal
  readonly #owner: FutureSosOwner & MinReadyOwner
  #running: RunningServer | undefined
  #turn: ServerTurn | undefined

  constructor(owner: FutureSosOwner & MinReadyOwner) {
    this.#owner = owner
    this.reversal = new ServerReversal(owner)
  }

  /** Called when the peer starts, and after each commit. */
  onVersion(current: LineageVersion | undefined, now: number): void {
    const server = findServer(current?.upgrade)
    const { host, state } = this.#owner
    if (state.rolledBack !== undefined) host.publishRollback(state.object, state.rolledBack)
    if (state.stayedReady !== undefined) host.publishStayedReady(state.object, state.stayedReady)
    const isUnit = findUnit(current?.upgrade) !== undefined
    this.reversal.onStart(isUnit)
    this.#turn = undefined
    this.#running =
      current === undefined || server === undefined
        ? undefined
        : {
            recipe: server,
            isUnit,
            readiness: new ServerReadiness(now),
            finish: new ServerFinish(this.#owner, current, server)
          }
  }

  /** Adds the server-specific fields to the state that a commit is about to store. */
  withCommit({ handedOver: _, ...state }: ObjectState): ObjectState {
    const { version, entry } = state.current!
    const committed = this.#owner.host.log.schemaOf(entry).at(state.object, version)!
    const isRolledBack = this.#owner.state.current !== null && findDowngrade(committed.upgrade) !== undefined
    return {
      ...state,
      restricted: listRestricted(this.#owner, committed),
      ...(isRolledBack ? { rolledBack: version } : {}),
      ...(state.awaitsReady === true ? { isUnproven: true, minReady: 'pending' } : {})
    }
  }

  /** Adds the server-specific fields to the state in which the old version stops. */
  withStop(state: ObjectState): ObjectState {
    return state.current === null ? state : { ...this.reversal.withStop(state), awaitsReady: true }
  }

  /** Called when the old version has stopped for the upgrade. The next transition makes the result durable. */
  onDrained({ killed }: Done): void {
    if (killed !== undefined) this.#owner.updateState(withKill(this.#owner, killed), false)
  }

  /** Why a ready member holds up the roll-out of its version, or undefined if it does not. */
  get hold(): Reason | undefined {
    const owner = this.#owner
    if (!this.isReady || owner.host.log.schema.replaced.has(owner.state.current!.entry)) return undefined
    return describeOwnKill(owner) ?? (this.#running && describeMinReady(owner, this.#running.readiness))
  }

  /** This and the next three values are undefined unless the current version is a server. */
  get recipe(): ServerConstraint | undefined {
    return this.#running?.recipe
  }
  get minReady(): MinReady | undefined {
    return this.#running?.readiness.minReady
  }
  get pid(): number | undefined {
    return this.#running?.readiness.pid
  }
  get strandedAt(): number | undefined {
    return this.#running?.readiness.strandedAt
  }

  /** Whether the server's own systemd unit runs it. */
  get isUnit(): boolean {
    return this.#running?.isUnit === true
  }

  /** Whether the server and its clients are unaffected by a stop of the peer, because systemd runs it and the peer holds no port for it. */
  get outlivesPeer(): boolean {
    return this.isUnit && this.recipe?.ports === undefined
  }

  /** Whether the object counts as up for the other members. */
  get isReady(): boolean {
    return this.#owner.isServing && (this.#running?.readiness.isReady ?? true)
  }

  /** The reason why a server is not ready or has not finished, or undefined if there is none. */
  get reason(): string | Reason | undefined {
    return this.isReady ? this.#running?.finish.reason : this.#running?.readiness.reason
  }

  onProbed(event: ReadinessEvent, now: number): void {
    if (event.version !== this.#owner.state.current?.version) return
    if (event.ready && !this.isReady) this.reversal.onReady()
    this.#running?.readiness.onProbed(event, now)
  }

  /** @param fault why the server exited, or an empty string if the peer stopped it */
  onStopped(fault: string, now: number): void {
    const { state } = this.#owner
    if (fault !== '' && state.minReady === 'pending') this.#owner.persistState({ ...state, minReady: 'crashed' })
    this.#running?.readiness.onStopped(fault, now)
  }

  /** Releases the permit once that is due, and advances `afterAbort` and `finish`. Returns the time of the next run. */
  advance(now: number): number {
    const isStaying = !BEGUN.has(this.#owner.state.phase.name)
    this.#persistChange(withoutRetriedKill(this.#owner))
    if (isStaying && this.isReady) this.#onReady(now)
    const reversalAt = this.reversal.advance(now)
    if (this.#running === undefined) return reversalAt
    const { readiness, finish } = this.#running
    const strandedAt = readiness.strandedAt > now ? readiness.strandedAt : Number.POSITIVE_INFINITY
    return Math.min(strandedAt, reversalAt, finish.advance(this.isReady, isStaying, now))
  }

  #onReady(now: number): void {
    const owner = this.#owner
    const { stayedReady: before } = owner.state
    this.#persistChange(endMinReady(owner, this.#running?.readiness, now))
    const { awaitsReady, isUnproven, ...state } = owner.state
    if (state.stayedReady !== before) owner.host.publishStayedReady(state.object, state.stayedReady!)
    if (awaitsReady !== true) return
    // After a kill, the permit also halts the members that run an earlier release and have no guard.
    const isKept =
      state.minReady !== undefined || (describeOwnKill(owner) !== undefined && this.#findMembersBehind().length > 0)
    if (!isKept) owner.persistState(state)
    else if (isUnproven === true) owner.persistState({ ...state, awaitsReady })
  }

  #persistChange(state: ObjectState): void {
    if (state !== this.#owner.state) this.#owner.persistState(state)
  }

  /**
   * Whether the member installs this version without a new permit, and skips the leader rule and `beforeStop` (X5). This is
   * needed when a faulty version has cost the cluster its quorum: no member is then ready, so that version could otherwise
   * never be replaced.
   */
  isStranded(target: LineageVersion, now: number): boolean {
    if (this.#running === undefined || this.isReady || target.entry.manifest.replaces === undefined) return false
    const { awaitsReady, isUnproven, minReady } = this.#owner.state
    const hasBeenReady = awaitsReady !== true || (minReady !== undefined && isUnproven !== true)
    return !hasBeenReady || this.#running.readiness.strandedAt <= now
  }

  /**
   * Returns the reason why the member must not stop for this version even if the schedule allows it, or undefined if the member
   * may stop.
   */
  obstacle(target: LineageVersion, now: number): Reason | undefined {
    const { host, state } = this.#owner
    if (state.current === null) return undefined
    const forbidden = forbidDowngrade(this.#owner, target)
    if (forbidden !== undefined) return { kind: 'downgrade', sentence: `refuses the rollback: ${forbidden}` }
    if (this.reversal.isRunning)
      return { kind: 'turn', sentence: 'waits for the "afterAbort" hook of the last attempt' }
    const unfinished = findKillHalt(this.#owner, target) ?? this.#running?.finish.obstacle()
    if (unfinished !== undefined || this.isStranded(target, now)) return unfinished
    // If an attempt did not commit, the next attempt may reuse its permit. Waiting for the old version to become ready could
    // take forever.
    if (state.awaitsReady === true && (state.isUnproven === true || host.permit.mayResume(now) !== true))
      return { kind: 'ready', sentence: 'waits until its last upgrade is complete' }
    if (state.minReady !== undefined) return this.#obstacleWithinMinReady()
    const peers = this.#findMembersBehind()
    if (peers.length > 0) {
      const sentence = `waits for ${peersInReason(...peers)} to reach version ${state.current.version}, so that the cluster never mixes three versions`
      return { kind: 'turn', sentence, peers }
    }
    if (findServer(target.upgrade)?.leader !== true || !host.lacksGroup) return undefined
    const sentence = 'its server has a leader, but this peer has no group; start every member with the same --group'
    return { kind: 'permit', sentence }
  }

  /**
   * Within its minimum ready time, a member leaves only a version that has been replaced. It uses the permit that it still holds.
   * Members may have gone down since that permit was granted, so they are counted again.
   */
  #obstacleWithinMinReady(): Reason | undefined {
    const { host, state } = this.#owner
    if (!host.log.schema.replaced.has(state.current!.entry))
      return this.hold ?? { kind: 'ready', sentence: 'waits until its last upgrade is complete' }
    const isDown = ({ record, isConnected }: FellowMember): boolean =>
      record === undefined ||
      !isConnected ||
      Object.values(record.objects).some(({ serving, why }) => !serving || propertiesOf(why).member === 'down')
    const peers = host.fellowMembers(state.object).flatMap((member) => (isDown(member) ? [member.peer] : []))
    if (peers.length < host.permit.state.unavailable) return undefined
    return {
      kind: 'permit',
      sentence: `holds its permit, but waits for ${peersInReason(...peers)} to be ready for long enough`,
      peers
    }
  }

  /**
   * The members that have not yet reached the version that this member runs. Vendors support a mix of only two consecutive
   * versions, so no member upgrades further ahead. The exception is a version that has been replaced: a member upgrades from it
   * immediately, because the other members will never run it.
   */
  #findMembersBehind(): string[] {
    const { host, state } = this.#owner
    const { version, entry } = state.current!
    if (this.#running === undefined || host.log.schema.replaced.has(entry)) return []
    const isBehind = ({ record }: FellowMember): boolean => {
      const { version: runs = 0, why } = record?.objects[state.object] ?? {}
      return runs > 0 && runs < version && propertiesOf(why).member !== 'exempt'
    }
    return host.fellowMembers(state.object).flatMap((member) => (isBehind(member) ? [member.peer] : []))
  }

  /** Returns why a prepared member must not request a permit yet, or undefined if it may. */
  awaitTurn(target: LineageVersion, attempt: number, now: number): Wait | undefined {
    return this.#turnFor(target, now)?.consider(attempt, now)
  }

  /** Called when the member is about to stop. Returns whether hooks have to agree first. If so, `onHook` reports their result. */
  askHooks(target: LineageVersion, attempt: number, now: number): boolean {
    return this.#turnFor(target, now)?.begin(attempt, now) ?? false
  }

  /** @param isStopping whether `askHooks` started the hook */
  onHook(event: Done, isStopping: boolean, now: number): 'stop' | 'wait' | 'pending' {
    if (event.command === 'after-abort') this.reversal.onDone(event, now)
    else if (event.command === 'finish') this.#running?.finish.onDone(event, now)
    else return this.#turn?.onDone(event, isStopping, now) ?? 'pending'
    return 'pending'
  }

  /** Returns undefined if no hook applies. A server that is not running has nothing to hand over. */
  #turnFor(target: LineageVersion, now: number): ServerTurn | undefined {
    const server = findServer(target.upgrade)
    const owner = this.#owner
    if (server === undefined || !owner.isServing || this.isStranded(target, now)) return undefined
    if (this.#turn?.entry !== target.entry.hash)
      this.#turn = new ServerTurn({
        host: owner.host,
        object: owner.state.object,
        version: target.version,
        entry: target.entry.hash,
        server,
        blocksOthers: () => !this.isReady || owner.state.awaitsReady === true || owner.host.turn?.hasBegun === true,
        run: (command) => {
          if (command.command === 'hand-over') this.reversal.onHandOver(target)
          owner.run(command)
        }
      })
    return this.#turn
  }
}
