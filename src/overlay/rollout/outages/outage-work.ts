/** What an outage needs from the work that it protects and from the objects that it stops, and what "down" means (SPEC X5, X21). */

import type { Reason } from '../../../schedule/verdict.ts'
import { shortened } from '../../../waiting-times.ts'
import type { HookCommand } from '../../protocol/events.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { Unreadiness } from '../../protocol/turn.ts'
import type { ServerReadiness } from '../servers/server-readiness.ts'
import type { OutageRecord, WorkKind } from './outage-record.ts'

/** A shorter lapse is no reason for a repair, because an election causes one too. */
export const LASTING_MS = 10_000

/** The rules of `ServerMember` that an outage uses. */
interface OutageServer {
  /** This is undefined unless the current version is a server. */
  readonly readiness: ServerReadiness | undefined
  readonly isUnit: boolean
  readonly hold: Reason | undefined
  readonly unreadiness: Unreadiness | undefined
  readonly isLeftToStart: boolean
  /** Called while the server is ready. Returns whether the other members may follow it. */
  settle(now: number): boolean
}

export interface OutageObject {
  readonly isReplaced: boolean
  readonly state: ObjectState
  readonly server: OutageServer | undefined
  readonly service: 'none' | 'starting' | 'serving' | 'stopped' | 'failing'
  readonly busy: boolean
  readonly isRecovering?: boolean
  /** Whether it serves and, if it is a server, is ready. */
  readonly isUp: boolean
  /** Since when it has not been up, or undefined if it is up. */
  readonly unreadySince: number | undefined
  obstacle(target: number): string | undefined
  /** Begins to stop the object for a restart. Returns false if it has no process to stop. */
  stopForRestart(): boolean
  /** Begins to start a second process next to the serving one. Returns false if the version does not allow that (Y38). */
  overlapForRestart(): boolean
  start(more?: { restarts: true }): void
  runHook(hook: HookCommand): void
  persistState(state: ObjectState): void
}

const hasLasted = ({ unreadySince }: OutageObject, now: number): boolean =>
  now >= (unreadySince ?? now) + shortened(LASTING_MS)

/**
 * Decides whether an object is down. A server is `stopped` only if it is known to have no process, because a hook can be wrong. The
 * clients of any other object go through the peer, which therefore knows that they are not served.
 */
export function conditionOf(object: OutageObject, now: number): 'stopped' | 'unready' | 'ready' {
  const { isUp, server, service } = object
  if (isUp) return 'ready'
  if (server?.readiness === undefined) return hasLasted(object, now) ? 'stopped' : 'unready'
  return (server.isUnit ? server.readiness.last?.hasNoProcess : service === 'failing') ? 'stopped' : 'unready'
}

export function needsRepair(object: OutageObject, now: number): boolean {
  if (object.isUp || object.server?.isLeftToStart === true) return false
  return hasLasted(object, now) || conditionOf(object, now) === 'stopped'
}

/**
 * Which other members a claim may ignore although they are not ready (X5):
 * - `none`: The work is no repair.
 * - `lapsed`: It repairs a server that is merely unready, and ignores the members that are merely unready too.
 * - `failed`: It repairs a server that has failed, and also ignores the members that have failed.
 */
export type Repair = 'none' | 'lapsed' | 'failed'

export function repairOf(claim: Claim | undefined): Repair {
  if (claim?.isRepair !== true) return 'none'
  const hasFailed = ({ server }: OutageObject): boolean =>
    server?.unreadiness === 'failed' || server?.unreadiness === 'starting'
  return claim.objects.every(hasFailed) ? 'failed' : 'lapsed'
}

/** What work asks for at one moment. */
export interface Claim {
  readonly id: string
  readonly kind: WorkKind
  readonly objects: readonly OutageObject[]
  /** How many members may be down at once, or null if there is nobody to ask. */
  readonly limit: number | null
  /** Whether the work takes the permit even if all its objects are stopped. */
  readonly isAlwaysCounted?: boolean
  /** Whether it is a restart or a replacing version for an object that needs a repair. It then runs no hooks. */
  readonly isRepair?: boolean
  /** Whether it installs a version that supersedes the last attempt, so that waiting for a recovery is pointless. */
  readonly supersedes?: boolean
  readonly isForced?: boolean
}

/** An upgrade, a restart, a reload, maintenance or a backup. */
export interface Work {
  /** The operator's request, which an upgrade has only if it is forced. */
  readonly request?: Pick<OutageRecord, 'id' | 'purpose' | 'note' | 'order'> | undefined
  /** The hooks that have to agree, in order, each with the hash of the entry that it comes from. */
  readonly hooks: readonly { hook: HookCommand; entry: string }[]
  /** Returns undefined once the work is no longer wanted. */
  claim(now: number): Claim | undefined
  /** Whether the work is still finding out if it is wanted. It takes no further step until it knows. */
  isUndecided?(now: number): boolean
  start(now: number): void
  /** Called instead of `start`. */
  cancel(cause: 'withdrawn' | 'leader' | 'failed' | 'overdue', reason: string, object?: string): void
}

/** Work that needs no hook to agree, and therefore starts as soon as its outage begins. */
export type ImmediateWork = Pick<Work, 'request' | 'start'>

/** Returns the command that runs a hook of an object's current version. */
export function hookOf(command: HookCommand['command'], { state }: Pick<OutageObject, 'state'>): HookCommand {
  const { version, attempt } = state.current!
  return { command, object: state.object, attempt, version }
}
