/**
 * Lists the permissions that a new version of a class has and the previous version did not: looser access rules and additional
 * `needs`. Without this list, the people who sign the upgrade would not notice these changes.
 */
import { type Access, describeCallers } from '../../../../src/upgrade/access-control.ts'
import type { ClassUpgrade } from '../../../../src/upgrade/manifest.ts'
import { listNeeds } from '../../../../src/upgrade/permissions.ts'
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
  const needed = listNeeds(after.needs).filter((one) => !known.has(one))
  return needed.length === 0 ? found : [...found, `its code may use ${needed.join(', ')}`]
}
