/**
 * The annex is a signed document that a peer publishes in addition to its record (SPEC O29). Peers forward an annex
 * byte for byte, whatever fields it has.
 *
 * Its size is limited. The safety fields and the peer's own fields are always included. The directives, the acceptances, the
 * reports (`annex-reports.ts`) and the traffic figures share the remaining space, in that order.
 */

import { z } from 'zod'
import { countSchema as count, nameSchema, peerIdSchema, peerNameSchema, versionSchema } from '../../names.ts'
import { startIdSchema } from '../../schedule/markers.ts'
import { directiveKindSchema, MAX_DIRECTIVE_BYTES, MAX_DIRECTIVES } from '../../statements/statement.ts'
import { FINDING_LEVELS, MAX_ACCEPTANCE_BYTES, MAX_ACCEPTANCES } from '../../upgrade/peer-rehearsal.ts'
import { patchReportSchema, reportFields } from './annex-reports.ts'
import { codeFaultsSchema } from './code-faults.ts'
import { addressesSchema, byObjectSchema, lenient } from './record.ts'
import { releaseFactsSchema } from './release-facts.ts'
import { claimSchema, MAX_SUCCESSORS, runFactsSchema, successorSchema } from './run-facts.ts'
import { isSameJson } from './same-json.ts'
import { smokeTestSchema } from './smoke-facts.ts'
import { fitTraffic, trafficSchema } from './traffic-report.ts'
import { conditionSchema, MAX_RESTART_RESULTS, restartResultSchema, turnSchema, unreadinessSchema } from './turn.ts'

export * from './annex-reports.ts'

/** This limit must never change, because every release has to forward the annexes of every other release. */
export const MAX_ANNEX_BYTES = 8 * 1024

/** An upper bound for the size of the signature, the peer's id and its counters. */
const ENVELOPE_BYTES = 256

/** The alert rule `UpstartPeerDown` looks back this far. */
export const MAX_MAY_BE_OFF_MS = 30 * 86_400_000
export const MAX_KEPT_BUNDLES = 64
export const MAX_RELEASED_ATTEMPTS = 4
/** The maximum size of all reports in one annex, as JSON. It leaves room for `traffic`, which guards read. */
const MAX_REPORT_BYTES = 4 * 1024

/**
 * A server's progress with `upstart finish` (SPEC X9). `agreed` means that the server has durably given up the option to roll
 * back. `done` means that its hook has succeeded.
 */
const finishStepSchema = z.object({ version: versionSchema, step: z.enum(['agreed', 'done']) })

export type FinishStep = Readonly<z.infer<typeof finishStepSchema>>

/** The fields from which other members decide whether they may stop, roll back or finish. Only the core writes them. */
const safetyFields = {
  /** For each object, the last rollback of a server that was applied to its existing data (SPEC X8). */
  rolledBack: lenient(byObjectSchema(versionSchema)),
  /** For each object, the newest version with `while-mixed` or `finish` that precedes this member's first version (SPEC X8). */
  joinedAfter: lenient(byObjectSchema(versionSchema)),
  /** For each object, the last version of a server that has stayed ready for its minimum time without a crash (SPEC X4). */
  stayedReady: lenient(byObjectSchema(versionSchema)),
  finish: lenient(byObjectSchema(finishStepSchema)),
  /** The last released permit attempt of each group member whose own record shows a lower number (SPEC P15). */
  releasedAttempts: lenient(z.record(peerIdSchema, count)),
  conditions: lenient(byObjectSchema(conditionSchema)),
  unreadiness: lenient(byObjectSchema(unreadinessSchema)),
  /** The unready servers whose `ready` hook has exceeded its time limit. This only selects advice. */
  probeTimeouts: lenient(byObjectSchema(z.boolean())),
  /** The turn that the peer holds or waits for, and the results from which `upstart restart` continues (SPEC X21, X22). */
  turn: lenient(turnSchema),
  restarts: lenient(z.array(restartResultSchema).max(MAX_RESTART_RESULTS)),
  /** For each object, the last version that failed here, with the retries before it and its rehearsal's finding (SPEC S58). */
  lastFailures: lenient(
    byObjectSchema(z.object({ version: versionSchema, retries: count, finding: z.enum(FINDING_LEVELS).optional() }))
  ),
  /** How many retries the peer knows for the versions that it runs or awaits, if any (SPEC S58). */
  retries: lenient(z.array(z.object({ version: versionSchema, count }))),
  /** The versions against which the peer had stored a report that is now damaged (SPEC S58). */
  lostReports: lenient(z.array(versionSchema)),
  /** The removed objects that the record no longer lists, but whose processes may not have ended yet (SPEC L30). */
  removing: lenient(z.array(nameSchema)),
  /** The newest releases that hosts have served (SPEC L46). */
  releases: lenient(releaseFactsSchema),
  /** For each object whose release has a smoke test, how that test stands on this host (SPEC L53). */
  smokeTests: lenient(byObjectSchema(smokeTestSchema)),
  /** For each object, the version whose soak lasts until this canary has compared its data again (SPEC L58). */
  comparing: lenient(byObjectSchema(versionSchema)),
  /** The failures of a version's adapters and outgoing calls on this peer, and the values that it has blanked (SPEC S68, L58). */
  codeFaults: lenient(codeFaultsSchema),
  /** What the peer knows about the runs of `migrateOnce` (SPEC L41). */
  runs: lenient(runFactsSchema),
  /** The claim with which a restarted peer keeps its runs, and the claims of other peers that it has witnessed (SPEC L43). */
  claim: lenient(claimSchema),
  successors: lenient(z.array(successorSchema).max(MAX_SUCCESSORS))
}

