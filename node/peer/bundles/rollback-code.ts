/** Reads the code of a rollback from the unpacked bundle of its upgrade (SPEC U12). */
import { createReadStream, existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { sha256 } from '../../../src/canonical-json.ts'
import { Refusal } from '../../../src/errors.ts'
import { pathSchema } from '../../../src/names.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { completedRollback, type Hashed, ROLLBACK_BUNDLE, ROLLBACK_MANIFEST } from './rollback.ts'

/** The file that lists, in order, the byte ranges that make up the rollback's bundle. */
export const RANGES = 'undo/ranges.json'

const rangesSchema = z.array(z.tuple([pathSchema, z.int().min(0), z.int().min(0)]))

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

/** Yields the bundle of an upgrade's rollback in parts, without verifying it. @param unpacked a bundle that has a rollback */
export async function* streamRollback(unpacked: string): AsyncGenerator<Uint8Array> {
  if (existsSync(join(unpacked, ROLLBACK_BUNDLE))) return yield* createReadStream(join(unpacked, ROLLBACK_BUNDLE))
  const ranges = rangesSchema.parse(JSON.parse(await readFile(join(unpacked, RANGES), 'utf8')))
  for (const [name, start, length] of ranges)
    if (length > 0) yield* createReadStream(join(unpacked, name), { start, end: start + length - 1 })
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
