/**
 * Decides which member `upstart restart` orders to restart next (SPEC X22). It reads only the status, so a second run of the command
 * continues where the first was interrupted. The permit keeps the group safe whatever this plan does; the plan provides the order.
 *
 * Members without a process go first, and all at once. The others go one at a time, beginning with those that hold up the group or
 * have failed. A leader declines its order and moves to the end of the line. The first failure ends the procedure. A forced procedure (X23)
 * concerns only the reachable members that are not ready, and orders all of them at once.
 */

import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import type { WorkerReport } from '../../../src/overlay/protocol/annex-reports.ts'
import { hasBegun, type OrderMark, type RestartResult } from '../../../src/overlay/protocol/turn.ts'
import { advise, type Remedy, upstart } from '../../../src/remedy.ts'
import type { RestartOrder } from '../../../src/statements/restart-order.ts'
import { shortened } from '../../../src/waiting-times.ts'
import { findCase } from '../../peer/status/health/fleet-health.ts'
import { suspectPatch } from '../../peer/status/remedies/patch-remedies.ts'
import { seeOutput } from '../../peer/status/remedies/peer-remedies.ts'
import {
  findRepairObstacle,
  forceMember,
  forceRestart,
  listUncorrected,
  runsServer
} from '../../peer/status/remedies/repairs.ts'
import { findMembers } from '../../peer/status/remedies/server-rollback.ts'
import {
  hasAnnex,
  isDown,
  isSwitching,
  listWorkers,
  nameIn,
  nameOf,
  namer
} from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { isAwayAsPlanned } from '../../peer/status/report/turns.ts'
import { findRosterObstacles, findUnreachable, type Obstacle } from '../../peer/status/rollout/peer-obstacles.ts'
import type { PeerLine } from '../peer-progress.ts'
import { RestartWatch } from './restart-watch.ts'

/** An older procedure is not continued, because the operator probably wants to apply newer settings by now. */
const CONTINUED_MS = 6 * 3_600_000
/** How long the procedure waits for a member that has become unreachable, since its peer may only be restarting. */
const UNREACHABLE_MS = 60_000
/** How long a repair may be without the prospect of a permit, since the reports of the members arrive at different times. */
const BLOCKED_MS = 20_000
/** After a member has declined this often, it goes although it is the leader. */
const MAX_DECLINES = 2
/** After a member has recovered this often before its order could begin, it counts as unstable. */
const MAX_RECOVERIES = 3
/** The order of repairs. */
const FAILURES = ['failed', 'starting'] as const

export interface PlannedOrder extends RestartOrder {
  readonly peer: string
  readonly sequence: number
  /** Whether the order is given to the member directly, and lets it skip the permit. */
  readonly isForced?: true
}

export interface PlanStep {
  /** The orders to sign and send now. */
  orders: PlannedOrder[]
  lines: PeerLine[]
  /** This is undefined while the procedure continues. */
  end?: { outcome: 'done' | 'failed' | 'waits for you'; reason: string; peer?: string; remedy?: Remedy } | undefined
}

interface Member {
  status: PeerStatus
  isDone: boolean
  /** The last order of this command that has no result yet. */
  sent?: PlannedOrder | undefined
  declines: number
  /** The workers that kept crashing before the command. They do not keep the other members from restarting. */
  readonly faultyWorkers: readonly string[]
  /** Set if a forced procedure found the member ready at this version, and waits until it is not ready again. */
  flapsAt?: number
  /** How many orders for a member that is down found it up again. */
  recoveries: number
  /** The `since` of the record that showed the member as down although it was not. */
  notDownSince?: number | undefined
}

export interface RestartWish {
  /** The name of a class, or of its object. */
  name: string
  isReload: boolean
  /** Whether to start from the beginning even if an earlier procedure was interrupted. */
  isAgain: boolean
  isForced?: boolean
  /** The id of the only member to restart. @default all members or, with `isForced`, all that are not ready */
  only?: string | undefined
}

