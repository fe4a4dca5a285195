/** What a host stores, and publishes in its annex, about the smoke test of the release that it runs (SPEC L53). */
import { z } from 'zod'
import { versionSchema } from '../../names.ts'

export const MAX_SMOKE_REASON = 200
export const MAX_SMOKE_OUTPUT = 600

/** A test is `skipped` on a host that follows the first ones, and once its outcome no longer matters. */
export const smokeTestSchema = z.object({
  version: versionSchema,
  state: z.enum(['due', 'passed', 'failed', 'skipped']),
  /** Set if the test has passed, although it has met only redirects to HTTPS. */
  wasOnlyRedirected: z.literal(true).optional()
})

export const smokeFailureSchema = z.object({
  version: versionSchema,
  /** A clause that says how the command has ended. */
  reason: z.string().max(MAX_SMOKE_REASON),
  /** The last lines that it has printed, with the secrets masked. */
  output: z.string().max(MAX_SMOKE_OUTPUT)
})

export type SmokeFailure = Readonly<Omit<z.infer<typeof smokeFailureSchema>, 'version'>>

export interface OwnSmokeTest extends Readonly<z.infer<typeof smokeTestSchema>> {
  readonly entry: string
  /** The number of retries that the host knew when the state began. */
  readonly retries: number
  readonly failure?: SmokeFailure | undefined
}
