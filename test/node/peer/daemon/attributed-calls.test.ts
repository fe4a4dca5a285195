import assert from 'node:assert/strict'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { AttributedCalls } from '../../../../node/peer/daemon/calls/attributed-calls.ts'
import { CallMetrics } from '../../../../node/peer/daemon/calls/call-metrics.ts'
import { FunctionRegistry } from '../../../../node/peer/daemon/calls/function-registry.ts'
import { outgoingCallsOf } from '../../../../node/peer/daemon/calls/outgoing-calls.ts'
import { CallError } from '../../../../src/errors.ts'
import type { EventOf } from '../../../../src/overlay/protocol/events.ts'

const CALL = { version: 2, method: 'admit', by: 'Zone' }
const thrownBy = (role: 'past' | 'future', isAtFault = true): CallError =>
  new CallError('ApplicationError', 'it threw', { adapter: { role, shippedBy: 2, isAtFault } })

describe('S68: the daemon attributes calls to versions', () => {
  let attributed: AttributedCalls
  let posted: EventOf<'attributed'>[]
  beforeEach(() => {
    posted = []
    attributed = new AttributedCalls({ post: (event) => posted.push(event), isObject: (name) => name === 'Zone' })
  })
  afterEach(() => attributed.close())

  function flush(): unknown[] {
    attributed.flush()
    return posted.pop()?.adapted.map(({ caller, calls, failed, culprit }) => [caller, calls, failed, culprit]) ?? []
  }

  it('a refusal is no failure, and an error that an adapter passes on has no culprit', () => {
    const errors = [
      thrownBy('future'),
      undefined,
      undefined,
      new CallError('Disallowed', 'no'),
      thrownBy('future', false)
    ]
    for (const error of errors) attributed.count('Zone', CALL, 1, false, error)
    assert.deepEqual(flush(), [
      ['Zone', 4, 1, undefined],
      ['Zone', 1, 1, 2]
    ])
    attributed.count('Zone', CALL, 1, false)
    assert.deepEqual(flush(), [['Zone', 1, 0, undefined]])
  })

  it('a client that claims to be an unknown object counts as a client', () => {
    for (const by of [undefined, 'Invented']) attributed.count('Zone', { ...CALL, by }, 1, false)
    assert.deepEqual(flush(), [['', 2, 0, undefined]])
  })

  it('a refused call counts against the lowest withheld adapter, if its process has quarantined that adapter', () => {
    attributed.countRefusal('Zone', CALL, 1, [2])
    assert.deepEqual(flush(), [])
    for (const version of [2, 3]) attributed.onQuarantined('Zone', version, 'its interception failed')
    attributed.countRefusal('Zone', { ...CALL, version: 3 }, 1, [2, 3])
    attributed.countRefusal('Zone', CALL, 1, [])
    assert.deepEqual(flush(), [['Zone', 1, 1, 2]])
  })

  it('the running version is charged with the errors of past adapters, but not with those of future ones', () => {
    const windows: unknown[] = []
    const metrics = new CallMetrics({
      post: (event) => event.type === 'measured' && windows.push(event.failed, event.calls)
    })
    for (const error of [thrownBy('future'), thrownBy('future', false), thrownBy('past')])
      metrics.onCallEnded('Zone', 1, error)
    metrics.onStopped('Zone', 1)
    assert.deepEqual(windows, [1, 1])
  })

  it("an outgoing call's error names the peer and carries no blame, and a missing method is counted", async () => {
    const errors = [new CallError('NoSuchMethod', 'no admit'), thrownBy('future')]
    const send = outgoingCallsOf('Gate', {
      attributed,
      nameOf: (peer) => `host ${peer}`,
      provided: {
        core: { schemaFor: () => assert.fail() },
        changes: { until: () => assert.fail() },
        functions: new FunctionRegistry()
      },
      route: async (_call, _to, onAttempt) => {
        onAttempt!('b')
        throw errors.shift()
      }
    })
    const flags = { held: false, observersOnly: false }
    const call = { ...CALL, ...flags, class: 'Zone', args: Encoded.of([]), callId: '1', timeoutMs: 1, shippedBy: 7 }
    await assert.rejects(send({ ...call, to: 'any' }), { name: 'NoSuchMethod', message: /host b/ })
    await assert.rejects(send({ ...call, to: 'any' }), (error: CallError) => error.adapter === undefined)
    attributed.flush()
    assert.deepEqual(
      posted[0]!.missing.map(({ object, version, method, calls }) => [object, version, method, calls]),
      [['Gate', 7, 'Zone.admit', 1]]
    )
  })
})
