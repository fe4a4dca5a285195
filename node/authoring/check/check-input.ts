/**
 * Prepares the input of a check in one temporary directory. It builds the author's modules as it would for a bundle,
 * and unpacks the old object's code from its upgrade file.
 */
import { basename, dirname, join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import type { ClassDefinition, UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { ClassUpgrade, Interface } from '../../../src/upgrade/manifest.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { checkInterception } from '../pack/checks/interfaces.ts'
import {
  buildStandIn,
  findUpgrade,
  locateStandIn,
  readDefinition,
  writeModules
} from '../pack/modules/author-modules.ts'
import { buildModules, bundledPath } from '../pack/modules/build.ts'
import { buildUpgrade } from '../pack/modules/built-upgrade.ts'
import { classUpgrade } from '../pack/pack.ts'
import { readParents, unpackUpgrade } from '../pack/parent-files.ts'
import { type ClassInForce, isInternal } from '../pack/rollback/former-code.ts'

export interface ClassPlan {
  from: number
  to: number
  old: { className: string; interface: Interface; module: string }
  new: { className: string; interface: Interface; module: string }
  future: { interface: Interface; intercepts: string[]; module: string } | null
  past: { interface: Interface; intercepts: string[]; module: string } | 'subtype' | null
  transform: string | null
  needs: Needs | undefined
  /** The methods that only other objects of the same class may call. */
  internal: string[]
  /** The path of the built specification, or null if the class has none. */
  spec: string | null
  /** The path of the built stand-in for provided functions. */
  standIn?: string | undefined
}

export interface CheckPlan {
  version: number
  /** The directory that holds the code and the working files of the check. */
  directory: string
  classes: ClassPlan[]
  /** New classes, which have no earlier version to compare with. */
  added: string[]
}

/** Runs `use` with a plan, and removes the plan's directory afterwards. */
export async function withPlan<Result>(
  source: string,
  parents: readonly string[],
  use: (plan: CheckPlan) => Promise<Result>,
  retired = 0
): Promise<Result> {
  return await withScratchDirectory('check', async (directory) =>
    use(await createPlan(source, parents, directory, retired))
  )
}

async function createPlan(
  source: string,
  parents: readonly string[],
  directory: string,
  retired: number
): Promise<CheckPlan> {
  const upgrade = await findUpgrade(source)
  const definition = await readDefinition(upgrade)
  const old = new Map<string, OldObject>()
  for (const { from } of definition.classes)
    if (from !== null) old.set(from, await oldObject(from, definition.version, parents, directory))
  const next = join(directory, 'next')
  const built = await buildNew(definition, dirname(upgrade), next, old, parents, retired)
  const standIn = await buildStandIn(locateStandIn(definition, dirname(upgrade)), directory)
  const classes = built.classes.flatMap((one, at) =>
    one.from === null
      ? []
      : [{ ...classPlan(one, built.upgrades[at]!, definition.version, old.get(one.from)!, next), standIn }]
  )
  const added = definition.classes.filter((one) => one.from === null).map((one) => one.to)
  return { version: definition.version, directory, classes, added }
}

async function buildNew(
  definition: UpgradeDefinition,
  source: string,
  directory: string,
  old: ReadonlyMap<string, OldObject>,
  parents: readonly string[],
  retired: number
): Promise<{ classes: readonly ClassDefinition[]; upgrades: ClassUpgrade[] }> {
  // The check covers only the upgrade from the previous version, so `ways` is dropped.
  const steps = { ...definition, classes: definition.classes.map((one) => ({ ...one, ways: [] })) }
  const { classes, declared, modules } = await buildUpgrade(steps, source, old, parents, retired)
  const upgrades = classes.map((one) => classUpgrade(one, declared, old, []))
  const specs = classes.flatMap((one) => (one.spec === null ? [] : [one.spec]))
  for (const [path, bytes] of specs.length === 0 ? [] : await buildModules(source, specs, 'linked'))
    modules.set(path, bytes)
  await writeModules(directory, modules)
  return { classes, upgrades }
}

/** The previous version of a class, with the path of its unpacked module. */
type OldObject = ClassInForce & { module: string }

/** Unpacks the class's code from the newest of the earlier upgrade files that contain the class. */
async function oldObject(
  name: string,
  version: number,
  parents: readonly string[],
  directory: string
): Promise<OldObject> {
  const newest = (await readParents(parents)).findLast(
    ({ content }) => content.version < version && content.classes.some((one) => one.to === name)
  )
  if (newest === undefined) {
    const given = parents.map((path) => basename(path)).join(', ') || 'none were given'
    throw new Refusal('UnknownClass', `class ${name} is not in any of the earlier upgrade files (${given})`, {
      fix: 'use --parent to pass the upgrade file that contains the class. If the class is new, write "new: true"'
    })
  }
  const unpacked = join(directory, `version-${newest.content.version}`)
  await unpackUpgrade(newest.path, unpacked)
  const upgrade = newest.content.classes.find((one) => one.to === name)!
  return { upgrade, entry: newest, module: join(unpacked, upgrade.object) }
}

function classPlan(
  definition: ClassDefinition,
  upgrade: ClassUpgrade,
  version: number,
  former: OldObject,
  next: string
): ClassPlan {
  const old = { className: former.upgrade.to, interface: former.upgrade.interface, module: former.module }
  const { future, past } = upgrade
  if (future !== null) checkInterception(`${definition.future} (the future adapter)`, future, old.interface)
  if (past !== null && past !== 'subtype')
    checkInterception(`${definition.past} (the past adapter)`, past, upgrade.interface)
  return {
    from: former.entry.content.version,
    to: version,
    old,
    new: { className: upgrade.to, interface: upgrade.interface, module: join(next, upgrade.object) },
    future: future === null ? null : { ...future, module: join(next, future.module) },
    past: past === null || past === 'subtype' ? past : { ...past, module: join(next, past.module) },
    transform: upgrade.transform === null ? null : join(next, upgrade.transform),
    needs: upgrade.needs,
    internal: Object.keys(upgrade.access ?? {}).filter((method) => isInternal(upgrade, method)),
    spec: definition.spec === null ? null : join(next, bundledPath(definition.spec))
  }
}
