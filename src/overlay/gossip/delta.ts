/** Builds one message from the data that a neighbour lacks, within the size limit (SPEC O4, O27). */
import { MAX_DELTA_BYTES, MAX_DELTA_ENTRIES, MAX_ROOTS_TOLD, type MessageOf } from '../protocol/messages.ts'

/** The signed bytes that a neighbour lacks. */
export interface Missing {
  roots?: Uint8Array[]
  entries?: Uint8Array[]
  statements?: Uint8Array[]
  records?: Uint8Array[]
  /** For each record, the time since the last sign of life from its peer. */
  agesMs?: number[]
  annexes?: Uint8Array[]
}

const NOTHING: never[] = []

/**
 * Returns undefined if there is nothing to send. Entries and statements are included only if all roots fit, because the receiver verifies
 * them with the roots. If something is left out, `more` makes the receiver send another digest.
 */
export function buildDelta(missing: Missing): MessageOf<'delta'> | undefined {
  let bytesLeft = MAX_DELTA_BYTES
  let more = false
  const fit = (all: Uint8Array[] = NOTHING, maxCount: number): Uint8Array[] => {
    let count = 0
    while (count < Math.min(all.length, maxCount) && all[count]!.byteLength <= bytesLeft)
      bytesLeft -= all[count++]!.byteLength
    if (count < all.length) more = true
    return all.slice(0, count)
  }
  const roots = fit(missing.roots, MAX_ROOTS_TOLD)
  const hasAllRoots = !more
  const entries = hasAllRoots ? fit(missing.entries, MAX_DELTA_ENTRIES) : NOTHING
  const statements = hasAllRoots ? fit(missing.statements, 256) : NOTHING
  const records = fit(missing.records, 1024)
  const annexes = fit(missing.annexes, 1024)
  if ([roots, entries, statements, records, annexes].every((part) => part.length === 0)) return undefined
  // Empty optional fields are left out, which keeps the message small.
  const delta: MessageOf<'delta'> = { kind: 'delta', entries, statements, records, more }
  if (roots.length > 0) delta.roots = roots
  if (missing.agesMs?.some((ageMs) => ageMs > 0)) delta.agesMs = missing.agesMs.slice(0, records.length)
  if (annexes.length > 0) delta.annexes = annexes
  return delta
}
