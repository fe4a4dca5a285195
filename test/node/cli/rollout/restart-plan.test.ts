import assert from 'node:assert/strict'
import { type PlannedOrder, RestartPlan } from '../../../../node/cli/rollout/restart-plan.ts'
import { findRepairObstacle } from '../../../../node/peer/status/remedies/repairs.ts'
import type { PeerStatus, Status } from '../../../../node/peer/status/report/status.ts'
import type { WorkerReport } from '../../../../src/overlay/protocol/annex-reports.ts'
import type { RestartResult } from '../../../../src/overlay/protocol/turn.ts'
import { decodeRestartOrder, encodeRestartOrder, isOrderFor } from '../../../../src/statements/restart-order.ts'
import { describePeer, FakeFleet } from '../fake-fleet.ts'

const WISH = { name: 'Db', isReload: false, isAgain: false }

/** The status of a group of three, which the test changes as the members would. */
class Group {
  readonly peers = ['a', 'b', 'c'].map((name) => ({
    ...{ ...describePeer(`peer-${name}`), name, self: name === 'a', group: 'db' },
    ...{
      objects: { Db: { version: 1, phase: 'idle', serving: true, since: 1, reason: '', failed: [] } }
    }
  })) as unknown as PeerStatus[]
  servers: { object: string }[] = []
  #now = Date.UTC(2027, 0)

