/**
 * Completes the files of an exported server from its bundle (SPEC X17). A peer installs files only after the commit, so the
 * peer may have stopped with the previous version's files still in place. A peer also keeps packages outside the server's
 * directory.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Pair } from '../../files/mirror.ts'
import { installedArchive, planInstallation, unpackDurably } from '../../library/program/installation.ts'
import type { PackedServer } from '../../runtime/server/server-runtime.ts'

/**
 * Returns what must be copied into the export in addition to the server's own directory. The files are written by the copier,
 * because the copier does not follow symlinks that the server may have planted to redirect root.
 * @param scratch a directory for the unpacked archive, which later calls reuse
 */
export async function missingFiles(
  { recipe, bundle }: PackedServer,
  directory: string,
  scratch: string
): Promise<Pair[]> {
  const { packed } = recipe
  if (packed === undefined || (installedArchive(directory) === packed.sha256 && packed.trees.length === 0)) return []
  const unpacked = await unpackDurably(bundle, packed, scratch)
  const { directories, replaced, removed } = planInstallation(unpacked, packed, directory)
  const added = directories.filter((path) => !existsSync(join(directory, path)))
  // Removed files are listed too, because the copier deletes a target whose source is missing.
  return [...added, ...replaced, ...removed, ...packed.trees].map((path) => ({
    from: join(unpacked, path),
    to: join(directory, path),
    isOptional: true
  }))
}
