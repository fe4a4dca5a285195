import assert from 'node:assert/strict'
import { formatEvidence } from '../../../../node/cli/deploy/deploy-summary.ts'
import { summarizeSmokeTest } from '../../../../node/cli/deploy/smoke-summary.ts'
import { FakeFleet } from '../fake-fleet.ts'

describe('L53 the smoke test in the verdict of deploy', () => {
  function summarize(served: number, release: object, smokeTest?: object, hasCanary = true): string {
    const { status } = new FakeFleet()
    const canaries = hasCanary ? [{ object: 'IntSet', version: 2, served }] : []
    const log = [...status.log, { ...status.log[0]!, version: 2, smokeTest }]
    const peers = [{ ...status.peers[0]!, traffic: { IntSet: { version: 2, served: hasCanary ? 500 : served } } }]
    const definition = { version: 2, classes: [{ from: 'IntSet', to: 'IntSet', ...release }] }
    const evidence = summarizeSmokeTest({ ...status, canaries, log, peers } as never, definition as never)
    return formatEvidence([evidence], 7).join('\n')
  }
  const UNTESTED = { application: {} }
  const TESTED = { application: { smokeTest: { command: ['true'] } } }
  const PASSED = { object: 'IntSet', state: 'passed', peers: [] }

  it('names the key if the first hosts have had too few requests for a verdict', () => {
    for (const hasCanary of [true, false]) {
      assert.match(summarize(9, UNTESTED, undefined, hasCanary), /^note: .*add a "smokeTest"/)
      assert.equal(summarize(10, UNTESTED, undefined, hasCanary), '')
    }
  })

  it('does not name it for a class, a first release, or a release that has a test', () => {
    for (const release of [{}, { ...UNTESTED, from: null }, TESTED]) assert.equal(summarize(0, release), '')
  })

  it('claims no check for a test that has met only redirects to HTTPS', () => {
    assert.equal(summarize(0, TESTED, PASSED), 'checked: the smoke test')
    assert.match(summarize(0, TESTED, { ...PASSED, wasOnlyRedirected: true }), /^warning: .*X-Forwarded-Proto.*$/)
  })
})
