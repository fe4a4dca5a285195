import assert from 'node:assert/strict'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { ABANDONED_CONNECTION, ABANDONED_MS } from '../../../../node/peer/calls/call-counter.ts'
import { HANG_MS, RequestWatch } from '../../../../node/peer/calls/request-watch.ts'
import { ObjectService, type Running } from '../../../../node/peer/daemon/calls/object-service.ts'
import { PassedRequests } from '../../../../node/peer/daemon/calls/passed-requests.ts'
import { ServedCalls } from '../../../../node/peer/daemon/calls/served-calls.ts'
import { quantileMs } from '../../../../node/peer/status/report/served-counts.ts'
import { CallError } from '../../../../src/errors.ts'

const CANCELLED = new CallError('Cancelled', 'the client has left')
const OK = { status: 200, hasLength: true, isEndless: false }

describe('counts of served calls (SPEC Y25)', () => {
  let served: ServedCalls
  /** The data that the guards receive: the attempt, the name of the error, and the duration. */
  let ended: [number, string, number | undefined][]
  let isFailure: (status: number) => boolean
  beforeEach(() => {
    ended = []
    isFailure = (status) => status >= 500
    served = new ServedCalls({
      now: Date.now,
      isFailure: (_, status) => isFailure(status),
      metrics: {
        onCallEnded: (_, attempt, error, ms) => void ended.push([attempt, (error as Error)?.name ?? 'ok', ms])
      }
    })
  })
  const watch = () => new RequestWatch(served.counterOf('A', { attempt: 1, version: 1 }, 1), 0)
  const outcomes = () => ended.map(([, name]) => name)

  it('Y25 the duration runs from the last byte of the request to the head of the response', () => {
    const request = watch()
    request.onProgress(4_000)
    request.onResponse(OK, 4_020)
    request.end(undefined, 9_000)
    assert.deepEqual(ended, [[1, 'ok', 20]])
  })

  it("tells the process of each client's request for its health path", () => {
    let probes = 0
    const process = { healthPath: '/up', onClientProbe: () => (probes += 1) }
    const counter = served.counterOf('A', { attempt: 1, version: 1, process }, 1)
    for (const target of ['/up', '/update', '/health']) counter.count(undefined, 1, { target, status: 200 })
    assert.equal(probes, 1)
  })

  it('counts health checks and other 4xx responses separately', () => {
    const counter = served.counterOf('A', { attempt: 1, version: 1 }, 1)
    for (const target of ['/health', '/a', '/b']) counter.count(undefined, 1, { target, status: 404 })
    assert.partialDeepStrictEqual(served.counts(), [{ calls: 3, probes: 1, rejected: 2 }])
  })

  it('the cause of a failure names the running version, also if its process was kept', () => {
    const running = { attempt: 1, version: 1 }
    const counter = served.counterOf('A', running, 1)
    const before = counter.failureOf(500)?.message
    running.version = 2
    assert.deepEqual(
      [before, counter.failureOf(500)?.message],
      ['A@1 responded with status 500', 'A@2 responded with status 500']
    )
  })

  it('Y25 the author decides which statuses are failures', () => {
    isFailure = (status) => status === 429
    for (const status of [429, 500]) {
      const request = watch()
      request.onResponse({ ...OK, status }, 1)
      request.end(undefined, 2)
    }
    assert.deepEqual(outcomes(), ['ApplicationError', 'ok'])
  })

  it('Y25 a hanging request counts as one failure, even if its client never leaves or the response finally arrives', () => {
    const request = watch()
    request.onWaiting(HANG_MS - 1)
    assert.deepEqual(ended, [])
    request.onWaiting(HANG_MS)
    request.onWaiting(2 * HANG_MS)
    request.onResponse(OK, 3 * HANG_MS)
    request.end(undefined, 3 * HANG_MS)
    assert.deepEqual(ended, [[1, 'DeadlineExceeded', HANG_MS]])
  })

  it('Y25 a client that disconnects counts as a failure only if it has waited and status 504 is a failure', () => {
    const leaveAt = (now: number) => {
      const request = watch()
      request.onAbandoned(now)
      request.end(CANCELLED, now)
    }
    leaveAt(ABANDONED_MS - 1)
    leaveAt(ABANDONED_MS)
    isFailure = (status) => status === 500
    leaveAt(HANG_MS)
    assert.deepEqual(outcomes(), ['Cancelled', 'DeadlineExceeded', 'Cancelled'])
    assert.partialDeepStrictEqual(served.counts(), [{ calls: 1, failed: 1 }])
  })

  it('Y56 a long poll neither hangs nor has a duration, but its failure status counts', () => {
    const process = { application: { startMs: 1, stopMs: 1, longPolls: ['/poll'] } }
    const counter = served.counterOf('A', { attempt: 1, version: 1, process }, 1)
    for (const status of [undefined, 200, 500]) {
      const request = new RequestWatch(counter, 0, '/poll?after=7')
      request.onWaiting(HANG_MS)
      if (status === undefined) request.onAbandoned(HANG_MS)
      else request.onResponse({ ...OK, status }, HANG_MS)
      request.end(status === undefined ? CANCELLED : undefined, HANG_MS)
    }
    assert.deepEqual(outcomes(), ['Cancelled', 'ok', 'ApplicationError'])
    assert.ok(ended.every(([, , durationMs]) => durationMs === undefined))
  })

  it('Y25 a held connection that its client has closed is counted separately, and is not a failure', () => {
    const counter = served.counterOf('A', { attempt: 1, version: 1 }, 1)
    for (const error of [ABANDONED_CONNECTION, ABANDONED_CONNECTION, CANCELLED]) counter.count(error)
    assert.partialDeepStrictEqual(served.counts(), [{ calls: 0, failed: 0, abandoned: 2 }])
  })

  it('Y25 calls at a version far behind have counts and a p99 of their own', () => {
    const running = { attempt: 9, version: 9 }
    for (let call = 0; call < 100; call++) served.counterOf('A', running, 1).count(undefined, call < 98 ? 3 : 700)
    served.counterOf('A', running, 9).count(undefined, 3)
    const [old, current] = served.counts()
    assert.partialDeepStrictEqual(old, { version: 1, running: 9, calls: 100, failed: 0 })
    assert.deepEqual([quantileMs(old!.durations, 0.99), quantileMs(current!.durations, 1)], [750, 5])
    assert.equal(quantileMs([0, 0], 0.99), null)
  })

  it('Y25 a request that outlasts its process does not count for the next version', () => {
    const late = watch()
    served.counterOf('A', { attempt: 2, version: 2 }, 1).count(undefined, 1)
    late.end(new CallError('OutcomeUnknown', 'it was cut'), 5)
    assert.deepEqual(ended, [[2, 'ok', 1]])
  })

  describe('method calls', () => {
    const call = { version: 1, method: 'get', args: Encoded.of([]), callId: 'a', held: false, timeoutMs: 1_000 }
    const runningOf = (attempt: number, answer: () => Promise<Encoded>) =>
      ({
        attempt,
        version: attempt,
        requests: new PassedRequests(),
        process: { serve: () => undefined, stop: async () => ({ cut: 0 }), call: answer }
      }) as unknown as Running

    it('Y25 a call that waits for an upgrade counts once, for the version that executes it', async () => {
      const service = new ObjectService('A', { served })
      const first = Promise.withResolvers<Encoded>()
      service.serve(runningOf(1, () => first.promise))
      const result = service.call({ ...call, timeoutMs: 60_000 }, undefined, undefined)
      await service.stop(0)
      first.reject(new CallError('Unavailable', 'it was not executed'))
      service.serve(runningOf(2, async () => Encoded.of(7)))
      assert.equal((await result).value, 7)
      assert.partialDeepStrictEqual(served.counts().at(-1), { running: 2, calls: 1, failed: 0 })
      assert.ok(served.counts().every(({ failed }) => failed === 0))
    })

    it('Y25 a call that is refused because the process has died fails; one that an upgrade delays does not', async () => {
      const service = new ObjectService('A', { served })
      const running = runningOf(1, async () => Encoded.of(7))
      const refused = () =>
        assert.rejects(service.call({ ...call, timeoutMs: 1 }, undefined, ''), { name: 'Unavailable' })
      service.serve(running)
      service.onEnded(running)
      await refused()
      service.serve(running)
      await service.stop(0)
      await refused()
      assert.deepEqual(ended, [[1, 'Unavailable', undefined]])
    })
  })
})
