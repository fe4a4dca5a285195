/** The messages that neighbours exchange (SPEC O4). The driver encodes them as CBOR and validates them with `messageSchema`. */

import { z } from 'zod'
import { countSchema as count, hashSchema, nameSchema, peerIdSchema, versionSchema } from '../../names.ts'
import { MAX_STATEMENT_BYTES } from '../../statements/statement.ts'
import { MAX_ROOT_BYTES } from '../../trust/root.ts'
import { MAX_TICKET_BYTES } from '../../trust/ticket.ts'
import { MAX_CLASSES, MAX_ENTRY_BYTES, MAX_PIECES } from '../../upgrade/manifest.ts'
import { bytesSchema } from '../../validation.ts'
import { MAX_ANNEX_BYTES } from './annex.ts'
import { SKETCH_BYTES } from './hyperloglog.ts'
import { addressesSchema, headSchema, MAX_RECORD_BYTES } from './record.ts'

/** The maximum size of a delta. As in Scuttlebutt, anything that does not fit is sent in a later round. */
export const MAX_DELTA_BYTES = 512 * 1024
/** The largest message is a piece of 4 MiB and its frame. */
export const MAX_MESSAGE_BYTES = 4 * 1024 * 1024 + 4096
/** The maximum number of roots in one delta. */
export const MAX_ROOTS_TOLD = 64
export const MAX_DELTA_ENTRIES = 64
export const MAX_TIPS = 16
/** The census counts only this many of an object's newest versions. */
export const MAX_COUNTED_VERSIONS = 4
const MAX_CENSUS_LINES = MAX_CLASSES * MAX_COUNTED_VERSIONS
/** The maximum number of contacts in a response to a peer that is looking for neighbours. */
export const MAX_INTRODUCED = 3
/** The maximum number of contacts in one shuffle. */
export const MAX_SHUFFLED = 8

/** Contacts share these arrays, so they are read-only. This is a cast, because zod's `readonly` throws if the input is a byte array. */
const sharedAddresses = addressesSchema as z.ZodType<readonly string[]>
const digest = z.string().max(64)
export const pieceIndex = z
  .int()
  .min(0)
  .max(MAX_PIECES - 1)

/** The maximum number of records in one digest. */
const MAX_STAMPS = 1024
/** A stamp identifies a peer's newest record as ⟨peer, incarnation, counter⟩. Both numbers are 0 if no record is known. */
const stamps = z.array(z.tuple([peerIdSchema, count, count])).max(MAX_STAMPS)

/** The maximum number of statement hashes in one digest. A larger set is sent in up to `MAX_SLICES` slices. */
const MAX_DIGEST = 4096
export const MAX_SLICES = 1_000_000

const sketch = z
  .custom<Uint8Array>(
    (value) => value instanceof Uint8Array && value.byteLength === SKETCH_BYTES,
    `expected a sketch of ${SKETCH_BYTES} bytes`
  )
  .optional()
/** There is one line for each counted version. */
const censusLines = z
  .array(
    z.strictObject({
      object: nameSchema,
      version: versionSchema,
      entry: z.string().max(16),
      run: sketch,
      simulate: sketch,
      failed: sketch,
      retries: count,
      called: count
    })
  )
  .max(MAX_CENSUS_LINES)
/**
 * `lines` are the sender's counts in this epoch, and `before` are its counts in the previous epoch. `whole` means that the
 * counts include the counts of all the sender's neighbours.
 */
const counts = { epoch: count, lines: censusLines, before: censusLines, whole: z.boolean() }

