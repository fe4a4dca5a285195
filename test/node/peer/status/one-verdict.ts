/** Checks that every view of one status gives the verdict of its forecast, and that no verdict depends on wording (SPEC C51). */
import assert from 'node:assert/strict'
import { describePeer } from '../../../../node/cli/monitoring/explain.ts'
import { statusText } from '../../../../node/cli/monitoring/status-text.ts'
import { forecastDeployment } from '../../../../node/cli/rollout/obstacles.ts'
import { outcomeOf } from '../../../../node/peer/daemon/history/rollout-outcome.ts'
import { assess } from '../../../../node/peer/status/problems/assessment.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { forecastFields } from '../../../../node/peer/status/rollout/forecast.ts'
import { readOutcome } from '../../../../node/peer/status/rollout/outcome.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'

const NEEDED = /^\d+ things? needs? you/
const NO_FILES = { upgrade: () => Promise.reject(new Refusal('Unreachable', 'this test has no upgrade files')) }

/** @param page renders the top of the dashboard */
export async function assertOneVerdict(status: Status, page: (status: Status) => string): Promise<void> {
  const { forecast, continuesByItself, concerns = [] } = status
  const upgrade = status.log.find(({ hash }) => hash === forecast?.hash)
  if (!forecast) return
  const { state, outcome, text } = forecast
  const about = JSON.stringify(forecast)
  const isNeeded = state === 'needs-operator' || concerns.length > 0
  assert.equal(NEEDED.test(statusText(status)), isNeeded, `status: ${about}`)
  assert.equal(/\d things? needs? you/.test(page(status)), isNeeded, `dashboard: ${about}`)
  if (!isNeeded) assert.equal(status.headline!.state, forecast.of === 0 ? 'done' : state, `headline: ${about}`)
  if (outcome === null && forecast.of > 0) assert.equal(continuesByItself, true, about)
  const explained = describePeer(status, status.peers[0]!, [], Number.POSITIVE_INFINITY).text
  assert.equal(explained.includes('an operator is needed: '), state === 'needs-operator', `explain: ${about}`)
  // `deploy` prints the result of `wait`.
  const waited = readOutcome(status, upgrade?.hash ?? status.fork[0]!.hash)
  assert.deepEqual([waited.outcome ?? null, waited.forecast], [outcome, forecast])
  assert.ok(waited.text.startsWith(text), `wait: ${waited.text}`)
  if (upgrade === undefined) return
  assert.equal(outcomeOf(status, upgrade)?.event === 'completed', state === 'done', `notification: ${about}`)
  const classes = Object.entries(upgrade.schedules ?? {}).map(([to, schedule]) => ({ to, schedule }))
  const signed = { hash: upgrade.hash, content: { version: upgrade.version, classes } as Manifest }
  const source = { ...NO_FILES, status: async () => status }
  assert.deepEqual(await forecastDeployment(source, status, signed), forecast, 'deploy --dry-run')
}

/** The second wording has every phrase from which the reasons of earlier releases are read. */
const WORDINGS = [
  'xyzzy',
  'waits until 2099-01-01T00:00:00Z, which this peer does not allow; until 2099-01-02T00:00:00Z at the latest'
]

function verdictIn(told: Status) {
  const status = { ...told, ...assess(told, []) }
  const { forecast, continuesByItself } = forecastFields(status)
  const { text: _, cause: __, remedy, ...verdict } = forecast ?? { text: '', cause: '', remedy: [] }
  return { ...verdict, continuesByItself, problems: status.fleetProblems.map(({ key }) => key) }
}

export function assertWordingIsIgnored(status: Status): void {
  for (const wording of WORDINGS) {
    const reword = (key: string, value: unknown) => ((key === 'reason' || key === 'text') && value ? wording : value)
    const { peers, halts, objects } = status
    const reworded = { ...status, ...JSON.parse(JSON.stringify({ peers, halts, objects }), reword) }
    assert.deepEqual(verdictIn(reworded), verdictIn(status))
  }
}
