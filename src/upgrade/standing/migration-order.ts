/** Keeps the hosts of an application within one release of their shared database (SPEC L50, L51). */
import { findNewest, findVersion, type ServiceEvidence, type VersionEvidence } from './evidence.ts'
import { findSuperseding, keepsItsTurn } from './standing.ts'

/** Whether a host at version `held` has yet to get the code of a version. */
export const lacksCode = (service: ServiceEvidence, held: number, wanted: VersionEvidence): boolean =>
  held < wanted.version && findVersion(service, held)?.origin !== wanted.origin

/** Returns the newest earlier release that is not withdrawn. A faulty one counts until a later release corrects it. */
function findPreceding(service: ServiceEvidence, { version }: VersionEvidence): VersionEvidence | undefined {
  const isAwaited = (one: VersionEvidence): boolean =>
    findSuperseding(service, one, version) === undefined && keepsItsTurn(service, one, version)
  return findNewest(service, version, (one) => one.mayBeServed || isAwaited(one))
}

/** Returns the release that the reachable hosts have to run before a later one can go on. */
export function findAwaited(service: ServiceEvidence, release: VersionEvidence): VersionEvidence | undefined {
  if (release.kind !== 'release' || release.mayBeServed) return undefined
  if (release.isHastened) return undefined
  const { run } = release
  if (run === 'running' || run === 'succeeded') return undefined
  const preceding = findPreceding(service, release)
  if (preceding === undefined || run !== 'none') return preceding
  // A release that drops `migrateOnce` still builds on the schema of the one before it.
  return preceding.run !== 'none' && !preceding.mayBeServed ? preceding : undefined
}

/** Returns the first version that a host at version `held` has to install because of a migration, on its way to a release. */
export function findPrerequisite(
  service: ServiceEvidence,
  release: VersionEvidence,
  held: number
): VersionEvidence | undefined {
  const awaited = findAwaited(service, release)
  if (awaited === undefined || !lacksCode(service, held, awaited)) return undefined
  if (awaited.origin === awaited.version) return findPrerequisite(service, awaited, held) ?? awaited
  // A rollback can be installed only on the code that it restores or takes back.
  return held < awaited.origin ? findVersion(service, awaited.origin) : awaited
}

/**
 * Returns the release that has migrated the database beyond the code of a version, or undefined if none has.
 * @param mayBeRunning whether a run that has not ended counts too
 */
export function findOutdating(
  service: ServiceEvidence,
  held: number,
  mayBeRunning = false
): VersionEvidence | undefined {
  const hasMigrated = ({ run }: VersionEvidence): boolean => (run === 'running' ? mayBeRunning : run === 'succeeded')
  const migrated = service.versions.findLast((one) => one.version <= held || hasMigrated(one))
  if (migrated === undefined || migrated.version <= held) return undefined
  const preceding = findPreceding(service, migrated)
  return preceding !== undefined && lacksCode(service, held, preceding) ? migrated : undefined
}
