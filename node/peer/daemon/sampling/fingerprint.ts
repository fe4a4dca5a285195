/** Tells a rehearsal whether the result of a call has changed since its client got it. */
import { crc32 } from 'node:zlib'

/** Only this many bytes at each end are read, so that sampling a large result costs no more than sampling a small one. */
const END_BYTES = 1024

/** Results with different fingerprints differ. The reverse is likely, but not certain, so it never shows that two versions agree. */
export function fingerprintOf(bytes: Uint8Array): number {
  if (bytes.length <= 2 * END_BYTES) return crc32(bytes)
  return crc32(bytes.subarray(-END_BYTES), crc32(bytes.subarray(0, END_BYTES), bytes.length))
}