export class RestartPlan {
  readonly object: string
  readonly run: number
  /** Whether the plan continues an interrupted procedure. */
  readonly isContinued: boolean
  readonly #isReload: boolean
  readonly #isForced: boolean
  readonly #isSingle: boolean
  readonly #watch: RestartWatch
  #members: Member[]
  #sequence: number
  #hasOrdered = false
  #stuckSince: number | undefined
  #blockedSince: number | undefined

  /** @throws Refusal if the procedure cannot be carried out. Nothing has been stopped in that case. */
  constructor(status: Status, { name, isReload, isAgain, isForced = false, only }: RestartWish) {
    this.object = status.log.flatMap(({ classes }) => classes).findLast((one) => one.name === name)?.object ?? name
    this.#isReload = isReload
    this.#watch = new RestartWatch(this.object)
    this.#isSingle = only !== undefined && !isForced
    const peers = findMembers(status, this.object).filter(({ peer }) => !this.#isSingle || peer === only)
    checkMembers(status, this.object, peers, isReload)
    const place = (peer: PeerStatus): string => `${peer.group ?? ''} ${nameOf(peer)}`
    this.#isForced = isForced
    this.#members = (isForced ? selectForced(status, this.object, peers, isReload, only) : peers)
      .toSorted((a, b) => place(a).localeCompare(place(b), 'en', { numeric: true }))
      .map((peer) => ({
        status: peer,
        isDone: false,
        declines: 0,
        recoveries: 0,
        faultyWorkers: this.#listFaultyWorkers(peer)
      }))
    for (const member of isForced ? this.#members : []) {
      const { serving, version } = member.status.objects[this.object]!
      const isStalled = member.status.conditions?.[this.object] === 'stalled'
      if (serving && !isStalled && runsServer(status, member.status, this.object)) member.flapsAt = version
    }
    const now = Date.parse(status.at)
    const marks = peers.flatMap((peer) => this.#marksOf(peer))
    const last = Math.max(0, ...marks.map(({ run }) => run))
    const results = peers.map((peer) => this.#resultOf(peer, last))
    const hasEnded =
      results.some((one) => one?.outcome === 'failed' || (one?.outcome === 'done' && one.isLast)) ||
      results.every((one) => one?.outcome === 'done')
    const isAlike = marks.some((one) => one.run === last && one.isReload === isReload)
    // The operator may want to repair a member that the interrupted procedure has already restarted.
    const isFaulty = (peer: PeerStatus): boolean =>
      isDown(peer.objects[this.object]!) || this.#listFaultyWorkers(peer).length > 0
    const hasRelapsed = peers.some((peer, at) => results[at]?.outcome === 'done' && isFaulty(peer))
    this.isContinued = !isAgain && !isForced && !hasEnded && !hasRelapsed && isAlike && now - last < CONTINUED_MS
    this.run = this.isContinued ? last : Math.max(now, last + 1)
    this.#sequence = Math.max(0, ...marks.map(({ sequence }) => sequence))
  }

  get done(): string[] {
    return this.#members.filter(({ isDone }) => isDone).map(({ status }) => status.peer)
  }
  /** The names of the members that may still carry out an order after the command has ended. */
  get ordered(): string[] {
    return this.#members.filter((member) => this.#isActive(member)).map(({ status }) => nameOf(status))
  }
  get size(): number {
    return this.#members.length
  }

  /** @param sequence a statement's sequence number for the present time */
  step(status: Status, sequence: number): PlanStep {
    this.#sequence = Math.max(this.#sequence, sequence)
    const present = new Map(findMembers(status, this.object).map((one) => [one.peer, one]))
    const isGone = ({ peer }: PeerStatus): boolean =>
      status.peers.some((one) => one.peer === peer) && !present.has(peer)
    this.#members = this.#members.filter((member) => !isGone(member.status))
    for (const member of this.#members) this.#update(member, present.get(member.status.peer) ?? member.status)
    const failure =
      this.#findFailure(status) ??
      this.#findFailedWorker(status) ??
      (this.#isForced ? undefined : (this.#findBlockedRepair(status) ?? this.#findFault(status)))
    const orders = failure === undefined ? this.#chooseOrders(status) : []
    const named = namer(status.peers)
    const lines = this.#members
      .map((member) => this.#describe(member))
      .map((one) => ({ ...one, text: named(one.text) }))
    return { orders, lines, end: failure ?? this.#findEnd(status) }
  }

  #listFaultyWorkers(peer: PeerStatus): string[] {
    return listWorkers(peer, this.object).flatMap(({ name, fault }) => (fault === undefined ? [] : name))
  }

  /** Returns a worker that does not run again yet, although the member's own process does. One that has failed comes first. */
  #findUnsettledWorker({ status, faultyWorkers, isDone }: Member): WorkerReport | undefined {
    if (isDone || this.#resultOf(status)?.outcome !== 'done') return undefined
    const workers = listWorkers(status, this.object)
    const failed = workers.find(({ name, state }) => state === 'crashing' && !faultyWorkers.includes(name))
    return failed ?? workers.find(({ state }) => state !== 'running' && state !== 'crashing')
  }

  #findFailedWorker(status: Status): PlanStep['end'] {
    for (const member of this.#members) {
      const worker = this.#findUnsettledWorker(member)
      if (worker?.state !== 'crashing') continue
      const { peer } = member.status
      const reason = `${nameOf(member.status)}: the worker ${worker.name} keeps crashing: ${worker.fault}`
      return { outcome: 'failed', reason, peer, remedy: [seeOutput(status, this.object, peer)] }
    }
    return undefined
  }

  #marksOf({ turn, restarts = [] }: PeerStatus): OrderMark[] {
    return [...restarts, ...(turn?.order === undefined ? [] : [turn.order])].filter(
      ({ object }) => object === this.object
    )
  }

  #resultOf({ restarts }: PeerStatus, run = this.run): RestartResult | undefined {
    return restarts?.find((one) => one.object === this.object && one.run === run)
  }

  #isInTurn({ turn }: PeerStatus): boolean {
    return turn?.order?.run === this.run && turn.order.object === this.object
  }

  #isActive(member: Member): boolean {
    const { isDone, sent, status } = member
    if (this.#findUnsettledWorker(member) !== undefined) return true
    return !isDone && (sent !== undefined || this.#isInTurn(status))
  }

  #update(member: Member, status: PeerStatus): void {
    const { sent } = member
    const result = this.#resultOf(status)
    member.status = status
    const { flapsAt } = member
    const { version, serving } = status.objects[this.object]!
    const hasRecovered = flapsAt === undefined ? result?.outcome === 'not down' : version !== flapsAt && serving
    const hasRestarted = result?.outcome === 'done' && this.#findUnsettledWorker(member) === undefined
    member.isDone ||= hasRestarted || (this.#isForced && hasRecovered)
    if (sent === undefined) return
    if (result !== undefined && result.sequence >= sent.sequence) {
      member.sent = undefined
      if (result.outcome === 'leader' || result.outcome === 'lapsed') member.declines += 1
      if (result.outcome === 'not down') {
        member.notDownSince = status.objects[this.object]?.since
        member.recoveries += 1
      }
    }
    // A new process of the peer ignores the order. Its annex says whether it has continued a turn.
    const isLost = status.incarnation !== sent.incarnation && hasAnnex(status) && !this.#isInTurn(status)
    if (isLost) member.sent = undefined
  }

  #findFailure(status: Status): PlanStep['end'] {
    for (const { status: peer } of this.#members) {
      const result = this.#resultOf(peer)
      const isSuperseded = this.#marksOf(peer).some(({ run }) => run > this.run)
      if (result?.outcome !== 'failed' && !isSuperseded) continue
      const reason = isSuperseded ? 'another restart command has taken over' : namer(status.peers)(result!.reason)
      const needsOthers =
        !this.#isForced && !isSuperseded && this.#members.filter((member) => this.#isDown(member)).length > 1
      // A hook that fails leaves the service running.
      const hasStopped = !isSuperseded && peer.turn?.hasFailed === true
      const patch = hasStopped ? suspectPatch(status, peer, this.object) : undefined
      const remedy = [...(patch ? [patch.repair] : []), ...(needsOthers ? [forceRestart(this.object)] : [])]
      return {
        outcome: 'failed',
        reason: `${nameOf(peer)}: ${reason}${patch ? `; ${patch.clause}` : ''}`,
        peer: peer.peer,
        ...(remedy.length > 0 && { remedy })
      }
    }
    return undefined
  }

  #findBlockedRepair(status: Status): PlanStep['end'] {
    const active = this.#members.filter((member) => this.#isActive(member))
    const now = Date.parse(status.at)
    const [cause, ...others] = active.map((member) => findRepairObstacle(status, member.status, this.object))
    this.#blockedSince = cause === undefined || others.includes(undefined) ? undefined : (this.#blockedSince ?? now)
    if (now < (this.#blockedSince ?? now) + shortened(BLOCKED_MS)) return undefined
    const reason = `${nameOf(active[0]!.status)} cannot get a permit, because ${cause}`
    const { peer } = active[0]!.status
    const remedy = [
      forceMember(status, this.object, peer, 'if the cluster can do without it'),
      forceRestart(this.object)
    ]
    return { outcome: 'waits for you', reason, peer, remedy }
  }

  #findFault(status: Status): PlanStep['end'] {
    const open = this.#members.filter(({ isDone }) => !isDone)
    if (open.length === 0) return undefined
    // A single member that is down needs no permit, so the faults of the others are not in its way.
    const isOnItsOwn = this.#isSingle && this.#isDown(open[0]!)
    const fault = this.#watch.findFault(
      isOnItsOwn ? { ...status, peers: [open[0]!.status] } : status,
      open.map((member) => member.status)
    )
    if (fault !== undefined) return endAt(fault)
    const unstable = open.find((member) => member.recoveries >= MAX_RECOVERIES && this.#isDown(member))?.status
    if (unstable === undefined) return undefined
    const { peer, objects } = unstable
    const reason = `${this.object} of ${nameOf(unstable)} keeps going down and recovering: ${objects[this.object]!.reason || 'it is not ready'}`
    return { outcome: 'waits for you', reason, peer, remedy: [seeOutput(status, this.object, peer)] }
  }

  /** A member that is away for an upgrade or a turn is expected to come back by itself. */
  #isDown({ status, notDownSince }: Member): boolean {
    const { turn, objects } = status
    const record = objects[this.object]!
    if (record.serving || isSwitching(record) || (notDownSince !== undefined && notDownSince === record.since))
      return false
    return !hasBegun(turn) || turn?.hasFailed === true || turn?.basis === 'down'
  }

  #failureOf(member: Member): (typeof FAILURES)[number] | undefined {
    const cause = member.status.unreadiness?.[this.object]
    return cause === 'lapsed' ? undefined : cause
  }

