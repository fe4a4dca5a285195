/** Reports in the status how the smoke test of a release stands (SPEC L53). */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { hasSmokeTest } from '../../../../src/upgrade/application/smoke-test.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import type { LoggedUpgrade } from '../report/status.ts'

export function describeSmokeTest(
  peer: PeerQueries,
  { manifest, version, hash }: Entry
): Pick<LoggedUpgrade, 'smokeTest'> {
  const { log, smokeGate: gate, statements } = peer
  const tested = manifest.classes.find(hasSmokeTest)
  if (tested === undefined || log.schema.replaced.has(hash)) return {}
  const { object, ...release } = log.schema.find(tested.to, version)!
  if (peer.removed.has(object) || peer.isTakenBack(object, hash)) return {}
  if (!gate.isOpen(object, release)) {
    const failed = gate.listFailed(object, release)
    if (failed.length === 0)
      return { smokeTest: { object, state: 'pending', peers: gate.listTesting(object, release) } }
    const report = peer.lastAnnexOf(failed[0]!).smokeFailures?.[object]
    const failure = report?.version === version && { reason: report.reason, output: report.output }
    return { smokeTest: { object, state: 'failed', peers: failed, ...failure } }
  }
  if (!gate.hasPassedSomewhere(object, release))
    return statements.hastened(hash) ? { smokeTest: { object, state: 'skipped', peers: [] } } : {}
  const hasPassed = (id: string): boolean => {
    const report = peer.annexOf(id).smokeTests?.[object]
    return report?.version === version && report.state === 'passed'
  }
  const hosts = peer.standings.hosts.list(object).map((host) => host.peer)
  const peers = hosts.filter(hasPassed)
  const wasOnlyRedirected = peers.some((id) => peer.annexOf(id).smokeTests?.[object]?.wasOnlyRedirected)
  return { smokeTest: { object, state: 'passed', peers, ...(wasOnlyRedirected && { wasOnlyRedirected }) } }
}
