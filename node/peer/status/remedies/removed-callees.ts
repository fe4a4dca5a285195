/** Finds code that calls a removed service. A removal cannot be withdrawn, so those calls would fail forever (SPEC L30). */
import { firstTakenBack } from '../applications/served-releases.ts'
import type { LoggedUpgrade, Status } from '../report/status.ts'
import { findRemovedName } from '../rollout/upgrade-end.ts'

type Known = Pick<Status, 'log'>
type Caller = Pick<LoggedUpgrade['classes'][number], 'name' | 'calls'>

/** Returns a clause such as "Till calls Cart, which has been removed". */
export function findRemovedCallee(status: Known, callers: readonly Caller[]): string | undefined {
  for (const { name, calls } of callers) {
    const callee = findRemovedName(status, Object.keys(calls))
    if (callee !== undefined) return `${name} calls ${callee}, which has been removed`
  }
  return undefined
}

/** Lists the classes whose code the rollback of a version restores. That is the code from before the versions that it has replaced. */
export function listRestoredClasses({ log }: Known, upgrade: LoggedUpgrade): LoggedUpgrade['classes'] {
  const replaced = log.filter(({ hash }) => upgrade.replaces.includes(hash)).map(({ version }) => version)
  const first = Math.min(firstTakenBack(upgrade), ...replaced)
  const earlier = log.flatMap(({ version, classes }) => (version < first ? classes : []))
  const kept = upgrade.classes.filter(({ removed }) => !removed)
  return kept.flatMap(({ object }) => earlier.findLast((one) => one.object === object) ?? [])
}
