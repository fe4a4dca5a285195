/** For how long `deploy` watches the last peer, and what it concludes. The times are those of the statuses. */
import assert from 'node:assert/strict'
import { TrafficWatch } from '../../../../node/cli/deploy/traffic-watch.ts'
import { assessHealth } from '../../../../node/peer/status/health/incidents.ts'
import type { Forecast, Status } from '../../../../node/peer/status/report/status.ts'
import type { TrafficReport } from '../../../../node/peer/status/report/traffic-status.ts'
import { canary, lock } from '../../../../src/schedule/dsl.ts'
import type { Condition } from '../../../../src/schedule/schedule.ts'
import { FakeFleet } from '../fake-fleet.ts'

const START_S = Date.parse('2030-01-01T12:00:00Z') / 1000
const UPGRADED_S = 5
const DONE = { state: 'done', outcome: 'done', text: 'version 2 runs on 1 of 1 peer' } as Forecast
const BUSY = { served: 500, perSecond: 5 }

type Calls = Partial<TrafficReport> & { failed?: number }

function statusAt(second: number, version: number, { served = 0, failed = 0, ...calls }: Calls): Status {
  const { status } = new FakeFleet()
  const [peer] = status.peers
  const since = START_S + (version === 2 ? UPGRADED_S : -3600)
  const report = { version, served, perSecond: served === 0 ? 0 : 5, recent: { calls: served, failed }, ...calls }
  const record = { ...peer!.objects['IntSet']!, version, phase: 'idle' as const, target: 0, reason: '', since }
  status.peers = [{ ...peer!, name: 'web', objects: { IntSet: record }, traffic: { IntSet: report } }]
  status.log.push({ ...status.log[0]!, version: 2, hash: 'b'.repeat(64) })
  status.at = new Date(1000 * (START_S + second)).toISOString()
  return { ...status, ...assessHealth(status) }
}

const watchFrom = (before: Status, when: Condition = lock({ timeout: '1d' })): TrafficWatch =>
  new TrafficWatch({ version: 2, classes: [{ to: 'IntSet', schedule: { when } }] } as never, before)

/** @param callsAfter the calls of the new version, some seconds after the upgrade */
function follow(before: Calls, callsAfter: (seconds: number) => Calls, when?: Condition) {
  const watch = watchFrom(statusAt(0, 1, before), when)
  const upgraded = statusAt(UPGRADED_S, 2, callsAfter(0))
  watch.observe(upgraded)
  const [watched] = watch.listWatched(upgraded)
  for (let seconds = 0; seconds < 1000; seconds++) {
    const status = statusAt(UPGRADED_S + seconds, 2, callsAfter(seconds))
    watch.observe(status)
    const { outcome, cause } = watched === undefined ? DONE : watch.review(status, watched, DONE, false)
    const said = watch.summarize(status).flatMap((one) => Object.values(one).flat())
    if (outcome !== null) return { seconds, outcome, said: cause ?? said.join('; ') }
  }
  return assert.fail('the watch is endless')
}

