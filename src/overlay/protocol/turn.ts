/**
 * The data of a member's turn, which is a planned stop other than an upgrade (SPEC X21): its stages, the request of a local
 * command, and what the peer publishes about it. `rollout/outages/outage.ts` drives the turn.
 */
import { z } from 'zod'
import { countSchema as count, nameSchema, peerIdSchema } from '../../names.ts'
import { shortened } from '../../waiting-times.ts'
import { lenient } from './record.ts'
import { MAX_AWAITED } from './version-vector.ts'

export const MAX_TURN_TEXT = 200
/** A peer publishes the results of this many restarts, each of another object. */
export const MAX_RESTART_RESULTS = 4

/**
 * - `waiting`: The member runs its check, and waits for the permit.
 * - `handing over`: It holds the permit, and runs the `leader` and `beforeStop` hooks. It may still go back to waiting.
 * - `working`: A command on the host is running, or the host is rebooting.
 * - `stopping`: The peer stops the object or signals it.
 * - `recovering`: The member keeps the permit until its objects have been ready for their minimum time.
 */
const stageSchema = z.enum(['waiting', 'handing over', 'working', 'stopping', 'recovering'])
export type TurnStage = z.infer<typeof stageSchema>
/** The stages in which the turn has begun. They are durable, and no timeout ends them. */
export type BegunStage = Exclude<TurnStage, 'waiting' | 'handing over'>

export const hasBegun = (turn: { readonly stage: TurnStage } | undefined): boolean =>
  turn !== undefined && turn.stage !== 'waiting' && turn.stage !== 'handing over'

/**
 * What entitled the member to begin:
 * - `permit`: It holds its group's permit.
 * - `alone`: It has no group, or there is no other member.
 * - `down`: It had no process.
 * - `forced`: The operator has told it to go ahead without waiting.
 */
const basisSchema = z.enum(['permit', 'alone', 'down', 'forced'])
export type TurnBasis = z.infer<typeof basisSchema>

const textSchema = z.string().max(MAX_TURN_TEXT)

/** Identifies a restart order by the sequence number of its statement, and says which procedure it belongs to. */
const orderSchema = z.object({
  object: nameSchema,
  sequence: count,
  run: count,
  isReload: z.boolean(),
  isLast: z.boolean()
})
export type OrderMark = Readonly<z.infer<typeof orderSchema>>

/**
 * The first few members that stand between some work and its permit (SPEC C51). The work cannot count on a permit while `limit` of
 * them stay as they are. The list is empty if the work needs no permit.
 */
export const awaitedMembersSchema = z.object({ peers: z.array(peerIdSchema).max(MAX_AWAITED), limit: count.min(1) })
export type AwaitedMembers = Readonly<z.infer<typeof awaitedMembersSchema>>

export const NO_AWAITED_MEMBERS: AwaitedMembers = { peers: [], limit: 1 }

export const turnSchema = z.object({
  purpose: z.enum(['restart', 'reload', 'maintenance', 'reboot', 'backup']),
  stage: stageSchema,
  /** When the turn began or, before that, when it was requested, in Unix seconds. */
  since: count,
  /** This is absent until the turn has begun. */
  basis: basisSchema.optional(),
  /** The operator's reason for the turn. */
  note: textSchema.optional(),
  /** What the member is waiting for. */
  reason: textSchema.optional(),
  /** This is present while the turn is `waiting`. */
  awaits: lenient(awaitedMembersSchema),
  /** When the member stops waiting for a hook that responds with "not yet", in Unix seconds. */
  deadline: count.max(Date.UTC(9999, 0) / 1000).optional(),
  order: orderSchema.optional(),
  /** An object has crashed or has not become ready in time, so its downtime is no longer a planned one. */
  hasFailed: z.literal(true).optional()
})
export type Turn = Readonly<z.infer<typeof turnSchema>>

/** A turn that takes longer than this is a problem, and no longer explains why its host is down. */
export const LONGEST_TURN_MS = 30 * 60_000

export const isTurnOverdue = (turn: Turn | undefined, unixMs: number): boolean =>
  hasBegun(turn) && unixMs - turn!.since * 1000 >= shortened(LONGEST_TURN_MS)

