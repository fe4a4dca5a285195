/**
 * The manifest, which describes one upgrade in the upgrade log (SPEC U3 to U7). It is plain JSON with a size limit on every
 * field. It is embedded in TUF metadata, whose canonical JSON is hashed and signed.
 */
import { z } from 'zod'
import { hashSchema, nameSchema, pathSchema, versionSchema } from '../names.ts'
import { readConditionSchema, readScheduleSchema } from '../schedule/forward-compatibility.ts'
import { signedAccessSchema } from './access-control.ts'
import { needsSchema } from './permissions.ts'

export const MAX_ENTRY_BYTES = 64 * 1024
export const MAX_BUNDLE_BYTES = 1024 * 1024 * 1024
export const MAX_PIECES = 512
export const MIN_PIECE_BYTES = 256 * 1024
export const MAX_PIECE_BYTES = 4 * 1024 * 1024
export const MAX_CLASSES = 32
export const MAX_METHODS = 128
/** The maximum number of entries that one upgrade can replace. */
export const MAX_REPLACED = 16
/** The maximum number of versions, in addition to the previous one, from which a class upgrade has a migration. */
export const MAX_WAYS = 2 * MAX_REPLACED

const isDistinct = (values: readonly unknown[]): boolean => new Set(values).size === values.length

export const methodSchema = z.strictObject({
  kind: z.enum(['observer', 'mutator']),
  /** The method does not take the object's lock. It can run concurrently with any other method, and code that holds a lock may call it. */
  concurrent: z.boolean().optional(),
  /** A retry with the same id and arguments has no further effect. */
  idempotent: z.boolean().optional(),
  /**
   * For adapters only. The method uses no state, makes at most one call to the delegate, and makes no other calls. It can
   * therefore run on the caller's node.
   */
  stateless: z.boolean().optional()
})

export const interfaceSchema = z.strictObject({
  methods: z.record(nameSchema, methodSchema).refine((m) => Object.keys(m).length <= MAX_METHODS, 'too many methods'),
  /** Maps each class that the code calls to the version that the code was written against. */
  calls: z.record(nameSchema, versionSchema)
})

/** Describes an adapter: its module, its interface, and the methods of its delegate that it intercepts. */
const simulationSchema = z.strictObject({
  module: pathSchema,
  interface: interfaceSchema,
  intercepts: z.array(nameSchema).max(MAX_METHODS),
  /**
   * Whether the adapter can express calls made further down the chain as calls in its own version, so that an adapter above it
   * can intercept them.
   */
  effects: z.boolean().optional()
})

const classUpgradeSchema = z.strictObject({
  /** The class that is replaced, or null for a new class. */
  from: nameSchema.nullable(),
  to: nameSchema,
  object: pathSchema,
  interface: interfaceSchema,
  transform: pathSchema.nullable(),
  future: simulationSchema.nullable(),
  past: z.union([simulationSchema, z.literal('subtype')]).nullable(),
  schedule: readScheduleSchema,
  /** The network access and files that the code needs in addition to its state. If it is absent, the code needs neither. */
  needs: needsSchema.optional(),
  /** The allowed callers of each method. Methods that are not listed are open to all callers. */
  access: signedAccessSchema.optional(),
  /**
   * The condition under which nodes start the future adapter without waiting for a call. If it is absent, they start the
   * adapter at the first call.
   */
  simulate: readConditionSchema.optional(),
  /** The migrations from the other versions that a node may be running. Each version is identified by the hash of its entry. */
  ways: z
    .array(z.strictObject({ entry: hashSchema, transform: pathSchema.nullable() }))
    .min(1)
    .max(MAX_WAYS)
    .refine((ways) => isDistinct(ways.map((one) => one.entry)), '"ways" lists the same entry twice')
    .optional()
})

export const bundleSchema = z
  .strictObject({
    length: z.int().min(1).max(MAX_BUNDLE_BYTES),
    sha256: hashSchema,
    pieceLength: z.int().min(MIN_PIECE_BYTES).max(MAX_PIECE_BYTES),
    pieces: z.array(hashSchema).min(1).max(MAX_PIECES),
    /** The length of each piece, at most `pieceLength`. If it is absent, every piece except the last has `pieceLength`. */
    lengths: z.array(z.int().min(1)).max(MAX_PIECES).optional()
  })
  .refine(
    ({ length, pieceLength, pieces, lengths }) =>
      lengths === undefined
        ? pieces.length === Math.ceil(length / pieceLength)
        : pieces.length === lengths.length &&
          lengths.every((one) => one <= pieceLength) &&
          lengths.reduce((sum, one) => sum + one, 0) === length,
    'the pieces do not add up to the length of the bundle'
  )

export const manifestSchema = z.strictObject({
  format: z.literal(1),
  fleet: hashSchema,
  version: versionSchema,
  /** The hash of the previous version's entry. For version 1, it is the fleet's hash. */
  parent: hashSchema,
  description: z.string().max(1000),
  /** The hashes of the entries that this entry replaces. */
  replaces: z.array(hashSchema).min(1).max(MAX_REPLACED).refine(isDistinct, 'an entry is listed twice').optional(),
  classes: z
    .array(classUpgradeSchema)
    .min(1)
    .max(MAX_CLASSES)
    .refine((classes) => isDistinct(classes.map((one) => one.to)), 'a class is listed twice')
    .refine((classes) => isDistinct(classes.flatMap((one) => one.from ?? [])), 'an old class is listed twice'),
  /** A summary of the check that `pack` ran, if it ran one. It is information for the signers, not a proof. */
  checked: z
    .strictObject({
      classes: z.array(nameSchema).min(1).max(MAX_CLASSES),
      histories: z.int().min(0),
      calls: z.int().min(0),
      seed: z.int().min(0)
    })
    .optional(),
  /**
   * The time and space that each object needed in a rehearsal on real state, if one was recorded. These are estimates. They come
   * from a single copy of the state, and no peer bases a decision on them.
   */
  rehearsed: z
    .array(
      z.strictObject({
        object: nameSchema,
        transformMs: z.int().min(0),
        startMs: z.int().min(0),
        neededBytes: z.int().min(0),
        peakMemoryBytes: z.int().min(0).nullable()
      })
    )
    .min(1)
    .max(MAX_CLASSES)
    .optional(),
  bundle: bundleSchema
})

export type MethodDeclaration = z.infer<typeof methodSchema>
export type Interface = z.infer<typeof interfaceSchema>
export type Simulation = z.infer<typeof simulationSchema>
export type ClassUpgrade = z.infer<typeof classUpgradeSchema>
export type BundleTable = z.infer<typeof bundleSchema>
export type Manifest = z.infer<typeof manifestSchema>

/** A verified entry of the fleet's upgrade log. Entries are immutable and may be shared. */
export interface Entry {
  readonly version: number
  /** The entry's id, which is the hex SHA-256 of the canonical signed part. */
  readonly hash: string
  readonly parent: string
  readonly manifest: Manifest
  /** The signed metadata in the form in which peers send it, as UTF-8 JSON of at most MAX_ENTRY_BYTES. */
  readonly bytes: Uint8Array
}
