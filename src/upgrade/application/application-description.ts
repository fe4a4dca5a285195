/**
 * The description of an application's version, which is a JSON document in its bundle (SPEC Y34). A manifest has no fields for it,
 * so every new fact about an application goes here. Readers ignore the fields that they do not know. A fact that must not be ignored
 * comes with a feature in `requires`, and a peer that lacks the feature refuses the version before it stops anything.
 *
 * A description has the keys of `application.ts` under their own names, so a new key needs no change in this file.
 */
import { z } from 'zod'
import { Refusal } from '../../errors.ts'
import { exactDuration, parseDuration } from '../../schedule/duration.ts'
import { tryParseJson } from '../../text-decoding.ts'
import type { ObjectProgram } from '../program.ts'
import { commandSchema } from '../program-fields.ts'
import {
  type Application,
  byWorkerSchema,
  COMPILED_KEYS,
  FEATURE_KEYS,
  type FeatureKey,
  featureOf,
  isSet,
  pickKeys,
  SETTABLE_KEYS,
  shapeOf,
  workerFields
} from './application.ts'

export const DESCRIPTION_FILE = 'upstart-application.json'

export type Feature = ReturnType<typeof featureOf>['name']
type Features = Record<Feature, { since: string; keys: FeatureKey[] }>

/** The features that a description can require, each with the first release of upstart-peer that has it, and the keys that need it. */
export const FEATURES: Readonly<Features> = collectFeatures()

function collectFeatures(): Features {
  const byFeature = Map.groupBy(FEATURE_KEYS, (key) => featureOf(key).name)
  return Object.fromEntries(
    [...byFeature].map(([name, keys]) => [name, { since: featureOf(keys[0]!).since, keys }])
  ) as Features
}

/** @param fields the keys of an application or of its service file, which differ in the form of some values */
export function listFeatures(fields: { readonly [Key in FeatureKey]?: unknown }): Feature[] {
  // A worker's key needs the same feature as the application's key of that name.
  const holders: (typeof fields)[] = [fields, ...Object.values(fields.workers ?? {})]
  const used = FEATURE_KEYS.filter((key) => holders.some((holder) => isSet(key, holder[key])))
  return [...new Set(used.map((key) => featureOf(key).name))]
}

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

/** Release 0.6.0 gave these keys another form in the description. `convertKeys` and `readKeys` translate them. */
const CONVERTED_KEYS = ['overlap', 'assets', 'startsWithin', 'stopsWithin'] as const

const isPlain = <Key extends string>(key: Key): key is Exclude<Key, (typeof CONVERTED_KEYS)[number]> =>
  !CONVERTED_KEYS.some((converted) => converted === key)

const PLAIN_KEYS = SETTABLE_KEYS.filter(isPlain)

/** The fields that every description can have, whichever release has written it. */
const descriptionSchema = z.object({
  requires: z.array(z.string().max(64)).max(64),
  ...shapeOf(FEATURE_KEYS.filter(isPlain)),
  /** A worker may have fields of a later release, which an author must not write. */
  workers: byWorkerSchema(z.object(workerFields)).optional(),
  /** It is present if the version starts next to the old one. `scratch` tells the peer which files the old one may leave behind. */
  overlap: z.object({ scratch: z.array(z.string()) }).optional(),
  assets: assetsSchema.optional(),
  /** How long the application may take to become healthy, in milliseconds. */
  startMs: limitSchema.default(DEFAULT_START_MS),
  /** The time between the stop signal and SIGKILL, in milliseconds. */
  stopMs: limitSchema.default(DEFAULT_STOP_MS)
})

/** A description with `program` is complete. Release 0.6.0 left all of these fields to the compiled copy. */
const completionSchema = z.object({ program: z.looseObject({ command: commandSchema }), ...shapeOf(COMPILED_KEYS) })

const writtenSchema = descriptionSchema
  .loose()
  .refine((written) => written['program'] === undefined || completionSchema.safeParse(written).success)

/** The descriptions by the path of the generated module that they belong to. A version's object and its migration both have one. */
const documentSchema = z.object({ modules: z.record(z.string(), writtenSchema) })

export type ApplicationProgram = ObjectProgram & { application: Application }
export type ApplicationDescription = z.infer<typeof descriptionSchema>
/** What a bundle stores. It leaves the defaults to the peer, where an update can change them. */
export type WrittenDescription = z.input<typeof descriptionSchema> &
  Partial<Pick<Application, (typeof COMPILED_KEYS)[number]>> & {
    /** The fields that any program has, such as `command`, `health` and the names of the secrets. */
    program?: Omit<ObjectProgram, 'application'>
  }

export function describeApplication({ application, ...program }: ApplicationProgram): WrittenDescription {
  return {
    requires: listFeatures(application),
    program,
    ...pickKeys(application, PLAIN_KEYS),
    ...convertKeys(application)
  }
}

/** Returns the literal in the generated module. Every release reads that strictly, so it has no key that needs a feature. */
export const compiledCopyOf = (program: ApplicationProgram): ApplicationProgram => ({
  ...program,
  application: pickKeys(program.application, COMPILED_KEYS)
})

/** Reverses `describeApplication`. Returns undefined if release 0.6.0 has written the description, which is then incomplete. */
export function findDescribedProgram(written: WrittenDescription): ApplicationProgram | undefined {
  if (written.program === undefined) return undefined
  const defaults = pickKeys(completionSchema.parse(written), COMPILED_KEYS)
  return { ...written.program, application: { ...defaults, ...readKeys(written) } }
}

/** Returns the whole program of a version. The compiled copy counts only if the description is incomplete. */
export function resolveProgram(written: WrittenDescription, compiled: ApplicationProgram): ApplicationProgram {
  return (
    findDescribedProgram(written) ?? { ...compiled, application: { ...compiled.application, ...readKeys(written) } }
  )
}

function convertKeys(application: Application): Partial<WrittenDescription> {
  const { overlap, scratch, assets, assetSymlinks, startsWithin, stopsWithin } = application
  return {
    ...(overlap === true && { overlap: { scratch } }),
    ...(assets !== undefined && { assets: { directories: assets, symlinks: assetSymlinks } }),
    ...(startsWithin !== undefined && { startMs: parseDuration(startsWithin)! }),
    ...(stopsWithin !== undefined && { stopMs: parseDuration(stopsWithin)! })
  }
}

function readKeys(written: WrittenDescription): Partial<Application> {
  const { overlap, assets, startMs, stopMs } = written
  return {
    ...pickKeys(written, PLAIN_KEYS),
    ...(overlap !== undefined && { overlap: true }),
    ...(assets !== undefined && { assets: assets.directories }),
    ...(assets?.symlinks !== undefined && { assetSymlinks: assets.symlinks }),
    ...(startMs !== undefined && { startsWithin: exactDuration(startMs) }),
    ...(stopMs !== undefined && { stopsWithin: exactDuration(stopMs) })
  }
}

export const encodeDescriptions = (modules: Record<string, WrittenDescription>): Uint8Array =>
  new TextEncoder().encode(JSON.stringify({ modules }))

function parseDocument(text: string): Record<string, WrittenDescription> {
  const document = tryParseJson(text)
  if (documentSchema.safeParse(document).success)
    return (document as { modules: Record<string, WrittenDescription> }).modules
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
