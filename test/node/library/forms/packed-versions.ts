/** Packs a series of versions, each on top of the previous ones. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import { openUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import type { Envelope } from '../../../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { FAR, testFleet } from '../../../src/upgrade/fleet.ts'

const { trust } = testFleet()

export interface PackedVersion {
  file: string
  warnings: string[]
}

/** @param before the upgrade files of the earlier versions */
export async function packVersions(
  directory: string,
  sources: readonly string[],
  before: readonly string[] = [],
  fleet = trust.fleet
): Promise<PackedVersion[]> {
  const files: string[] = [...before]
  const parents: Envelope<Manifest>[] = []
  for (const file of before) parents.push(await envelopeOf(file))
  const packed: PackedVersion[] = []
  for (const source of sources) {
    const out = join(directory, `v${files.length + 1}.upgrade`)
    const init = { source, fleet, parents: [...parents], files: [...files], expiresMs: FAR, out }
    const { warnings } = await packWithRollback(init)
    packed.push({ file: out, warnings })
    files.push(out)
    parents.push(await envelopeOf(out))
  }
  return packed
}

export async function envelopeOf(path: string): Promise<Envelope<Manifest>> {
  const file = await openUpgradeFile(path)
  await file.close()
  return file.envelope
}

/** Completes the rollback of a version and returns its upgrade file. */
export async function rollbackOf(path: string): Promise<string> {
  const file = await openUpgradeFile(path)
  const out = `${path}.undo`
  const init = { upgrade: file.envelope, bundle: file.bundle(), out, expiresMs: FAR, signers: async () => [] }
  assert(await writeRollback(init), 'it was packed with its rollback')
  await file.close()
  return out
}
