/** Reads the files whose paths come from a user. docs/reference/concepts.md lists their limits. */
import { createReadStream } from 'node:fs'
import { PlacedRefusal } from '../../../src/errors.ts'
import type { Remedy } from '../../../src/remedy.ts'
import { unreadable } from '../os/system-errors.ts'

/** The limit for keys, passphrases, URLs and other short files whose format has no limit of its own. */
export const MAX_SHORT_FILE_BYTES = 2 ** 20

/**
 * Reads a file of at most `limit` bytes. It counts the bytes, because a pipe or a device reports no size.
 * @param name How a refusal refers to the file.
 * @throws Refusal `Oversize`, or `Usage` with the system's error as its cause
 */
export async function readBounded(path: string, limit: number, fix: string | Remedy, name = path): Promise<Buffer> {
  // The end is inclusive, so one byte more than the limit is read.
  const bytes = Buffer.concat(await createReadStream(path, { end: limit }).toArray().catch(unreadable(name, fix)))
  if (bytes.length <= limit) return bytes
  const stated = limit < 2 ** 20 ? `${limit / 2 ** 10} KiB` : `${limit / 2 ** 20} MiB`
  throw new PlacedRefusal('Oversize', name, `it is larger than ${stated}, the limit for this file`, { fix })
}
