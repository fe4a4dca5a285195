import assert from 'node:assert/strict'
import { encode } from '../../../src/canonical-json.ts'
import { PATIENCE_MS } from '../../../src/schedule/cohort-wait.ts'
import {
  after,
  byClass,
  canary,
  domains,
  gradual,
  immediately,
  manual,
  not,
  random,
  sequence,
  signalled
} from '../../../src/schedule/dsl.ts'
import { SETTLE_MS, type VersionState } from '../../../src/schedule/peer-sample.ts'
import { type Condition, conditionSchema } from '../../../src/schedule/schedule.ts'
import { Onlooker } from './onlooker.ts'

const HOUR_MS = 3_600_000
const onlooker = (condition: Condition, labels: Record<string, string> = {}): Onlooker => {
  const peer = new Onlooker(condition)
  peer.labels = labels
  return peer
}
/** An onlooker with a different condition or labels that sees the same peers as `before`. */
const onlookerOf = (condition: Condition, before: Onlooker, labels = before.labels): Onlooker =>
  Object.assign(onlooker(condition, labels), { lowest: before.lowest, wasKnown: before.wasKnown })
const inZone = (zone: string, state: VersionState = 'runs') => ({ labels: { zone }, state })

describe('domains', () => {
  const ZONES = domains({ by: 'zone', order: ['a', ['b', 'c'], 'd'], every: '1h' })

  it('the first domain upgrades at once, and each later domain after all earlier domains have soaked', () => {
    assert.ok(
      onlooker(ZONES, { zone: 'a' })
        .seeAll([inZone('a', 'failed')])
        .goes(0)
    )
    const second = onlooker(ZONES, { zone: 'c' })
    second.seeAll([inZone('a'), inZone('a', 'waits'), inZone('b', 'waits')])
    assert.match(second.says(0), /^waits for domain zone=a: 1 of 2 run version 2; …other1 does not run it yet$/)
    second.seeAll([inZone('a'), inZone('a'), inZone('b', 'failed'), inZone('d', 'failed')])
    assert.equal(second.says(0), 'domain zone=a: 2 of 2 run version 2; soaks until 1970-01-01T01:00:00Z, 60m in all')
    assert.ok(!second.goes(HOUR_MS - 1) && second.goes(1))
    const last = onlooker(ZONES, { zone: 'd' }).seeAll([inZone('a'), inZone('b'), inZone('c', 'sick')])
    assert.deepEqual(last.awaits(0), ['domains', 'peer-other2'])
    assert.match(last.says(0), /zone=b\|c/)
  })

  it('peers without the label or with an unlisted value upgrade last', () => {
    for (const labels of [{}, { zone: 'z' }, { region: 'a' }] as Record<string, string>[]) {
      const peer = onlooker(ZONES, labels).seeAll([inZone('a'), inZone('b'), inZone('d', 'waits')])
      assert.deepEqual(peer.awaits(0), ['domains', 'peer-other2'])
      assert.match(peer.seeAll([inZone('a'), inZone('b'), inZone('d')]).says(0), /soak/)
      assert.ok(peer.goes(HOUR_MS))
    }
  })

  it('informed peers are awaited indefinitely, and uninformed peers for an hour once half of the domain has upgraded', () => {
    const peer = onlooker(domains({ by: 'zone', order: ['a', 'b'] }), { zone: 'b' })
    peer.seeAll([inZone('a'), inZone('a', 'waits')])
    for (let hour = 0; hour < 100; hour++) assert.ok(!peer.goes(HOUR_MS))
    peer.seeAll([inZone('a'), inZone('a', 'behind')])
    assert.ok(!peer.goes(0) && !peer.goes(PATIENCE_MS - 1) && peer.goes(1))
    peer.seeAll([inZone('a'), inZone('a', 'behind'), inZone('a', 'waits')])
    assert.ok(!peer.goes(HOUR_MS), 'patience with one is none with the other')
  })

  it('the `success` fraction of a domain is enough, and an empty domain is skipped once the view has settled', () => {
    const most = onlooker(domains({ by: 'zone', order: ['a', 'b'], success: 0.5 }), { zone: 'b' })
    assert.ok(most.seeAll([inZone('a'), inZone('a', 'failed')]).goes(0))
    assert.ok(!most.seeAll([inZone('a'), inZone('a', 'failed'), inZone('a', 'failed')]).goes(0))
    const alone = onlooker(ZONES, { zone: 'd' })
    alone.settledMs = 0
    assert.match(alone.says(0), /the set of known peers must stay the same for 15s$/)
    alone.settledMs = undefined
    assert.match(alone.says(0), /this peer is not connected to any other peer$/)
    alone.settledMs = SETTLE_MS
    assert.ok(alone.goes(0))
  })

  it('S47: a domain that never had a known member blocks all later domains, but a domain that lost its members does not', () => {
    const misspelt = canary({ where: { role: 'canaries' }, soak: '1h' })
    const peer = onlooker(misspelt)
    peer.wasKnown = false
    for (const ms of [0, SETTLE_MS, 24 * HOUR_MS])
      assert.match(peer.says(ms), /^waits for domain role=canaries: no peer with this label has been known/)
    assert.ok(!onlookerOf(not(misspelt), peer).goes(0), 'what cannot be told is not acted on')
    peer.wasKnown = true
    assert.ok(peer.goes(0))
    const third = onlooker(ZONES, { zone: 'd' }).seeAll([inZone('a')])
    third.wasKnown = false
    assert.deepEqual(third.awaits(0), ['label'])
    assert.match(third.says(0), /zone=b\|c/)
    assert.ok(onlookerOf(ZONES, third, { zone: 'a' }).goes(0), 'the first domain waits for nobody')
  })

  it('S47: a peer that joins after most have upgraded does not wait for a domain that no longer exists', () => {
    const peer = onlooker(canary({ where: { role: 'canary' }, soak: '1h' }))
    Object.assign(peer, { wasKnown: false, counted: { known: 10, run: 5 } })
    assert.ok(!peer.goes(0))
    peer.counted.run = 6
    assert.ok(peer.goes(0))
  })

  it('a peer skips the soak if more than half of its own domain has upgraded', () => {
    const peer = onlooker(ZONES, { zone: 'd' }).seeAll([inZone('a'), inZone('b'), inZone('d')])
    assert.ok(peer.goes(0))
    assert.ok(!peer.seeAll([inZone('a'), inZone('b'), inZone('d'), inZone('d', 'waits')]).goes(0))
    assert.ok(!peer.seeAll([inZone('a', 'failed'), inZone('b'), inZone('d')]).goes(0))
  })

  it('S1: an empty order, an empty domain and a duplicate value are rejected', () => {
    for (const order of [[], [[]], ['a', 'a'], [['a', 'b'], 'b'], ['']])
      assert.throws(() => domains({ by: 'zone', order }), { name: 'Malformed' }, JSON.stringify(order))
    assert.throws(() => domains({ by: '', order: ['a'] }), { name: 'Malformed' })
    assert.throws(() => domains({ by: 'zone', order: Array.from({ length: 17 }, (_, at) => `z${at}`) }), {
      name: 'Malformed'
    })
    assert.doesNotThrow(() => encode(conditionSchema.parse(ZONES)))
  })
})

