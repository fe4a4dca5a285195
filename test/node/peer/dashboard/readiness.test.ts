import assert from 'node:assert/strict'
import { CallMetrics } from '../../../../node/peer/daemon/calls/call-metrics.ts'
import { ServedCalls } from '../../../../node/peer/daemon/calls/served-calls.ts'
import { serviceReadiness, unreadiness } from '../../../../node/peer/dashboard/readiness.ts'
import { CallError } from '../../../../src/errors.ts'
import { WINDOW_MS } from '../../../../src/overlay/protocol/call-sample.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'
import type { LocalRequest } from '../../../../src/overlay/protocol/turn.ts'
import { OBJECT } from '../../../src/overlay/lone-peer.ts'
import { PeerNetwork } from '../../../src/overlay/peer-network.ts'

const NAMES = ['peerOne', 'peerTwo', 'peerThree']
const FAILURE = new CallError('ApplicationError', 'it responded with status 500')
const CALLS_PER_WINDOW = 20
const LISTENER = { flag: 'proxy', class: OBJECT, version: 1, address: '127.0.0.1:8080', inUse: true } as const

/** Three peers behind a load balancer that sends calls only to the peers that say that they are ready. */
class BalancedFleet {
  readonly network = new PeerNetwork()
  readonly broken = new Set<string>()
  readonly unreachable = new Set<string>()
  readonly #counts = new Map<string, { served: ServedCalls; metrics: CallMetrics }>()

  constructor(groupOf: (name: string) => string | null = () => null) {
    const { network } = this
    for (const name of NAMES) {
      network.add(name, { group: groupOf(name), annex: { countsTraffic: true } })
      const now = () => network.now
      const metrics = new CallMetrics({ post: (event) => network.step(name, event), now })
      const published = (object: string) => network.peer(name).queries.objects.get(object)?.publishedTraffic?.recent
      this.#counts.set(name, { metrics, served: new ServedCalls({ metrics, isFailure: () => false, published, now }) })
    }
    for (const name of NAMES.slice(1)) network.join(name, NAMES[0]!)
    network.way(NAMES[1]!, NAMES[2]!)
    network.driver(NAMES[0]!).inject()
    network.run(60_000)
  }

  readinessOf(name: string, className = OBJECT) {
    const { served } = this.#counts.get(name)!
    const peer = {
      core: this.network.peer(name).queries,
      outside: () => undefined,
      isFailing: (object: string) => served.isFailing(object),
      isUnreachable: (other: string) => this.unreachable.has(other)
    }
    return serviceReadiness(peer, className)
  }

  get ready(): string[] {
    return NAMES.filter((name) => this.readinessOf(name).isReady)
  }

  /** Returns the peers that were ready in each window. */
  balance(windows: number): string[][] {
    return Array.from({ length: windows }, () => {
      const { ready } = this
      for (const name of ready) {
        const { served, metrics } = this.#counts.get(name)!
        const current = this.network.peer(name).queries.objects.get(OBJECT)!.state.current!
        const counter = served.counterOf(OBJECT, current, 1)
        for (let call = 0; call < CALLS_PER_WINDOW; call++)
          counter.count(this.broken.has(name) ? FAILURE : undefined, 1)
        metrics.onStopped(OBJECT, current.attempt)
      }
      this.network.run(WINDOW_MS)
      return ready
    })
  }

  closePort(name: string): void {
    const faults = [{ kind: 'port', grade: 'bad' as const, text: 'the port is in use', fields: { object: OBJECT } }]
    this.network.step(name, { type: 'annex', fields: { faults } })
    this.network.run(60_000)
  }

  /** Begins work on a host, or ends it if the purpose is null. */
  work(name: string, purpose: LocalRequest['purpose'] | null): void {
    const request = purpose && { id: purpose, purpose, note: '', unlessLeader: false, isForced: false }
    this.network.step(name, { type: 'turn', request })
    this.network.run(3_000)
  }

  crash(name: string): void {
    const { attempt } = this.network.peer(name).queries.objects.get(OBJECT)!.state.current!
    this.network.step(name, { type: 'died', object: OBJECT, attempt, reason: 'it crashed' } satisfies Event)
  }
}

