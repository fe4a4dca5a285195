/** The archives that hosts are installed from. They are built where there is a network. */
import { copyFile, mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { buildHostArchive } from '../../../node/platform/hosts/host-archive.ts'

const ROOT = join(import.meta.dirname, '../../..')

/**
 * Writes the archive and its installer into the directory `fleet`.
 * @param packageFile a package that `npm pack` wrote; without one, this clone is built
 * @param built an archive that is copied instead
 */
export async function makeFleetDirectory(
  directory: string,
  packageFile: string | undefined,
  built?: string
): Promise<void> {
  const fleet = join(directory, 'fleet')
  await mkdir(fleet, { recursive: true })
  await copyFile(join(ROOT, 'scripts/deploy/install'), join(fleet, 'install'))
  if (built !== undefined) return await copyFile(built, join(fleet, 'upstart-peer.tar.gz'))
  const architecture = process.arch === 'arm64' ? 'arm64' : 'x64'
  await buildHostArchive({ out: join(fleet, 'upstart-peer.tar.gz'), architecture, packageFile, say: () => undefined })
}
