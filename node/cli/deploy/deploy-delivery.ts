/** The steps of `deploy` that follow the packing, whatever the version was packed from: sign, inject, wait, and roll back if asked. */

import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { canonicalHash } from '../../../src/canonical-json.ts'
import { attempt, Refusal, toRefusal } from '../../../src/errors.ts'
import { WINDOW_MS } from '../../../src/overlay/protocol/call-sample.ts'
import { advise, type Remedy, step, upstart } from '../../../src/remedy.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import type { ReleaseOptions } from '../../authoring/application/release-plan.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { openUpgradeFile, readEntry, writeUpgradeFile } from '../../peer/bundles/upgrade-file.ts'
import { suspectOf } from '../../peer/status/health/fleet-health.ts'
import { findNewestOf } from '../../peer/status/remedies/version-remedies.ts'
import type { Status, Suspect } from '../../peer/status/report/status.ts'
import { describeShare } from '../../peer/status/rollout/forecast.ts'
import type { WaitResult } from '../../peer/status/rollout/outcome.ts'
import { readIntactEntry } from '../authoring/fleet-upgrades.ts'
import { adviseSigning, withNextSteps } from '../authoring/next-steps.ts'
import { undo } from '../authoring/undo.ts'
import { type Answer, EXIT_CODES, withNotes } from '../command-output.ts'
import type { Steps } from '../fleet/steps.ts'
import type { FleetOptions } from '../fleet-selection.ts'
import { signUpgradeFile } from '../keys/sign.ts'
import { readSigners } from '../options.ts'
import { injectUpgrade } from '../rollout/inject.ts'
import { withObstacles } from '../rollout/obstacles.ts'
import { awaitSecondCopy, type Injection, listFallbacks } from '../rollout/second-copy.ts'
import { BackgroundWork } from './background-work.ts'
import { isBlamed } from './deploy-halt.ts'
import type { DeployReport } from './deploy-report.ts'
import { offerToAccept } from './finding-questions.ts'

/** Two windows of calls, and the time for a report to spread. */
const OLD_CODE_REPORT_MS = 2 * WINDOW_MS + 2_000

/** Why `--undo-on-failure` leaves a failing version in place. */
const OTHER_SUSPECTS: Partial<Record<Suspect, string>> = {
  host: 'the likely cause is a host, and not the version',
  shared: 'the likely cause is something that the hosts share, and not the version',
  migration: 'the likely cause is the migration of a later release'
}

export interface DeployOptions extends FleetOptions, ReleaseOptions {
  for: number
  service?: string
  /** The context file of the fleet whose release is promoted. */
  from?: string
  /** The version that this release has in that fleet. The checkout may then lack its changes. */
  fromVersion?: number
  strict: boolean
  effort?: string
  undo: boolean
  undoOnFailure?: boolean
  acceptAbsent?: boolean
  migrateOn?: string
  migrateWithout?: string[]
  canary?: string
  dryRun?: boolean
  hostCheck?: boolean
  verbose?: boolean
  settle?: number
}

/**
 * Returns whether two manifests come from the same sources. Check and rehearsal results are ignored, because they only inform
 * the signers.
 */
export function isSameUpgrade(a: Manifest, b: Manifest): boolean {
  const hashOf = ({ checked: _, rehearsed: __, ...content }: Manifest) => canonicalHash(content)
  return hashOf(a) === hashOf(b)
}

function withoutFirstHosts(manifest: Manifest): Manifest {
  const classes = manifest.classes.map((one) => {
    const constraints = one.schedule.constraints.filter(({ kind }) => kind !== 'firstHosts')
    return { ...one, schedule: { ...one.schedule, constraints } }
  })
  return { ...manifest, classes }
}

/** The first hosts that `deploy` would choose may change while other people sign a release. That must not void their signatures. */
export const isSameButForFirstHosts = (a: Manifest, b: Manifest): boolean =>
  isSameUpgrade(withoutFirstHosts(a), withoutFirstHosts(b))

/** Whether a file has this upgrade and can still be injected. Such a file is kept, because other people may have signed it. */
export async function holdsUpgrade(
  path: string,
  manifest: Manifest,
  trust: Trust,
  isSame = isSameUpgrade
): Promise<boolean> {
  const entry = await readIntactEntry(path)
  if (entry === undefined || entry.expires <= Date.now() || !isSame(entry.content, manifest)) return false
  return !(attempt(() => trust.signatures('targets', entry)) instanceof Refusal)
}

/** Writes an upgrade file from an entry of the fleet, and from a draft that has the same bundle. */
export async function attachEntry({ bytes }: Envelope<Manifest>, draft: string, path: string): Promise<void> {
  await using file = await openUpgradeFile(draft)
  await writeUpgradeFile(path, bytes, file.bundle(), file.bundleLength)
}

