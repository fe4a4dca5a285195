import assert from 'node:assert/strict'
import { findEmbargoEnd } from '../../../src/schedule/gates.ts'
import type { Condition } from '../../../src/schedule/schedule.ts'

describe('the time before which no host may begin', () => {
  const manual: Condition = { kind: 'manual' }
  const date: Condition = { kind: 'at', timeMs: 500 }
  const delay: Condition = { kind: 'after', delayMs: 900 }
  const NEVER = Number.POSITIVE_INFINITY

  it('Y42: it follows from the approvals and the dates that every host needs', () => {
    const cases: [Condition, unapproved: number, approved: number][] = [
      [manual, NEVER, 0],
      [date, 500, 500],
      [delay, 0, 0],
      [{ kind: 'sequence', of: [delay, manual] }, NEVER, 0],
      [{ kind: 'all', of: [manual, date] }, NEVER, 500],
      [{ kind: 'any', of: [manual, date] }, 500, 0],
      [{ kind: 'any', of: [manual, delay] }, 0, 0],
      [{ kind: 'not', of: date }, 0, 0]
    ]
    for (const [condition, ...ends] of cases)
      assert.deepEqual(
        [findEmbargoEnd(condition, false), findEmbargoEnd(condition, true)],
        ends,
        JSON.stringify(condition)
      )
  })
})
