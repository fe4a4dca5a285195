/** Tests custom scheduling functions, and the rollbacks of their versions, in a group of connected peers. */
import assert from 'node:assert/strict'
import { contextOf, type ScheduleContext } from '../../../../../src/schedule/custom-api.ts'
import type { UnmeasuredFacts } from '../../../../../src/schedule/custom-condition.ts'
import { all, defaultSchedule, immediately, not, sequence, where } from '../../../../../src/schedule/dsl.ts'
import { rollbackSchedule } from '../../../../../src/schedule/rollback-schedule.ts'
import type { Condition } from '../../../../../src/schedule/schedule.ts'
import { OBJECT } from '../../lone-peer.ts'
import { PeerNetwork } from '../../peer-network.ts'

const CODE: Condition = { kind: 'custom', module: 'schedule.js' }
const NAMES = ['a', 'b', 'c']
const STEP_MS = 100
const GO = { go: true }
const WAIT = { wait: 'for the others' }

const onlyAWhileAllServe = ({ self, group }: ScheduleContext) =>
  self.peer === 'a' && group.every(({ serving }) => serving) ? GO : WAIT

class Group {
  readonly network = new PeerNetwork()
  readonly asked: UnmeasuredFacts[] = []
  readonly commands: string[] = []
  decide: (context: ScheduleContext) => unknown = () => GO
  load = 0
  /** How long the host needs for some commands. */
  durationsMs: Record<string, number> = {}
  overlaps = false
  mostDown = 0
  #due: { at: number; act(): void }[] = []

  constructor({ hasRoster = true, isLean = true } = {}) {
    const { network } = this
    network.onStep = (name, _, effects) => {
      for (const effect of effects) {
        if (effect.type === 'ask-schedule')
          this.#after(STEP_MS, () => this.#answer(name, effect.question, effect.facts))
        if (effect.type === 'run') this.commands.push(`${name} ${effect.command.command}`)
      }
    }
    for (const name of NAMES) {
      const driver = network.add(name, { group: 'g', labels: { rack: name }, isLean })
      driver.answerNext = () =>
        this.#after(this.durationsMs[driver.commands[0]!.command] ?? 0, () =>
          driver.answer(driver.commands[0]!.command, { ok: true, reason: '', ...(this.overlaps && { overlaps: true }) })
        )
    }
    for (const [one, other] of ['ab', 'ac', 'bc']) network.join(one!, other!)
    if (hasRoster) this.a.state({ what: 'roster', group: 'g', number: 1, members: NAMES })
    this.a.inject()
    this.run(60_000)
    this.mostDown = 0
    this.commands.length = 0
  }

  get a() {
    return this.network.driver('a')
  }
  get versions() {
    return this.network.peers.map((peer) => peer.queries.objects.get(OBJECT)!.state.current?.version)
  }
  count(command: string): number {
    return this.commands.filter((one) => one === command).length
  }

  #after(ms: number, act: () => void): void {
    this.#due.push({ at: this.network.now + ms, act })
  }

  #answer(name: string, question: number, facts: UnmeasuredFacts): void {
    const { callsPerSecond = this.load } = facts
    if (name === 'a') this.asked.push({ ...facts, callsPerSecond })
    let readsLoad = false
    const value = this.decide(contextOf({ ...facts, callsPerSecond }, () => (readsLoad = true)))
    this.network.step(name, { type: 'schedule-answer', question, value, readsLoad, callsPerSecond })
  }

  run(forMs: number): void {
    for (let passed = 0; passed < forMs; passed += STEP_MS) {
      this.network.run(STEP_MS)
      const due = this.#due.filter(({ at }) => at <= this.network.now)
      this.#due = this.#due.filter((one) => !due.includes(one))
      for (const { act } of due) act()
      const down = this.network.peers.filter((peer) => peer.queries.objects.get(OBJECT)?.record().serving !== true)
      this.mostDown = Math.max(this.mostDown, down.length)
    }
  }

  upgrade(decide: Group['decide'], when = CODE): void {
    this.decide = decide
    this.a.inject({ when, constraints: [] })
  }

  isolate(name: string): void {
    for (const other of NAMES) this.network.cut(name, other)
  }
}

