/**
 * Tries every order of a few events on simulated peers, to test how they collect the evidence for a standing (SPEC L46, L52, S58).
 * Each story keeps its own account of what it has injected.
 */
import assert from 'node:assert/strict'
import { Simulator } from '../../sim/fleet/simulator.ts'
import type { Machine } from '../../sim/machine/machine.ts'
import { type Action, EPOCH_MS, immediateSchedule, scenario, type UpgradeAction } from '../../sim/scenario.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { discardDamaged, REPORT_KEYS } from '../../src/overlay/protocol/snapshot.ts'
import { all, any, canary, guard, manual, after as waiting } from '../../src/schedule/dsl.ts'
import type { StatementBody } from '../../src/statements/statement.ts'

const OBJECT = 'Thingv1'
const STEP_MS = 25_000
const GUARD = [guard({ unhealthyAbove: 0 })]
const CANARY = canary({ count: 1, soak: '1d' })

interface Story {
  /** Returns the events that can happen now. */
  events(): Record<string, false | (() => void)>
  /** Lets the fleet react, and checks it. */
  judge(): void
}

/** Two peers, which get a first version and then one further version in each step. */
class Pair {
  readonly simulator: Simulator

  constructor(isRelease: boolean, ...schedules: UpgradeAction['schedule'][]) {
    const usual = { what: 'upgrade', isRelease, pieces: 1, future: false, past: false }
    const actions = [immediateSchedule, ...schedules].map(
      (schedule, at) => ({ ...usual, schedule, atMs: 2000 + 2 * at * STEP_MS }) as Action
    )
    const quiet = { seed: 3, peers: 2, groupSize: 0, writesPerSecond: 0, durationMs: 1e9 }
    this.simulator = new Simulator(scenario({ ...quiet, actions }), {})
    this.pass(2)
  }

  get hosts() {
    return this.simulator.machines as [Machine, Machine]
  }

  pass(steps = 1): void {
    this.simulator.advance(this.simulator.kernel.now + steps * STEP_MS)
  }

  command(host: Machine, said: object): void {
    const { world, kernel } = this.simulator
    const sequence = Math.round(1000 * (EPOCH_MS + kernel.now))
    const body = { format: 1, fleet: world.fleet, sequence, note: '', ...said } as StatementBody
    host.step({ type: 'inject', request: -1, topic: 'statement', bytes: world.makeStatement(body, 4e12).bytes })
  }

  get newest() {
    return this.simulator.world.entries.at(-1)!
  }
}

const versionOn = (host: Machine) => host.objects[OBJECT]!.version
const standingsOn = ({ peer }: Machine) => (peer as Peer).queries.standings

function setCrashing(host: Machine, isCrashing: boolean): void {
  const crashing = isCrashing ? { names: ['jobs'], crashes: 2, reason: 'it exited' } : undefined
  host.step({ type: 'workers', object: OBJECT, version: 2, crashing })
}

function restart(host: Machine, meanwhile?: () => void): void {
  host.crash()
  meanwhile?.()
  host.boot()
}

function damageReports(host: Machine): void {
  const peer = host.peer as Peer
  const keys = [...host.durable.keys()].filter((key) => REPORT_KEYS.some((prefix) => key.startsWith(prefix)))
  const change = discardDamaged(keys, peer.queries.timeAt(peer.queries.now))
  restart(host, () => {
    for (const key of change.delete) host.disk.delete(key)
    for (const [key, value] of change.put) host.disk.set(key, value)
  })
}

