/**
 * The files of an exported server (SPEC X17). A peer installs them only after the commit, so it may have stopped with the files of the
 * previous version in place. It also keeps packages outside of the server's directory. The export completes both from the bundle.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Pair } from '../../files/mirror.ts'
import { installedArchive, planInstallation, unpackDurably } from '../../library/program/installation.ts'
import type { PackedServer } from '../../runtime/server/server-runtime.ts'

/**
 * What has to be copied into the exported directory in addition to the server's own directory. The copier does the writing, because it
 * follows no symlink that the server has left in the way of root.
 *
 * @param scratch a directory for the unpacked archive, which later calls use again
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
  // The copier removes a file that its source lacks.
  return [...added, ...replaced, ...removed, ...packed.trees].map((path) => ({
    from: join(unpacked, path),
    to: join(directory, path),
    isOptional: true
  }))
}
