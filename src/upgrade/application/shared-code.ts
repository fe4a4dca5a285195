/**
 * Finds the earlier versions whose bundles hold files of a release, or of its rollback (SPEC U36). The manifest names them in a
 * constraint, so a peer knows of them without the bundle, and a peer of release 0.5.0 never starts such a release.
 */
import type { SharedCode } from '../../schedule/schedule.ts'
import type { ClassUpgrade } from '../manifest.ts'

type Scheduled = Pick<ClassUpgrade, 'schedule'>
type References = Omit<SharedCode, 'kind'>

const NONE: References = { files: [], rollback: [] }

export const findSharedCode = ({ schedule }: Scheduled): References =>
  schedule.constraints.find((one) => one.kind === 'sharesCode') ?? NONE

/**
 * Returns the hashes of the entries whose bundles a peer needs before it installs a version.
 * @param isNewest only the newest version of a service can be rolled back
 */
export function listSharedEntries(upgrade: Scheduled, isNewest: boolean): readonly string[] {
  const { files, rollback } = findSharedCode(upgrade)
  return isNewest && rollback.length > 0 ? [...new Set([...files, ...rollback])] : files
}

export function withSharedCode<Upgrade extends Scheduled>(upgrade: Upgrade, added: Partial<References>): Upgrade {
  const { files, rollback } = { ...findSharedCode(upgrade), ...added }
  if (files.length + rollback.length === 0) return upgrade
  const others = upgrade.schedule.constraints.filter(({ kind }) => kind !== 'sharesCode')
  const constraints = [...others, { kind: 'sharesCode', files, rollback } as const]
  return { ...upgrade, schedule: { ...upgrade.schedule, constraints } }
}
