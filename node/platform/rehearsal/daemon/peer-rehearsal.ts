/**
 * Rehearses the upgrade of one object on a snapshot of its state, while the object keeps serving. The live service has priority:
 * the rehearsal is skipped or ended if the host is short of space or memory. What it has found until then still counts, and a
 * hand-written migration whose data was not compared waits for an operator.
 *
 * A busy host must not upgrade untested, so a rehearsal that starves at its low CPU priority continues at the normal priority.
 */

import { globSync } from 'node:fs'
import { freemem } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { aborted } from 'node:util'
import { errorMessage } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import { exactDuration } from '../../../../src/schedule/duration.ts'
import { mayMigrate } from '../../../../src/upgrade/application/application-paths.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { decodeModule } from '../../../../src/upgrade/module-names.ts'
import type { RehearsalScope } from '../../../../src/upgrade/peer-rehearsal.ts'
import type { RehearsalSettings } from '../../../../src/upgrade/rehearsal-settings.ts'
import { declaresDatabase, decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { Schema } from '../../../../src/upgrade/version-schema.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { freeBytes, packagesIn, sizeOf } from '../../../base/files/state-files.ts'
import { lacksSpace } from '../../../base/os/system-errors.ts'
import { planVersion } from '../../../peer/attempts/version-plan.ts'
import type { CollectedWrites, RequestSample } from '../../../peer/daemon/sampling/request-sample.ts'
import { type BundlePath, commandVersion } from '../../../peer/processes/chain-plan.ts'
import type { HostOptions } from '../../../peer/processes/options.ts'
import type { FleetAccess } from '../../rehearsal/fleet/fleet-access.ts'
import type { Obstacle, RehearsalReport } from '../../rehearsal/report.ts'
import { hasReplacedFormat, unpackRollback } from '../../rehearsal/rollback.ts'
import { BACKGROUND_MS } from '../plan.ts'
import type { Command, Versions } from './database-code.ts'
import { mustStart } from './earlier-starts.ts'
import { neededBytes } from './needed-space.ts'
import type { RehearsalJob } from './rehearsal-main.ts'
import { restorePriority } from './rehearsal-priority.ts'
import { endRehearsal, RehearsalProcess, removeRehearsal } from './rehearsal-process.ts'
import {
  describeInterrupted,
  describeReport,
  type Interruption,
  joinRehearsed,
  type Rehearsed,
  type Subject
} from './results.ts'
import { StarvationWatch } from './starvation.ts'

const MIB = 1024 * 1024
/** The memory that a rehearsal leaves to the live service. */
const RESERVE_MEMORY_BYTES = 128 * MIB
const WATCH_MS = 100
/** How long writes are collected after the snapshot. There is no wait unless the object was written to within `WRITTEN_MS`. */
const COLLECT_MS = 3_000
const WRITTEN_MS = 60_000
/** The share of the time limit after which the comparison stops, so that its report arrives within the limit. */
const COMPARING_SHARE = 0.95
/** How long a rehearsal may starve at its low priority. */
const STARVING_MS = 8_000
/** A process at a low priority may be slow on a busy host. That must not look like a fault of the version. */
const PATIENT = { warmTimeoutMs: 240_000, startTimeoutMs: 240_000, healthTimeoutMs: 60_000, stopGraceMs: 60_000 }

/** A migration that writes without end fills any disk, and must not cost one kept state after another. */
const MAX_ROUNDS = 2

/** The directory in which the code of the rollback is unpacked. */
const ROLLBACK = 'rollback'

const UNSTARTED = 'what the start does to the data, because there was no migrated copy of the database'
const NO_SPACE = 'the disk has too little space for the copies'
const NO_SANDBOX = 'the host has no sandbox, so a rehearsal could reach the live database; install bubblewrap there'

export interface PeerRehearsalInit extends Pick<Plan, 'spareCodeIn'>, Pick<RehearsalJob, 'mayEndEarly'> {
  object: string
  peer: string
  group: string | null
  entry: Entry
  /** The schema whose newest version is `entry`. */
  schema: Schema
  /** The version that is serving, its state directory, and the versions of its future simulation objects. */
  from: { version: number; directory: string; future: readonly number[] }
  /** Returns the older versions that are served at a version. */
  pastOf(version: number): readonly number[]
  bundlePath: BundlePath
  settings: RehearsalSettings
  scope: RehearsalScope
  /** Whether the code of the rollback has not arrived yet. */
  lacksRollback?: true | undefined
  limitMs: number
  /** The options of the live service's host. The rehearsal uses `directory` for its processes and copies, and then deletes it. */
  host: HostOptions
  hasSandbox: boolean
  earlierStarts?: Subject['earlierStarts']
  sample: RequestSample
  /** Lets the copies of a class read from the fleet until the signal aborts. @default they cannot call other objects */
  openFleet?(signal: AbortSignal): FleetAccess
  /**
   * Copies the live state.
   * @param onInstant is called at the instant that the copy shows
   * @param onRetry receives the reason why a try has failed
   */
  snapshot(to: string, signal: AbortSignal, onInstant: () => void, onRetry: (reason: string) => void): Promise<unknown>
  /** Takes the spare directory of code back from a state that still has it. It never rejects. */
  reclaimCode?: ((state: string) => Promise<void>) | undefined
  /** Deletes older kept states. Resolves with whether it has deleted any. @param neededBytes the free space to reach, if known */
  makeRoom?: ((neededBytes?: number) => Promise<boolean>) | undefined
  log(message: string): void
  /** Receives what the rehearsal is doing. */
  onActivity?(activity: string): void
  /** Cancels the rehearsal. */
  signal: AbortSignal
}

export interface DatabaseRehearsalInit extends Omit<PeerRehearsalInit, 'from'> {
  /** The version that is serving, or the reason why no requests are replayed. */
  from: PeerRehearsalInit['from'] | string
  /** The version on this host, even if it is not serving. @default it does not precede the release */
  oldVersion?: number | undefined
  /** Whether the data of the serving version is rehearsed too. @default false */
  hasFiles?: boolean
}

/** Ends a rehearsal early. The message says why, and contains no users' data. */
class Skipped extends Error {
  readonly obstacle: Obstacle | null

  constructor(obstacle: Obstacle | null, message: string, options?: ErrorOptions) {
    super(message, options)
    this.obstacle = obstacle
  }
}

class OutOfTime extends Skipped {
  constructor(limitMs: number, retrying: string | undefined) {
    const step = retrying === undefined ? '' : `, and was still ${retrying}`
    super('time', `the rehearsal did not finish within ${exactDuration(limitMs)}${step}`)
  }
}

/** The disk has filled up during the rehearsal. */
class OutOfSpace extends Skipped {
  constructor() {
    super('space', NO_SPACE)
  }
}

function explainEnd(error: unknown): Interruption {
  if (error instanceof OutOfTime) return { why: error.message, obstacle: error.obstacle, isAtLimit: true }
  if (error instanceof Skipped)
    return { why: error.message, obstacle: error.obstacle, cause: (error.cause as Error | undefined)?.message }
  const cause = errorMessage(error)
  const isFull = lacksSpace(error) || (error instanceof Refusal && error.code === 'NoSpace')
  return isFull
    ? { why: NO_SPACE, obstacle: 'space', cause }
    : { why: 'the rehearsal could not be run', obstacle: 'error', cause }
}

export function subjectOf(
  init: Pick<PeerRehearsalInit, 'object' | 'entry' | 'scope' | 'settings' | 'limitMs' | 'hasSandbox' | 'earlierStarts'>
): Subject {
  const scope = init.hasSandbox ? init.scope : 'conversions'
  const { hasMigration, release } = init.settings
  // Release 0.5.0 has set `hasMigration` only for a `migrate` command.
  const mayChangeData = hasMigration === true || (release !== undefined && mayMigrate(release))
  const mustCompareData = scope !== 'conversions' && mayChangeData
  return {
    object: init.object,
    version: init.entry.version,
    scope,
    mustCompareData,
    isRelease: release !== undefined,
    earlierStarts: init.earlierStarts,
    limitMs: init.limitMs
  }
}

interface Run {
  /** When the rehearsal began, by `performance.now`. */
  begun: number
  /** The last report that the process sent while it was running. */
  interim?: RehearsalReport
  hasFilledDisk?: boolean
  /** The step that is being retried, with the reason. */
  retrying?: string | undefined
}

/** For the rehearsal of a database, `files` is the subject of the part about the service's own data. */
type Subjects = Subject & { files?: Subject | undefined }

function describeParts(
  subject: Subjects,
  report: RehearsalReport | undefined,
  describe: (subject: Subject, report: RehearsalReport | undefined) => Rehearsed
): Rehearsed {
  const main = describe(subject, report)
  return subject.files === undefined ? main : joinRehearsed(describe(subject.files, report?.files), main)
}

type Compare = (run: Run, signal: AbortSignal) => Promise<Rehearsed>

/** Resolves when the processes of the rehearsal have exited and its copies are deleted. */
export function rehearseOnPeer(init: PeerRehearsalInit): Promise<Rehearsed> {
  const subject = subjectOf(init)
  return rehearseInRounds(init, subject, (run, signal) => compare(init, run, subject, signal))
}

export function databaseSubjectOf({
  object,
  entry,
  limitMs
}: Pick<PeerRehearsalInit, 'object' | 'entry' | 'limitMs'>): Subject {
  const kind = { scope: 'all', mustCompareData: true, isRelease: true, isDatabase: true } as const
  return { ...kind, object, version: entry.version, limitMs }
}

/** Rehearses the `migrateOnce` of the release. Whatever keeps that from being complete needs an operator (SPEC L54). */
export function rehearseDatabaseOnPeer(init: DatabaseRehearsalInit): Promise<Rehearsed> {
  const subject = { ...databaseSubjectOf(init), files: init.hasFiles ? subjectOf(init) : undefined }
  return rehearseInRounds(init, subject, (run, signal) => compareDatabase(init, run, subject, signal))
}

async function rehearseInRounds(init: DatabaseRehearsalInit, subject: Subjects, perform: Compare): Promise<Rehearsed> {
  const begun = performance.now()
  for (let round = 1; ; round++) {
    const run: Run = { begun }
    const rehearsed = await rehearseOnce(init, run, subject, perform)
    if (run.hasFilledDisk !== true || round === MAX_ROUNDS) return rehearsed
    if ((await init.makeRoom?.()) !== true) return rehearsed
  }
}

async function rehearseOnce(
  init: DatabaseRehearsalInit,
  run: Run,
  subject: Subjects,
  perform: Compare
): Promise<Rehearsed> {
  const { host } = init
  const ended = new AbortController()
  const signal = AbortSignal.any([init.signal, ended.signal])
  try {
    await removeRehearsal(host.directory)
    makeDirectories(host.directory)
    using _ = watchBounds(init, run, (why) => ended.abort(why))
    signal.throwIfAborted()
    return await perform(run, signal)
  } catch (error) {
    const cause: unknown = signal.aborted ? signal.reason : error
    run.hasFilledDisk = cause instanceof OutOfSpace || lacksSpace(cause)
    return describeParts(subject, run.interim, (part, interim) => describeInterrupted(part, explainEnd(cause), interim))
  } finally {
    // An abort leaves no time or no resources for this.
    if (!signal.aborted) await returnCode(init)
    // Other peers wait for the result only until the time limit, so a slow removal must not delay it.
    const leftMs = Math.max(0, Math.floor(run.begun + init.limitMs - performance.now()))
    await removeRehearsal(host.directory, AbortSignal.any([signal, AbortSignal.timeout(leftMs)]))
  }
}

/** The release would otherwise write all files again. */
async function returnCode({ host: { directory }, reclaimCode }: DatabaseRehearsalInit): Promise<void> {
  if (reclaimCode === undefined) return
  await endRehearsal(directory)
  for (const state of globSync('{snapshot,work/*/state,work/files-*/*/state}', { cwd: directory }))
    await reclaimCode(join(directory, state))
}

function watchBounds({ host, limitMs }: DatabaseRehearsalInit, run: Run, end: (why: Skipped) => void): Disposable {
  const endsAt = run.begun + limitMs
  const timer = setInterval(() => {
    if (performance.now() > endsAt) end(new OutOfTime(limitMs, run.retrying))
    else if (freemem() < RESERVE_MEMORY_BYTES) end(new Skipped('space', 'the host has too little free memory'))
    else if (!hasSpace(host.directory, neededBytes(0))) end(new OutOfSpace())
  }, WATCH_MS)
  return { [Symbol.dispose]: () => clearInterval(timer) }
}

function hasSpace(directory: string, bytes: number): boolean {
  try {
    return freeBytes(directory) >= bytes
  } catch {
    // This runs in a timer, so it must not throw. A disk that cannot be asked is not used.
    return false
  }
}

/** The priority is restored again and again, because a process that is being started at that moment inherits the low one. */
function preventStarvation(child: RehearsalProcess, log: PeerRehearsalInit['log']): Disposable {
  let isKnown = false
  return new StarvationWatch(STARVING_MS).follow(child.pid, () => {
    if (!child.isRunning) return
    restorePriority(child.pid).catch((error: unknown) =>
      log(`the rehearsal keeps its low priority for now: ${errorMessage(error)}`)
    )
    if (isKnown) return
    isKnown = true
    child.send('starved')
    log('the host is busy, so the priority of the rehearsal is restored as far as the system allows')
  })
}

async function compare(init: PeerRehearsalInit, run: Run, subject: Subject, signal: AbortSignal): Promise<Rehearsed> {
  const { entry, settings, host, limitMs } = init
  const { scope } = subject
  const { begun } = run
  const stopsAt = begun + COMPARING_SHARE * limitMs
  const limits =
    scope === init.scope ? [] : ['responses and migrations were not tested, because this host has no sandbox']
  if (subject.isRelease && !init.hasSandbox)
    throw new Skipped(null, 'responses and the rollback, because this host has no sandbox')
  if (scope === 'conversions' && settings.hasForm === false)
    throw new Skipped(null, limits[0] ?? 'the class has no form')
  // The process imports its code while the snapshot is taken.
  const child = await startProcess(init, run, signal)
  using _ = preventStarvation(child, init.log)
  // The host of the run replays the requests, because only that host has a copy of the database.
  const lacksDatabase = declaresDatabase(entry) && scope !== 'conversions'
  const { plan, writes } = await planFiles(init, run, lacksDatabase ? 'data' : scope, signal)
  child.onWantsWrites(() => writes)
  const leftMs = Math.max(0, stopsAt - performance.now())
  const { mayEndEarly } = init
  const fleet = subject.isRelease ? undefined : init.openFleet?.(signal)
  if (fleet !== undefined) child.onFleetRequest((request) => fleet.read(request))
  child.send({
    mayEndEarly,
    lacksDatabase,
    peers: fleet && { members: fleet.members, hosts: fleet.hosts },
    host: adaptHost(host),
    plan: { ...plan, limitMs: leftMs }
  })
  return describeReport(subject, await awaitReport(child, leftMs, signal), limits)
}

/**
 * Runs the reverse migration of the version on a copy of a real state that it has migrated, and resolves with the resulting state.
 * Resolves with undefined if there is no such migration, and rejects if it fails. The caller deletes the directory of the host.
 */
export async function reverseOnPeer(
  init: Omit<PeerRehearsalInit, 'snapshot'>,
  migrated: string
): Promise<string | undefined> {
  const { object, peer, group, host, settings, signal } = init
  const { rollback } = await planVersions(init, join(host.directory, ROLLBACK))
  // Without `revert`, the rollback of a release only installs the earlier code.
  if (rollback?.migration?.module == null || decodeModule(rollback.migration.module).role === 'restore')
    return undefined
  // Outside of a sandbox, an application's `revert` would reach its shared database and its volumes.
  if (settings.release !== undefined && !init.hasSandbox) throw new Error('"revert" is tried only in a sandbox')
  const work = join(host.directory, 'work')
  makeDirectories(work)
  const child = await RehearsalProcess.start(host.directory, { isUrgent: true })
  try {
    child.send({ host: adaptHost(host), reversal: { object, peer, group, work, rollback, migrated } })
    const outcome = await Promise.race([child.outcome, aborted(signal, child)])
    signal.throwIfAborted()
    if (outcome && 'reversed' in outcome) return outcome.reversed
    throw new Error(outcome && 'error' in outcome ? outcome.error : 'the reverse migration has no result')
  } finally {
    child.kill()
    await endRehearsal(host.directory)
  }
}

function adaptHost(host: HostOptions): HostOptions {
  return { ...host, ...PATIENT, codeDirectories: [...(host.codeDirectories ?? []), join(host.directory, ROLLBACK)] }
}

/** Takes the snapshot, and plans the rehearsal of its data. */
async function planFiles(
  init: PeerRehearsalInit,
  run: Run,
  scope: RehearsalScope,
  signal: AbortSignal
): Promise<{ plan: Plan; writes: Promise<Plan['writes']> }> {
  const { object, peer, group, from, settings, host, spareCodeIn } = init
  const checkSpace = async (state: string, isCopied: boolean): Promise<void> => {
    const bytes = await sizeOf(state, packagesIn(state))
    const needed = neededBytes(bytes, scope) - (isCopied ? bytes : 0)
    if (hasSpace(host.directory, needed)) return
    if ((await init.makeRoom?.(needed)) !== true) throw new Skipped('space', NO_SPACE)
  }
  // Only the snapshot shows how large a state is without its code.
  if (spareCodeIn === undefined) await checkSpace(from.directory, false)
  const [snapshot, work, code] = ['snapshot', 'work', ROLLBACK].map((name) => join(host.directory, name)) as Paths
  const versions = await planVersions(init, scope === 'conversions' || init.lacksRollback ? undefined : code)
  const { reads, writes } = await takeSnapshot(init, run, snapshot, scope === 'all', signal)
  if (spareCodeIn !== undefined) await checkSpace(snapshot, true)
  makeDirectories(work)
  signal.throwIfAborted()
  const places = { snapshot, work, spareCodeIn }
  const steps = { declared: settings, scope, backgroundMs: shortened(BACKGROUND_MS) }
  return { plan: { object, peer, group, ...places, ...versions, ...steps, reads, writes: [] }, writes }
}

async function startProcess(init: DatabaseRehearsalInit, run: Run, signal: AbortSignal): Promise<RehearsalProcess> {
  const child = await RehearsalProcess.start(init.host.directory)
  child.onInterim((report) => {
    run.interim = report
  })
  child.onActivity((activity) => init.onActivity?.(activity))
  init.onActivity?.('verifying the code')
  signal.addEventListener('abort', () => child.kill(), { once: true })
  return child
}

async function awaitReport(child: RehearsalProcess, leftMs: number, signal: AbortSignal): Promise<RehearsalReport> {
  const timer = setTimeout(() => child.send('stop'), leftMs)
  const outcome = await child.outcome.finally(() => clearTimeout(timer))
  signal.throwIfAborted()
  if ('report' in outcome) return outcome.report
  throw new Error('error' in outcome ? outcome.error : 'the rehearsal has no report')
}

async function compareDatabase(
  init: DatabaseRehearsalInit,
  run: Run,
  subject: Subjects,
  signal: AbortSignal
): Promise<Rehearsed> {
  const { object, peer, group, entry, schema, bundlePath, from, host, sample, spareCodeIn } = init
  if (!init.hasSandbox) throw new Skipped('error', NO_SANDBOX)
  const child = await startProcess(init, run, signal)
  using _ = preventStarvation(child, init.log)
  child.onWantsWrites(() => awaitWrites(sample, sample.collectWrites()))
  const [snapshot, work] = ['snapshot', 'work'].map((name) => join(host.directory, name)) as Paths
  const running = typeof from === 'string' ? undefined : { ...init, from }
  const plan = subject.files && (await planFiles(running!, run, 'data', signal)).plan
  const prepare = async (): Promise<Versions> => {
    const { old, next } = plan ?? (await planVersions(running!, undefined))
    if (plan === undefined) await takeSnapshot(init, run, snapshot, false, signal)
    return { old, next, snapshot, reads: sample.reads(performance.now()) }
  }
  const versions = typeof from === 'string' ? from : await prepare()
  const planCommand = async (version: number): Promise<Command> => ({
    ...(await commandVersion(schema, object, version, bundlePath)),
    peer,
    group
  })
  const command = await planCommand(entry.version)
  // A repair must not depend on the code that it replaces.
  const doWithout = (error: unknown): undefined =>
    void init.log(`the old code cannot be rehearsed: ${errorMessage(error)}`)
  const oldCommand = init.oldVersion === undefined ? undefined : await planCommand(init.oldVersion).catch(doWithout)
  makeDirectories(work)
  signal.throwIfAborted()
  const limitMs = Math.max(0, run.begun + COMPARING_SHARE * init.limitMs - performance.now())
  const files = plan && { plan, mustStart: mustStart(init.earlierStarts) }
  child.send({ host: adaptHost(host), database: { command, oldCommand, versions, work, spareCodeIn, limitMs }, files })
  return describeParts(subject, await awaitReport(child, limitMs, signal), (part, report) => {
    if (report === undefined) return describeInterrupted(part, explainEnd(new OutOfTime(init.limitMs, undefined)))
    const isUnstarted = part === subject.files && report.starts?.old === undefined
    return describeReport(part, report, isUnstarted ? [UNSTARTED] : [])
  })
}

/** Ends the collection. */
async function awaitWrites({ writtenAt }: RequestSample, collected: CollectedWrites): Promise<Plan['writes']> {
  using writes = collected
  const isWritten = performance.now() - writtenAt < WRITTEN_MS
  if (isWritten) await Promise.race([writes.isFull, delay(COLLECT_MS, undefined, { ref: false })])
  return writes.samples
}

type Paths = [snapshot: string, work: string, code: string]
type Plan = RehearsalJob['plan']

/**
 * Takes the snapshot, and returns the reads from before it and the writes that arrive just after it. A later read may ask for
 * something that the snapshot does not have. The first steps of the rehearsal do not wait for the writes.
 */
async function takeSnapshot(
  { sample, snapshot, onActivity }: DatabaseRehearsalInit,
  run: Run,
  to: string,
  wantsRequests: boolean,
  signal: AbortSignal
): Promise<{ reads: Plan['reads']; writes: Promise<Plan['writes']> }> {
  let reads: Plan['reads'] = []
  let writes: CollectedWrites | undefined
  const onInstant = (): void => {
    if (!wantsRequests) return
    reads = sample.reads(performance.now())
    writes = sample.collectWrites()
  }
  let tries = 1
  const onRetry = (reason: string): void => {
    run.retrying = `copying the data (try ${++tries}, because ${reason})`
    onActivity?.(run.retrying)
  }
  onActivity?.('copying the data')
  await snapshot(to, signal, onInstant, onRetry).catch((error: unknown) => {
    writes?.[Symbol.dispose]()
    const isRefused = error instanceof Refusal && error.code === 'Usage'
    throw isRefused
      ? new Skipped('time', 'no snapshot could be taken with only a short pause of the service', { cause: error })
      : error
  })
  run.retrying = undefined
  return { reads, writes: writes === undefined ? Promise.resolve([]) : awaitWrites(sample, writes) }
}

/** @param rollbackDirectory where to unpack the rollback, or undefined if the rollback is not rehearsed */
async function planVersions(
  { object, entry, schema, from, pastOf, bundlePath }: Omit<PeerRehearsalInit, 'snapshot'>,
  rollbackDirectory: string | undefined
): Promise<Pick<Plan, 'old' | 'next' | 'rollback' | 'isCorrected'>> {
  const { version } = entry
  // Future simulation objects of later versions are left out. They are not part of this upgrade, and `schema` ends before them.
  const future = from.future.filter((one) => one <= version)
  const running = { past: pastOf(from.version), current: from.version, future }
  const old = await planVersion(schema, object, running, bundlePath)
  const upgraded = { past: pastOf(version), current: version, future: [] }
  const next = await planVersion(schema, object, upgraded, bundlePath, { version: from.version, future })
  if (hasReplacedFormat(schema, object, from.version)) return { old, next, rollback: undefined }
  const found = rollbackDirectory && (await unpackRollback(entry, bundlePath, schema, rollbackDirectory))
  if (!found || found.schema.at(object, found.version) === undefined) return { old, next, rollback: undefined }
  const pathOf: BundlePath = async (sha256) => (sha256 === found.bundle ? rollbackDirectory : await bundlePath(sha256))
  const oldest = upgraded.past[0] ?? version
  const past = found.schema.past(object, found.version).filter((one) => one >= oldest)
  const undone = { past, current: found.version, future: [] }
  const rollback = await planVersion(found.schema, object, undone, pathOf, { version, future: [] })
  const { kind, repeats } = decodeVersion(found.schema.at(object, found.version)!.upgrade)
  return { old, next, rollback, isCorrected: kind === 'rollback' && repeats! < from.version }
}
