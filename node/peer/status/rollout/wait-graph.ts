/**
 * Follows the waits that the peers have published from peer to peer, to find the object at which only an operator can help. Each
 * wait is judged once. Endless retries of something that keeps failing are no progress, and neither is the expiry of a pause.
 */

import { reportsTrouble } from '../../../../src/overlay/protocol/recorded-kill.ts'
import { type AwaitedMembers, NO_AWAITED_MEMBERS, readUnreadiness } from '../../../../src/overlay/protocol/turn.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { isRunHalted } from '../applications/migration-runs.ts'
import { findStoppedMember } from '../health/unready-groups.ts'
import type { ProblemKind } from '../problems/kinds.ts'
import type { DescribedProblem } from '../problems/problem.ts'
import { awaitsRepair, awaitsReplacement } from '../remedies/repairs.ts'
import { findNewestOf } from '../remedies/version-remedies.ts'
import {
  findHiddenWait,
  hostsService,
  isCatchingUp,
  isDown,
  isGone,
  isHalted,
  isStayingReady,
  isStranded,
  isSwitching,
  listAbsentVoters,
  type ObjectWait,
  waitOf
} from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'
import { isAwayAsPlanned, isOverdue } from '../report/turns.ts'

/** The id of the peer at which a chain of waits ends, and the object that cannot go on there. */
export interface Blocker {
  peer: string
  object: string
}

/** The problems that keep a peer from going on, although its record names a wait that would end by itself. */
const BLOCKING: ReadonlySet<string> = new Set<ProblemKind>([
  'held',
  'blocked',
  'no-majority',
  'excluded',
  'postponed',
  'lost-bundle',
  'task',
  'open-database',
  'unreversed',
  'overdue-turn',
  'repair-blocked',
  'stalled-stop',
  'unit-stopped'
])

const isStarting = (record: ObjectRecord): boolean =>
  isCatchingUp(record) || isStayingReady(record) || (isDown(record) && !reportsTrouble(record))

const isFailing = (record: ObjectRecord): boolean =>
  record.crashes !== undefined || record.why?.kind === 'killed' || (isDown(record) && reportsTrouble(record))

/**
 * Returns the members that stand between an upgrade and its permit. If a full annex omits them, the peer is assumed
 * to wait for every member that does not serve steadily.
 */
function findAwaitedByUpgrade(status: Status, peer: PeerStatus, object: string): AwaitedMembers {
  const published = peer.waits[object]?.awaits
  if (published !== undefined) return published
  const { serving, crashes, version, target } = peer.objects[object]!
  // The record of a healthy member names the others as soon as it asks.
  if (serving && crashes === undefined) return NO_AWAITED_MEMBERS
  const stopsNothing = version === 0 || peer.conditions?.[object] === 'stopped'
  if (stopsNothing) return NO_AWAITED_MEMBERS
  const limit = findRollingLimit(status, peer, object)
  if (limit === undefined) return NO_AWAITED_MEMBERS
  const unsteady = status.log.find((one) => one.version === target)!.replaces.length === 0 ? object : undefined
  return { peers: assumeAwaited(status, peer, unsteady), limit }
}

/** Returns how many members the schedule of an object's target lets be unavailable at once. */
function findRollingLimit(status: Status, peer: PeerStatus, object: string): number | undefined {
  const upgrade = status.log.find((one) => one.version === peer.objects[object]!.target)
  const name = upgrade?.classes.find((one) => one.object === object)?.name ?? object
  const constraints = upgrade?.schedules?.[name]?.constraints ?? []
  const limits = constraints.flatMap((one) => (one.kind === 'rolling' ? [one.unavailable] : []))
  return limits.length === 0 ? undefined : Math.min(...limits)
}

const findAwaitedByTurn = (status: Status, peer: PeerStatus): AwaitedMembers =>
  peer.turn?.awaits ?? { peers: assumeAwaited(status, peer), limit: 1 }

/** @param unsteady an object whose members also count between their crashes */
function assumeAwaited(status: Status, peer: PeerStatus, unsteady?: string): string[] {
  if (peer.group === null) return []
  const isInTheWay = (member: PeerStatus): boolean => {
    if (member.missed || member.holdsPermit === true) return true
    if (unsteady !== undefined && member.objects[unsteady]?.crashes !== undefined) return true
    return Object.entries(member.objects).some(([name, { serving }]) => !serving && hostsService(member, name))
  }
  const members = status.peers.filter((one) => one !== peer && one.group === peer.group && !isGone(one))
  return [...listAbsentVoters(status, peer), ...members.filter(isInTheWay).map((one) => one.peer)]
}

export class WaitGraph {
  readonly #status: Status
  readonly #peers: ReadonlyMap<string, PeerStatus>
  readonly #blockers = new Map<string, Blocker | undefined>()
  /** The objects whose waits are being followed, each waiting for the next. */
  readonly #path: { key: string; failing: Blocker | undefined }[] = []
  readonly #looksAhead: boolean

