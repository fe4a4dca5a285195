/**
 * Models `deploy` and `undo`. The product's own functions decide from a peer's status what a release corrects, what its rollback
 * restores, where its migration runs, and when a command refuses. Only the packing is left out.
 */

import { shapeRollback } from '../../../../node/authoring/application/built-rollback.ts'
import type { ReleaseRecord } from '../../../../node/authoring/application/packed-release.ts'
import { findCorrection } from '../../../../node/authoring/application/release-correction.ts'
import { isLost, ReleaseHistory, type ServiceVersion } from '../../../../node/authoring/application/release-history.ts'
import { chooseRestored } from '../../../../node/authoring/application/release-plan.ts'
import { withRecord } from '../../../../node/cli/applications/undo/prepared-rollback.ts'
import { checkAppendable, decideUndo } from '../../../../node/cli/applications/undo/undo-target.ts'
import { replacementFor } from '../../../../node/cli/authoring/init-history.ts'
import { checkAppended, findUndone, type UndoOptions } from '../../../../node/cli/authoring/undo.ts'
import type { RemoteUpgrade } from '../../../../node/peer/bundles/remote-upgrade.ts'
import { type HostWishes, nameHosts } from '../../../../node/peer/status/applications/first-hosts.ts'
import { nameRunHost } from '../../../../node/peer/status/applications/run-hosts.ts'
import { awaitsFirstStart } from '../../../../node/peer/status/applications/served-releases.ts'
import { isGone } from '../../../../node/peer/status/report/peer-status.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import type { EntryRequest } from '../../../../sim/machine/simulated-signatures.ts'
import { objectName } from '../../../../sim/names.ts'
import type { ReleasePlan, ScheduleName } from '../../../../sim/swarm/application-episode.ts'
import { canary, gradual, immediately, manual, window } from '../../../../src/schedule/dsl.ts'
import { rollbackSchedule } from '../../../../src/schedule/rollback-schedule.ts'
import type { Condition, Schedule } from '../../../../src/schedule/schedule.ts'
import { featureOf } from '../../../../src/upgrade/application/application.ts'
import { independentSchedule } from '../../../../src/upgrade/application/independent-hosts.ts'
import { markFeatures } from '../../../../src/upgrade/application/required-features.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { sortHosts } from './canary-law.ts'
import { CANARY_REGION, LINEAGE, OBJECT, WINDOW_EVERY_MINUTES, WINDOW_OPEN_MS } from './chronicle.ts'
import { hasCode, listReferred } from './code-laws.ts'
import { judgePassing } from './database-law.ts'
import type { ApplicationSite } from './site.ts'
import { judgeCorrected, judgeOvertaking, judgeRollback, judgeUndo, mustSupersede } from './start-laws.ts'

/** The news that a run has begun reaches a connected peer within this time. */
const IN_FLIGHT_MS = 1000

/** A command exits only after its peer has stored what it has sent. */
export const ACCEPTING_MS = 50

const LARGE = { pieces: 16, pieceBytes: 2 ** 20 }

const AT_ONCE: Schedule = { when: immediately(), constraints: [] }
const guarded = (when: Condition): Schedule => ({ ...independentSchedule(), when })
const SCHEDULES: Record<ScheduleName, Schedule> = {
  default: independentSchedule(),
  manual: guarded(manual()),
  window: guarded(window({ cron: `*/${WINDOW_EVERY_MINUTES} * * * *`, duration: WINDOW_OPEN_MS })),
  gradual: guarded(gradual({ over: '1m' })),
  immediate: AT_ONCE,
  pinned: guarded(canary({ where: { region: CANARY_REGION }, soak: '1m' })),
  'long-soak': guarded(canary({ count: 1, soak: '5m' })),
  pair: guarded(canary({ count: 2, soak: '1m' }))
}

/** A rollback requires the features of the release that it restores. */
function withFeatures({ when, constraints }: Schedule, { smokeTestMs, hasDatabase }: ReleasePlan): Schedule {
  const features = [
    ...(hasDatabase ? [featureOf('database').name] : []),
    ...(smokeTestMs === undefined ? [] : [featureOf('smokeTest').name])
  ]
  return { when, constraints: [...constraints, ...markFeatures(features)] }
}

/** A simulated bundle has no bytes, so the records come from the site. */
class SimulatedHistory extends ReleaseHistory {
  readonly #site: ApplicationSite

  constructor(site: ApplicationSite, status: Status, name: string) {
    const isMissing = (entry: Entry): boolean => !site.running.some((machine) => hasCode(machine, entry))
    const open = (entry: Entry): RemoteUpgrade => ({
      envelope: { hash: entry.hash, content: entry.manifest } as RemoteUpgrade['envelope'],
      piece: () => Promise.reject(new Error('a simulated bundle cannot be read')),
      isLost: async () => [entry, ...listReferred(site, entry, 'files')].some(isMissing)
    })
    const firstFaulty = replacementFor(status, [name], true)?.version
    super({ status, chain: site.fleet.world.entries.map(open), rivals: [], firstFaulty }, name)
    this.#site = site
  }

