/**
 * Lists the permissions that a new version of a class has and the previous version did not: looser access rules and additional
 * `needs`. Without this list, the people who sign the upgrade would not notice these changes. It also lists what a new restriction
 * leaves open.
 */
import { isDeepStrictEqual } from 'node:util'
import { type Access, describeCallers } from '../../../../src/upgrade/access-control.ts'
import type { ClassUpgrade, Manifest } from '../../../../src/upgrade/manifest.ts'
import { listNeeds, missingFunctions } from '../../../../src/upgrade/permissions.ts'
import { withoutFormMethods } from '../../../../src/versions/form-methods.ts'

type Permitted = Pick<ClassUpgrade, 'access' | 'interface' | 'needs'>

/** Returns the callers that `next` allows and `old` does not. */
function furtherCallers(old: Access[string], next: Access[string]): Access[string] {
  const added = (before: readonly string[] = [], now: readonly string[] = []) =>
    now.filter((one) => !before.includes(one))
  return {
    classes: added(old.classes, next.classes),
    peers: added(old.peers, next.peers),
    ...(next.operators === true && old.operators !== true ? { operators: true } : {})
  }
}

/** Returns one sentence for each new permission. */
export function newPermissions(before: Permitted, after: Permitted): string[] {
  const { access: old = {} } = before
  const { access = {} } = after
  const found = Object.keys(withoutFormMethods(after.interface.methods)).flatMap((method) => {
    const [was, is] = [old, access].map((one) => (Object.hasOwn(one, method) ? one[method] : undefined))
    const isNew = before.interface.methods[method] === undefined
    if (was === undefined) {
      // A new unrestricted method is only worth reporting if the class restricts other methods.
      const isSurprise = isNew && is === undefined && Object.keys(old).length > 0
      return isSurprise ? [`any caller may call the new method ${method}`] : []
    }
    if (is === undefined)
      return [`any caller may call ${method}, which was restricted to ${describeCallers(old, method)}`]
    const further = describeCallers({ [method]: furtherCallers(was, is) }, method)
    return further === '' ? [] : [`${further} may now also call ${method}`]
  })
  const known = new Set(listNeeds(before.needs))
  const functions = missingFunctions(after.needs, before.needs?.provided).map((name) => `the function ${name}`)
  const needed = [...listNeeds(after.needs).filter((one) => !known.has(one)), ...functions]
  return needed.length === 0 ? found : [...found, `its code may use ${needed.join(', ')}`]
}

/** Lists the earlier versions of a class that are still served after an upgrade, newest first. */
function listServed(upgrade: ClassUpgrade, parents: readonly Manifest[]): { version: number; older: ClassUpgrade }[] {
  const served: { version: number; older: ClassUpgrade }[] = []
  for (const { version, classes } of parents.toReversed()) {
    const { from, past } = served.at(-1)?.older ?? upgrade
    const older = past === null ? undefined : classes.find(({ to }) => to === from)
    if (older !== undefined) served.push({ version, older })
  }
  return served
}

/**
 * An access list binds only the method of the same name in older versions (SPEC A8). If a version changes its lists, this names the
 * older methods that it has dropped or renamed, since their adapters may reach the same data.
 */
export function warnAboutOpenMethods(upgrade: ClassUpgrade, parents: readonly Manifest[]): string[] {
  const served = listServed(upgrade, parents)
  if (upgrade.access === undefined || isDeepStrictEqual(upgrade.access, served[0]?.older.access)) return []
  const decided = new Set(Object.keys(upgrade.interface.methods))
  return served.flatMap(({ version, older }) => {
    const dropped = Object.keys(withoutFormMethods(older.interface.methods)).filter((method) => !decided.has(method))
    for (const method of dropped) decided.add(method)
    const open = dropped.filter((method) => older.access?.[method] === undefined)
    if (open.length === 0) return []
    return `${upgrade.to}: "access" does not bind ${open.join(', ')} of version ${version}, because this version has no method of that name. Any caller may use that version until "upstart retire ${version}"`
  })
}