/** Whether a command is working on the host or the host is rebooting, so that it is expected to be unreachable. */
export const explainsAbsence = (turn: Turn | undefined, unixMs: number): boolean =>
  turn?.stage === 'working' && turn.purpose !== 'backup' && !isTurnOverdue(turn, unixMs)

/**
 * How a restart order has ended. `done` and `failed` are final. After the other outcomes, a new order may succeed:
 * - `leader`, `not down`: A condition of the order did not hold.
 * - `lapsed`: The member did not get its turn in time.
 * - `interrupted`: The peer itself was restarted while it was stopping the object.
 */
export const restartResultSchema = orderSchema.extend({
  outcome: z.enum(['done', 'failed', 'leader', 'not down', 'lapsed', 'interrupted']),
  reason: textSchema
})
export type RestartResult = Readonly<z.infer<typeof restartResultSchema>>

/** The request of a command on the peer's host. It stands until the command has done its work, or has given up waiting. */
export interface LocalRequest {
  readonly id: string
  readonly purpose: 'maintenance' | 'reboot' | 'backup'
  readonly note: string
  /** The request is refused if a server on the host is the leader. */
  readonly unlessLeader: boolean
  /** The command stops only the peer, so a server that its own unit runs has nothing to hand over. */
  readonly isPeerOnly?: boolean | undefined
  /** The names or ids of the peers on which the same work needs no further turn. */
  readonly done?: readonly string[] | undefined
  /** The command has gone ahead without waiting for the turn. */
  readonly isForced: boolean
  /** Whether root has put a unit under the agent. The daemon finds that out, so it is not part of the request's file. */
  readonly hasManagedUnit?: boolean
}

/** The request of `upstart rescue` for the restart of an object. */
export interface RescueWish {
  readonly id: string
  readonly isForced: boolean
}

/** What a command on this host needs to know about its request. */
export interface LocalTurnState {
  readonly held:
    | { id: string; purpose: Turn['purpose']; stage: BegunStage; basis: TurnBasis; reason: string }
    | undefined
  /** The turn began with the permit, which has ended since, as it does when the member is excluded (P10). */
  readonly hasLostPermit?: true
  /** The object and the cause of a restart that is under way without an order. */
  readonly unordered?: { object: string; cause: 'hang' | 'rescue' }
  /** What the first request in line is waiting for. */
  readonly reason: string
  /** Why the last request was refused. `object` is the server that is the leader. */
  readonly refused: { id: string; outcome: RestartResult['outcome']; reason: string; object?: string } | undefined
}

/**
 * What is wrong with a server (SPEC X5):
 * - `stopped`: It has no process.
 * - `unready`: It runs, has not been ready for a while, and its peer is in no outage. An annex says this only of a server that
 *   has not failed.
 * - `stalled`: It is in an outage that will not end without an operator.
 */
export const conditionSchema = z.enum(['stopped', 'unready', 'stalled'])
export type PublishedCondition = z.infer<typeof conditionSchema>

/**
 * Why a server that has a process is not ready (SPEC X5):
 * - `lapsed`: It is merely unready. Its process has been ready before, and has not failed `alive` since. It may well be serving.
 * - `failed`: Its process has never been ready, or has failed `alive` since it was.
 * - `starting`: It counts as failed, but is still within its time for a start.
 */
export const unreadinessSchema = z.enum(['lapsed', 'starting', 'failed'])
export type Unreadiness = z.infer<typeof unreadinessSchema>

/** The fields in which a peer publishes what is wrong with its servers. */
interface Conditions {
  readonly conditions?: Readonly<Record<string, PublishedCondition>> | undefined
  readonly unreadiness?: Readonly<Record<string, Unreadiness>> | undefined
}

/** An unready server whose cause is not known counts as failed. */
export const readUnreadiness = ({ conditions, unreadiness }: Conditions, object: string): Unreadiness | undefined =>
  unreadiness?.[object] ?? (conditions?.[object] === 'unready' ? 'failed' : undefined)

/** Whether a repair may stop a server although another member is not ready. The member that has failed goes first. */
export const mayRepairNextTo = (hasFailed: boolean, other: Unreadiness | undefined): boolean =>
  other === 'lapsed' || (hasFailed && other !== undefined)
