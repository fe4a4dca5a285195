/** Directives are dropped once nobody needs them, and what they have decided outlives them (SPEC T20). */
import assert from 'node:assert/strict'
import type { RunOutcome } from '../../../../../src/overlay/protocol/run-facts.ts'
import { MAX_SPARE_DIRECTIVES } from '../../../../../src/overlay/rollout/documents/directives.ts'
import { Generator } from '../../../../../src/prng.ts'
import type { Constraint } from '../../../../../src/schedule/schedule.ts'
import { DIRECTIVE_KINDS, MAX_DIRECTIVES } from '../../../../../src/statements/statement.ts'
import { runIdOf } from '../../../../../src/upgrade/application/migrate-once.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { OBJECT } from '../../lone-peer.ts'
import { PeerNetwork } from '../../peer-network.ts'
import { hash64 } from '../../signers.ts'

/** A restart keeps this id, so that only the stored facts keep a run from beginning twice. */
const START_ID = 'start'
const MANY = MAX_DIRECTIVES + 6
const SETTLE_MS = 20_000

/** The hosts `a` and `b`, which run version 1. */
class Fleet extends PeerNetwork {
  readonly begun: string[] = []
  readonly stopped: string[] = []
  readonly signed: Uint8Array[] = []

  constructor() {
    super()
    this.onStep = (_, __, effects) => {
      for (const effect of effects) {
        if (effect.type !== 'migrate-once') continue
        const runs = effect.step === 'start' ? this.begun : this.stopped
        assert.ok(!runs.includes(effect.run), `the run ${effect.run} is repeated`)
        runs.push(effect.run)
      }
    }
    for (const name of ['a', 'b']) this.addHost(name)
    this.ship()
  }

  addHost(name: string): void {
    const others = this.ids
    this.add(name, {
      isLean: false,
      annex: { startId: START_ID, obeys: Object.keys(DIRECTIVE_KINDS) }
    })
    for (const other of others) this.join(name, other)
    this.run(SETTLE_MS)
  }

  ship(...constraints: Constraint[]): Entry {
    const schedule = { when: { kind: 'immediately' as const }, constraints }
    const entry = this.world.makeEntry({
      lineages: ['A'],
      schedule,
      pieces: 1,
      isRelease: true,
      future: false,
      past: false
    })
    assert.match(this.driver('a').submit('entry', entry.bytes), /accepted/)
    this.run(SETTLE_MS)
    return entry
  }

  release(outcome?: RunOutcome, peer = 'a'): Entry {
    const entry = this.ship({ kind: 'migrateOnce', peer, startId: START_ID })
    if (outcome !== undefined) this.end(runIdOf(entry), outcome, peer)
    return entry
  }

  end(run: string, outcome: RunOutcome, peer: string): void {
    for (let waited = 0; waited < 120 && !this.begun.includes(run); waited++) this.run(1000)
    assert.ok(this.begun.includes(run), 'the run has not begun')
    this.step(peer, { type: 'migrated', run, outcome, reason: '' })
    this.run(3000)
  }

  direct(said: Parameters<PeerNetwork['world']['makeDirective']>[0], at = 'a'): string {
    this.signed.push(this.world.makeDirective(said))
    return this.driver(at).submit('directive', this.signed.at(-1)!)
  }

  /** Orders a run that overrides all runs that are open at `a`, and returns its id. */
  order({ hash: target }: Entry, outcome?: RunOutcome, peer = 'a'): string {
    const overrides = this.listOpen('a')
    assert.match(this.direct({ what: 'migrate-again', target, peer, startId: START_ID, overrides }), /accepted/)
    const run = runIdOf(this.peer('a').queries.directives.at(-1)!)
    if (outcome !== undefined) this.end(run, outcome, peer)
    return run
  }

  restore({ hash: target }: Pick<Entry, 'hash'>, ...hosts: string[]): void {
    const copies = Object.fromEntries(hosts.map((host) => [host, 'version-1']))
    assert.match(this.direct({ what: 'restore', role: 'targets', target, object: OBJECT, copies }), /accepted/)
    this.run(SETTLE_MS)
  }

