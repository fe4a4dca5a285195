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

const rollbackFactsSchema = z.object({
  corrects: versionSchema.optional(),
  supersedes: versionSchema.optional(),
  irreversible: versionSchema.optional(),
  earlierIrreversible: z.array(versionSchema).max(MAX_EARLIER_IRREVERSIBLE).optional()
})

/** Reads what decides whether a release can be rolled back. `undo` reads the record again, and refuses one that is damaged. */
export function readRollbackFacts(record: string | null | undefined): z.infer<typeof rollbackFactsSchema> | undefined {
  return record == null ? undefined : rollbackFactsSchema.safeParse(tryParseJson(record)).data
}
