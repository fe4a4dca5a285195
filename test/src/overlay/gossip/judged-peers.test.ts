import assert from 'node:assert/strict'
import { JudgedPeers } from '../../../../src/overlay/gossip/judged-peers.ts'
import { NamedSets } from '../../../../src/overlay/gossip/named-sets.ts'
import type { View } from '../../../../src/overlay/gossip/view.ts'
import type { PeerContext } from '../../../../src/overlay/protocol/peer-context.ts'
import { type PeerRecord, signedRecord } from '../../../../src/overlay/protocol/record.ts'
import { hash53 } from '../../../../src/overlay/protocol/record-signing.ts'
import { entryKey } from '../../../../src/overlay/protocol/snapshot.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { Generator } from '../../../../src/prng.ts'
import { after, all, byClass, canary, domains, immediately, signalled, waves } from '../../../../src/schedule/dsl.ts'
import type { Filter } from '../../../../src/schedule/peer-sample.ts'
import { type Condition, MILLION } from '../../../../src/schedule/schedule.ts'
import type { Statement, StatementBody } from '../../../../src/statements/statement.ts'
import { StatementSet } from '../../../../src/statements/statement-set.ts'
import { UpgradeLog } from '../../../../src/upgrade/log.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { testManifest } from '../../upgrade/fleet.ts'
import { contextOf, gossipOf } from '../context.ts'

const FLEET = '0'.repeat(64)
const hashOf = (serial: number): string => serial.toString(16).padStart(64, '0')
const nameOf = (index: number): string => `peer${String(index).padStart(5, '0')}`
const LOWEST: Filter = { by: 'place', from: 0, to: MILLION }
const CANARY = canary({ count: 3, soak: '1h' })

const serving: ObjectRecord = {
  version: 1,
  entry: hashOf(1).slice(0, 16),
  lowest: 1,
  highest: 1,
  phase: 'waiting',
  target: 2,
  serving: true,
  reason: '',
  failed: []
}

class Sample {
  readonly log = new UpgradeLog(FLEET)
  readonly statements = new StatementSet(hash53)
  readonly entries: Entry[] = []
  readonly judged: JudgedPeers
  readonly view: View
  readonly #context: PeerContext
  /** The strings that the peer has hashed. */
  hashed: string[] = []
  isCutOff = false
  isAlone = false
  isSilent = (): boolean => false

  constructor(
    size: number,
    room: number,
    conditions: Condition[],
    group: string | null = null,
    snapshot: ReadonlyMap<string, unknown> = new Map()
  ) {
    const { log, statements } = this
    const limits = { view: size, strangers: size }
    this.view = gossipOf(nameOf(0), { limits }, { log, statements }).gossip.view
    const given = { log, statements, isNeighbour: () => true }
    const context = contextOf(nameOf(0), { group, limits: { view: 2 * room, degreeMax: 0 } }, given)
    this.#context = context
    context.authority.hash53 = (text) => {
      this.hashed.push(text)
      return hash53(text)
    }
    this.judged = new JudgedPeers(context, this.view, new NamedSets(context, snapshot))
    this.view.judged = this.judged
    for (const when of conditions) this.release(when)
  }

  /** Stores the values that the panels have persisted. */
  persistedTo(kept: Map<string, unknown>): void {
    for (const effect of this.#context.outbox.drain())
      if (effect.type === 'persist') for (const [key, value] of effect.put) kept.set(key, value)
  }

  /** @param to a new name of the class */
  release(when: Condition, to?: string): void {
    const version = this.entries.length + 1
    const parent = this.entries.at(-1)?.hash ?? FLEET
    const base = testManifest(FLEET).classes[0]!
    const from = version === 1 ? null : base.to
    const classes = [{ ...base, from, to: to ?? base.to, schedule: { when, constraints: [] } }]
    const manifest = testManifest(FLEET, { version, parent, classes })
    const entry = { version, hash: hashOf(version), parent, manifest, bytes: new Uint8Array() }
    this.log.add(entry)
    this.entries.push(entry)
  }

  hear(index: number, object: Partial<ObjectRecord> = {}, counter = 1, beside: Partial<PeerRecord> = {}): void {
    const objects = { IntSet: { ...serving, ...object } }
    const head = { version: 1, hash: hashOf(1) }
    const said = { incarnation: 1, counter, head, group: null, labels: {}, objects, ...beside }
    const record = { peer: nameOf(index), ...said } as unknown as PeerRecord
    this.view.put(signedRecord(record, new Uint8Array(), hash53), 0)
  }

  exclude(index: number): void {
    this.#state({ what: 'exclude', group: 'g', peer: nameOf(index), roster: 1 })
  }

  leave(index: number): void {
    this.#state({ what: 'leave', peer: nameOf(index) })
  }

  pause(of: object | null, inMs: number): void {
    this.#state({ what: 'pause', target: null, of }, this.#context.unixTime() + inMs, hashOf(inMs))
  }

  #state(said: object, expires = 0, hash = hashOf(99)): void {
    const body = { format: 1, fleet: FLEET, sequence: 1, note: '', ...said } as StatementBody
    this.statements.add({ hash, keys: ['key'], expires, bytes: new Uint8Array(), body } as Statement)
  }

