import assert from 'node:assert/strict'
import type { AnnexFields } from '../../../../../src/overlay/protocol/annex.ts'
import { OldCodeSuspects } from '../../../../../src/overlay/rollout/applications/old-code-suspects.ts'
import { NO_ROUTES } from '../../../../../src/overlay/rollout/traffic/route-table.ts'

const withWorker = (fault?: string) => ({ workers: { Shop: [{ name: 'jobs', version: 2, fault }] } })
const withCalls = (calls: number, failed = 0) => ({
  traffic: { Shop: { version: 2, served: calls, recent: { calls, failed } } }
})

/** Version 1 keeps failing, while a canary reports on version 2. Returns the second of the verdict, if there is one. */
function findVerdict(symptom: 'requests' | 'crashes', canaryAt: (second: number) => object): number | undefined {
  let second = -1
  let verdict: number | undefined
  const hosted = { state: { current: { version: 1 } }, record: () => ({ crashes: 2 + second }) }
  const context = {
    objects: new Map([['Shop', hosted]]),
    log: { at: () => ({}) },
    outbox: { persist() {} },
    annex: {} as AnnexFields,
    unixTime: () => 0
  }
  const view = { all: () => [{ record: { peer: 'canary' } }], annexes: { get: () => ({ annex: canaryAt(second) }) } }
  const learnBroken = (): void => {
    verdict ??= second
  }
  const ledger = { objects: ['Shop'], findNewestBegun: () => 2, hasSucceeded: () => true, learnBroken }
  const suspects = new OldCodeSuspects(context as never, view as never, ledger, undefined)
  suspects.judge(-60_000)
  for (second = 0; second < 600; second++) {
    const window = { type: 'measured', object: 'Shop', attempt: 1, calls: 5, failed: 5 } as const
    if (symptom === 'crashes') suspects.onCrashing('Shop', 1, 1000 * second)
    else suspects.onMeasured(1, window, { calls: { calls: 100, failed: 0 }, table: NO_ROUTES }, 1000 * second)
    suspects.judge(1000 * second)
    if (context.annex.oldCodeVerdicts !== undefined) verdict ??= second
  }
  return verdict
}

describe('the verdict on old code', () => {
  it('L45: crashes are not blamed on the schema while the workers of an idle canary crash too', () => {
    const crashingUntil = (end: number) => (at: number) => withWorker(at > 3 && at <= end ? 'refused' : undefined)
    const verdicts = [600, 100, 0].map((end) => findVerdict('crashes', crashingUntil(end)))
    assert.deepEqual(verdicts, [undefined, 240, 20])
  })

  it('L45: it comes early if the canary goes on serving without a failure', () => {
    const failing = (failed: number) => (at: number) => (at < 5 ? withCalls(16) : withCalls(32, failed))
    const verdicts = [0, 1].map((failed) => findVerdict('requests', failing(failed)))
    assert.deepEqual(verdicts, [5, 20])
  })
})