describe('S59 the facts of a scheduling function', () => {
  it('a member that is down is neither reachable nor serving, until it returns', () => {
    const group = new Group()
    group.isolate('b')
    group.upgrade(onlyAWhileAllServe)
    group.run(30_000)
    assert.partialDeepStrictEqual(group.asked.at(-1)!.group, [
      { peer: 'b', version: 1, reachable: false, serving: false },
      { peer: 'c', version: 1, reachable: true, serving: true }
    ])
    assert.deepEqual(group.versions, [1, 1, 1])
    group.network.way('a', 'b')
    group.run(60_000)
    assert.deepEqual(group.versions, [2, 1, 1])
  })

  for (const [source, settings, known] of [
    ['the roster', { hasRoster: true }, { version: 0 }],
    ['the disk', { hasRoster: false, isLean: false }, { version: 1, labels: { rack: 'b' } }]
  ] as const)
    it(`after a restart, a member that is down is still known from ${source}`, () => {
      const group = new Group(settings)
      group.isolate('a')
      group.network.restart('a')
      group.upgrade(onlyAWhileAllServe)
      group.run(30_000)
      assert.partialDeepStrictEqual(group.asked.at(-1)!.group[0], { peer: 'b', serving: false, ...known })
      assert.deepEqual(group.versions, [1, 1, 1])
    })

  for (const [source, settings, restarts] of [
    ['the view', {}, false],
    ['the roster', {}, true],
    ['the disk', { isLean: false }, true]
  ] as const)
    for (const order of [
      { what: 'exclude', group: 'g', peer: 'b', roster: 1 },
      { what: 'leave', peer: 'b' }
    ] as const)
      it(`after the order to ${order.what}, a member that is known from ${source} is left out`, () => {
        const group = new Group(settings)
        group.isolate('a')
        if (restarts) group.network.restart('a')
        group.a.state(order)
        group.upgrade(() => WAIT)
        group.run(30_000)
        assert.deepEqual(
          group.asked.at(-1)!.group.map(({ peer }) => peer),
          ['c']
        )
      })

  it('an excluded member that is still connected is no neighbour', () => {
    const group = new Group()
    group.a.state({ what: 'exclude', group: 'g', peer: 'b', roster: 1 })
    group.upgrade(() => WAIT)
    group.run(30_000)
    assert.deepEqual(
      group.asked.at(-1)!.neighbours.map(({ peer }) => peer),
      ['c']
    )
  })

  it('a function that reads the load runs every 30 seconds, however often the load changes', () => {
    const group = new Group()
    group.load = 50
    group.upgrade(({ callsPerSecond }) => (callsPerSecond < 5 ? GO : WAIT))
    group.run(20_000)
    group.asked.length = 0
    for (; group.load < 140; group.load++) group.run(1000)
    assert.equal(group.asked.length, 3)
    group.load = 4
    group.run(35_000)
    assert.deepEqual(group.versions, [2, 2, 2])
  })

  it('the pause of the previous upgrade does not count as a light load', () => {
    const group = new Group()
    group.durationsMs = { transform: 30_000 }
    group.a.inject()
    group.upgrade(({ callsPerSecond }) => (callsPerSecond < 5 ? GO : WAIT))
    group.run(36_000)
    group.load = 50
    group.run(60_000)
    assert.deepEqual([group.asked[0]!.callsPerSecond, group.versions], [0, [2, 2, 2]])
  })

  it('a peer that has just started does not take its unmeasured load for a light one', () => {
    const group = new Group()
    group.network.restart('a')
    group.upgrade(({ self, callsPerSecond }) => (self.peer === 'a' && callsPerSecond < 5 ? GO : WAIT))
    group.run(5000)
    group.load = 50
    group.run(30_000)
    assert.deepEqual([group.asked[0]!.callsPerSecond, group.asked.at(-1)!.callsPerSecond], [0, 50])
    assert.deepEqual(group.versions, [1, 1, 1])
  })
})