  others(entry: Entry, object = 'IntSet', now = 0) {
    return this.judged.others(entry, object, now, this)
  }

  lowest(now = 0): string[] {
    return this.others(this.entries.at(-1)!, 'IntSet', now)
      .panel(LOWEST)
      .judged.map((one) => one.peer)
  }
}

const lowestOf = (entry: number, count: number, among: number): string[] =>
  Array.from({ length: among }, (_, index) => nameOf(index))
    .sort((a, b) => hash53(`${hashOf(entry)}/${a}`) - hash53(`${hashOf(entry)}/${b}`))
    .slice(0, count)

describe('known canaries (SPEC O9)', () => {
  it('O9: a view of 32 keeps the ten lowest-ranked of a thousand peers, in any order of arrival', () => {
    for (const seed of [1, 2, 3]) {
      const sample = new Sample(32, 10, [immediately(), CANARY])
      for (const index of new Generator(seed).shuffle([...Array(1000).keys()])) sample.hear(index)
      assert.equal(sample.view.size, 32)
      assert.deepEqual(sample.lowest(), lowestOf(2, 10, 1000))
    }
  })

  it('O9: a view that contains only judged peers replaces them with lower-ranked peers', () => {
    for (const size of [1, 4, 20]) {
      const sample = new Sample(size, size, [immediately(), CANARY])
      const others = new Generator(size).shuffle([...Array(200).keys()].slice(1))
      for (const index of others) sample.hear(index, { version: 2 })
      const expected = lowestOf(2, size + 1, 200).filter((peer) => peer !== nameOf(0))
      assert.deepEqual([sample.view.size, sample.lowest()], [size, expected.slice(0, size)])
    }
  })

  it('O9: a later upgrade finds its canaries in the view, and the upgrades share the available room', () => {
    const sample = new Sample(64, 10, [immediately(), CANARY])
    for (let index = 0; index < 40; index++) sample.hear(index)
    sample.release(CANARY)
    assert.deepEqual(sample.lowest(), lowestOf(3, 5, 40))
    const older = sample.others(sample.entries[1]!).panel(LOWEST)
    assert.deepEqual(
      older.judged.map((one) => one.peer),
      lowestOf(2, 5, 40)
    )
  })

  it('O9: for an upgrade that newer upgrades displace, the canaries in the view still count and settle', () => {
    const sample = new Sample(64, 10, [CANARY, CANARY, CANARY, CANARY, CANARY, CANARY])
    for (let index = 0; index < 40; index++) sample.hear(index)
    const facts = (now: number) => sample.others(sample.entries[0]!, 'IntSet', now).panel(LOWEST)
    assert.deepEqual(
      facts(1000).judged.map((one) => one.peer),
      lowestOf(1, 40, 40)
    )
    assert.equal(facts(9000).settledMs, 8000)
  })

  it('O9: pinned records are offered to any peer that lacks them, however little room it has', () => {
    const sample = new Sample(64, 10, [immediately(), CANARY])
    for (let index = 0; index < 60; index++) sample.hear(index, { version: 2 })
    const offered = sample.view.newerThan([], 8, new Generator(1)).map((one) => one.record.peer)
    assert.deepEqual(offered.sort(), lowestOf(2, 10, 60).sort())
  })

  it("O9: a change in a canary's state is news once, but its other changes and the changes of other peers are not", () => {
    const sample = new Sample(64, 3, [immediately(), CANARY])
    for (let index = 0; index < 60; index++) sample.hear(index)
    const low = Number(sample.lowest()[0]!.slice(4))
    const high = [...Array(60).keys()].find((index) => !sample.lowest().includes(nameOf(index)))!
    const found = sample.judged.takeChanged()
    for (const peer of sample.lowest()) assert.ok(found.includes(peer), peer)
    sample.hear(low, { phase: 'warming' }, 2)
    sample.hear(high, { version: 2, entry: hashOf(2).slice(0, 16) }, 2)
    assert.deepEqual(sample.judged.takeChanged(), [])
    sample.hear(low, { version: 2, entry: hashOf(2).slice(0, 16), target: 0, phase: 'idle' }, 3)
    assert.deepEqual([sample.judged.takeChanged(), sample.judged.takeChanged()], [[nameOf(low)], []])
    sample.hear(high, {}, 3, { left: true })
    assert.deepEqual(sample.judged.takeChanged(), [])
    sample.hear(low, {}, 4, { left: true })
    assert.deepEqual(sample.judged.takeChanged(), [nameOf(low)], 'others wait for one that left until they hear of it')
    assert.equal(sample.view.urgentStamps([nameOf(low)]).length, 1)
    assert.deepEqual(sample.judged.takeChanged(), [], 'the panel is not looked at to name it')
    const next = sample.lowest().at(-1)!
    assert.deepEqual(sample.judged.takeChanged(), [next], 'who takes its place is news when the panel is looked at')
  })

  it('O9: among the candidates for a first wave, only the wave and the next four peers are news', () => {
    const newsOf = (when: Condition): number[] => {
      const sample = new Sample(64, 32, [immediately(), when])
      for (let index = 0; index < 60; index++) sample.hear(index)
      const lowest = sample.lowest()
      sample.judged.takeChanged()
      for (const peer of lowest)
        sample.hear(Number(peer.slice(4)), { version: 2, entry: hashOf(2).slice(0, 16), target: 0, phase: 'idle' }, 2)
      const changed = sample.judged.takeChanged()
      assert.deepEqual(
        lowest.filter((peer) => sample.judged.isAwaited(peer)),
        lowest.filter((peer) => changed.includes(peer))
      )
      return [lowest.length, changed.length]
    }
    const below = (share: number) =>
      lowestOf(2, 60, 60).filter((peer) => hash53(`${hashOf(2)}/${peer}`) / 2 ** 53 < share).length
    assert.ok(below(0.3) > 5 && below(0.3) < 32)
    assert.deepEqual(newsOf(CANARY), [32, 3 + 4])
    assert.deepEqual(newsOf(canary({ fraction: 0.3, soak: '1h' })), [32, below(0.3)])
    assert.deepEqual(newsOf(canary({ fraction: 0.0001, soak: '1h' })), [32, 1 + 4])
    assert.deepEqual(newsOf(waves([0.3, 1], { every: '1h' })), [32, below(0.3)])
  })

  it('O9, S7: another upgrade does not make the peers of a panel news again, and they need not settle again', () => {
    const sample = new Sample(64, 12, [immediately(), CANARY])
    for (let index = 0; index < 60; index++) sample.hear(index)
    const panel = (now: number) => sample.others(sample.entries[1]!, 'IntSet', now).panel(LOWEST)
    panel(1000)
    sample.judged.takeChanged()
    sample.release(immediately())
    assert.equal(panel(5000).settledMs, 4000)
    assert.deepEqual(sample.judged.takeChanged(), [])
    // The new upgrade leaves less room for the existing panels.
    sample.release(CANARY)
    assert.deepEqual([panel(6000).settledMs, panel(6000).judged.length], [5000, 6])
    assert.deepEqual(sample.judged.takeChanged().toSorted(), sample.lowest().toSorted())
  })

  it('O9: a peer that becomes judged because others left is news if its state has changed', () => {
    const two = { version: 2, entry: hashOf(2).slice(0, 16), target: 0, phase: 'idle' as const }
    const sample = new Sample(64, 32, [immediately(), CANARY])
    for (let index = 0; index < 20; index++) sample.hear(index)
    const numbers = sample.lowest().map((peer) => Number(peer.slice(4)))
    const [first, second, third] = numbers as [number, number, number]
    const [eighth, , tenth] = numbers.slice(7) as [number, number, number]
    sample.judged.takeChanged()
    for (const index of [eighth, tenth]) sample.hear(index, two, 2)
    assert.deepEqual(sample.judged.takeChanged(), [])
    sample.hear(first, {}, 2, { left: true })
    assert.deepEqual(sample.judged.takeChanged().toSorted(), [first, eighth].map(nameOf).toSorted())
    sample.hear(second, {}, 2, { left: true })
    assert.deepEqual(sample.judged.takeChanged(), [nameOf(second)], 'the ninth has shown nothing')
    sample.leave(third)
    sample.lowest()
    assert.deepEqual(sample.judged.takeChanged(), [nameOf(tenth)])
  })

  it('O9: the state of a judged peer is also news if its record arrives together with a statement', () => {
    const sample = new Sample(64, 32, [immediately(), CANARY])
    for (let index = 0; index < 60; index++) sample.hear(index)
    const [first, , , , last] = sample.lowest().map((peer) => Number(peer.slice(4)))
    sample.judged.takeChanged()
    sample.exclude(last!)
    sample.hear(first!, { version: 2, entry: hashOf(2).slice(0, 16), target: 0, phase: 'idle' }, 2)
    assert.ok(sample.judged.takeChanged().includes(nameOf(first!)))
  })

  it('a class version that arrives after the upgrade that waits for it is judged from then on', () => {
    const sample = new Sample(64, 10, [immediately(), after({ class: 'IntSet', version: 3 })])
    for (let index = 0; index < 20; index++) sample.hear(index)
    const judged = () => sample.others(sample.entries[1]!).panel({ by: 'class', class: 'IntSet', version: 3 }).judged
    assert.deepEqual(judged(), [])
    sample.release(immediately())
    assert.equal(judged().length, 10)
  })

  it('O9: renaming the class may select another first wave, whose peers are news', () => {
    const when = byClass({ ColorSet: canary({ count: 10, soak: '1h' }) }, CANARY)
    const sample = new Sample(64, 32, [immediately(), when])
    for (let index = 0; index < 20; index++) sample.hear(index)
    const tenth = sample.lowest()[9]!
    assert.equal(sample.judged.isAwaited(tenth), false)
    sample.release(immediately(), 'ColorSet')
    assert.equal(sample.judged.isAwaited(tenth), true)
  })

  it('S8: the counts of a cohort follow new, changed, dropped and excluded peers', () => {
    const sample = new Sample(64, 10, [immediately(), CANARY])
    const entry = sample.entries[1]!
    const upgraded = { version: 2, entry: entry.hash.slice(0, 16) }
    const count = () => sample.others(entry).countBetween(0, 1)
    for (const index of [1, 2, 3]) sample.hear(index)
    assert.deepEqual(count(), { known: 3, run: 0 })
    for (const index of [2, 3, 4]) sample.hear(index, upgraded, 2)
    assert.deepEqual(count(), { known: 4, run: 3 })
    sample.view.drop(nameOf(2))
    assert.deepEqual(count(), { known: 3, run: 2 })
    sample.exclude(3)
    assert.deepEqual(count(), { known: 2, run: 1 })
  })

  it('O9: the place of a peer is computed once for each upgrade, not once for each record', () => {
    const sample = new Sample(64, 10, [immediately(), CANARY])
    for (let index = 0; index < 40; index++) sample.hear(index)
    assert.ok(sample.hashed.length >= 40)
    sample.hashed = []
    for (let index = 0; index < 40; index++) sample.hear(index, { version: 2 }, 2)
    assert.equal(sample.others(sample.entries[1]!).countBetween(0, 1).known, 39)
    assert.deepEqual(sample.hashed, [])
  })

  it('S8: the state of a version is derived from a record', () => {
    const sample = new Sample(64, 3, [immediately(), CANARY])
    const two = { version: 2, entry: hashOf(2).slice(0, 16), target: 0, phase: 'idle' as const }
    const failed = [{ version: 2, reason: 'no such luck' }]
    const shown = (object: Partial<ObjectRecord>, counter: number) => {
      sample.hear(7, object, counter)
      return sample.others(sample.entries[1]!).panel(LOWEST).judged[0]!.state
    }
    const cases: [Partial<ObjectRecord>, string][] = [
      [{}, 'behind'],
      [{ failed }, 'failed'],
      [{ failed: [{ version: 3, reason: '' }] }, 'behind'],
      [two, 'runs'],
      [{ ...two, failed }, 'runs'],
      [{ ...two, serving: false }, 'behind'],
      [{ ...two, serving: false, reason: 'it was killed' }, 'sick'],
      [{ ...two, serving: false, phase: 'transforming', target: 3 }, 'runs'],
      [{ ...two, version: 3, entry: hashOf(3).slice(0, 16) }, 'runs'],
      // The same number on another branch is another upgrade.
      [{ ...two, entry: 'f'.repeat(16) }, 'behind']
    ]
    cases.forEach(([object, state], index) => {
      assert.equal(shown(object, index + 1), state, JSON.stringify(object))
    })
  })

  it('an excluded peer is not a canary, and the next peer takes its place', () => {
    const sample = new Sample(64, 3, [immediately(), CANARY])
    for (let index = 0; index < 60; index++) sample.hear(index)
    const four = lowestOf(2, 4, 60)
    assert.deepEqual(sample.lowest(), four.slice(0, 3))
    sample.exclude(Number(four[0]!.slice(4)))
    assert.deepEqual(sample.lowest(), four.slice(1))
  })

  it('O12: a peer that was told to leave is not a canary until its record shows that it has left and returned', () => {
    const sample = new Sample(64, 3, [immediately(), CANARY])
    for (let index = 0; index < 60; index++) sample.hear(index)
    const four = lowestOf(2, 4, 60)
    const first = Number(four[0]!.slice(4))
    sample.leave(first)
    assert.deepEqual(sample.lowest(), four.slice(1))
    sample.hear(first, {}, 1, { incarnation: 2 })
    assert.deepEqual(sample.lowest(), four.slice(1))
    sample.hear(first, {}, 1, { incarnation: 3, obeyed: 1 })
    assert.deepEqual(sample.lowest(), four.slice(0, 3))
  })

  it('S7: the canaries count as settled from their last change, and never while the peer is cut off', () => {
    const sample = new Sample(64, 3, [immediately(), CANARY])
    const settled = (now: number) => sample.others(sample.entries[1]!, 'IntSet', now).panel(LOWEST).settledMs
    const [low, middle, high] = lowestOf(2, 60, 60).map((peer) => Number(peer.slice(4)))
    sample.hear(middle!)
    sample.hear(high!)
    assert.deepEqual([settled(1000), settled(9000)], [0, 8000])
    sample.hear(low!)
    assert.deepEqual([settled(10_000), settled(12_000)], [0, 2000])
    sample.hear(low!, { phase: 'warming' }, 2)
    assert.equal(settled(20_000), 10_000)
    sample.isCutOff = true
    assert.equal(settled(21_000), undefined)
    sample.isCutOff = false
    assert.equal(settled(22_000), 0)
  })
})