  isolate(name: string): void {
    for (const id of this.ids) this.cut(name, id)
  }

  reconnect(name: string): void {
    for (const id of this.ids) if (id !== name) this.join(name, id)
    this.run(6 * SETTLE_MS)
  }

  listOpen(name: string): string[] {
    return this.peer(name).queries.runs!.open.map(({ id }) => id)
  }

  get inForce(): number[] {
    return this.peers.map(({ queries }) => queries.directivesInForce.length)
  }

  get versions(): number[] {
    return this.peers.map(({ queries }) => queries.versionVector[OBJECT]!.version)
  }
}

describe('T20: dropped directives', function () {
  this.timeout(300_000)

  for (const outcome of ['interrupted', 'failed'] as const)
    it(`leave room after any number of ${outcome} runs, which stay over for peers that restart, return or join`, () => {
      const fleet = new Fleet()
      const entry = fleet.release(outcome)
      const early = fleet.order(entry)
      fleet.run(SETTLE_MS)
      fleet.isolate('b')
      fleet.end(early, outcome, 'a')
      for (let count = 0; count < MANY; count++) fleet.order(entry, outcome)
      fleet.restart('a')
      fleet.reconnect('b')
      fleet.addHost('late')
      assert.deepEqual(fleet.inForce, [1, 1, 1])
      for (const name of ['b', 'late']) {
        fleet.isolate(name)
        fleet.restart(name)
        assert.deepEqual(fleet.listOpen(name), fleet.listOpen('a'))
        fleet.reconnect(name)
      }
      fleet.order(entry, 'succeeded', 'late')
      fleet.run(SETTLE_MS)
      assert.deepEqual(fleet.versions, [2, 2, 2])
    })

  it('are deleted after the success of a later release, and have no effect if they are offered again', () => {
    const fleet = new Fleet()
    fleet.isolate('b')
    const entry = fleet.release('interrupted')
    for (let count = 0; count < MANY; count++) fleet.order(entry, 'interrupted')
    fleet.order(entry, 'succeeded')
    fleet.release('succeeded')
    fleet.restart('a')
    const { length } = fleet.begun
    for (const bytes of fleet.signed) assert.match(fleet.driver('a').submit('directive', bytes), /no further effect/)
    fleet.reconnect('b')
    const stored = [...fleet.driver('a').durable.keys()].filter((key) => key.startsWith('directive/'))
    assert.deepEqual([fleet.begun.length, fleet.inForce, stored.length], [length, [0, 0], MAX_SPARE_DIRECTIVES])
    const { facts, overridden } = fleet.peer('a').queries.runs!.stored
    assert.deepEqual([facts.length, overridden], [1, undefined])
  })

  it('do not make the named peer of an overridden run begin it when it returns', () => {
    const fleet = new Fleet()
    const entry = fleet.release('interrupted')
    fleet.isolate('b')
    const missed = fleet.order(entry, undefined, 'b')
    for (let count = 0; count < 3; count++) fleet.order(entry, 'failed')
    fleet.reconnect('b')
    fleet.driver('b').submit('directive', fleet.signed[0]!)
    fleet.run(SETTLE_MS)
    assert.deepEqual([fleet.begun.includes(missed), fleet.listOpen('b'), fleet.inForce], [false, [], [1, 1]])
  })

  it('do not include the order whose beginning is the only proof that the run of an earlier release is over', () => {
    const fleet = new Fleet()
    fleet.release('failed')
    fleet.isolate('b')
    const entry = fleet.release(undefined, 'b')
    // The release is no correction, so only a command lets its run pass the failed one (L50).
    const hasten = {
      format: 1,
      fleet: fleet.world.fleet,
      sequence: 1,
      note: '',
      what: 'hasten',
      target: entry.hash
    } as const
    fleet.driver('a').submit('statement', fleet.world.makeStatement(hasten, 4e12).bytes)
    fleet.order(entry, 'failed')
    const run = fleet.order(entry, undefined, 'late')
    fleet.remove('b')
    fleet.addHost('late')
    fleet.end(run, 'succeeded', 'late')
  })

  it('include repeated stops, but the last one reaches a command that outlasts its overridden run', () => {
    const fleet = new Fleet()
    const entry = fleet.release(undefined, 'b')
    const run = runIdOf(entry)
    fleet.isolate('b')
    for (let count = 0; count < MANY; count++) assert.match(fleet.direct({ what: 'stop-migration', run }), /accepted/)
    fleet.order(entry, 'succeeded')
    fleet.release('succeeded')
    fleet.reconnect('b')
    assert.deepEqual(fleet.stopped, [run])
    fleet.end(run, 'stopped', 'b')
    fleet.run(SETTLE_MS)
    assert.deepEqual(fleet.inForce, [0, 0])
  })

  it('do not delay a new host although the last annex of an offline peer lists them', () => {
    const fleet = new Fleet()
    fleet.order(fleet.release('failed'), 'succeeded')
    fleet.run(SETTLE_MS)
    fleet.remove('b')
    fleet.release('succeeded')
    fleet.addHost('late')
    assert.deepEqual([fleet.versions, fleet.peer('late').queries.directives], [[3, 3], []])
  })

  it('include a restore only when its offline host has taken it, and one whose rollback was never sent', () => {
    const fleet = new Fleet()
    fleet.ship()
    fleet.isolate('b')
    fleet.restore(fleet.ship({ kind: 'restore', to: 1 }), 'a', 'b')
    fleet.ship()
    assert.deepEqual(fleet.inForce, [1, 0])
    fleet.restart('a')
    for (let count = 0; count < MANY; count++) fleet.restore({ hash: hash64(`unsent ${count}`) }, 'a')
    fleet.reconnect('b')
    assert.deepEqual([...fleet.versions, ...fleet.inForce], [4, 4, 0, 0])
  })

  it('never include removals, which have a room of their own', () => {
    const fleet = new Fleet()
    fleet.direct({ what: 'remove', object: 'First' })
    for (let count = 0; count < MAX_DIRECTIVES; count++) assert.match(fleet.direct({ what: 'later' }), /accepted/)
    assert.match(fleet.direct({ what: 'later' }), /^Oversize/)
    fleet.direct({ what: 'remove', object: 'Second' })
    fleet.run(600_000)
    assert.deepEqual(fleet.inForce, [MAX_DIRECTIVES + 2, MAX_DIRECTIVES + 2])
    const { held, offered } = fleet.annex('b', 'a')!.directives!
    assert.deepEqual([held.length, offered], [MAX_DIRECTIVES, []])
  })

  it('never repeat or block a run in random histories @long', () => {
    for (let seed = 1; seed <= 4; seed++) {
      const random = new Generator(seed, 1)
      const fleet = new Fleet()
      const pickHost = (): string => random.pick(fleet.peers).queries.id
      let entry = fleet.release('interrupted')
      for (let round = 0; round < MANY + 20; round++) {
        const outcome = random.chance(0.1) ? 'succeeded' : random.pick<RunOutcome>(['failed', 'interrupted'])
        fleet.order(entry, outcome, pickHost())
        fleet.run(SETTLE_MS)
        if (outcome === 'succeeded') entry = fleet.release('interrupted', pickHost())
        if (outcome === 'interrupted' && random.chance(0.2)) entry = fleet.release()
        if (round % 40 === 39) fleet.addHost(`late-${round}`)
        if (random.chance(0.2)) fleet.restart(pickHost())
        const { length } = fleet.begun
        fleet.driver(pickHost()).submit('directive', random.pick(fleet.signed))
        fleet.run(3 * SETTLE_MS)
        const place = `seed ${seed}, round ${round}`
        assert.equal(fleet.begun.length, length, place)
        assert.ok(Math.max(...fleet.inForce) <= 2, place)
        for (const id of fleet.ids) assert.deepEqual(fleet.listOpen(id), fleet.listOpen('a'), place)
      }
    }
  })
})
