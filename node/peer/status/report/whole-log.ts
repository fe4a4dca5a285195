/** Completes an abridged status page by page, so that a peer never stops serving requests to describe years of releases (SPEC C75). */
import type { LoggedUpgrade, Status } from './status.ts'

export const PAGE_VERSIONS = 128

/** Describes up to `PAGE_VERSIONS` versions, starting at `from`. It returns none if the entry `head` has left the chain. */
export type PageReader = (head: string, from: number) => Promise<LoggedUpgrade[]>

/** Returns undefined if a fork has changed the chain in the meantime. */
export async function withWholeLog(abridged: Status, readPage: PageReader): Promise<Status | undefined> {
  const { omittedVersions, ...status } = abridged
  if (omittedVersions === undefined) return abridged
  const listed = new Map(status.log.map((one) => [one.version, one]))
  const log: LoggedUpgrade[] = []
  while (log.length < status.head.version) {
    const page = await readPage(status.head.hash, log.length + 1)
    if (page.length === 0) return undefined
    // The versions that can still change are taken from the same moment as the rest of the status.
    log.push(...page.map((one) => listed.get(one.version) ?? one))
  }
  return { ...status, log }
}
