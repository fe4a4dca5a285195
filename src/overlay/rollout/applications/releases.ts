/** Says which release of an application is current, which is superseded, and which has to precede a migration (SPEC L46 to L51). */

import { gatesOf, withoutTiming } from '../../../schedule/gates.ts'
import type { VersionState } from '../../../schedule/peer-sample.ts'
import { MILLION, type RealSchedule } from '../../../schedule/schedule.ts'
import {
  findStanding,
  findStandingBefore,
  lacksCodeOf,
  originOf
} from '../../../upgrade/application/standing-releases.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { View } from '../../gossip/view.ts'
import type { Membership } from '../../membership/membership.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff, type PeerRecord } from '../../protocol/record.ts'
import { paceStageOf, statusIn } from '../../protocol/version-status.ts'
import { abortOf } from '../objects/aborts.ts'
import type { Guards } from '../scheduling/guard-evidence.ts'
import type { HaltReports } from './halt-reports.ts'
import type { ReleaseLedger } from './release-ledger.ts'
import { isUnbegun, type RunLedger } from './run-ledger.ts'

export interface ReleasesHost extends Pick<PeerContext, 'log' | 'statements' | 'removed'> {
  readonly context: PeerContext
  readonly guards: Pick<Guards, 'findHalt' | 'served'>
  readonly halts: Pick<HaltReports, 'listReported'> | undefined
  readonly runs: { readonly ledger: RunLedger } | undefined
}

export type KnownHost = Pick<PeerRecord, 'peer' | 'labels' | 'head' | 'objects'>

/** How far the run of a release has come. A run that is `stuck` does not succeed without an operator. */
type RunStage = 'none' | 'pending' | 'running' | 'succeeded' | 'stuck'

export type Prerequisites = Map<LineageVersion, LineageVersion>

const hasRun = ({ upgrade }: LineageVersion): boolean => decodeVersion(upgrade).runHost !== undefined

/**
 * Derives everything from the upgrade log, the operators' statements, the ledgers and the view, and has no state of its own. The
 * hosts, the peer that runs a migration and the status all ask this class, so they agree whenever they know the same facts.
 */
export class Releases {
  readonly ledger: ReleaseLedger
  readonly #host: ReleasesHost
  readonly #view: View
  readonly #membership: Membership

  constructor(host: ReleasesHost, ledger: ReleaseLedger, view: View, membership: Membership) {
    this.#host = host
    this.ledger = ledger
    this.#view = view
    this.#membership = membership
  }

  // ---- hosts

  /** Lists the peers that have the object. This peer's part is current, although its signed record may not be. */
  listHosts(object: string): KnownHost[] {
    const { self, objects, labels, log, statements } = this.#host.context
    const hosts: KnownHost[] = []
    for (const { record } of this.#view.all()) {
      if (record.peer === self || record.objects[object] === undefined) continue
      if (!isWrittenOff(record, statements)) hosts.push(record)
    }
    const own = objects.get(object)?.record()
    if (own !== undefined) hosts.push({ peer: self, labels, head: log.head, objects: { [object]: own } })
    return hosts
  }

  isReachable({ peer }: KnownHost): boolean {
    return !this.#membership.isSilent(peer)
  }

  /** Whether a host may follow the rules of this class. The annex of upstart-peer 0.6.0 or earlier shows that it does not. */
  remembers({ peer }: KnownHost): boolean {
    const annex = this.#view.annexes.get(peer)?.annex
    return annex === undefined || annex.releases !== undefined
  }

  // ---- one release

  /** Lists how a release fares on each host. A stored fault counts in place of the host's record (S58). */
  #listStates(object: string, entry: Entry): VersionState[] {
    const hosts = new Map(this.listHosts(object).map((one) => [one.peer, one]))
    for (const [peer, { record }] of this.#host.halts?.listReported(entry, object) ?? [])
      if (object in record.objects) hosts.set(peer, record)
    return [...hosts.values()].map((one) => statusIn(one, object, entry).state)
  }

  /** Whether the release's guard stops the roll-out, or more hosts have failed than its canaries may. */
  isHalted(object: string, { entry, upgrade }: LineageVersion, blamesLater = true): boolean {
    const facts = decodeVersion(upgrade)
    if (this.#host.guards.findHalt(entry, object, facts, blamesLater) !== undefined) return true
    const { cohorts } = gatesOf(facts.schedule)
    if (cohorts.length === 0) return false
    const states = this.#listStates(object, entry)
    const well = states.filter((state) => state === 'runs').length
    const tried = well + states.filter((state) => state === 'failed' || state === 'sick').length
    return cohorts.some(({ success = MILLION }) => well * MILLION < tried * success)
  }

  #stageOfRun({ entry }: LineageVersion): RunStage {
    const ledger = this.#host.runs?.ledger
    const run = ledger?.runsOf(entry.hash).at(-1)
    if (ledger === undefined || run === undefined) return 'none'
    // The success of a later run says nothing about a release that it has overtaken.
    if (ledger.findSuccess(entry)?.entry === entry) return 'succeeded'
    if (!ledger.isOpen(run)) return 'stuck'
    const state = ledger.stateOf(run)
    if (isUnbegun(state)) return 'pending'
    return state === 'running' ? 'running' : 'stuck'
  }

