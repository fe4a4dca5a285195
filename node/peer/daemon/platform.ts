/**
 * What the daemon knows of the platform that is built on it: applications, servers, rehearsals, adoptions and the care of hosts.
 * Every peer has the whole platform. `node/platform/daemon.ts` implements this interface.
 */

import type { Candidate } from '../../../src/overlay/routing/directory.ts'
import type { GroupMember } from '../../../src/versions/author-api.ts'
import type { ProvidedCall } from '../../../src/versions/provided.ts'
import type { Call } from '../../base/encoding/call.ts'
import type { Encoded } from '../../base/encoding/encoded-value.ts'
import type { Router } from '../calls/router.ts'
import type { OwnProblem } from '../status/problems/kinds.ts'
import type { LocalListeners } from './calls/local-listeners.ts'
import type { Monitors } from './monitors.ts'
import type { ObjectSupervisor, ObjectSupervisorInit } from './objects/object-supervisor.ts'
import type { ObjectSite } from './objects/process-plans.ts'
import type { ApplicationRequests, RecoveryRequests, ReturningService } from './platform-requests.ts'
import type { Resources } from './resources.ts'
import type { RunningCore } from './running-core.ts'

/** @param objects returns the supervisor, which exists only after this function has returned. The same holds for `calls`. */
export type AttachPlatform = (
  below: Resources & RunningCore & Monitors,
  site: ObjectSite,
  objects: () => ObjectSupervisor,
  calls: () => DirectCalls
) => Platform

/** Makes calls that bypass this peer's counts and its caller-side adapters. */
export interface DirectCalls {
  /** Returns a router that chooses peers as the daemon's own does, and leaves each attempt to the caller. */
  createRouter(hooks: {
    candidates(found: readonly Candidate[], className: string, version: number): Candidate[]
    attempt(candidate: Candidate, call: Call): Promise<Encoded>
  }): Pick<Router, 'route'>
  /** Makes one attempt to call a peer, which may be this one. Rejects with CallError. */
  send(candidate: Candidate, call: Call): Promise<Encoded>
  /** Calls a function of the program that embeds this peer, on behalf of an object. Rejects with CallError. */
  callProvided(object: string, call: Call & ProvidedCall): Promise<Encoded>
  /** Returns what `context.hosts` would return now, by the name of the class. */
  listHosts(): Map<string, GroupMember[]>
}

export interface Platform {
  readonly supervision: Pick<
    ObjectSupervisorInit,
    'extension' | 'stateGuard' | 'openServer' | 'spareCode' | 'comparisons' | 'beginRecovery'
  >
  readonly applications: ApplicationRequests
  readonly recoveries: RecoveryRequests
  /** The services that are taking their data back, by object. */
  readonly returning: ReadonlyMap<string, ReturningService>
  /** The time that a shutdown still needs to put deleted files back. */
  readonly rescueMs: number
  /** Returns a value that changes when an object writes to its files. */
  activityOf(object: string): unknown
  /** Counts what a state lacks of an earlier one, given their paths. Rejects if they cannot be compared. */
  weighLack(earlier: string, successor: string): Promise<number>
  problems(): OwnProblem[]
  /** Returns what `upstart findings` shows. */
  listFindings(): unknown[]
  /** All layers exist, and the event loop has not run yet. */
  onComposed(listeners: LocalListeners): void
  onStarted(): void
  onJoined(): void
  /** The peer begins to shut down. Its objects still serve. */
  onClosing(): void
  /** Must resolve before the objects are closed, because that kills all commands. Returns undefined if there is nothing to wait for. */
  finishCommands(boundMs: number): Promise<unknown> | undefined
  close(objectsClosed: Promise<void>): Promise<unknown>
}
