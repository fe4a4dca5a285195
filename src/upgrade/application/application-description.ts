/**
 * The description of an application's version, which is a JSON document in its bundle (SPEC Y34). Manifests cannot gain new fields,
 * so every new fact about an application goes here. Readers ignore the fields that they do not know. A fact that must not be ignored
 * comes with a feature in `requires`, and a peer that lacks the feature refuses the version before it stops anything.
 */
import { z } from 'zod'
import { Refusal } from '../../errors.ts'
import { exactDuration, parseDuration } from '../../schedule/duration.ts'
import { tryParseJson } from '../../text-decoding.ts'
import { commandSchema } from '../program-fields.ts'
import { type Application, byWorkerSchema, workerFields } from './application.ts'

export const DESCRIPTION_FILE = 'upstart-application.json'

/** The features that a description can require, each with the first release of upstart-peer that has it, and the keys that need it. */
export const FEATURES = {
  overlap: { since: '0.6.0', keys: ['overlap'] },
  assets: { since: '0.6.0', keys: ['assets'] },
  'time-limits': { since: '0.6.0', keys: ['startsWithin', 'stopsWithin'] },
  workers: { since: '0.6.0', keys: ['workers'] },
  'migrate-once': { since: '0.6.0', keys: ['migrateOnce'] },
  caches: { since: '0.6.0', keys: ['caches'] },
  'skip-noop-migrate': { since: '0.6.0', keys: ['skipNoopMigrate'] }
} as const satisfies Record<string, { since: string; keys: readonly (keyof Application)[] }>

export type Feature = keyof typeof FEATURES

const DEFAULT_START_MS = 60_000
export const DEFAULT_STOP_MS = 30_000
/** Timers overflow after 24 days. */
const limitSchema = z
  .number()
  .min(1)
  .max(2 ** 30)

const assetsSchema = z.object({
  /** The directory for each prefix of request paths. */
  directories: z.record(z.string(), z.string()),
  /** The symlinks whose targets the archive has in their place. */
  symlinks: z.array(z.string()).optional()
})

export type AssetsDescription = z.infer<typeof assetsSchema>

const descriptionSchema = z.object({
  requires: z.array(z.string().max(64)).max(64),
  /** It is present if the version starts next to the old one. `scratch` tells the peer which files the old one may leave behind. */
  overlap: z.object({ scratch: z.array(z.string()) }).optional(),
  assets: assetsSchema.optional(),
  /** How long the application may take to become healthy, in milliseconds. */
  startMs: limitSchema.default(DEFAULT_START_MS),
  /** The time between SIGTERM and SIGKILL, in milliseconds. */
  stopMs: limitSchema.default(DEFAULT_STOP_MS),
  workers: byWorkerSchema(z.object(workerFields)).optional(),
  migrateOnce: commandSchema.optional(),
  caches: z.array(z.string()).optional(),
  skipNoopMigrate: z.boolean().optional()
})

/** The descriptions by the path of the generated module that they belong to. A version's object and its migration both have one. */
const documentSchema = z.object({ modules: z.record(z.string(), descriptionSchema.loose()) })

export type ApplicationDescription = z.infer<typeof descriptionSchema>
/** What a bundle stores. It leaves the defaults to the peer, where an update can change them. */
export type WrittenDescription = z.input<typeof descriptionSchema>

type DescribedKey = (typeof FEATURES)[Feature]['keys'][number]
/** The keys of an application or of its service file, which differ in the form of some values. */
export type DescribedFields = { readonly [Key in DescribedKey]?: unknown }

export function listFeatures(fields: DescribedFields): Feature[] {
  const isUsed = (feature: Feature): boolean => FEATURES[feature].keys.some((key) => (fields[key] ?? false) !== false)
  return (Object.keys(FEATURES) as Feature[]).filter(isUsed)
}

/** Separates the description from the fields that are compiled into the bundle, which peers of release 0.5.0 read strictly. */
export function describeApplication(application: Application): { compiled: Application; written: WrittenDescription } {
  const { startsWithin, stopsWithin, overlap, workers, migrateOnce, assets, assetSymlinks, ...others } = application
  const { caches, skipNoopMigrate, ...compiled } = others
  const written = {
    requires: listFeatures(application),
    ...(overlap === true && { overlap: { scratch: compiled.scratch } }),
    ...(assets !== undefined && { assets: { directories: assets, symlinks: assetSymlinks } }),
    ...(startsWithin !== undefined && { startMs: parseDuration(startsWithin)! }),
    ...(stopsWithin !== undefined && { stopMs: parseDuration(stopsWithin)! }),
    ...(workers !== undefined && { workers }),
    ...(migrateOnce !== undefined && { migrateOnce }),
    ...(caches !== undefined && { caches }),
    ...(skipNoopMigrate === true && { skipNoopMigrate })
  }
  return { compiled, written }
}

/** Reverses `describeApplication`. */
export const withDescribedFields = (
  compiled: Application,
  { overlap, startMs, stopMs, workers, migrateOnce, assets, caches, skipNoopMigrate }: WrittenDescription
): Application => ({
  ...compiled,
  ...(overlap !== undefined && { overlap: true }),
  ...(assets !== undefined && { assets: assets.directories }),
  ...(assets?.symlinks !== undefined && { assetSymlinks: assets.symlinks }),
  ...(startMs !== undefined && { startsWithin: exactDuration(startMs) }),
  ...(stopMs !== undefined && { stopsWithin: exactDuration(stopMs) }),
  ...(workers !== undefined && { workers }),
  ...(migrateOnce !== undefined && { migrateOnce }),
  ...(caches !== undefined && { caches }),
  ...(skipNoopMigrate === true && { skipNoopMigrate })
})

export const encodeDescriptions = (modules: Record<string, WrittenDescription>): Uint8Array =>
  new TextEncoder().encode(JSON.stringify({ modules }))

function parseDocument(text: string): z.input<typeof documentSchema>['modules'] {
  const document = tryParseJson(text)
  if (documentSchema.safeParse(document).success) return (document as z.input<typeof documentSchema>).modules
  throw new Refusal('Malformed', `${DESCRIPTION_FILE} in the bundle cannot be read`, {
    fix: 'deploy the version again with this release of upstart'
  })
}

/**
 * Returns a module's description as it was written, including the fields of later releases.
 * @throws Refusal Malformed
 */
export function findWrittenDescription(text: string, module: string): WrittenDescription | undefined {
  const modules = parseDocument(text)
  return Object.hasOwn(modules, module) ? modules[module] : undefined
}

export const withDefaults = (written: WrittenDescription): ApplicationDescription => descriptionSchema.parse(written)

/** @throws Error if this release lacks a feature that the version requires */
export function checkFeatures({ requires }: ApplicationDescription): void {
  const lacking = requires.filter((one) => !Object.hasOwn(FEATURES, one))
  if (lacking.length === 0) return
  throw new Error(`this version needs ${lacking.join(', ')}, which this upstart-peer lacks; update this peer`)
}
