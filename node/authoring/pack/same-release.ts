/** Modules of versions that are one release (SPEC Y23): a rollback brings one back, or a later version brings it again. */
import { HTTP_METHOD } from '../../../src/http-method.ts'
import type { ClassUpgrade, Interface } from '../../../src/upgrade/manifest.ts'
import { releaseOf } from '../../../src/upgrade/same-release.ts'

export const isService = ({ methods }: Interface): boolean => Object.hasOwn(methods, HTTP_METHOD)

/** The earlier version that a class brings back or again, as a list. */
export function releasesOf({ object }: ClassUpgrade): number[] {
  const release = releaseOf(object)
  return release === undefined ? [] : [release]
}

/**
 * What `again` does not reach: since the rollback a simulation object that intercepts has stored things for callers of the version, which
 * it alone knows. So it goes on serving them.
 *
 * @param rollback the upgrade of the class that brought it
 * @returns a note for the author; undefined if callers of the version reach the object itself
 */
export const detourOf = (
  { to }: ClassUpgrade,
  { version, again }: { version: number; again: number },
  rollback: ClassUpgrade | undefined
): string | undefined =>
  typeof rollback?.past !== 'object' || (rollback.past?.intercepts ?? []).length === 0
    ? undefined
    : `${to}: on peers that ran the rollback, calls at version ${again} are translated to the code before it and back, and lose what that cannot express, since their simulation object has a state of its own; let their callers name version ${version}, or describe the change by a form (docs/classes.md)`

/** An HTTP service, or a simulation object of one. @param like versions that are the same release as its own */
export const sharedServiceText = (module: string, like: readonly number[]): string =>
  `import * as module from '${module}'\nimport { sharedService } from 'upstart-peer/http/shared'\nexport default sharedService(module.default, [${like.join(', ')}])\n`

/** A simulation object that is written by hand. @param like as above */
export const sharedSimulationText = (module: string, like: readonly number[]): string =>
  `import * as module from '${module}'\nimport { sameRelease, withContext } from 'upstart-peer/forms/linked'\nexport default sameRelease(withContext(module.default), [${like.join(', ')}])\n`

/** A class: its callers have one state with those of the given versions. */
export const sharedClassText = (module: string, like: readonly number[]): string =>
  `import * as module from '${module}'\nimport { linkedClass } from 'upstart-peer/forms/linked'\nexport default linkedClass(module.default, ${like.join(', ')})\n`