describe('panels of waves, domains and classes (SPEC O9)', () => {
  const names = (judged: readonly { peer: string }[]) => judged.map((one) => one.peer)
  const placed = (index: number) => hash53(`${hashOf(2)}/${nameOf(index)}`) / 2 ** 53
  const zoneOf = (index: number) => ['a', 'b', 'c', 'd'][index % 4]!

  it('O9: a view of 32 keeps the lowest-ranked peers of each awaited wave, among a thousand peers in any order', () => {
    const ends = [0.2, 0.6, 1]
    for (const seed of [1, 2, 3]) {
      const sample = new Sample(32, 10, [immediately(), waves(ends, { every: 0 })])
      for (const index of new Generator(seed).shuffle([...Array(1000).keys()])) sample.hear(index)
      const others = sample.others(sample.entries[1]!)
      const all = lowestOf(2, 1000, 1000)
      assert.deepEqual(names(others.panel(LOWEST).judged), all.slice(0, 5))
      const second = all.filter((peer) => placed(Number(peer.slice(4))) >= 0.2)
      const filter: Filter = { by: 'place', from: 200_000, to: 600_000 }
      assert.deepEqual(names(others.panel(filter).judged), second.slice(0, 5))
      // No peer waits for the last wave, so the rest of the view is a sample of the whole fleet.
      assert.equal(sample.view.size, 32)
    }
  })

  it('O9: a panel by label keeps the lowest-ranked peers of each value, judges the whole view, and follows changed labels', () => {
    const sample = new Sample(32, 8, [immediately(), domains({ by: 'zone', order: ['a', ['b', 'c']] })])
    for (const index of new Generator(5).shuffle([...Array(1000).keys()]))
      sample.hear(index, {}, 1, { labels: { zone: zoneOf(index) } })
    const others = sample.others(sample.entries[1]!)
    const all = lowestOf(2, 1000, 1000)
    for (const values of [['a'], ['b', 'c']]) {
      const fitting = all.filter((peer) => values.includes(zoneOf(Number(peer.slice(4)))))
      const judged = names(others.panel({ by: 'label', label: 'zone', values }).judged)
      assert.deepEqual(judged.slice(0, 4), fitting.slice(0, 4))
      const known = [...sample.view.all()].filter(({ record }) => values.includes(record.labels['zone']!))
      assert.equal(judged.length, known.length)
    }
    const [first, second] = all.filter((peer) => zoneOf(Number(peer.slice(4))) === 'a')
    sample.hear(Number(first!.slice(4)), {}, 2, { labels: { zone: 'z' } })
    const judged = names(others.panel({ by: 'label', label: 'zone', values: ['a'] }).judged)
    assert.equal(judged[0], second)
  })

  it('S47: a peer remembers across restarts whether a labelled set has had a member since the upgrade arrived', () => {
    const first = canary({ where: { zone: 'a' }, soak: '1h' })
    const filter: Filter = { by: 'label', label: 'zone', values: ['a'] }
    const kept = new Map<string, unknown>()
    const wasKnown = (sample: Sample, version = 2): boolean =>
      sample.others(sample.entries[version - 1]!).panel(filter).wasKnown
    const sample = new Sample(64, 32, [immediately(), first], null, kept)
    sample.hear(1, {}, 1, { labels: { zone: 'b' } })
    assert.equal(wasKnown(sample), false)
    sample.hear(2, {}, 1, { labels: { zone: 'a' } })
    sample.hear(2, {}, 2, { labels: { zone: 'b' } })
    assert.deepEqual(sample.others(sample.entries[1]!).panel(filter).judged, [])
    assert.equal(wasKnown(sample), true, 'it had one')
    sample.persistedTo(kept)
    kept.set('peer', { format: 1, incarnation: 1, notedAfter: 0 })
    assert.equal(wasKnown(new Sample(64, 32, [immediately(), first], null, kept)), true)
    const later = new Sample(64, 32, [immediately(), first, first], null, kept)
    assert.deepEqual([wasKnown(later, 2), wasKnown(later, 3)], [true, false], 'each upgrade has sets of its own')
  })

  it('S47: upgrades that arrived under a release without these notes keep their meaning', () => {
    const first = canary({ where: { zone: 'a' }, soak: '1h' })
    const kept = new Map<string, unknown>([
      ['peer', { format: 1, incarnation: 1 }],
      [entryKey({ version: 2, hash: hashOf(2) }), new Uint8Array()]
    ])
    const sample = new Sample(64, 32, [immediately(), first, first], null, kept)
    const wasKnown = (version: number): boolean =>
      sample.others(sample.entries[version - 1]!).panel({ by: 'label', label: 'zone', values: ['a'] }).wasKnown
    assert.deepEqual([wasKnown(2), wasKnown(3)], [true, false])
  })

  it('O9: only peers that host a class are compared with the version of that class', () => {
    const sample = new Sample(64, 10, [immediately()])
    const base = testManifest(FLEET).classes[0]!
    const schedule = { when: after({ class: 'IntSet', version: 2 }), constraints: [] }
    const classes = [
      { ...base, from: 'IntSet', to: 'ColorSet' },
      { ...base, from: null, to: 'Client', schedule }
    ]
    const manifest = testManifest(FLEET, { version: 2, parent: hashOf(1), classes })
    const entry = { version: 2, hash: hashOf(2), parent: hashOf(1), manifest, bytes: new Uint8Array() }
    sample.log.add(entry)
    const two = { ...serving, version: 2, entry: hashOf(2).slice(0, 16), phase: 'idle' as const, target: 0 }
    for (let index = 0; index < 30; index++) {
      const objects: PeerRecord['objects'] =
        index % 3 === 0 ? { Client: serving } : { IntSet: index % 3 === 1 ? two : serving }
      sample.hear(index, {}, 1, { objects })
    }
    const others = sample.others(entry, 'Client')
    const { judged } = others.panel({ by: 'class', class: 'IntSet', version: 2 })
    assert.equal(judged.length, 10)
    for (const { peer, state } of judged) {
      const index = Number(peer.slice(4))
      assert.ok(index % 3 !== 0)
      assert.equal(state, index % 3 === 1 ? 'runs' : 'behind')
    }
    assert.deepEqual(others.panel({ by: 'class', class: 'Nobody', version: 2 }).judged, [])
  })

  it('O9: the pinned peers fit into the available room, however many panels there are', () => {
    const when = all(domains({ by: 'zone', order: ['a', 'b', 'c', 'd'] }), waves([0.1, 0.5, 1], { every: 0 }))
    const sample = new Sample(40, 12, [immediately(), when, when, when, when, when])
    for (let index = 0; index < 1000; index++)
      sample.hear(index, { version: 6 }, 1, { labels: { zone: zoneOf(index) } })
    const pinned = [...sample.view.all()].filter(({ record }) => sample.judged.has(record.peer))
    assert.ok(pinned.length <= 12, `${pinned.length} are pinned`)
    assert.equal(sample.view.size, 40)
  })

  it('a record shows whether its peer has heard of the upgrade', () => {
    const sample = new Sample(64, 3, [immediately(), CANARY])
    const state = (version: number, counter: number) => {
      sample.hear(7, { reason: 'is busy' }, counter, { head: { version, hash: hashOf(version) } })
      return sample.others(sample.entries[1]!).panel(LOWEST).judged[0]!.state
    }
    assert.deepEqual([state(1, 1), state(2, 2), state(3, 3)], ['behind', 'waits', 'waits'])
  })

  it('S70: tells a schedule when the next hold of a host expires, and ignores a pause of the fleet', () => {
    const sample = new Sample(64, 3, [immediately(), immediately()])
    const findEnd = () => sample.others(sample.entries[1]!).holdEndsInMs
    sample.pause(null, 100)
    assert.equal(findEnd(), undefined)
    for (const inMs of [300, 200]) sample.pause({ peer: nameOf(inMs) }, inMs)
    assert.equal(findEnd(), 200)
  })

  it('all members of the newest roster count, even without a record, unless they are excluded', () => {
    const sample = new Sample(64, 3, [immediately(), immediately()], 'g')
    const known = (): number => sample.others(sample.entries[1]!).countReady('group').known
    sample.hear(0, {}, 1, { group: 'g' })
    sample.hear(1, {}, 1, { group: 'g' })
    sample.hear(2, {}, 1, { group: 'other' })
    assert.equal(known(), 2)
    const said = { what: 'roster', group: 'g', number: 1, members: [0, 1, 3, 4].map(nameOf) }
    const body = { format: 1, fleet: FLEET, sequence: 2, note: '', ...said } as StatementBody
    sample.statements.add({ hash: hashOf(98), keys: ['key'], expires: 0, bytes: new Uint8Array(), body } as Statement)
    assert.equal(known(), 4)
    sample.exclude(4)
    assert.equal(known(), 3)
  })

  it('the peers that are ready for the upgrade are counted', () => {
    const sample = new Sample(64, 3, [immediately(), immediately()])
    const two = { version: 2, entry: hashOf(2).slice(0, 16), target: 0, phase: 'idle' as const }
    const failed = [{ version: 2, reason: '' }]
    const ready = (object: Partial<ObjectRecord>, counter: number) => {
      sample.hear(7, object, counter)
      const { known, ready } = sample.others(sample.entries[1]!).countReady('sample')
      assert.equal(known, 1)
      return ready === 1
    }
    const cases: [Partial<ObjectRecord>, boolean][] = [
      [{ phase: 'idle', target: 0 }, false],
      [{ phase: 'fetching' }, false],
      [{ phase: 'waiting' }, true],
      [{ phase: 'transforming', serving: false }, true],
      [{ phase: 'waiting', failed }, false],
      [two, true],
      [{ ...two, serving: false, reason: 'it fails' }, false],
      [{ ...two, version: 3, entry: hashOf(3).slice(0, 16) }, true]
    ]
    cases.forEach(([object, expected], at) => {
      assert.equal(ready(object, at + 1), expected, JSON.stringify(object))
    })
  })
})

