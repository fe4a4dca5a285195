/** What the daemon sends to live objects for a rehearsal. The other peer is a fake. */

import assert from 'node:assert/strict'
import type { Call } from '../../../../../node/base/encoding/call.ts'
import { Encoded } from '../../../../../node/base/encoding/encoded-value.ts'
import { Router } from '../../../../../node/peer/calls/router.ts'
import { AttributedCalls } from '../../../../../node/peer/daemon/calls/attributed-calls.ts'
import { ObjectService, type Running } from '../../../../../node/peer/daemon/calls/object-service.ts'
import { sampleCall } from '../../../../../node/peer/daemon/sampling/call-sampling.ts'
import { RequestSample } from '../../../../../node/peer/daemon/sampling/request-sample.ts'
import { FleetReader, type FleetReaderInit } from '../../../../../node/platform/rehearsal/daemon/fleet-reader.ts'
import { CallError } from '../../../../../src/errors.ts'

const SELF = 'a'.repeat(52)
const OTHER = 'b'.repeat(52)
const methods = { fetch: { kind: 'observer' }, store: { kind: 'mutator' } }

function setUp(error?: CallError) {
  const sent: Call[] = []
  const objects = { Shard: { highest: 1 } }
  const core = {
    ...{ id: SELF, members: () => [], versionVector: objects, view: { get: () => ({ objects }) } },
    resolve: () => ({ object: 'Shard', upgrade: { interface: { methods } } })
  } as unknown as FleetReaderInit['core']
  const calls: FleetReaderInit['calls'] = {
    createRouter: ({ candidates, attempt }) =>
      new Router({
        ...{ self: SELF, attempt, reachable: () => true, roster: () => undefined },
        calls: { call: () => assert.fail(), inFlight: () => 0 },
        // The peer would start the adapter of version 2 for an ordinary call.
        candidates: (name, version, to) =>
          candidates(
            [{ peer: (to as { peer: string }).peer, addresses: [], serving: true, serves: [1, 2] }],
            name,
            version
          )
      }),
    listHosts: () => new Map(),
    callProvided: () => assert.fail(),
    send: (_, call) => {
      sent.push(call)
      return error === undefined ? Promise.resolve(Encoded.of(null)) : Promise.reject(error)
    }
  }
  const reader = new FleetReader({
    core,
    calls,
    object: 'Shard',
    versions: { old: 1, next: 2 },
    signal: new AbortController().signal
  })
  const read = async (peer: string, method: string, version = 1): Promise<string> => {
    const { bytes: args } = Encoded.of([])
    const reply = await reader.read({
      class: 'Shard',
      version,
      method,
      args,
      to: { peer },
      held: false,
      timeoutMs: 9e4
    })
    return reply.kind === 'withheld' ? reply.why : reply.kind
  }
  return { sent, read }
}

describe("Q48: the calls of a rehearsal's copy", () => {
  it('reach no mutator, no version that is not served yet, and not the live instance of the object', async () => {
    const { sent, read } = setUp()
    const replies = [read(OTHER, 'store'), read(OTHER, 'fetch', 2), read(SELF, 'store', 2), read(SELF, 'fetch')]
    assert.deepEqual([await Promise.all(replies), sent], [['mutator', 'unserved', 'own', 'own'], []])
  })

  it('have the rights of an uncommitted version', async () => {
    const { sent, read } = setUp()
    assert.equal(await read(OTHER, 'fetch'), 'result')
    assert.partialDeepStrictEqual(sent, [{ observersOnly: true, by: 'Shard' }])
  })

  it('are no longer sent to a long poll', async () => {
    const { sent, read } = setUp(new CallError('DeadlineExceeded', 'no response'))
    for (let left = 5; left > 0; left--) assert.equal(await read(OTHER, 'fetch'), 'slow')
    assert.equal(sent.length, 2)
  })

  it('are neither counted nor sampled by the callee', async () => {
    const { sent, read } = setUp()
    await read(OTHER, 'fetch')
    const call = sent[0]!
    const service = new ObjectService('Shard', { served: { counterOf: () => assert.fail('it is counted') } })
    const process = { serve: () => undefined, call: async () => Encoded.of(null) }
    service.serve({ attempt: 1, version: 1, process } as unknown as Running)
    const result = service.call(call, undefined, SELF)
    sampleCall(new RequestSample(), call, result, () => assert.fail('it is sampled'))
    await result
    const attributed = new AttributedCalls({ post: () => assert.fail('it is attributed'), isObject: () => true })
    attributed.count('Shard', call, 1, false, new Error('a bug'))
    attributed.flush()
  })
})
