/** Implements `deploy` for a service file (SPEC C61). It writes nothing into the application's directory, except through `build`. */

import { existsSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Refusal } from '../../../../../src/errors.ts'
import { advise, option, step, upstart } from '../../../../../src/remedy.ts'
import { refuseRemovedName } from '../../../../../src/statements/statement.ts'
import type { Trust } from '../../../../../src/trust/trust.ts'
import { findRunHost } from '../../../../../src/upgrade/application/migrate-once.ts'
import type { BuildOutput } from '../../../../authoring/application/build-command.ts'
import { packRelease } from '../../../../authoring/application/pack-release.ts'
import { type FleetUpgrades, ReleaseHistory } from '../../../../authoring/application/release-history.ts'
import { planRelease, type Release } from '../../../../authoring/application/release-plan.ts'
import type { ServiceFile } from '../../../../authoring/application/service-file.ts'
import { buildApplicationRuntime } from '../../../../authoring/pack/modules/build.ts'
import { prepareInspection } from '../../../../authoring/pack/modules/module-exports.ts'
import { unpackUpgrade } from '../../../../authoring/pack/parent-files.ts'
import { openUpgradeFile, readEntry, writeUpgradeFile } from '../../../../bundles/upgrade-file.ts'
import { removeFile } from '../../../../files/removed-trees.ts'
import { withScratchDirectory } from '../../../../files/temporary-directories.ts'
import { findRemovedName } from '../../../../operator/rollout/upgrade-end.ts'
import { nameIn } from '../../../../operator/status/peer-status.ts'
import { unwritable } from '../../../../os/system-errors.ts'
import { keptUpgradePath } from '../../../applications/kept-upgrades.ts'
import { findDefaultPeer } from '../../../applications/secrets/service-targets.ts'
import type { CheckedUpgrade } from '../../../authoring/pack.ts'
import { type Answer, withNotes } from '../../../command-output.ts'
import { findPeer } from '../../../named-peer.ts'
import { conflict, expiry, readSigners, UPGRADE_LIFETIME } from '../../../options.ts'
import type { Steps } from '../../steps.ts'
import { Delivery, type DeployOptions, describeResending, holdsUpgrade } from '../deploy-delivery.ts'
import { DeployReport } from '../deploy-report.ts'
import { adviseOnNewClients, hostKindOf } from '../missing-listeners.ts'
import { checkHostNeeds } from './deploy-needs.ts'
import { askForStrays, type HostStrays, refuseStrays, refuseStraysBeforeBuild } from './deploy-strays.ts'
import { FleetReader } from './fleet-reader.ts'
import { type RebuiltRelease, rebuildLost } from './rebuilt-release.ts'

type Fleet = FleetUpgrades & { trust: Trust }

class ReleaseDeployment {
  readonly #steps: Steps<DeployOptions>
  readonly #fleet: Fleet
  readonly #release: Release
  readonly #report: DeployReport
  /** Where the upgrade file waits for the signatures of other people. */
  readonly #keptFile: string

  constructor(steps: Steps<DeployOptions>, fleet: Fleet, release: Release) {
    this.#steps = steps
    this.#fleet = fleet
    this.#release = release
    const earlier = fleet.chain.map(({ envelope }) => envelope.content)
    this.#report = new DeployReport(steps, release.definition, fleet.status, earlier)
    this.#keptFile = keptUpgradePath(fleet.trust.fleet, release.service.settings.name)
  }

