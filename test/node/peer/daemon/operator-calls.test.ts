import assert from 'node:assert/strict'
import { OperatorCalls } from '../../../../node/peer/daemon/calls/operator-calls.ts'

describe("the log of operators' calls", () => {
  const methods = { put: { kind: 'mutator' }, get: { kind: 'observer' } }
  let lines: object[]
  let calls: OperatorCalls
  const call = (from: string, method: string, version = 1) => {
    const received = { from, ticket: 'ticket', class: 'Cart', version, method, args: 'secret' }
    calls.note(received)
  }

  beforeEach(() => {
    lines = []
    calls = new OperatorCalls({
      core: {
        resolve: (_: string, version: number) => (version === 1 ? { upgrade: { interface: { methods } } } : undefined)
      },
      authorization: { identity: (from: string) => ({ isOperator: from !== 'member' }) },
      log: { info: (fields: object) => lines.push(fields) }
    } as never)
  })

  it('A7: names the caller of a mutator at once, without the arguments, and counts the calls that follow', () => {
    for (const from of ['anna', 'anna', 'bob', 'anna']) call(from, 'put')
    const line = (operator: string, count: number) => ({
      operator,
      class: 'Cart',
      version: 1,
      method: 'put',
      calls: count
    })
    assert.deepEqual(lines, [line('anna', 1), line('bob', 1)])
    calls.close()
    assert.deepEqual(lines.slice(2), [line('anna', 2)])
  })

  it('A7: leaves out observers and the calls of members, but not a call that waits for its version', () => {
    call('anna', 'get')
    call('member', 'put')
    assert.deepEqual(lines, [])
    call('anna', 'put', 2)
    assert.equal(lines.length, 1)
  })
})
