/** Tells the operator of `deploy` that the migration of a release will wait, before that release is signed (SPEC L50). */
import { UsageRefusal } from '../../../../src/errors.ts'
import { option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import { decodeMarkers } from '../../../../src/upgrade/version-facts.ts'
import type { Release } from '../../../authoring/application/release-plan.ts'
import { foreseeLagging } from '../../../authoring/application/superseded-releases.ts'
import { listStranded } from '../../../peer/status/applications/host-risks.ts'
import { staysBehind } from '../../../peer/status/problems/migration-kinds.ts'
import { peerArgument } from '../../../peer/status/remedies/peer-remedies.ts'
import { goOnAtOnce, IF_OLD_CODE_WORKS } from '../../../peer/status/remedies/version-remedies.ts'
import { standingOf } from '../../../peer/status/report/logged-standing.ts'
import { isHalted, namesIn } from '../../../peer/status/report/peer-status.ts'
import type { Status } from '../../../peer/status/report/status.ts'
import { askYesOrNo } from '../../command-output.ts'
import type { Steps } from '../../fleet/steps.ts'
import type { DeployOptions } from '../deploy-delivery.ts'
import type { DeployReport } from '../deploy-report.ts'

export interface PlannedMigration {
  object: string
  version: number
  /** The newest version that the release does not correct. */
  good: number
  /** The hosts that `--migrate-without` names. */
  passed: readonly string[]
}

/** Returns undefined if the migration will begin without an operator. Each option that it returns has a single step. */
export function foreseeMigrationWait(
  status: Status,
  { object, version, good, passed }: PlannedMigration
): { text: string; remedy: Remedy } | undefined {
  const { preceding = 0, hosts = [] } = foreseeLagging(status, object, good) ?? {}
  const held = hosts.filter((host) => !passed.includes(host.peer) && staysBehind(status, host, object, preceding))
  if (held.length === 0) return undefined
  const remedy = [option('wait', null, step('see what holds it back', upstart`wait ${preceding}`))]
  const stranded = listStranded(status, object)
  const isOpen = standingOf(status, preceding) === 'good' && !isHalted(status, object, preceding)
  const mayPass = isOpen && held.some((host) => stranded.includes(host))
  if (mayPass) {
    const flags = stranded.flatMap(({ peer }) => ['--migrate-without', peerArgument(status, peer)])
    const deploy = step('deploy the same code again', upstart`deploy ${flags}`)
    remedy.push(option('replace', 'if it cannot be installed there', deploy))
  }
  remedy.push(goOnAtOnce(IF_OLD_CODE_WORKS, version))
  const peers = held.map(({ peer }) => peer)
  return { text: `"migrateOnce" will wait until version ${preceding} has reached ${namesIn(status, peers)}`, remedy }
}

/** @throws Refusal if the operator then decides against the release. Without a terminal, the release is signed and waits. */
export async function announceMigrationWait(
  { terminal, options }: Pick<Steps<DeployOptions>, 'terminal' | 'options'>,
  { history: { fleet, object }, definition, good }: Release,
  report: Pick<DeployReport, 'warnOfMigrationWait'>
): Promise<void> {
  const { runHost, passedHosts } = decodeMarkers(definition.classes[0]!.schedule)
  if (runHost === undefined || good === undefined) return
  const planned = { object, version: definition.version, good: good.version, passed: passedHosts }
  // The hosts may have moved on during the build.
  const status = (await fleet.readStatus?.()) ?? fleet.status
  const wait = foreseeMigrationWait(status, planned)
  if (wait === undefined) return
  report.warnOfMigrationWait(wait)
  if (options.dryRun === true) return
  if ((await askYesOrNo(terminal, 'Sign the release, and let its migration wait?')) !== false) return
  throw new UsageRefusal('NotConfirmed', 'nothing was signed, because the migration would wait', {
    fix: 'deploy again once the hosts have caught up'
  })
}
