/** What a peer stores, and publishes in its annex, about the releases that hosts have served (SPEC L46). */
import { z } from 'zod'
import { countSchema, peerIdSchema, versionSchema } from '../../names.ts'
import { byObjectSchema, lenient } from './record.ts'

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

/** The previous release ignores a longer list. */
export const MAX_PUBLISHED_VERDICTS = 4
/** A peer stores as many verdicts as it can publish in the two lists of its annex. */
export const MAX_STORED_VERDICTS = 2 * MAX_PUBLISHED_VERDICTS
export const MAX_LEFT_FAULTS = 4

/** The fault with which a host has left a version or has failed its smoke test, and the number of retries that it knew then. */
const leftFaultSchema = z.object({
  cause: z.enum(['halted', 'crashes', 'requests', 'smoke test']),
  peer: peerIdSchema,
  retries: countSchema
})

/** What has become of a version, on any host (SPEC L52). */
const verdictSchema = z.object({
  version: versionSchema,
  hash: z.string().length(RELEASE_HASH_LENGTH),
  /** Whether it has stayed up. */
  isSteady: z.boolean(),
  /** Release 0.12.0 requires this list. Only the verdicts that 0.8.0 has stored fill it, with the routes that have worked. */
  routes: z.array(z.string().max(200)).max(4),
  hasServedRequests: lenient(z.literal(true)),
  hasPassedSmokeTest: lenient(z.literal(true)),
  faults: lenient(z.array(leftFaultSchema).max(MAX_LEFT_FAULTS))
})

export type LeftFault = z.infer<typeof leftFaultSchema>
export type Verdict = z.infer<typeof verdictSchema>

export const publishedVerdictsSchema = byObjectSchema(z.array(verdictSchema).max(MAX_PUBLISHED_VERDICTS))
export const storedVerdictsSchema = byObjectSchema(z.array(verdictSchema).max(MAX_STORED_VERDICTS))
