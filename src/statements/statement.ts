/**
 * The schema of statements, which are signed operator commands such as pause, approve, abort and the roster of a group (SPEC T7
 * to T9). Statements form a set rather than a chain, so operators on two sides of a network partition cannot create a fork.
 *
 * A statement can gain fields (SPEC U5), but no kind can be added, because its kind decides who may sign it. A new command is a *directive*,
 * which a peer verifies, stores and relays even if it does not know the kind (SPEC T18).
 */

import { z } from 'zod'
import { type AnnexDocument, sha256 } from '../canonical-json.ts'
import { Refusal } from '../errors.ts'
import { groupSchema, hashSchema, labelsSchema, MAX_GROUP_MEMBERS, nameSchema, peerIdSchema } from '../names.ts'
import { startIdSchema } from '../schedule/markers.ts'
import type { UnknownFields } from '../unknown-fields.ts'
import { type RestoreOrder, restoreOrderSchema } from '../upgrade/application/restore.ts'
import { type DownloadOrder, downloadOrderSchema, type RecoveryOrder, recoveryOrderSchema } from './recovery-order.ts'

export const MAX_STATEMENT_BYTES = 16 * 1024

const common = {
  format: z.literal(1),
  fleet: hashSchema,
  /**
   * Distinguishes the statements that were signed by the same keys. Two different statements with the same sequence number are
   * an equivocation.
   */
  sequence: z.int().min(1).max(Number.MAX_SAFE_INTEGER),
  note: z.string().max(300)
}

export const statementBodySchema = z.discriminatedUnion('what', [
  /** Lists the members of a group, who grant upgrade permits to each other. Rosters are numbered from 1 without gaps. */
  z.strictObject({
    ...common,
    what: z.literal('roster'),
    group: groupSchema,
    number: z.int().min(1).max(1_000_000),
    members: z
      .array(peerIdSchema)
      .min(1)
      .max(MAX_GROUP_MEMBERS)
      .refine((m) => new Set(m).size === m.length, 'a member is listed more than once')
  }),
  /**
   * Stops peers from beginning the upgrade `target`, or any upgrade if `target` is null. `of` limits the pause to one peer, to
   * peers with certain labels, or to one class (by its old or new name). If several limits are given, all must match.
   */
  z.strictObject({
    ...common,
    what: z.literal('pause'),
    target: hashSchema.nullable(),
    of: z
      .strictObject({
        peer: peerIdSchema.optional(),
        labels: labelsSchema.optional(),
        class: nameSchema.optional()
      })
      .optional()
  }),
  /** Makes peers ignore the condition in this upgrade's schedule. Constraints and pauses still apply. */
  z.strictObject({ ...common, what: z.literal('hasten'), target: hashSchema }),
  /** Permanently stops `target` and its successors on peers that have not committed them yet. An abort cannot be lifted. */
  z.strictObject({ ...common, what: z.literal('abort'), target: hashSchema }),
  /** Satisfies the `manual` condition in an upgrade's schedule. */
  z.strictObject({ ...common, what: z.literal('approve'), target: hashSchema }),
  /**
   * Allows one more attempt at `target` where it has failed, on one peer or on all. With `discardFuture`, the peer also
   * discards future simulation objects that have missed calls.
   */
  z.strictObject({
    ...common,
    what: z.literal('retry'),
    target: hashSchema,
    peer: peerIdSchema.nullable(),
    discardFuture: z.boolean().optional()
  }),
  /**
   * Stops serving the version that `target` introduced, and all older versions. With `callers`, peers may still run the
   * simulation objects of those versions for their own outgoing calls.
   */
  z.strictObject({ ...common, what: z.literal('retire'), target: hashSchema, callers: z.boolean() }),
  /**
   * Declares that a peer is permanently gone. Under all rosters up to number `roster`, the peer holds no permit and cannot get
   * one, and its group does not wait for it.
   */
  z.strictObject({
    ...common,
    what: z.literal('exclude'),
    group: groupSchema,
    peer: peerIdSchema,
    roster: z.int().min(1).max(1_000_000)
  }),
  /** Tells a peer to finish any upgrade in progress, notify its neighbours, and exit. Its data is kept. */
  z.strictObject({ ...common, what: z.literal('leave'), peer: peerIdSchema }),
  /** Allows peers to delete the bundle of `target` unless they need it themselves. */
  z.strictObject({ ...common, what: z.literal('forget'), target: hashSchema }),
  /**
   * Revokes a peer's tickets up to a given number. A revocation cannot be lifted, but a ticket with a higher number admits the
   * peer again.
   */
  z.strictObject({
    ...common,
    what: z.literal('revoke'),
    peer: peerIdSchema,
    upTo: z.int().min(1).max(Number.MAX_SAFE_INTEGER)
  }),
  /** Lifts one pause, named by its hash. */
  z.strictObject({ ...common, what: z.literal('resume'), lifts: hashSchema })
])

export type StatementBody = z.infer<typeof statementBodySchema>

/** A verified statement. It is immutable, so peers in one process can share it. */
export interface Statement {
  /** The SHA-256 hash of the signed part in canonical form, in hex. */
  readonly hash: string
  /** The ids of the keys that signed the statement, sorted. */
  readonly keys: readonly string[]
  readonly body: StatementBody
  /** The expiry time, in Unix milliseconds. It only has an effect on pauses. */
  readonly expires: number
  readonly bytes: Uint8Array
  readonly unknown?: UnknownFields | undefined
}

