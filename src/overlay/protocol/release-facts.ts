/** What a peer stores, and publishes in its annex, about the releases that hosts have served (SPEC L46). */
import { z } from 'zod'
import { versionSchema } from '../../names.ts'
import { byObjectSchema } from './record.ts'

export const MAX_RELEASE_FACTS = 48
export const RELEASE_HASH_LENGTH = 8

export const SERVED = 0
export const CLEARED = 1
/** A later release corrects it, but could not replace its entry. */
export const CORRECTED = 2

/** A version, a prefix of its entry's hash, and how far the release has come. */
const releaseFactSchema = z.tuple([
  versionSchema,
  z.string().length(RELEASE_HASH_LENGTH),
  z.literal([SERVED, CLEARED, CORRECTED])
])

export const releaseFactsSchema = z.array(releaseFactSchema).max(MAX_RELEASE_FACTS)

export type ReleaseFact = z.infer<typeof releaseFactSchema>

export const showsCleared = (
  facts: readonly ReleaseFact[] | undefined,
  { version, hash }: { version: number; hash: string }
): boolean => facts?.some((fact) => fact[0] === version && hash.startsWith(fact[1]) && fact[2] === CLEARED) === true

export const MAX_PROVEN_RELEASES = 4
export const MAX_PROVEN_ROUTES = 4

/** What is known to have worked on a release, on any host (SPEC L52). */
const provenReleaseSchema = z.object({
  version: versionSchema,
  hash: z.string().length(RELEASE_HASH_LENGTH),
  isSteady: z.boolean(),
  routes: z.array(z.string().max(200)).max(MAX_PROVEN_ROUTES)
})

export type ProvenRelease = z.infer<typeof provenReleaseSchema>

export const provenReleasesSchema = byObjectSchema(z.array(provenReleaseSchema).max(MAX_PROVEN_RELEASES))
