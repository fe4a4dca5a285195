/** Implements `deploy` for a service file (SPEC C61). It writes nothing into the application's directory, except through `build`. */

import { combinedCondition, conditionsOf } from '../../../../src/schedule/schedule.ts'
import { refuseRemovedName } from '../../../../src/statements/statement.ts'
import { type FleetUpgrades, ReleaseHistory } from '../../../authoring/application/release-history.ts'
import { chooseHosts } from '../../../authoring/application/release-hosts.ts'
import { planRelease, type Release, type ReleaseOptions } from '../../../authoring/application/release-plan.ts'
import type { ServiceFile } from '../../../authoring/application/service-file.ts'
import { prepareInspection } from '../../../authoring/pack/modules/module-exports.ts'
import { withScratchDirectory } from '../../../base/files/temporary-directories.ts'
import { findRemovedName } from '../../../peer/status/rollout/upgrade-end.ts'
import { findDefaultPeer } from '../../applications/service-targets.ts'
import type { Answer } from '../../command-output.ts'
import { checkReleases } from '../../fleet/old-hosts.ts'
import type { Steps } from '../../fleet/steps.ts'
import { findPeer } from '../../named-peer.ts'
import { conflict } from '../../options.ts'
import { BackgroundWork } from '../background-work.ts'
import { type DeployOptions, listRepeatedFlags } from '../deploy-delivery.ts'
import { offerCorrection } from './correction-offer.ts'
import { checkDatabaseDeclared, checkDatabaseHost } from './deploy-database.ts'
import { checkHostNeeds } from './deploy-needs.ts'
import { refuseRemovedData } from './deploy-removed-entries.ts'
import { askForStrays, refuseStrays, refuseStraysBeforeBuild } from './deploy-strays.ts'
import { listWarnings, listWarningsAfterBuild } from './deploy-warnings.ts'
import { FleetReader } from './fleet-reader.ts'
import { Promotion } from './promotion.ts'
import { rebuildLost } from './rebuilt-release.ts'
import { ReleaseDelivery } from './release-delivery.ts'
import { ReleaseOutput } from './release-output.ts'

export async function deployRelease(steps: Steps<DeployOptions>, service: ServiceFile): Promise<Answer> {
  const output = new ReleaseOutput(steps)
  steps.abridgesStatus = !namesVersion(service)
  await using _connection = steps.keepConnection()
  await using reader = new FleetReader(steps)
  await using background = new BackgroundWork(output)
  // That process starts while the command waits for the fleet.
  prepareInspection()

  const { from, fromVersion } = steps.options
  if (fromVersion !== undefined && from === undefined) throw conflict('--from-version needs --from')
  await using promotion = from === undefined ? undefined : await Promotion.open(steps, service, from)
  output.source = await promotion?.choose()

  const read = await reader.read(service.settings.name)
  refuseRemoved(service, read)
  const fleet = await offerCorrection(steps, service, read, output)
  const options = await readReleaseOptions(steps, service, fleet)
  await checkHostNeeds(steps, service, fleet, output)
  const history = new ReleaseHistory(fleet, service.settings.name)
  const hosts = chooseHosts(service, fleet.status.peers, history.object, options.defaultPeer)
  if (steps.options.hostCheck !== false)
    checkDatabaseHost(service, fleet.status, history.object, hosts.peers, options.migratingPeer)
  for (const warning of listWarnings(service, hosts)) output.warn(warning)

  // Without a build, the hosts search while this machine reads and packs its files.
  const strays = background.add('the search for stray files', askForStrays(steps, service, history, output))
  if (service.settings.build !== undefined && promotion === undefined) {
    await refuseStraysBeforeBuild(await strays.join(), service, history)
    output.building(service.settings.build)
  }

  return await withScratchDirectory('release', async (scratch) => {
    const readContents = await promotion?.download(scratch)
    const plan = (upgrades: FleetUpgrades): Promise<Release> =>
      planRelease(service, upgrades, { ...options, readContents }, output)
    const rebuilt = await rebuildLost({ service, fleet, plan }, scratch)
    const release = rebuilt?.release ?? (await plan(fleet))
    for (const warning of (await promotion?.check(release)) ?? []) output.warn(warning)
    const delivery = new ReleaseDelivery(steps, fleet, release, output.reportOn(release, fleet))
    if (rebuilt !== undefined) return output.finish(await delivery.sendAgain(rebuilt))
    if (release.isUnchanged) return output.finish(await delivery.awaitUnchanged())

    await checkReleases(steps, fleet.status)
    checkDatabaseDeclared(service)
    if (steps.options.hostCheck !== false) release.notes.push(...(await refuseRemovedData(release)))
    for (const warning of await listWarningsAfterBuild(release)) output.warn(warning)
    const packed = await delivery.pack(scratch)
    refuseStrays(await strays.join(), release)
    if (steps.options.dryRun === true) return output.finish(await delivery.forecast(packed, scratch))
    return output.finish(await delivery.send(packed))
  })
}

/** Whether the schedule waits for a certain version of a service, which may be a release of any age. */
function namesVersion({ settings: { schedule } }: ServiceFile): boolean {
  if (schedule === undefined) return false
  const { when, constraints = [] } = schedule
  return [...conditionsOf(combinedCondition({ when, constraints }))].some(({ kind }) => kind === 'afterClass')
}

function refuseRemoved({ settings: { name } }: ServiceFile, { status }: FleetUpgrades): void {
  if (findRemovedName(status, [name])) throw refuseRemovedName(name)
}

/** Adds the peers that the command line and the context file choose to the options. */
async function readReleaseOptions(
  { options, context }: Steps<DeployOptions>,
  { settings, path }: ServiceFile,
  { status }: FleetUpgrades
): Promise<ReleaseOptions> {
  const { migrateOn, migrateWithout = [], canary } = options
  if (migrateOn !== undefined && settings.migrateOnce === undefined)
    throw conflict(`--migrate-on needs "migrateOnce" in ${path}`)
  if (migrateWithout.length > 0 && settings.migrateOnce === undefined)
    throw conflict(`--migrate-without needs "migrateOnce" in ${path}`)
  const find = (name: string): Promise<string> => findPeer(name, async () => status)
  const migratingPeer = migrateOn && (await find(migrateOn))
  const wishes = { canary: canary && (await find(canary)), passed: await Promise.all(migrateWithout.map(find)) }
  return { ...options, migratingPeer, wishes, defaultPeer: findDefaultPeer(context), flags: listRepeatedFlags(options) }
}
