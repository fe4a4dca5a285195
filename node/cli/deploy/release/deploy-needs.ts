/** Checks, before `deploy` builds, that the hosts have the secrets and the permissions that a service file asks for (SPEC C68). */

import { Refusal, toRefusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import { option, type RemedyStep, step, upstart } from '../../../../src/remedy.ts'
import { listWritePermissions } from '../../../../src/upgrade/application/volumes.ts'
import { isManagedSecrets } from '../../../../src/upgrade/managed-secrets.ts'
import { listNeeds, missingPermissions } from '../../../../src/upgrade/permissions.ts'
import { needsWith } from '../../../../src/upgrade/program.ts'
import { type FleetUpgrades, ReleaseHistory } from '../../../authoring/application/release-history.ts'
import type { ServiceFile } from '../../../authoring/application/service-file.ts'
import { oneLine } from '../../../base/os/text-layout.ts'
import { listUnusableVolumes } from '../../../peer/status/applications/unusable-volumes.ts'
import type { PeerStatus } from '../../../peer/status/report/status.ts'
import { listTargets, type Target } from '../../applications/service-targets.ts'
import type { FleetContext, FleetHost } from '../../context/context-file.ts'
import type { Steps } from '../../fleet/steps.ts'
import { forEachConcurrently } from '../../fleet/ticket-survey.ts'
import type { DeployOptions } from '../deploy-delivery.ts'
import { RELEASE_ANYWAY, refuseMissingSandbox } from '../missing-sandbox.ts'
import type { ReleaseOutput } from './release-output.ts'

/** What one host lacks. */
interface Lack {
  host: FleetHost
  /** What is wrong with its secrets file. */
  fault: string | undefined
  refused: string[]
}

/** Returns the permissions that a peer evidently has, because it serves a version that needs them. They may come from a flag. */
function listEvident({ versions, object }: ReleaseHistory, peer: PeerStatus | undefined): string[] {
  const record = peer?.objects[object]
  if (record?.serving !== true || peer!.faults.some(({ kind }) => kind === 'permission')) return []
  return listNeeds(versions.find(({ version }) => version === record.version)?.upgrade.needs)
}

/** Returns what a host lacks, or why that is not known. */
async function examine(service: ServiceFile, history: ReleaseHistory, { host, peer }: Target): Promise<Lack | Refusal> {
  const { needs, secrets, volumes } = service.settings
  if (host instanceof Refusal) return host
  if (peer?.missed === true) return new Refusal('Unreachable', 'offline')
  const provisions = await host.readProvisions(secrets).catch(toRefusal)
  if (provisions instanceof Refusal) return provisions
  const { settings, fault } = provisions
  // Only a sandbox enforces permissions, except for those of volumes.
  const isConfined = peer?.isUnconfined !== true && settings.sandbox !== 'none'
  const all = needsWith(needs, [{ environment: secrets }]) ?? {}
  const allowed = [...settings.allow, ...listEvident(history, peer)]
  const ofVolumes = listWritePermissions(volumes).filter((one) => !allowed.includes(one))
  return { host: host.listed, fault, refused: [...(isConfined ? missingPermissions(all, allowed) : []), ...ofVolumes] }
}

const describeLack = ({ fault, refused }: Lack, file: string | undefined): string[] => {
  // The permission for a file that is missing is no news.
  const named = refused.filter((one) => fault === undefined || one !== file)
  return [...(fault === undefined ? [] : [fault]), ...(named.length === 0 ? [] : [`"allow" lacks ${named.join(', ')}`])]
}

function adviseOnSecrets({ settings: { secrets }, path }: ServiceFile, lacks: readonly Lack[]): RemedyStep[] {
  if (secrets === undefined) return []
  const { file } = secrets
  if (!isManagedSecrets(file))
    return lacks.some(({ fault }) => fault !== undefined)
      ? [step(`create ${file} there, or choose a path like /etc/upstart-peer/NAME.env for "upstart secrets"`)]
      : []
  if (!lacks.some(({ fault, refused }) => fault !== undefined || refused.includes(file))) return []
  return [step('send the secrets', upstart`secrets FILE ${path.includes('/') ? ['--service', path] : []}`)]
}

function adviseOnPermissions({ settings }: ServiceFile, lacks: readonly Lack[], context: FleetContext): RemedyStep[] {
  const isAllowedBySecrets = (need: string): boolean => need === settings.secrets?.file && isManagedSecrets(need)
  const left = lacks
    .map(({ host, refused }) => ({ host, needs: refused.filter((one) => !isAllowedBySecrets(one)) }))
    .filter(({ needs }) => needs.length > 0)
  if (left.length === 0) return []
  const hosts = left.length === context.hosts.length ? [] : left.map(({ host }) => host.name)
  const permissions = [...new Set(left.flatMap(({ needs }) => needs))].map((need) => `allow+=${need}`)
  return [step('grant the permissions', upstart`host set ${hosts} ${permissions}`)]
}

/** Joins the hosts that have the same text, as in "web-1, web-2 (offline)". */
const describeHosts = (texts: readonly { name: string; text: string }[]): string =>
  formatSome(
    [...Map.groupBy(texts, ({ text }) => text)].map(
      ([text, all]) => `${formatSome(all.map(({ name }) => name))} (${text})`
    )
  )

/** The peers watch the allowed directories. @throws Refusal HostNotPrepared if a release could not start on one of them */
function refuseFaultyVolumes({ settings: { name, volumes = {} } }: ServiceFile, targets: readonly Target[]): void {
  const directories = new Set<unknown>(Object.values(volumes))
  const texts = targets.flatMap((target) =>
    listUnusableVolumes(target.peer)
      // The permissions have just been read, and may be newer than the report.
      .filter(({ fields }) => directories.has(fields?.['path']) && fields!['reason'] !== 'forbidden')
      .map(({ text }) => ({ name: target.name, text }))
  )
  if (texts.length === 0) return
  throw new Refusal('HostNotPrepared', `nothing was built, because ${name} lacks a volume on ${describeHosts(texts)}`, {
    fix: [
      option('inspect', null, step('see the fix, which a peer notices within 30s', upstart`status`)),
      RELEASE_ANYWAY
    ]
  })
}

/**
 * A host that cannot be asked only causes a warning. Its peer makes the same checks before it stops anything.
 * @throws Refusal HostNotPrepared, with the commands for what is missing
 */
export async function checkHostNeeds(
  steps: Steps<DeployOptions>,
  service: ServiceFile,
  fleet: FleetUpgrades,
  output: Pick<ReleaseOutput, 'begin' | 'warn'>
): Promise<void> {
  const { name, needs = {}, secrets, volumes } = service.settings
  const hasNeeds = (secrets ?? volumes) !== undefined || Object.keys(needs).length > 0
  if (steps.options.hostCheck === false) return
  const targets = listTargets(steps.context, fleet.status, service)
  refuseMissingSandbox(
    targets.flatMap(({ peer }) => peer ?? []),
    fleet.status
  )
  if (!hasNeeds) return
  output.begin('checking the secrets and permissions of the hosts')
  const history = new ReleaseHistory(fleet, name)
  const results = new Map<Target, Lack | Refusal>()
  await forEachConcurrently(
    targets,
    async (target) => void results.set(target, await examine(service, history, target))
  )
  const lacks: Lack[] = []
  const unasked: { name: string; text: string }[] = []
  for (const target of targets) {
    const result = results.get(target)!
    if (result instanceof Refusal) unasked.push({ name: target.name, text: oneLine(result.problem) })
    else if (result.fault !== undefined || result.refused.length > 0) lacks.push(result)
  }
  if (unasked.length > 0) output.warn(`secrets and permissions were not checked on ${describeHosts(unasked)}`)
  if (lacks.length === 0) return refuseFaultyVolumes(service, targets)
  const texts = lacks.map((one) => ({ name: one.host.name, text: describeLack(one, secrets?.file).join(', and ') }))
  const fixes = [...adviseOnSecrets(service, lacks), ...adviseOnPermissions(service, lacks, steps.context!)]
  throw new Refusal(
    'HostNotPrepared',
    `nothing was built, because ${name} lacks what it needs on ${describeHosts(texts)}`,
    {
      fix: [option('repair', null, ...fixes), RELEASE_ANYWAY]
    }
  )
}
