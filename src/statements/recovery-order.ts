/** The fields of the directives with which an operator gets data back from a host's earlier state (SPEC L57). */
import { z } from 'zod'
import { countSchema, nameSchema, peerIdSchema, versionSchema } from '../names.ts'

export const MAX_ITEMS = 32

const stateNameSchema = z.string().regex(/^[a-z0-9-]{1,64}$/)
const itemSchema = z.string().min(1).max(1024)

export const selectionSchema = z.strictObject({
  state: stateNameSchema,
  /** The items, in the syntax of `loses`. An empty list selects everything, and is only for looking. */
  only: z.array(itemSchema).max(MAX_ITEMS),
  overwrite: z.boolean().optional(),
  /** A later state. Whatever has changed since then is a later write, and stays. */
  unchangedSince: stateNameSchema.optional(),
  /** The version whose migration has done the damage. What it makes of a copy takes the place of `unchangedSince`. */
  damagedBy: versionSchema.optional(),
  /** Whether the last numbered rows or items, if they differ, are the earlier ones or have only taken their ids. */
  ids: z.enum(['same', 'reused']).optional(),
  /** The earlier name of an item, and its present one. */
  renamed: z
    .array(z.tuple([itemSchema, itemSchema.refine((name) => !name.split('/').includes('..'))]))
    .max(MAX_ITEMS)
    .optional(),
  /** The migrations in between through which the state of a class passes. @default forms */
  migrations: z.enum(['all', 'forms', 'none']).optional()
})

export type Selection = z.infer<typeof selectionSchema>

const orderFields = {
  object: nameSchema,
  peer: peerIdSchema,
  /** The host ignores an order that arrives after this time, in Unix seconds. No peer needs it from then on. */
  until: countSchema
}

/** It names one process of the peer, so that neither a restart nor a restored backup carries it out again. */
export const recoveryOrderSchema = selectionSchema.extend({
  ...orderFields,
  incarnation: countSchema,
  /** The version that the peer runs. */
  version: versionSchema
})

export type RecoveryOrder = z.infer<typeof recoveryOrderSchema>

export const downloadOrderSchema = z.strictObject({
  ...orderFields,
  state: stateNameSchema,
  /** The temporary identity of the command that may read the state. */
  client: peerIdSchema
})

export type DownloadOrder = z.infer<typeof downloadOrderSchema>
