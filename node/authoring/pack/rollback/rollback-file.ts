/** Extracts the rollback from the bundle of an upgrade and writes it as a separate upgrade file, for `upstart undo` (SPEC U12, C37). */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { canonicalHash } from '../../../../src/canonical-json.ts'
import { attempt, Refusal } from '../../../../src/errors.ts'
import type { Signer } from '../../../../src/trust/keys.ts'
import { addSignature, type Envelope, signEntry } from '../../../../src/trust/signed-metadata.ts'
import type { Head } from '../../../../src/upgrade/log.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { withScratchDirectory, withUnfinishedFile } from '../../../base/files/temporary-directories.ts'
import { unpackBundle } from '../../../peer/bundles/archive.ts'
import { corrects, isSameRollback } from '../../../peer/bundles/rollback.ts'
import { type FoundRollback, readRollback } from '../../../peer/bundles/rollback-code.ts'
import {
  hasBundle,
  openUpgradeFile,
  readEntry,
  type UpgradeFile,
  writeUpgradeFile
} from '../../../peer/bundles/upgrade-file.ts'

/** An upgrade and its bundle. */
export interface PackedUpgrade {
  upgrade: Envelope<Manifest>
  bundle: AsyncIterable<Uint8Array>
}

export interface RollbackInit extends PackedUpgrade {
  /**
   * The previous version, if this upgrade replaced it. The previous version's rollback is used if this upgrade only corrected
   * the code and has no rollback of its own.
   */
  replaced?: PackedUpgrade | undefined
  /** The newest entry, if the rollback is to follow it as an ordinary version of these classes. @default it replaces the upgrade */
  after?: (Head & { classes: readonly string[] }) | undefined
  /** The upgrade file to write. */
  out: string
  expiresMs: number
  /** Returns the signing keys. It is called only if there is a rollback. */
  signers(rollback: Manifest): Promise<readonly Signer[]>
  /** Validates the signed entry. If it throws, no file is written. */
  check?: (entry: Uint8Array) => void
}

/** Unpacks an upgrade and returns its rollback, or undefined if there is none. */
function packedRollback({ upgrade, bundle }: PackedUpgrade): Promise<FoundRollback | undefined> {
  return withScratchDirectory('undo', async (work) => {
    await unpackBundle(bundle, join(work, 'bundle'), upgrade.content.bundle)
    return await readRollback(join(work, 'bundle'), upgrade)
  })
}

/**
 * Adapts a replaced version's rollback so that it undoes the replacement, which has the same state format and methods. Peers
 * may be running either of the two versions.
 */
function inherited(
  { manifest, code }: FoundRollback,
  replaced: Envelope<Manifest>,
  upgrade: Envelope<Manifest>
): FoundRollback {
  const { version } = upgrade.content
  const replaces = (manifest.replaces ?? []).map((hash) => (hash === replaced.hash ? upgrade.hash : hash))
  const classes = manifest.classes.map((one) => {
    const ways = [...(one.ways ?? []), { entry: replaced.hash, transform: one.transform }]
    // After a fork, peers on another branch may have the same state format, too.
    const alike = (upgrade.content.classes.find(({ to }) => to === one.from)?.ways ?? [])
      .filter(({ entry, transform }) => transform === null && ways.every((way) => way.entry !== entry))
      .map(({ entry }) => ({ entry, transform: one.transform }))
    return { ...one, ways: [...ways, ...alike] }
  })
  return { manifest: { ...manifest, version: version + 1, parent: upgrade.hash, replaces, classes }, code }
}

/** Turns a rollback into an ordinary version, which every peer reaches from the undone version. */
function appended({ replaces: _, ...rollback }: Manifest, after: NonNullable<RollbackInit['after']>): Manifest {
  const classes = rollback.classes
    .filter(({ from }) => after.classes.includes(from!))
    .map(({ ways: __, ...one }) => one)
  return { ...rollback, version: after.version + 1, parent: after.hash, classes }
}

