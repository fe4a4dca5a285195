import assert from 'node:assert/strict'
import { annexSchema, changedFields, MAX_ANNEX_BYTES } from '../../../../../src/overlay/protocol/annex.ts'
import { CallWindow, WINDOW_MS } from '../../../../../src/overlay/protocol/call-sample.ts'
import { trafficAt } from '../../../../../src/overlay/protocol/traffic-report.ts'
import { guard, immediately } from '../../../../../src/schedule/dsl.ts'
import { failureRate, isMuchSlower } from '../../../../../src/schedule/traffic-comparison.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const GUARDED = { when: immediately(), constraints: [guard({ worseThanBaseline: true })] }

/** A peer at version 1 whose object answers the calls that a test names. */
class Served extends LonePeer {
  publications = 0

  constructor() {
    super({ annex: { countsTraffic: true } })
    this.installed()
  }

  get object() {
    return this.peer.queries.objects.get(OBJECT)!
  }
  get report() {
    return trafficAt(this.peer.queries.annexOf(this.peer.queries.id), OBJECT, this.object.record().version)!
  }

  /** @param failed the number of failed calls in each window */
  answers(windows: number, calls: number, failed = 0, durationMs = 10): void {
    for (let at = 0; at < windows; at++) {
      const window = new CallWindow()
      for (let call = 0; call < calls; call++) window.count(call < failed, durationMs)
      const before = this.peer.queries.annexOf(this.peer.queries.id)
      this.passes(WINDOW_MS)
      this.step({ type: 'measured', object: OBJECT, attempt: this.object.state.current!.attempt, ...window })
      if (this.peer.queries.annexOf(this.peer.queries.id) !== before) this.publications += 1
    }
  }

  upgrades(replaces?: Entry[]): Entry {
    const entry = this.inject(GUARDED, replaces)
    this.settles()
    assert.equal(this.object.record().version, entry.version)
    return entry
  }
  restarts(): void {
    this.restart()
    this.settles()
  }
  settles(): void {
    while (this.commands.length > 0) this.answerNext()
  }
}

describe('the stored history of an object', () => {
  it('its empty fault does not become the reason of the record after a restart', () => {
    const peer = new Served()
    peer.answers(16, 25, 25)
    peer.restarts()
    peer.answers(16, 25, 25)
    assert.deepEqual([failureRate(peer.report.recent!), peer.object.record().reason], [1, ''])
  })
})

describe('the baseline of an object', () => {
  it('it survives a restart of the peer before the upgrade', () => {
    const peer = new Served()
    peer.answers(16, 25, 1)
    peer.restarts()
    peer.upgrades()
    const { calls, failed, p99Ms, version } = peer.report.baseline!
    assert.deepEqual([calls, failed, version], [400, 16, 1])
    assert.ok(p99Ms! > 9 && p99Ms! < 11)
  })

  it('the part that an earlier release publishes after a downgrade has only the fields of a record', () => {
    const peer = new Served()
    peer.answers(16, 25, 1)
    peer.upgrades()
    assert.deepEqual(peer.object.state.before, { calls: 400, failed: 16 })
  })

  it('a restart of the canary does not lift the halt', () => {
    const peer = new Served()
    peer.answers(8, 25)
    peer.upgrades()
    peer.answers(8, 25, 25)
    peer.restarts()
    assert.deepEqual(peer.object.record().calls?.before, { calls: 200, failed: 0 })
    assert.equal(failureRate(peer.object.record().calls!.now), 1)
  })

  it('it leaves out an outage, whether that has ended or not', () => {
    for (const after of [0, 24]) {
      const peer = new Served()
      peer.answers(60, 25)
      peer.answers(60, 25, 25)
      assert.equal(failureRate(peer.report.usual!), 0)
      peer.answers(after, 25)
      peer.upgrades()
      assert.equal(peer.report.baseline!.failed, 0)
    }
  })

  it('the first slow calls of a quiet service do not become its usual latency', () => {
    const peer = new Served()
    peer.answers(40, 25)
    peer.answers(8, 25, 0, 1000)
    const { recent, usual } = peer.report
    assert.ok(recent.p99Ms! > 900 && usual!.p99Ms! < 11, JSON.stringify(peer.report))
  })

  it('a slow median is published and withdrawn although a slow start has raised the usual p99', () => {
    const peer = new Served()
    peer.answers(1, 25, 0, 2000)
    peer.answers(40, 25)
    peer.answers(8, 25, 0, 1000)
    assert.equal(isMuchSlower(peer.report.recent, peer.report.usual!), true)
    peer.answers(16, 25)
    assert.equal(peer.report.usual, undefined)
  })

  it('errors that last for an hour become the usual rate', () => {
    const peer = new Served()
    peer.answers(60, 25)
    peer.answers(750, 25, 5)
    peer.upgrades()
    assert.equal(failureRate(peer.report.baseline!).toFixed(2), '0.20')
  })

  it('a bad version sets the baseline neither for its rollback nor for the corrected version', () => {
    const peer = new Served()
    peer.answers(8, 25)
    const bad = peer.upgrades()
    peer.answers(8, 25, 10)
    peer.upgrades([bad])
    assert.deepEqual([peer.report.baseline!.version, peer.report.baseline!.failed], [1, 0])
    peer.answers(1, 3)
    peer.upgrades()
    assert.deepEqual([peer.report.baseline!.version, peer.report.baseline!.calls], [1, 200])
  })

  it('the crashes of a bad version do not count against its rollback', () => {
    const peer = new Served()
    const bad = peer.upgrades()
    for (let crash = 0; crash < 2; crash++) {
      peer.step({ type: 'died', object: OBJECT, attempt: 2, interrupted: false, reason: 'out of memory' })
      peer.passes(1000)
      peer.settles()
    }
    assert.equal(peer.object.record().crashes, 2)
    peer.upgrades([bad])
    assert.equal(peer.object.record().crashes, undefined)
  })
})

