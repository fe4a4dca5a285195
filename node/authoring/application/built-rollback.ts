/**
 * Builds the rollback to any kept release of an application (SPEC U42). It is an ordinary rollback.
 * Its bundle has only the modules of the target. A large archive stays in the target's own bundle, which the peers
 * have kept, so the files of the application are neither downloaded, hashed nor sent.
 */
import { UsageRefusal } from '../../../src/errors.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import { listApis } from '../../../src/upgrade/application/api-versions.ts'
import type { Application } from '../../../src/upgrade/application/application.ts'
import {
  DESCRIPTION_FILE,
  findDescribedProgram,
  findWrittenDescription
} from '../../../src/upgrade/application/application-description.ts'
import { MAX_REPLACED, MAX_WAYS } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { FoundRollback } from '../../peer/bundles/rollback-code.ts'
import { standingOf } from '../../peer/status/report/logged-standing.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import { findOpenAbort } from '../../peer/status/rollout/upgrade-end.ts'
import { packBuilt } from '../pack/pack.ts'
import { deriveReturn } from '../pack/rollback/derived-rollback.ts'
import { finishRollbackClass } from '../pack/rollback/rollback-plan.ts'
import { loadRestored } from './pack-release.ts'
import { isLost, type ReleaseHistory, type ServiceVersion } from './release-history.ts'
import { openRemoteBundle } from './remote-bundle.ts'

/** How a rollback fits into the upgrade log. */
export interface RollbackShape {
  /** The entries that it replaces. It replaces none if the newest entry belongs to another service. */
  replaced: ServiceVersion[]
  /** The versions other than the newest from which a host reaches it in one step. */
  ways: ServiceVersion[]
}

/** Whether a host can pass a version on its way to later code, as it would on its way to a later release (L26). */
function isPassable({ upgrade }: ServiceVersion): boolean {
  const { installsCode, runsRevert, restoreTo } = decodeVersion(upgrade)
  return installsCode && !runsRevert && restoreTo === undefined
}

/**
 * Returns the index of the oldest version that needs a direct upgrade path to the rollback. Normally a host that is behind installs
 * the target first. No host installs a faulty or withdrawn target, so the versions before such a target need paths too.
 */
function findOldestWay({ versions, fleet }: ReleaseHistory, target: ServiceVersion): number {
  const standing = standingOf(fleet.status, target.version)
  const at = versions.indexOf(target)
  if (standing !== 'faulty' && standing !== 'withdrawn') return at
  return Math.max(
    0,
    versions.findLastIndex((one, index) => index <= at && !isPassable(one))
  )
}

/** @throws Refusal NoRollback if an abort would stop the rollback, and is too far back to be replaced */
export function shapeRollback(history: ReleaseHistory, target: ServiceVersion): RollbackShape {
  const { versions, object, fleet } = history
  const aborted = findOpenAbort(fleet.status, { classes: [{ object }], application: 'rollback' })
  const first = Math.min(target.version + 1, aborted?.version ?? Number.POSITIVE_INFINITY)
  const isOwn = (version: number): boolean =>
    findLogged(fleet.status, version)!.classes.every((one) => one.object === object)
  const lastForeign = fleet.status.log.findLast(({ version }) => !isOwn(version))?.version ?? 0
  const replaced = versions.filter(({ version }) => version >= first && version > lastForeign).slice(-MAX_REPLACED)
  if (aborted !== undefined && !replaced.some(({ version }) => version === aborted.version))
    throw new UsageRefusal(
      'NoRollback',
      `nothing was sent, because the abort of version ${aborted.version} would stop the rollback`,
      {
        fix: [option('replace', null, step('deploy a correction', upstart`deploy`))]
      }
    )
  if (replaced.length === 0) return { replaced, ways: [] }
  // Peers check that there is a way from the newest version that stays, and from each later one (R2).
  const staying = versions.findLastIndex((one) => !replaced.includes(one) && !history.replaced.has(one.entry.hash))
  const oldest = Math.min(Math.max(0, staying), findOldestWay(history, target))
  const others = versions.slice(oldest, -1).filter((one) => one !== target)
  return { replaced, ways: [target, ...others.slice(1 - MAX_WAYS)] }
}

/** Reads the service file of the newest code. Returns undefined if its bundle is lost, or has no complete description. */
export async function readNewestApplication(history: ReleaseHistory): Promise<Application | undefined> {
  const newest = history.originOf(history.newest!)
  if (await isLost(newest)) return undefined
  const bundle = openRemoteBundle(newest.remote)
  const range = (await bundle.listFiles()).get(DESCRIPTION_FILE)
  const written = range && findWrittenDescription((await bundle.read(range)).toString(), newest.upgrade.object)
  return written && findDescribedProgram(written)?.application
}

/** @param target a release, and not a rollback to one */
export async function buildRollback(history: ReleaseHistory, target: ServiceVersion): Promise<FoundRollback> {
  const { versions, fleet } = history
  const newest = history.newest!
  const { replaced, ways } = shapeRollback(history, target)
  const entry = await loadRestored(history, target)
  const good = { ...target, entry }
  const later = versions.filter(({ version }) => version > target.version)
  const apis = listApis(versions)
  // Even without these lists nothing is lost, because each host has recorded its data, and saves any other file that it finds.
  const { data = [], scratch = [], volumes } = (await readNewestApplication(history)) ?? {}
  const sameApi = [target, ...later]
    .map(({ version }) => version)
    .filter((one) => apis.get(one) === apis.get(target.version))
  const { definition, build } = await deriveReturn({
    version: history.nextVersion,
    newest: newest.upgrade,
    target: good,
    sameApi,
    olderRollbacks: later.filter((one) => history.originOf(one).version < target.version).map(({ version }) => version),
    newer: { data, scratch, volumes },
    replaces: replaced.map((one) => one.entry.hash),
    ways: ways.map((one) => one.entry.hash)
  })
  const parents = fleet.chain.map(({ envelope }) => (envelope === target.entry ? entry : envelope))
  let code: Uint8Array | undefined
  const { manifest } = await packBuilt(
    {
      source: '',
      out: '',
      expiresMs: 0,
      fleet: entry.content.fleet,
      parents,
      hasGaps: fleet.status.omittedVersions !== undefined,
      isDerived: true,
      isRollback: true,
      corrected: { good, skipped: later, sameApi, breaking: undefined },
      verify: async ({ bundle }) => {
        code = bundle
      }
    },
    definition,
    build
  )
  const classes = manifest.classes.map((one) => finishRollbackClass(one, newest.entry.content, parents))
  return { manifest: { ...manifest, classes }, code: code! }
}
