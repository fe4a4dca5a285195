/** Packs a release from a service file into an upgrade file, with its rollback. */
import { RECORD_FILE } from '../../bundles/release-record.ts'
import { ROLLBACK_MANIFEST } from '../../bundles/rollback.ts'
import { type LoadedEntry, splitBundle } from '../pack/former-code.ts'
import { type Packed, type PackOptions, pack } from '../pack/pack.ts'
import { packWithRollback } from '../pack/pack-rollback.ts'
import { gatherPieces } from './packed-release.ts'
import { listSameApi } from './release-adapters.ts'
import type { FleetUpgrades } from './release-history.ts'
import type { Release } from './release-plan.ts'

export interface ReleasePacking extends Pick<PackOptions, 'fleet' | 'out' | 'expiresMs' | 'signers'> {
  hasRollback: boolean
}

export async function packRelease(
  { service, definition, contents, record, texts, restored, faulty }: Release,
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
      texts,
      files: new Map([[RECORD_FILE, Buffer.from(JSON.stringify(record))]])
    },
    parents: chain.map(({ envelope }) => envelope),
    rivals: rivals.map(({ envelope }) => envelope),
    retired: status.log.findLast(({ retired }) => retired)?.version,
    isRehearsed: true
  }
  if (restored === undefined || !hasRollback) return { ...(await pack(options)), rollback: false }
  const bundled = await splitBundle(Buffer.concat(await gatherPieces(restored.remote, archive)))
  const entry: LoadedEntry = { ...restored.entry, bundled }
  const parents = options.parents.map((one) => (one === restored.entry ? entry : one))
  const corrected = { good: { ...restored, entry }, skipped: faulty, sameApi: listSameApi(restored, faulty) }
  const packed = await packWithRollback({ ...options, parents, ...(faulty.length > 0 && { corrected }) })
  return { ...packed, rollback: packed.contents.some(({ path }) => path === ROLLBACK_MANIFEST) }
}
