/**
 * Tells the core which served releases have been corrected (SPEC L46). A correction cannot replace a release that a version of another
 * service follows, and then only the record in its bundle says what it corrects.
 */
import type { Peer } from '../../../src/overlay/peer.ts'
import type { EventOf } from '../../../src/overlay/protocol/events.ts'
import { CORRECTED } from '../../../src/overlay/protocol/release-facts.ts'
import { MAX_WAYS, type Manifest } from '../../../src/upgrade/manifest.ts'
import { RECORD_FILE, readRollbackFacts } from '../../bundles/release-record.ts'
import type { Resources } from '../resources.ts'
import type { RunningCore } from '../running-core.ts'

/** Returns an event for each such release of which the core does not know it yet. */
export function listCorrected(
  { log, releases }: Pick<Peer, 'log' | 'releases'>,
  recordIn: (manifest: Manifest) => string | null | undefined
): EventOf<'corrected'>[] {
  return Object.entries(releases?.ledger.stored ?? {}).flatMap(([object, facts]) => {
    const recent = log.schema.lineages.get(object)?.slice(-MAX_WAYS) ?? []
    const corrections = recent.flatMap(({ version, entry }) => {
      const first = readRollbackFacts(recordIn(entry.manifest))?.corrects
      return first === undefined ? [] : [{ first, by: version }]
    })
    return facts.flatMap(([version, , stage]) => {
      if (stage === CORRECTED || !corrections.some(({ first, by }) => first <= version && version < by)) return []
      const entry = log.at(version)!.hash
      return log.schema.replaced.has(entry) ? [] : [{ type: 'corrected' as const, version, entry }]
    })
  })
}

/** Looks again whenever the core has new facts. Returns the function to call when a bundle has been unpacked. */
export function watchCorrections({ core, bundles, upcalls, post }: Resources & RunningCore): () => void {
  let seenRevision: number | undefined
  upcalls.on('settled', () => {
    const revision = core.releases?.ledger.revision
    if (revision === seenRevision) return
    seenRevision = revision
    for (const event of listCorrected(core, ({ bundle }) => bundles.textIn(bundle.sha256, RECORD_FILE))) post(event)
  })
  return () => {
    seenRevision = undefined
  }
}
