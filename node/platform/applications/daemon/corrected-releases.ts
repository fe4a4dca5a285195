/**
 * Tells the core which releases have been corrected (SPEC L46). A correction cannot replace a release that a version of another
 * service follows, and then only the record in its bundle says what it corrects.
 */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { EventOf } from '../../../../src/overlay/protocol/events.ts'
import { listApplications } from '../../../../src/upgrade/application/standing-releases.ts'
import { MAX_WAYS, type Manifest } from '../../../../src/upgrade/manifest.ts'
import { RECORD_FILE, readRollbackFacts } from '../../../peer/bundles/release-record.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'

/** Returns an event for each such release of which the core does not know it yet. */
export function listCorrected(
  peer: Pick<PeerQueries, 'log' | 'isCorrected'>,
  recordIn: (manifest: Manifest) => string | null | undefined
): EventOf<'corrected'>[] {
  const { schema } = peer.log
  return listApplications(schema).flatMap((object) => {
    const recent = schema.versions(object).slice(-MAX_WAYS)
    const corrected = recent.flatMap(({ version: by, entry }) => {
      const first = readRollbackFacts(recordIn(entry.manifest))?.corrects ?? by
      return recent.filter(({ version }) => first <= version && version < by)
    })
    return [...new Set(corrected)]
      .filter((one) => !schema.replaced.has(one.entry.hash) && !peer.isCorrected(object, one.version))
      .map(({ version, entry }) => ({ type: 'corrected' as const, version, entry: entry.hash }))
  })
}

/** Looks at the start, and after each call of the returned function, which announces an unpacked bundle. */
export function watchCorrections({ core, bundles, upcalls, post }: Resources & RunningCore): () => void {
  let seenHead: string | undefined
  upcalls.on('settled', () => {
    // The peer that takes an upload may unpack the bundle before it has the entry.
    if (core.log.head.hash === seenHead) return
    seenHead = core.log.head.hash
    for (const event of listCorrected(core, ({ bundle }) => bundles.textIn(bundle.sha256, RECORD_FILE))) post(event)
  })
  return () => {
    seenHead = undefined
  }
}
