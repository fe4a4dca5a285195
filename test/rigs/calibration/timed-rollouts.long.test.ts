import assert from 'node:assert/strict'
import { immediateSchedule } from '../../../sim/scenario.ts'
import { missingLineTools } from '../../harness/line.ts'
import { STEPS } from '../../harness/observer.ts'
import { type Run, TimedRollouts } from './timed-rollouts.ts'

describe('scripts/validate --real, with real peers (network namespaces)', () => {
  it('every peer is informed, fetches through its limited link, and upgrades', async function () {
    if (missingLineTools().length > 0) return this.skip() // lacks: wirefilter and ping
    const fleet = { peers: 3, bundleBytes: 300_000, linkMbit: 1, delayMs: 20 }
    await using rollouts = await TimedRollouts.create(fleet)
    if (rollouts === undefined) return this.skip() // lacks: the right to make network namespaces
    await rollouts.start()
    // This is a lower bound that the link enforces, so a busy machine cannot break it.
    const copyMs = (8 * fleet.bundleBytes) / (1000 * fleet.linkMbit)
    for (let version = 1; version <= 2; version++) {
      const run: Run = await rollouts.upgrade(immediateSchedule)
      for (const step of STEPS) assert.equal(run[step].length, fleet.peers, `version ${version}: ${step}`)
      assert.ok(run.informed.at(-1)! <= run.fetched.at(-1)! && run.fetched.at(-1)! <= run.upgraded.at(-1)!)
      assert.ok(run.fetched.at(-1)! > copyMs, `${run.fetched}`)
    }
    const totals = await rollouts.upgradeUnderCalls(immediateSchedule)
    assert.ok(totals.adapted > 0 && totals.adapted < totals.calls, JSON.stringify(totals))
  }).timeout(180_000)
})