describe('what a peer publishes about its calls (SPEC S52)', () => {
  it('S52: without calls, the report shows zero and adds no field to the annex', () => {
    const peer = new Served()
    assert.equal(peer.report.served, 0)
    assert.equal(peer.peer.queries.annexOf(peer.peer.queries.id).traffic, undefined)
    assert.equal(trafficAt({}, OBJECT, 1), undefined, 'an earlier release reports nothing')
  })

  it('S52: steady traffic is published only a few times, and the end of the traffic is published once', () => {
    const peer = new Served()
    peer.answers(24, 500, 15)
    assert.ok(peer.publications <= 3, `${peer.publications} publications`)
    peer.publications = 0
    peer.answers(300, 500, 15)
    assert.equal(peer.publications, 0)
    assert.equal(peer.report.perSecond, 100)
    peer.passes(60_000)
    assert.equal(peer.report.perSecond, 0)
  })

  it('S52: a rise is published with its first window, and withdrawn after half a minute of good calls', () => {
    const peer = new Served()
    peer.answers(100, 25)
    peer.answers(1, 25, 25)
    assert.ok(failureRate(peer.report.recent) > 0.1)
    peer.answers(10, 25, 25)
    peer.answers(5, 25)
    assert.ok(failureRate(peer.report.recent) > 0.5)
    peer.answers(3, 25)
    assert.deepEqual([peer.report.recent.failed, peer.report.usual], [0, undefined])
  })

  it('S52: traffic that changes all the time is published at a bounded rate', () => {
    const peer = new Served()
    for (let minute = 0; minute < 60; minute++) {
      peer.answers(2, 200, 200, 500)
      peer.answers(10, 20)
    }
    assert.ok(peer.publications <= 80, `${peer.publications} publications in an hour`)
  })

  it('O29: the reports of many objects never make an annex too large', () => {
    const recent = { calls: 1e9, failed: 1e8, p50Ms: 1234, p99Ms: 12_345, p99FloorMs: 11_111 }
    const report = (version: number) => ({
      version,
      served: 1e12,
      perSecond: 1,
      recent,
      usual: recent,
      baseline: recent
    })
    const traffic = Object.fromEntries(Array.from({ length: 32 }, (_, at) => [`Class${at}`, report(at + 1)]))
    const fields = changedFields({ countsTraffic: true }, { traffic })
    assert.ok(JSON.stringify(fields).length < MAX_ANNEX_BYTES - 200)
    assert.equal(trafficAt(fields, 'Class31', 32)?.served, 1e12)
    assert.equal(trafficAt(fields, 'Class0', 1), undefined, 'a report that was left out is unknown, not zero')
    const impossible = { A: { ...report(1), recent: { calls: 1, failed: 2 } } }
    assert.equal(annexSchema.shape.traffic.parse(impossible), undefined)
  })
})
