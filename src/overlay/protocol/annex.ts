/**
 * The annex is a signed document that a peer publishes in addition to its record (SPEC O29). The record has a strict schema,
 * but an annex may contain unknown fields. Peers forward it byte for byte, so later releases can add fields.
 */
import { z } from 'zod'
import { countSchema as count, nameSchema, peerIdSchema, peerNameSchema, versionSchema } from '../../names.ts'
import { addressesSchema, byObjectSchema } from './record.ts'
import { fitTraffic, trafficSchema } from './traffic-report.ts'

/** This limit must never change, because every release has to forward the annexes of every other release. */
export const MAX_ANNEX_BYTES = 8 * 1024

/** An upper bound for the size of the signature, the peer's id and its counters. */
const ENVELOPE_BYTES = 256

export const MAX_FAULTS = 8
export const MAX_FAULT_TEXT = 200
export const MAX_LISTENERS = 32
export const MAX_LOST = 8
export const MAX_KEPT_BUNDLES = 64
export const MAX_OLD_CALLS = 8
export const MAX_OPERATOR_TICKETS = 8
export const MAX_RELEASED_ATTEMPTS = 4
const MAX_FAULT_FIELDS = 8
/** The maximum size of all reports in one annex, as JSON. It leaves room for the addresses within `MAX_ANNEX_BYTES`. */
const MAX_REPORT_BYTES = 4 * 1024

/** Health details of an object that its record lacks. Counts are published in steps, because every change is sent to all peers. */
const objectHealthSchema = z.object({
  version: versionSchema,
  /** How many times its process has exited within the last day, not counting upgrades and operator commands. */
  restarts: count.optional(),
  /** The reason for the last reported exit. */
  reason: z.string().max(MAX_FAULT_TEXT).optional(),
  /** The percentage of its calls that fail because of the object itself. */
  failing: z.int().min(1).max(100).optional(),
  /** The restarts have stopped: the process has run for much longer than it did between any two of them. */
  recovered: z.literal(true).optional()
})

/**
 * A problem with the peer or its host. It contains no fix, because operators run the commands that they are shown, and another
 * peer must not be able to choose those commands. The release that displays the problem derives the fix from `kind` and
 * `fields`.
 */
const faultSchema = z.object({
  /** For example `disk` or `port`. If the reader does not know the kind, it shows only `text`. */
  kind: z.string().max(32),
  /**
   * `bad` means that something does not work. `poor` means that something will soon stop working, or that the peer can operate
   * without the broken part.
   */
  grade: z.enum(['poor', 'bad']),
  text: z.string().max(MAX_FAULT_TEXT),
  /** The facts that the fix needs, such as a path. Their names and types depend on the kind. */
  fields: z
    .record(z.string().max(32), z.union([z.string().max(MAX_FAULT_TEXT), z.number(), z.boolean()]))
    .refine((all) => Object.keys(all).length <= MAX_FAULT_FIELDS)
    .optional()
    .catch(undefined)
})

/** A `--gateway` or `--proxy` listener (SPEC R7). */
const listenerSchema = z.object({
  flag: z.enum(['gateway', 'proxy']),
  class: nameSchema,
  version: versionSchema,
  /** `HOST:PORT` or `unix:PATH`. */
  address: z.string().max(MAX_FAULT_TEXT),
  /** Whether a client was connected to it within the last day. */
  inUse: z.boolean()
})

/** A neighbour whose connection broke, with its incarnation and its `alive` number at that time (SPEC O31). */
const lostPeerSchema = z.object({ peer: peerIdSchema, incarnation: count, alive: count })

/** The last hour, counted from 1970, in which the peer served a call to a version that is too old to be counted in the census (SPEC R7). */
const oldCallSchema = z.object({ object: nameSchema, version: versionSchema, hour: count })

/** An operator's ticket that the peer has seen (SPEC A22). */
const operatorTicketSchema = z.object({ peer: peerIdSchema, number: count, expires: count })

/**
 * A server's progress with `upstart finish` (SPEC X9). `agreed` means that the server has durably given up the option to roll
 * back. `done` means that its hook has succeeded.
 */
const finishStepSchema = z.object({ version: versionSchema, step: z.enum(['agreed', 'done']) })

export type FinishStep = Readonly<z.infer<typeof finishStepSchema>>
export type ObjectHealth = Readonly<z.infer<typeof objectHealthSchema>>
export type Fault = Readonly<z.infer<typeof faultSchema>>
export type ReportedListener = Readonly<z.infer<typeof listenerSchema>>
export type OldCall = Readonly<z.infer<typeof oldCallSchema>>
export type OperatorTicket = Readonly<z.infer<typeof operatorTicketSchema>>
export type LostPeer = Readonly<z.infer<typeof lostPeerSchema>>

/**
 * Makes a field optional, and treats a malformed value as absent. The sender is not blamed for such a value, because releases
 * that do not know the field forward it unchecked.
 */
const lenient = <Schema extends z.ZodType>(schema: Schema) => schema.optional().catch(undefined)

