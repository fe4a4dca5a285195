/** SPEC Q20: the verdicts of an upgrade and of its rollback do not contradict each other. */
import assert from 'node:assert/strict'
import { emptyResult, type Rehearsal } from '../../../../node/authoring/rehearse/result.ts'
import { rehearsalText } from '../../../../node/cli/authoring/rehearsal-text.ts'
import type { Place } from '../../../../node/platform/rehearsal/report.ts'

function textOf(different: Place[], failure: Rehearsal['failure'] = null): string {
  const requests = { reads: 0, writes: 0, refusedReads: 0, refusedWrites: 0 }
  return rehearsalText({
    ...emptyResult('Invoices', 1, 2, 0),
    failure,
    rollback: emptyResult('Invoices', 2, 3, 0),
    evidence: {
      coverage: { equal: [], different, notCompared: [] },
      compared: { ...requests, rows: 4, entries: 0, files: 0, converted: 0, rollback: true },
      obstacle: null,
      skipped: [],
      ignored: [],
      collections: [],
      oldFailure: null
    }
  })
}

describe('the verdict of upstart rehearse', () => {
  it('says that no data was lost only if neither direction found a difference', () => {
    assert.match(textOf([]), /no data was lost/)
    assert.doesNotMatch(textOf([{ kind: 'table', name: 'invoices' }]), /no data was lost/)
  })

  it('ends with the failure of the upgrade, even if the rollback worked', () => {
    const failure = { step: 'requests after the upgrade', reason: 'a response differs', said: [] }
    assert.match(textOf([], failure), /the upgrade failed \(see above\)$/)
  })
})
