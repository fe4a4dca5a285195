/**
 * Generates the wrappers for versions that count as the same release of the user's code. This happens when a
 * rollback restores a version, or when a later version reintroduces it with `again`.
 */
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import type { ClassUpgrade, Interface } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'

export const isService = ({ methods }: Interface): boolean => Object.hasOwn(methods, HTTP_METHOD)

/**
 * Returns the earlier version that a class restores or reintroduces, as a one-element list. The list is empty if there is no
 * such version.
 */
export function releasesOf(upgrade: ClassUpgrade): number[] {
  const release = decodeVersion(upgrade).repeats
  return release === undefined ? [] : [release]
}

/**
 * Warns about a case in which `again` cannot connect old callers directly to the new object. If the rollback's past simulation
 * object intercepts calls, it holds the only copy of some state for those callers, so it must keep serving them.
 * @param rollback the class upgrade that introduced that simulation object
 * @returns a note for the author, or undefined if the callers reach the object directly
 */
export const warnAboutDetour = (
  { to }: ClassUpgrade,
  { version, again }: { version: number; again: number | undefined },
  rollback: ClassUpgrade | undefined
): string | undefined =>
  typeof rollback?.past !== 'object' || (rollback.past?.intercepts ?? []).length === 0
    ? undefined
    : `${to}: on peers that ran the rollback, the adapter for version ${again} has its own state. Calls at version ${again} are therefore still translated to the older version and back, and lose any data that the older version cannot represent. Move those callers to version ${version}, or describe the change with a form (docs/tasks/migrations.md)`

/** Wraps an HTTP service or its simulation object. @param like the versions that count as the same release */
export const sharedServiceText = (module: string, like: readonly number[]): string =>
  `import * as module from '${module}'\nimport { sharedService } from 'upstart-peer/http/shared'\nexport default sharedService(module.default, [${like.join(', ')}])\n`

/** Wraps a hand-written simulation object. @param like the versions that count as the same release */
export const sharedSimulationText = (module: string, like: readonly number[]): string =>
  `import * as module from '${module}'\nimport { sameRelease, withContext } from 'upstart-peer/forms/linked'\nexport default sameRelease(withContext(module.default), [${like.join(', ')}])\n`
