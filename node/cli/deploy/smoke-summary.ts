/** Tells the author what the smoke test of a release has checked, or that the release needs one (SPEC L53). */
import { formatSome } from '../../../src/format.ts'
import { DECISIVE_FAILURES } from '../../../src/schedule/traffic-comparison.ts'
import { ONLY_HTTPS_REDIRECTS } from '../../../src/upgrade/application/smoke-test.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import { peerArgument } from '../../peer/status/remedies/peer-remedies.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import type { SmokeTestStatus, Status } from '../../peer/status/report/status.ts'
import type { Evidence } from './deploy-summary.ts'

const ADVICE = 'too few requests have tested this release; add a "smokeTest" to upstart-service.yaml'

function describeOutcome(status: Status, { state, peers, wasOnlyRedirected }: SmokeTestStatus): Evidence {
  if (state === 'skipped') return { unchecked: ['the smoke test, because the release was hastened'] }
  if (state !== 'passed') return {}
  if (wasOnlyRedirected) return { urgent: [`warning: the smoke test has passed, but ${ONLY_HTTPS_REDIRECTS}`] }
  const testers = peers.map((peer) => peerArgument(status, peer))
  return { checked: [testers.length === 0 ? 'the smoke test' : `the smoke test on ${formatSome(testers)}`] }
}

/** Counts the requests of the canaries, or those of all hosts if the schedule has none. */
function countRequests({ canaries, peers }: Status, object: string, version: number): number {
  const ofCanaries = canaries.find((one) => one.object === object && one.version === version)?.served
  const reports = peers.flatMap(({ traffic }) => traffic[object] ?? []).filter((one) => one.version === version)
  return ofCanaries ?? reports.reduce((sum, { served }) => sum + served, 0)
}

export function summarizeSmokeTest(status: Status, { version, classes }: UpgradeDefinition): Evidence {
  const upgrade = findLogged(status, version)
  if (upgrade?.smokeTest !== undefined) return describeOutcome(status, upgrade.smokeTest)
  // A first release cannot have had visitors yet.
  const release = classes.find(({ from, application }) => from !== null && application !== undefined)
  if (release === undefined || release.application!.smokeTest !== undefined) return {}
  const object = upgrade?.classes.find(({ name }) => name === release.to)?.object ?? release.to
  return countRequests(status, object, version) < DECISIVE_FAILURES ? { notes: [ADVICE] } : {}
}