  /** Returns the unreachable member that keeps this member from restarting, which may be the member itself. */
  #findBlocker(member: Member): Member | undefined {
    const { group } = member.status
    const isNeeded = (other: Member): boolean => other === member || (group !== null && other.status.group === group)
    return this.#members.find((other) => other.status.missed && isNeeded(other))
  }

  #chooseOrders(fleet: Status): PlannedOrder[] {
    const active = this.#members.filter((member) => this.#isActive(member))
    const open = this.#members.filter((member) => !member.isDone && !active.includes(member))
    const reachable = open.filter(({ status }) => !status.missed && hasAnnex(status))
    if (this.#isForced) {
      const isDue = ({ flapsAt, status }: Member): boolean => {
        const record = status.objects[this.object]!
        return flapsAt === undefined || (record.version === flapsAt && !record.serving && !isSwitching(record))
      }
      return reachable.filter(isDue).map((member) => this.#order(member, { onlyIfDown: true, unlessLeader: false }))
    }
    const conditionOf = ({ status }: Member) => status.conditions?.[this.object]
    const isStopped = (member: Member): boolean =>
      this.#isDown(member) && (conditionOf(member) === 'stopped' || !runsServer(fleet, member.status, this.object))
    // A restart may make other members unready for a moment, and they must not follow it before it has succeeded.
    const isAway = ({ status: { turn }, sent }: Member): boolean =>
      turn?.stage !== 'waiting' && sent?.onlyIfDown !== true && turn?.basis !== 'down'
    const down = active.some(isAway) ? [] : reachable.filter(isStopped)
    if (down.length > 0) return down.map((member) => this.#order(member, { onlyIfDown: true, unlessLeader: false }))
    const [failed] = FAILURES.flatMap((failure) => reachable.filter((member) => this.#failureOf(member) === failure))
    const isBehind = (member: Member): boolean =>
      failed !== undefined &&
      this.#failureOf(member) !== 'failed' &&
      this.#failureOf(member) !== this.#failureOf(failed)
    // A member that fails during the procedure keeps the one that has its order from getting the permit.
    if (!active.every((member) => isBehind(member) && member.status.turn?.stage === 'waiting')) return []
    const relapsed = this.#members.filter(({ isDone, status }) => isDone && !status.objects[this.object]!.serving)
    if (!relapsed.every((member) => isBehind(member) && this.#failureOf(failed!) === 'failed')) return []
    const stalled = reachable.filter((member) => conditionOf(member) === 'stalled')
    const ailing =
      stalled.find(({ status }) => status.holdsPermit) ??
      stalled[0] ??
      failed ??
      reachable.find((member) => this.#isDown(member))
    if (ailing !== undefined)
      return [this.#order(ailing, { onlyIfDown: conditionOf(ailing) !== 'stalled', unlessLeader: false })]
    // A member that keeps crashing goes first, so that no healthy member stops for a restart that cannot succeed.
    const crashesOf = ({ status }: Member): number => status.objects[this.object]!.crashes ?? 0
    const [next] = reachable
      .filter((member) => this.#findBlocker(member) === undefined)
      .sort((a, b) => a.declines - b.declines || crashesOf(b) - crashesOf(a))
    if (next === undefined) return []
    const hasOthers = open.some((other) => other !== next && other.status.group === next.status.group)
    return [this.#order(next, { onlyIfDown: false, unlessLeader: hasOthers && next.declines < MAX_DECLINES })]
  }

  #order(member: Member, conditions: Pick<RestartOrder, 'onlyIfDown' | 'unlessLeader'>): PlannedOrder {
    const { peer, incarnation } = member.status
    const isLast = this.#members.every((other) => other === member || other.isDone)
    this.#sequence += 1
    this.#hasOrdered = true
    member.sent = {
      ...conditions,
      ...(this.#isForced && { isForced: true }),
      ...{ peer, sequence: this.#sequence, run: this.run, incarnation, isReload: this.#isReload, isLast }
    }
    return member.sent
  }

  #findEnd(status: Status): PlanStep['end'] {
    const open = this.#members.filter(({ isDone }) => !isDone)
    if (open.length === 0) return { outcome: 'done', reason: '' }
    const blockers = open.map((member) =>
      this.#isActive(member) && !member.status.missed ? undefined : this.#findBlocker(member)
    )
    const now = Date.parse(status.at)
    const isStuck = blockers.every((one) => one !== undefined && !isAwayAsPlanned(one.status, status.at))
    this.#stuckSince = isStuck ? (this.#stuckSince ?? now) : undefined
    if (!isStuck || (this.#hasOrdered && now < this.#stuckSince! + UNREACHABLE_MS)) return undefined
    const [absence] = findUnreachable(status, [blockers[0]!.status], 'so the restart cannot continue')
    return absence && endAt(absence)
  }

  #describe(member: Member): PeerLine {
    const { status, isDone, declines } = member
    const line = (state: PeerLine['state'], text: string): PeerLine => ({ name: nameOf(status), state, text })
    const result = this.#resultOf(status)
    const { serving, reason } = status.objects[this.object]!
    const [doing, done] = this.#isReload ? ['reloading', 'reloaded'] : ['restarting', 'restarted']
    if (result?.outcome === 'failed') return line('failed', result.reason)
    if (isDone && result?.outcome === 'not down') return line('done', 'has become ready without a restart')
    const crashing = listWorkers(status, this.object).find(({ state }) => state === 'crashing')
    if (crashing !== undefined && result?.outcome === 'done')
      return line(isDone ? 'done' : 'failed', `${done}, but the worker ${crashing.name} keeps crashing`)
    if (isDone) return line('done', serving ? done : `${done}, but is not ready now: ${reason}`)
    if (status.missed) return line('waiting', 'cannot be reached')
    const worker = this.#findUnsettledWorker(member)
    if (worker !== undefined) return line('active', `serves, and the worker ${worker.name} is ${worker.state}`)
    if (member.flapsAt !== undefined && !this.#isActive(member))
      return line('waiting', 'is ready now, and is repaired when it loses its readiness')
    if (!this.#isActive(member))
      return line('waiting', declines > 0 && result?.outcome === 'leader' ? 'is the leader, so it goes last' : 'waits')
    const { turn } = status
    if (turn === undefined) return line('active', 'gets its order')
    if (!this.#isInTurn(status)) return line('active', `waits until the ${turn.purpose} on its host is over`)
    return line('active', turn.reason ?? (turn.stage === 'handing over' ? 'runs its hooks' : doing))
  }
}

function endAt({ text, peers, remedy }: Obstacle): PlanStep['end'] {
  return { outcome: 'waits for you', reason: text, peer: peers[0]!, remedy }
}

function selectForced(
  status: Status,
  object: string,
  members: readonly PeerStatus[],
  isReload: boolean,
  only: string | undefined
): PeerStatus[] {
  if (isReload) throw new Refusal('Usage', 'a reload cannot be forced', { fix: 'omit --reload or --force' })
  const reachable = members.filter(({ peer, missed }) => !missed && peer === (only ?? peer))
  if (only !== undefined && reachable.length === 0)
    throw new UsageRefusal('NoHost', `${nameIn(status, only)} cannot be reached, or does not run ${object}`, {
      fix: advise('inspect', 'see the members', upstart`status`)
    })
  const unready = reachable.filter((one) => {
    const record = one.objects[object]!
    // The record also counts the crashes of a worker, which are no reason to stop a healthy web process.
    const isCrashing = findCase(one, object, record)?.symptom === 'crashing'
    return !record.serving || (isCrashing && !runsServer(status, one, object))
  })
  if (unready.length > 0) return unready
  // A ready server is never forced to stop together with another member.
  const stalled = reachable.find(({ conditions }) => conditions?.[object] === 'stalled')
  const uncorrected = stalled === undefined || only !== undefined ? [] : listUncorrected(status, stalled, object)
  if (uncorrected.length > 0) return uncorrected
  if (stalled !== undefined) return [stalled]
  throw new Refusal(
    'Usage',
    `nothing was stopped, because ${object} is ready on ${only === undefined ? 'all reachable members' : nameIn(status, only)}`,
    {
      fix: advise('repair', 'restart the members one at a time', upstart`restart ${object}`)
    }
  )
}

function checkMembers(status: Status, object: string, members: readonly PeerStatus[], isReload: boolean): void {
  if (members.length === 0) {
    const known = new Set(status.peers.flatMap(({ objects }) => Object.keys(objects)))
    throw new UsageRefusal('NoHost', `no known peer runs ${object}`, {
      fix: `the fleet has these services: ${[...known].join(', ') || 'none'}`
    })
  }
  if (isReload && !members.every((peer) => runsServer(status, peer, object)))
    throw new Refusal('Usage', `${object} is not a server, and only a server has a reload signal`, {
      fix: 'omit --reload'
    })
  const [lacking] = findRosterObstacles(
    status,
    members.filter(({ group }) => group !== null)
  )
  if (lacking !== undefined && members.every(({ objects }) => objects[object]!.serving))
    throw new Refusal('Usage', `nothing was stopped, because ${lacking.text}`, { fix: lacking.remedy })
}