describe('S60 the answer of a scheduling function is current when the service stops', () => {
  const negated = (context: ScheduleContext) => (onlyAWhileAllServe(context) === GO ? WAIT : GO)

  for (const [what, command, decide, when] of [
    ['the version is prepared', 'warm', onlyAWhileAllServe, CODE],
    ['the version starts next to the old one', 'overlap', onlyAWhileAllServe, CODE],
    ['the version is prepared after a sequence', 'warm', onlyAWhileAllServe, sequence(immediately(), CODE)],
    ['the version is prepared for a negated function', 'warm', negated, not(CODE)]
  ] as const)
    it(`a peer withdraws if a member dies while ${what}`, () => {
      const group = new Group()
      group.durationsMs = { [command]: 20_000 }
      group.overlaps = command === 'overlap'
      group.upgrade(decide, when)
      group.run(19_000)
      assert.equal(group.count(`a ${command}`), 1)
      group.isolate('b')
      group.run(30_000)
      assert.deepEqual([group.mostDown, group.versions], [0, [1, 1, 1]])
      group.network.way('a', 'b')
      group.run(90_000)
      assert.deepEqual(group.versions, [2, 1, 1])
    })

  it('the confirmation gets the original time, load, seed and self, and the version is prepared once', () => {
    const group = new Group()
    group.durationsMs = { warm: 20_000 }
    group.load = 3
    group.upgrade(({ self }) => (self.peer === 'a' ? GO : WAIT))
    group.run(10_000)
    group.load = 300
    group.isolate('b')
    group.run(15_000)
    const [first, second, ...more] = group.asked
    const { now, seed, self } = first!
    assert.partialDeepStrictEqual(second, { now, seed, self, callsPerSecond: 3, group: [{ reachable: false }] })
    assert.deepEqual([more, group.count('a warm'), group.versions[0]], [[], 1, 2])
  })

  it('a member that changes during every run does not hold the upgrade back', () => {
    const group = new Group()
    group.upgrade(({ self }) => {
      if (self.peer !== 'a') return WAIT
      if (group.network.connected('a', 'b')) group.isolate('b')
      else {
        group.network.join('a', 'b')
        group.network.run(3000)
      }
      return GO
    })
    group.run(3000)
    assert.ok(group.asked.length > 1)
    assert.deepEqual([group.count('a warm'), group.versions[0]], [1, 2])
  })

  for (const warm of [200, 10_000])
    it(`S61 peers that withdraw together after ${warm} ms try again in the order of their places`, () => {
      const group = new Group()
      const places = new Map<string, number>()
      group.durationsMs = { warm, transform: 40_000 }
      group.upgrade(({ self, place, group: others, approved }) => {
        places.set(self.peer, place)
        return approved && others.every(({ serving, phase }) => serving && phase !== 'warming') ? GO : WAIT
      })
      group.run(30_000)
      group.a.state({ what: 'approve', target: group.network.world.entries[1]!.hash })
      group.run(300_000)
      const expected = NAMES.toSorted((a, b) => places.get(a)! - places.get(b)!).map((name) => `${name} drain`)
      assert.deepEqual(
        group.commands.filter((one) => one.endsWith('drain')),
        expected
      )
      assert.deepEqual(
        NAMES.map((name) => group.count(`${name} warm`)),
        [2, 2, 2]
      )
      assert.equal(group.mostDown, 1)
    })
})

describe('S64 the rollback of a version with its own scheduling function', () => {
  function rollBack(group: Group, when = CODE, meanwhile?: () => void): string {
    group.upgrade(() => GO, when)
    group.run(30_000)
    meanwhile?.()
    group.mostDown = 0
    group.durationsMs = { transform: 5000 }
    const schedule = rollbackSchedule(defaultSchedule(true), { when, constraints: [] })
    const { hash } = group.a.inject(schedule, group.network.world.entries.slice(1))
    group.run(60_000)
    return hash
  }

  for (const hasRoster of [true, false])
    it(`takes turns by ${hasRoster ? 'permit' : 'pace'}`, () => {
      const group = new Group({ hasRoster })
      rollBack(group)
      assert.deepEqual([group.mostDown, group.versions], [1, [3, 3, 3]])
    })

  it('waits for an absent member until it is hastened', () => {
    const group = new Group()
    const target = rollBack(group, CODE, () => group.isolate('b'))
    assert.deepEqual(group.versions, [2, 2, 2])
    group.a.state({ what: 'hasten', target })
    group.run(30_000)
    assert.deepEqual([group.mostDown, group.versions], [2, [3, 2, 3]])
  })

  it('stays off the peers that its labels exclude when it is hastened', () => {
    const group = new Group()
    group.a.state({ what: 'hasten', target: rollBack(group, all(where({ rack: ['a', 'b'] }), CODE)) })
    group.run(30_000)
    assert.deepEqual(group.versions, [3, 3, 1])
  })

  it('does not change the rollback of a version that went at once', () => {
    const group = new Group()
    rollBack(group, { kind: 'immediately' })
    assert.deepEqual([group.mostDown, group.versions], [3, [3, 3, 3]])
  })
})
