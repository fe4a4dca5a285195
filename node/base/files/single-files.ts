/** Copies single files, without the attributes that `mirror.ts` preserves. The target must not exist. */
import { constants, copyFileSync, fchmodSync, fstatSync, linkSync, lstatSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { isSystemError } from '../../../src/error-codes.ts'
import { copyContents } from './file-contents.ts'
import { syncOne } from './file-sync.ts'
import { HeldFile, NEW_FILE, openReadable, withPlace } from './held-directory.ts'

/** Writes a durable copy with the permissions of the source. */
export async function copyOpenFile(source: number, to: string | Buffer): Promise<void> {
  using target = new HeldFile(to, NEW_FILE)
  for (const step of copyContents(source, target.descriptor, { isBesideObject: true }, true))
    await (step ?? setImmediate())
  fchmodSync(target.descriptor, fstatSync(source).mode & 0o777)
  await syncOne(to)
}

/** Writes a temporary copy that belongs to this process's user. @param from a byte path */
export async function copyFile(from: string, to: string): Promise<void> {
  using source = withPlace(from, openReadable)
  using target = new HeldFile(to, NEW_FILE)
  for (const step of copyContents(source.descriptor, target.descriptor, {}, false)) await (step ?? setImmediate())
}

/** Like `copyFile`, but it blocks and never syncs, so it is only for a pause in which no process can change or replace the source. */
export const copyDuringPause = (from: string, to: string): void => copyFileSync(from, to, constants.COPYFILE_FICLONE)

/** Like `copyFile`, but makes a hard link if this user owns the file and can read it. The result must therefore only be read. */
export async function linkOrCopy(from: string, to: string): Promise<void> {
  const { uid, mode } = withPlace(from, (place) => lstatSync(place))
  try {
    if (uid === process.geteuid?.() && (mode & 0o400) !== 0) return withPlace(from, (place) => linkSync(place, to))
  } catch (error) {
    // The file system has no hard links, or the target is on another one. The copy reports any other cause.
    if (!isSystemError(error)) throw error
  }
  await copyFile(from, to)
}
