/**
 * A record is the signed state that a peer publishes about itself: its version vector, addresses and permit (SPEC O3, P).
 * Only the record with the highest ⟨incarnation, counter⟩ counts, so lost, duplicated and reordered records are harmless.
 */

import { z } from 'zod'
import {
  countSchema as count,
  groupSchema,
  hashSchema,
  labelsSchema,
  MAX_GROUP_MEMBERS,
  nameSchema,
  peerIdSchema
} from '../../names.ts'
import { MAX_TICKET_BYTES } from '../../trust/ticket.ts'
import type { UnknownFields } from '../../unknown-fields.ts'
import { MAX_CLASSES } from '../../upgrade/manifest.ts'
import { objectRecordSchema } from './version-vector.ts'

export const MAX_RECORD_BYTES = 64 * 1024
/** The maximum number of `leave` commands that are counted for one peer. Further commands are ignored. */
export const MAX_OBEYED = 64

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

/** Whether an upgrade of any object in the record has failed. */
export function tellsFailure({ objects }: PeerRecord): boolean {
  for (const object in objects) if (objects[object]!.failed.length > 0) return true
  return false
}
