/**
 * The markers, which state facts about a version in the list of its constraints (SPEC S57). Manifests have no fields for them, and that
 * list is the one place where a peer tolerates what it does not know: it stores the entry, and waits instead of installing it.
 * Markers are never evaluated. `src/upgrade/version-facts.ts` decodes them. Other code touches them only to sign or to display them.
 *
 * A new fact goes into the bundle, and `requires` names the feature that a peer needs for it. The only exceptions are the hosts that
 * `deploy` names. Peers need those without the bundle, and the bundle must not depend on the moment at which it is built (B12).
 */
import { z } from 'zod'
import { peersInReason } from '../format.ts'
import { hashSchema, peerIdSchema, versionSchema } from '../names.ts'

export const MAX_PORT = 65_535
/** The maximum number of ports that a peer listens on for one server. */
export const MAX_PORTS = 16

export type Marker =
  | ServerConstraint
  /** Lists some optional fields that a server's recipe uses (SPEC X1). Signed schedules contain it, but no peer depends on it. */
  | { kind: 'recipe'; uses: RecipeField[] }
  | UnitConstraint
  /**
   * Marks the rollback of a server, which restores the code of version `to`. Each member checks that its current version allows
   * the downgrade (SPEC X8).
   */
  | { kind: 'downgrade'; to: number }
  /** Marks a rollback that returns to the kept data of version `to`. A peer with newer data waits for a directive (SPEC L31). */
  | { kind: 'restore'; to: number }
  | RunHost
  | PassedHosts
  | FirstHosts
  | SharedCode
  /** Names the features that a peer must have. */
  | { kind: 'requires'; features: string[] }

export const RECIPE_FIELDS = ['timeouts', 'variables', 'afterAbort'] as const
export type RecipeField = (typeof RECIPE_FIELDS)[number]

/** Marks a class as a server (SPEC X1). `pack` adds it. */
export interface ServerConstraint {
  kind: 'server'
  /** Each pair is a port on the peer, and the server's port to which it is forwarded. */
  ports?: [outer: number, inner: number][]
  /** These three fields say which hooks the recipe defines. */
  leader?: true
  beforeStop?: true
  finish?: true
  /** How the author has restricted the rollback from this version. */
  undo?: 'never' | 'while-mixed'
}

/** `pack` adds it next to the `server` constraint. */
export interface UnitConstraint {
  kind: 'unit'
  name: string
  /** The version of each package. It is part of the manifest, so that the signers see what the hosts will install. */
  packages?: Record<string, string>
}

export const MAX_PACKAGES = 32

const UNIT = 'expected the full name of a service unit, like "redis-server.service"'
export const unitNameSchema = z.string(UNIT).regex(/^[A-Za-z0-9][\w:.@-]{0,150}\.service$/, UNIT)

const VERSION = 'expected an exact version, as "apt-cache policy" prints it'
export const packagesSchema = z.record(
  z.string().regex(/^[a-z0-9][a-z0-9+.-]{1,99}$/),
  z.string(VERSION).regex(/^\d[A-Za-z0-9.+:~-]{0,99}$/, VERSION),
  'expected Debian packages with their versions, like { "redis-server": "5:7.0.15-1~deb12u10" }'
)

const unitConstraintSchema = z.strictObject({
  kind: z.literal('unit'),
  name: unitNameSchema,
  packages: packagesSchema.refine((packages) => Object.keys(packages).length <= MAX_PACKAGES).optional()
})

const portSchema = z.int().min(1).max(MAX_PORT)

/** A random string that a peer draws at each start. A process on a restored or emptied disk therefore never has an earlier one. */
export const startIdSchema = z.string().regex(/^[\w-]{1,16}$/)

/** The marker with which a release names the peer that runs its `migrateOnce` (SPEC L40). */
const runHostSchema = z.strictObject({
  kind: z.literal('migrateOnce'),
  peer: peerIdSchema,
  /** The process of that peer that the signer has seen. Only it and its successors can know that the run has not begun yet. */
  startId: startIdSchema,
  /** Whether the operator has ordered the run without a hand-over from the hosts of the earlier runs. */
  takesOver: z.literal(true).optional()
})

export type RunHost = z.infer<typeof runHostSchema>

