import assert from 'node:assert/strict'
import { OperatorTickets } from '../../../../node/peer/daemon/joining/operator-tickets.ts'

const DAY_MS = 86_400_000
const old = { peer: 'ci', number: 1, expires: 2 * DAY_MS }
const renewed = { peer: 'ci', number: 2, expires: 90 * DAY_MS }
const isValid = () => true

describe('the tickets of operators that a peer has seen', () => {
  it('once one peer has seen a renewal, all peers stop announcing the old ticket', () => {
    const a = new OperatorTickets([old])
    const b = new OperatorTickets([renewed])
    assert.deepEqual([a.update([], isValid, 0), b.update([], isValid, 0)], [[old], []])
    assert.deepEqual(b.update([old], isValid, 0), [renewed])
    assert.deepEqual(new OperatorTickets([]).mergeWith([old, renewed]), [renewed])
    assert.deepEqual(a.update([renewed], isValid, 0), [])
    assert.deepEqual(b.update([], isValid, 0), [])
    assert.deepEqual(a.update([], isValid, 85 * DAY_MS), [renewed])
  })

  it('an invalid ticket is forgotten, and an announcement alone is not passed on', () => {
    const tickets = new OperatorTickets([old])
    assert.deepEqual(
      tickets.update([], () => false, 0),
      []
    )
    assert.deepEqual([tickets.update([old], isValid, 0), tickets.all()], [[], []])
  })
})
