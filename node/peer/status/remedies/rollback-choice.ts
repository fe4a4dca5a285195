/** Presents a status as the input of `chooseRollback`, and words its answers (SPEC U41). It judges nothing itself. */
import { option, type Remedy, type RemedyStep, step, upstart } from '../../../../src/remedy.ts'
import type { RehearsalResult } from '../../../../src/upgrade/peer-rehearsal.ts'
import {
  chooseRollback,
  type RollbackChoice,
  type RollbackEvidence,
  type RollbackVersion
} from '../../../../src/upgrade/standing/rollback-target.ts'
import { judgeVersion, type Standing } from '../../../../src/upgrade/standing/standing.ts'
import { findRestoredBy, hasBegunRun, hasInstalled, hasNeverRun, isServed } from '../applications/served-releases.ts'
import { findLogged } from '../report/logged-versions.ts'
import { findFailure } from '../report/peer-status.ts'
import { removesNames } from '../report/rehearsal-status.ts'
import { summarizeDescription } from '../report/service-summary.ts'
import type { LoggedUpgrade } from '../report/status.ts'
import { type Observed, originOf, readServiceEvidence } from '../report/status-evidence.ts'
import { findOpenAbort } from '../rollout/upgrade-end.ts'
import { findMembers, listIrreversible, showsReversible } from './server-rollback.ts'

/** What only the bundles show. `undo` reads it from them, and the other callers do without. */
export interface BundleFacts {
  /** Whether the newest version was packed with a rollback that is still at hand. @default unless the status denies it */
  hasPacked?: boolean
  /** Whether the hosts keep data for the application. @default false */
  hasData?: boolean
  /** @default whether the peer or one of its neighbours has the bundle */
  hasCode?(upgrade: LoggedUpgrade): boolean
}

export const listVersionsOf = ({ log }: Pick<Observed, 'log'>, object: string): LoggedUpgrade[] =>
  log.filter(({ classes }) => classes.some((one) => one.object === object))

/** A withdrawn release may never have started, so only evidence counts for it. Any other old release is presumed to have run. */
function wasServed(status: Observed, object: string, upgrade: LoggedUpgrade, standing: Standing): boolean {
  if (upgrade.wasServed === true || isServed(upgrade)) return true
  const { version } = upgrade
  const hosts = findMembers(status, object)
  if (hosts.some((host) => hasInstalled(host, object, version))) return true
  if (standing === 'withdrawn' || upgrade.release !== undefined) return false
  return hosts.some(({ objects }) => objects[object]!.version > version) && !hasNeverRun(status, upgrade)
}

function readVersions(status: Observed, object: string, facts: BundleFacts): RollbackVersion[] {
  const own = listVersionsOf(status, object)
  const service = readServiceEvidence(status, object)
  const irreversible = listIrreversible(status, own.at(-1)!, object)
  const reached = Math.max(0, ...service.installed.map(({ version }) => version))
  const isAtHand = (one: LoggedUpgrade): boolean => one.available === true
  const { hasData = false, hasCode = isAtHand } = facts
  return own.map((upgrade, at): RollbackVersion => {
    const { version, release, smokeTest, api = 0, ordered } = upgrade
    const evidence = service.versions[at]!
    const judged = upgrade.standing ?? judgeVersion(service, evidence).standing
    // The peers remember only the last few releases that were cleared.
    const isForgotten = upgrade.standing === undefined && release === undefined
    const standing = isForgotten && judged === 'on trial' ? 'good' : judged
    const served = wasServed(status, object, upgrade, standing)
    // The peers forget that a replaced release was served, and the data that it has changed stays.
    const mayHaveRun = served || (standing === 'withdrawn' && version < reached && !hasNeverRun(status, upgrade))
    return {
      version,
      origin: evidence.origin,
      isOfApplication: evidence.isOfApplication,
      standing,
      isServed: served,
      awaitsSmokeTest: smokeTest?.state === 'pending' || smokeTest?.state === 'failed',
      api,
      hasCode: !ordered.includes('forget') && hasCode(upgrade),
      mayHaveChangedData: hasBegunRun(upgrade) || (hasData && mayHaveRun && evidence.origin === version),
      breaksOldCode: irreversible.includes(version),
      removesNames: hasBegunRun(upgrade) && removesNames(status, version)
    }
  })
}

