/** Reads the kind of a version from the released fields of a status. The dashboard uses it too, so it imports no schemas. */
import type { LoggedUpgrade } from '../report/status.ts'

/** Returns the kind of a version for which the peer has found `isFromServiceFile`. The advice for a hand-written program is different. */
export function readKind(log: readonly LoggedUpgrade[], upgrade: LoggedUpgrade): 'release' | 'rollback' | undefined {
  const { fromServiceFile, application, replaces, classes } = upgrade
  if (classes.length !== 1) return undefined
  if (fromServiceFile === true) return 'release'
  // Release 0.5.0 omits `application`, so its rollbacks are known only by what they replace.
  const undoesRelease = (): boolean => log.some((one) => one.fromServiceFile === true && replaces.includes(one.hash))
  return application === 'rollback' || undoesRelease() ? 'rollback' : undefined
}

/** Whether a version is known to be a release from a service file. */
export const isRelease = (log: readonly LoggedUpgrade[], version: number): boolean =>
  log.some((one) => one.version === version && readKind(log, one) === 'release')

/** Reads the result of `isApplication` from a status. Release 0.5.0 reports only `fromServiceFile`. */
export const belongsToApplication = (log: readonly LoggedUpgrade[], version: number): boolean =>
  isRelease(log, version) || log.some((one) => one.version === version && one.application !== undefined)