describe('the peers furthest behind', () => {
  const THREE = [immediately(), immediately(), immediately()]
  const pinnedAt = ({ judged }: Sample) => [...Array(200).keys()].filter((index) => judged.has(nameOf(index)))

  it('the eight peers furthest behind among 200 reach every small view, whichever peer knew them first', () => {
    const peers = Array.from({ length: 200 }, () => new Sample(24, 32, THREE))
    const versionOf = (at: number) => (at % 40 === 7 ? 1 : at % 3 === 0 ? 2 : 3)
    for (const [at, sample] of peers.entries()) sample.hear(at, { version: versionOf(at) })
    const generator = new Generator(3)
    for (let round = 0; round < 14; round++)
      for (const { view } of peers)
        for (const one of generator.pick(peers).view.newerThan(view.stamps(), view.room, generator)) view.put(one, 1)
    const pinned = peers.map(pinnedAt)
    assert.equal(pinned[0]!.length, 8)
    for (const furthest of [7, 47, 87, 127, 167]) assert.ok(pinned[0]!.includes(furthest))
    assert.equal(new Set(pinned.map((indices) => indices.join())).size, 1, 'all pin the same')
  })

  it('a peer that catches up is replaced by the next, and no peer is pinned once all run the newest version', () => {
    const sample = new Sample(64, 32, THREE)
    for (let index = 0; index < 20; index++) sample.hear(index, { version: 2 })
    for (let left = 20; left > 0; left--) {
      assert.equal(pinnedAt(sample).length, Math.min(8, left))
      sample.hear(pinnedAt(sample)[0]!, { version: 3 }, 2)
    }
    assert.deepEqual(pinnedAt(sample), [])
    sample.release(immediately())
    assert.equal(pinnedAt(sample).length, 8, 'a new version makes all of them be behind')
    sample.hear(pinnedAt(sample)[0]!, { version: 3 }, 3, { left: true })
    assert.equal(pinnedAt(sample).length, 8)
    sample.hear(39, { version: 0 })
    assert.ok(!pinnedAt(sample).includes(39), 'an object without state is behind nothing')
  })
})