  /** A migration passes a faulty release, so a suspicion from the crashes of a later release is not enough. */
  #hasFault(object: string, release: LineageVersion): boolean {
    return this.#listStates(object, release.entry).includes('failed') || this.isHalted(object, release, false)
  }

  /**
   * Whether a release that no host has served needs nothing but time. A release with a window counts as waiting until its run begins.
   * @param below hosts that have passed the release count only if they run a version below this one
   */
  isUnderWay(object: string, release: LineageVersion, below = Number.POSITIVE_INFINITY): boolean {
    const { statements } = this.#host
    const { entry, upgrade } = release
    const stage = this.#stageOfRun(release)
    if (stage === 'stuck' || abortOf(this.#host, entry) !== undefined) return false
    if (this.ledger.isCorrected(object, release)) return false
    const { hasApproval, hasWindow } = gatesOf(decodeVersion(upgrade).schedule)
    const hasBegun = stage === 'running' || stage === 'succeeded'
    const lacksApproval = hasApproval && !statements.approved(entry.hash)
    const isWaiting = !hasBegun && (hasWindow || lacksApproval)
    if (isWaiting && !statements.hastened(entry.hash)) return false
    return !this.#hasFault(object, release) && !this.#isPassed(object, release, below)
  }

  /** A host that has gone on to a later release no longer reports its failure of this one. */
  #isPassed(object: string, { version }: LineageVersion, below: number): boolean {
    const installed = this.listHosts(object).map(({ objects }) => objects[object]!.version)
    return [...this.ledger.listServed(object), ...installed].some((one) => version < one && one < below)
  }

  /** Returns the release that has taken the place of one that no host is known to have served (L49). */
  findSuperseding(object: string, release: LineageVersion, below?: number): LineageVersion | undefined {
    const next = this.#host.log.schema.next(object, release.version)
    const areReleases = [release, next].every((one) => decodeVersion(one?.upgrade)?.kind === 'release')
    if (!areReleases || this.ledger.mayBeServed(object, release)) return undefined
    const sharesDatabase = hasRun(release) || this.#leadsToRun(object, next!, below)
    return sharesDatabase && this.isUnderWay(object, release, below) ? undefined : next
  }

  /** Whether a release has `migrateOnce`, and no release without that key has taken its place. */
  #leadsToRun(object: string, release: LineageVersion, below?: number): boolean {
    let one: LineageVersion | undefined = release
    while (one !== undefined && hasRun(one)) one = this.findSuperseding(object, one, below)
    return one === undefined
  }

  // ---- the releases of one application

  /** Returns the newest cleared release that has not been undone or corrected, or undefined if none is remembered. */
  findCurrent(object: string): LineageVersion | undefined {
    const horizon = this.ledger.horizonOf(object)
    const isCleared = (one: LineageVersion): boolean =>
      horizon === 0 ? decodeVersion(one.upgrade).kind === 'first' : this.ledger.isCleared(object, one)
    const isCurrent = (one: LineageVersion): boolean => isCleared(one) && !this.ledger.isCorrected(object, one)
    const found = findStanding(this.#host.log.schema, object, (one) => one.version < horizon || isCurrent(one))
    return found !== undefined && found.version >= horizon ? found : undefined
  }

  /** Returns the newest earlier release that is neither faulty nor superseded (L50). */
  #findPreceding(object: string, { version }: LineageVersion): LineageVersion | undefined {
    const { schema } = this.#host.log
    return findStandingBefore(schema, object, version, (one) => {
      if (abortOf(this.#host, one.entry) !== undefined || this.ledger.isCorrected(object, one)) return false
      if (!this.ledger.mayBeServed(object, one))
        return this.findSuperseding(object, one, version) === undefined && this.isUnderWay(object, one, version)
      // If the next entry belongs to this service and has not replaced the release, it is no correction. A fault on a late host must
      // then not start its migration.
      const isBuiltOn = this.ledger.isCleared(object, one) && schema.at(object, one.version + 1) !== undefined
      return isBuiltOn || !this.#hasFault(object, one)
    })
  }

  /** Whether an operator has let the run of a release go ahead of the earlier releases, and only a host's turn is missing. */
  isRunHastened(release: LineageVersion): boolean {
    return this.#stageOfRun(release) === 'pending' && this.#host.statements.hastened(release.entry.hash)
  }

  /** Returns the release that the hosts have to install before a later one can go on (L50). */
  #findAwaited(object: string, release: LineageVersion): LineageVersion | undefined {
    const { runs, statements } = this.#host
    if (runs?.ledger.isEmpty !== false || decodeVersion(release.upgrade).kind !== 'release') return undefined
    if (statements.hastened(release.entry.hash) || this.ledger.mayBeServed(object, release)) return undefined
    const stage = this.#stageOfRun(release)
    if (stage === 'running' || stage === 'succeeded') return undefined
    const preceding = this.#findPreceding(object, release)
    if (preceding === undefined || stage !== 'none') return preceding
    // A release that drops `migrateOnce` still builds on the schema of the one before it.
    return hasRun(preceding) && !this.ledger.mayBeServed(object, preceding) ? preceding : undefined
  }

  /**
   * Returns the first version that a host at version `held` has to install because of a migration, on its way to a release.
   * @param known the results of the earlier calls within one choice
   */
  findPrerequisite(
    object: string,
    release: LineageVersion,
    held: number,
    known?: Prerequisites
  ): LineageVersion | undefined {
    if (known?.has(release) === true) return known.get(release)
    const { schema } = this.#host.log
    const awaited = this.#findAwaited(object, release)
    if (awaited === undefined || !lacksCodeOf(schema, object, held, awaited.version)) return undefined
    // A rollback can be installed only on the code that it restores or takes back.
    const origin = schema.at(object, originOf(schema, object, awaited.version))!
    if (origin !== awaited) return held > 0 && held < origin.version ? origin : awaited
    const first = this.findPrerequisite(object, awaited, held, known) ?? awaited
    known?.set(release, first)
    return first
  }

  /**
   * Lists the reachable hosts that keep the run of a release from beginning. A peer of upstart-peer 0.6.0 is left out, because it would
   * skip the preceding release and wait for that run.
   */
  findLagging(object: string, release: LineageVersion): { preceding: number; peers: string[] } | undefined {
    const preceding = this.#findAwaited(object, release)?.version
    if (preceding === undefined) return undefined
    const isLagging = (host: KnownHost): boolean => {
      const record = host.objects[object]!
      const runs = record.version || (paceStageOf(record) === 'switching' ? record.target : 0)
      return runs > 0 && lacksCodeOf(this.#host.log.schema, object, runs, preceding)
    }
    const hosts = this.listHosts(object).filter((one) => this.isReachable(one) && this.remembers(one))
    const peers = hosts.filter(isLagging).map(({ peer }) => peer)
    return peers.length === 0 ? undefined : { preceding, peers: peers.sort() }
  }

  /**
   * Returns the release that has migrated the shared database beyond the code of a version, or undefined if none has (L51).
   * @param mayBeRunning whether a run that has not ended counts too
   */
  findOutdating(object: string, held: number, mayBeRunning = false): LineageVersion | undefined {
    const { runs, log } = this.#host
    const begun = log.schema.at(object, runs?.ledger.findNewestBegun(object) ?? 0)
    if (begun === undefined || begun.version <= held) return undefined
    const counts = (one: LineageVersion): boolean =>
      runs!.ledger.hasSucceeded(one.entry) || (mayBeRunning && this.#stageOfRun(one) === 'running')
    const migrated = log.schema.versions(object).findLast((one) => one.version <= held || counts(one))
    if (migrated === undefined || migrated.version <= held) return undefined
    const preceding = this.#findPreceding(object, migrated)
    return preceding !== undefined && lacksCodeOf(log.schema, object, held, preceding.version) ? migrated : undefined
  }

  /** Whether the database is too far ahead for a new host. It is not if an operator has let it pass hosts that still run this code. */
  isTooOldToStart(object: string, version: number): boolean {
    const migrated = this.findOutdating(object, version, true)
    if (migrated === undefined) return false
    if (!this.#host.statements.hastened(migrated.entry.hash)) return true
    return !this.listHosts(object).some((one) => this.isReachable(one) && one.objects[object]!.version === version)
  }

  /** Returns the schedule by which a host installs a version (L47, L51). @param held the host's version, or 0 if it has none */
  scheduleFor(object: string, target: LineageVersion, held: number): RealSchedule {
    const { schedule, installsCode } = decodeVersion(target.upgrade)
    if (!installsCode) return schedule
    const hasNothingToProtect = held === 0 || this.findOutdating(object, held) !== undefined
    if (!hasNothingToProtect || target.version > (this.findCurrent(object)?.version ?? 0)) return schedule
    return this.isHalted(object, target) ? schedule : withoutTiming(schedule)
  }
}
