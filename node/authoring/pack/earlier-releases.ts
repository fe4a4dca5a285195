/** Compatibility with code that earlier releases packed (SPEC J3). */
import { posix } from 'node:path'
import { readEntry } from '../../peer/bundles/upgrade-file.ts'
import { hasRootMark, withoutRootMark } from '../../peer/process-protocol/root-mark.ts'
import { modulesOf } from './modules/author-modules.ts'
import { bundledPath } from './modules/build.ts'
import type { BuiltUpgrade } from './modules/built-upgrade.ts'
import { type ClassInForce, formerCode } from './rollback/former-code.ts'

/**
 * Makes a rollback run on a writable root file system if the version that it restores did (SPEC H9). Otherwise the rollback of
 * a service that writes outside of its state would not start. The same applies if the restored code is not available here.
 * @param before the versions that the rollback restores
 * @param files the upgrade files of earlier versions
 */
export async function keepWritableRoots(
  { classes, modules }: BuiltUpgrade,
  before: ReadonlyMap<string, ClassInForce>,
  files: readonly string[]
): Promise<void> {
  for (const one of classes) {
    const restored = before.get(one.to)
    // A derived rollback already contains the restored module, so the earlier bundle need not be unpacked again.
    const copied = restored && modules.get(posix.join(`${one.to}.former`, restored.upgrade.object))
    const module = copied ?? (restored && (await readModule(restored, files)))
    if (module !== undefined && hasRootMark(module)) continue
    for (const path of modulesOf([one]).map(bundledPath)) modules.set(path, withoutRootMark(modules.get(path)!))
  }
}

async function readModule(restored: ClassInForce, files: readonly string[]): Promise<Uint8Array | undefined> {
  for (const file of files)
    if ((await readEntry(file)).hash === restored.entry.hash)
      return (await formerCode(restored, [file])).get(restored.upgrade.object)
  return undefined
}
