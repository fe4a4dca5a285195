/** What has really become of the releases of an episode. The hosts, the database and the operator write it, and no peer does. */
import type { Machine } from '../../../../sim/machine/machine.ts'
import { hasStatement } from '../../../../sim/machine/observer.ts'
import { objectName, peerName } from '../../../../sim/names.ts'
import type { ReleasePlan, ScheduleName } from '../../../../sim/swarm/application-episode.ts'
import type { Statement } from '../../../../src/statements/statement.ts'
import { runIdOf } from '../../../../src/upgrade/application/migrate-once.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'

export const LINEAGE = 'Shop'
export const OBJECT = objectName(LINEAGE)
export const SIDE_LINEAGE = 'Side'
export const SIDE_OBJECT = objectName(SIDE_LINEAGE)

/** Only the first host is in this region, by which the schedule `pinned` names its canary. */
export const CANARY_REGION = 'early'

/** The window opens at the start of an episode, and then at this interval. */
export const WINDOW_EVERY_MINUTES = 10
export const WINDOW_OPEN_MS = 120_000

/** The soak of each schedule that has one, less the error of looking only once a second. */
const SOAKS_MS: Partial<Record<ScheduleName, number>> = {
  default: 58_000,
  pinned: 58_000,
  pair: 58_000,
  'long-soak': 298_000
}

export const soakMsOf = ({ schedule }: ReleasePlan): number => SOAKS_MS[schedule] ?? 0

/** A release with the fault `late` works for this long. */
const LATE_MS = 120_000

/** The hosts that run bad code, and those that run good code, each with the process of its peer. */
export interface SortedHosts {
  readonly broken: Map<Machine, number>
  readonly sound: Map<Machine, number>
  /** The hosts that `--migrate-without` does not name. It is empty without that option. */
  readonly unpassed: Map<Machine, number>
  readonly passed: readonly string[]
}

export interface ShippedRelease extends ReleasePlan {
  readonly version: number
  readonly entry: Entry
  /** The release whose code this version has. It differs from `version` for a rollback. */
  readonly origin: number
  readonly isGuarded: boolean
  /** What `deploy` could know about the hosts. It is undefined for a rollback, and if the operator has named the canary. */
  hostsAtDeploy?: SortedHosts | undefined
  /** The version that has undone or corrected it. */
  withdrawnBy?: number
  supersededBy?: number
  /** Whether its run began while the release that supersedes it was on its way, so that it is under way after all (SPEC L49). */
  hasCrossed?: boolean
  /** Whether a host has started its code, if only for the health check. */
  wasStarted?: true
  wasServed?: true
  /** The runs of its smoke test. */
  readonly tests: ObservedTest[]
  readonly isLarge: boolean
  /** The rehearsals of its migration on a copy of the database. */
  readonly rehearsals: ObservedRehearsal[]
  /** The ids of what the last rehearsal of each host has found, in its files or in the database. */
  readonly findings: Map<number, readonly string[]>
  /** When each host last had new findings after its earlier ones had been accepted. Its reports until then stay ended. */
  readonly acceptedUntilMs: Map<number, number>
  /** Whether a host has begun to compare its migrated data. */
  wasCompared?: true
  /** The ids that the operator has accepted. */
  readonly accepted: Set<string>
  /** The release that was deployed while this one waited for a decision about its rehearsal. */
  passedBy?: number
  isMended?: true
  /** For how long some host has served it without showing a fault. */
  soakedMs?: number
  /** For how long some host has served it at all. */
  servedMs: number
  /** Whether a peer has called it cleared, which law 8 has then judged. */
  wasCleared?: true
  /** Whether it has failed because of a host, or of what the hosts share. */
  wasTroubled?: true
  /** Whether such a trouble was anything but a total outage, so that it may look like a fault of the code. */
  hasUnclearTrouble?: true
  /** Whether made-up URLs have failed that no older host could confirm, so that an alarm may wait for them until a retry (SPEC S62). */
  hasUnconfirmedRoutes?: true
  /** Whether the run of a later release began before any remaining host had failed its requests, so that its failures do not count (SPEC L52). */
  wasMigratedUnder?: true
  /** Whether a trouble struck before it had proven itself, so that the peers may blame it. */
  isSuspect?: true
  /** The hosts that have rehearsed or started it. */
  readonly triedBy: Set<Machine>
  /** How many retries each of them had when it last did so. */
  readonly retriesAtAttempt: Map<Machine, number>
  /** The requests that each host has responded to, and when it last failed most requests of a burst. */
  readonly requests: Map<number, { successes: number; failures: number; mostFailedAtMs?: number }>
  /** The last crash on each host. `ranMs` is 0 unless it was the second one within an hour. */
  readonly crashes: Map<number, { atMs: number; ranMs: number; process: number }>
  /** When each host last began to serve a later version. */
  readonly leftAtMs: Map<number, number>
  /** When each host last served it without an injected fault. A host that moves on has not recovered. */
  readonly recoveredAtMs: Map<number, number>
  /** When each host last served it without crashes, whatever became of its requests. */
  readonly stayedUpAtMs: Map<number, number>
  /** A `retry` that was signed after all hosts that had tried it were lost. A new fault resets it. */
  forgivenBy?: Statement | undefined
}