  #deliver(file: string): Delivery {
    const { definition, service } = this.#release
    const source = service.path
    return new Delivery(this.#steps, {
      version: definition.version,
      file,
      isTemporary: file !== this.#keptFile,
      offersAcceptance: true,
      rollbackFile: this.#keptFile.replace(/upgrade$/, 'undo.upgrade'),
      source,
      correction: advise('replace', 'correct it, and deploy again', upstart`deploy ${source}`),
      trust: this.#fleet.trust,
      report: this.#report
    })
  }

  /** A version with the same contents may still be on its way, for example if an earlier command was killed. */
  async awaitUnchanged(): Promise<Answer> {
    const { content } = this.#release.previous!.entry
    const delivery = this.#deliver('')
    this.#steps.say(
      `there is nothing to deploy: version ${content.version} has these contents (${content.description})`
    )
    // A commit may have changed only files that are not shipped.
    this.#report.note(...this.#release.contents.notes)
    this.#report.endStep()
    const { dryRun, past } = this.#steps.options
    if (past !== undefined)
      this.#report.closeWith(adviseOnNewClients(content, this.#fleet.status, hostKindOf(this.#steps)))
    const answer = dryRun === true ? delivery.answerDryRun({ lines: [] }) : await delivery.awaitOutcome(content)
    return { ...answer, json: { ...answer.json, unchanged: true } }
  }

  async sendAgain({ lost, path }: RebuiltRelease): Promise<Answer> {
    const isDryRun = this.#steps.options.dryRun === true
    const line = describeResending(lost.version, isDryRun)
    if (isDryRun) return this.#deliver(path).answerDryRun({ lines: [line] })
    this.#steps.say(line)
    return await this.#deliver(path).inject(lost.entry.content)
  }

  async deploy(scratch: string, strays: Promise<readonly HostStrays[]>): Promise<Answer> {
    const { contents, notes } = this.#release
    this.#report.begin(contents.description, notes)
    const packed = await this.#pack(join(scratch, 'release.upgrade'))
    refuseStrays(await strays, this.#release)
    this.#report.packed(packed)
    if (this.#steps.options.dryRun === true) return await this.#plan(packed, scratch)
    await this.#refuseOvertaken()
    const file = await this.#chooseFile(packed)
    this.#report.closeWith(adviseOnNewClients(packed.manifest, this.#fleet.status, hostKindOf(this.#steps)))
    const answer = await this.#deliver(file).send(packed.manifest)
    if (answer.json['outcome'] === 'needs signatures') return answer
    removeFile(file)
    return { ...answer, json: { ...answer.json, path: null } }
  }

  async #pack(out: string): Promise<CheckedUpgrade> {
    const { undo, dryRun } = this.#steps.options
    const { definition, restored } = this.#release
    const signers = dryRun === true || existsSync(this.#keptFile) ? [] : await readSigners(this.#steps.options)
    this.#steps.begin(`packing version ${definition.version}`)
    const expiresMs = expiry(UPGRADE_LIFETIME, Date.now())
    const target = { fleet: this.#fleet.trust.fleet, out, expiresMs, signers, hasRollback: undo }
    const packed = await packRelease(this.#release, this.#fleet, target)
    const lacksRollback = undo && restored !== undefined && !packed.rollback
    if (lacksRollback)
      throw new Refusal('CheckFailed', `version ${definition.version} would have no rollback: ${packed.lack}`, {
        fix: [option('force', 'to release it without a rollback', step('pass --no-undo'))]
      })
    const types = { errors: [], unchecked: 'the application has a build of its own', isOptional: true as const }
    return { ...packed, hints: [], chains: [], types, signatures: signers.length }
  }

  async #plan(packed: CheckedUpgrade, scratch: string): Promise<Answer> {
    const { path, hash } = packed
    const unpacked = join(scratch, hash)
    await unpackUpgrade(path, unpacked)
    const plan = await this.#report.plan(packed, {
      chain: [...this.#fleet.chain.map(({ envelope }) => envelope), await readEntry(path)],
      rivals: this.#fleet.rivals.map(({ envelope }) => envelope),
      unpack: async (wanted) => (wanted === hash ? unpacked : undefined)
    })
    return this.#deliver(path).answerDryRun(plan)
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
    const named = findRunHost(this.#release.definition.classes[0]!)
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
    if (manifest.classes.some(findRunHost))
      this.#steps.say(
        'note: if the host of "migrateOnce" restarts before the release is sent, it has to be signed again'
      )
    if (await holdsUpgrade(kept, manifest, trust)) return kept
    await mkdir(dirname(kept), { recursive: true, mode: 0o700 }).catch(unwritable(dirname(kept)))
    await writeUpgradeFile(kept, draft.envelope.bytes, draft.bundle(), draft.bundleLength)
    return kept
  }
}

export async function deployRelease(steps: Steps<DeployOptions>, service: ServiceFile): Promise<Answer> {
  const { options } = steps
  // Other processes do this work while the command waits for the fleet. The packing reports a failure.
  prepareInspection()
  void Promise.allSettled([buildApplicationRuntime()])
  await using _connection = steps.keepConnection()
  await using reader = new FleetReader(steps)
  const fleet = await reader.read(service.settings.name)
  if (findRemovedName(fleet.status, [service.settings.name])) throw refuseRemovedName(service.settings.name)
  if (options.migrateOn !== undefined && service.settings.migrateOnce === undefined)
    throw conflict(`--migrate-on needs "migrateOnce" in ${service.path}`)
  const migratingPeer = options.migrateOn && (await findPeer(options.migrateOn, async () => fleet.status))
  const unchecked = options.hostCheck === false ? undefined : await checkHostNeeds(steps, service, fleet)
  const history = new ReleaseHistory(fleet, service.settings.name)
  const asksHosts = options.hostCheck !== false && history.newest !== undefined
  if (asksHosts) steps.begin('asking the hosts for stray files')
  // Without a build, the hosts search while this machine reads its files.
  const strays = asksHosts ? askForStrays(steps, service, history) : Promise.resolve([])
  const asked = Promise.allSettled([strays])
  if (service.settings.build !== undefined) {
    await refuseStraysBeforeBuild(await strays, service, history)
    steps.begin(`building: ${service.settings.build}`)
  }
  const defaultPeer = findDefaultPeer(steps.context)
  const output: BuildOutput = {
    begin: (step) => steps.begin(step),
    progress: (line) =>
      options.verbose === true ? steps.detail(line) : steps.terminal.progress?.(`building: ${line}`),
    failure: (lines) => {
      if (options.verbose !== true) for (const line of lines) steps.say(`  ${line}`)
    }
  }
  const plan = (upgrades: FleetUpgrades) =>
    planRelease(service, upgrades, { ...options, defaultPeer, migratingPeer }, output)
  const answer = await withScratchDirectory('release', async (scratch) => {
    const rebuilt = await rebuildLost({ service, fleet, plan }, scratch)
    if (rebuilt !== undefined) return await new ReleaseDeployment(steps, fleet, rebuilt.release).sendAgain(rebuilt)
    const release = await plan(fleet)
    const deployment = new ReleaseDeployment(steps, fleet, release)
    return release.isUnchanged ? await deployment.awaitUnchanged() : await deployment.deploy(scratch, strays)
  }).finally(() => asked)
  // The warning has been printed before the build.
  return unchecked === undefined ? answer : { ...answer, json: withNotes(answer, [unchecked]).json }
}
