/** The rules for copies that read from the fleet. */

import assert from 'node:assert/strict'
import { describeReport } from '../../../../../node/platform/rehearsal/daemon/results.ts'
import { summarize } from '../../../../../node/platform/rehearsal/findings.ts'
import type { FleetReply } from '../../../../../node/platform/rehearsal/fleet/fleet-access.ts'
import { fail, halting, rehearse, result, type Scenario } from './fake-fleet.ts'

describe('Q48: a copy that reads from the fleet', function () {
  this.timeout(60_000)

  it('sees the roster, and serves the calls to its own object', async () => {
    const report = await rehearse({
      code: ({ method, key, ask, outward }) => (method === 'get' ? ask('own', key) : outward.members()[0]!.peer),
      fleet: () => ({ kind: 'own', peer: 'self' })
    })
    assert.deepEqual(report.coverage.equal, [{ kind: 'route', name: 'get' }])
  })

  it('starts with the fleet if the old version needs it', async () => {
    const report = await rehearse({ code: ({ key }) => key, start: (ask) => ask('settings', '') })
    assert.deepEqual([report.compared.reads, report.oldFailure], [1, null])
  })

  it('finds a difference that recurs, although another key keeps changing', async () => {
    let writes = 0
    const report = await rehearse({
      keys: ['a', 'b', 'hot'],
      code: ({ isNew, key, ask }) => ask('fetch', isNew && key === 'a' ? 'elsewhere' : key),
      fleet: (_, key) => result(key === 'hot' ? ++writes : key)
    })
    assert.deepEqual(halting(report), ['response get 1'])
  })

  it('does not count a difference that does not recur', async () => {
    let calls = 0
    const fleet = (_: string, key: string): FleetReply => result(++calls === 2 ? 'for a moment' : key)
    const report = await rehearse({ code: ({ key, ask }) => ask('fetch', key), fleet })
    assert.deepEqual([report.findings, report.coverage.equal], [[], []])
  })

  it('does not blame a version that reads the copy, if the fleet has moved on since the snapshot', async () => {
    const report = await rehearse({
      code: ({ isNew, key, ask }) => (isNew ? key : ask('fetch', key)),
      fleet: () => result('written later')
    })
    assert.deepEqual([report.findings, report.coverage.equal], [[], []])
  })

  it('does not blame a version that has not waited for a slow peer', async () => {
    const report = await rehearse({
      code: ({ isNew, key, ask }) => Promise.race([ask(isNew ? 'slow' : 'fetch', key), ...(isNew ? [null] : [])]),
      fleet: (method, key) => (method === 'slow' ? new Promise(() => undefined) : result(key))
    })
    assert.deepEqual([report.findings, report.coverage.equal], [[], []])
  })

  for (const why of ['mutator', 'unserved', 'refused', 'slow'] as const)
    it(`does not compare a request that catches the error of a call that is ${why}`, async () => {
      const report = await rehearse({
        code: ({ isNew, key, ask }) => (isNew ? ask('fetch', key).catch(() => null) : key),
        fleet: () => ({ kind: 'withheld', why })
      })
      assert.deepEqual([report.findings, report.coverage.equal, report.uncomparedReads], [[], [], 1])
    })

  it('stops calling at its budget', async () => {
    let calls = 0
    const large = result(new Uint8Array(4 * 1024 * 1024))
    const code: Scenario['code'] = async ({ key, ask }) => {
      for (;;) await ask('fetch', key)
    }
    const report = await rehearse({ code, fleet: () => (++calls > 0 ? large : fail()) })
    assert.equal(calls, 8)
    assert.match(report.skipped.join(), /get, because .* budget/)
  })

  it('keeps to its budget if a request makes all of its calls at once', async () => {
    let calls = 0
    const large = result(new Uint8Array(4 * 1024 * 1024))
    const code: Scenario['code'] = async ({ key, ask }) =>
      (await Promise.all(Array.from({ length: 60 }, () => ask('fetch', key).then(() => null)))).length
    const report = await rehearse({ code, fleet: () => (++calls > 0 ? large : fail()) })
    assert.ok(calls <= 8 + 16, `${calls} calls`)
    assert.match(report.skipped.join(), /get, because .* budget/)
  })

  it('gives up a request that keeps waiting, and skips the other requests of its method', async () => {
    let requests = 0
    const code: Scenario['code'] = ({ key, ask }) => {
      requests += 1
      return ask('poll', key).catch(() => new Promise(() => undefined))
    }
    const report = await rehearse({ code, keys: ['a', 'b', 'c'], fleet: () => ({ kind: 'withheld', why: 'slow' }) })
    assert.deepEqual([requests, report.compared.reads], [1, 0])
  })
})

