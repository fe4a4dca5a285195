/**
 * Finds the earlier versions whose bundles hold files of a release, or of its rollback (SPEC U36). The manifest names them in a
 * marker, so a peer knows of them without the bundle.
 */
import type { ClassUpgrade } from '../manifest.ts'
import { decodeVersion, type VersionFacts } from '../version-facts.ts'

/**
 * Returns the hashes of the entries whose bundles a peer keeps for a version.
 * @param withRollback only the newest version of a service can be rolled back, and no installation waits for that code
 */
export function listSharedEntries(upgrade: ClassUpgrade, withRollback: boolean): readonly string[] {
  const { files, rollback } = decodeVersion(upgrade).sharedCode
  return withRollback && rollback.length > 0 ? [...new Set([...files, ...rollback])] : files
}

export function withSharedCode(upgrade: ClassUpgrade, added: Partial<VersionFacts['sharedCode']>): ClassUpgrade {
  const { files, rollback } = { ...decodeVersion(upgrade).sharedCode, ...added }
  if (files.length + rollback.length === 0) return upgrade
  const others = upgrade.schedule.constraints.filter(({ kind }) => kind !== 'sharesCode')
  const constraints = [...others, { kind: 'sharesCode', files, rollback } as const]
  return { ...upgrade, schedule: { ...upgrade.schedule, constraints } }
}
