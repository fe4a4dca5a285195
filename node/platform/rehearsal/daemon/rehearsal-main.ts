/**
 * The entry point of the process in which a peer rehearses. The processes of the rehearsed versions inherit its
 * niceness. Comparing a large state would block the daemon, and a crash here must not take the peer down.
 */

import { mkdtempSync } from 'node:fs'
import { flushCompileCache } from 'node:module'
import { join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { listAddedVolumes } from '../../../../src/upgrade/application/volumes.ts'
import type { VersionPlan } from '../../../peer/attempts/version-plan.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import type { Sample } from '../../../peer/daemon/sampling/samples.ts'
import type { HostOptions } from '../../../peer/processes/options.ts'
import { openMask } from '../../../peer/processes/process-secrets.ts'
import { readVolumes } from '../../rehearsal/applications/volume-gaps.ts'
import { endsRehearsal, excused, type Finding, MIGRATION } from '../../rehearsal/findings.ts'
import type { FleetAccess, FleetReply, FleetRequest } from '../../rehearsal/fleet/fleet-access.ts'
import type { RehearsalPlan } from '../../rehearsal/plan.ts'
import type { FileRehearsal } from '../../rehearsal/postgres/plan.ts'
import { rehearseObject } from '../../rehearsal/rehearsal.ts'
import { EMPTY_VOLUME } from '../../rehearsal/replay/evidence.ts'
import type { RehearsalReport } from '../../rehearsal/report.ts'
import { currentOf, Stage } from '../../rehearsal/stage.ts'
import type { DatabaseJob } from './database-code.ts'
import { IsolatedHost } from './isolated-host.ts'
import { prepareIsolation } from './isolation.ts'
import { NICENESS } from './rehearsal-priority.ts'

export interface RehearsalJob {
  /** `allowed` has the permissions of the live service. The rehearsal gets only a part of them. */
  host: HostOptions
  plan: Omit<
    RehearsalPlan,
    | 'host'
    | 'isIsolated'
    | 'signal'
    | 'step'
    | 'activity'
    | 'interim'
    | 'isDecisive'
    | 'collectWrites'
    | 'database'
    | 'fleet'
  >
  /** It is set if the copies may read from the fleet. */
  peers?: Omit<FleetAccess, 'read'> | undefined
  /** Whether a decisive finding ends the rehearsal. @default false */
  mayEndEarly?: boolean | undefined
  /** Whether the release declares a database, of which this rehearsal has no copy. @default false */
  lacksDatabase?: boolean
}

export interface SharedJob extends Pick<RehearsalJob, 'host'> {
  database: DatabaseJob
  /** The service's own data, if that is rehearsed too. */
  files?: (Pick<RehearsalJob, 'plan'> & Pick<FileRehearsal, 'mustStart'>) | undefined
}

/** Runs only the migration of a rollback, on a copy of the state in `migrated`. */
export interface ReversalJob extends Pick<RehearsalJob, 'host'> {
  reversal: Pick<RehearsalPlan, 'object' | 'peer' | 'group' | 'work'> & { rollback: VersionPlan; migrated: string }
}

/** `stop` asks for a report of what has been compared so far. After `starved`, new processes get the normal priority. */
export type ToRehearsal =
  | RehearsalJob
  | SharedJob
  | ReversalJob
  | { writes: readonly Sample[] }
  | { reply: FleetReply; id: number }
  | 'stop'
  | 'starved'
/** `error` may contain users' data. */
export type Outcome = { report: RehearsalReport } | { reversed: string } | { error: string }
/** `interim` keeps the findings so far from being lost if the process is killed. The daemon responds to `wantsWrites` with `writes`, and to `request` with `reply`. */
export type FromRehearsal =
  | Outcome
  | { interim: RehearsalReport }
  | { activity: string }
  | { wantsWrites: true }
  | { request: FleetRequest; id: number }

const WITHHELD = 'a rehearsal has no network and no sockets of the host, which may be the cause'

function isolate(options: HostOptions, needs: Parameters<typeof prepareIsolation>[0], module: string) {
  const isolation = prepareIsolation(needs, options.allowed ?? [], join(options.directory, 'needs'))
  const host = new IsolatedHost({ ...options, sessionNiceness: () => sessionNiceness }, isolation)
  host.useRehearsalVariablesOf(module)
  // The host masks what the code prints, but an example quotes a response, which may be a debug page.
  const described = readDescription(module)?.program?.environment?.file
  return { isolation, host, mask: openMask({ files: needs.flatMap((one) => one?.files ?? []) }, described) }
}

const listNeeds = ({ old, next, rollback }: RehearsalJob['plan']) => [old.needs, next.needs, rollback?.needs]
const activity = (text: string): void => respond({ activity: text })

async function rehearse(job: RehearsalJob, signal: AbortSignal): Promise<RehearsalReport> {
  const isolated = isolate(job.host, listNeeds(job.plan), currentOf(job.plan.next).module!)
  const fleet = job.peers && { ...job.peers, read: readFleet }
  const hooks = { signal, collectWrites, fleet, interim: (interim: RehearsalReport) => respond({ interim }) }
  try {
    return await rehearseFiles(job, isolated, { ...hooks, database: job.lacksDatabase ? 'absent' : undefined })
  } finally {
    await isolated.host.close()
  }
}

async function rehearseFiles(
  { plan, mayEndEarly }: Pick<RehearsalJob, 'plan' | 'mayEndEarly'>,
  { isolation, host, mask }: ReturnType<typeof isolate>,
  given: Pick<RehearsalPlan, 'signal' | 'interim' | 'collectWrites' | 'database' | 'fleet'>
): Promise<RehearsalReport> {
  const maskExamples = (one: Finding): Finding => ({ ...one, examples: one.examples.map(mask) })
  const volumes = readVolumes(plan.next)
  const addsVolume = listAddedVolumes(volumes, readVolumes(plan.old)).length > 0
  const excuseFailure = (one: Finding): Finding => {
    if (one.kind !== 'failure') return one
    if (isolation.isWithheld) return excused(one, WITHHELD)
    const isOfNewProcess = one.after === 'upgrade' && one.subject !== MIGRATION
    return isOfNewProcess && Object.keys(volumes).length > 0 ? excused(one, EMPTY_VOLUME) : one
  }
  // If the version itself is at fault, the upgrade fails in the same step, which is still before the commit.
  const withExcuses = (report: RehearsalReport): RehearsalReport => ({
    ...report,
    firstFailure: report.firstFailure && { ...report.firstFailure, request: mask(report.firstFailure.request) },
    findings: report.findings.map(maskExamples).map(excuseFailure)
  })
  const interim = (report: RehearsalReport): void => given.interim?.(withExcuses(report))
  const isDecisive = (one: Finding): boolean => endsRehearsal(excuseFailure(one), performance.now())
  const hooks = { ...given, interim, activity, ...(mayEndEarly === true && { isDecisive }) }
  return withExcuses(await rehearseObject({ ...plan, host, isIsolated: true, addsVolume, ...hooks }))
}

async function rehearseShared(
  { host: options, database, files }: SharedJob,
  signal: AbortSignal
): Promise<RehearsalReport> {
  const { rehearseBundledDatabase } = await import('./database-code.ts')
  const { command, oldCommand, versions } = database
  const needs = [command.needs, oldCommand?.needs, typeof versions === 'string' ? undefined : versions.old.needs]
  const isolated = isolate(options, [...needs, ...(files === undefined ? [] : listNeeds(files.plan))], command.module)
  const { host, mask } = isolated
  const masked = ({ findings, upgrade, firstFailure, ...report }: RehearsalReport): RehearsalReport => ({
    ...report,
    findings: findings.map((one) => ({ ...one, examples: one.examples.map(mask) })),
    firstFailure: firstFailure && { ...firstFailure, request: mask(firstFailure.request) },
    upgrade: { ...upgrade, failure: upgrade.failure && { ...upgrade.failure, reason: mask(upgrade.failure.reason) } }
  })
  // The data is rehearsed again if a full copy of the database follows a partial one.
  const runFiles = (given: Pick<RehearsalPlan, 'interim' | 'database'>): Promise<RehearsalReport> => {
    const plan = { ...files!.plan, work: mkdtempSync(join(files!.plan.work, 'files-')) }
    return rehearseFiles({ plan }, isolated, { ...given, signal })
  }
  const run: FileRehearsal['run'] = (prepare, interim) =>
    runFiles({ interim, database: (version) => prepare(version === files!.plan.old ? 'old' : 'next') })
  const interim = (report: RehearsalReport): void => respond({ interim: masked(report) })
  const hooks = { signal, interim, activity, collectWrites, files: files && { mustStart: files.mustStart, run } }
  try {
    const report = await rehearseBundledDatabase(database, host, options, hooks)
    // Rehearse `migrate` even if the database's rehearsal ended before that step, because an operator may accept that outcome.
    if (files !== undefined && report.files === undefined && !signal.aborted) {
      interim(report)
      report.files = await runFiles({ database: 'absent', interim: (one) => interim({ ...report, files: one }) })
    }
    return masked(report)
  } finally {
    await host.close()
  }
}

async function reverse({ host: options, reversal: { rollback, migrated, ...plan } }: ReversalJob): Promise<string> {
  sessionNiceness = 0
  const { host } = isolate(options, [rollback.needs], currentOf(rollback).module!)
  try {
    const stage = new Stage({ ...plan, host, isIsolated: true })
    const directory = await stage.newDirectory()
    await stage.run({ version: rollback, from: migrated, directory, isMigrationOnly: true })
    return directory
  } finally {
    await host.close()
  }
}

const collectWrites = (): Promise<readonly Sample[]> =>
  new Promise((resolve) => {
    awaitedWrites.push(resolve)
    respond({ wantsWrites: true })
  })

const readFleet = (request: FleetRequest): Promise<FleetReply> =>
  new Promise((resolve) => {
    awaitedReplies.set(++lastRequest, resolve)
    respond({ request, id: lastRequest })
  })

const awaitedReplies = new Map<number, (reply: FleetReply) => void>()
let lastRequest = 0
const awaitedWrites: ((writes: readonly Sample[]) => void)[] = []
let sessionNiceness = NICENESS
const stopped = new AbortController()
const respond = (outcome: FromRehearsal): void => void process.send!(outcome)

/** Adds the modules that were loaded on demand to the cache, before the daemon gets the outcome and kills this process. */
function finish(outcome: Outcome): void {
  flushCompileCache()
  respond(outcome)
}

process.on('message', (message: ToRehearsal) => {
  if (message === 'stop') return stopped.abort()
  if (message === 'starved') {
    sessionNiceness = 0
    return
  }
  if ('writes' in message) return awaitedWrites.shift()?.(message.writes)
  if ('reply' in message) {
    awaitedReplies.get(message.id)?.(message.reply)
    return void awaitedReplies.delete(message.id)
  }
  const fail = (error: unknown): void => finish({ error: errorMessage(error) })
  if ('reversal' in message) return void reverse(message).then((reversed) => finish({ reversed }), fail)
  const outcome = 'database' in message ? rehearseShared(message, stopped.signal) : rehearse(message, stopped.signal)
  outcome.then((report) => finish({ report }), fail)
})
// The daemon has died. The processes of the rehearsed versions exit together with this process.
process.on('disconnect', () => process.exit(1))
// The daemon kills this process, so the cache would never be written at its exit.
flushCompileCache()