describe('the watch of the last peer (SPEC C61)', () => {
  const slowly = (seconds: number): Calls => ({ served: Math.floor(seconds / 10), perSecond: 0.1 })

  it('is over as soon as enough real calls have succeeded', () => {
    const found = follow(BUSY, (seconds) => ({ served: 4 * seconds }))
    assert.deepEqual(found, { seconds: 4, outcome: 'done', said: '16 real calls on web' })
  })

  it('lasts at most the soak time, or a minute without one', () => {
    const soak = canary({ count: 1, soak: '40s' })
    assert.deepEqual(follow(slowly(900), slowly, soak), { seconds: 40, outcome: 'done', said: '4 real calls on web' })
    assert.equal(follow(slowly(900), slowly).seconds, 60)
  })

  it('does not last once a canary has served the clients of an application for its whole soak', () => {
    const isDone = (soakedS: number, ofCanary: Calls, own: Calls = {}): boolean => {
      const watch = watchFrom(statusAt(0, 1, BUSY), canary({ count: 1, soak: '1m' }))
      const status = statusAt(UPGRADED_S, 2, own)
      const first = { ...statusAt(0, 2, ofCanary).peers[0]!, peer: 'canary', self: false }
      first.objects['IntSet']!.since! -= soakedS
      status.peers.push(first)
      Object.assign(status.log[1]!, { application: 'release' })
      status.canaries = [{ object: 'IntSet', version: 2, peers: ['canary'] } as never]
      watch.observe(status)
      return watch.review(status, watch.listWatched(status)[0]!, DONE, false).outcome === 'done'
    }
    const failing = { served: 3, failed: 2 }
    assert.ok(isDone(60, { served: 3 }))
    assert.deepEqual(
      [isDone(20, BUSY), isDone(60, {}), isDone(60, failing), isDone(60, BUSY, failing)],
      [false, false, false, false]
    )
  })

  it('waits for the calls that the schedule requires', () => {
    const demanding = canary({ count: 1, soak: '5m', minimumCalls: 400 })
    assert.equal(follow(BUSY, (seconds) => ({ served: 4 * seconds }), demanding).seconds, 100)
  })

  it('does not begin without recent requests, and health checks are none', () => {
    for (const before of [{}, { served: 500, perSecond: 0 }, { probes: 500, perSecond: 5 }])
      assert.deepEqual(
        follow(before, () => ({})),
        { seconds: 0, outcome: 'done', said: 'real traffic, because none was reported lately' }
      )
  })

  it('begins if the first requests came just before the upgrade', () => {
    const baseline = { version: 1, calls: 9, failed: 0 }
    assert.equal(follow({}, (seconds) => ({ served: 4 * seconds, baseline })).seconds, 4)
  })

  it('is over once the requests have stopped, and claims no check then', () => {
    const found = follow(BUSY, (seconds) => ({ probes: 9 * seconds, perSecond: 9 }))
    assert.equal(found.said, 'real traffic, because web reported none within 10s')
  })

  it('begins even if the previous version has reported its first calls only while it stopped', () => {
    const watch = watchFrom(statusAt(0, 1, {}))
    const stopping = statusAt(UPGRADED_S - 1, 1, { served: 9 })
    stopping.peers[0]!.objects['IntSet']!.serving = false
    const upgraded = statusAt(UPGRADED_S, 2, { baseline: { version: 1, calls: 9, failed: 0 } })
    for (const status of [stopping, upgraded]) watch.observe(status)
    assert.equal(watch.listWatched(upgraded).length, 1)
  })

  it('waits for a late report on the new version, and claims no check if none comes', () => {
    const stale = { ...BUSY, version: 1 }
    const late = follow(BUSY, (seconds) => (seconds < 5 ? stale : { served: 20 }))
    assert.deepEqual(late, { seconds: 5, outcome: 'done', said: '20 real calls on web' })
    assert.equal(follow(BUSY, () => stale).said, 'real traffic, because web reported none within 10s')
  })

  it('takes more calls if some of them fail, and reports those', () => {
    const found = follow(BUSY, (seconds) => ({ served: 10 * seconds, failed: Math.min(2, seconds) }))
    assert.equal(found.said, '100 real calls on web; warning: 2 of the last 100 calls on web failed')
  })

  it('is no success if the few calls that came have failed', () => {
    const found = follow(slowly(900), (seconds) => ({ ...slowly(seconds), failed: slowly(seconds).served! }))
    assert.deepEqual([found.outcome, found.said], ['waits for you', '6 of the last 6 calls on web failed'])
  })

  it('does not blame a version that had worked and then fails, just as the status does not', () => {
    const status = statusAt(20, 2, { served: 30, failed: 20, hadWorked: true, baseline: { calls: 500, failed: 0 } })
    const watch = watchFrom(statusAt(0, 1, BUSY))
    assert.equal(watch.findHalt(status)?.blamesVersion, false)
  })

  it('blames the version only for calls that fail more often than before, and only for a fault of that period', () => {
    const failing = (second: number, failed: number): Status =>
      statusAt(second, 2, { served: 30, failed: 30, baseline: { calls: 500, failed } })
    const watch = watchFrom(statusAt(0, 1, BUSY))
    assert.partialDeepStrictEqual(watch.findHalt(failing(20, 0)), { cause: 'errors', blamesVersion: true })
    assert.equal(watch.findHalt(failing(20, 500)), undefined)
    const later = watchFrom(failing(600, 0))
    assert.deepEqual([later.findHalt(failing(620, 0)), later.listWatched(failing(620, 0))], [undefined, []])
  })
})