describe('rankings that are cut off', () => {
  const PANEL = 10
  const BEHIND = 3

  /** Ranks the whole view. Only the second upgrade has a panel. */
  function recompute({ view, entries }: Sample): { panel: string[]; pinned: string[] } {
    const records = view.all().flatMap(({ record }) => (record.left ? [] : record))
    const placeOf = (salt: string, { peer }: PeerRecord) => hash53(`${salt}/${peer}`) / 2 ** 53
    const lowest = (among: PeerRecord[], count: number, rank: (record: PeerRecord) => number) =>
      among
        .toSorted((a, b) => rank(a) - rank(b))
        .slice(0, count)
        .map(({ peer }) => peer)
    const lagOf = ({ objects }: PeerRecord) => entries.length - objects['IntSet']!.version
    const panel = lowest(records, PANEL, (one) => placeOf(hashOf(2), one))
    const behind = lowest(
      records.filter((one) => lagOf(one) > 0),
      BEHIND,
      (one) => placeOf(`behind/${entries.at(-1)!.hash}`, one) - lagOf(one)
    )
    return { panel, pinned: [...new Set([...panel, ...behind])].sort() }
  }

  it('O9: the pinned peers equal a ranking of the whole view, after any stores, removals and upgrades', () => {
    for (let seed = 1; seed <= 3; seed++) {
      const generator = new Generator(seed)
      const sample = new Sample(128, PANEL, [immediately(), CANARY])
      let pinned: string[] = []
      for (let step = 1; step <= 800; step++) {
        // The pinned peers change most often, so that the lists run out of successors.
        const isPinned = pinned.length > 0 && generator.chance(0.5)
        const index = isPinned ? Number(generator.pick(pinned).slice(4)) : 1 + generator.below(100)
        const newest = sample.entries.length
        const version = isPinned ? newest : 1 + generator.below(newest)
        if (step % 300 === 0) sample.release(immediately())
        else if (generator.chance(0.15)) sample.view.drop(nameOf(index))
        else sample.hear(index, { version }, step, generator.chance(0.1) ? { left: true } : {})
        const expected = recompute(sample)
        pinned = expected.pinned
        // A read refreshes the rankings, so most changes must meet them unread.
        if (!generator.chance(0.3)) continue
        const panel: string[] = sample.judged.members(sample.entries[1]!, 'IntSet', LOWEST).map(({ peer }) => peer)
        assert.deepEqual({ panel, pinned: [...sample.judged.pinned].sort() }, expected, `seed ${seed}, step ${step}`)
      }
    }
  })
})

describe('readiness that schedules count (SPEC O5)', () => {
  it('O5: is news only when an upgrade whose schedule counts it becomes ready', () => {
    const counted = signalled({ fraction: 0.5, of: 'neighbours' })
    const sample = new Sample(64, 32, [immediately(), immediately(), counted])
    let counter = 0
    const isNews = (version: number, phase: ObjectRecord['phase'], target: number) => {
      counter += 1
      const object = { version, entry: hashOf(version).slice(0, 16), phase, target }
      const { head } = sample.log
      const found = sample.judged.isReadinessNews({ head, objects: { IntSet: { ...serving, ...object } } })
      sample.hear(0, object, counter, { head })
      return found
    }
    assert.equal(isNews(1, 'waiting', 2), false, 'no schedule counts the peers that are ready for version 2')
    assert.equal(isNews(2, 'idle', 0), false)
    assert.equal(isNews(2, 'fetching', 3), false)
    assert.equal(isNews(2, 'waiting', 3), true)
    assert.equal(isNews(2, 'waiting', 3), false)
    assert.equal(isNews(3, 'idle', 0), false, 'it was ready before')
  })
})