export interface ObservedRun {
  readonly version: number
  readonly node: number
  readonly process: number
  readonly beganMs: number
  /** It is undefined while the command runs, and after it has died with its host. */
  hasSucceeded?: boolean
}

export interface ObservedTest {
  readonly node: number
  readonly process: number
  /** It is undefined while the test runs, and after it has been stopped. */
  outcome?: 'passed' | 'failed'
  /** How many retries its host had at the end. */
  retries?: number
}

export interface ObservedRehearsal {
  readonly node: number
  readonly process: number
  /** The number of the core's request. */
  readonly number: number
  /** The schema of the database when it was copied. */
  readonly schema: number
  /** How many retries its host had at the beginning. */
  readonly retries: number
  readonly ids: readonly string[]
  /** It is undefined while the rehearsal runs, and after it has been cancelled or has died with its host. */
  endedMs?: number
  isCancelled?: true
}

export class Chronicle {
  /** Stands for the schema of the shared database. It rises whenever a run begins or exits. */
  schema = 0
  /** The versions of the application, oldest first. */
  readonly releases: ShippedRelease[] = []
  readonly statements: Statement[] = []
  readonly runs = new Map<string, ObservedRun>()
  /** The runs that the operator has given up, because nobody could tell their outcome. */
  readonly overridden = new Set<string>()
  /** The runs that the operator has ordered to stop. */
  readonly stopped = new Set<string>()
  /** The version that each host has served last. */
  readonly installed = new Map<number, number>()
  /** When each host's service last began to serve. */
  readonly upSinceMs = new Map<number, number>()

  get(version: number): ShippedRelease | undefined {
    return this.releases.find((one) => one.version === version)
  }

  /** The newest version that `deploy` has signed. A rollback does not change the service file from which the next one comes. */
  get lastDeployed(): ShippedRelease | undefined {
    return this.releases.findLast(({ origin, version }) => origin === version)
  }

  /** Returns the fault that the code of a version has now. */
  faultOf(version: number): ReleasePlan['fault'] {
    const release = this.get(version)
    return release?.isMended ? undefined : release?.fault
  }

  failsAllRequests({ version, servedMs }: ShippedRelease): boolean {
    const fault = this.faultOf(version)
    return fault === 'errors' || (fault === 'late' && servedMs >= LATE_MS)
  }

  listOrders(what: 'approve' | 'abort' | 'retry' | 'hasten', { entry }: ShippedRelease): Statement[] {
    return this.statements.filter(({ body }) => body.what === what && body.target === entry.hash)
  }

  isOrdered(what: 'approve' | 'abort' | 'retry' | 'hasten', release: ShippedRelease): boolean {
    return this.listOrders(what, release).length > 0
  }

  countRetries(release: ShippedRelease, machine: Machine): number {
    return this.listOrders('retry', release).filter((one) => hasStatement(machine, one)).length
  }