  get status(): Status {
    this.#now += 1000
    const log = [
      { version: 1, classes: [{ name: 'Db', object: 'Db' }], servers: this.servers, replaces: [], ordered: [] }
    ]
    const rosters = [{ group: 'db', members: this.peers.map(({ peer }) => peer), disputed: false, excluded: [] }]
    return structuredClone({
      ...new FakeFleet().status,
      pauses: [],
      at: new Date(this.#now).toISOString(),
      peers: this.peers,
      log,
      rosters
    }) as unknown as Status
  }

  step(plan: RestartPlan) {
    return plan.step(this.status, 1)
  }

  respond({ peer, sequence, run, isReload, isLast }: PlannedOrder, outcome: RestartResult['outcome']): void {
    const member = this.peers.find((one) => one.peer === peer)!
    member.restarts = [{ object: 'Db', sequence, run, isReload, isLast, outcome, reason: 'why' }]
    if (outcome === 'done') member.objects['Db']!.serving = true
  }

  /** Carries out up to `most` orders, one at a time. Returns the members that restarted, in order. */
  play(plan: RestartPlan, leads: (peer: string) => boolean = () => false, most = 20): string[] {
    const restarted: string[] = []
    for (let left = most; left > 0; left--) {
      const { orders, end } = this.step(plan)
      if (end !== undefined) break
      assert.equal(orders.length, 1)
      assert.deepEqual(this.step(plan).orders, [])
      const [order] = orders as [PlannedOrder]
      const declines = order.unlessLeader && leads(order.peer)
      this.respond(order, declines ? 'leader' : 'done')
      if (!declines) restarted.push(order.peer.slice(-1))
    }
    return restarted
  }
}

describe('the plan of a restart (SPEC X22)', () => {
  it('X22: the leader goes last, and the plan ends even if every member claims to be the leader', () => {
    const group = new Group()
    assert.deepEqual(
      group.play(new RestartPlan(group.status, WISH), (peer) => peer === 'peer-a'),
      ['b', 'c', 'a']
    )
    assert.deepEqual(group.play(new RestartPlan(group.status, WISH), () => true).sort(), ['a', 'b', 'c'])
  })

  it('C68: the restart of a single member is not held back by a member that cannot be reached', () => {
    const group = new Group()
    Object.assign(group.peers[2]!, { missed: true, release: null })
    assert.deepEqual(group.play(new RestartPlan(group.status, { ...WISH, only: 'peer-b' })), ['b'])
  })

  it('Y39: the next member waits for the workers, and a worker that begins to crash ends the procedure', () => {
    const group = new Group()
    const report = (state: WorkerReport['state'], fault?: string): void => {
      group.peers[0]!.workers = { Db: [{ name: 'jobs', version: 1, state, ...(fault && { fault }) }] }
    }
    const plan = new RestartPlan(group.status, WISH)
    group.respond(group.step(plan).orders[0]!, 'done')
    report('starting')
    assert.partialDeepStrictEqual(group.step(plan), { end: undefined, lines: [{ state: 'active' }] })
    assert.deepEqual([group.step(plan).orders, plan.done], [[], []])
    report('crashing', 'no queue')
    assert.match(group.step(plan).end!.reason, /the worker jobs keeps crashing: no queue/)
    group.peers[0]!.objects['Db']!.crashes = 2
    assert.throws(() => new RestartPlan(group.status, { ...WISH, isForced: true }), /Db is ready on all/)
    // A fault that is older than the command does not keep the other members from their restart.
    assert.deepEqual(group.play(new RestartPlan(group.status, WISH)), ['a', 'b', 'c'])
  })

  it('X22: a second command continues an interrupted procedure, but not one that failed or is complete', () => {
    const group = new Group()
    const play = (wish = WISH, most = 20) => group.play(new RestartPlan(group.status, wish), undefined, most)
    assert.deepEqual([play(WISH, 1), play(), play(WISH, 1)], [['a'], ['b', 'c'], ['a']])
    assert.deepEqual(play({ ...WISH, isAgain: true }, 1), ['a'])
    const plan = new RestartPlan(group.status, WISH)
    group.respond(group.step(plan).orders[0]!, 'failed')
    const { orders, end } = group.step(plan)
    assert.deepEqual([orders, end?.outcome, end?.peer], [[], 'failed', 'peer-b'])
    assert.deepEqual(play(), ['a', 'b', 'c'])
  })

  it('X22: a second command starts over if a member has gone down since its restart', () => {
    const group = new Group()
    assert.deepEqual(group.play(new RestartPlan(group.status, WISH), undefined, 1), ['a'])
    Object.assign(group.peers[0]!.objects['Db']!, { serving: false, phase: 'idle', reason: 'it hangs' })
    const { orders } = group.step(new RestartPlan(group.status, WISH))
    assert.partialDeepStrictEqual(orders, [{ peer: 'peer-a', onlyIfDown: true }])
  })

  it('X23: members that are down get their orders first and together', () => {
    const group = new Group()
    for (const { objects } of group.peers.slice(1)) objects['Db']!.serving = false
    const plan = new RestartPlan(group.status, WISH)
    const { orders } = group.step(plan)
    assert.deepEqual(
      orders.map(({ peer, onlyIfDown }) => [peer, onlyIfDown]),
      [
        ['peer-b', true],
        ['peer-c', true]
      ]
    )
    assert.deepEqual(group.step(plan).orders, [])
    for (const order of orders) group.respond(order, 'done')
    assert.deepEqual(group.play(plan), ['a'])
  })

  it('X23: a stalled server that is ready is forced alone, and only if no member is unready', () => {
    const group = new Group()
    group.servers = [{ object: 'Db' }]
    for (const peer of group.peers) peer.objects['Db']!.crashes = 2
    for (const peer of group.peers.slice(0, 2)) peer.conditions = { Db: 'stalled' }
    const forced = () =>
      group.step(new RestartPlan(group.status, { ...WISH, isForced: true })).orders.map(({ peer }) => peer)
    assert.deepEqual(forced(), ['peer-a'])
    group.peers[2]!.objects['Db']!.serving = false
    assert.deepEqual(forced(), ['peer-c'])
  })

  it('X23: next to a corrected member that does not stay ready, the others are forced once they lose their readiness', () => {
    const group = new Group()
    group.servers = [{ object: 'Db' }]
    const [a, b, c] = group.peers.map(({ objects }) => objects['Db']!)
    Object.assign(a!, { version: 2, why: { kind: 'minReady', peers: [] } })
    group.peers[0]!.conditions = { Db: 'stalled' }
    b!.target = c!.target = 2
    const read = (): Status => {
      const { status } = group
      return { ...status, log: [...status.log, { ...status.log[0]!, version: 2, replaces: ['first'] }] }
    }
    const plan = new RestartPlan(read(), { ...WISH, isForced: true })
    assert.deepEqual(plan.step(read(), 1).orders, [])
    b!.serving = false
    const [first, ...others] = plan.step(read(), 1).orders
    assert.deepEqual([first!.peer, others], ['peer-b', []])
    group.respond(first!, 'not down')
    const [second] = plan.step(read(), 1).orders
    group.respond(second!, 'done')
    assert.equal(plan.step(read(), 1).end, undefined)
    Object.assign(c!, { version: 2, target: 0 })
    assert.equal(plan.step(read(), 1).end?.outcome, 'done')
  })

  it('X5, X23: unready servers go one at a time, unless they have no process or are forced', () => {
    const firstOrders = (condition: 'unready' | 'stopped', isForced = false) => {
      const group = new Group()
      group.servers = [{ object: 'Db' }]
      for (const peer of group.peers.slice(1)) {
        peer.objects['Db']!.serving = false
        Object.assign(peer, { conditions: { Db: condition } })
      }
      const { orders } = group.step(new RestartPlan(group.status, { ...WISH, isForced }))
      return orders.map((order) => `${order.peer.slice(-1)}${order.isForced ? '!' : ''}`).join()
    }
    assert.deepEqual(
      [firstOrders('unready'), firstOrders('stopped'), firstOrders('unready', true)],
      ['b', 'b,c', 'b!,c!']
    )
  })

  /** All members are not ready, for these causes. */
  function degraded(...causes: ('lapsed' | 'starting' | 'failed')[]): Group {
    const group = new Group()
    group.servers = [{ object: 'Db' }]
    for (const [at, peer] of group.peers.entries()) {
      peer.objects['Db']!.serving = false
      Object.assign(peer, { conditions: { Db: 'unready' }, unreadiness: { Db: causes[at] } })
    }
    return group
  }
  const orderedBy = (group: Group, plan: RestartPlan) => group.step(plan).orders.map(({ peer }) => peer.slice(-1))

  it('X5: the member that has failed goes first, and then one that is starting', () => {
    const groups = [degraded('lapsed', 'starting', 'failed'), degraded('lapsed', 'starting', 'lapsed')]
    assert.deepEqual(
      groups.map((group) => orderedBy(group, new RestartPlan(group.status, WISH))),
      [['c'], ['b']]
    )
  })

  it('C65: a restart that fails names the recent patch of its host', () => {
    const group = new Group()
    const plan = new RestartPlan(group.status, WISH)
    group.respond(group.step(plan).orders[0]!, 'failed')
    const at = Date.UTC(2027, 0) / 1000 - 7200
    const { version } = group.peers[0]!.objects[WISH.name]!
    const untriedPatches = { [WISH.name]: { at, installed: 1, packages: ['libstart'], version } }
    Object.assign(group.peers[0]!, { untriedPatches })
    assert.doesNotMatch(group.step(plan).end!.reason, /patch/, 'only a hook has failed')
    Object.assign(group.peers[0]!, { turn: { purpose: 'restart', stage: 'recovering', hasFailed: true } })
    const { reason, remedy } = group.step(plan).end!
    assert.match(reason, /why; its host was patched \S+ ago \(libstart\)$/)
    assert.deepEqual(remedy![0]!.steps[0]!.command!.argv, ['upstart', 'host', 'patch', 'a'])
  })

  it('X5: a member that fails during the procedure overtakes one that is waiting for the permit', () => {
    const group = degraded('lapsed', 'lapsed', 'lapsed')
    const plan = new RestartPlan(group.status, WISH)
    assert.deepEqual(orderedBy(group, plan), ['a'])
    group.peers[0]!.turn = { purpose: 'restart', stage: 'waiting', since: 1 }
    assert.deepEqual(orderedBy(group, plan), [])
    group.peers[2]!.unreadiness = { Db: 'failed' }
    assert.deepEqual([orderedBy(group, plan), orderedBy(group, plan)], [['c'], []])
  })

  it('X23: two failed outages block each other if the one without the permit also holds a healthy service', () => {
    const group = degraded('failed', 'lapsed', 'failed')
    const [holder, , forced] = group.peers as [PeerStatus, PeerStatus, PeerStatus]
    const turn = { purpose: 'maintenance', stage: 'recovering', since: 1, hasFailed: true }
    for (const one of [holder, forced]) Object.assign(one, { conditions: { Db: 'stalled' }, turn })
    holder.holdsPermit = true
    assert.equal(findRepairObstacle(group.status, holder, 'Db'), undefined)
    Object.assign(forced.objects, { Side: { ...forced.objects['Db']!, serving: false } })
    assert.match(findRepairObstacle(group.status, holder, 'Db')!, /^c .* has not recovered/)
    delete holder.holdsPermit
    assert.match(findRepairObstacle(group.status, holder, 'Db')!, /^c .* has not recovered/)
    forced.objects['Side']!.version = 0
    assert.equal(findRepairObstacle(group.status, holder, 'Db'), undefined, 'the service does not run there')
  })

  it('X5: a member that has failed is repaired although it has made one that has restarted unready', () => {
    const group = degraded('lapsed', 'lapsed', 'lapsed')
    const plan = new RestartPlan(group.status, WISH)
    group.respond(group.step(plan).orders[0]!, 'done')
    group.peers[0]!.objects['Db']!.serving = false
    assert.deepEqual(orderedBy(group, plan), [])
    group.peers[2]!.unreadiness = { Db: 'failed' }
    assert.deepEqual(orderedBy(group, plan), ['c'])
  })

  it('X23: a forced restart can be limited to one member, which must be reachable and not ready', () => {
    const group = degraded('lapsed', 'lapsed', 'failed')
    const forced = (only: string) => orderedBy(group, new RestartPlan(group.status, { ...WISH, isForced: true, only }))
    assert.deepEqual(forced('peer-b'), ['b'])
    group.peers[0]!.objects['Db']!.serving = true
    group.peers[1]!.missed = true
    for (const only of ['peer-a', 'peer-b', 'peer-x']) assert.throws(() => forced(only), { name: 'Usage' })
  })

  it('X22: members that become unready during a restart do not follow it', () => {
    const group = new Group()
    const plan = new RestartPlan(group.status, WISH)
    group.step(plan)
    for (const { objects } of group.peers) objects['Db']!.serving = false
    assert.deepEqual(group.step(plan).orders, [])
  })

  it('X22: the order is given again if the peer has restarted, and an unreachable member ends the procedure', () => {
    const group = new Group()
    const plan = new RestartPlan(group.status, WISH)
    group.step(plan)
    group.peers[0]!.incarnation = 2
    assert.deepEqual(
      group.step(plan).orders.map(({ incarnation }) => incarnation),
      [2]
    )
    group.peers[2]!.missed = true
    const { orders, end } = group.step(new RestartPlan(group.status, WISH))
    assert.deepEqual([orders, end?.outcome, end?.peer], [[], 'waits for you', 'peer-c'])
  })

  it('X22: a host that is down for maintenance is awaited only for as long as the forecast awaits it', () => {
    const outcomeAfter = (hours: number) => {
      const group = new Group()
      const since = Date.UTC(2027, 0) / 1000 - hours * 3600
      Object.assign(group.peers[2]!, {
        missed: true,
        turn: { purpose: 'reboot', stage: 'working', basis: 'permit', since }
      })
      return group.step(new RestartPlan(group.status, WISH)).end?.outcome
    }
    assert.deepEqual([outcomeAfter(0), outcomeAfter(48)], [undefined, 'waits for you'])
  })

  it('X22: a crashing member gets the first order, and ends the procedure if a new process crashes too', () => {
    const group = new Group()
    const record = Object.assign(group.peers[1]!.objects['Db']!, { crashes: 4, reason: 'exited with 1' })
    const plan = new RestartPlan(group.status, WISH)
    assert.equal(group.step(plan).orders[0]!.peer, 'peer-b')
    record.crashes = 5
    assert.equal(group.step(plan).end, undefined)
    record.crashes = 6
    const { orders, end } = group.step(plan)
    assert.deepEqual([orders, end?.outcome, end?.peer], [[], 'waits for you', 'peer-b'])
    assert.match(end!.reason, /crashed 6 times in a row: exited with 1/)
    assert.deepEqual(group.play(new RestartPlan(group.status, WISH)), ['b', 'a', 'c'], 'old crashes prove nothing')
  })

  for (const only of [undefined, 'peer-b'])
    it(`X22: only its order decides about a member that is down, in a restart of ${only ?? 'all'}`, () => {
      const group = new Group()
      const record = Object.assign(group.peers[1]!.objects['Db']!, { serving: false, crashes: 2, reason: 'exited' })
      const plan = new RestartPlan(group.status, { ...WISH, only })
      const [order] = group.step(plan).orders
      // Gossip brings the crashes from before the correction late.
      record.crashes = 5
      assert.equal(group.step(plan).end, undefined)
      record.serving = true
      assert.equal(group.step(plan).end, undefined)
      group.respond(order!, 'done')
      group.step(plan)
      assert.deepEqual(plan.done, ['peer-b'])
    })

  it('X22: a server that keeps crashing ends the procedure although it is down, because it may get no permit', () => {
    const group = new Group()
    group.servers = [{ object: 'Db' }]
    const record = Object.assign(group.peers[1]!.objects['Db']!, { serving: false, crashes: 2, reason: 'exited' })
    const plan = new RestartPlan(group.status, WISH)
    group.step(plan)
    record.crashes = 4
    assert.partialDeepStrictEqual(group.step(plan).end, { outcome: 'waits for you', peer: 'peer-b' })
  })

  it('X22: a member that always recovers before its turn gets a limited number of orders', () => {
    const group = new Group()
    const plan = new RestartPlan(group.status, WISH)
    const record = group.peers[0]!.objects['Db']!
    const ends = [2, 3, 4, 5].map((since) => {
      Object.assign(record, { serving: false, since })
      const { orders, end } = group.step(plan)
      for (const order of orders) group.respond(order, 'not down')
      for (const order of group.step(plan).orders) group.respond(order, 'lapsed')
      return end?.outcome
    })
    assert.deepEqual(ends, [undefined, undefined, undefined, 'waits for you'])
  })

  it('X22: a member that stays down after its restart ends the procedure, and so does another service of the group', () => {
    for (const object of ['Db', 'Other']) {
      const group = new Group()
      const plan = new RestartPlan(group.status, WISH)
      group.play(plan, undefined, 1)
      const { objects } = group.peers[0]!
      objects[object] = { ...objects['Db']!, serving: false, reason: 'the disk failed' }
      const ends = Array.from({ length: 40 }, () => group.step(plan).end)
      assert.deepEqual([ends[0], ends.at(-1)?.outcome], [undefined, 'waits for you'])
      assert.match(ends.at(-1)!.reason, new RegExp(`^${object} of a .*the disk failed`))
    }
  })

  it('X22: an unknown class and the reload of a class are refused before any order', () => {
    const group = new Group()
    assert.throws(() => new RestartPlan(group.status, { ...WISH, name: 'Other' }), { name: 'Usage' })
    assert.throws(() => new RestartPlan(group.status, { ...WISH, isReload: true }), { name: 'Usage' })
  })

  it('X22: an order fits into the target of a statement', () => {
    const flags = { isReload: true, unlessLeader: false, onlyIfDown: true, isLast: false }
    const order = { run: Date.UTC(2900, 0), incarnation: Number.MAX_SAFE_INTEGER, ...flags }
    const target = encodeRestartOrder('Db', order)
    assert.match(target, /^[0-9a-f]{64}$/)
    assert.deepEqual(
      [decodeRestartOrder(target), isOrderFor(target, 'Db'), isOrderFor(target, 'Dc')],
      [order, true, false]
    )
    assert.equal(decodeRestartOrder('ab'.repeat(32)), undefined)
  })
})
