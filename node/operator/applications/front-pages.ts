/** Reads what the peers have observed of applications whose health check gets only a 404 (SPEC Y52). */
import type { FrontPage } from '../../../src/overlay/protocol/annex-reports.ts'
import type { PeerStatus } from '../status/status.ts'

/** Returns the report about the version that a peer runs, or undefined if its check is not known to be weak. */
export function findFrontPage(
  { frontPages, objects }: Pick<PeerStatus, 'frontPages' | 'objects'>,
  object: string
): FrontPage | undefined {
  const report = frontPages?.[object]
  return report?.version === objects[object]?.version ? report : undefined
}

/** Returns the failure of the page, unless the process before had it too. In that case only real requests raise an alarm. */
export function findFrontPageFault(
  peer: Pick<PeerStatus, 'frontPages' | 'objects'>,
  object: string
): string | undefined {
  const failure = findFrontPage(peer, object)?.failure
  return failure?.isInherited === true ? undefined : failure?.text
}