  /** Whether the last rehearsal of a host had findings, and the operator has accepted them all. */
  areFindingsAccepted({ findings, accepted }: ShippedRelease, node: number): boolean {
    const ids = findings.get(node) ?? []
    return ids.length > 0 && ids.every((id) => accepted.has(id))
  }

  /** An abort also stops the later releases that do not take the aborted one back. */
  buildsOnAborted({ version }: ShippedRelease): boolean {
    const aborted = this.releases.filter((one) => one.version <= version && this.isOrdered('abort', one))
    return aborted.some(({ withdrawnBy = Number.POSITIVE_INFINITY }) => withdrawnBy > version)
  }

  /** Lists the aborts that reach a release. The version of another service ends their reach. */
  listAborts(release: ShippedRelease): Statement[] {
    const isAdjoining = (one: ShippedRelease): boolean =>
      this.releases.indexOf(release) - this.releases.indexOf(one) === release.version - one.version
    const reaching = this.releases.filter((one) => one.version <= release.version && isAdjoining(one))
    return reaching
      .filter(({ withdrawnBy = Number.POSITIVE_INFINITY }) => withdrawnBy > release.version)
      .flatMap((one) => this.listOrders('abort', one))
  }

  isRemoved(node: number): boolean {
    return this.statements.some(({ body }) => body.what === 'leave' && body.peer === peerName(node))
  }

  /** Lists the pauses and holds that apply to a release on a peer, including those that have been lifted. */
  listPauses({ entry }: ShippedRelease, peer: string): Statement[] {
    return this.statements.filter(({ body }) => {
      if (body.what !== 'pause' || (body.target ?? entry.hash) !== entry.hash) return false
      return (body.of?.peer ?? peer) === peer
    })
  }

  listResumes({ hash }: Statement): Statement[] {
    return this.statements.filter(({ body }) => body.what === 'resume' && body.lifts === hash)
  }

  listRuns({ version }: ShippedRelease): ObservedRun[] {
    return [...this.runs.values()].filter((run) => run.version === version)
  }

  /** Whether the operator has given up the run of a release, with `migrate-again` or `stop-migration`. */
  isGivenUp({ entry, version }: ShippedRelease): boolean {
    if (this.overridden.has(runIdOf(entry))) return true
    const [id = '', last] = [...this.runs].findLast(([, run]) => run.version === version) ?? []
    return this.stopped.has(id) && last?.hasSucceeded === false
  }

  /**
   * Whether a release has been neither undone, corrected nor superseded.
   * @param head the newest version that counts. The later ones may have been lost with all the disks that had them.
   */
  isStanding({ withdrawnBy, supersededBy }: ShippedRelease, head = Number.POSITIVE_INFINITY): boolean {
    return [withdrawnBy, supersededBy].every((version) => version === undefined || version > head)
  }

  /** Whether some host has had the right to call a release cleared, which the others then learn sooner or later. */
  mayBeCleared(release: ShippedRelease): boolean {
    if (release.wasServed !== true) return false
    return this.isOrdered('hasten', release) || (release.soakedMs ?? 0) >= soakMsOf(release)
  }

  /** Whether a release has no smoke test, or every run of it has passed. */
  isTested({ smokeTestMs, tests }: ShippedRelease): boolean {
    if (smokeTestMs === undefined) return true
    return tests.length > 0 && tests.every(({ outcome }) => outcome === 'passed')
  }

  /** Whether nobody has ever had a reason to call a release faulty. */
  isBlameless(release: ShippedRelease): boolean {
    if (release.fault !== undefined || this.listAborts(release).length > 0) return false
    if (release.isSuspect) return false
    if (this.overridden.has(runIdOf(release.entry))) return false
    return this.listRuns(release).every(({ hasSucceeded }) => hasSucceeded === true)
  }
}

/** @param marginMs widens the window at both ends */
export const isWindowOpen = (nowMs: number, marginMs: number): boolean =>
  (nowMs + marginMs) % (WINDOW_EVERY_MINUTES * 60_000) < WINDOW_OPEN_MS + 2 * marginMs