describe('after a class', () => {
  const servers = (...states: VersionState[]) => states.map((state) => ({ class: 'Server', state }))

  it('holds once the given fraction of the hosts of the class run its version', () => {
    const peer = onlooker(after({ class: 'Server', version: 7, fraction: 0.75 }))
    assert.match(peer.says(0), /^waits for service Server: no peer that hosts it is known$/)
    peer.seeAll(servers('runs', 'runs', 'waits', 'waits'))
    assert.deepEqual(peer.awaits(0), ['afterClass', 'peer-other2', 'peer-other3'])
    assert.match(peer.says(0), /2 of 4 .* 7;/)
    assert.ok(!peer.goes(100 * HOUR_MS))
    assert.ok(peer.seeAll(servers('runs', 'runs', 'runs', 'waits')).goes(0))
    assert.ok(peer.seeAll(servers('runs', 'runs', 'runs', 'failed')).goes(0))
    assert.match(peer.seeAll(servers('runs', 'runs', 'failed', 'failed')).says(0), /…other2 failed to install it$/)
  })

  it('requires all hosts by default, and stays met as a step of a sequence', () => {
    const peer = onlooker(sequence(after({ class: 'Server', version: 7 }), manual()))
    assert.match(peer.seeAll(servers('runs', 'waits')).says(0), /^step 1 of 2/)
    assert.deepEqual(peer.awaits(0), ['afterClass', 'peer-other1'])
    assert.deepEqual(peer.seeAll(servers('runs', 'runs')).awaits(0), ['manual'])
    assert.deepEqual(peer.seeAll(servers('failed')).awaits(0), ['manual'])
  })

  it('S1: an invalid fraction, version or class name is rejected', () => {
    for (const fraction of [0, -0.5, 1.1, Number.NaN])
      assert.throws(() => after({ class: 'Server', version: 2, fraction }), { name: 'Malformed' })
    for (const version of [0, 1.5, -1]) assert.throws(() => after({ class: 'Server', version }), { name: 'Malformed' })
    assert.throws(() => after({ class: 'no name', version: 1 }), { name: 'Malformed' })
  })
})

