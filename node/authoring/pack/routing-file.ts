/** Records in a bundle which of its classes any member of a group can serve (SPEC N29). */
import { Refusal } from '../../../src/errors.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { ROUTING_FILE, type RoutingFile, readSharing } from '../../peer/calls/sharing.ts'
import type { BuiltUpgrade } from './modules/built-upgrade.ts'
import { type ClassInForce, readFormerText } from './rollback/former-code.ts'

/**
 * @param restored the classes whose code a derived rollback restores
 * @param files the upgrade files of earlier versions
 */
export async function addRoutingFile(
  built: BuiltUpgrade,
  upgrades: readonly ClassUpgrade[],
  restored: ReadonlyMap<string, ClassInForce>,
  files: readonly string[]
): Promise<void> {
  if (built.modules.has(ROUTING_FILE))
    throw new Refusal('Malformed', `the name ${ROUTING_FILE} is reserved in a bundle`, { fix: 'rename that file' })
  const classes: RoutingFile['classes'] = {}
  for (const [at, { to, object }] of built.classes.entries()) {
    if (decodeVersion(upgrades[at]!).server !== undefined) continue
    const former = restored.get(to)
    const before = former && readSharing(former.upgrade, await readFormerText(former.entry, files, ROUTING_FILE))
    const { interchangeable } = built.declared.get(object)!.statics
    // This is only a warning, because classes written for earlier releases may use the name for their own purposes.
    if (interchangeable === 'invalid')
      built.warnings.push(`${object}: "static interchangeable" is ignored, because it is neither true nor false`)
    classes[to] = { interchangeable: interchangeable === true || before === 'replicated' }
  }
  if (Object.keys(classes).length > 0) built.modules.set(ROUTING_FILE, Buffer.from(JSON.stringify({ classes })))
}
