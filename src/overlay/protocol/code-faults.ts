/** What a peer counts and publishes about failures of a version's code that the traffic of its hosts does not show (SPEC S68). */
import { z } from 'zod'
import { countSchema as count, nameSchema, versionSchema } from '../../names.ts'
import type { CodeFault } from '../../schedule/guard.ts'
import type { Head } from '../../upgrade/log.ts'

export const MAX_CODE_FAULTS = 3
export const MAX_FAULT_LENGTH = 200
export const MAX_SOURCE_LENGTH = 100

/** Some calls of one caller to one object that have all ended in the same way. */
export interface AdaptedCalls {
  readonly object: string
  /** The calling object, or an empty string for all clients. */
  readonly caller: string
  /** Whether this peer has sent the calls to another peer, so that only caller-side adapters have run here. */
  readonly isSent: boolean
  /** Adapters have translated the calls from the first of these versions to the second one, unless the two are equal. */
  readonly called: number
  readonly executed: number
  readonly calls: number
  readonly failed: number
  /** The version that has shipped the adapter in whose own code these calls have failed. */
  readonly culprit?: number | undefined
  readonly error?: string | undefined
}

/** Some calls that the code of one version has made to a method that does not exist. */
export interface MissingCalls {
  readonly object: string
  readonly version: number
  /** The called class and method, such as `Cart.add`. */
  readonly method: string
  readonly calls: number
  readonly error: string
}

export interface PublishedFault extends CodeFault {
  readonly object: string
  readonly version: number
  /** The abbreviated hash of the version's entry. */
  readonly entry: string
  /** The missing method, or the callers of the adapter. It is only compared. */
  readonly source: string
  /** The number of retries of the version before the fault. A further retry accepts the fault. */
  readonly retries: number
  /** An ended fault stays listed, because a peer that lists nothing may have been restored from a backup. */
  readonly hasEnded?: true | undefined
  /** Whether the version has blanked `failed` values (L58). Release 0.12.0 reads that as failed calls, so its guard halts too. */
  readonly isBlanking?: true | undefined
}

const countsSchema = z.object({ calls: count, failed: count })

export const codeFaultsSchema = z
  .array(
    z.object({
      object: nameSchema,
      version: versionSchema,
      entry: z.string().min(1).max(16),
      source: z.string().max(MAX_SOURCE_LENGTH),
      retries: count,
      hasEnded: z.literal(true).optional(),
      isBlanking: z.literal(true).optional(),
      failed: count,
      adapter: z.object({ calls: count, before: countsSchema }).optional(),
      error: z.string().max(MAX_FAULT_LENGTH)
    })
  )
  .max(MAX_CODE_FAULTS)
  .readonly()

interface Listing {
  readonly codeFaults?: readonly PublishedFault[] | undefined
}

/** Returns the faults of one version that an annex lists, including those that have ended. */
export const listCodeFaults = (annex: Listing | undefined, object: string, { hash }: Head): PublishedFault[] =>
  annex?.codeFaults?.filter((one) => one.object === object && hash.startsWith(one.entry)) ?? []

export const listOpenFaults = (annex: Listing | undefined, object: string, entry: Head): PublishedFault[] =>
  listCodeFaults(annex, object, entry).filter(({ hasEnded }) => !hasEnded)
