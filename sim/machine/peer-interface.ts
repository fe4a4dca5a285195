/**
 * The interface of the peer that a simulated machine runs (SPEC M7). This is normally the production `Peer`. A test double may
 * omit the optional members.
 */
import type { Components } from '../../src/overlay/components.ts'
import type { CensusReading } from '../../src/overlay/gossip/census.ts'
import type { View } from '../../src/overlay/gossip/view.ts'
import type { AnnexFields } from '../../src/overlay/protocol/annex.ts'
import type { Authority, Effect, Event, Topic } from '../../src/overlay/protocol/events.ts'
import type { PeerInit } from '../../src/overlay/protocol/peer-defaults.ts'
import type { PeerRecord } from '../../src/overlay/protocol/record.ts'
import type { VersionVector } from '../../src/overlay/protocol/version-vector.ts'
import type { RunLedger } from '../../src/overlay/rollout/applications/run-ledger.ts'
import type { Entry } from '../../src/upgrade/manifest.ts'

export interface SimulatedPeer {
  step(event: Event, now: number): Effect[]
  stepAll?(events: readonly Event[], now: number, prepare?: (components: Components) => void): Effect[]
  sign?(): void
  fillView?: View['fill']
  judge?(topic: Topic, bytes: Uint8Array): 'accept' | 'ignore' | 'reject'
  readonly queries: SimulatedQueries
}

/** The part of `PeerQueries` that the simulator reads. */
export interface SimulatedQueries {
  timeAt?(now: number): number
  readonly view: {
    readonly size: number
    all?(): Iterable<{ readonly record: PeerRecord }>
    readonly annexes?: View['annexes']
  }
  readonly runs?: RunLedger | undefined
  readonly directivesInForce?: readonly { readonly hash: string }[]
  annexOf?(peer: string): AnnexFields
  readonly admission?: { admits(peer: string): boolean }
  readonly leaving?: string | undefined
  readonly log?: { readonly head: { readonly version: number } }
  /** The version vector that the peer's next record will contain. */
  readonly versionVector?: VersionVector
  readonly objects?: ReadonlyMap<string, { readonly decision: { readonly isWaitTimed: boolean } }>
  readonly neighbours?: { all(): Iterable<string>; has(peer: string): boolean }
  readonly census?: {
    readonly reads: number
    read(entry: Entry, object: string, now: number): CensusReading | undefined
  }
  readonly membership?: { readonly passive: { readonly size: number; peers(): Iterable<string> } }
}
export type MakePeer = (init: PeerInit, authority: Authority, snapshot: ReadonlyMap<string, unknown>) => SimulatedPeer