describe('the readiness of one service (SPEC W7)', () => {
  it('W7: a host whose calls fail steps back, is tried again ever more rarely, and returns when it works', () => {
    const fleet = new BalancedFleet()
    assert.deepEqual(fleet.balance(6).at(-1), NAMES)
    fleet.broken.add('peerTwo')
    const windows = fleet.balance(60)
    assert.ok(windows.every((ready) => ready.includes('peerOne') && ready.includes('peerThree')))
    const tried = windows.flatMap((ready, at) => (ready.includes('peerTwo') ? [at] : []))
    const pauses = tried
      .slice(1)
      .map((at, place) => at - tried[place]!)
      .filter((length) => length > 1)
    assert.deepEqual(
      pauses.map((length) => length * WINDOW_MS),
      [30_000, 60_000, 120_000]
    )
    assert.deepEqual(fleet.readinessOf('peerTwo'), {
      isReady: false,
      reason: `${OBJECT}: 100 % of the recent calls have failed`
    })
    fleet.broken.clear()
    fleet.balance(48)
    assert.deepEqual(new Set(fleet.balance(12).map((ready) => ready.length)), new Set([3]))
  })

  it('W7: no host steps back at any moment if all fail alike', () => {
    const fleet = new BalancedFleet()
    fleet.balance(6)
    for (const name of NAMES) fleet.broken.add(name)
    assert.deepEqual(new Set(fleet.balance(30).map((ready) => ready.length)), new Set([3]))
    assert.match(fleet.readinessOf('peerOne').reason!, /have failed/)
  })

  it('W7: when the last good host fails too, the others return', () => {
    const fleet = new BalancedFleet()
    fleet.balance(6)
    fleet.broken.add('peerOne').add('peerTwo')
    assert.deepEqual(fleet.balance(6).at(-1), ['peerThree'])
    fleet.broken.add('peerThree')
    const windows = fleet.balance(3)
    assert.ok(windows.every((ready) => ready.includes('peerThree')))
    assert.deepEqual(windows.at(-1), NAMES)
  })

  it('W7: a host does not step back for peers that are unreachable or belong to another group', () => {
    const cutOff = new BalancedFleet()
    cutOff.unreachable.add('peerTwo').add('peerThree')
    for (const fleet of [cutOff, new BalancedFleet((name) => name)]) {
      fleet.broken.add('peerOne')
      assert.ok(fleet.balance(10).every((ready) => ready.includes('peerOne')))
    }
  })

  it('W4: it does not say why a service is down, because that may quote its output', () => {
    const fleet = new BalancedFleet()
    fleet.crash('peerTwo')
    const core = fleet.network.peer('peerTwo').queries
    assert.match(core.objects.get(OBJECT)!.record().reason, /it crashed/)
    const reasons = [fleet.readinessOf('peerTwo').reason, unreadiness({ core, outside: () => undefined })]
    assert.deepEqual(reasons, [`${OBJECT}: does not serve`, `${OBJECT}: does not serve`])
  })

  it('W7: a host that does not serve, or cannot open its port, steps back unless no other host is up', () => {
    const fleet = new BalancedFleet()
    fleet.closePort('peerOne')
    fleet.crash('peerTwo')
    assert.deepEqual(fleet.ready, ['peerThree'])
    for (const name of NAMES) fleet.closePort(name)
    assert.deepEqual(fleet.ready, NAMES)
  })

  for (const purpose of ['maintenance', 'reboot', 'backup'] as const)
    it(`W7: a host ${purpose === 'backup' ? 'stays ready' : 'steps back'} during its ${purpose}, and its peer stays ready`, () => {
      const fleet = new BalancedFleet()
      fleet.work('peerOne', purpose)
      assert.deepEqual(fleet.ready, purpose === 'backup' ? NAMES : NAMES.slice(1))
      assert.equal(unreadiness({ core: fleet.network.peer('peerOne').queries, outside: () => undefined }), undefined)
      fleet.work('peerOne', null)
      assert.deepEqual(fleet.ready, NAMES)
    })

  it('W7: a host in maintenance stays ready if the others are down, fail or are in maintenance too', () => {
    const fleet = new BalancedFleet()
    fleet.work('peerOne', 'maintenance')
    fleet.closePort('peerTwo')
    assert.deepEqual(fleet.ready, ['peerThree'])
    fleet.broken.add('peerThree')
    const windows = fleet.balance(20)
    assert.ok(windows.every((ready) => ready.length > 0))
    assert.ok(windows.some((ready) => ready.includes('peerOne')))

    const all = new BalancedFleet()
    for (const name of NAMES) all.work(name, 'reboot')
    assert.deepEqual(all.ready, NAMES)
  })

  it('W7: a host that only forwards steps back during maintenance if another host has a listener', () => {
    const fleet = new BalancedFleet()
    const listen = (name: string): void => {
      fleet.network.step(name, { type: 'annex', fields: { listeners: [LISTENER] } })
      fleet.network.run(60_000)
    }
    listen('peerOne')
    fleet.work('peerOne', 'reboot')
    Object.defineProperty(fleet.network.peer('peerOne').queries.objects.get(OBJECT), 'isElsewhere', { value: true })
    assert.deepEqual(fleet.ready, NAMES)
    listen('peerTwo')
    assert.deepEqual(fleet.ready, NAMES.slice(1))
  })

  it('W7: a host that knows no other one is not ready while it boots, but stays ready after a later crash', () => {
    const fleet = new BalancedFleet()
    fleet.unreachable.add('peerTwo').add('peerThree')
    fleet.network.restart('peerOne')
    assert.equal(fleet.readinessOf('peerOne').isReady, false)
    fleet.network.run(3_000)
    assert.deepEqual(fleet.readinessOf('peerOne'), { isReady: true })
    fleet.crash('peerOne')
    assert.equal(fleet.readinessOf('peerOne').isReady, true)
  })

  it('W7: an unknown class is an error', () => {
    assert.throws(() => new BalancedFleet().readinessOf('peerOne', 'Av2x'), /knows no service Av2x/)
  })
})
