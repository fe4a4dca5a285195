/** Says whether a later version has replaced, undone or corrected a version (SPEC L52). */
import { readApplicationLog } from '../../../upgrade/application/standing-releases.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import type { ReleaseLedger } from '../applications/release-ledger.ts'

export interface VersionHistory {
  readonly log: UpgradeLog
  readonly releaseMemory?: { readonly ledger: ReleaseLedger } | undefined
}

/**
 * A rollback or a correction cannot replace a release that a version of another service follows. `schema.replaced` therefore says
 * only which entries the chain of versions leaves out, and every decision about the version itself asks here.
 * @param entry the hash of the version's entry
 */
export function isTakenBack({ log, releaseMemory }: VersionHistory, object: string, entry: string): boolean {
  const { schema } = log
  if (schema.replaced.has(entry)) return true
  if (releaseMemory === undefined) return false
  const release = schema.at(object, log.get(entry)?.version ?? 0)
  if (release?.entry.hash !== entry) return false
  return (
    readApplicationLog(schema, object).undone.has(release.version) || releaseMemory.ledger.isCorrected(object, release)
  )
}
