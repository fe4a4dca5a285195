/** What happens to the requests of a process that has been replaced while it served. */
import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { ObjectService, type Running } from '../../../../node/peer/daemon/calls/object-service.ts'
import { PassedRequests } from '../../../../node/peer/daemon/calls/passed-requests.ts'
import { ServedCalls } from '../../../../node/peer/daemon/calls/served-calls.ts'
import type { HostCall } from '../../../../node/peer/process-protocol/host.ts'
import type { Value } from '../../../../src/versions/author-api.ts'

const LONG_MS = 600_000
/** This is several polls of a retirement. */
const A_WHILE_MS = 150

describe('a replaced process', () => {
  let events: string[]
  /** The attempts for which the guard has been told of a request. */
  let guarded: number[]
  let service: ObjectService
  let old: Running
  let exit: PromiseWithResolvers<string>

  function runningOf(attempt: number, ended = new Promise<string>(() => undefined)): Running {
    const call = async ({ args }: HostCall) => {
      const [{ step, id }] = args.value as [{ step: string; id: string }]
      events.push(`${attempt} ${step} ${id}`)
      return Encoded.of(step === 'read' ? { more: false } : { status: 200, more: true })
    }
    const stop = async () => {
      events.push(`${attempt} stops`)
      return { cut: 0 }
    }
    const process = { serve: () => undefined, call, stop, ended }
    return { attempt, version: attempt, requests: new PassedRequests(), process } as unknown as Running
  }

  function send(step: Value): Promise<Encoded> {
    const call = { version: 1, method: 'http', args: Encoded.of([step]), callId: 'a', held: false, timeoutMs: 1_000 }
    return service.call(call, undefined, undefined)
  }

  /** Adds a direct request to the old process. A stream is closed by the stop, and any other request has to be cut. */
  function pass(name: 'stream' | 'request'): () => void {
    const end = () => old.requests.delete(request)
    const close = (how: string) => {
      events.push(`${name} ${how}`)
      end()
    }
    const request = {
      watch: undefined,
      onStopping: () => {
        if (name === 'stream') close('is closed')
        return false
      },
      cut: () => close('is cut')
    }
    old.requests.add(request)
    return end
  }

  function replace(drainMs: number) {
    service.serve(runningOf(2))
    return service.retire(old, drainMs)
  }

  beforeEach(() => {
    events = []
    guarded = []
    exit = Promise.withResolvers()
    const metrics = { onCallEnded: (_: string, attempt: number) => guarded.push(attempt) }
    service = new ObjectService('A', { served: new ServedCalls({ metrics, isFailure: () => false, now: Date.now }) })
    old = runningOf(1, exit.promise)
    service.serve(old)
  })

  it('Y38: it keeps a stream open, and stops when the stream has ended', async () => {
    const end = pass('stream')
    const stopped = replace(LONG_MS)
    await delay(A_WHILE_MS)
    assert.deepEqual(events, [])
    end()
    assert.deepEqual([await stopped, events], [{ cut: 0 }, ['1 stops']])
    assert.deepEqual(service.unavailability.unavailableMs, [])
  })

  it('Y38: when its time is over, streams are closed, and only the other requests count as cut', async () => {
    pass('request')
    pass('stream')
    assert.deepEqual(await replace(1), { cut: 1 })
    assert.deepEqual(events, ['stream is closed', 'request is cut', '1 stops'])
  })

  it('Y38: it gets the remaining calls of its tunnelled requests, which do not count for the new version', async () => {
    await send({ step: 'open', id: 'download' })
    await send({ step: 'begin', id: 'upload' })
    const stopped = replace(LONG_MS)
    await send({ step: 'open', id: 'later' })
    await send({ step: 'read', id: 'download' })
    await delay(A_WHILE_MS)
    await send({ step: 'open', id: 'upload', more: true })
    await send({ step: 'write', id: 'upload' })
    await send({ step: 'read', id: 'later' })
    await send({ step: 'read', id: 'upload' })
    await stopped
    const expected = ['2 open later', '1 read download', '1 open upload', '1 write upload', '2 read later']
    assert.deepEqual(events.slice(2), [...expected, '1 read upload', '1 stops'])
    assert.deepEqual(guarded, [2])
  })

  it('Y38: its exit is no failure of the object, and ends the drain', async () => {
    pass('request')
    const stopped = replace(LONG_MS)
    exit.resolve('it was killed')
    assert.equal(service.onEnded(old), false)
    await stopped
    assert.equal(service.running?.attempt, 2)
  })

  it('Y38: a stop of the object includes it', async () => {
    pass('stream')
    void replace(LONG_MS)
    await service.stop(LONG_MS)
    assert.deepEqual(events.toSorted(), ['1 stops', '2 stops', 'stream is closed'])
  })
})
