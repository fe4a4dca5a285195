import assert from 'node:assert/strict'
import { type Finding, summarize } from '../../../node/rehearsal/findings.ts'

const describeFinding = (kind: Finding['kind'], subject: string, ...fields: string[]): string =>
  summarize({ kind, subject, fields, after: 'upgrade', count: 2, of: 3, unit: 'request', halts: true, examples: [] })

describe('the cause of a halt', () => {
  it('has words in place of the names that are masked completely', () => {
    assert.equal(
      describeFinding('response', 'GET /*/*', '*[]', '$'),
      '2 of 3 GET requests for variable paths got a different response after the upgrade (the items of a list)'
    )
    assert.match(describeFinding('response', 'GET /orders/*', '*.*', '$', 'total'), /\(total, other content\)$/)
    assert.match(
      describeFinding('irreversible', '', 'PUT /*'),
      /because PUT requests for variable paths would then fail/
    )
  })
})
