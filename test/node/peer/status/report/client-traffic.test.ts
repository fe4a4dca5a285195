import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { listenerFindings, tryConnection } from '../../../../../node/cli/doctor/listener-checks.ts'
import { rateLines } from '../../../../../node/cli/monitoring/rates-text.ts'
import { ListenerUse } from '../../../../../node/peer/daemon/reports/listener-use.ts'
import { assess } from '../../../../../node/peer/status/problems/assessment.ts'
import type { PeerStatus, Status } from '../../../../../node/peer/status/report/status.ts'
import { FakeFleet } from '../../../cli/fake-fleet.ts'

const CONFIGURED = { proxy: ['IntSet@1=0.0.0.0:8080'], gateway: [] }

/** Three peers whose listeners are polled every ten seconds. */
class Listening {
  readonly status: Status
  readonly #hosts = [1, 2, 3].map(() => ({ use: new ListenerUse({}), requests: 0 }))
  #now = 0

  constructor() {
    const { status } = new FakeFleet()
    const peers = this.#hosts.map(
      (_, at): PeerStatus => ({
        ...status.peers[1]!,
        peer: `peerOfWeb${at + 1}`,
        name: `web-${at + 1}`,
        addresses: ['/ip4/127.0.0.1/tcp/7400', `/ip4/192.0.2.${at + 1}/tcp/7400`]
      })
    )
    this.status = { ...status, pauses: [], peers }
    this.serve(1, [0, 0, 0])
  }

  /** Returns the peers that were reported in any poll. @param requests the number of requests to each peer between two polls */
  serve(polls: number, requests: readonly number[]): string[] {
    const reported = new Set<string>()
    for (let poll = 0; poll < polls; poll++) {
      this.#now += 10_000
      for (const [at, host] of this.#hosts.entries()) {
        host.requests += requests[at]!
        this.status.peers[at]!.listeners = host.use.poll(CONFIGURED, [], this.#now, () => host.requests)
      }
      for (const { kind, subject } of assess(this.status, []).fleetProblems)
        if (kind === 'silent-listener') reported.add(subject.peer!)
    }
    return [...reported]
  }
}

describe('the traffic of listeners', () => {
  it("a listener whose steady traffic stops while its group's goes on is reported until a request arrives", () => {
    const fleet = new Listening()
    assert.deepEqual(fleet.serve(6, [50, 50, 50]), [])
    assert.deepEqual(fleet.serve(6, [75, 0, 75]), ['peerOfWeb2'])
    assert.deepEqual(fleet.serve(1, [50, 1, 50]), [])
  })

  it('nothing is reported if all clients go away, or if a listener never had steady traffic', () => {
    const fleet = new Listening()
    fleet.serve(12, [50, 50, 1])
    assert.deepEqual(
      [fleet.serve(12, [50, 50, 0]), fleet.serve(2, [0, 50, 0]), fleet.serve(20, [0, 0, 0])],
      [[], [], []]
    )
  })

  it('the peers of other groups prove nothing, and a peer that does not serve is rightly avoided', () => {
    const fleet = new Listening()
    const [first, second] = fleet.status.peers as [PeerStatus, PeerStatus]
    first.group = 'another'
    second.objects = { IntSet: { ...second.objects.IntSet!, serving: false } }
    fleet.serve(6, [50, 50, 50])
    assert.deepEqual(fleet.serve(12, [0, 0, 50]), [])
  })

  it('a listener with periodic bursts is reported only for the first one', () => {
    const fleet = new Listening()
    const bursts = [1, 2, 3].map(() => [...fleet.serve(7, [50, 50, 50]), ...fleet.serve(12, [50, 0, 50])].length)
    assert.deepEqual(bursts, [1, 0, 0])
  })

  it('the status shows the rate of each peer, the lowest first', () => {
    const { status } = new Listening()
    assert.deepEqual(rateLines(status), [])
    for (const [at, perSecond] of [12, 0, 0.5].entries())
      status.peers[at]!.traffic = { IntSet: { version: 1, served: 9, perSecond, recent: { calls: 9, failed: 0 } } }
    assert.match(
      rateLines(status).join(),
      /^calls per second to ColorSet: 0 on web-2 \S+, 0.5 on web-3 \S+, 12 on web-1 \S+$/
    )
  })
})

describe('the client ports that doctor tries', () => {
  const findingsWith = (status: Status, blocked: RegExp, tried: string[] = []) =>
    listenerFindings(status, async (host, port) => {
      tried.push(`${host}:${port}`)
      return blocked.test(host) ? 'there is no response' : undefined
    })

  it('names the one host whose port is blocked, and blames no host if all are', async () => {
    const { status } = new Listening()
    assert.deepEqual(
      (await findingsWith(status, /none/)).map(({ grade }) => grade),
      ['good']
    )
    const [one, another] = await findingsWith(status, /\.2$/)
    assert.deepEqual([one?.grade, another], ['poor', undefined])
    assert.match(one!.text, /on web-2 \S+ at 192\.0\.2\.2:8080, although/)
    assert.deepEqual(
      (await findingsWith(status, /./)).map(({ text }) => text.includes('web-')),
      [false]
    )
  })

  it('tries the ports of servers, but no address that only its own host can reach', async () => {
    const { status } = new Listening()
    const [peer] = status.peers.splice(0, 3, status.peers[0]!) as [PeerStatus]
    peer.listeners = ['127.0.0.1:1', 'unix:/run/a', '198.51.100.1:2'].map((address) => ({
      ...peer.listeners![0]!,
      address
    }))
    peer.ports = [{ object: 'Base', address: '[::]:5432' }]
    const tried: string[] = []
    await findingsWith(status, /none/, tried)
    assert.deepEqual(tried, ['198.51.100.1:2', '192.0.2.1:5432'])
  })

  it('a probe tells an open port from a closed one', async () => {
    const server = createServer((socket) => socket.destroy())
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const { port } = server.address() as AddressInfo
    const whileOpen = await tryConnection('127.0.0.1', port)
    await once(server.close(), 'close')
    assert.deepEqual([whileOpen, await tryConnection('127.0.0.1', port)], [undefined, 'the connection is refused'])
  })
})
