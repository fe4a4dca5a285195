/** The part of a release's record that peers read (SPEC U33). */
import { z } from 'zod'
import { versionSchema } from '../../../src/names.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'

/**
 * The file in which a bundle records that it comes from a service file, and from which commit. The files of a bundle
 * are sorted by name, so this name puts the record into the first piece.
 */
export const RECORD_FILE = '+release.json'

/** It is far more than the releases that a fleet can keep. */
export const MAX_EARLIER_IRREVERSIBLE = 64

export const rollbackFactsSchema = z.object({
  /** If the release is a correction, the number of the first faulty version. */
  corrects: versionSchema.optional(),
  /** The number of the first version that the release supersedes. */
  supersedes: versionSchema.optional(),
  /** Set if the service had earlier releases, and no host had served any of them. */
  followsUnserved: z.literal(true).optional(),
  /** The newest earlier release of the service whose rollback has failed in a rehearsal. */
  irreversible: versionSchema.optional(),
  /** The other such releases, oldest first. It is missing if there are none, or if upstart-peer 0.9.0 or earlier packed the release. */
  earlierIrreversible: z.array(versionSchema).max(MAX_EARLIER_IRREVERSIBLE).optional()
})

/** Reads what decides whether a release can be rolled back. `undo` reads the record again, and refuses one that is damaged. */
export function readRollbackFacts(record: string | null | undefined): z.infer<typeof rollbackFactsSchema> | undefined {
  return record == null ? undefined : rollbackFactsSchema.safeParse(tryParseJson(record)).data
}
