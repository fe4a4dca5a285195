/**
 * A record is the signed state that a peer publishes about itself: its version vector, addresses and permit (SPEC O3, P).
 * Only the record with the highest ⟨incarnation, counter⟩ counts, so lost, duplicated and reordered records are harmless.
 */

import { z } from 'zod'
import { shortenAtWord } from '../../format.ts'
import {
  countSchema as count,
  groupSchema,
  hashSchema,
  labelsSchema,
  MAX_GROUP_MEMBERS,
  nameSchema,
  peerIdSchema,
  versionSchema
} from '../../names.ts'
import { MAX_TICKET_BYTES } from '../../trust/ticket.ts'
import type { UnknownFields } from '../../unknown-fields.ts'
import { MAX_CLASSES } from '../../upgrade/manifest.ts'

export const MAX_RECORD_BYTES = 64 * 1024
const MAX_REASON_LENGTH = 300
/** A record lists only this many of an object's most recent failures. */
const MAX_FAILED = 8
/** The maximum number of `leave` commands that are counted for one peer. Further commands are ignored. */
export const MAX_OBEYED = 64
/** The maximum number of peers that a record lists when it says which peers an object is waiting for. */
export const MAX_AWAITED = 4
/** The maximum size of all reasons in one record, as JSON. Long reasons must never make a record exceed its size limit. */
const MAX_REASONS_BYTES = 4 * 1024

export const addressesSchema = z.array(z.string().max(200)).max(8)

/** A map with one value for each object of a peer. */
export const byObjectSchema = <Value extends z.ZodType>(value: Value) =>
  z.record(nameSchema, value).refine((all) => Object.keys(all).length <= MAX_CLASSES, `at most ${MAX_CLASSES} objects`)

/**
 * Makes a field of the annex optional, and treats a malformed value as absent. The sender is not blamed for such a value, because
 * releases that do not know the field forward it unchecked.
 */
export const lenient = <Schema extends z.ZodType>(schema: Schema) => schema.optional().catch(undefined)

export const headSchema = z.strictObject({ version: z.int().min(0), hash: hashSchema })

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

/**
 * `own` is true if this member gave the grant. Otherwise the grant was inherited from the previous roster, and does not count
 * as a vote (SPEC P6).
 */
export const grantSchema = z.strictObject({
  holder: peerIdSchema,
  attempt: count,
  roster: count,
  unavailable: z.int().min(1).max(MAX_GROUP_MEMBERS),
  own: z.boolean()
})

/** A member's state in the permit protocol of its group. */
export const permitRecordSchema = z.strictObject({
  group: groupSchema,
  /** The newest roster that the member has adopted, and the newest roster under which it may give grants (SPEC P5). */
  adopted: count,
  active: count,
  /** The number of the request that is pending or has obtained the permit, or 0 if there is none. */
  asking: count,
  askedUnder: count,
  /** How many members may be unavailable at once, according to the constraint behind the request. */
  unavailable: count,
  holding: z.boolean(),
  /** All requests up to this number are permanently released. */
  released: count,
  /** The outstanding grants that this member gave or inherited. */
  grants: z.array(grantSchema).max(4 * MAX_GROUP_MEMBERS)
})

export const recordSchema = z.strictObject({
  format: z.literal(1),
  peer: peerIdSchema,
  incarnation: count,
  counter: count,
  head: headSchema,
  group: groupSchema.nullable(),
  labels: labelsSchema,
  addresses: addressesSchema,
  /** The peer's version vector. */
  objects: byObjectSchema(objectRecordSchema),
  permit: permitRecordSchema.nullable(),
  /** The peer has left the fleet. This is its last record unless it returns (SPEC O12). */
  left: z.literal(true).optional(),
  /**
   * The number of `leave` commands that the peer carried out in earlier runs. Any command beyond that number is still in force
   * (SPEC O12).
   */
  obeyed: z.int().min(1).max(MAX_OBEYED).optional(),
  /** The ticket that admits the peer to a private fleet (SPEC A5). */
  ticket: z.string().max(MAX_TICKET_BYTES).optional()
})

export type PhaseName = z.infer<typeof phaseSchema>
export type ObjectRecord = z.infer<typeof objectRecordSchema>
/** Says for each object of a peer which version it runs, which versions it serves, and how far its upgrade has come. */
export type VersionVector = Readonly<Record<string, ObjectRecord>>
export type Grant = z.infer<typeof grantSchema>
export type PermitRecord = z.infer<typeof permitRecordSchema>
export type PeerRecord = z.infer<typeof recordSchema>

/** A peer that has left cannot be a neighbour, a callee or a canary. Its permits still count. */
export const hasLeft = (record: PeerRecord | undefined): boolean => record?.left === true

/** The statements that remove a peer from the fleet. */
interface Departures {
  excludedAnywhere(peer: string): boolean
  leaveOrders(peer: string): readonly unknown[]
}

/**
 * Whether a peer has left the fleet or has been told to leave. A `leave` command is enough, because a peer that has been told
 * to leave starts no upgrade, and its last record may reach only a few peers (O12).
 */
export const isLeaving = (record: PeerRecord, statements: Pick<Departures, 'leaveOrders'>): boolean =>
  hasLeft(record) || Math.min(MAX_OBEYED, statements.leaveOrders(record.peer).length) > (record.obeyed ?? 0)

/**
 * Whether a peer has left, or an operator has declared it gone. Such a peer is omitted from all totals, estimates and evidence.
 * Permits are not affected: a permit ends only when it is released or its holder is excluded from the group.
 */
export const isWrittenOff = (record: PeerRecord, statements: Departures): boolean =>
  isLeaving(record, statements) || statements.excludedAnywhere(record.peer)

/** Identifies one record of a peer. */
export type Stamp = readonly [peer: string, incarnation: number, counter: number]

/** Compares two stamps of the same peer. */
export const isNewer = (a: Stamp, b: Stamp): boolean => a[1] > b[1] || (a[1] === b[1] && a[2] > b[2])

/** A verified record, with the signed bytes that are forwarded. It is immutable, so it can be shared. */
export interface SignedRecord {
  readonly record: PeerRecord
  readonly bytes: Uint8Array
  /** The stamp by which digests list this record. */
  readonly stamp: [peer: string, incarnation: number, counter: number]
  /** The contribution of this record to the digest of a view. */
  readonly weight: number
  /** Whether an upgrade of any of the peer's objects has failed. */
  readonly hasFailed: boolean
  /** The fields that `bytes` has in addition to `record`. */
  readonly unknown?: UnknownFields
}

/** Precomputes the values that are needed by every peer that stores the record. */
export function signedRecord(
  record: PeerRecord,
  bytes: Uint8Array,
  hash53: (text: string) => number,
  unknown?: UnknownFields
): SignedRecord {
  const { peer, incarnation, counter } = record
  const hasFailed = tellsFailure(record)
  const weight = hash53(`${peer}.${incarnation}.${counter}`)
  const signed: SignedRecord = { record, bytes, stamp: [peer, incarnation, counter], weight, hasFailed }
  return unknown === undefined ? signed : { ...signed, unknown }
}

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

/** Whether an upgrade of any object in the record has failed. */
export function tellsFailure({ objects }: PeerRecord): boolean {
  for (const object in objects) if (objects[object]!.failed.length > 0) return true
  return false
}
