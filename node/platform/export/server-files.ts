/**
 * Completes the files of an exported server from its bundle. A peer installs files only after the commit, so the
 * peer may have stopped with the previous version's files still in place. A peer also keeps packages outside the server's
 * directory.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Pair } from '../../base/files/mirror.ts'
import { unpackDurably } from '../../library/program/installation.ts'
import { noChanges, planInstallation } from '../../library/program/installation-plan.ts'
import { installedArchive } from '../../library/program/installation-record.ts'
import type { PackedServer } from '../../peer/process-protocol/packed-server.ts'
import { programsOf } from '../servers/sandbox/server-files.ts'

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
  if (packed === undefined) return []
  const isInstalled = installedArchive(directory) === packed.sha256
  if (isInstalled && packed.trees.length === 0) return []
  const unpacked = await unpackDurably(bundle, packed, scratch)
  const { directories, replaced, removed, saved, savedIn, deleted } = isInstalled
    ? noChanges()
    : planInstallation({ ...packed, unpacked, programs: programsOf(recipe) }, directory)
  const added = [...directories.keys()].filter((path) => saved.includes(path) || !existsSync(join(directory, path)))
  // The copier deletes a target whose source is missing. An added directory is copied whole, so the files in it that the server
  // has deleted must be deleted again.
  const nothing = join(scratch, 'nothing')
  const inAdded = deleted.filter((path) => added.some((one) => path.startsWith(`${one}/`)))
  return [
    ...saved.map((path) => ({ from: join(directory, path), to: join(directory, savedIn, path) })),
    ...[...removed, ...added, ...replaced, ...packed.trees].map((path) => ({
      from: join(unpacked, path),
      to: join(directory, path),
      isOptional: true
    })),
    ...inAdded.map((path) => ({ from: nothing, to: join(directory, path), isOptional: true }))
  ]
}