/** Returns whether an upgrade is the rollback that was packed with the previous version. */
export async function isRollback({ content }: Envelope<Manifest>, before: PackedUpgrade): Promise<boolean> {
  const found = await packedRollback(before)
  if (found === undefined) return false
  // An appended rollback has another number and parent, but the same bundle.
  return content.replaces === undefined
    ? content.bundle.sha256 === found.manifest.bundle.sha256
    : isSameRollback(found.manifest, content)
}

/** Returns the upgrade's own rollback, or else the rollback that is inherited from the replaced version. */
async function findRollback(packed: PackedUpgrade, replaced?: PackedUpgrade): Promise<FoundRollback | undefined> {
  const { upgrade } = packed
  const own = await packedRollback(packed)
  if (own !== undefined || replaced === undefined || !corrects(upgrade.content, replaced.upgrade.content)) return own
  const earlier = await packedRollback(replaced)
  if (earlier === undefined || isSameRollback(earlier.manifest, upgrade.content)) return undefined
  return inherited(earlier, replaced.upgrade, upgrade)
}

/** Returns the unsigned rollback of an upgrade, or undefined if the upgrade has none. */
export async function readPackedRollback(
  init: Pick<RollbackInit, 'upgrade' | 'bundle' | 'replaced' | 'after'>
): Promise<FoundRollback | undefined> {
  const found = await findRollback(init, init.replaced)
  if (found === undefined) return undefined
  const manifest = init.after === undefined ? found.manifest : appended(found.manifest, init.after)
  return manifest.classes.length === 0 ? undefined : { ...found, manifest }
}

/** Writes the rollback of an upgrade as an upgrade file. Returns its manifest, or undefined if the upgrade has no rollback. */
export async function writeRollback(init: RollbackInit): Promise<Manifest | undefined> {
  const found = await readPackedRollback(init)
  return found && (await signRollback(found, init))
}

/** Signs a rollback, and writes it as an upgrade file. */
export async function signRollback(
  { manifest, code }: FoundRollback,
  { out, expiresMs, signers, check }: Pick<RollbackInit, 'out' | 'expiresMs' | 'signers' | 'check'>
): Promise<Manifest> {
  const keys = await signers(manifest)
  const begun = await signedBefore(out, manifest, check)
  const entry = begun === undefined ? signEntry(manifest, expiresMs, keys) : keys.reduce(addSignature, begun)
  check?.(entry)
  await withUnfinishedFile(`${out}.partial`, () => writeUpgradeFile(out, entry, [code], code.length))
  await using file = await openUpgradeFile(out)
  await file.verify()
  return manifest
}

/**
 * Returns the entry from the existing file, provided that it describes the same rollback and is still valid. Reusing the entry
 * keeps any signatures that other people have already added.
 */
async function signedBefore(
  path: string,
  manifest: Manifest,
  check: RollbackInit['check']
): Promise<Uint8Array | undefined> {
  if (!existsSync(path)) return undefined
  const { bytes, content, expires } = await readEntry(path)
  const isSame = expires > Date.now() && canonicalHash(content) === canonicalHash(manifest)
  return isSame && !(attempt(() => check?.(bytes)) instanceof Refusal) ? bytes : undefined
}

/** Returns whether `upstart undo` can roll back an upgrade file. @param parent the upgrade file of the previous version */
export async function hasRollback(path: string, parent: string | undefined): Promise<boolean> {
  await using own = await openUpgradeFile(path)
  const { replaces = [], parent: hash } = own.envelope.content
  // The bundle of any other parent may be gone.
  const mayInherit = parent !== undefined && hasBundle(parent) && replaces.includes(hash)
  await using before = mayInherit ? await openUpgradeFile(parent) : undefined
  const packed = ({ envelope, bundle }: UpgradeFile): PackedUpgrade => ({ upgrade: envelope, bundle: bundle() })
  return (await findRollback(packed(own), before && packed(before))) !== undefined
}