export const messageSchema = z.discriminatedUnion('kind', [
  /** Starts a round of anti-entropy. If the receiver has the same summary, the round is over. */
  z.strictObject({
    kind: z.literal('summary'),
    head: headSchema,
    /** The newest root that the sender trusts. It is omitted if that is the first root. */
    root: headSchema.optional(),
    statements: digest,
    records: digest,
    census: digest,
    /** In a large fleet, the counts that the `census` digest summarises. They are included only if they have changed (SPEC O21). */
    counts: z.strictObject(counts).optional(),
    /** The sender wants all new records soon, because it knows only a few peers so far or its schedule waits for other peers. */
    news: z.literal(true).optional(),
    /** The urgent records that the sender has not announced to the receiver yet. */
    fresh: stamps.optional(),
    /** The time on the sender's clock, in Unix milliseconds (SPEC S27). */
    time: count.optional(),
    /** The digest of the sender's annexes (SPEC O29). It is omitted if there are none, and by releases without annexes. */
    annexes: digest.optional()
  }),
  /** Lists everything that the sender has. `answer` requests the receiver's digest in return. */
  z.strictObject({
    kind: z.literal('digest'),
    root: headSchema.optional(),
    tips: z.array(headSchema).max(MAX_TIPS),
    statements: z.array(hashSchema).max(MAX_DIGEST),
    /** The index of the slice that `statements` lists, and the number of slices. If it is omitted, the list is complete. */
    slice: z.tuple([count, z.int().min(1).max(MAX_SLICES)]).optional(),
    records: stamps,
    /** The number of records that the sender would accept for peers that it has not listed. */
    room: z.int().min(0).max(1024),
    /** The annexes of the listed records, each as an index into `records` and a counter. Releases without annexes omit this field. */
    annexes: z
      .array(z.tuple([count, count]))
      .max(MAX_STAMPS)
      .optional(),
    answer: z.boolean()
  }),
  /** Requests the records that are newer than these stamps. */
  z.strictObject({ kind: z.literal('request'), records: stamps }),
  z.strictObject({
    kind: z.literal('delta'),
    /** The roots, oldest first. The receiver processes them before everything else (O27). */
    roots: z.array(bytesSchema(MAX_ROOT_BYTES)).max(MAX_ROOTS_TOLD).optional(),
    entries: z.array(bytesSchema(MAX_ENTRY_BYTES * 2)).max(MAX_DELTA_ENTRIES),
    statements: z.array(bytesSchema(MAX_STATEMENT_BYTES)).max(256),
    records: z.array(bytesSchema(MAX_RECORD_BYTES)).max(1024),
    /**
     * For each record, how long ago the sender last had a sign of life from the peer that signed it. The field is omitted if
     * all ages are 0.
     */
    agesMs: z.array(count).max(1024).optional(),
    /** The annexes for these records, or for records that were sent earlier (SPEC O29). */
    annexes: z.array(bytesSchema(MAX_ANNEX_BYTES)).max(1024).optional(),
    /** Whether something was omitted because of the size limit. */
    more: z.boolean()
  }),
  /**
   * A stored record and annex in which a host has reported a fault of a release, or its end (SPEC S58, protocol 1.3.0). `ageMs` is the
   * time since that host's last sign of life.
   */
  z.strictObject({
    kind: z.literal('halt'),
    record: bytesSchema(MAX_RECORD_BYTES),
    annex: bytesSchema(MAX_ANNEX_BYTES).optional(),
    ageMs: count
  }),
  /** Announces the pieces of a bundle that the sender has, as a bit field. Piece 0 is the lowest bit of the first byte. */
  z.strictObject({ kind: z.literal('have'), bundle: hashSchema, pieces: bytesSchema(MAX_PIECES / 8) }),
  z.strictObject({ kind: z.literal('want'), bundle: hashSchema, index: pieceIndex }),
  z.strictObject({
    kind: z.literal('piece'),
    bundle: hashSchema,
    index: pieceIndex,
    bytes: bytesSchema(4 * 1024 * 1024)
  }),
  /** The response to a `want` for a piece that the sender does not have or cannot send now. */
  z.strictObject({ kind: z.literal('lack'), bundle: hashSchema, index: pieceIndex }),
  /**
   * The requested piece is queued, and is expected to be sent within `waitMs`. This message is sent again if the estimate
   * changes (protocol 1.2.0).
   */
  z.strictObject({ kind: z.literal('queued'), bundle: hashSchema, index: pieceIndex, waitMs: count }),
  /** Cancels a `want`. The response is `lack`, or `queued` if the piece is already being sent (protocol 1.2.0). */
  z.strictObject({ kind: z.literal('withdraw'), bundle: hashSchema, index: pieceIndex }),
  /**
   * Maintains the bounded, symmetric set of neighbours (SPEC O2). `urgent` means that the sender has too few neighbours, and
   * must not be refused.
   */
  z.strictObject({
    kind: z.literal('neighbour'),
    what: z.enum(['ask', 'accept', 'refuse', 'leave']),
    urgent: z.boolean(),
    /** The sender's record. It is included in `ask` and `accept`, so that neighbours always know each other. */
    record: bytesSchema(MAX_RECORD_BYTES).optional(),
    /** Other peers to try. `accept` names the neighbour that was dropped to make room, and `refuse` names some current neighbours. */
    contacts: z
      .array(z.strictObject({ peer: peerIdSchema, addresses: addressesSchema }))
      .max(MAX_INTRODUCED)
      .optional()
  }),
  /**
   * Tells `peer` that the peer `by` cannot dial it, and gives the addresses of `by`. A third peer that is connected to both
   * forwards the message.
   */
  z.strictObject({ kind: z.literal('seek'), peer: peerIdSchema, by: peerIdSchema, addresses: sharedAddresses }),
  /** Two neighbours exchange their counts if the digests differ. `answer` requests the receiver's counts in return. */
  z.strictObject({ kind: z.literal('census'), digest, ...counts, answer: z.boolean() }),
  /** The first message of a session in a private fleet. It proves that the sender is admitted (SPEC A4). */
  z.strictObject({
    kind: z.literal('ticket'),
    ticket: z.string().max(MAX_TICKET_BYTES),
    /** The newest root that the sender trusts, as in a summary. */
    root: headSchema.optional()
  }),
  /**
   * Offers contacts: the sender, its neighbours and part of its passive view. `answer` requests the same number of
   * contacts in return.
   */
  z.strictObject({
    kind: z.literal('shuffle'),
    contacts: z
      .array(z.strictObject({ peer: peerIdSchema, addresses: sharedAddresses, ageMs: count }))
      .max(MAX_SHUFFLED),
    answer: z.boolean()
  })
])

export type Message = z.infer<typeof messageSchema>
export type MessageOf<K extends Message['kind']> = Extract<Message, { kind: K }>

/** Whether the sender offers or sends pieces. The driver then tells the core the round trip to the sender. */
export const comesFromSource = ({ kind }: Message): boolean => kind === 'have' || kind === 'piece'
