import assert from 'node:assert/strict'
import { fileURLToPath } from 'node:url'
import type { CallerSidePlan } from '../../../../node/peer/process-protocol/host.ts'
import { CallerSideObjects } from '../../../../node/peer/runtime/caller-side-objects.ts'
import { CallError } from '../../../../src/errors.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import type { OutwardCall } from '../../../../src/versions/chain-interface.ts'
import DirectColorSet from '../../../fixtures/sets/direct-color-set.ts'
import IntSet from '../../../fixtures/sets/int-set.ts'
import { interfaceOf } from '../../../fixtures/sets/links.ts'

const module = fileURLToPath(new URL('../../../fixtures/sets/direct-color-set.ts', import.meta.url))
const plan: CallerSidePlan = {
  object: 'IntSet',
  peer: 'caller',
  links: [
    {
      ...{ version: 2, className: 'ColorSet', role: 'future', module, intercepts: [] },
      interface: interfaceOf(DirectColorSet)
    }
  ],
  delegate: { version: 1, className: 'IntSet', interface: interfaceOf(IntSet) }
}

describe("simulation objects in the caller's process", () => {
  let asked: OutwardCall[]
  let answer: (call: OutwardCall) => Value
  let objects: CallerSideObjects
  let to: OutwardCall['to']
  const call = (method: string, ...args: Value[]) =>
    objects.call({
      ...{ class: 'ColorSet', version: 2, method, args, to, callId: 'id' },
      ...{ held: false, timeoutMs: 5_000, observersOnly: false }
    })
  const ways = () => asked.map(({ version, method, simulates }) => [method, version, simulates])

  beforeEach(async () => {
    asked = []
    to = 'any'
    answer = () => true
    objects = new CallerSideObjects({
      log: () => undefined,
      call: async (one) => {
        asked.push(one)
        return answer(one)
      }
    })
    await objects.add(plan)
  })

  it('a call goes to the callee at the version that it serves, and says what it simulates', async () => {
    assert.equal(await call('contains', 1), true)
    assert.deepEqual(ways(), [['contains', 1, 2]])
    assert.equal(asked[0]!.callId, 'id')
  })

  it('a call that the callee refuses without executing goes through the daemon, as do later calls to that target', async () => {
    answer = ({ simulates }) => {
      if (simulates !== undefined) throw new CallError('Misplaced', 'it serves version 2 by now')
      return 'direct'
    }
    assert.equal(await call('contains', 1), 'direct')
    assert.equal(await call('contains', 1), 'direct')
    assert.deepEqual(ways(), [
      ['contains', 1, 2],
      ['contains', 2, undefined],
      ['contains', 2, undefined]
    ])
    to = { peer: 'behind' }
    answer = () => 'simulated'
    assert.equal(await call('contains', 1), 'simulated')
    assert.deepEqual(ways().at(-1), ['contains', 1, 2])
  })

  it('an unknown outcome is passed on, and the call is not made again', async () => {
    answer = () => {
      throw new CallError('OutcomeUnknown', 'the connection ended')
    }
    await assert.rejects(call('contains', 1), { name: 'OutcomeUnknown' })
    assert.equal(asked.length, 1)
  })

  it('a method that turns out not to be stateless goes through the daemon from then on', async () => {
    answer = () => false
    await assert.rejects(call('either', 8, 9), { name: 'NotStateless' })
    await objects.add(plan)
    asked = []
    assert.equal(await call('either', 8, 9), false)
    assert.deepEqual(ways(), [['either', 2, undefined]])
  })
})
