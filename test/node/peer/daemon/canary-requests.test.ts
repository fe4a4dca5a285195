/** Follows HTTP requests from the place where they are counted to the decision of a peer that waits for its canary. */
import assert from 'node:assert/strict'
import { RequestWatch } from '../../../../node/peer/calls/request-watch.ts'
import { CallMetrics } from '../../../../node/peer/daemon/calls/call-metrics.ts'
import { ServedCalls } from '../../../../node/peer/daemon/calls/served-calls.ts'
import { trafficStatusOf } from '../../../../node/peer/status/report/traffic-status.ts'
import { type FailureStatus, isFailureStatus } from '../../../../src/http-method.ts'
import { WINDOW_MS } from '../../../../src/overlay/protocol/call-sample.ts'
import { canary, guard } from '../../../../src/schedule/dsl.ts'
import { OBJECT } from '../../../src/overlay/lone-peer.ts'
import { PeerNetwork } from '../../../src/overlay/peer-network.ts'

const CANARY = 'peerCanary'
const FOLLOWER = 'peerFollower'
const MINUTE_WINDOWS = 60_000 / WINDOW_MS

class TwoPeers {
  readonly network = new PeerNetwork()
  /** What the author of the running version has declared. */
  process: { failureStatuses?: FailureStatus[]; healthPath?: string } = {}
  readonly #metrics = new CallMetrics({ post: (event) => this.network.step(CANARY, event) })

  constructor() {
    const { network } = this
    network.add(CANARY, { labels: { ring: 'early' }, annex: { countsTraffic: true } })
    network.add(FOLLOWER, { annex: { countsTraffic: true } })
    network.join(FOLLOWER, CANARY)
    network.driver(CANARY).inject()
    network.run(60_000)
  }

  get follower() {
    return this.network.peer(FOLLOWER).queries.objects.get(OBJECT)!.record()
  }
  get #current() {
    return this.network.peer(CANARY).queries.objects.get(OBJECT)!.state.current!
  }

  /** Sends the requests to the canary in each window. */
  serve(windows: number, requests: readonly (readonly [count: number, status: number, target?: string])[]): void {
    const isFailure = (_: string, status: number) => isFailureStatus(status, this.process.failureStatuses)
    const served = new ServedCalls({ metrics: this.#metrics, isFailure, now: Date.now })
    const counter = served.counterOf(OBJECT, { ...this.#current, process: this.process }, 1)
    for (let window = 0; window < windows; window++) {
      for (const [count, status, target = '/orders'] of requests)
        for (let sent = 0; sent < count; sent++) {
          const watch = new RequestWatch(counter, 0, target)
          watch.onResponse({ status, hasLength: true, isEndless: false }, 1)
          watch.end(undefined, 1)
        }
      this.#metrics.onStopped(OBJECT, this.#current.attempt)
      this.network.run(WINDOW_MS)
    }
  }

  upgrade(minimum: { minimumCalls?: number } = {}): void {
    const when = canary({ where: { ring: 'early' }, soak: '1m', ...minimum })
    this.network.driver(CANARY).inject({ when, constraints: [guard({ worseThanBaseline: true })] })
    for (let second = 0; second < 120 && this.#current.version < 2; second++) this.network.run(1_000)
    assert.deepEqual([this.#current.version, this.follower.version], [2, 1])
  }
}

describe('4xx responses of a canary', () => {
  const versionAfter = (before: Parameters<TwoPeers['serve']>[1], after: typeof before, process = {}): TwoPeers => {
    const fleet = new TwoPeers()
    fleet.serve(2, before)
    fleet.upgrade()
    fleet.process = process
    fleet.serve(3 * MINUTE_WINDOWS, after)
    return fleet
  }

  it('a jump from almost none to mostly 4xx halts the roll-out, however many health checks succeed', () => {
    const fleet = versionAfter(
      [
        [19, 201],
        [1, 404],
        [50, 200, '/health']
      ],
      [
        [8, 400],
        [2, 200],
        [50, 200, '/health']
      ]
    )
    assert.equal(fleet.follower.version, 1)
    const [halt] = trafficStatusOf(fleet.network.peer(FOLLOWER).queries).halts
    assert.equal(halt?.cause, 'errors')
    assert.match(
      halt!.text,
      /most responses have a 4xx status or only GraphQL errors, compared with 5% before the upgrade/
    )

    fleet.network.restart(CANARY)
    fleet.serve(2 * MINUTE_WINDOWS, [[8, 400]])
    assert.equal(fleet.follower.version, 1, 'a restart of the canary does not lift the halt')
  })

  it('4xx responses that were common before, are a minority, or cannot be compared do not halt it', () => {
    assert.equal(
      versionAfter(
        [
          [12, 200],
          [8, 404]
        ],
        [[20, 404]]
      ).follower.version,
      2
    )
    assert.equal(
      versionAfter(
        [[20, 200]],
        [
          [14, 200],
          [6, 404]
        ]
      ).follower.version,
      2
    )
    assert.equal(versionAfter([], [[20, 404]]).follower.version, 2)
  })

  it('an author who lists the failure statuses has the last word', () => {
    assert.equal(versionAfter([[20, 200]], [[20, 401]], { failureStatuses: ['5xx'] }).follower.version, 2)
  })

  it('a wave of 4xx responses long after the roll-out is not a failure', () => {
    const fleet = versionAfter([[20, 200]], [[20, 200]])
    fleet.serve(15 * MINUTE_WINDOWS, [[1, 200]])
    fleet.serve(4, [[100, 404]])
    assert.equal(fleet.network.peer(CANARY).queries.objects.get(OBJECT)!.publishedTraffic!.recent.failed, 0)
  })
})

describe('health checks of a canary', () => {
  for (const healthPath of [undefined, '/healthz'])
    it(`requests for ${healthPath ?? 'the default path'} do not count towards the minimum, and the reason says so`, () => {
      const fleet = new TwoPeers()
      fleet.upgrade({ minimumCalls: 50 })
      fleet.process = healthPath === undefined ? {} : { healthPath }
      const path = healthPath ?? '/health'
      fleet.serve(3 * MINUTE_WINDOWS, [
        [4, 200, path],
        [4, 200, `${path}?full=1`]
      ])
      assert.equal(fleet.follower.version, 1)
      assert.match(fleet.follower.reason, /have served 50 calls, not counting at least \d+ health checks$/)
      const [{ served, probes } = {}] = trafficStatusOf(fleet.network.peer(CANARY).queries).canaries
      assert.deepEqual([served, probes], [0, 8 * 3 * MINUTE_WINDOWS])
      fleet.serve(MINUTE_WINDOWS, [[5, 200, `${path}-records`]])
      assert.equal(fleet.follower.version, 2)
    })
})
