/**
 * A peer's annex (SPEC O29): what it publishes beside its record, whose form is strict. It is signed by the peer, may
 * hold fields that a release does not know, and is passed on byte for byte, so that later releases can add some.
 */
import { z } from 'zod'
import { nameSchema, peerIdSchema, peerNameSchema, versionSchema } from '../../names.ts'
import { MAX_CLASSES } from '../../upgrade/manifest.ts'
import { addressesSchema } from './record.ts'
import { fitTraffic, type TrafficFields, trafficSchema } from './traffic-report.ts'

/** The same in all releases: what one of them signs, each of them passes on. */
export const MAX_ANNEX_BYTES = 8 * 1024

/** The signature, the peer's id and its counters take less than this. */
const ENVELOPE_BYTES = 256

const count = z.int().min(0).max(Number.MAX_SAFE_INTEGER)

export const MAX_FAULTS = 8
export const MAX_FAULT_TEXT = 200
export const MAX_LISTENERS = 32
export const MAX_LOST = 8
export const MAX_KEPT_BUNDLES = 64
export const MAX_OLD_CALLS = 8
export const MAX_OPERATOR_TICKETS = 8
const MAX_FAULT_FIELDS = 8
/** The size of all reports in one annex, as JSON. Together with the addresses they must never make an annex too large to be accepted. */
const MAX_REPORT_BYTES = 4 * 1024

/**
 * How an object does at its version, as far as its record does not say it. Counts go up in steps, since every change travels
 * to all peers.
 */
const objectHealthSchema = z.object({
  version: versionSchema,
  /** Ends of its process within a day that no upgrade and no operator caused. */
  restarts: count.optional(),
  /** The reason of the last one that was reported. */
  reason: z.string().max(MAX_FAULT_TEXT).optional(),
  /** Percent of its calls that fail through its fault. */
  failing: z.int().min(1).max(100).optional(),
  /** The restarts have stopped: the process has run for much longer than it did between any two of them. */
  recovered: z.literal(true).optional()
})

/**
 * A problem of the peer or its host. The peer does not say how to fix it, because operators run the commands that they read. The
 * reader's release makes the fix from `kind` and `fields`.
 */
