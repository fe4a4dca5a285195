/** The census among members that exchange it in pairs, as rounds of anti-entropy do (SPEC O21 to O24). */
import assert from 'node:assert/strict'
import { shortHash } from '../../../../src/names.ts'
import { Census } from '../../../../src/overlay/gossip/census.ts'
import { type Count, type Counted, keyOf } from '../../../../src/overlay/gossip/census-line.ts'
import { urgentGrowthShare } from '../../../../src/overlay/gossip/watched-upgrades.ts'
import { BEYOND_VIEW } from '../../../../src/overlay/protocol/fleet-size.ts'
import { EMPTY, withElement } from '../../../../src/overlay/protocol/hyperloglog.ts'
import { type MessageOf, messageSchema } from '../../../../src/overlay/protocol/messages.ts'
import type { PeerContext } from '../../../../src/overlay/protocol/peer-context.ts'
import { DEFAULT_LIMITS } from '../../../../src/overlay/protocol/peer-defaults.ts'
import { hash53 } from '../../../../src/overlay/protocol/record-signing.ts'
import { Generator } from '../../../../src/prng.ts'
import { gradual, guard, immediately } from '../../../../src/schedule/dsl.ts'
import type { Condition, Constraint } from '../../../../src/schedule/schedule.ts'
import { StatementSet } from '../../../../src/statements/statement-set.ts'
import { UpgradeLog } from '../../../../src/upgrade/log.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { contextOf } from '../context.ts'
import { Signers } from '../signers.ts'

const MINUTE = 60_000
const EPOCH = DEFAULT_LIMITS.epochMs
const OBJECT = 'Av1'

class Fleet {
  readonly world = new Signers()
  readonly log = new UpgradeLog(this.world.fleet)
  readonly statements = new StatementSet(hash53)
  readonly generator = new Generator(7)
  readonly members = new Map<string, { census: Census; context: PeerContext; skewMs: number }>()
  now = 1_700_000_000_000
  /** Messages of the last round. */
  sent = 0

  /** @param constraints the constraints in the schedules of all versions */
  constructor(versions: number, constraints: Constraint[] = [], when: Condition = gradual({ over: '1h' })) {
    const schedule = { when, constraints }
    for (let version = 1; version <= versions; version++)
      this.log.add(this.world.makeEntry({ lineages: ['A'], schedule, pieces: 1, future: true, past: true }))
  }

  join(name: string, skewMs = 0): Census {
    const { log, statements } = this
    const unixTime = () => this.now + this.members.get(name)!.skewMs
    const context = contextOf(name, { seed: hash53(name) }, { log, statements, unixTime })
    const census = new Census(context)
    this.members.set(name, { census, context, skewMs })
    return census
  }

  /** From now on the fleet is larger than the members' views. */
  grow(): void {
    for (const { context } of this.members.values()) context.fleet = BEYOND_VIEW
  }

  say(name: string, ...said: [Counted, number][]): void {
    const { census, skewMs } = this.members.get(name)!
    const counts = said.map(
      ([what, version]): Count => ({ object: OBJECT, version, entry: this.log.at(version)!.hash.slice(0, 16), what })
    )
    census.setOwn(counts, this.now + skewMs)
  }

  /** Each member sends a summary to one other, as it does about once a minute. */
  round(passMs = MINUTE): void {
    this.sent = 0
    const names = [...this.members.keys()]
    for (const name of this.generator.shuffle([...names])) {
      const { census, skewMs } = this.members.get(name)!
      this.now += passMs / names.length
      census.tick(this.now + skewMs)
      const other = this.generator.pick(names)
      if (other === name) continue
      this.#summarise(name, other)
      this.#deliver(other)
    }
  }

  /** Every five seconds members with new counts send them to two others. Returns messages per member. */
  tell(forMs: number): number {
    const names = [...this.members.keys()]
    this.sent = 0
    for (const end = this.now + forMs; this.now < end; this.now += 5000)
      for (const name of names) {
        const { census } = this.members.get(name)!
        census.tick(this.now)
        const counts = census.takeDue(this.now)
        for (const other of counts === undefined ? [] : this.generator.sample(names, 2))
          if (other !== name) this.#summarise(name, other, counts)
      }
    return this.sent / names.length
  }

