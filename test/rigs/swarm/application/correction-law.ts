/** Law 13: whenever a remedy says to deploy a correction, following it starts that correction's roll-out, with its canary. */
import type { DescribedProblem } from '../../../../node/peer/status/problems/problem.ts'
import { indexOfPeer } from '../../../../sim/names.ts'
import { formatOption, type RemedyOption } from '../../../../src/remedy.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { printAndRead } from '../printed-advice.ts'
import { PASSIVE } from '../remedy-chooser.ts'
import { OBJECT, type ShippedRelease, SIDE_OBJECT, soakMsOf, WINDOW_EVERY_MINUTES } from './chronicle.ts'
import type { ApplicationCommands } from './commands.ts'
import type { ApplicationSite } from './site.ts'

/** The operator reads the status at this interval, and at most this often, until it advises a correction. */
const POLL_MS = 7000
const MAX_POLLS = 30
/** This is enough for a download, a rehearsal, and a run of `migrateOnce` that has to wait for an earlier one. */
const STARTING_MS = 150_000
/** A run also waits until the hosts have taken the last good release, which may have a window. */
const WINDOW_WAIT_MS = WINDOW_EVERY_MINUTES * 60_000
/** The canary must still be alone after this part of its soak. */
const ALONE_MS = 30_000
const STEP_MS = 1000
const MIGRATION = { durationMs: 3000, ending: 'succeeds' } as const

export const deploysCorrection = ({ action, steps }: RemedyOption): boolean =>
  action !== 'force' &&
  steps.some(({ command }) => command?.argv[1] === 'deploy' && !command.argv.includes(SIDE_OBJECT))

/**
 * Waits until the status advises a correction, and follows that advice.
 * @param fixingMs the time that the operator needs to fix the code, if the fault is in the code
 */
export async function correct(site: ApplicationSite, commands: ApplicationCommands, fixingMs: number): Promise<void> {
  for (let polls = 0; polls < MAX_POLLS && site.contacted !== undefined; polls++) {
    const advice = site
      .status()
      .fleetProblems!.flatMap((problem) =>
        problem.remedy!.filter(deploysCorrection).map((option) => ({ problem, option }))
      )
    if (advice.length === 0) {
      site.wait(POLL_MS)
      continue
    }
    const { problem, option } = site.random.pick(advice)
    const { migrateOnce, hasDatabase } = site.chronicle.lastDeployed ?? {}
    const { version = 0 } = site.chronicle.releases.at(-1) ?? {}
    if (site.chronicle.faultOf(version) !== undefined) site.wait(fixingMs)
    commands.plan = {
      schedule: 'default',
      hasDatabase,
      migrateOnce: migrateOnce && MIGRATION
    }
    return await followRemedy(site, commands, problem, option)
  }
}

/** Runs the commands of a remedy. If they deploy a correction, it waits for the canary. */
export async function followRemedy(
  site: ApplicationSite,
  commands: ApplicationCommands,
  problem: DescribedProblem,
  option: RemedyOption
): Promise<void> {
  const { chronicle, journal } = site
  const faulty = chronicle.releases.at(-1)
  site.note(`REMEDY for ${problem.key}: ${formatOption(option)}`)
  const hadMigration = chronicle.lastDeployed?.migrateOnce !== undefined
  if (formatOption(option).includes('put "migrateOnce"')) commands.plan = { ...commands.plan, migrateOnce: MIGRATION }
  for (const { args } of printAndRead(option)) if (!PASSIVE.has(args[0]!)) await commands.run(...args)
  if (faulty === undefined || !deploysCorrection(option)) return
  const correction = chronicle.releases.at(-1)!
  const report = (text: string): void => journal.report('law 13', `after the remedy for "${problem.kind}", ${text}`)
  if (correction === faulty) return report('no correction is signed')
  const lost = hadMigration ? undefined : findLostMigration(site, correction)
  if (lost !== undefined) return report(`the migration of version ${lost.version} is dropped`)
  if (hasOtherObstacle(site, correction)) return
  meetPremises(site, faulty)
  const spared = site.running.filter((one) => !faulty.triedBy.has(one))
  const windowMs = awaitsWindow(site, correction) ? WINDOW_WAIT_MS : 0
  const queued = listAwaited(site, correction).filter((one) => one.triedBy.size === 0)
  const untried = listAwaited(site, correction).flatMap((one) =>
    site.running.filter((host) => !one.triedBy.has(host)).map((host) => ({ one, host }))
  )
  // Queued migrations roll out one after another, and each of them soaks. Even a release without one builds on them (L50).
  const queueMs = chronicle.releases
    .filter((one) => one !== correction && one.migrateOnce !== undefined && one.triedBy.size === 0)
    .filter((one) => chronicle.isStanding(one))
    .reduce((sum, one) => sum + soakMsOf(one), 0)
  const untilMs = site.now + STARTING_MS + windowMs + queueMs + measureAwaitedTests(site, correction)
  while (correction.triedBy.size === 0 && site.now < untilMs) site.wait(STEP_MS)
  // Nobody could know of the fault of a queued release when the correction was signed, so that fault needs a remedy of its own.
  const hasNewFault = queued.some((one) => one.fault !== undefined && one.triedBy.size > 0)
  // So does the failure of a host on a release that it had not tried before.
  const hasNewFailure = untried.some(({ one, host }) =>
    host.objects[OBJECT]?.failed.some(({ version }) => version === one.version)
  )
  if (correction.triedBy.size === 0 && (hasNewFault || hasNewFailure)) return
  if (correction.triedBy.size === 0) return report(`no host begins with version ${correction.version}`)
  const isAwaited = faulty.withdrawnBy === undefined && correction.migrateOnce !== undefined
  if (isAwaited && faulty.fault !== undefined && spared.some((one) => faulty.triedBy.has(one)))
    return report(`version ${faulty.version} spreads before its correction starts`)
  if (correction.schedule !== 'default') return
  // A host whose service is missing or failing has nothing to lose.
  const sound = spared.filter(({ index, host }) => host.servedVersion(OBJECT) > 0 && isWell(site, index))
  site.wait(ALONE_MS)
  if (sound.filter((one) => correction.triedBy.has(one)).length > 1)
    report(`version ${correction.version} does not wait for its canary`)
}

