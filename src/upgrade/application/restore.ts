/**
 * Describes a rollback that returns to kept data (SPEC L31). It is the ordinary rollback of a release with the marker
 * `restore`, so a peer waits whether it gets the rollback before its directive, or runs a release that knows neither.
 */
import { z } from 'zod'
import { hashSchema, KEPT_COPY, nameSchema, peerIdSchema } from '../../names.ts'
import type { Manifest } from '../manifest.ts'

/** A directive with this many copies leaves room for four signatures. */
export const MAX_RESTORED_COPIES = 16

export const restoreOrderSchema = z.strictObject({
  /** The hash of the rollback. */
  target: hashSchema,
  object: nameSchema,
  /** The copy to which each peer returns. */
  copies: z.record(peerIdSchema, z.string().max(64).regex(KEPT_COPY))
})

export type RestoreOrder = z.infer<typeof restoreOrderSchema>

/** Turns the rollback of a release into one that returns to the data of version `to`. */
export const withRestore = (rollback: Manifest, to: number): Manifest => ({
  ...rollback,
  classes: rollback.classes.map(({ schedule, ...one }) => ({
    ...one,
    schedule: { ...schedule, constraints: [...schedule.constraints, { kind: 'restore', to }] }
  }))
})

export const withoutRestore = (rollback: Manifest): Manifest => ({
  ...rollback,
  classes: rollback.classes.map(({ schedule, ...one }) => ({
    ...one,
    schedule: { ...schedule, constraints: schedule.constraints.filter(({ kind }) => kind !== 'restore') }
  }))
})