/** The fields that say who the peer is, how it is reached, and what its release can do. Like the safety fields, they are never omitted. */
const peerFields = {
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
  /** The release of upstart-peer that the peer runs, with its commit. */
  release: lenient(z.string().regex(/^[\w.+-]{1,64}$/)),
  /** The setting `may-be-off`, which only the status reads (SPEC C52). */
  mayBeOffMs: lenient(count.max(MAX_MAY_BE_OFF_MS)),
  /** When another peer lists this peer as lost, this peer raises the number to show that it is still running. */
  alive: lenient(count),
  /** Whether the reports are complete. */
  reportsAll: lenient(z.boolean()),
  /** These four flags decide nothing. They only fill deprecated fields of the status. */
  appliesMinReady: lenient(z.boolean()),
  takesTurns: lenient(z.boolean()),
  repairsInTurn: lenient(z.boolean()),
  dropsDirectives: lenient(z.boolean()),
  /** Whether the peer reads the acceptances of single findings. */
  takesAcceptances: lenient(z.boolean()),
  /** The kinds of directive that the peer obeys. */
  obeys: lenient(z.array(directiveKindSchema)),
  /** Identifies this start of the peer, for the orders of `migrateOnce`. */
  startId: lenient(startIdSchema),
  /** The patches of its host, on which the timers of other hosts depend. */
  patch: lenient(patchReportSchema)
}

/** The figures that guards read. If an object's figures are omitted, guards use the counts in the record instead (SPEC S52). */
const trafficFields = {
  traffic: lenient(trafficSchema),
  trafficRevision: lenient(count),
  countsTraffic: lenient(z.boolean())
}

export const HELD_HASH_LENGTH = 8
export const MAX_OFFERED = 2

const hashesSchema = (maxCount: number) => z.array(z.string().length(HELD_HASH_LENGTH)).max(maxCount)

/** The abbreviated hashes of the documents that the peer passes on, and some of the documents that other peers lack. */
const listingSchema = (maxCount: number, maxBytes: number) =>
  z.object({
    held: hashesSchema(maxCount),
    /** Continues `held`, whose limit the previous release enforces. */
    further: hashesSchema(maxCount).optional(),
    /** The documents that another peer lists, and that this peer has but does not pass on (SPEC T20). */
    dropped: hashesSchema(maxCount).optional(),
    offered: z.array(z.string().max(maxBytes)).max(MAX_OFFERED)
  })

export type DocumentListing = Readonly<z.infer<ReturnType<typeof listingSchema>>>

export const listPassedOn = (listing: DocumentListing | undefined): string[] => [
  ...(listing?.held ?? []),
  ...(listing?.further ?? [])
]

/** Lists the documents that the author of a listing need not be offered. */
export const listReceived = (listing: DocumentListing | undefined): string[] => [
  ...listPassedOn(listing),
  ...(listing?.dropped ?? [])
]