describe('signals', () => {
  it('holds once enough peers are ready, and keeps holding afterwards', () => {
    const peer = onlooker(signalled({ fraction: 0.75, of: 'neighbours' }))
    peer.signals = { known: 10, ready: 7 }
    assert.equal(peer.says(0), 'waits until 8 of 10 peers are ready (its neighbours and itself): currently 7')
    peer.signals = { known: 10, ready: 8 }
    peer.settledMs = 0
    assert.equal(peer.doubt(0), 'settling')
    peer.settledMs = undefined
    assert.equal(peer.doubt(0), 'cut off')
    peer.settledMs = SETTLE_MS
    assert.ok(peer.goes(0))
    peer.signals = { known: 10, ready: 0 }
    assert.ok(peer.goes(0))
  })

  it('the negation does not hold until the view has settled', () => {
    const peer = onlooker(not(signalled({ fraction: 0.5 })))
    peer.signals = { known: 10, ready: 10 }
    peer.settledMs = 0
    assert.ok(!peer.goes(0))
    peer.signals = { known: 10, ready: 1 }
    assert.ok(!peer.goes(0), 'those that it does not know may be ready')
    peer.settledMs = undefined
    assert.ok(!peer.goes(0))
    peer.settledMs = SETTLE_MS
    assert.ok(peer.goes(0))
  })

  it('S21: a peer whose view has not settled reports the result as unknown', () => {
    const conditions = [
      after({ class: 'Server', version: 2 }),
      domains({ by: 'zone', order: ['a'] }),
      signalled({ fraction: 0.5 })
    ]
    for (const condition of conditions)
      for (const settledMs of [undefined, SETTLE_MS - 1]) {
        const peer = onlooker(not(condition), { zone: 'b' })
        peer.settledMs = settledMs
        for (const seen of [[], [{ class: 'Server', labels: { zone: 'a' }, state: 'waits' as const }]]) {
          peer.seeAll(seen)
          const verdict = peer.after(0)
          assert.ok(!verdict.go && verdict.unsure === true, condition.kind)
          assert.equal(verdict.inMs, settledMs === undefined ? undefined : 1)
        }
      }
  })

  it('S1: an invalid fraction or scope is rejected', () => {
    for (const fraction of [0, 2]) assert.throws(() => signalled({ fraction }), { name: 'Malformed' })
    assert.throws(() => signalled({ fraction: 0.5, of: 'friends' as 'group' }), { name: 'Malformed' })
  })
})

describe('random and by class', () => {
  it('the delay is drawn once and stored', () => {
    const peer = onlooker(random({ within: '1h' }))
    peer.drawn = 0.25
    assert.match(peer.says(0), /^waits until 1970-01-01T00:15:00Z, a time chosen at random within 60m$/)
    peer.drawn = 0.9
    assert.ok(!peer.goes(HOUR_MS / 4 - 1))
    assert.ok(!peer.goes(0))
    assert.ok(peer.goes(1))
    assert.throws(() => random({ within: 0 }), { name: 'Malformed' })
  })

  it('each condition stores its own draw, and each upgrade draws again', () => {
    const two = onlooker({ kind: 'any', of: [random({ within: '1h' }), gradual({ over: '1h' })] })
    two.drawn = 0.5
    assert.ok(two.goes(0), 'gradual places this peer first')
    assert.equal(two.progress['/0/drawn'], HOUR_MS / 2)
    two.progress = {}
    two.drawn = 0.1
    two.after(0)
    assert.equal(two.progress['/0/drawn'], HOUR_MS / 10)
  })

  it('each class gets its own condition and timer, under any of its names', () => {
    const condition = byClass({ Server: immediately(), Client: after({ delay: '1h' }) }, manual())
    const asked = (...classes: string[]) => {
      const peer = onlooker(condition)
      peer.classes = classes
      return peer
    }
    assert.ok(asked('Old', 'Server').goes(0))
    assert.deepEqual(asked('Thing').awaits(0), ['manual'])
    const client = asked('Client')
    assert.ok(!client.goes(0) && !client.goes(HOUR_MS - 1) && client.goes(1))
    assert.throws(() => byClass({}), { name: 'Malformed' })
    assert.doesNotThrow(() => encode(conditionSchema.parse(condition)))
    assert.throws(() => byClass({ toString: immediately() }), { name: 'Malformed' })
    assert.deepEqual(asked('toString').awaits(0), ['manual'])
  })
})
