import assert from 'node:assert/strict'
import { explainWithoutRows } from '../../../../node/cli/deploy/deploy-halt.ts'
import type { RehearsalDetails } from '../../../../node/platform/rehearsal/daemon/results.ts'

const ROW = 'Failing row contains (Zoe)'
const FINDING = { rank: 'failures', summary: '', halts: true, examples: [ROW], declaration: null }
const FAILURES = [
  { failures: [{ step: 'the upgrade, "migrateOnce"', reason: ROW, output: [ROW] }] },
  {
    firstFailure: { after: 'upgrade', request: 'GET /', status: '500', isRefused: true, output: [ROW] },
    output: [ROW]
  },
  { output: [ROW] }
]

const explain = (more: object): string =>
  JSON.stringify(explainWithoutRows({ findings: [FINDING], failures: [], ...more } as unknown as RehearsalDetails, 'a'))

describe('what deploy says about the rehearsal of a database', () => {
  it("Q42: the server's errors take the place of all output, which is also withheld for a peer of release 0.9.0", () => {
    for (const failure of FAILURES) {
      const current = explain({ ...failure, publicErrors: { errors: ['SQLSTATE 23502'], isOutputSafe: false } })
      assert.match(current, /SQLSTATE 23502.*upstart findings a/)
      assert.doesNotMatch(current + explain(failure), /Zoe/)
    }
  })

  it('Q42: the output is shown if no program has had access to a row', () => {
    for (const failure of FAILURES)
      assert.match(explain({ ...failure, publicErrors: { errors: [], isOutputSafe: true } }), /Zoe/)
  })
})