  override async recordOf(one: ServiceVersion): Promise<ReleaseRecord | undefined> {
    const origin = this.originOf(one)
    return (await isLost(origin)) ? undefined : this.#site.packed.get(origin.version)?.record
  }
}

export class Releases {
  readonly #site: ApplicationSite

  constructor(site: ApplicationSite) {
    this.#site = site
  }

  /** Sends the contacted peer the versions that it lacks. A release on top of its shorter upgrade log would be a fork. */
  resend(): void {
    const site = this.#site
    const contacted = site.contacted!
    // A host that has met nobody gets version 1 before all others, and cannot know what has become of it.
    if (contacted.knownVersion === 0) site.clearedAtDeploy.clear()
    for (const { manifest, bytes } of site.fleet.world.entries.slice(contacted.knownVersion)) {
      const { sha256 } = manifest.bundle
      for (const index of site.fleet.world.bundles.get(sha256)!.pieces.keys()) contacted.storePiece(sha256, index)
      contacted.step({ type: 'inject', request: -1, topic: 'entry', bytes })
      site.wait(ACCEPTING_MS)
      if (contacted.knownVersion < manifest.version) throw new Error(`the peer refuses version ${manifest.version}`)
    }
  }

  /** @throws Refusal if the real command would refuse */
  async deploy(lineage: string, plan: ReleasePlan, migratingPeer?: string, wishes: HostWishes = {}): Promise<void> {
    this.resend()
    const site = this.#site
    const { world, migrations } = site.fleet
    const status = site.status()
    const history = new SimulatedHistory(site, status, objectName(lineage))
    const hosts = status.peers.filter((one) => !isGone(one))
    const runHost = plan.migrateOnce && nameRunHost(status, history.object, hosts, migratingPeer)
    const correction = await findCorrection(history)
    const { faulty = [], replaced = [], ways = [] } = correction ?? {}
    const good = correction === undefined ? history.newest : correction.good
    const { restored, superseded, skipped } = await chooseRestored(history, good, plan.migrateOnce !== undefined)
    const schedule = history.newest === undefined ? 'immediate' : plan.schedule
    const { when, constraints } = SCHEDULES[schedule]
    const run = runHost && { kind: 'migrateOnce' as const, ...runHost }
    const marked = { when, constraints: run === undefined ? constraints : [...constraints, run] }
    const named = nameHosts(status, { ...wishes, object: history.object, hosts, schedule: marked })
    const entry = this.#sign(lineage, {
      schedule: withFeatures({ when, constraints: [...constraints, ...named] }, plan),
      runHost: run,
      packed: { ways, sharedCode: { rollback: restored === undefined ? [] : this.#listLargeCode(restored.version) } },
      ...(plan.isLarge && LARGE),
      ...(replaced.length > 0 && { replaces: replaced.map(({ hash }) => world.entryOf(hash)!) })
    })
    const { version } = entry
    site.packed.set(version, {
      record: {
        contents: entry.hash,
        commit: null,
        hasUncommitted: false,
        adapter: null,
        corrects: faulty[0]?.version,
        supersedes: skipped[0]?.version,
        followsUnserved: awaitsFirstStart(status, history.object) || undefined
      },
      rollback: restored && {
        restores: restored.version,
        ways: [...new Set([...ways, ...[restored, ...skipped, ...faulty].map((one) => one.entry.hash)])]
      }
    })
    const corrected = faulty.map((one) => one.version)
    const overtaken = superseded.map((one) => one.version)
    site.note(
      `version ${version} of ${lineage} corrects [${corrected}], supersedes [${overtaken}], and its rollback restores ${restored?.version ?? 'nothing'}`
    )
    if (plan.migrateOnce !== undefined) migrations!.onRelease(entry, plan.migrateOnce)
    if (lineage === LINEAGE) {
      if (restored !== undefined) judgeRollback(site, site.contacted!, restored.version)
      judgeCorrected(site, status, corrected, restored?.version)
      this.#overtake(version, plan, corrected, overtaken)
      this.#record(entry, { ...plan, schedule }, version)
      if (wishes.canary === undefined)
        site.chronicle.get(version)!.hostsAtDeploy = sortHosts(site, site.contacted!, wishes.passed)
    }
    this.resend()
  }