/** One host crashes on version 2. The other one, the witness, either waits for that version or runs it too. */
function crashingHost(isRelease: boolean, isCleared: boolean): Story {
  const when = isCleared ? immediateSchedule.when : any(CANARY, waiting({ delay: '1m' }))
  const pair = new Pair(isRelease, { when, constraints: GUARD })
  for (const host of pair.hosts) host.backUp()
  pair.pass(2)
  const [witness, reporter] = pair.hosts.toSorted((a, b) => versionOn(a) - versionOn(b)) as [Machine, Machine]
  setCrashing(reporter, true)
  const truth = { isReported: true, isRestored: false, isRemoved: false, isDamaged: false }
  const crashesNow = () => reporter.up && !truth.isRestored
  const events = () => ({
    'the reporter stops': reporter.up && (() => reporter.crash()),
    'the reporter boots': !reporter.up && !truth.isRemoved && (() => reporter.boot()),
    'the reporter recovers':
      crashesNow() &&
      (() => {
        setCrashing(reporter, false)
        truth.isReported = false
      }),
    'the reporter is restored':
      crashesNow() &&
      (() => {
        restart(reporter, () => assert.ok(reporter.restore()))
        truth.isRestored = true
      }),
    'the reporter is removed':
      reporter.up &&
      (() => {
        reporter.crash()
        pair.command(witness, { what: 'leave', peer: reporter.id })
        Object.assign(truth, { isRemoved: true, isReported: !isCleared })
      }),
    'the witness restarts': () => restart(witness),
    'the witness loses its reports':
      !isCleared &&
      (() => {
        damageReports(witness)
        truth.isDamaged = true
      }),
    retry: () => {
      pair.command(witness, { what: 'retry', target: pair.newest.hash, peer: null })
      truth.isReported = crashesNow()
    }
  })
  return {
    events: () => (truth.isReported ? events() : {}),
    judge() {
      pair.pass(truth.isReported ? 1 : 4)
      assert.equal(versionOn(witness), truth.isReported && !isCleared ? 1 : 2)
      if (truth.isDamaged) return
      const evidence = standingsOn(witness).at(OBJECT, pair.newest)
      assert.equal(evidence.exceedsLimits, truth.isReported)
      if (truth.isReported) assert.equal(evidence.isCleared, isCleared)
      const { standing } = standingsOn(witness).judge(OBJECT, pair.newest)
      assert.equal(standing === 'faulty', truth.isReported && !isCleared)
    }
  }
}

/** Both hosts begin or cease to crash together. Three steps without a crash are more than a minute. */
function sharedCrashes(): Story {
  const pair = new Pair(true, immediateSchedule)
  const truth = { isCrashing: false, calmSteps: 0, isSteady: false }
  const toggle = () => {
    truth.isCrashing = !truth.isCrashing
    for (const host of pair.hosts) setCrashing(host, truth.isCrashing)
  }
  return {
    events: () => ({ 'the crashes begin or end': toggle, 'time passes': () => undefined }),
    judge() {
      pair.pass()
      truth.calmSteps = truth.isCrashing ? 0 : truth.calmSteps + 1
      truth.isSteady ||= truth.calmSteps >= 3
      const expected = truth.isCrashing && !truth.isSteady ? 'faulty' : 'good'
      assert.equal(standingsOn(pair.hosts[0]).judge(OBJECT, pair.newest).standing, expected)
    }
  }
}

/** Three releases have reached only their canaries. Each further one also needs an approval. */
function releasesOnTrial(): Story {
  const soaking = { when: CANARY, constraints: GUARD }
  const gated = { when: all(manual(), CANARY), constraints: GUARD }
  const pair = new Pair(true, soaking, soaking, soaking, gated, gated, gated, gated, gated)
  const [host] = pair.hosts
  let current = 1
  pair.pass(5)
  const give = (what: string) => pair.command(host, { what, target: pair.newest.hash })
  const hasten = () => {
    give('hasten')
    current = pair.newest.version
  }
  return {
    events: () => ({ approve: () => give('approve'), hasten, restart: () => restart(host) }),
    judge() {
      pair.pass(2)
      assert.equal(standingsOn(host).findCurrent(OBJECT), current)
    }
  }
}

/** A simulation cannot be copied, so each history is played from its beginning. Returns the number of histories. */
function explore(begin: () => Story, depth: number): number {
  const histories: string[][] = [[]]
  for (const history of histories) {
    const story = begin()
    for (let at = 0; ; at++) {
      assert.doesNotThrow(() => story.judge(), `after [${history.slice(0, at).join(', ')}]`)
      const events = story.events()
      const [first, ...others] = Object.keys(events).filter((name) => events[name])
      if (at === depth || first === undefined) break
      if (at === history.length) {
        histories.push(...others.map((name) => [...history, name]))
        history.push(first)
      }
      const apply = events[history[at]!] as () => void
      apply()
    }
  }
  return histories.length
}

const STORIES: [name: string, begin: () => Story, quickDepth: number, longDepth: number][] = [
  // The stories of a canary have the most events, so the long suite leaves their last level to the search.
  ['S58: the canary of a release crashes', () => crashingHost(true, false), 2, 3],
  ['S58: the canary of a class crashes', () => crashingHost(false, false), 2, 3],
  ['S58: one host of a cleared release crashes', () => crashingHost(true, true), 2, 4],
  ['L52: all hosts crash at times', sharedCrashes, 3, 5],
  ['L46: releases follow each other within their soak', releasesOnTrial, 1, 3]
]

export function testOrders(suite: 'quick' | 'long' | 'search'): void {
  for (const [name, begin, quick, long] of STORIES) {
    const depth = { quick, long, search: quick + 2 }[suite]
    it(`${name}, to a depth of ${depth}`, function () {
      this.timeout(300_000)
      this.test!.title += ` (${explore(begin, depth)} histories)`
    })
  }
}