  #summarise(from: string, to: string, counts?: MessageOf<'summary'>['counts']): void {
    const { census, skewMs } = this.members.get(to)!
    const { digest } = this.members.get(from)!.census
    const told = counts === undefined ? { census: digest } : { census: digest, counts }
    const summary: MessageOf<'summary'> = {
      kind: 'summary',
      head: { version: 0, hash: this.log.fleet },
      statements: '',
      records: '',
      ...told
    }
    this.sent += counts === undefined ? 0 : 1
    census.onSummary(from, summary, this.now + skewMs)
    this.#deliver(to)
  }

  rounds(count: number, passMs = MINUTE): void {
    for (let round = 0; round < count; round++) this.round(passMs)
  }

  read(name: string, version: number) {
    const { census, skewMs } = this.members.get(name)!
    return census.read(this.log.at(version)!, OBJECT, this.now + skewMs)
  }

  counts(name: string, version: number): [number, number, number] | undefined {
    const reading = this.read(name, version)
    return reading === undefined ? undefined : [reading.run, reading.simulate, reading.failed]
  }

  #deliver(from: string): void {
    for (const effect of this.members.get(from)!.context.outbox.drain()) {
      if (effect.type !== 'send' || effect.message.kind !== 'census') continue
      this.sent += 1
      const { message } = messageSchema.safeParse(effect.message).success ? effect : { message: undefined }
      assert.ok(message, 'M23: a message that neighbours take')
      const to = this.members.get(effect.to)
      if (to === undefined) continue
      to.census.onMessage(from, message as MessageOf<'census'>, this.now + to.skewMs)
      this.#deliver(effect.to)
    }
  }
}

/** A fleet of `size` peers that all run version 1, and have converged. */
function settled(peers: number, versions = 2, constraints: Constraint[] = [], when?: Condition): Fleet {
  const fleet = new Fleet(versions, constraints, when)
  for (let peer = 0; peer < peers; peer++) {
    fleet.join(`peer-${peer}`)
    fleet.say(`peer-${peer}`, ['run', 1])
  }
  fleet.rounds(EPOCH / MINUTE)
  return fleet
}

/** What a member sends to a peer that has just started. */
function answerOf(fleet: Fleet, name: string): MessageOf<'census'> {
  const { census, context } = fleet.members.get(name)!
  const asks = { kind: 'census' as const, digest: '', epoch: 1, lines: [], before: [], whole: false, answer: true }
  census.onMessage('late', asks, fleet.now)
  const [effect] = context.outbox.drain()
  assert.ok(effect?.type === 'send' && effect.message.kind === 'census')
  return effect.message
}

/** Urgent counts reach 300 peers within six minutes. */
function isSlow(fleet: Fleet, name: string): boolean {
  fleet.members.get(name)!.context.time = fleet.now
  return fleet.read(name, 1)!.newsMs > 10 * MINUTE
}

