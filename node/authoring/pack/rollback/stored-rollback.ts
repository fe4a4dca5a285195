/**
 * Stores a rollback's bundle inside the bundle of its upgrade (SPEC U12). It is usually stored as a single file, which
 * every release can read. The rollback of a server or an application may instead be stored as a list of byte ranges that refer to
 * other files in the bundle. That is safe because releases that do not understand this format cannot run either kind anyway.
 */
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { ROLLBACK_BUNDLE, ROLLBACK_MANIFEST } from '../../../peer/bundles/rollback.ts'
import { RANGES } from '../../../peer/bundles/rollback-code.ts'
import { findArchiveRanges } from '../application/archive-ranges.ts'
import type { BuiltUpgrade } from '../modules/built-upgrade.ts'
import { type FileRange, listLargeFiles, SharedFiles } from '../shared-files.ts'

/** The file that holds the parts of the rollback that are not found in any other file. */
const OWN_BYTES = 'undo/own.bin'
/** The range format is used only if it saves at least this many bytes. */
const LEAST_SAVED_BYTES = 1024 * 1024

const encode = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value))

/** Returns the files that store a rollback in the bundle of its upgrade. */
export async function storeRollback(
  manifest: Manifest,
  bundle: Uint8Array,
  { classes, modules: others }: Pick<BuiltUpgrade, 'classes' | 'modules'>
): Promise<Map<string, Uint8Array>> {
  const undoesRelease = classes.some(({ application }) => application !== undefined)
  const files = new Map([[ROLLBACK_MANIFEST, encode(manifest)]])
  if (!undoesRelease && manifest.classes.every((one) => decodeVersion(one).downgradeTo === undefined))
    return files.set(ROLLBACK_BUNDLE, bundle)
  const { ranges, own } = await (undoesRelease
    ? findArchiveRanges(bundle, others, OWN_BYTES)
    : findRanges(bundle, others))
  if (bundle.length - own.length < LEAST_SAVED_BYTES) return files.set(ROLLBACK_BUNDLE, bundle)
  return files.set(RANGES, encode(ranges)).set(OWN_BYTES, own)
}

async function findRanges(bundle: Uint8Array, others: ReadonlyMap<string, Uint8Array>) {
  const shared = new SharedFiles()
  for (const [name, contents] of others) await shared.addFile(name, contents)
  const ranges: FileRange[] = []
  const own: Uint8Array[] = []
  // `start` is the first byte of the bundle that `ranges` does not cover yet. `ownBytes` is the total length of `own` so far.
  let start = 0
  let ownBytes = 0
  const keepUntil = (end: number): void => {
    own.push(bundle.subarray(start, end))
    ranges.push([OWN_BYTES, ownBytes, end - start])
    ownBytes += end - start
  }
  for (const { offset, length } of await listLargeFiles(bundle)) {
    const contents = bundle.subarray(offset, offset + length)
    const found = shared.find(contents)
    if (found === undefined) {
      shared.add(OWN_BYTES, ownBytes + offset - start, contents)
      continue
    }
    keepUntil(offset)
    ranges.push(found)
    start = offset + length
  }
  keepUntil(bundle.length)
  return { ranges, own: Buffer.concat(own) }
}
