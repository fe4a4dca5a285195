/** Computes the layout of a small bundle that was unpacked without one, so that a copy of it can do without the piece files. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Header, extract as tarExtract } from 'tar-stream'
import { createArchive, type WrittenFile } from './archive.ts'
import { encodeLayout } from './layout.ts'
import { sha256Of } from './piece-files.ts'
import { readRecord } from './unpack-record.ts'

/** The archive is built in memory. */
const MAX_BYTES = 32 * 2 ** 20

/** Returns undefined if the bundle is too large, or if its files do not add up to the signed archive. */
export async function rebuildLayout(root: string, bundle: string): Promise<string | undefined> {
  const { table, files: hashes } = readRecord(root, bundle)
  if (table.length > MAX_BYTES) return undefined
  const contents = new Map(Object.keys(hashes).map((path) => [path, readFileSync(join(root, bundle, path))]))
  const archive = await createArchive(contents)
  if (sha256Of(archive) !== bundle) return undefined
  const files = new Map<string, WrittenFile>()
  const extract = tarExtract()
  extract.end(archive)
  for await (const entry of extract) {
    const { name, size = 0, byteOffset } = entry.header as Header & { byteOffset: number }
    files.set(name, { sha256: hashes[name]!, offset: byteOffset, length: size })
    entry.resume()
  }
  return encodeLayout(files, archive.length, (offset, length) => archive.subarray(offset, offset + length))
}
