/** The input of a rehearsal. `upstart rehearse` builds it from files, and a peer builds it from its own state and traffic. */

import type { RehearsalSettings } from '../../../src/upgrade/rehearsal-settings.ts'
import type { VersionPlan } from '../../peer/attempts/version-plan.ts'
import type { Sample } from '../../peer/daemon/sampling/samples.ts'
import type { Host } from '../../peer/process-protocol/host.ts'
import type { ProcessHost } from '../../peer/processes/process-host.ts'
import type { Finding } from './findings.ts'
import type { FleetAccess } from './fleet/fleet-access.ts'
import type { RehearsalReport } from './report.ts'

/** Many applications convert their data in the background, once they listen. No host can compare that on its real data. */
export const BACKGROUND_MS = 5_000

export interface RehearsalPlan {
  /** Runs all code. The caller chooses its sandbox and limits, and closes it. Its code directories must contain the bundles. */
  host: Host & Pick<ProcessHost, 'warmInspection'>
  object: string
  /** The identity that the code sees. @default 'rehearsal' */
  peer?: string
  /** @default null */
  group?: string | null
  /** A private copy of the state. The old version runs on it. */
  snapshot: string
  /** An empty directory for at most three more copies at once. The caller deletes it. */
  work: string
  /** If the snapshot is parked, the directory of the host whose spare code each run borrows (SPEC Y43). */
  spareCodeIn?: string | undefined
  old: VersionPlan
  next: VersionPlan
  rollback: VersionPlan | undefined
  /** Whether the old version is a faulty one, so that the rollback restores a version before it. @default false */
  isCorrected?: boolean
  reads: readonly Sample[]
  /** The writes in the order of their arrival. */
  writes: readonly Sample[]
  /** Replaces `writes`, if they are still arriving while the first steps run. */
  collectWrites?(): Promise<readonly Sample[]>
  /** The values of the placeholders in recorded requests. @default none */
  credentials?: Readonly<Record<string, string | undefined>> | undefined
  declared: RehearsalSettings
  /** `data` sends no requests. `conversions` starts no object and no migration, and only tests the round trip of a form. */
  scope: 'all' | 'data' | 'conversions'
  /** Whether the code runs without the network that it would have on a peer. Failures that this may explain do not halt. */
  isIsolated: boolean
  /** How long an application with data runs after its first start, so that its background work shows. @default 0 */
  backgroundMs?: number
  /** Whether the new version expects files in a volume that the old version has elsewhere. @default false */
  addsVolume?: boolean
  /**
   * For a release with a declared database, whose own rehearsal replays the requests. The function prepares the copy of that database
   * for the version that runs next. Where the copy is `absent`, the data is migrated, but no version is started.
   */
  database?: ((version: VersionPlan) => Promise<void>) | 'absent' | undefined
  /** @default the roster is empty, and every call to another object fails */
  fleet?: FleetAccess | undefined
  /** Stops the rehearsal, which then reports what it has compared so far. */
  signal?: AbortSignal | undefined
  /** The time from the start of the rehearsal until `signal` aborts. The sample shrinks to fit it. @default no limit */
  limitMs?: number | undefined
  /** Whether a finding that halts is a reason to leave out the remaining steps. @default every step is taken */
  isDecisive?(finding: Finding): boolean
  /** Receives a report after each step, for a caller that may have to kill the rehearsal before it returns. */
  interim?(report: RehearsalReport): void
  /** Reports what the rehearsal is doing, in a few words for an operator. It changes less often than the step. */
  activity?(text: string): void
  /** Reports progress, without users' data. @param share the completed fraction of the step, from 0 to 1 */
  step?(name: string, share?: number): void
}