/** Returns a release that a correction without `migrateOnce` has taken back before its migration had succeeded. */
function findLostMigration({ chronicle }: ApplicationSite, correction: ShippedRelease): ShippedRelease | undefined {
  if (correction.migrateOnce !== undefined) return undefined
  const hasMigrated = ({ version }: ShippedRelease): boolean =>
    [...chronicle.runs.values()].some((run) => run.version >= version && run.hasSucceeded === true)
  return chronicle.releases
    .filter((one) => one.withdrawnBy === correction.version && one.supersededBy === undefined)
    .find((one) => one.migrateOnce !== undefined && !one.wasServed && !hasMigrated(one))
}

function awaitsWindow({ chronicle, running }: ApplicationSite, { migrateOnce }: ShippedRelease): boolean {
  const isLacked = ({ version }: ShippedRelease): boolean =>
    running.some(({ index }) => (chronicle.installed.get(index) ?? 0) < version)
  const windowed = chronicle.releases.filter((one) => one.schedule === 'window' && chronicle.isStanding(one))
  return migrateOnce !== undefined && windowed.some(isLacked)
}

/** Lists the earlier releases for which the run of a correction waits (SPEC L50). */
function listAwaited({ chronicle }: ApplicationSite, correction: ShippedRelease): ShippedRelease[] {
  if (correction.migrateOnce === undefined) return []
  return chronicle.releases.filter((one) => one !== correction && chronicle.isStanding(one))
}

/** Each of those releases waits for its own smoke test (SPEC L53). */
const measureAwaitedTests = (site: ApplicationSite, correction: ShippedRelease): number =>
  listAwaited(site, correction)
    .filter((one) => !one.wasCleared && !site.chronicle.isTested(one))
    .reduce((sum, { smokeTestMs = 0 }) => sum + smokeTestMs, 0)

function isWell({ chronicle }: ApplicationSite, node: number): boolean {
  const own = chronicle.get(chronicle.installed.get(node)!)!
  return own.fault === undefined && own.wasTroubled === undefined
}

/** The status has a problem of its own for each of these, whose remedy the operator has not followed yet. */
function hasOtherObstacle(site: ApplicationSite, correction: ShippedRelease): boolean {
  const { chronicle, running, fleet } = site
  if (correction.schedule === 'manual') return true
  const pauses = chronicle.statements.filter(({ body }) => body.what === 'pause')
  if (pauses.some((one) => chronicle.listResumes(one).length === 0)) return true
  const hasUnfinishedRun = [...chronicle.runs].some(
    ([id, run]) => run.version < correction.version && run.hasSucceeded === undefined && !chronicle.overridden.has(id)
  )
  if (hasUnfinishedRun) return true
  // A release without a run of its own waits for no run of a release that is withdrawn.
  const awaited = chronicle.releases.filter((one) => correction.migrateOnce !== undefined || chronicle.isStanding(one))
  if (awaited.some((one) => hasForgottenRun(site, one))) return true
  if (correction.migrateOnce === undefined) return false
  const runHosts = chronicle.releases.flatMap(({ entry }) => decodeVersion(entry.manifest.classes[0]!).runHost ?? [])
  return runHosts.some(({ peer }) => !running.includes(fleet.machines[indexOfPeer(peer)]!))
}

/** A run that has never begun is unknown too, if its host has restarted and no witness has confirmed the new process (SPEC L43). */
function hasForgottenRun(site: ApplicationSite, release: ShippedRelease): boolean {
  const { chronicle, fleet } = site
  const { runHost } = decodeVersion(release.entry.manifest.classes[0]!)
  if (runHost === undefined || chronicle.listRuns(release).length > 0 || chronicle.isGivenUp(release)) return false
  if (fleet.machines[indexOfPeer(runHost.peer)]!.init.annex!.startId === runHost.startId) return false
  return site.status().log[release.version - 1]?.migrateOnce?.state === 'unknown'
}

function meetPremises({ journal, chronicle, running }: ApplicationSite, faulty: ShippedRelease): void {
  journal.meet('law 13: a remedy deploys a correction')
  if (faulty.fault === 'leaks') journal.meet('law 13: a remedy corrects a slow crash loop')
  const isHalfway = running.some(({ index }) => (chronicle.installed.get(index) ?? faulty.version) < faulty.version)
  if (faulty.wasCleared && faulty.migrateOnce !== undefined && isHalfway)
    journal.meet('law 13: a remedy corrects a release with "migrateOnce" that fails in a later wave')
}
