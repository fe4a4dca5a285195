/**
 * Stores a rollback's bundle inside the bundle of its upgrade (SPEC U12, X13). It is usually stored as a single file, which
 * every release can read. A server's rollback may instead be stored as a list of byte ranges that refer to other files in the
 * bundle. That is safe because releases that do not understand this format cannot run servers anyway.
 */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { sha256 } from '../../../src/canonical-json.ts'
import { Refusal } from '../../../src/errors.ts'
import { pathSchema } from '../../../src/names.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { findDowngrade } from '../../../src/upgrade/server.ts'
import { completedRollback, type Hashed, ROLLBACK_BUNDLE, ROLLBACK_MANIFEST } from '../../bundles/rollback.ts'
import { type FileRange, listLargeFiles, SharedFiles } from './shared-files.ts'

/** The file that lists, in order, the byte ranges that make up the rollback's bundle. */
const RANGES = 'undo/ranges.json'
/** The file that holds the parts of the rollback that are not found in any other file. */
const OWN_BYTES = 'undo/own.bin'
/** The range format is used only if it saves at least this many bytes. */
const LEAST_SAVED_BYTES = 1024 * 1024

const rangesSchema = z.array(z.tuple([pathSchema, z.int().min(0), z.int().min(0)]))
const encode = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value))

/** Returns the files that store a rollback in the bundle of its upgrade. @param others the other files in that bundle */
export async function storeRollback(
  manifest: Manifest,
  bundle: Uint8Array,
  others: ReadonlyMap<string, Uint8Array>
): Promise<Map<string, Uint8Array>> {
  const files = new Map([[ROLLBACK_MANIFEST, encode(manifest)]])
  if (manifest.classes.every((one) => findDowngrade(one) === undefined)) return files.set(ROLLBACK_BUNDLE, bundle)
  const { ranges, own } = await findRanges(bundle, others)
  if (bundle.length - own.length < LEAST_SAVED_BYTES) return files.set(ROLLBACK_BUNDLE, bundle)
  return files.set(RANGES, encode(ranges)).set(OWN_BYTES, own)
}

async function findRanges(bundle: Uint8Array, others: ReadonlyMap<string, Uint8Array>) {
  const shared = new SharedFiles()
  for (const [name, contents] of others) await shared.addFile(name, contents)
  const ranges: FileRange[] = []
  const own: Uint8Array[] = []
  // `start` is the first byte of the bundle that `ranges` does not cover yet. `ownBytes` is the total length of `own` so far.
  let [start, ownBytes] = [0, 0]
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

export interface FoundRollback {
  manifest: Manifest
  /** The bundle of the rollback. */
  code: Uint8Array
}

/**
 * Returns the rollback that was packed with an upgrade, or undefined if there is none.
 * @param unpacked the directory with the unpacked bundle of the upgrade
 * @throws Refusal Malformed if the stored rollback is damaged
 */
export async function readRollback(unpacked: string, upgrade: Hashed): Promise<FoundRollback | undefined> {
  if (!existsSync(join(unpacked, ROLLBACK_MANIFEST))) return undefined
  const manifest = completedRollback(await readFile(join(unpacked, ROLLBACK_MANIFEST), 'utf8'), upgrade)
  return { manifest, code: await reassembleBundle(unpacked, manifest) }
}

async function reassembleBundle(unpacked: string, { version, bundle }: Manifest): Promise<Uint8Array> {
  if (existsSync(join(unpacked, ROLLBACK_BUNDLE))) return await readFile(join(unpacked, ROLLBACK_BUNDLE))
  const unreadable = () =>
    new Refusal('Malformed', `version ${version - 1}: the rollback in its bundle cannot be read`, {
      fix: 'write the next version by hand'
    })
  const files = new Map<string, Buffer>()
  const read = async (name: string): Promise<Buffer> => {
    if (!files.has(name) && !existsSync(join(unpacked, name))) throw unreadable()
    if (!files.has(name)) files.set(name, await readFile(join(unpacked, name)))
    return files.get(name)!
  }
  const ranges = rangesSchema.safeParse(tryParseJson((await read(RANGES)).toString())).data
  if (ranges?.reduce((sum, [, , length]) => sum + length, 0) !== bundle.length) throw unreadable()
  const parts: Uint8Array[] = []
  for (const [name, offset, length] of ranges) parts.push((await read(name)).subarray(offset, offset + length))
  const whole = Buffer.concat(parts)
  if (sha256(whole) !== bundle.sha256) throw unreadable()
  return whole
}
