/** Packs a release from a service file into an upgrade file, with its rollback. */
import { join } from 'node:path'
import { RECORD_FILE } from '../../bundles/release-record.ts'
import { ROLLBACK_MANIFEST } from '../../bundles/rollback.ts'
import { writeUpgradeFile } from '../../bundles/upgrade-file.ts'
import { withScratchDirectory } from '../../files/temporary-directories.ts'
import { type Packed, type PackOptions, pack } from '../pack/pack.ts'
import { packWithRollback } from '../pack/pack-rollback.ts'
import { gatherPieces } from './packed-release.ts'
import type { FleetUpgrades } from './release-history.ts'
import type { Release } from './release-plan.ts'

export interface ReleasePacking extends Pick<PackOptions, 'fleet' | 'out' | 'expiresMs' | 'signers'> {
  hasRollback: boolean
}

export async function packRelease(
  { service, definition, contents, record, previous }: Release,
  { chain, rivals, status }: FleetUpgrades,
  { hasRollback, ...target }: ReleasePacking
): Promise<Packed & { rollback: boolean }> {
  const { object } = definition.classes[0]!
  const { files, archive, sha256 } = contents
  const programs = {
    ...definition.programs,
    [object]: { ...definition.programs[object]!, collected: { files, archive, sha256 } }
  }
  const options: PackOptions = {
    ...target,
    source: service.path,
    given: {
      definition: { ...definition, programs },
      directory: service.directory,
      files: new Map([[RECORD_FILE, Buffer.from(JSON.stringify(record))]])
    },
    parents: chain.map(({ envelope }) => envelope),
    rivals: rivals.map(({ envelope }) => envelope),
    retired: status.log.findLast(({ retired }) => retired)?.version,
    isRehearsed: true
  }
  if (previous === undefined || !hasRollback) return { ...(await pack(options)), rollback: false }
  return await withScratchDirectory('previous', async (scratch) => {
    const path = join(scratch, 'previous.upgrade')
    const { bytes, content } = previous.entry
    await writeUpgradeFile(path, bytes, await gatherPieces(previous.remote, archive), content.bundle.length)
    const packed = await packWithRollback({ ...options, files: [path] })
    return { ...packed, rollback: packed.contents.some((file) => file.path === ROLLBACK_MANIFEST) }
  })
}