/** A packed rollback replaces only its own release, so the abort of an earlier one would stop it for good (L11). */
function findPacked(status: Observed, last: LoggedUpgrade, hasPacked: boolean): number | undefined {
  if (last.application !== 'release' || !hasPacked) return undefined
  const aborted = findOpenAbort(status, { classes: last.classes, application: 'rollback' })
  if (aborted !== undefined && aborted.version < last.version) return undefined
  return findRestoredBy(status, last)?.version
}

function hasTriedRollback(result: RehearsalResult, { version, migrateOnce }: LoggedUpgrade): boolean {
  if (result.version !== version) return false
  if (migrateOnce === undefined) return result.hasRolledBack ?? showsReversible(result)
  // The rehearsal of a shared database has no rollback, but it sends the requests to the old code too.
  const isComplete = result.isPartial !== true && result.totals?.notCompared === 0
  return result.hasDatabase === true && isComplete
}

export function readRollbackEvidence(status: Observed, object: string, facts: BundleFacts = {}): RollbackEvidence {
  const last = listVersionsOf(status, object).at(-1)!
  const records = findMembers(status, object).map(({ objects }) => objects[object]!)
  const rehearsals = status.peers.flatMap((peer) => peer.rehearsals?.[object] ?? [])
  return {
    versions: readVersions(status, object, facts),
    installed: records.map(({ version }) => version),
    packed: findPacked(status, last, facts.hasPacked ?? last.rollback !== false),
    isPackedRehearsed: rehearsals.some((one) => hasTriedRollback(one, last)),
    failedOnSchema: status.migrationRuns?.broken[object] ?? 0,
    isLastStuck: last.aborted || records.some((record) => findFailure(record, last.version) !== undefined)
  }
}

/** Returns what `undo` would do, as far as the status tells. @param named the version that `--to` names */
export const foreseeUndo = (status: Observed, object: string, named?: number): RollbackChoice =>
  chooseRollback(readRollbackEvidence(status, object), named)

/** Whether `undo` would go ahead without `--force`. */
export const isUnopposed = (choice: RollbackChoice): boolean =>
  choice.outcome === 'chosen' && choice.objections.length === 0

/** Lists the releases that `undo --to` would accept without `--force`, oldest first. */
export function listReturnable(status: Observed, object: string): number[] {
  if (listVersionsOf(status, object).at(-1)?.application === undefined) return []
  const evidence = readRollbackEvidence(status, object)
  const releases = evidence.versions.filter(({ version, origin, hasCode }) => version === origin && hasCode)
  return releases.map(({ version }) => version).filter((version) => isUnopposed(chooseRollback(evidence, version)))
}

/** Names the release whose code a version has. The description of a release is its commit and the subject of that commit. */
export function nameRelease(status: Observed, version: number): string {
  const origin = originOf(status, version)
  const description = summarizeDescription(findLogged(status, origin) ?? { description: '' })
  return description === '' ? `version ${origin}` : `version ${origin} (${description})`
}

export const stepToReturn = (status: Observed, version: number): RemedyStep =>
  step(`return to ${nameRelease(status, version)}`, upstart`undo --to ${originOf(status, version)}`)

/** Offers the newest release before the code of a version that `undo --to` would accept. */
export function offerEarlierRelease(status: Observed, object: string, version: number, when: string | null): Remedy {
  const earlier = listReturnable(status, object).findLast((one) => one < originOf(status, version))
  return earlier === undefined ? [] : [option('roll-back', when, stepToReturn(status, earlier))]
}

/**
 * Offers to send a rollback again, if it is the newest version and will not reach all hosts. The new one has no `revert`, so it helps
 * if that command has failed, or after an abort. Old code that does not start on the data would only fail again.
 */
export function offerRepeatedRollback(status: Observed, rollback: LoggedUpgrade): Remedy {
  const { version, restores, runsRevert, aborted, classes } = rollback
  const { object } = classes[0]!
  if (restores === undefined || listVersionsOf(status, object).at(-1) !== rollback) return []
  if (runsRevert !== true && !aborted) return []
  if (!isUnopposed(foreseeUndo(status, object, restores))) return []
  const { text, command } = stepToReturn(status, version)
  const keeping = runsRevert === true ? `${text} without "revert", which keeps all writes` : text
  return [option('roll-back', 'if the old code works on the current data', step(keeping, command))]
}
