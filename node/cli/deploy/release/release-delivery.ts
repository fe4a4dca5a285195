/** The steps of `deploy` that follow the build of an application. */

import { existsSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import { advise, option, step, upstart } from '../../../../src/remedy.ts'
import type { Trust } from '../../../../src/trust/trust.ts'
import { decodeMarkers } from '../../../../src/upgrade/version-facts.ts'
import { packRelease } from '../../../authoring/application/pack-release.ts'
import type { FleetUpgrades } from '../../../authoring/application/release-history.ts'
import type { Release } from '../../../authoring/application/release-plan.ts'
import { unpackUpgrade } from '../../../authoring/pack/parent-files.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { unwritable } from '../../../base/os/system-errors.ts'
import { openUpgradeFile, readEntry, writeUpgradeFile } from '../../../peer/bundles/upgrade-file.ts'
import { awaitsFirstStart } from '../../../peer/status/applications/served-releases.ts'
import { nameRelease } from '../../../peer/status/remedies/rollback-choice.ts'
import { standingOf } from '../../../peer/status/report/logged-standing.ts'
import { findLogged } from '../../../peer/status/report/logged-versions.ts'
import { nameIn } from '../../../peer/status/report/peer-status.ts'
import { keptUpgradePath } from '../../applications/kept-upgrades.ts'
import { adviseCorrection } from '../../authoring/next-steps.ts'
import type { CheckedUpgrade } from '../../authoring/pack.ts'
import type { Answer } from '../../command-output.ts'
import type { Steps } from '../../fleet/steps.ts'
import { expiry, readSigners, UPGRADE_LIFETIME } from '../../options.ts'
import {
  Delivery,
  type DeployOptions,
  holdsUpgrade,
  isSameButForFirstHosts,
  isSameUpgrade
} from '../deploy-delivery.ts'
import { describeResending } from '../deploy-report.ts'
import { announceMigrationWait } from './migration-notice.ts'
import { routeCorrections } from './promotion-advice.ts'
import type { RebuiltRelease } from './rebuilt-release.ts'
import type { ReleaseReport } from './release-output.ts'

type Fleet = FleetUpgrades & { trust: Trust }

/** `undo` chooses its target again, and may pass a release that is still on trial by then (U41). */
function describeRollback(status: Fleet['status'], restored: number): string {
  const promise = `; its rollback restores ${nameRelease(status, restored)}`
  if (standingOf(status, restored) === 'on trial') return `${promise}, once that has passed its trial`
  const { object } = findLogged(status, restored)!.classes[0]!
  return awaitsFirstStart(status, object) ? `${promise}, if a host serves that first` : promise
}

/**
 * Takes one planned release to the fleet. Its upgrade file is temporary, unless that file lacks signatures. It is then kept outside
 * of the application's directory until a later run of the command has sent it.
 */
export class ReleaseDelivery {
  readonly #steps: Steps<DeployOptions>
  readonly #fleet: Fleet
  readonly #release: Release
  readonly #report: ReleaseReport
  /** Where the upgrade file waits for the signatures of other people. */
  readonly #keptFile: string

  constructor(steps: Steps<DeployOptions>, fleet: Fleet, release: Release, report: ReleaseReport) {
    this.#steps = steps
    this.#fleet = fleet
    this.#release = release
    this.#report = report
    this.#keptFile = keptUpgradePath(fleet.trust.fleet, release.service.settings.name)
  }

  /** Sends the code of a version again, with the entry that the fleet already has. */
  async sendAgain({ lost, path }: RebuiltRelease): Promise<Answer> {
    const delivery = this.#openDelivery(path)
    if (this.#isDryRun) return delivery.answerDryRun({ lines: [describeResending(lost.version, true)] })
    this.#report.resending(lost.version)
    return await delivery.inject(lost.entry.content)
  }

  /** A version with the same contents may still be on its way, for example if an earlier command was killed. */
  async awaitUnchanged(): Promise<Answer> {
    const { content } = this.#release.previous!.entry
    const delivery = this.#openDelivery('')
    this.#report.unchanged(content)
    const answer = this.#isDryRun ? delivery.answerDryRun({ lines: [] }) : await delivery.awaitOutcome(content)
    return { ...answer, json: { ...answer.json, unchanged: true } }
  }

  async pack(scratch: string): Promise<CheckedUpgrade> {
    const { undo } = this.#steps.options
    const { definition, restored, contents, notes } = this.#release
    const rollback = undo && restored !== undefined ? describeRollback(this.#fleet.status, restored.version) : ''
    this.#report.begin(`${contents.description}${rollback}`, notes)
    await announceMigrationWait(this.#steps, this.#release, this.#report)
    const signers = this.#isDryRun || existsSync(this.#keptFile) ? [] : await readSigners(this.#steps.options)
    this.#report.packing()
    const out = join(scratch, 'release.upgrade')
    const expiresMs = expiry(UPGRADE_LIFETIME, Date.now())
    const target = { fleet: this.#fleet.trust.fleet, out, expiresMs, signers, hasRollback: undo }
    const packed = await packRelease(this.#release, this.#fleet, target)
    const lacksRollback = undo && restored !== undefined && !packed.rollback
    if (lacksRollback)
      throw new Refusal('CheckFailed', `version ${definition.version} would have no rollback: ${packed.lack}`, {
        fix: [option('force', 'to release it without a rollback', step('pass --no-undo'))]
      })
    const types = { errors: [], unchecked: 'the application has a build of its own', isOptional: true as const }
    const lack = undo
      ? 'no earlier version has worked, or the code of the last one that did is lost'
      : '--no-undo is set'
    return { ...packed, ...(!packed.rollback && { lack }), hints: [], chains: [], types, signatures: signers.length }
  }

  /** Describes what the peers would do with the packed release. */
  async forecast(packed: CheckedUpgrade, scratch: string): Promise<Answer> {
    this.#report.packed(packed)
    const { path, hash } = packed
    const unpacked = join(scratch, hash)
    await unpackUpgrade(path, unpacked)
    const plan = await this.#report.plan(packed, {
      chain: [...this.#fleet.chain.map(({ envelope }) => envelope), await readEntry(path)],
      rivals: this.#fleet.rivals.map(({ envelope }) => envelope),
      unpack: async (wanted) => (wanted === hash ? unpacked : undefined)
    })
    return this.#openDelivery(path).answerDryRun(plan)
  }

  /** Signs and injects the packed release, and waits for the outcome. */
  async send(packed: CheckedUpgrade): Promise<Answer> {
    this.#report.packed(packed)
    await this.#refuseOvertaken()
    const file = await this.#chooseFile(packed)
    this.#report.closeWithNewClients(packed.manifest)
    const answer = await this.#openDelivery(file).send(packed.manifest)
    if (answer.json['outcome'] === 'needs signatures') return answer
    removeFile(file)
    return { ...answer, json: { ...answer.json, path: null } }
  }

  get #isDryRun(): boolean {
    return this.#steps.options.dryRun === true
  }

  #openDelivery(file: string): Delivery {
    const { definition, service, contents } = this.#release
    const source = service.path
    return new Delivery(this.#steps, {
      version: definition.version,
      file,
      isTemporary: file !== this.#keptFile,
      offersAcceptance: true,
      rollbackFile: this.#keptFile.replace(/upgrade$/, 'undo.upgrade'),
      source,
      correction: routeCorrections(adviseCorrection(source), contents.promotion?.retest),
      trust: this.#fleet.trust,
      report: this.#report
    })
  }

  /** Two versions with one number would fork the upgrade log, and a build leaves much time for that. */
  async #refuseOvertaken(): Promise<void> {
    const status = await this.#steps.connected(this.#steps.options.peer, (connection) => connection.status())
    const { head, log, peers } = status
    const fix = advise('repair', 'deploy again', upstart`deploy ${this.#release.service.path}`)
    if (head.hash !== this.#fleet.status.head.hash) {
      const problem = `version ${head.version} (${log.at(-1)?.description}) was deployed during the build, so nothing was sent`
      throw new Refusal('StaleParent', problem, { fix })
    }
    // A later process of that host could not tell whether it has already run `migrateOnce`.
    const named = decodeMarkers(this.#release.definition.classes[0]!.schedule).runHost
    if (named === undefined || peers.some(({ startId, missed }) => startId === named.startId && !missed)) return
    const problem = `${nameIn(status, named.peer)} was to run "migrateOnce", but has gone down during the build, so nothing was sent`
    throw new Refusal('NoMigratingHost', problem, { fix })
  }

  /** Returns the file to sign and inject. A file that lacks signatures has to outlast this command. */
  async #chooseFile({ path, manifest }: CheckedUpgrade): Promise<string> {
    const kept = this.#keptFile
    const { trust } = this.#fleet
    await using draft = await openUpgradeFile(path)
    const { present, threshold } = trust.signatures('targets', draft.envelope)
    if (present >= threshold) return path
    this.#report.lacksSignatures(manifest)
    const isSame = this.#steps.options.canary === undefined ? isSameButForFirstHosts : isSameUpgrade
    if (await holdsUpgrade(kept, manifest, trust, isSame)) return kept
    await mkdir(dirname(kept), { recursive: true, mode: 0o700 }).catch(unwritable(dirname(kept)))
    await writeUpgradeFile(kept, draft.envelope.bytes, draft.bundle(), draft.bundleLength)
    return kept
  }
}
