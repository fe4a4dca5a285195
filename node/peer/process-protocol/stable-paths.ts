/**
 * The paths at which an application sees its files in the sandbox (SPEC Y35). The real paths change with each version and each host,
 * and applications store absolute paths. For that reason these paths must never change.
 */
import type { ApplicationSetting } from './host.ts'

/**
 * The directory of the attempt. The application's own directory cannot be mounted instead, because the process starts before the
 * migration has put that directory into place.
 */
export const STABLE_ATTEMPT = '/application'

/** The working directory of the application. */
export const STABLE_DIRECTORY = `${STABLE_ATTEMPT}/files/object`

/** The private working directory of the process. Its real path may contain a hidden directory, from which Express sends no files. */
export const STABLE_TEMPORARY = '/application-tmp'

/** Each volume is mounted below this directory, under its path in the application's directory. */
export const STABLE_VOLUMES = '/application-volumes'

/** Returns the path at which an application sees the directory of its attempt, and moves its temporary files likewise. */
export function enterStablePaths({ hasStablePaths }: ApplicationSetting, attemptDirectory: string): string {
  if (hasStablePaths !== true) return attemptDirectory
  process.env['TMPDIR'] = STABLE_TEMPORARY
  return STABLE_ATTEMPT
}