const documentFields = {
  /** The acceptances for unfinished versions (SPEC L24). */
  acceptances: lenient(listingSchema(MAX_ACCEPTANCES, MAX_ACCEPTANCE_BYTES)),
  /** The directives that have neither lapsed nor been dropped (SPEC T18). */
  directives: lenient(listingSchema(MAX_DIRECTIVES, MAX_DIRECTIVE_BYTES))
}

export type DocumentField = keyof typeof documentFields

export const abbreviateHash = ({ hash }: { readonly hash: string }): string => hash.slice(0, HELD_HASH_LENGTH)

/** The fields that this release understands. */
const fields = { ...safetyFields, ...peerFields, ...documentFields, ...reportFields, ...trafficFields }

export const annexSchema = z.object({ peer: peerIdSchema, incarnation: count, counter: count, ...fields })

export type AnnexFields = { readonly [Name in keyof typeof fields]?: Readonly<z.infer<(typeof fields)[Name]>> }

/** The fields that the daemon may set with an `annex` event. */
export type DriverFields = Omit<AnnexFields, keyof typeof safetyFields | DocumentField>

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
  const bounded = fitTraffic(fitReports(fitDocuments({ ...known, ...change })), MAX_ANNEX_BYTES - ENVELOPE_BYTES)
  const said = Object.entries(bounded).filter(([, value]) => value !== undefined)
  const fields: AnnexFields = said.length === 0 ? NO_FIELDS : Object.fromEntries(said)
  return isSameJson(fields, known) ? known : fields
}

const withoutRoutine = (fields: AnnexFields): AnnexFields => ({ ...fields, traffic: undefined, waits: undefined })

/** Whether two annexes of a peer differ in anything that another peer may wait for. No peer waits for `traffic` or `waits`. */
export const isNews = (a: AnnexFields, b: AnnexFields): boolean =>
  a !== b && !isSameJson(withoutRoutine(a), withoutRoutine(b))

const REPORTS = Object.keys(reportFields) as (keyof typeof reportFields)[]

export function jsonBytes(value: unknown): number {
  const text = JSON.stringify(value) ?? ''
  // Every change of an annex measures it several times, and encoding costs much more than this test.
  return /^[ -~]*$/.test(text) ? text.length : new TextEncoder().encode(text).byteLength
}

/** Returns the number of bytes that are left for the contents of these reports. */
function measureRoom(fields: AnnexFields, reports: readonly string[]): number {
  // The names of the reports need space too, and the two flags become one character longer when they turn false.
  const emptied = Object.fromEntries(reports.map((name) => [name, []]))
  const essential = { ...fields, ...emptied, traffic: undefined, reportsAll: false, countsTraffic: false }
  return MAX_ANNEX_BYTES - ENVELOPE_BYTES - jsonBytes(essential)
}

/** Omits the acceptances if there is no room, then the offer of directives, and then their list. */
function fitDocuments(fields: AnnexFields): AnnexFields {
  const { acceptances, directives } = fields
  if ((acceptances ?? directives) === undefined || measureRoom(fields, REPORTS) >= 0) return fields
  if (acceptances !== undefined) return fitDocuments({ ...fields, acceptances: undefined })
  const { offered, ...lists } = directives!
  return fitDocuments({ ...fields, directives: offered.length === 0 ? undefined : { ...lists, offered: [] } })
}

/** Omits the reports that do not fit, starting with the least important. If any is omitted, `reportsAll` becomes false. */
function fitReports(fields: AnnexFields): AnnexFields {
  const present = REPORTS.filter((name) => fields[name] !== undefined)
  if (present.length === 0) return fields
  let left = Math.min(MAX_REPORT_BYTES, measureRoom(fields, present))
  let isComplete = true
  const fits = (item: unknown): boolean => {
    const bytes = jsonBytes(item) + 1
    const isSmallEnough = bytes <= left
    if (isSmallEnough) left -= bytes
    else isComplete = false
    return isSmallEnough
  }
  const fitting = (report: unknown): unknown => {
    if (typeof report !== 'object' || report === null) return fits(report) ? report : undefined
    const kept = (Array.isArray(report) ? report : Object.entries(report)).filter(fits)
    if (kept.length === 0) return undefined
    return Array.isArray(report) ? kept : Object.fromEntries(kept)
  }
  const reports = Object.fromEntries(present.map((name) => [name, fitting(fields[name])]))
  return { ...fields, ...reports, ...(isComplete || fields.reportsAll === undefined ? {} : { reportsAll: false }) }
}
