/** Finds code that calls a removed service. A removal cannot be withdrawn, so those calls would fail forever (SPEC L30). */
import { Refusal } from '../../../../src/errors.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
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

/**
 * A removal may have been forced although a service still had such calls. That service can keep them, so that it can be corrected.
 * @throws Refusal if a new version begins to call a removed service
 */
export function refuseNewCallsOfRemoved(
  status: Known,
  { version, classes }: Pick<Manifest, 'version' | 'classes'>
): void {
  // A version that the fleet already has may be packed again, to replace its lost code.
  if (status.log.some((one) => one.version === version)) return
  const logged = status.log.flatMap((one) => one.classes)
  const callers = classes.map(({ from, to, interface: { calls } }) => {
    const before = logged.findLast(({ name }) => name === from)?.calls ?? {}
    return { name: to, calls: Object.fromEntries(Object.entries(calls).filter(([callee]) => !(callee in before))) }
  })
  const cause = findRemovedCallee(status, callers)
  if (cause === undefined) return
  throw new Refusal('UnknownClass', `in version ${version}, ${cause}`, { fix: 'take those calls out of the code' })
}
