/** Prepares the rollback that is packed with an upgrade, so that a rehearsal can run it although nobody has injected it. */
import { symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { canonicalHash } from '../../../src/canonical-json.ts'
import type { Entry } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { Schema } from '../../../src/upgrade/version-schema.ts'
import { unpackBundle } from '../../peer/bundles/archive.ts'
import { readRollback } from '../../peer/bundles/rollback-code.ts'
import type { BundlePath } from '../../peer/processes/chain-plan.ts'

export interface UnpackedRollback {
  /** The schema with the rollback as its newest version. */
  schema: Schema
  version: number
  /** The SHA-256 of the rollback's bundle. */
  bundle: string
}

/**
 * Whether the data of a version has a format that only replaced versions had. The rollback of their replacement gives back the format
 * from before them, so its result cannot be compared with that data.
 */
export function hasReplacedFormat(schema: Schema, object: string, version: number): boolean {
  const reached = schema.versions(object).filter((one) => one.version <= version)
  const standing = reached.findLastIndex(({ entry }) => !schema.replaced.has(entry.hash))
  return reached.slice(standing + 1).some(({ upgrade }) => decodeVersion(upgrade).migration === 'hand-written')
}

/**
 * Unpacks the rollback into a new directory. Returns undefined if the upgrade has no rollback. The signatures of the upgrade
 * cover this code, because it is part of the upgrade's bundle.
 * @param schema a schema whose newest version is the upgrade
 * @throws Refusal if the rollback is damaged, or does not fit the schema
 */
export async function unpackRollback(
  { hash, manifest: content }: Entry,
  pathOf: BundlePath,
  schema: Schema,
  into: string
): Promise<UnpackedRollback | undefined> {
  const found = await readRollback(await pathOf(content.bundle.sha256), { hash, content })
  if (found === undefined) return undefined
  const { manifest, code } = found
  const { version, parent, bundle } = manifest
  const longer = schema.after({ version, parent, manifest, hash: canonicalHash(manifest), bytes: new Uint8Array() })
  await unpackBundle(code, into, bundle)
  // The rollback looks for the bundles that it refers to in the directories above its modules.
  const referred = manifest.classes.flatMap((one) => decodeVersion(one).sharedCode.files)
  const earlier = [...schema.lineages.values()].flat().filter(({ entry }) => referred.includes(entry.hash))
  for (const sha256 of new Set(earlier.map(({ entry }) => entry.manifest.bundle.sha256)))
    await symlink(await pathOf(sha256), join(into, sha256))
  return { schema: longer, version, bundle: bundle.sha256 }
}
