/**
 * Reads the rollback that is included in an upgrade's bundle (SPEC U12). It is stored under fixed paths.
 */

import { canonicalHash } from '../../../src/canonical-json.ts'
import { attempt, Refusal } from '../../../src/errors.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { withoutRestore } from '../../../src/upgrade/application/restore.ts'
import { type Manifest, manifestSchema } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { withMissingGuards } from './earlier-releases.ts'

export const ROLLBACK_MANIFEST = 'undo/manifest.json'
export const ROLLBACK_BUNDLE = 'undo/bundle.tar'
/** A placeholder for the upgrade's hash in the manifest of its rollback. */
export const THIS_UPGRADE = '0'.repeat(64)

export interface Hashed {
  hash: string
  content: Manifest
}

/**
 * Returns the manifest of an upgrade's rollback, and fills in the upgrade's hash. The hash was not known when the rollback was
 * packed.
 * @param text The contents of `ROLLBACK_MANIFEST`.
 */
export function completedRollback(text: string, { hash, content }: Hashed): Manifest {
  const known = manifestSchema.safeParse(tryParseJson(text))
  if (!known.success || known.data.parent !== THIS_UPGRADE || known.data.version !== content.version + 1)
    throw new Refusal('Malformed', `version ${content.version}: the rollback in its bundle cannot be read`, {
      fix: 'to roll back, write a new version that restores the previous code'
    })
  const { data } = known
  const replaces = (data.replaces ?? []).map((one) => (one === THIS_UPGRADE ? hash : one))
  return withMissingGuards({ ...data, parent: hash, replaces })
}

/**
 * Whether an upgrade matches the given rollback, as returned by `completedRollback`. A missing guard is ignored, because the
 * upgrade may have been signed by an earlier release, which did not add guards.
 */
export const isSameRollback = (rollback: Manifest, upgrade: Manifest): boolean =>
  canonicalHash(rollback) === canonicalHash(withMissingGuards(withoutRestore(upgrade)))

/**
 * Whether a version only fixes the code of the version that it replaced, and therefore inherits that version's rollback. Its
 * classes must have the same state and methods, and none may forbid a downgrade. It must not also replace the version that
 * the rollback would restore.
 */
export function corrects(upgrade: Manifest, replaced: Manifest): boolean {
  const before = new Map(replaced.classes.map((one) => [one.to, one]))
  const { classes } = upgrade
  return (
    classes.length === before.size &&
    upgrade.replaces?.includes(replaced.parent) !== true &&
    classes.every((one) => decodeVersion(one).server?.undo !== 'never') &&
    classes.every(({ from, to, transform, interface: own }) => {
      const old = before.get(to)
      return (
        from === to && transform === null && old !== undefined && canonicalHash(old.interface) === canonicalHash(own)
      )
    })
  )
}

/**
 * Whether `upstart undo` can roll back an upgrade. It can if the upgrade includes a rollback or inherits the previous version's
 * rollback. Returns undefined if a required bundle is not available.
 * @param before The previous version, if the upgrade replaced it.
 * @param read Returns the rollback manifest in an upgrade's bundle, null if there is none, or undefined if the bundle is not
 * available.
 */
export function canRollBack(
  upgrade: Hashed,
  before: Hashed | undefined,
  read: (upgrade: Hashed) => string | null | undefined
): boolean | undefined {
  const own = read(upgrade)
  if (own === undefined) return undefined
  if (own !== null) return true
  if (before === undefined || !corrects(upgrade.content, before.content)) return false
  const text = read(before)
  if (text == null) return text === null ? false : undefined
  const rollback = attempt(() => completedRollback(text, before))
  // A rollback cannot itself be rolled back.
  return !(rollback instanceof Refusal) && !isSameRollback(rollback, upgrade.content)
}