const faultSchema = z.object({
  /** Such as `disk` or `port`. A reader shows a kind that it does not know by its text. */
  kind: z.string().max(32),
  /** `bad`: it does not work; `poor`: it will soon not work, or the peer works without it. */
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

/** The last hour, counted from 1970, in which the peer served a call at a version that is too old for the census (SPEC R7). */
const oldCallSchema = z.object({ object: nameSchema, version: versionSchema, hour: count })

/** An operator's ticket that the peer has seen (SPEC A22). */
const operatorTicketSchema = z.object({ peer: peerIdSchema, number: count, expires: count })

/** How far a server is with `upstart finish` (SPEC X9). `agreed`: it has durably given up the rollback. `done`: its hook has succeeded. */
const finishStepSchema = z.object({ version: versionSchema, step: z.enum(['agreed', 'done']) })

export type FinishStep = Readonly<z.infer<typeof finishStepSchema>>
export type ObjectHealth = Readonly<z.infer<typeof objectHealthSchema>>
export type Fault = Readonly<z.infer<typeof faultSchema>>
export type ReportedListener = Readonly<z.infer<typeof listenerSchema>>
export type OldCall = Readonly<z.infer<typeof oldCallSchema>>
export type OperatorTicket = Readonly<z.infer<typeof operatorTicketSchema>>
export type LostPeer = Readonly<z.infer<typeof lostPeerSchema>>

/**
 * What this release understands. A field that has another form is read as absent and costs the sender nothing: releases
 * that do not know the field pass it on unchecked.
 */
const fields = {
  /** Addresses of relays that hold a reservation for the peer, each ending in `/p2p/⟨relay⟩` (SPEC N24). */
  relays: addressesSchema.optional().catch(undefined),
  /** Addresses of other live processes that have the peer's identity (SPEC I9). */
  duplicates: addressesSchema.optional().catch(undefined),
  /** What operators call the peer, and what they called it before. */
  name: peerNameSchema.optional().catch(undefined),
  formerName: peerNameSchema.optional().catch(undefined),
  /** The versions whose bundles it holds completely although it does not need them. The backups of its neighbours leave them out (SPEC D34). */
  keeps: z.array(versionSchema).max(MAX_KEPT_BUNDLES).optional().catch(undefined),
  /** The release of upstart-peer that it runs, with its commit. Release 0.1.0 does not state it. */
  release: z
    .string()
    .regex(/^[\w.+-]{1,64}$/)
    .optional()
    .catch(undefined),
  health: z
    .record(nameSchema, objectHealthSchema)
    .refine((objects) => Object.keys(objects).length <= MAX_CLASSES)
    .optional()
    .catch(undefined),
  faults: z.array(faultSchema).max(MAX_FAULTS).optional().catch(undefined),
  listeners: z.array(listenerSchema).max(MAX_LISTENERS).optional().catch(undefined),
  lost: z.array(lostPeerSchema).max(MAX_LOST).optional().catch(undefined),
  /** The peer raises this number to show that it runs, when another peer lists it as lost. */
  alive: count.optional().catch(undefined),
  /** Whether `faults`, `listeners` and `health` are complete. Earlier releases report only a part of them, and lack this field. */
  reportsAll: z.boolean().optional().catch(undefined),
  oldCalls: z.array(oldCallSchema).max(MAX_OLD_CALLS).optional().catch(undefined),
  operators: z.array(operatorTicketSchema).max(MAX_OPERATOR_TICKETS).optional().catch(undefined),
  traffic: trafficSchema.optional().catch(undefined),
  trafficRevision: count.optional().catch(undefined),
  countsTraffic: z.boolean().optional().catch(undefined),
  /** Object → the last rollback of a server that it took with data of an earlier version (SPEC X8). */
  rolledBack: z
    .record(nameSchema, versionSchema)
    .refine((objects) => Object.keys(objects).length <= MAX_CLASSES)
    .optional()
    .catch(undefined),
  finish: z
    .record(nameSchema, finishStepSchema)
    .refine((objects) => Object.keys(objects).length <= MAX_CLASSES)
    .optional()
    .catch(undefined)
}

export const annexSchema = z.object({ peer: peerIdSchema, incarnation: count, counter: count, ...fields })

export interface AnnexFields extends TrafficFields {
  readonly relays?: readonly string[] | undefined
  readonly duplicates?: readonly string[] | undefined
  readonly name?: string | undefined
  readonly formerName?: string | undefined
  readonly keeps?: readonly number[] | undefined
  readonly release?: string | undefined
  readonly health?: Readonly<Record<string, ObjectHealth>> | undefined
  readonly faults?: readonly Fault[] | undefined
  readonly listeners?: readonly ReportedListener[] | undefined
  readonly lost?: readonly LostPeer[] | undefined
  readonly oldCalls?: readonly OldCall[] | undefined
  readonly operators?: readonly OperatorTicket[] | undefined
  readonly alive?: number | undefined
  readonly reportsAll?: boolean | undefined
  readonly rolledBack?: Readonly<Record<string, number>> | undefined
  readonly finish?: Readonly<Record<string, FinishStep>> | undefined
}

/** ⟨incarnation, counter⟩ are those of the record that the annex was first sent with: both only grow. */
export interface Annex extends AnnexFields {
  readonly peer: string
  readonly incarnation: number
  readonly counter: number
}

/** An annex whose signature was verified, with the signed bytes that are passed on. Immutable and shared. */
export interface SignedAnnex {
  readonly annex: Annex
  readonly bytes: Uint8Array
  /** What it adds to the digest of the annexes that a peer keeps. */
  readonly weight: number
}

export function signedAnnex(annex: Annex, bytes: Uint8Array, hash53: (text: string) => number): SignedAnnex {
  const { peer, incarnation, counter } = annex
  const weight = hash53(`annex ${peer}.${incarnation}.${counter}`)
  return { annex, bytes, weight }
}

/** Shared by all peers that publish nothing. */
export const NO_FIELDS: AnnexFields = Object.freeze({})

/** The fields after a change: the same object if nothing changed, `NO_FIELDS` if none is left. */
export function changedFields(known: AnnexFields, change: AnnexFields): AnnexFields {
  const bounded = fitTraffic(withinBounds({ ...known, ...change }), MAX_ANNEX_BYTES - ENVELOPE_BYTES)
  const said = Object.entries(bounded).filter(([, value]) => value !== undefined)
  const fields: AnnexFields = said.length === 0 ? NO_FIELDS : Object.fromEntries(said)
  return JSON.stringify(fields) === JSON.stringify(known) ? known : fields
}

/** Whether two annexes of a peer differ in more than figures of its traffic that no other peer waits for. */
export const isNews = (a: AnnexFields, b: AnnexFields): boolean =>
  a !== b && JSON.stringify({ ...a, traffic: undefined }) !== JSON.stringify({ ...b, traffic: undefined })

/** Leaves out the reports that do not fit, the least important first, and withdraws the claim that they are complete. */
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