/** The fields that this release understands. */
const fields = {
  /** Addresses of relays that hold a reservation for the peer, each ending in `/p2p/⟨relay⟩` (SPEC N24). */
  relays: lenient(addressesSchema),
  /** Addresses of other live processes that have the peer's identity (SPEC I9). */
  duplicates: lenient(addressesSchema),
  /** The peer's name for operators, and its previous name. */
  name: lenient(peerNameSchema),
  formerName: lenient(peerNameSchema),
  /**
   * The versions whose complete bundles the peer stores without needing them. Its neighbours omit these bundles from backups
   * (SPEC D34).
   */
  keeps: lenient(z.array(versionSchema).max(MAX_KEPT_BUNDLES)),
  /** The release of upstart-peer that the peer runs, with its commit. Release 0.1.0 does not publish this field. */
  release: lenient(z.string().regex(/^[\w.+-]{1,64}$/)),
  health: lenient(byObjectSchema(objectHealthSchema)),
  faults: lenient(z.array(faultSchema).max(MAX_FAULTS)),
  listeners: lenient(z.array(listenerSchema).max(MAX_LISTENERS)),
  lost: lenient(z.array(lostPeerSchema).max(MAX_LOST)),
  /** When another peer lists this peer as lost, this peer raises the number to show that it is still running. */
  alive: lenient(count),
  /** Whether `faults`, `listeners` and `health` are complete. Earlier releases report them only in part, and lack this field. */
  reportsAll: lenient(z.boolean()),
  oldCalls: lenient(z.array(oldCallSchema).max(MAX_OLD_CALLS)),
  operators: lenient(z.array(operatorTicketSchema).max(MAX_OPERATOR_TICKETS)),
  traffic: lenient(trafficSchema),
  trafficRevision: lenient(count),
  countsTraffic: lenient(z.boolean()),
  /** For each object, the last rollback of a server that was applied to its existing data (SPEC X8). */
  rolledBack: lenient(byObjectSchema(versionSchema)),
  /** For each object, the last version of a server that has stayed ready for its minimum time without a crash (SPEC X4). */
  stayedReady: lenient(byObjectSchema(versionSchema)),
  /** Whether the peer applies the minimum ready time of servers. Releases up to 0.2.0 do not, and lack this field. */
  appliesMinReady: lenient(z.boolean()),
  finish: lenient(byObjectSchema(finishStepSchema)),
  /** The last released permit attempt of each group member whose own record shows a lower number (SPEC P15). */
  releasedAttempts: lenient(z.record(peerIdSchema, count))
}

export const annexSchema = z.object({ peer: peerIdSchema, incarnation: count, counter: count, ...fields })

export type AnnexFields = { readonly [Name in keyof typeof fields]?: Readonly<z.infer<(typeof fields)[Name]>> }

/** `incarnation` and `counter` are copied from the record that the annex was first sent with. Neither ever decreases. */
export interface Annex extends AnnexFields {
  readonly peer: string
  readonly incarnation: number
  readonly counter: number
}

/** A verified annex, with the signed bytes that are forwarded. It is immutable, so it can be shared. */
export interface SignedAnnex {
  readonly annex: Annex
  readonly bytes: Uint8Array
  /** The contribution of this annex to the digest of all annexes that a peer stores. */
  readonly weight: number
}

export function signedAnnex(annex: Annex, bytes: Uint8Array, hash53: (text: string) => number): SignedAnnex {
  const { peer, incarnation, counter } = annex
  const weight = hash53(`annex ${peer}.${incarnation}.${counter}`)
  return { annex, bytes, weight }
}

/** The empty annex, which all peers that publish nothing share. */
export const NO_FIELDS: AnnexFields = Object.freeze({})

/** Applies a change to the fields. Returns `known` itself if nothing changed, and `NO_FIELDS` if no field is left. */
export function changedFields(known: AnnexFields, change: AnnexFields): AnnexFields {
  const bounded = fitTraffic(withinBounds({ ...known, ...change }), MAX_ANNEX_BYTES - ENVELOPE_BYTES)
  const said = Object.entries(bounded).filter(([, value]) => value !== undefined)
  const fields: AnnexFields = said.length === 0 ? NO_FIELDS : Object.fromEntries(said)
  return JSON.stringify(fields) === JSON.stringify(known) ? known : fields
}

/** Whether two annexes of a peer differ in anything other than `traffic`. No other peer waits for a change that affects only `traffic`. */
export const isNews = (a: AnnexFields, b: AnnexFields): boolean =>
  a !== b && JSON.stringify({ ...a, traffic: undefined }) !== JSON.stringify({ ...b, traffic: undefined })

/** Omits the reports that do not fit, starting with the least important. If any is omitted, `reportsAll` becomes false. */
function withinBounds(fields: AnnexFields): AnnexFields {
  const { health, faults, listeners, lost, operators } = fields
  if ((health ?? faults ?? listeners ?? lost ?? operators) === undefined) return fields
  let left = MAX_REPORT_BYTES
  let isComplete = true
  const fits = (one: unknown): boolean => {
    const bytes = new TextEncoder().encode(JSON.stringify(one)).byteLength + 1
    const isSmallEnough = bytes <= left
    if (isSmallEnough) left -= bytes
    else isComplete = false
    return isSmallEnough
  }
  const fitting = <One>(all: readonly One[] = []): One[] | undefined => {
    const kept = all.filter(fits)
    return kept.length === 0 ? undefined : kept
  }
  const kept = { faults: fitting(faults), lost: fitting(lost) }
  const objects = fitting(Object.entries(health ?? {}))
  return {
    ...fields,
    ...kept,
    health: objects && Object.fromEntries(objects),
    listeners: fitting(listeners),
    operators: fitting(operators),
    ...(isComplete || fields.reportsAll === undefined ? {} : { reportsAll: false })
  }
}
