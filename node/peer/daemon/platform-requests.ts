/** What the listeners and the operators' endpoints ask the platform. */

import type { Selection } from '../../../src/statements/recovery-order.ts'
import type { Headers } from '../../base/http/message.ts'
import type { Answer } from '../../base/http/tunnel.ts'
import type { Service } from '../gateway/passthrough.ts'
import type { StrayFiles, StrayRules } from '../process-protocol/stray-files.ts'
import type { KeptData } from '../status/applications/kept-copies.ts'
import type { DownloadPart, HostStates, Survey } from '../status/applications/recovery-report.ts'
import type { EarlierState } from './objects/earlier-states.ts'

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
  isOrdered(state: EarlierState): boolean
  listRestorable(object: string): number[]
  /** @throws Refusal if the search has no result */
  findStrayFiles(object: string, rules: StrayRules): Promise<StrayFiles>
  describeKeptData(object: string, version: number): Promise<KeptData | null>
}

/** The requests of `upstart recover`. The last two resolve with undefined if the client has to ask again. */
export interface RecoveryRequests {
  describe(object: string): Promise<HostStates>
  survey(object: string, client: string, selection: Selection): Promise<Survey | undefined>
  /** @param hash that of the directive which allows the download */
  download(hash: string, client: string): Promise<DownloadPart | undefined>
}

export interface ReturningService extends Service {
  readonly step: 'stopping' | 'starting' | 'back' | 'over'
}