describe('census (SPEC O21 to O24)', () => {
  it('O21: all members converge to equal counts in few rounds, and then exchange none', () => {
    const fleet = settled(100)
    for (const name of ['peer-0', 'peer-50', 'peer-99']) {
      const [run] = fleet.counts(name, 1)!
      assert.ok(Math.abs(run - 100) <= 6, `${run}`)
      assert.deepEqual(fleet.counts(name, 2), [0, 0, 0])
    }
    assert.equal(fleet.sent, 0)
    assert.equal(new Set([...fleet.members.values()].map((one) => one.census.digest)).size, 1)
  })

  it('O21: a peer that reaches a later version immediately stops counting for the earlier version', () => {
    const fleet = settled(100)
    for (let peer = 0; peer < 100; peer++) fleet.say(`peer-${peer}`, ['run', 1], ['simulate', 2])
    for (let peer = 0; peer < 40; peer++) fleet.say(`peer-${peer}`, ['run', 2])
    fleet.rounds(10)
    const [one] = fleet.counts('peer-70', 1)!
    const [two, simulate] = fleet.counts('peer-70', 2)!
    assert.ok(
      Math.abs(one - 60) <= 8 && Math.abs(two - 40) <= 4 && Math.abs(simulate - 60) <= 8,
      `${one} ${two} ${simulate}`
    )
    for (let peer = 40; peer < 100; peer++) fleet.say(`peer-${peer}`, ['run', 2])
    fleet.rounds(10)
    assert.equal(fleet.counts('peer-7', 1)![0], 0)
  })

  it('O21: in a large fleet an hour of changes costs each peer few messages, and reaches all @long', () => {
    const fleet = settled(1000)
    fleet.grow()
    let sent = 0
    for (let minute = 0; minute < 60; minute++) {
      for (let peer = 0; peer < 1000; peer++) if (peer % 60 === minute) fleet.say(`peer-${peer}`, ['run', 2])
      sent += fleet.tell(MINUTE)
    }
    assert.ok(sent <= 15, `${sent} a peer`)
    const run = fleet.counts('peer-7', 2)![0]
    assert.ok(run >= 250, `${run} of 1000: as of not more than three quarters of an hour ago`)
    sent = fleet.tell(70 * MINUTE)
    assert.ok(sent <= 12, `${sent} a peer`)
    // An estimate is within three standard errors of 4.1 %.
    for (const name of ['peer-0', 'peer-200', 'peer-999']) assert.ok(fleet.counts(name, 2)![0] >= 877, name)
    assert.equal(fleet.tell(15 * MINUTE), 0, 'then nothing more is said')
  })

  it('O21: counts that a schedule reads spread at once, in a large fleet too', () => {
    const known = [[], [guard({ failedAbove: 0.5 })]].map((constraints) => {
      const fleet = settled(100, 2, constraints)
      fleet.grow()
      for (let peer = 0; peer < 50; peer++) fleet.say(`peer-${peer}`, ['run', 1], ['failed', 2])
      fleet.tell(10 * MINUTE)
      return fleet.counts('peer-99', 2)![2]
    })
    assert.ok(known[0]! < 45 && known[1]! >= 48, `${known} of 50`)
  })

  it('O21: a count that changes after a statement has arrived still spreads quickly', () => {
    const fleet = settled(2)
    fleet.grow()
    const { census } = fleet.members.get('peer-0')!
    const body = { format: 1, fleet: fleet.world.fleet, sequence: 1, note: '', what: 'leave', peer: 'peer-9' } as const
    fleet.statements.add(fleet.world.makeStatement(body, fleet.now + EPOCH))
    fleet.say('peer-0', ['run', 2])
    assert.ok(census.dueAt < fleet.now + EPOCH, `${census.dueAt}`)
  })

  it('O21: the counts of an upgrade that all peers start at once spread quickly', () => {
    const known = [gradual({ over: '1h' }), immediately()].map((when) => {
      const fleet = settled(300, 2, [], when)
      fleet.grow()
      for (let peer = 0; peer < 300; peer++) fleet.say(`peer-${peer}`, ['run', 2])
      fleet.tell(6 * MINUTE)
      return fleet.counts('peer-99', 2)![0]
    })
    assert.ok(known[0]! < 200 && known[1]! >= 280, `${known} of 300`)
  })

  it('O21: counts do not spread quickly when single peers join after the others have upgraded', () => {
    const fleet = settled(300, 1, [], immediately())
    fleet.grow()
    fleet.tell(EPOCH)
    let sent = 0
    for (let peer = 0; peer < 20; peer++) {
      fleet.join(`late-${peer}`)
      fleet.grow()
      fleet.say(`late-${peer}`, ['run', 1])
      sent += fleet.tell(MINUTE / 2)
    }
    assert.ok(sent < 6, `${sent} messages of each peer in ten minutes`)
  })

  it('O21: counts that a new epoch repeats do not spread quickly', () => {
    const fleet = settled(300, 1, [], immediately())
    fleet.grow()
    const { census } = fleet.members.get('peer-0')!
    const { lines } = answerOf(fleet, 'peer-1')
    const next = { kind: 'census' as const, digest: '', epoch: 2, before: [], whole: true, answer: false }
    census.onMessage('peer-1', { ...next, lines: [] }, fleet.now)
    const newcomer = { register: 0, rank: 15 }
    const more = lines.map((line) => ({ ...line, run: withElement(line.run!, newcomer) }))
    census.onMessage('peer-1', { ...next, lines: more }, fleet.now)
    assert.ok(isSlow(fleet, 'peer-0'))
  })

  it('O21: counts that a new peer learns from an established peer do not spread quickly', () => {
    const fleet = settled(300, 1, [], immediately())
    const late = fleet.join('late')
    fleet.grow()
    late.onMessage('peer-0', answerOf(fleet, 'peer-0'), fleet.now)
    assert.deepEqual(fleet.counts('late', 1), fleet.counts('peer-0', 1))
    assert.ok(isSlow(fleet, 'late'))
  })

  it('O21: the counts of earlier upgrades do not spread quickly, because new peers may pass through them at any time', () => {
    const { schema } = new Fleet(3, [], immediately()).log
    const isFast = ({ entry }: { entry: Entry }) =>
      urgentGrowthShare(schema, keyOf(OBJECT, shortHash(entry.hash))) !== undefined
    assert.deepEqual(schema.versions(OBJECT).map(isFast), [false, false, true])
  })

  it('O22: a new epoch drops peers that left, and failures that a node recovered from', () => {
    const fleet = settled(60)
    for (let peer = 0; peer < 20; peer++) fleet.say(`peer-${peer}`, ['run', 1], ['failed', 2])
    fleet.rounds(10)
    assert.ok(Math.abs(fleet.counts('peer-30', 2)![2] - 20) <= 2)
    for (let peer = 0; peer < 20; peer++) fleet.say(`peer-${peer}`, ['run', 1])
    for (let peer = 40; peer < 60; peer++) fleet.members.delete(`peer-${peer}`)
    fleet.members.get('peer-1')!.census.onRemoved(fleet.now)
    fleet.rounds((3 * EPOCH) / MINUTE)
    const [run] = fleet.counts('peer-30', 1)!
    assert.ok(Math.abs(run - 40) <= 3, `${run} of 40`)
    assert.equal(fleet.counts('peer-30', 2)![2], 0)
    assert.equal(fleet.sent, 0)
  })

  it('a retry for all peers resets the count of failures at once', () => {
    const fleet = settled(40)
    for (let peer = 0; peer < 10; peer++) fleet.say(`peer-${peer}`, ['run', 1], ['failed', 2])
    fleet.rounds(8)
    assert.ok(fleet.counts('peer-30', 2)![2] >= 9)
    const body = { format: 1, fleet: fleet.world.fleet, sequence: 1, note: '', what: 'retry', peer: null } as const
    fleet.statements.add(fleet.world.makeStatement({ ...body, target: fleet.log.at(2)!.hash }, fleet.now * 2))
    assert.equal(fleet.counts('peer-30', 2)![2], 0)
    fleet.rounds(3)
    assert.equal(fleet.counts('peer-30', 2)![2], 0, 'nobody brings it back')
    fleet.say('peer-3', ['run', 1])
    fleet.say('peer-3', ['run', 1], ['failed', 2])
    fleet.rounds(8)
    assert.equal(fleet.counts('peer-30', 2)![2], 1)
  })

  it('O21: a restarted peer is counted once, and a new one reads the same as its first neighbour', () => {
    const fleet = settled(30)
    const before = fleet.counts('peer-5', 1)
    const again = fleet.join('peer-9')
    fleet.say('peer-9', ['run', 1])
    assert.equal(again.read(fleet.log.at(1)!, OBJECT, fleet.now), undefined, 'it has heard of nobody')
    fleet.round()
    assert.deepEqual(fleet.counts('peer-9', 1), before)
    fleet.rounds(3)
    assert.deepEqual(fleet.counts('peer-5', 1), before)
  })

  it('O22: clocks that are wrong or run fast do no harm', () => {
    const fleet = settled(30)
    for (const [name, skewMs] of [
      ['ahead', 30 * 24 * 3_600_000],
      ['behind', -30 * 24 * 3_600_000]
    ] as const) {
      fleet.join(name, skewMs)
      fleet.say(name, ['run', 1])
    }
    fleet.rounds(8)
    assert.ok(Math.abs(fleet.counts('peer-3', 1)![0] - 32) <= 3)
    fleet.say('ahead', ['run', 2])
    fleet.rounds((2 * EPOCH) / MINUTE)
    for (const name of ['peer-3', 'ahead', 'behind']) {
      const [run] = fleet.counts(name, 1)!
      assert.ok(Math.abs(run - 31) <= 3, `${name} counts ${run}`)
    }
  })

  it('O22: a faulty peer can neither make epochs pass faster than they spread, nor exhaust their numbers', () => {
    const fleet = settled(30)
    const { census } = fleet.members.get('peer-0')!
    const before = fleet.counts('peer-0', 1)
    const forged = (epoch: number): MessageOf<'census'> => {
      return { kind: 'census', epoch, digest: 'x', lines: [], before: [], whole: true, answer: false }
    }
    census.onMessage('hostile', forged(Number.MAX_SAFE_INTEGER), fleet.now)
    assert.deepEqual(fleet.counts('peer-0', 1), before)
    census.onMessage('hostile', forged(5), fleet.now)
    for (let epoch = 6; epoch < 50; epoch++) census.onMessage('hostile', forged(epoch), fleet.now + epoch)
    assert.match(census.digest, /^5\./)
    assert.deepEqual(fleet.counts('peer-0', 1), before, 'what the last epoch told still counts')
    fleet.rounds(12)
    assert.deepEqual(fleet.counts('peer-20', 1), before)
  })

  it('O22: counts of the previous epoch that arrive late are dropped once the current epoch has settled', () => {
    const fleet = new Fleet(1)
    const census = fleet.join('late')
    const { context } = fleet.members.get('late')!
    const entry = fleet.log.at(1)!.hash.slice(0, 16)
    const run = EMPTY.map(() => 1)
    const message = { kind: 'census' as const, epoch: 5, digest: '', lines: [], before: [], whole: true, answer: false }
    let nextAt = Number.POSITIVE_INFINITY
    /** Runs the census as `reconcile.ts` does, when a change wakes it or its timer is due. */
    const settle = () => {
      if (context.changes.has('epoch') || nextAt <= fleet.now) nextAt = census.tick(fleet.now)
      context.changes.clear()
    }
    census.onMessage('peer', message, fleet.now)
    settle()
    const before = [{ object: OBJECT, version: 1, entry, run, retries: 0, called: 0 }]
    census.onMessage('peer', { ...message, before }, fleet.now)
    settle()
    assert.ok(census.countHosts(OBJECT) > 0)
    fleet.now += EPOCH
    settle()
    assert.equal(census.countHosts(OBJECT), 0)
  })

  it('every peer knows the hour of the last call to a version, across epochs and despite a wrong clock', () => {
    const fleet = settled(30)
    const entry = fleet.log.at(1)!
    const last = (name: string) => fleet.members.get(name)!.census.lastCall(OBJECT, entry)
    assert.equal(last('peer-3'), 0)
    const { census } = fleet.members.get('peer-0')!
    census.onCall(OBJECT, 1)
    fleet.rounds(8)
    const hour = Math.floor((fleet.now - 8 * MINUTE) / 3_600_000) * 3_600_000
    assert.equal(last('peer-3'), hour)
    census.onRemoved(fleet.now)
    fleet.rounds((3 * EPOCH) / MINUTE)
    assert.equal(last('peer-3'), hour)
    fleet.members.get('peer-0')!.skewMs = 90 * 24 * 3_600_000
    census.onCall(OBJECT, 1)
    fleet.members.get('peer-0')!.skewMs = 0
    fleet.rounds(8)
    assert.equal(last('peer-3'), hour, 'an hour far ahead is of a clock that is wrong')
  })

  it('a call at a version without a line counts for the oldest line, also when upgrades remove its line later', () => {
    const fleet = settled(10, 6)
    const called = fleet.members.get('peer-0')!.census
    const asked = fleet.members.get('peer-3')!.census
    const hour = Math.floor(fleet.now / 3_600_000) * 3_600_000
    called.onCall(OBJECT, 1)
    fleet.rounds(8)
    const hours = (...versions: number[]) => versions.map((version) => asked.lastCall(OBJECT, fleet.log.at(version)!))
    assert.deepEqual(hours(3, 4, 5, 6), [hour, 0, 0, 0])
    const schedule = { when: gradual({ over: '1h' }), constraints: [] }
    fleet.log.add(fleet.world.makeEntry({ lineages: ['A'], schedule, pieces: 1, future: true, past: true }))
    assert.equal(asked.oldestVersion(OBJECT), 4)
    assert.deepEqual(hours(4, 5, 6, 7), [hour, 0, 0, 0])
  })

  it('O24: the upgrade log limits what is counted, and a neighbour that lies can only raise counts', () => {
    const fleet = settled(10, 6)
    const { census } = fleet.members.get('peer-0')!
    const full = EMPTY.map(() => 0xff)
    const line = (version: number, entry: string) => ({
      object: OBJECT,
      version,
      entry,
      run: full,
      retries: 0,
      called: 0
    })
    const message = { kind: 'census' as const, epoch: 1, digest: '', before: [], whole: true, answer: false }
    const { digest } = census
    const unknown = [line(9, 'f'.repeat(16)), line(1, fleet.log.at(1)!.hash.slice(0, 16))]
    census.onMessage('hostile', { ...message, lines: unknown }, fleet.now)
    assert.equal(census.digest, digest, 'version 1 is not among the newest four')
    const failed = { ...line(6, fleet.log.at(6)!.hash.slice(0, 16)), run: undefined, failed: full }
    census.onMessage('hostile', { ...message, lines: [failed] }, fleet.now)
    assert.ok(fleet.counts('peer-0', 6)![2] > 1000)
    fleet.members.get('peer-0')!.census.onRemoved(fleet.now)
    fleet.rounds((3 * EPOCH) / MINUTE)
    assert.equal(fleet.counts('peer-0', 6)![2], 0, 'it lasts for two epochs')
  })
})
