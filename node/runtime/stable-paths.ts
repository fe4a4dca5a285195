/** Moves an application to the paths that are the same in every version and on every host (SPEC Y35). */
import type { ApplicationSetting } from '../host-protocol/host.ts'
import { STABLE_ATTEMPT, STABLE_TEMPORARY } from '../host-protocol/stable-paths.ts'

/** Returns the path at which an application sees the directory of its attempt, and moves its temporary files likewise. */
export function enterStablePaths({ hasStablePaths }: ApplicationSetting, attemptDirectory: string): string {
  if (hasStablePaths !== true) return attemptDirectory
  process.env['TMPDIR'] = STABLE_TEMPORARY
  return STABLE_ATTEMPT
}