  /** @throws Refusal if the real command would refuse */
  undo(options: Pick<UndoOptions, 'append' | 'force' | 'to'>): void {
    this.resend()
    const site = this.#site
    const reported = site.status()
    const { undone, named } = findUndone(reported, OBJECT, options.to)
    const { record, rollback: packed } = site.packed.get(undone.version) ?? {}
    const release = site.chronicle.get(undone.version)!
    const status = withRecord(reported, undone.version, record)
    const isAtHand = ({ version }: { version: number }): boolean =>
      [site.chronicle.get(version)!.entry]
        .flatMap((entry) => [entry, ...listReferred(site, entry, 'files')])
        .every((entry) => site.running.some((machine) => hasCode(machine, entry)))
    const facts = { hasPacked: packed !== undefined && isAtHand(undone), hasCode: isAtHand }
    const choice = decideUndo(status, OBJECT, { named, force: options.force }, facts)
    if (choice === undefined) return site.note(`version ${undone.version} is that rollback already`)
    const isNewest = undone === reported.log.at(-1)
    if (!isNewest && named === undefined) checkAppended(status, undone, OBJECT, options as UndoOptions)
    if (!isNewest) checkAppendable(status, OBJECT, choice, false)
    if (options.force !== true) judgeUndo(site, site.contacted!, choice.target.version, named === undefined)
    const { restores, replaces, ways } = choice.isPacked
      ? { ...packed!, replaces: [release.entry] }
      : this.#shapeRollback(status, choice.target.origin)
    const schedule = rollbackSchedule(independentSchedule(), SCHEDULES[release.schedule])
    const entry = this.#sign(LINEAGE, {
      schedule: withFeatures(schedule, site.chronicle.get(restores)!),
      repeats: restores,
      runsRevert: choice.isPacked && release.hasRevert,
      packed: { ways: isNewest ? ways : [], sharedCode: { files: this.#listLargeCode(restores) } },
      ...(isNewest && { replaces })
    })
    const { origin } = site.chronicle.get(restores)!
    for (const one of site.chronicle.releases) if (one.version > restores) one.withdrawnBy ??= entry.version
    site.note(`version ${entry.version} undoes version ${undone.version}, and restores version ${origin}`)
    this.#record(entry, { schedule: 'immediate', fault: site.chronicle.faultOf(origin) }, origin)
    this.resend()
  }

  #shapeRollback(status: Status, restores: number): { restores: number; replaces: Entry[]; ways: string[] } {
    const history = new SimulatedHistory(this.#site, status, OBJECT)
    const { replaced, ways } = shapeRollback(history, history.versions.find(({ version }) => version === restores)!)
    const replaces = replaced.map(({ entry }) => this.#site.fleet.world.entryOf(entry.hash)!)
    return { restores, replaces, ways: ways.map(({ entry }) => entry.hash) }
  }

  /** Returns the entry to which a rollback to a version refers, if any. */
  #listLargeCode(version: number): string[] {
    const { chronicle } = this.#site
    const origin = chronicle.get(chronicle.get(version)?.origin ?? 0)
    return origin?.isLarge ? [origin.entry.hash] : []
  }

  #sign(lineage: string, request: Pick<EntryRequest, 'schedule'> & Partial<EntryRequest>): Entry {
    const common = { lineages: [lineage], pieces: 1, future: false, past: false, isRelease: true }
    return this.#site.fleet.world.makeEntry({ ...common, ...request })
  }

  /** Records what a new release does to the earlier ones. */
  #overtake(
    version: number,
    { migrateOnce }: ReleasePlan,
    corrected: readonly number[],
    superseded: readonly number[]
  ): void {
    const site = this.#site
    judgeOvertaking(site, site.contacted!, corrected, superseded)
    site.clearedAtDeploy.set(version, new Set(site.told[site.contacted!.index]!.cleared))
    for (const one of corrected) site.chronicle.get(one)!.withdrawnBy ??= version
    for (const release of superseded.map((one) => site.chronicle.get(one)!)) {
      release.hasCrossed ??= site.chronicle.listRuns(release).some(({ beganMs }) => site.now - beganMs < IN_FLIGHT_MS)
      release.supersededBy ??= version
    }
    const previous = site.chronicle.releases.at(-1)
    if (previous === undefined) return
    judgePassing(site, site.contacted!, previous, version)
    if (!site.chronicle.isStanding(previous)) return
    if (mustSupersede(site, previous, migrateOnce !== undefined)) previous.supersededBy = version
  }

  #record(
    entry: Entry,
    { schedule, fault, migrateOnce, smokeTestMs, hasDatabase, hasRevert, isLarge = false }: ReleasePlan,
    origin: number
  ): void {
    const { chronicle, fleet } = this.#site
    const { version, manifest } = entry
    const isGuarded = manifest.classes[0]!.schedule.constraints.some(({ kind }) => kind === 'guard')
    chronicle.releases.push({
      version,
      entry,
      origin,
      schedule,
      fault,
      migrateOnce,
      smokeTestMs,
      isLarge,
      hasDatabase,
      hasRevert,
      tests: [],
      rehearsals: [],
      findings: new Map(),
      acceptedUntilMs: new Map(),
      accepted: new Set(),
      isGuarded,
      servedMs: 0,
      triedBy: new Set(),
      retriesAtAttempt: new Map(),
      requests: new Map(),
      crashes: new Map(),
      leftAtMs: new Map(),
      recoveredAtMs: new Map(),
      stayedUpAtMs: new Map()
    })
    if (fault === 'broken') fleet.world.broken.set(version, 1)
    if (fault === 'fragile') fleet.world.broken.set(version, 0.5)
  }
}