/** Returns the flags that the command needs again to produce the same upgrade, and to treat it in the same way. */
export function listRepeatedFlags(options: DeployOptions): string[] {
  const { past, future, force, migrateOn, migrateWithout = [], canary } = options
  return [
    ...(past === undefined ? [] : ['--past', past]),
    ...(future === undefined ? [] : ['--future', future]),
    ...(options.oldApi === true ? ['--old-api'] : []),
    ...(force === true ? ['--force'] : []),
    ...(options.fromVersion === undefined ? [] : ['--from-version', String(options.fromVersion)]),
    ...(migrateOn === undefined ? [] : ['--migrate-on', migrateOn]),
    ...migrateWithout.flatMap((host) => ['--migrate-without', host]),
    ...(canary === undefined ? [] : ['--canary', canary]),
    ...(options.strict ? [] : ['--no-strict']),
    ...(options.effort === undefined ? [] : ['--effort', options.effort]),
    ...(options.undo ? [] : ['--no-undo']),
    ...(options.undoOnFailure === true ? ['--undo-on-failure'] : []),
    ...(options.acceptAbsent === true ? ['--accept-absent'] : [])
  ]
}

export interface DeliveryInit {
  version: number
  /** The upgrade file. */
  file: string
  /** Whether that file is removed when the command exits. */
  isTemporary?: boolean
  /** Whether the operator is asked about the findings that halt the version. @default false */
  offersAcceptance?: boolean
  /** Where `--undo-on-failure` writes the rollback. */
  rollbackFile: string
  /** The argument with which `deploy` finds the sources again. */
  source: string
  /** What to do after the version has been rolled back. */
  correction: Remedy
  trust: Trust
  report: DeployReport
}

/**
 * Takes one upgrade file to the fleet. It injects the file only if the file has enough signatures, and it rolls the version back only
 * if that was asked for and the version is at fault.
 */
export class Delivery {
  readonly #steps: Steps<DeployOptions>
  readonly #init: DeliveryInit
  readonly #file: string
  readonly #keptFile: string | null

  constructor(steps: Steps<DeployOptions>, init: DeliveryInit) {
    this.#steps = steps
    this.#init = init
    this.#file = init.file
    this.#keptFile = init.isTemporary === true ? null : init.file
  }

  async send(manifest: Manifest): Promise<Answer> {
    const incomplete = await this.#sign()
    return incomplete ?? (await this.inject(manifest))
  }

  /** Injects the file, which has its signatures, and waits for the outcome. */
  async inject(manifest: Manifest): Promise<Answer> {
    this.#steps.begin(`sending version ${this.#init.version}`)
    const { connect, options, terminal } = this.#steps
    const { sent, obstacles, injection } = await injectUpgrade(
      connect,
      this.#file,
      options,
      terminal,
      this.#init.isTemporary
    )
    this.#init.report.injected(sent, obstacles)
    const answer = await this.awaitOutcome(manifest, injection)
    return { ...answer, json: { obstacles: withObstacles(sent, obstacles).json['obstacles'], ...answer.json } }
  }

  answerDryRun({ lines, ...plan }: { lines: readonly string[] }): Answer {
    // The build of a service file runs in a dry run too, and may write files.
    const reason = `this was a dry run, so nothing was ${this.#keptFile === null ? '' : 'written, '}signed or injected`
    const json = {
      outcome: 'dry run',
      version: this.#init.version,
      path: this.#keptFile,
      reason,
      next: [],
      services: [],
      ...plan
    }
    return { json, text: [...lines, reason].join('\n') }
  }