/** No more canaries than this are judged (SPEC S8). */
export const MAX_NAMED_HOSTS = 64

const namedHostsSchema = z.array(peerIdSchema).min(1).max(MAX_NAMED_HOSTS).readonly()

/** The marker with which an operator lets `migrateOnce` begin although some hosts lack the preceding release (SPEC L50). */
const passedHostsSchema = z.strictObject({ kind: z.literal('migrateWithout'), peers: namedHostsSchema })

export type PassedHosts = z.infer<typeof passedHostsSchema>

/** The marker with which a release names the hosts that take the first places, in their order (SPEC S69). */
const firstHostsSchema = z.strictObject({
  kind: z.literal('firstHosts'),
  peers: namedHostsSchema,
  /** The number of hosts that the service had. It says which share of a first wave the named hosts fill. */
  among: z.int().min(1)
})

export type FirstHosts = z.infer<typeof firstHostsSchema>

const sharedEntriesSchema = z.array(hashSchema).max(16).readonly()

/** The marker with which a release names the earlier entries whose bundles it needs (SPEC U36). */
const sharedCodeSchema = z.strictObject({
  kind: z.literal('sharesCode'),
  /** Their bundles hold some of its files. */
  files: sharedEntriesSchema,
  /** Their bundles hold the files that its rollback restores. */
  rollback: sharedEntriesSchema
})

export type SharedCode = z.infer<typeof sharedCodeSchema>

const requirementSchema = z.strictObject({
  kind: z.literal('requires'),
  features: z
    .array(z.string().regex(/^[a-z][a-z0-9-]{0,63}$/))
    .min(1)
    .max(64)
})

export const markerSchemas = [
  z.strictObject({
    kind: z.literal('server'),
    ports: z
      .array(z.tuple([portSchema, portSchema]))
      .max(MAX_PORTS)
      .optional(),
    leader: z.literal(true).optional(),
    beforeStop: z.literal(true).optional(),
    finish: z.literal(true).optional(),
    undo: z.enum(['never', 'while-mixed']).optional()
  }),
  z.strictObject({
    kind: z.literal('recipe'),
    uses: z.array(z.enum(RECIPE_FIELDS)).min(1).max(RECIPE_FIELDS.length)
  }),
  unitConstraintSchema,
  z.strictObject({ kind: z.literal('downgrade'), to: versionSchema }),
  z.strictObject({ kind: z.literal('restore'), to: versionSchema }),
  runHostSchema,
  passedHostsSchema,
  firstHostsSchema,
  sharedCodeSchema,
  requirementSchema
] as const

const MARKER_KINDS: ReadonlySet<string> = new Set(markerSchemas.map(({ shape }) => shape.kind.value))

export const isMarker = (constraint: { kind: string }): constraint is Marker => MARKER_KINDS.has(constraint.kind)

/** Whether `pack` derives a marker from a server's recipe. These markers go wherever the recipe goes, such as into a rollback. */
export const isOfRecipe = ({ kind }: { kind: string }): boolean =>
  kind === 'server' || kind === 'recipe' || kind === 'unit'

/** Whether `deploy` derives a marker from the state of the fleet, and hands it to `pack` as part of the schedule. */
export const namesHosts = ({ kind }: { kind: string }): boolean =>
  kind === 'migrateOnce' || kind === 'migrateWithout' || kind === 'firstHosts'

/** Says what a marker means for the roll-out, or returns undefined if it has no bearing on it. */
export function describeMarker(marker: Marker): string | undefined {
  switch (marker.kind) {
    case 'server':
      return `each member must become ready again${marker.leader === true ? ', and the leader goes last' : ''}`
    case 'recipe':
      return `the recipe uses ${marker.uses.join(', ')}`
    case 'unit':
      return `the host must let its peer manage ${marker.name}`
    case 'downgrade':
      return 'only where the server allows the downgrade'
    case 'restore':
      return 'only on the hosts that "upstart undo --restore-data" has covered'
    case 'migrateOnce':
      return 'only after "migrateOnce" has succeeded'
    case 'migrateWithout':
      return `"migrateOnce" does not wait for ${peersInReason(...marker.peers)}`
    case 'firstHosts':
    case 'sharesCode':
      return undefined
    case 'requires':
      return `only on peers that support ${marker.features.join(', ')}`
  }
}
