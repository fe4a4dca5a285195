/**
 * Builds the plans that tell a hosted process which module serves each version of an object. The current version is
 * served by the object itself, and other versions by simulation objects (SOs).
 */
import { join } from 'node:path'
import { findWay, locateHeld } from '../../../src/upgrade/application/skipping.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { Schema } from '../../../src/upgrade/version-schema.ts'
import type { CommandPlan } from '../process-protocol/command.ts'
import type { LinkPlan, TransformPlan } from '../process-protocol/host.ts'

/** Returns the directory of an unpacked bundle, which is verified before its code runs (SPEC D10). */
export type BundlePath = (sha256: string) => Promise<string>

/** Returns the directory of a version's bundle, once the bundles that hold the rest of its files are verified too. */
export async function codePath(schema: Schema, object: string, version: number, path: BundlePath): Promise<string> {
  const { upgrade, entry } = known(schema, object, version)
  const { files } = decodeVersion(upgrade).sharedCode
  for (const { entry: earlier } of files.length === 0 ? [] : schema.versions(object))
    if (files.includes(earlier.hash)) await path(earlier.manifest.bundle.sha256)
  return await path(entry.manifest.bundle.sha256)
}

export async function currentLink(
  schema: Schema,
  object: string,
  version: number,
  path: BundlePath
): Promise<LinkPlan> {
  const { upgrade, className } = known(schema, object, version)
  const module = join(await codePath(schema, object, version, path), upgrade.object)
  return { version, className, role: 'current', module, interface: upgrade.interface, intercepts: [] }
}

/** Returns the fields of a command's plan that follow from its version. */
export async function commandVersion(
  schema: Schema,
  object: string,
  version: number,
  path: BundlePath
): Promise<Pick<CommandPlan, 'object' | 'version' | 'module' | 'needs'>> {
  const { module } = await currentLink(schema, object, version, path)
  return { object, version, module: module!, needs: known(schema, object, version).upgrade.needs }
}

/** Plans the simulation object for an older version. Its code is in the bundle of the upgrade that replaced that version. */
async function pastLink(schema: Schema, object: string, version: number, path: BundlePath): Promise<LinkPlan> {
  const { className, upgrade: own } = known(schema, object, version)
  const successor = schema.next(object, version)
  const past = successor?.upgrade.past ?? null
  if (successor === undefined || past === null)
    throw new Error(`${object} has no adapter for the older version ${version}`)
  if (past === 'subtype')
    return { version, className, role: 'past', module: null, interface: own.interface, intercepts: [] }
  const module = join(await path(successor.entry.manifest.bundle.sha256), past.module)
  return { version, className, role: 'past', module, interface: past.interface, intercepts: past.intercepts }
}

export async function futureLink(schema: Schema, object: string, version: number, path: BundlePath): Promise<LinkPlan> {
  const { className, upgrade, entry } = known(schema, object, version)
  const { future } = upgrade
  if (future === null) throw new Error(`${object} has no adapter for the newer version ${version}`)
  const module = join(await path(entry.manifest.bundle.sha256), future.module)
  return { version, className, role: 'future', module, interface: future.interface, intercepts: future.intercepts }
}

/** Plans all versions of an object in ascending order. A future simulation object may belong to a disputed branch of the log. */
export async function chainLinks(
  schema: Schema,
  futureSchema: (version: number) => Schema,
  object: string,
  versions: { past: readonly number[]; current: number; future: readonly number[] },
  path: BundlePath
): Promise<LinkPlan[]> {
  return await Promise.all([
    ...versions.past.map((version) => pastLink(schema, object, version, path)),
    currentLink(schema, object, versions.current, path),
    ...versions.future.map((version) => futureLink(futureSchema(version), object, version, path))
  ])
}

/** Plans the transform function that migrates the state from the running version to the target version (SPEC H8, R5). */
export async function transformPlan(
  schemas: { old: Schema; new: Schema },
  object: string,
  { version, to, future }: { version: number; to: number; future: readonly number[] },
  path: BundlePath
): Promise<
  Pick<
    TransformPlan,
    'module' | 'from' | 'to' | 'skipped' | 'carried' | 'futures' | 'needs' | 'isForServer' | 'release'
  >
> {
  const target = known(schemas.new, object, to)
  const way = findWay(schemas.new, object, target, { version, entry: known(schemas.old, object, version).entry.hash })
  if (way === undefined) throw new Error(`${object}: version ${to} has no migration from version ${version}`)
  const { transform } = way
  const module = transform === null ? null : join(await codePath(schemas.new, object, to, path), transform)
  // A past simulation object keeps its state only if its code is unchanged. After a fork, a different upgrade may supply the
  // code (SPEC R3).
  const isSame = (past: number) => schemas.old.next(object, past)?.entry === schemas.new.next(object, past)?.entry
  const isCarried = (past: number) => isSame(past) && mayHaveState(schemas.old.next(object, past)!.upgrade)
  const carried = [...schemas.old.past(object, version).filter(isCarried), ...future.filter((one) => one > to)]
  const skipped = schemas.new.between(object, version, to)
  const isForServer = [target, known(schemas.old, object, version)].some(
    ({ upgrade }) => decodeVersion(upgrade).server !== undefined
  )
  // A migration may start the server on data that could still be discarded, so clients and other members must not reach it
  // (SPEC X2).
  const { network: _, ...files } = target.upgrade.needs ?? {}
  const needs = isForServer ? files : target.upgrade.needs
  const futures = future.filter((one) => one <= to)
  const plan = { module, from: version, to, skipped, carried, futures, needs, ...(isForServer ? { isForServer } : {}) }
  if (decodeVersion(target.upgrade).kind !== 'release') return plan
  return { ...plan, release: locateHeld(schemas.new, object, version, to) }
}

/** Plans a copy of the state for a second process of the same version (SPEC Y38). */
export function copyPlan(
  schema: Schema,
  object: string,
  { version, future }: { version: number; future: readonly number[] }
) {
  const carried = [...schema.past(object, version), ...future]
  return { module: null, from: version, to: version, skipped: [], carried, futures: [] }
}

/** A `subtype` link stores nothing itself, but a hand-written migration may have left data in its place. */
function mayHaveState(next: ClassUpgrade): boolean {
  const isMigrated = next.transform !== null || next.ways !== undefined
  return next.past !== 'subtype' || (isMigrated && !decodeVersion(next).installsCode)
}

function known(schema: Schema, object: string, version: number) {
  const found = schema.at(object, version)
  if (found === undefined) throw new Error(`${object} has no version ${version} in the log`)
  return found
}
