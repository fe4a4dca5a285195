/**
 * Decides whether anything will still happen on the known peers without an operator. Endless retries of something that
 * keeps failing do not count, and neither does the expiry of a pause.
 */

import { withoutDeadline } from '../../src/schedule/earlier-releases.ts'
import { propertiesOf } from '../../src/wait-kinds.ts'
import { waitKindOf } from './earlier-releases.ts'
import { isCatchingUp, isDown, isGone, isStayingReady, isSwitching } from './peer-status.ts'
import type { ProblemKind } from './problems/kinds.ts'
import { awaitsRepair, findRepairObstacle } from './repairs.ts'
import { isHalted } from './rollout-halts.ts'
import type { PeerStatus, Status } from './status.ts'
import { isAwayAsPlanned, isOverdue } from './turns.ts'

/** The problems that keep a peer from going on, although its record names a wait that would end by itself. */
const OBSTACLES: ReadonlySet<string> = new Set<ProblemKind>([
  'held',
  'no-majority',
  'postponed',
  'unreversed',
  'overdue-turn',
  'repair-blocked',
  'stalled-stop',
  'unit-stopped'
])

export function continuesByItself(status: Status): boolean {
  const outlook = new Outlook(status)
  return status.peers.some((peer) => !isGone(peer) && outlook.isProgressing(peer))
}

/** Follows the waits in one status from peer to peer. Each wait is judged once. */
class Outlook {
  readonly #status: Status
  readonly #peers: ReadonlyMap<string, PeerStatus>
  readonly #stuck = new Map<string, boolean>()

  constructor(status: Status) {
    this.#status = status
    this.#peers = new Map(status.peers.map((one) => [one.peer, one]))
  }

  isProgressing(peer: PeerStatus): boolean {
    const { at, head, fork } = this.#status
    if (peer.missed) return isAwayAsPlanned(peer, at)
    if (peer.head.version !== head.version && fork.length === 0) return true
    if (this.#isTurnProgressing(peer)) return true
    return Object.entries(peer.objects).some(([object, record]) => {
      // A hand-over is the only part of a switch that names a wait.
      if (isSwitching(record) && record.why === undefined) return true
      // An unready server publishes its fault, and not what its replacement is waiting for.
      const isHeld =
        propertiesOf(record.why).endedBy === 'operator' ||
        !this.#status.log.some(({ version, aborted }) => aborted && version === record.version)
      if (!record.serving && !isHeld && !this.#hasObstacle(peer, object) && awaitsRepair(this.#status, peer, object))
        return findRepairObstacle(this.#status, peer, object) === undefined
      if (peer.conditions?.[object] === 'stalled') return false
      if (isSwitching(record)) return true
      const isStarting = isCatchingUp(record) || isStayingReady(record) || (isDown(record) && record.reason === '')
      if (isStarting) return record.crashes === undefined
      return record.phase !== 'idle' && !this.#isWaitStuck(peer, object)
    })
  }

  #isTurnProgressing(peer: PeerStatus): boolean {
    const { turn, group } = peer
    if (turn === undefined || turn.hasFailed || isOverdue(peer, this.#status.at)) return false
    if (turn.stage !== 'waiting' || group === null) return true
    return !this.#status.peers.some(
      (one) => one !== peer && one.group === group && !isGone(one) && this.#isOutOfService(one)
    )
  }

  /** Whether a member will hold up its group until an operator acts. */
  #isOutOfService(peer: PeerStatus): boolean {
    if (peer.missed) return !isAwayAsPlanned(peer, this.#status.at)
    const isFailing = Object.values(peer.objects).some(
      (one) => one.crashes !== undefined || one.why?.kind === 'killed' || (isDown(one) && one.reason !== '')
    )
    return isFailing || peer.turn?.hasFailed === true || this.#hasObstacle(peer)
  }

  #hasObstacle({ peer }: PeerStatus, object?: string): boolean {
    return (this.#status.fleetProblems ?? []).some(({ kind, subject, severity }) => {
      if (subject.peer !== peer) return false
      const about = kind === 'held' ? subject.name : subject.object
      return (OBSTACLES.has(kind) || (kind === 'disk' && severity === 'bad')) && (about ?? object) === (object ?? about)
    })
  }

  #isWaitStuck(peer: PeerStatus, object: string): boolean {
    const key = `${peer.peer} ${object}`
    if (!this.#stuck.has(key)) {
      // Members that ask for a permit at the same time wait for each other, and the protocol resolves that by itself.
      this.#stuck.set(key, false)
      this.#stuck.set(key, this.#judgeWait(peer, object))
    }
    return this.#stuck.get(key)!
  }

  #judgeWait(peer: PeerStatus, object: string): boolean {
    const record = peer.objects[object]
    if (record === undefined || record.phase === 'idle' || isSwitching(record)) return false
    const { target, why, reason } = record
    const kind = waitKindOf(record) ?? ''
    if (propertiesOf({ kind }).endedBy === 'operator' || this.#hasObstacle(peer, object)) return true
    if (isHalted(this.#status, object, target)) return true
    // A schedule may stop waiting for peers that take too long.
    if (withoutDeadline(reason) !== reason) return false
    const isStuck = (id: string): boolean => {
      const other = this.#peers.get(id)
      // A peer keeps the records of its whole group, so a member without a record has never been seen.
      if (other === undefined || this.#status.rosters.some(({ awaited }) => awaited?.includes(id)))
        return kind === 'permit'
      const { version = 0, phase, failed = [] } = other.objects[object] ?? {}
      const hasFailed = phase === 'idle' && version < target && failed.some((one) => one.version === target)
      return hasFailed || this.#isOutOfService(other) || (version < target && this.#isWaitStuck(other, object))
    }
    return why?.peers.some(isStuck) === true
  }
}
