/**
 * What the daemon knows of the platform that is built on it: applications, servers, rehearsals, adoptions and the care of hosts.
 * Every peer has the whole platform. `node/platform/daemon.ts` implements this interface.
 */
import type { Headers } from '../../base/http/message.ts'
import type { Answer } from '../../base/http/tunnel.ts'
import type { Service } from '../gateway/passthrough.ts'
import type { StrayFiles, StrayRules } from '../process-protocol/stray-files.ts'
import type { KeptData } from '../status/applications/kept-copies.ts'
import type { LocalListeners } from './calls/local-listeners.ts'
import type { Monitors } from './monitors.ts'
import type { ObjectSupervisor, ObjectSupervisorInit } from './objects/object-supervisor.ts'
import type { PreviousState } from './objects/previous-states.ts'
import type { ObjectSite } from './objects/process-plans.ts'
import type { Resources } from './resources.ts'
import type { RunningCore } from './running-core.ts'

/** @param objects returns the supervisor, which exists only after this function has returned */
export type AttachPlatform = (
  below: Resources & RunningCore & Monitors,
  site: ObjectSite,
  objects: () => ObjectSupervisor
) => Platform

export interface Platform {
  readonly supervision: Pick<ObjectSupervisorInit, 'extension' | 'stateGuard' | 'openServer' | 'spareCode'>
  readonly applications: ApplicationRequests
  /** The services that are taking their data back, by object. */
  readonly returning: ReadonlyMap<string, ReturningService>
  /** The time that a shutdown still needs to put deleted files back. */
  readonly rescueMs: number
  /** Returns a value that changes when an object writes to its files. */
  activityOf(object: string): unknown
  /** Returns what `upstart findings` shows. */
  listFindings(): unknown[]
  /** All layers exist, and the event loop has not run yet. */
  onComposed(listeners: LocalListeners): void
  onStarted(): void
  onJoined(): void
  /** The peer begins to shut down. Its objects still serve. */
  onClosing(): void
  /** Stops the platform's own processes. @param closeObjects must be called once, as soon as the objects may stop */
  stop(boundMs: number, closeObjects: () => Promise<unknown>): Promise<unknown>
}

/** Takes the application's response, and returns the function that responds instead. Returns undefined if that response stands. */
export type Replace = (status: number, headers: Headers) => Answer | undefined

/** Returns undefined if no release has an asset at the request's path. */
export type FindAsset = (object: string, method: unknown, target: string) => Replace | undefined

/** What the listeners, the kept states and the operators' requests ask about applications. */
export interface ApplicationRequests {
  readonly findAsset: FindAsset
  /** A client has requested `/`. */
  onFrontPage(object: string, version: number, status: number): void
  /** Whether the service file asks that no request waits for an attempt, whether that attempt succeeds or fails. */
  isOverlapping(object: string, attempt: number): boolean
  /** Whether an operator has ordered the restore of a kept state, and the object has yet to carry it out. */
  isOrdered(state: PreviousState): boolean
  listRestorable(object: string): number[]
  /** @throws Refusal if the search has no result */
  findStrayFiles(object: string, rules: StrayRules): Promise<StrayFiles>
  describeKeptData(object: string, version: number): Promise<KeptData | null>
}

export interface ReturningService extends Service {
  readonly step: 'stopping' | 'starting' | 'back' | 'over'
}
