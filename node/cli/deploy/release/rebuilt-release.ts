/**
 * Builds a release again whose code no reachable peer has (SPEC B12). If the build yields the same bundle, the signed entry that the
 * fleet has still fits it, so the release needs neither a new number nor new signatures.
 */
import { join } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { Checkout } from '../../../authoring/application/git.ts'
import { hasNeededAdapter } from '../../../authoring/application/lost-releases.ts'
import { packRelease } from '../../../authoring/application/pack-release.ts'
import { shortCommit } from '../../../authoring/application/release-contents.ts'
import {
  type FleetUpgrades,
  isLost,
  ReleaseHistory,
  type ServiceVersion
} from '../../../authoring/application/release-history.ts'
import type { Release } from '../../../authoring/application/release-plan.ts'
import type { ServiceFile } from '../../../authoring/application/service-file.ts'
import { isAwaited } from '../../../peer/status/report/code-holders.ts'
import { findLogged } from '../../../peer/status/report/logged-versions.ts'
import { upgradePath } from '../../authoring/fleet-upgrades.ts'
import { replacementFor } from '../../authoring/init-history.ts'
import { attachEntry } from '../deploy-delivery.ts'

export interface RebuiltRelease {
  release: Release
  lost: ServiceVersion
  /** The upgrade file, with the entry that the fleet has. */
  path: string
}

export interface Rebuilding {
  service: ServiceFile
  fleet: FleetUpgrades
  /** Builds the application, and defines the release that would follow these upgrades. */
  plan(fleet: FleetUpgrades): Promise<Release>
}

/** Returns a lost version that is worth sending again, and that may have been built from this checkout. */
async function findCandidate({ service, fleet }: Rebuilding): Promise<ServiceVersion | undefined> {
  const history = new ReleaseHistory(fleet, service.settings.name)
  for (const one of history.versions.toReversed()) {
    const logged = findLogged(fleet.status, one.version)
    if (logged === undefined || decodeVersion(one.upgrade).kind === 'rollback') continue
    const isNewest = one === history.newest
    const isWanted = hasNeededAdapter(history, one)
      ? isNewest || isAwaited(fleet.status, logged)
      : isNewest && !history.isBarred
    if (!isWanted || !(await isLost(one))) continue
    // The description only saves a build that cannot match. The hash of the bundle decides.
    const commit = await (await Checkout.find(service.directory))?.readCommit()
    if (commit === undefined || logged.description.startsWith(shortCommit(commit.hash))) return one
  }
  return undefined
}

/** Returns the fleet as it was before a version. */
function rewind({ status, chain }: FleetUpgrades, { version, upgrade }: ServiceVersion): FleetUpgrades {
  const log = status.log.filter((one) => one.version < version)
  const earlier = { ...status, log, fork: [], head: log.at(-1) ?? { version: 0, hash: status.fleet } }
  const firstFaulty = replacementFor(earlier, [upgrade.to], true)?.version
  return { status: earlier, chain: chain.slice(0, log.length), rivals: [], firstFaulty }
}

/** The refusals of a plan that depend on the earlier versions, and that therefore only show that this checkout is another one. */
const OF_HISTORY = ['StaleParent', 'CodeUnavailable']

/** Returns undefined if no version is lost, or if this checkout yields another bundle. */
export async function rebuildLost(rebuilding: Rebuilding, scratch: string): Promise<RebuiltRelease | undefined> {
  const lost = await findCandidate(rebuilding)
  if (lost === undefined) return undefined
  const fleet = rewind(rebuilding.fleet, lost)
  const release = await rebuilding.plan(fleet).catch((error: unknown) => {
    if (error instanceof Refusal && OF_HISTORY.includes(error.code)) return undefined
    throw error
  })
  if (release === undefined || release.isUnchanged) return undefined
  const { entry } = lost
  const target = { fleet: entry.content.fleet, out: join(scratch, 'rebuilt.upgrade'), expiresMs: entry.expires }
  // The release may have been deployed with --no-undo.
  for (const hasRollback of [true, false]) {
    const { manifest } = await packRelease(release, fleet, { ...target, hasRollback })
    if (manifest.bundle.sha256 !== entry.content.bundle.sha256) continue
    const path = upgradePath(scratch, lost.version)
    await attachEntry(entry, target.out, path)
    return { release, lost, path }
  }
  return undefined
}