  /** Signs the upgrade file with the available keys. @returns The final result of the command if signatures are still missing. */
  async #sign(): Promise<Answer | undefined> {
    const count = async () => this.#init.trust.signatures('targets', await readEntry(this.#file))
    const { sign, signWith } = this.#steps.options
    const before = await count()
    // The root file may be older than the fleet's root, so the signatures are counted here and not by `sign`.
    if (before.present < before.threshold && (sign !== undefined || signWith !== undefined)) {
      this.#steps.begin(`signing ${this.#file}`)
      await signUpgradeFile(this.#file, await readSigners(this.#steps.options), null)
    }
    const { present, threshold } = await count()
    if (present >= threshold) return undefined
    const { version, source } = this.#init
    const flags = listRepeatedFlags(this.#steps.options)
    const reason = `${this.#file} has ${present} of ${threshold} signatures, so it was not injected`
    const json = { outcome: 'needs signatures', version, path: this.#file, reason }
    return withNextSteps(
      { json, text: [...this.#init.report.describeChecks(), reason].join('\n'), code: EXIT_CODES['waits for you'] },
      adviseSigning(this.#file, step('continue', upstart`deploy ${source} ${flags}`))
    )
  }

  /** Waits for the roll-out, and meanwhile sees to it that the code reaches a second peer. */
  async #waitAndCopy(manifest: Manifest, injection: Injection | undefined): Promise<Answer<WaitResult>> {
    const { report } = this.#init
    if (injection === undefined) return await report.waitAndWatch(manifest, this.#steps.options)
    this.#steps.addFallbacks(listFallbacks(injection.status))
    const ended = new AbortController()
    await using background = new BackgroundWork(this.#steps)
    const copy = background.add('the wait for a second copy', this.#awaitCopy(injection, ended.signal))
    const waited = await report.waitAndWatch(manifest, this.#steps.options).finally(() => ended.abort())
    await copy.join()
    return waited
  }

  async #awaitCopy(injection: Injection, signal: AbortSignal): Promise<void> {
    const { options, terminal } = this.#steps
    const { lines } = await awaitSecondCopy(injection, terminal, { forMs: options.for, signal })
    this.#init.report.interject(lines)
  }

  /** @param injection is given if this command has sent the version */
  async awaitOutcome(manifest: Manifest, injection?: Injection): Promise<Answer> {
    const { version } = this.#init
    const asks = this.#init.offersAcceptance === true && this.#steps.options.undoOnFailure !== true
    const acceptedIds = new Set<string>()
    let waited = await this.#waitAndCopy(manifest, injection)
    const offer = () => offerToAccept(this.#steps, version, this.#steps.options.for, acceptedIds)
    while (asks && waited.json.outcome !== 'done' && (await offer()))
      waited = await this.#init.report.waitAndWatch(manifest, this.#steps.options)
    const { outcome, reason, remedy } = waited.json
    const json = { outcome, version, path: this.#keptFile, reason, next: [], remedy }
    const undoes = this.#steps.options.undoOnFailure === true && outcome !== 'done'
    const answer = await this.#init.report.conclude({ ...waited, json }, waited.json, manifest)
    if (undoes && isBlamed(waited.json)) return await this.#undo(answer, describeShare(waited.json.forecast))
    if (!undoes) return answer
    const { halt, suspect } = waited.json
    const ofGuard =
      halt?.cause === 'route'
        ? 'any visitor can make a route fail'
        : `no guard has found version ${version} to be at fault`
    const why = OTHER_SUSPECTS[suspect] ?? ofGuard
    return withNotes(answer, [`nothing was rolled back, because ${why}`])
  }

  /** A version may fail before the other hosts have had the time to report how the old code does on the new schema. */
  async #readAfterMigration(): Promise<Status> {
    const read = () => this.#steps.connected(this.#steps.options.peer, (connection) => connection.status())
    const status = await read()
    const { state, since } = status.log.find(({ version }) => version === this.#init.version)?.migrateOnce ?? {}
    if (state !== 'succeeded' || since === undefined) return status
    const leftMs = Date.parse(since) + OLD_CODE_REPORT_MS - Date.parse(status.at)
    if (leftMs <= 0) return status
    this.#steps.begin('checking whether the old code works on the new schema')
    await delay(Math.min(leftMs, OLD_CODE_REPORT_MS))
    return await read()
  }

  async #undo(failed: Answer, share: string): Promise<Answer> {
    const { connect, options, terminal } = this.#steps
    const { version, rollbackFile: path, correction } = this.#init
    const notUndone = (why: string, remedy: Remedy): Answer =>
      withNextSteps({ ...failed, text: `${failed.text}\n${share}, and was not rolled back: ${why}` }, remedy)
    const status = await this.#readAfterMigration()
    // An application is independent of the other services, so only a later release of its own keeps it from being rolled back.
    const failing = status.log.find((one) => one.version === version)
    const name = failing?.application === undefined ? undefined : failing.classes[0]!.name
    const newest = name === undefined ? status.head : findNewestOf(status, failing!.classes[0]!.object)!
    if (newest.version !== version) return notUndone(`the fleet already has version ${newest.version}`, [])
    const other = OTHER_SUSPECTS[suspectOf(status, version)]
    if (other !== undefined) return notUndone(other, advise('inspect', 'see the cause', upstart`status`))
    this.#steps.begin(`rolling back version ${version}`)
    await mkdir(dirname(path), { recursive: true }).catch(unwritable(dirname(path)))
    // The `--force` of this command is about the commit, and must not force the rollback.
    const flags = { ...options, force: false, append: name !== undefined, failed: version, out: path }
    const undone = await undo(connect, name, flags, terminal).catch(toRefusal)
    if (undone instanceof Refusal)
      return notUndone(undone.remedy === undefined ? undone.message : undone.problem, undone.remedy?.slice(0, 1) ?? [])
    if (!undone.json.injected)
      return notUndone(`${path} needs more signatures`, adviseSigning(path, step('send it', upstart`inject ${path}`)))
    this.#steps.detail(undone.text)
    const waited = await this.#init.report.wait(undone.json.version, options)
    const isComplete = waited.json.outcome === 'done'
    const state = isComplete
      ? `version ${version} was rolled back`
      : `the rollback of version ${version} is not complete`
    const remedy = isComplete ? correction : advise('wait', 'see its progress', upstart`wait ${undone.json.version}`)
    const answer = {
      json: {
        ...failed.json,
        outcome: isComplete ? 'undone' : 'undoing',
        rollback: waited.json,
        ...(undone.json.obstacles && { obstacles: undone.json.obstacles })
      },
      text: `${failed.text}\n${state}: ${waited.text}`,
      code: EXIT_CODES[isComplete ? 'rolled back' : 'waits for you']
    }
    return withNextSteps(answer, remedy)
  }
}