  /** @param looksAhead whether to follow the waits for a permit that the peers have yet to reach, too */
  constructor(status: Status, { looksAhead = false } = {}) {
    this.#status = status
    this.#looksAhead = looksAhead
    this.#peers = new Map(status.peers.map((one) => [one.peer, one]))
  }

  /** Whether an upgrade, a start or a planned stop on any known peer will go on without an operator. */
  isAnyProgressing(): boolean {
    const { at, head, fork, peers } = this.#status
    return peers.some((peer) => {
      if (isGone(peer)) return false
      if (peer.missed) return isAwayAsPlanned(peer, at)
      if (peer.head.version !== head.version && fork.length === 0) return true
      return this.#isTurnProgressing(peer) || Object.keys(peer.objects).some((one) => this.#isProgressing(peer, one))
    })
  }

  /** Returns what keeps an object from its next step until an operator acts, or undefined if nothing does. */
  findBlocker(peer: PeerStatus, object: string): Blocker | undefined {
    const here = { peer: peer.peer, object }
    if (peer.missed) return isAwayAsPlanned(peer, this.#status.at) ? undefined : here
    const record = peer.objects[object]
    if (record === undefined) return undefined
    const key = `${peer.peer} ${object}`
    const start = this.#path.findIndex((one) => one.key === key)
    // Members that ask for a permit at the same time wait for each other. The protocol resolves that, unless one of them is down.
    if (start >= 0) return this.#path.slice(start).find(({ failing }) => failing !== undefined)?.failing
    if (!this.#blockers.has(key)) {
      this.#path.push({ key, failing: isFailing(record) ? here : undefined })
      const verdict = this.#judge(peer, object, record)
      this.#path.pop()
      this.#blockers.set(key, verdict === 'blocked' ? here : verdict)
    }
    return this.#blockers.get(key)
  }

  /** Returns a problem that keeps a peer from going on. @param object the only object that matters */
  findProblem(peer: string, object?: string): DescribedProblem | undefined {
    return this.#status.fleetProblems.find(({ kind, subject, severity }) => {
      if (subject.peer !== peer) return false
      const about = kind === 'held' ? subject.name : subject.object
      return (BLOCKING.has(kind) || (kind === 'disk' && severity === 'bad')) && (about ?? object) === (object ?? about)
    })
  }

  #isProgressing(peer: PeerStatus, object: string): boolean {
    const record = peer.objects[object]!
    return (record.phase !== 'idle' || isStarting(record)) && this.findBlocker(peer, object) === undefined
  }

  #isTurnProgressing(peer: PeerStatus): boolean {
    const { turn } = peer
    if (turn === undefined || turn.hasFailed || isOverdue(peer, this.#status.at)) return false
    return turn.stage !== 'waiting' || this.#listLost(peer, findAwaitedByTurn(this.#status, peer)).length === 0
  }

  /** Returns the awaited members that will not get out of the way, unless they are too few to keep a peer from its permit. */
  #listLost(peer: PeerStatus, { peers, limit }: AwaitedMembers): string[] {
    const absent = listAbsentVoters(this.#status, peer)
    const lost = peers.filter((id) => {
      const member = this.#peers.get(id)
      return absent.includes(id) || (member !== undefined && this.#isOutOfService(member))
    })
    return lost.length >= limit ? lost : []
  }

  /** Whether a member will hold up its group until an operator acts. */
  #isOutOfService(peer: PeerStatus): boolean {
    if (peer.missed) return !isAwayAsPlanned(peer, this.#status.at)
    if (Object.entries(peer.objects).some(([name, one]) => isFailing(one) && this.findBlocker(peer, name))) return true
    if (Object.values(peer.objects).some(isSwitching)) return false
    // A turn that has failed ends with the repair of the object that did not return from it.
    const isRepairDue = Object.entries(peer.objects).some(
      ([name, one]) => isFailing(one) && awaitsRepair(this.#status, peer, name)
    )
    return (peer.turn?.hasFailed === true && !isRepairDue) || this.findProblem(peer.peer) !== undefined
  }

  #judge(peer: PeerStatus, object: string, record: ObjectRecord): Blocker | 'blocked' | undefined {
    if (isStranded(record)) return 'blocked'
    // A hand-over is the only part of a switch that names a wait.
    if (isSwitching(record) && record.why === undefined)
      return record.phase === 'warming' && this.#staysStalled(peer, object) ? 'blocked' : undefined
    // The record of a server with a lasting fault states that fault. Whether its repair gets a permit is among the problems.
    const isHidden = peer.conditions?.[object] !== undefined && !awaitsRepair(this.#status, peer, object)
    const hidden = isHidden ? findHiddenWait(peer, object) : undefined
    const wait = hidden ?? waitOf(peer, object)
    // The record keeps naming a kill, although that does not stop a version that replaces another one.
    if (wait.kind === 'killed' && awaitsReplacement(this.#status, peer, object) && !this.findProblem(peer.peer, object))
      return this.#judgePermit(peer, object)
    if (wait.kind === 'migrateOnce') return this.#isRunHalted(record.target) ? 'blocked' : undefined
    const staysHalted = this.#staysHalted(object, record.target)
    const isHaltPassing = wait.kind === 'guard' && !staysHalted && isHalted(this.#status, object, record.target)
    const isHeld = (wait.endedBy === 'operator' && !isHaltPassing) || this.findProblem(peer.peer, object) !== undefined
    const isAborted = this.#status.log.some(({ version, aborted }) => aborted && version === record.version)
    if (!record.serving && !isHeld && isAborted && awaitsRepair(this.#status, peer, object)) return undefined
    if (peer.conditions?.[object] === 'stalled') return 'blocked'
    if (isSwitching(record)) return undefined
    if (isStarting(record)) return record.crashes === undefined ? undefined : 'blocked'
    if (record.phase === 'idle') return isFailing(record) && !this.#isExcused(peer.peer, object) ? 'blocked' : undefined
    if (isHeld || staysHalted) return 'blocked'
    // A full annex does not say what a server with a fault waits for.
    const isAtPermit = hidden === undefined ? isHidden && record.why === undefined : hidden.kind === 'permit'
    if (isAtPermit) return this.#judgePermit(peer, object)
    for (const id of wait.peers) {
      const missing = wait.kind === 'permit' ? this.#findMissingService(peer, object, id) : undefined
      const blocker = missing ?? this.#judgeAwaited(id, object, record.target, wait)
      if (blocker !== undefined) return blocker
    }
    return this.#looksAhead ? this.#judgePermit(peer, object) : undefined
  }

  /** A member checks the others again after its preparation. A briefly unready member then blocks even a repair (SPEC X5). */
  #staysStalled(peer: PeerStatus, object: string): boolean {
    if (this.findProblem(peer.peer, object)?.kind !== 'stalled-stop') return false
    const lapsed = assumeAwaited(this.#status, peer).filter((id) => {
      const member = this.#peers.get(id)
      return member?.objects[object]?.serving === false && readUnreadiness(member, object) === undefined
    })
    return lapsed.length >= (findRollingLimit(this.#status, peer, object) ?? 1)
  }

  #judgePermit(peer: PeerStatus, object: string): Blocker | undefined {
    const [lost] = this.#listLost(peer, findAwaitedByUpgrade(this.#status, peer, object))
    return lost === undefined ? undefined : { peer: lost, object }
  }

  /** A server that is unready during the stop of another member is expected to recover with that member. */
  #isExcused(id: string, object: string): boolean {
    const peer = this.#peers.get(id)
    return peer !== undefined && findStoppedMember(this.#status, peer, object) !== undefined
  }

  #isRunHalted(version: number): boolean {
    return this.#status.log.some((one) => one.version === version && isRunHalted(this.#status, one))
  }

  #staysHalted(object: string, version: number): boolean {
    const { halts, peers, log } = this.#status
    const lasting = halts.filter(
      (halt) => halt.cause !== 'unhealthy' || !halt.peers.every((id) => this.#isExcused(id, halt.object))
    )
    return isHalted({ halts: lasting, peers, log }, object, version)
  }

  /** Finds another service that a member will not install by itself, and because of which it counts as down for a peer (SPEC P8). */
  #findMissingService(peer: PeerStatus, object: string, id: string): Blocker | undefined {
    const member = this.#peers.get(id)
    if (member === undefined) return undefined
    const missing = Object.entries(member.objects).find(([name, { version, phase }]) => {
      if (name === object || version > 0 || !hostsService(member, name)) return false
      if (!peer.objects[name]?.version || findNewestOf(this.#status, name)?.application !== undefined) return false
      return phase === 'idle' || this.findBlocker(member, name) !== undefined
    })
    return missing && { peer: id, object: missing[0] }
  }

  #judgeAwaited(id: string, object: string, target: number, wait: ObjectWait): Blocker | undefined {
    const there = { peer: id, object }
    const other = this.#peers.get(id)
    // A peer keeps the records of its whole group, so a member without a record has never been seen.
    if (other === undefined || this.#status.rosters.some(({ awaited }) => awaited?.includes(id)))
      return wait.kind === 'permit' ? there : undefined
    const isReplaceable = this.#status.log.some((one) => one.version === target && one.hasIndependentHosts)
    // A domain is the only cohort whose offline members cannot always be replaced (S54).
    if (other.missed && isReplaceable && wait.kind !== 'domains') return undefined
    const { version = 0, phase, failed = [] } = other.objects[object] ?? {}
    const isBehind = phase !== undefined && version < target
    if (isBehind && phase === 'idle' && failed.some((one) => one.version === target)) return there
    // A deadline ends this wait, but it does not bring the version to the awaited peer.
    const blocker = isBehind ? this.findBlocker(other, object) : undefined
    return blocker ?? (wait.deadline === undefined && this.#isOutOfService(other) ? there : undefined)
  }
}
