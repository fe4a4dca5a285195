import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CallMetrics } from '../../../../node/peer/daemon/calls/call-metrics.ts'
import { CallError } from '../../../../src/errors.ts'
import { type FailureStatus, isFailureStatus } from '../../../../src/http-method.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'
import { FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'

describe('call metrics', () => {
  const measuring = () => {
    const told: Event[] = []
    const clock = { now: 0 }
    const measures = new CallMetrics({ post: (event) => told.push(event), now: () => clock.now })
    const calls = (count: number, error?: unknown) => {
      for (let call = 0; call < count; call++) measures.onCallEnded('A', 1, error)
    }
    return { told, clock, measures, calls }
  }

  it('the load of an object covers ten whole seconds, outlives its process, and leaves out health checks', () => {
    const { clock, measures, calls } = measuring()
    for (; clock.now < 30_000; clock.now += 1000) {
      calls(4)
      measures.onCallEnded('A', 1, undefined, 1, 'probe')
    }
    measures.onStopped('A', 1)
    assert.deepEqual([measures.readLoad('A'), measures.readLoad('B')], [4, 0])
    clock.now += 5000
    assert.equal(measures.readLoad('A'), 2)
    clock.now += 5000
    assert.equal(measures.readLoad('A'), 0)
  })

  it('faults of the object count; refusals, faults of callers and cancelled calls do not', () => {
    const { told, measures, calls } = measuring()
    for (const name of ['ApplicationError', 'OutcomeUnknown', 'Unavailable', 'DeadlineExceeded'] as const)
      calls(10, new CallError(name, ''))
    calls(10, new Error('not even a call error'))
    calls(1, new CallError('ApplicationError', 'A@2.put: TypeError:\n no shelf'))
    for (const name of ['Disallowed', 'NoSuchMethod', 'Retired', 'WouldBlock', 'PayloadTooLarge'] as const)
      calls(10, new CallError(name, ''))
    calls(1000, new CallError('Cancelled', ''))
    calls(100)
    const fault = 'ApplicationError: A@2.put: TypeError: no shelf'
    measures.onStopped('A', 1)
    assert.deepEqual(told, [
      { type: 'measured', object: 'A', attempt: 1, calls: 201, failed: 51, durations: [], fault }
    ])
    measures.onStopped('A', 2)
    assert.equal(told.length, 1, 'of the next attempt nothing is known')
  })

  it('calls that a replica refuses while it catches up do not count', () => {
    const { told, clock, measures, calls } = measuring()
    const unavailable = new CallError('Unavailable', 'A is overloaded')
    calls(1, new CallError('NotCommitted', 'it does not vote yet'))
    clock.now = 5_000
    calls(500, unavailable)
    clock.now = 10_000
    calls(27, unavailable)
    calls(100)
    measures.onStopped('A', 1)
    assert.deepEqual(told, [
      {
        type: 'measured',
        object: 'A',
        attempt: 1,
        calls: 128,
        failed: 27,
        durations: [],
        fault: 'Unavailable: A is overloaded'
      }
    ])
  })

  it('5xx responses are failures, unless the author names other statuses', () => {
    const failures = (named?: FailureStatus[]) => [200, 404, 429, 500, 503].filter((one) => isFailureStatus(one, named))
    assert.deepEqual(failures(), [500, 503])
    assert.deepEqual(failures(['5xx', 429]), [429, 500, 503])
    assert.deepEqual(failures(['4xx', 500]), [404, 429, 500])
    assert.deepEqual(failures([]), [])
  })

  it('the load is reported after ten seconds, and when it crosses a watched threshold', () => {
    const { told, measures, calls } = measuring()
    const seconds = (count: number, perSecond: number) => {
      for (let second = 0; second < count; second++) {
        calls(perSecond)
        measures.tick()
      }
    }
    calls(500)
    measures.watchLoad([5, 50])
    seconds(9, 20)
    assert.deepEqual(told, [])
    seconds(1, 20)
    const low = (quiet: boolean) => ({ type: 'load', below: 5, quiet })
    const high = (quiet: boolean) => ({ type: 'load', below: 50, quiet })
    assert.deepEqual(told.splice(0), [low!(false), high!(true)])
    seconds(10, 4)
    assert.deepEqual(told, [], 'four a second are too near to five for one that was busy')
    seconds(10, 3)
    assert.deepEqual(told.splice(0), [low!(true)])
    seconds(10, 4)
    assert.deepEqual(told, [])
    seconds(10, 5)
    assert.deepEqual(told.splice(0), [low!(false)])
    measures.watchLoad([])
    seconds(30, 0)
    assert.deepEqual(told, [])
    measures.close()
  })
})

describe('failed calls in the record of a real peer', function () {
  this.timeout(90_000)
  const fleet = LiveFleet.ofEachTest()

  it('a neighbour receives the failure rates before and after an upgrade @long', async () => {
    const busy = await fleet.embed('busy', null)
    const other = await fleet.embed('other', null)
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('', await fleet.variant('v1', 'v1', [])))
    const seen = () => other.status().peers.find(({ peer }) => peer === busy.id)?.objects['IntSet']
    await until('version 1 serves', () => seen()?.serving === true)
    const call = (name: string, version: number, method: string, ...args: number[]) =>
      client.call({ class: name, version, method, args, to: { peer: busy.id } }).catch((error: CallError) => {
        assert.equal(error.name, 'ApplicationError')
      })
    for (let count = 0; count < 40; count++) await call('IntSet', 1, 'insert', count)
    const second = await fleet.variant('v2', 'v2', [
      ['immediately }', 'guard, immediately }'],
      ['constraints: []', 'constraints: [guard({ worseThanBaseline: true })]']
    ])
    const faulty =
      "class Faulty extends ColorSet { getColor(x) { if (x === 99) throw new Error('no colour'); return null } }"
    const colours = join(FIXTURES, '../sets/color-set.ts')
    await writeFile(join(second, 'object.ts'), `import ColorSet from '${colours}'\nexport default ${faulty}\n`)
    await client.injectUpgrade(await fleet.pack('', second))
    await until('version 2 serves', () => seen()?.version === 2 && seen()?.serving === true, 40_000, seen)
    await until(
      'its figures are told',
      async () => {
        for (let count = 0; count < 40; count++) await call('ColorSet', 2, 'getColor', count % 4 === 0 ? 99 : count)
        return (seen()?.calls?.now.calls ?? 0) >= 128
      },
      60_000,
      seen
    )
    const { now, before } = seen()!.calls!
    assert.equal(before!.failed, 0)
    assert.ok(before!.calls >= 40 && before!.calls < 60, `${before!.calls} calls before`)
    const share = now!.failed / now!.calls
    assert.ok(now!.calls >= 128 && share > 0.2 && share < 0.3, `${now!.failed} of ${now!.calls}`)
  })
})
