/** Takes the local peer's turn for a command on its host, and gives it back (SPEC X24). `maintain` and `backup` use it. */

import { randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { type LocalRequest, MAX_TURN_TEXT, type TurnBasis } from '../../../src/overlay/protocol/turn.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import { shortened } from '../../../src/waiting-times.ts'
import { openFilesBelow } from '../../base/os/open-files.ts'
import { statusOf } from '../../base/os/processes.ts'
import type { QueriedSystem } from '../../base/os/system-query.ts'
import { storeFile } from '../../peer/store/data-directory.ts'
import {
  hasReportFile,
  type RequestFile,
  readBootIdentity,
  readRequest,
  readTurnReport,
  removeRequest,
  tryTurnLock,
  writeRequest
} from '../../platform/hosts/turn-files.ts'
import { describeActiveUnit } from '../../platform/servers/units/active-units.ts'
import { describeSurvivor, isStoreLocked } from './peer-presence.ts'

/** Holds the id of the turn for the commands that run within it. */
export const TURN_VARIABLE = 'UPSTART_TURN'

export const LOST_PERMIT = "this host has lost its group's permit, so other members may stop at the same time"

export const NO_REASON = 'waits for the peer'
const POLL_MS = 100
/** How often the command looks for the peer's process. */
const PROCESS_POLL_MS = 1_000
/** A peer counts as down when no process has had its store open for this long. A peer in a container responds within this time. */
const ABSENT_MS = 3_000
/** How long a running peer may take to read a request. It may still be starting. */
const SILENT_MS = 20_000
/** After a boot, a service may crash for a while until what it depends on has started. */
const CRASHING_MS = 60_000

export interface TurnWish extends Omit<LocalRequest, 'id'> {
  data: string
  /** How long to wait for the turn, in milliseconds. */
  waitMs: number
  /** Called on each poll with what the command is waiting for, which is empty while the peer has given no reason. */
  waiting(reason: string): void
  /** Ends the wait early. */
  signal?: AbortSignal
  /** Where the managed units are looked up. @default this host */
  system?: QueriedSystem
}

export interface HostTurn {
  readonly id: string
  /** `nested` means that the command runs within the turn of another command. */
  readonly basis: TurnBasis | 'nested'
  /** Changes the purpose of the turn. The turn for a reboot outlasts its command. */
  setPurpose(purpose: 'maintenance' | 'reboot'): void
  awaitsReboot(): boolean
  /** Whether the request still stands, which it does not after `maintain --end`. */
  stands(): boolean
  hasLostPermit(): boolean
  /** Lets this command exit although its work may not be done, so the turn continues. */
  keep(): void
  /** Declares that the work is done. Returns false if the turn goes on, because a reboot is due or the turn is nested. */
  end(): boolean
}

/** The reason why a command did not get its turn. `silent` means that the peer runs, but does not read requests. */
export interface NoTurn {
  readonly outcome: 'leader' | 'failed' | 'time is over' | 'silent'
  readonly reason: string
  /** The server that is the leader. */
  readonly service?: string | undefined
}

const startOf = (pid: number): string | null => (process.platform === 'linux' ? (statusOf(pid)?.started ?? null) : null)

/** Whether this process was started by the command that holds the turn. `sudo` drops the variable, so the ancestors count too. */
function isWithin({ id, pid, started }: RequestFile): boolean {
  if (process.env[TURN_VARIABLE] === id) return true
  if (started === null || startOf(pid) !== started) return false
  for (let one = process.ppid; one > 0; one = statusOf(one)?.parent ?? 0) if (one === pid) return true
  return false
}

/** Returns the request whose work has begun and has not been declared done. */
function findWork(data: string): RequestFile | undefined {
  const request = readRequest(data)
  return request?.isForced === true || request?.id === readTurnReport(data)?.held?.id ? request : undefined
}

function hasLostPermit(data: string, id: string): boolean {
  const report = readTurnReport(data)
  return report?.held?.id === id && report.hasLostPermit === true
}

function turnOf(data: string, id: string, basis: HostTurn['basis'], lock?: { close(): void }): HostTurn {
  const own = (): RequestFile | undefined => [readRequest(data)].find((request) => request?.id === id)
  return {
    id,
    basis,
    setPurpose: (purpose) => {
      const request = own()
      if (request !== undefined) writeRequest(data, { ...request, purpose })
    },
    awaitsReboot: () => own()?.purpose === 'reboot',
    stands: () => own() !== undefined,
    hasLostPermit: () => hasLostPermit(data, id),
    keep: () => lock?.close(),
    end: () => {
      const isOver = basis !== 'nested' && own()?.purpose !== 'reboot'
      if (isOver && own() !== undefined) removeRequest(data)
      lock?.close()
      return isOver
    }
  }
}

/** Waits for the turn. If the result is not a turn, the request has been withdrawn. */
export async function takeHostTurn(wish: TurnWish): Promise<HostTurn | NoTurn> {
  const { data, purpose, note, unlessLeader, isPeerOnly, isForced, done } = wish
  const outer = findWork(data)
  if (outer !== undefined && isWithin(outer)) {
    if (!isForced && hasLostPermit(data, outer.id)) return { outcome: 'failed', reason: LOST_PERMIT }
    return turnOf(data, outer.id, 'nested')
  }
  const deadline = performance.now() + wish.waitMs
  const isOver = (): boolean => performance.now() >= deadline || wish.signal?.aborted === true
  const lock = await awaitLock(wish, isOver)
  if ('outcome' in lock) return lock
  const request = {
    ...{ id: randomUUID(), purpose, note: note.slice(0, MAX_TURN_TEXT), unlessLeader, isPeerOnly, isForced, done },
    ...{ boot: readBootIdentity(), pid: process.pid, started: startOf(process.pid) }
  }
  let result: TurnBasis | NoTurn | undefined
  try {
    writeRequest(data, request)
    result = await awaitTurn(request, wish, isOver)
    return typeof result === 'string' ? turnOf(data, request.id, result, lock) : result
  } finally {
    if (typeof result !== 'string') {
      removeRequest(data)
      lock.close()
    }
  }
}

/**
 * Waits for the other commands on this host. The work of a command that was killed may be replaced by new maintenance, but a
 * reboot that is due may not, and a backup replaces nothing.
 */
async function awaitLock(wish: TurnWish, isOver: () => boolean): Promise<{ close(): void } | NoTurn> {
  const { data, purpose, waiting } = wish
  for (; ; await delay(POLL_MS)) {
    const lock = tryTurnLock(data)
    const work = findWork(data)
    const isReplaceable = work?.purpose === 'backup' || (work?.purpose === 'maintenance' && purpose !== 'backup')
    if (lock !== undefined && (work === undefined || isReplaceable)) return lock
    lock?.close()
    const remedy =
      lock === undefined ? '' : `; if it will not happen, run: ${formatCommand(upstart`maintain --end --data ${data}`)}`
    const reason = `waits until the ${(work ?? readRequest(data))?.purpose ?? 'maintenance'} on this host is over${remedy}`
    if (isOver()) return { outcome: 'time is over', reason }
    waiting(reason)
  }
}

/** A service may be serving although its peer is down or cannot probe it, so it does not count as down (SPEC X35). */
async function refuseRunning(wish: TurnWish, why: string, hasPeer: boolean): Promise<NoTurn | undefined> {
  if (wish.isForced || wish.isPeerOnly === true || wish.purpose === 'backup') return undefined
  const running = describeActiveUnit(wish.system) ?? (hasPeer ? undefined : await describeSurvivor(wish.data))
  return running === undefined ? undefined : { outcome: 'failed', reason: `${running}, but ${why}` }
}

/** Goes ahead without a peer that has left its fleet or cannot be seen. Returns undefined if the latter is running after all. */
async function goAhead(
  request: RequestFile,
  wish: TurnWish,
  hasLeft: boolean
): Promise<TurnBasis | NoTurn | undefined> {
  try {
    if (!hasLeft && isStoreLocked(wish.data)) return undefined
  } catch (error) {
    const reason = `the peer may be running (the lock of ${storeFile(wish.data)} cannot be checked: ${errorMessage(error)})`
    return wish.isForced ? 'forced' : { outcome: 'failed', reason }
  }
  const why = hasLeft ? 'its peer has left the fleet, and cannot ask for a permit' : 'its peer is not; start the peer'
  const refusal = await refuseRunning(wish, why, hasLeft)
  if (refusal !== undefined) return refusal
  // The peer may start during the work. It then has to tell its group that it is still down.
  writeRequest(wish.data, { ...request, isForced: true })
  return 'down'
}

async function awaitTurn(request: RequestFile, wish: TurnWish, isOver: () => boolean): Promise<TurnBasis | NoTurn> {
  const { data, waiting } = wish
  const begun = performance.now()
  let lookedAt = Number.NEGATIVE_INFINITY
  let runningAt = begun
  let wasVisible = false
  for (; ; await delay(POLL_MS)) {
    const { seen, held, refused, reason = '', isAway } = readTurnReport(data) ?? {}
    const now = performance.now()
    const isSeen = seen === request.id
    if (held?.id === request.id) {
      if (hasLostPermit(data, request.id)) return { outcome: 'failed', reason: LOST_PERMIT }
      const why = `the peer does not see it as a ready member, and has asked for no permit; see "${formatCommand(upstart`status`)}"`
      return (held.basis === 'down' ? await refuseRunning(wish, why, true) : undefined) ?? held.basis
    }
    if (refused?.id === request.id)
      return {
        outcome: refused.outcome === 'leader' ? 'leader' : 'failed',
        reason: refused.reason,
        service: refused.object
      }
    if (now >= lookedAt + PROCESS_POLL_MS) {
      const isVisible = openFilesBelow([storeFile(data)]).length > 0
      wasVisible ||= isVisible
      // A peer that responds although its process cannot be seen runs in a container.
      if (isVisible || (isSeen && !wasVisible)) runningAt = now
      lookedAt = now
    }
    const hasLeft = isSeen && isAway === true
    if (hasLeft || lookedAt - runningAt >= ABSENT_MS) {
      const result = await goAhead(request, wish, hasLeft)
      if (result !== undefined) return result
      runningAt = now
    }
    if (request.isForced && now - begun >= ABSENT_MS + PROCESS_POLL_MS) return 'forced'
    if (!isSeen && now - begun >= SILENT_MS && now === runningAt)
      return {
        outcome: 'silent',
        reason: `the peer in ${data} is running, but does not respond to requests for a turn`
      }
    const said = isSeen ? reason : ''
    if (isOver() && !request.isForced) return { outcome: 'time is over', reason: said || NO_REASON }
    waiting(said)
  }
}

/**
 * Waits until the peer has ended a turn, which it does when its objects have been ready for their minimum time.
 * @param id undefined for any turn
 * @returns undefined if the turn is over, and otherwise what it was still waiting for. `crashing` names an object whose
 * crashes make further waiting pointless.
 */
export async function awaitTurnEnd(
  { data, waitMs, waiting, signal }: Pick<TurnWish, 'data' | 'waitMs' | 'waiting' | 'signal'>,
  id: string | undefined
): Promise<{ reason: string; crashing?: string } | undefined> {
  let seen: { since: number; crashes: number } | undefined
  for (const deadline = performance.now() + waitMs; ; await delay(POLL_MS)) {
    const report = readTurnReport(data)
    const held = id === undefined || report?.held?.id === id ? report?.held : undefined
    const work = id === undefined ? findWork(data) : undefined
    if (work === undefined && held === undefined && (report !== undefined || !hasReportFile(data))) return undefined
    const reason = work === undefined ? (held?.reason ?? '') : `waits for the ${work.purpose}`
    if (performance.now() >= deadline || signal?.aborted === true) return { reason: reason || NO_REASON }
    const crashing = work === undefined ? report?.crashing : undefined
    if (crashing && seen && crashing.crashes > seen.crashes && performance.now() - seen.since >= shortened(CRASHING_MS))
      return { reason: `${crashing.object} has crashed ${crashing.crashes} times in a row`, crashing: crashing.object }
    seen = crashing && { since: seen?.since ?? performance.now(), crashes: crashing.crashes }
    waiting(reason)
  }
}

export function refuseSilentPeer(reason: string): Refusal {
  return new Refusal('Unreachable', `${reason}, so nothing was run`, {
    fix: 'check the log of the peer and its free disk space. To go ahead without a turn, add --force'
  })
}
