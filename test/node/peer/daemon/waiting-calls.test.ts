/** How the daemon treats calls that wait for a change. */
import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { ObjectService, type Running } from '../../../../node/peer/daemon/calls/object-service.ts'
import { PassedRequests } from '../../../../node/peer/daemon/calls/passed-requests.ts'
import type { HostCall } from '../../../../node/peer/process-protocol/host.ts'
import { Ticket, Tickets } from '../../../../node/peer/runtime/call-tickets.ts'
import { CallError } from '../../../../src/errors.ts'
import { positionAt } from '../../../../src/versions/call-order.ts'

describe('N32 calls that wait for a change', () => {
  let service: ObjectService
  let waits: PromiseWithResolvers<Encoded>[]
  let events: string[]
  let counted: unknown[][]
  let responses: number

  function runningOf(attempt: number): Running {
    const process = {
      serve: () => undefined,
      call: ({ wait }: HostCall) => {
        wait!.hasBegun = true
        waits.push(Promise.withResolvers())
        return waits.at(-1)!.promise
      },
      get hasWaitingCalls() {
        return waits.length > 0
      },
      announceDrain: async () => {
        events.push(service.running === undefined ? 'announced in the pause' : 'announced')
        for (const { resolve } of waits.splice(0)) resolve(Encoded.of(null))
        await turn()
      },
      stop: async () => {
        events.push('stopped')
        return { cut: 0 }
      }
    }
    return { attempt, version: attempt, requests: new PassedRequests(), process } as unknown as Running
  }

  async function wait(more: Partial<HostCall> = {}): Promise<void> {
    const call = { version: 1, method: 'news', args: Encoded.of([]), callId: 'a', held: false, timeoutMs: 60_000 }
    await service.call({ ...call, ...more }, undefined, undefined)
    responses += 1
  }

  async function pass(ms: number): Promise<void> {
    mock.timers.tick(ms)
    await turn()
  }

  beforeEach(() => {
    mock.timers.enable({ apis: ['setTimeout'] })
    waits = []
    events = []
    counted = []
    responses = 0
    const counter = { count: (...args: unknown[]) => void counted.push(args), failureOf: () => undefined }
    service = new ObjectService('A', { served: { counterOf: () => counter } })
    service.serve(runningOf(1))
  })
  afterEach(() => mock.timers.reset())

  it('end before the pause, and get their responses gradually after it', async () => {
    for (let count = 0; count < 15; count++) void wait()
    await service.stop(1000)
    assert.deepEqual(events, ['announced', 'stopped'])
    assert.equal(responses, 0)
    service.serve(runningOf(2))
    await pass(5)
    assert.equal(responses, 10)
    await pass(5)
    assert.equal(responses, 15)
  })

  it('get their responses in a long pause too: a nested call at once, and others before the deadline or at a shutdown', async () => {
    void wait({ position: positionAt(1) })
    void wait({ timeoutMs: 1000 })
    void wait()
    await service.stop(1000)
    assert.equal(responses, 1)
    await pass(900)
    assert.equal(responses, 2)
    await service.close(0)
    await turn()
    assert.equal(responses, 3)
  })

  it('count neither as slow nor, if their client leaves, as hanging', async () => {
    const left = new CallError('Cancelled', 'the client has left')
    const calls = Promise.allSettled([wait(), wait()])
    waits[0]!.resolve(Encoded.of(null))
    waits[1]!.reject(left)
    await calls
    assert.deepEqual(counted, [[undefined], [left]])
  })

  it('may not fill the process with their arguments', () => {
    const tickets = new Tickets({})
    const first = new Ticket(tickets, 1, 5_000_000, true)
    const second = new Ticket(tickets, 2, 5_000_000, true)
    tickets.add(first)
    first.wait()
    assert.deepEqual([first.mayWait, second.mayWait], [true, false])
    tickets.delete(first)
    assert.equal(second.mayWait, true)
  })
})
