/** Files that are replaced whole or not at all. */
import { open, realpath, rename, rm, stat, writeFile } from 'node:fs/promises'
import { unwritable } from '../os/system-errors.ts'

/**
 * An existing file keeps its rights and owner, and a link its target. Devices and pipes, like `/dev/stdout`, are written to.
 *
 * @param mode of a new file, whatever the umask. @default what the umask leaves of 644
 */
export async function writeWhole(path: string, bytes: Uint8Array, mode?: number): Promise<void> {
  // A path that leads nowhere is reported by `open`.
  const known = await stat(path).catch(() => undefined)
  if (known !== undefined && !known.isFile()) return await writeFile(path, bytes).catch(unwritable(path))
  const target = known === undefined ? path : await realpath(path)
  const partial = `${target}.partial`
  await rm(partial, { force: true }).catch(unwritable(path))
  // Not `w`, which would follow a link that another user has put there.
  const handle = await open(partial, 'wx', 0o644).catch(unwritable(path))
  try {
    await handle.writeFile(bytes)
    if (known !== undefined && process.getuid?.() === 0) await handle.chown(known.uid, known.gid)
    const wanted = known === undefined ? mode : known.mode & 0o777
    if (wanted !== undefined) await handle.chmod(wanted)
    await handle.sync()
  } catch (error) {
    await rm(partial, { force: true })
    throw error
  } finally {
    await handle.close()
  }
  await rename(partial, target).catch(unwritable(path))
}
