/**
 * The interface between an upgrade and its ways to switch from the old version to the new one (SPEC L). A switch decides which steps
 * lead to the commit. The upgrade chooses the switch, delivers the completions, and deals with everything that goes wrong.
 */
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { Done, HostCommand } from '../../protocol/events.ts'
import type { ObjectState, Phase } from '../../protocol/lifecycle.ts'
import type { Claim, ImmediateWork, Work } from '../outages/outage-work.ts'

/** A switch acts from its first step until the commit, or until its attempt is given up. Nothing in it is durable. */
export interface Switch {
  /** What the switch is waiting for, unless that is a command of its own. */
  readonly awaits?: 'hooks' | 'data' | 'confirmation' | undefined
  /** Since when a command has been working on the new version while the old one serves. */
  readonly warmingSince?: number | undefined
  begin(target: LineageVersion, now: number): void
  /** Takes a step that no completion triggers. Returns the time of the next run. */
  advance?(now: number): number
}

export type Continuation = (event: Done, now: number) => void

/** What becomes of the old process at the commit, if it has not been stopped. */
export type Takeover = Pick<Extract<HostCommand, { command: 'serve' }>, 'keepsProcess' | 'drainMs'>

/** What a switch may do with the attempt that it carries out. */
export interface SwitchControls {
  readonly state: ObjectState
  /** The fields with which a command names the attempt. */
  readonly id: { object: string; attempt: number; version: number }
  /** Whether the attempt still belongs to this switch. */
  belongsTo(owner: Switch): boolean

  /** Stores the next phase. */
  enter(phase: Phase): void
  /** Runs a command, and continues if it succeeds. The attempt awaits one command at a time. @param onFailure by default, `onFailure` */
  run(command: HostCommand, onSuccess: Continuation, onFailure?: Continuation): void
  /** Declares that the copy of the state is used up, so that a later attempt cannot resume it. */
  consumeCopy(): void

  /** Whether a custom scheduling function is being asked again, so that it is too early to rely on `confirmTarget`. */
  awaitsAnswer(target: LineageVersion, now: number): boolean
  /** Continues as soon as no answer is awaited. The old version serves meanwhile, and the new one stays prepared. */
  whenAnswered(target: LineageVersion, proceed: (now: number) => void, now: number): void
  /** Returns the version of the attempt, or undefined if the object may no longer stop for it. */
  confirmTarget(now: number): LineageVersion | undefined
  /** Returns what the attempt asks of the outage, or undefined for a first installation, which stops nothing. */
  claim(target: LineageVersion, now: number): Claim | undefined
  /** Whether the outage may begin now. The permit may have been released while the new code was imported (S5). */
  isAdmitted(claim: Claim, now: number): boolean
  beginOutage(work: Work | ImmediateWork, claim: Claim, now: number): void

  /**
   * Makes the new version current, and lets it serve.
   * @param directory the attempt whose directory holds the state, unless the transform function has built it
   */
  commit(directory?: number, takeover?: Takeover): void
  /** Goes back to `waiting`. The old version must not have been stopped. */
  waitAgain(): void
  /** Handles a failed command. A failure of the version is recorded, but a failure of the node is retried later. */
  onFailure(event: Done, now: number): void
  /** Records that the version has failed on this peer, and rolls back (L4, L5). */
  fail(reason: string): void
  /** Rolls back without blaming the version. */
  rollBack(reason: string): void
}