export { appliesTo, type PauseSubject } from './pause-scope.ts'

// ---- directives

/** These limits must never change, because every release has to store and offer the directives of every other release. */
export const MAX_DIRECTIVE_BYTES = 3 * 1024
export const MAX_DIRECTIVES = 64

/** Canonical JSON has no fractions. */
const scalarSchema = z.union([z.string(), z.int(), z.boolean(), z.null()])
const nestedIn = (inner: z.ZodType): z.ZodType => z.union([scalarSchema, z.array(inner), z.record(z.string(), inner)])

export const directiveKindSchema = z.string().regex(/^[a-z][a-z-]{0,19}$/)

/** What all kinds have in common. The other fields of a kind may be nested up to three levels deep. */
export const directiveBodySchema = z
  .object({
    ...common,
    what: directiveKindSchema,
    /** The role whose keys must sign the directive. */
    role: z.enum(['root', 'targets', 'operator', 'control', 'admission'])
  })
  .catchall(nestedIn(nestedIn(nestedIn(scalarSchema))))

export type DirectiveBody = z.infer<typeof directiveBodySchema>

/** A directive with this many runs of `migrateOnce` leaves room for four signatures. */
export const MAX_OVERRIDDEN_RUNS = 32

export const runIdSchema = z.string().regex(/^[0-9a-f]{16}$/)

const runOrderSchema = z.strictObject({
  /** The hash of the release. */
  target: hashSchema,
  peer: peerIdSchema,
  startId: startIdSchema,
  /** The runs that the operator declares to be over, although no peer knows their outcome. */
  overrides: z.array(runIdSchema).max(MAX_OVERRIDDEN_RUNS)
})
const runStopSchema = z.strictObject({ run: runIdSchema })
const hostRemovalSchema = z.strictObject({ object: nameSchema, peer: peerIdSchema })

export type HostRemoval = z.infer<typeof hostRemovalSchema>
export type RunOrder = z.infer<typeof runOrderSchema>
export type RunStop = z.infer<typeof runStopSchema>

/** The kinds that this release obeys, each with the role that must sign it and with its own fields. */
export const DIRECTIVE_KINDS = {
  /** Permanently ends a service on all peers. `object` is the name of its first class (SPEC L30). */
  remove: { role: 'operator', fields: z.strictObject({ object: nameSchema }) },
  /** Permanently ends a service on one peer (SPEC S67). */
  'remove-from': { role: 'operator', fields: hostRemovalSchema },
  /** Tells some peers to take a rollback on a kept copy of their data. The keys that sign the rollback sign it too (SPEC L31). */
  restore: { role: 'targets', fields: restoreOrderSchema },
  /** Tells one peer to put data of an earlier state back into the present one (SPEC L57). */
  recover: { role: 'targets', fields: recoveryOrderSchema },
  /** Lets one client read an earlier state of one peer (SPEC L57). */
  download: { role: 'targets', fields: downloadOrderSchema },
  /** Orders a further run of a release's `migrateOnce` (SPEC L44). */
  'migrate-again': { role: 'operator', fields: runOrderSchema },
  /** Ends a run of `migrateOnce` (SPEC L44). */
  'stop-migration': { role: 'operator', fields: runStopSchema }
} as const

export type DirectiveKind = keyof typeof DIRECTIVE_KINDS

export const isKnownKind = (what: string): what is DirectiveKind => Object.hasOwn(DIRECTIVE_KINDS, what)

/** Returns the object that a verified directive removes, or undefined if the directive is of another kind. */
export const removedBy = (body: DirectiveBody): string | undefined =>
  body.what === 'remove' ? (body.object as string) : undefined

export const hostRemovalOf = (body: DirectiveBody): HostRemoval | undefined =>
  body.what === 'remove-from' ? (body as DirectiveBody & HostRemoval) : undefined

/** Returns the order of a verified directive, or undefined if the directive is of another kind. */
export const restoreOrderOf = (body: DirectiveBody): RestoreOrder | undefined =>
  body.what === 'restore' ? (body as DirectiveBody & RestoreOrder) : undefined

export const recoveryOrderOf = (body: DirectiveBody): RecoveryOrder | undefined =>
  body.what === 'recover' ? (body as DirectiveBody & RecoveryOrder) : undefined

export const downloadOrderOf = (body: DirectiveBody): DownloadOrder | undefined =>
  body.what === 'download' ? (body as DirectiveBody & DownloadOrder) : undefined

export const runOrderOf = (body: DirectiveBody): RunOrder | undefined =>
  body.what === 'migrate-again' ? (body as DirectiveBody & RunOrder) : undefined

export const stoppedRunOf = (body: DirectiveBody): string | undefined =>
  body.what === 'stop-migration' ? (body['run'] as string) : undefined

/** The refusal of a new version of a removed service. */
export const refuseRemovedName = (name: string): Refusal =>
  new Refusal('UnknownClass', `the service ${name} has been removed, and its name stays taken`, {
    fix: 'deploy the service under another name'
  })

export type Directive = AnnexDocument<DirectiveBody>

/**
 * Returns the target of the statement that `upstart finish` signs. That statement is an `approve`, which every release stores
 * and relays. The target differs from the entry's own hash, so that the statement does not also satisfy a `manual()` condition
 * of the upgrade.
 */
export function finishTarget(entryHash: string): string {
  return sha256(`finish ${entryHash}`)
}
