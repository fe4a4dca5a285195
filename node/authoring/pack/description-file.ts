/** Adds the description of each application to a bundle (SPEC Y34). */

import { Refusal } from '../../../src/errors.ts'
import {
  DESCRIPTION_FILE,
  describeApplication,
  encodeDescriptions,
  findWrittenDescription,
  type WrittenDescription
} from '../../../src/upgrade/application/application-description.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { BuiltUpgrade } from './modules/built-upgrade.ts'
import { findApplication } from './programs/programs.ts'
import { type ClassInForce, readFormerText } from './rollback/former-code.ts'

/**
 * @param restored the classes whose code a derived rollback restores, together with its description
 * @param files the upgrade files of earlier versions
 */
export async function addDescriptions(
  built: BuiltUpgrade,
  upgrades: readonly ClassUpgrade[],
  restored: ReadonlyMap<string, ClassInForce>,
  files: readonly string[]
): Promise<void> {
  if (built.modules.has(DESCRIPTION_FILE))
    throw new Refusal('Malformed', `the name ${DESCRIPTION_FILE} is reserved in a bundle`, { fix: 'rename that file' })
  const modules: Record<string, WrittenDescription> = {}
  for (const [at, defined] of built.classes.entries()) {
    const upgrade = upgrades[at]!
    const { to, object, transform } = upgrade
    const program = findApplication(built.programs[defined.object])
    const written = program ? describeApplication(program) : await findFormer(restored.get(to), files)
    if (written !== undefined) modules[object] = written
    // The peer also runs the rollback to a version that has no description.
    if (transform !== null && decodeVersion(upgrade).installsCode) modules[transform] = written ?? { requires: [] }
  }
  if (Object.keys(modules).length > 0) built.modules.set(DESCRIPTION_FILE, encodeDescriptions(modules))
}

async function findFormer(
  former: ClassInForce | undefined,
  files: readonly string[]
): Promise<WrittenDescription | undefined> {
  if (former === undefined) return undefined
  const text = await readFormerText(former.entry, files, DESCRIPTION_FILE)
  return text == null ? undefined : findWrittenDescription(text, former.upgrade.object)
}
