/** Reads the kind of a version from the released fields of a status. The dashboard uses it too, so it imports no schemas. */
import type { LoggedUpgrade } from '../report/status.ts'

/** Returns the kind of a version for which the peer has found `isFromServiceFile`. The advice for a hand-written program is different. */
export function readKind({ fromServiceFile, application, classes }: LoggedUpgrade): 'release' | 'rollback' | undefined {
  if (classes.length !== 1) return undefined
  if (fromServiceFile === true) return 'release'
  return application === 'rollback' ? 'rollback' : undefined
}

/** Whether a version is known to be a release from a service file. */
export const isRelease = (log: readonly LoggedUpgrade[], version: number): boolean =>
  log.some((one) => one.version === version && readKind(one) === 'release')

/** Reads the result of `isApplication` from a status. */
export const belongsToApplication = (log: readonly LoggedUpgrade[], version: number): boolean =>
  log.some((one) => one.version === version && one.application !== undefined)