describe('Q34: the reads of a rehearsal', function () {
  this.timeout(60_000)

  it('are not compared if the old version refuses them', async () => {
    const report = await rehearse({ code: fail })
    const { result } = describeReport({ object: 'Files', version: 2, scope: 'all', mustCompareData: false }, report, [])
    assert.deepEqual([report.coverage.equal, result.compared, result.uncomparedReads], [[], undefined, 1])
  })

  it('are compared by a digest of their large values', async () => {
    const bytes = (isNew: boolean): Uint8Array => new Uint8Array(2_000_000).fill(Number(isNew), 1_000_000, 1_000_001)
    assert.deepEqual(halting(await rehearse({ code: ({ isNew }) => ({ bytes: bytes(isNew) }) })), ['response get 1'])
  })
})

describe('Q49: a read at the new version', function () {
  this.timeout(60_000)
  const declared = { repeatedReads: { 1: ['get'] } }
  const code: Scenario['code'] = ({ version, key }) => (version === 2 ? fail() : key)

  it('is a finding if it throws, unless that is declared or the method is not listed', async () => {
    assert.deepEqual(halting(await rehearse({ code, declared })), ['fails get@2 1'])
    assert.deepEqual(halting(await rehearse({ code, declared: { ...declared, changes: ['get@2'] } })), [])
    assert.deepEqual(halting(await rehearse({ code })), [])
  })

  it('halts although the start has caught a refused call, and says that this may be the cause', async () => {
    const report = await rehearse({ code, declared, start: (ask) => ask('settings', '').catch(() => null) })
    assert.deepEqual(halting(report), ['fails get@2 1'])
    assert.match(summarize(report.findings[0]!), /cannot tell whether .* got no replies/)
  })

  /** Returns code whose timer calls another object during every so many reads. */
  function withTimer(period: number): Scenario['code'] {
    let reads = 0
    return async (invocation) => {
      if (invocation.isNew && reads++ % period === 0) await invocation.askInBackground('beat', '').catch(() => null)
      return code(invocation)
    }
  }

  it('halts although a timer calls another object, also in the middle of some reads', async () => {
    for (const period of [1_000, 2, 3])
      assert.deepEqual(halting(await rehearse({ code: withTimer(period), declared })), ['fails get@2 1'], `${period}`)
  })

  it('is reported as not checked if it may have waited for a call in the background each time', async () => {
    const report = await rehearse({ code: withTimer(1), declared })
    assert.deepEqual(halting(report), [])
    assert.match(report.skipped.join(), /get@2.*, because .* call to another object/)
  })

  it('is excused by a call of its own that is refused', async () => {
    const asking: Scenario['code'] = ({ version, key, ask }) => (version === 2 ? ask('store', key).catch(fail) : key)
    const report = await rehearse({ code: asking, declared, fleet: () => ({ kind: 'withheld', why: 'mutator' }) })
    assert.deepEqual(report.findings, [])
    assert.match(report.skipped.join(), /get@2/)
  })

  it('may return anything', async () => {
    const report = await rehearse({ code: ({ version }) => version, declared })
    assert.deepEqual([report.findings, report.compared.repeatedReads], [[], 1])
  })

  it('is all that its declaration excuses', async () => {
    const report = await rehearse({ code: ({ isNew }) => isNew, declared: { ...declared, changes: ['get@2'] } })
    assert.deepEqual(halting(report), ['response get 1'])
  })
})
