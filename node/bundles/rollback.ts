/**
 * The rollback of an upgrade, which travels in its bundle (SPEC U12). It lies there under fixed names, since manifests of all releases
 * have the same fields.
 */
import { canonicalHash } from '../../src/canonical-json.ts'
import { attempt, Refusal } from '../../src/errors.ts'
import { withGuard } from '../../src/schedule/rollback-schedule.ts'
import { type Manifest, manifestSchema } from '../../src/upgrade/manifest.ts'
import { findServer } from '../../src/upgrade/server.ts'

export const ROLLBACK_MANIFEST = 'undo/manifest.json'
export const ROLLBACK_BUNDLE = 'undo/bundle.tar'
/** Stands for the hash of the upgrade in the manifest of its rollback. */
export const THIS_UPGRADE = '0'.repeat(64)

export interface Hashed {
  hash: string
  content: Manifest
}

/** Undefined for a text that is no JSON. */
export function jsonIn(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** The rollback of this upgrade, with what was not known when it was packed. @param text `ROLLBACK_MANIFEST` */
export function completedRollback(text: string, { hash, content }: Hashed): Manifest {
  const known = manifestSchema.safeParse(jsonIn(text))
  if (!known.success || known.data.parent !== THIS_UPGRADE || known.data.version !== content.version + 1)
    throw new Refusal('Malformed', `version ${content.version}: the rollback in its bundle cannot be read`, {
      fix: 'write the next version by hand'
    })
  const { data } = known
  const replaces = (data.replaces ?? []).map((one) => (one === THIS_UPGRADE ? hash : one))
  return guarded({ ...data, parent: hash, replaces })
}

/** Earlier releases packed rollbacks without a guard. */
const guarded = (rollback: Manifest): Manifest => ({
  ...rollback,
  classes: rollback.classes.map((one) => ({ ...one, schedule: withGuard(one.schedule) }))
})

/** Whether an upgrade is this completed rollback. If an earlier release signed it, it lacks the guard. */
export const isSameRollback = (rollback: Manifest, upgrade: Manifest): boolean =>
  canonicalHash(rollback) === canonicalHash(guarded(upgrade))

/**
 * Whether a version only corrects the code of the one that it replaced, and so inherits its rollback: its classes have the same state and
 * methods, and no author has ruled out a downgrade.
 */
export function corrects(upgrade: Manifest, replaced: Manifest): boolean {
  const before = new Map(replaced.classes.map((one) => [one.to, one]))
  const { classes } = upgrade
  return (
    classes.length === before.size &&
    classes.every((one) => findServer(one)?.undo !== 'never') &&
    classes.every(({ from, to, transform, interface: own }) => {
      const old = before.get(to)
      return (
        from === to && transform === null && old !== undefined && canonicalHash(old.interface) === canonicalHash(own)
      )
    })
  )
}

/**
 * Whether `upstart undo` can roll back an upgrade: it has a rollback, or only corrects the one before, which has one.
 * @param before the version that it replaced, if that is the one before
 * @param read the rollback's manifest in the bundle of an upgrade; null: it has none; undefined: the bundle is not here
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
  // A rollback has none of its own.
  return !(rollback instanceof Refusal) && !isSameRollback(rollback, upgrade.content)
}
