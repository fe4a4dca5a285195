/**
 * A peer's version vector says which version of each object it runs, and which versions it serves. It is part of the peer's signed
 * record (SPEC O3). Schedules and routers decide by the vectors that gossip has brought them, which may be stale.
 */

import { z } from 'zod'
import { shortenAtWord } from '../../format.ts'
import { countSchema as count, hashSchema, peerIdSchema, versionSchema } from '../../names.ts'

const MAX_REASON_LENGTH = 300
/** A record lists only this many of an object's most recent failures. */
const MAX_FAILED = 8
/** The maximum number of peers that a record lists when it says which peers an object is waiting for. */
export const MAX_AWAITED = 4
/** The maximum size of all reasons in one record, as JSON. Long reasons must never make a record exceed its size limit. */
const MAX_REASONS_BYTES = 4 * 1024

/** The phases of an upgrade. `lifecycle.ts` defines the transitions. */
export const PHASES = [
  'idle',
  'fetching',
  'waiting',
  'warming',
  'draining',
  'transforming',
  'proving',
  'activating',
  'returning'
] as const
export const phaseSchema = z.enum(PHASES)

const callsSchema = z
  .strictObject({ calls: z.int().min(1).max(Number.MAX_SAFE_INTEGER), failed: count })
  .refine(({ calls, failed }) => failed <= calls, 'the number of failed calls exceeds the number of calls')

export const objectRecordSchema = z.strictObject({
  /** The current version, and the first 16 hex digits of its entry's hash. The version is 0 before the first install. */
  version: z.int().min(0),
  entry: z.string().max(64),
  /** The lowest and the highest version that the object serves, including its simulation objects. */
  lowest: z.int().min(0),
  highest: z.int().min(0),
  phase: phaseSchema,
  /** The version that the object is upgrading to, or 0 if there is none. */
  target: z.int().min(0),
  serving: z.boolean(),
  /** A sentence that says why the object is waiting or why it rolled back. */
  reason: z.string().max(MAX_REASON_LENGTH),
  /**
   * The reason in machine-readable form. `kind` is the kind of a condition or a constraint, or a value such as `pause` or
   * `permit`. `peers` and `statement` identify what the object waits for.
   */
  why: z
    .strictObject({
      kind: z.string().max(32),
      peers: z.array(peerIdSchema).max(MAX_AWAITED),
      statement: hashSchema.optional()
    })
    .optional(),
  /** When the phase, the target or the kind of reason last changed, in Unix seconds on the peer's clock. A restart resets it. */
  since: count.optional(),
  /** The number of consecutive crashes, if there were at least two. It is cleared once the object has served long enough. */
  crashes: z.int().min(2).max(1_000_000).optional(),
  /**
   * The number of calls, and the number of failures that the object caused. Both are given for the current version and for the
   * time before this node upgraded.
   */
  calls: z.strictObject({ now: callsSchema, before: callsSchema }).optional(),
  failed: z.array(z.strictObject({ version: versionSchema, reason: z.string().max(MAX_REASON_LENGTH) })).max(MAX_FAILED)
})

export type PhaseName = z.infer<typeof phaseSchema>
export type ObjectRecord = z.infer<typeof objectRecordSchema>
/** Says for each object of a peer which version it runs, which versions it serves, and how far its upgrade has come. */
export type VersionVector = Readonly<Record<string, ObjectRecord>>

/**
 * Truncates reasons so that the record stays within its limits, starting with the reasons of the oldest failures (O3). Returns
 * `objects` itself if everything clearly fits.
 */
export function boundVersionVector(objects: VersionVector): VersionVector {
  const names = Object.keys(objects)
  const most = MAX_REASONS_BYTES / names.length
  if (names.every((name) => isShort(objects[name]!, most))) return objects
  return Object.fromEntries(names.map((name) => [name, bounded(objects[name]!, most)]))
}

const isShort = ({ reason, failed, why }: ObjectRecord, most: number): boolean =>
  failed.length === 0 &&
  reason.length <= MAX_REASON_LENGTH &&
  // No character takes more than six bytes in JSON.
  6 * reason.length <= most &&
  (why?.peers.length ?? 0) <= MAX_AWAITED

function bounded(object: ObjectRecord, most: number): ObjectRecord {
  let left = most
  const cut = (reason: string): string => {
    let kept = shortenAtWord(reason, MAX_REASON_LENGTH)
    while (jsonBytes(kept) > left) kept = shortenAtWord(reason, Math.floor(kept.length * 0.9))
    left -= jsonBytes(kept)
    return kept
  }
  const reason = cut(object.reason)
  const newest = object.failed.slice(-MAX_FAILED).reverse()
  const failed = newest.map((one) => ({ ...one, reason: cut(one.reason) })).reverse()
  const { why, ...said } = object
  const whom = why === undefined ? {} : { why: { ...why, peers: why.peers.slice(0, MAX_AWAITED) } }
  return { ...said, ...whom, reason, failed }
}

/** Returns the size of a string as JSON, without the quotes. */
const jsonBytes = (text: string): number => new TextEncoder().encode(JSON.stringify(text)).byteLength - 2
