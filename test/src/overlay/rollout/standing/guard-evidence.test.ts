import assert from 'node:assert/strict'
import type { View } from '../../../../../src/overlay/gossip/view.ts'
import { EMPTY, elementOf, withElement } from '../../../../../src/overlay/protocol/hyperloglog.ts'
import { type PeerRecord, signedRecord } from '../../../../../src/overlay/protocol/record.ts'
import { hash53 } from '../../../../../src/overlay/protocol/record-signing.ts'
import type { ObjectRecord } from '../../../../../src/overlay/protocol/version-vector.ts'
import { guard, notWhile } from '../../../../../src/schedule/dsl.ts'
import type { Condition, Constraint } from '../../../../../src/schedule/schedule.ts'
import { gossipOf } from '../../context.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const object = (peer: LonePeer) => peer.peer.queries.objects.get(OBJECT)!
const IMMEDIATELY: Condition = { kind: 'immediately' }
const names = (peer: LonePeer) => peer.commands.map(({ command }) => command)

/** Delivers the record of a peer that runs `version` through a neighbour. */
function hear(peer: LonePeer, name: string, counter: number, shown: Partial<ObjectRecord>): void {
  const head = { version: 0, hash: peer.world.fleet }
  const version = shown.version ?? 1
  const runs: ObjectRecord = {
    version,
    entry: peer.world.entries[version - 1]!.hash.slice(0, 16),
    lowest: version,
    highest: version,
    phase: 'idle',
    target: 0,
    serving: true,
    reason: '',
    failed: [],
    ...shown
  }
  const known = { format: 1 as const, peer: name, incarnation: 1, counter, head, group: null, labels: {} }
  const record: PeerRecord = { ...known, addresses: [], objects: { [OBJECT]: runs }, permit: null }
  const bytes = peer.world.authorityOf(() => undefined).sealRecord(record)
  const delta = { kind: 'delta' as const, entries: [], statements: [], records: [bytes], more: false }
  peer.step({ type: 'message', from: 'peer-n', message: delta })
}
const failed = [{ version: 2, reason: 'no health' }]

/** Version 2 waits for an approval and has these constraints. Two peers have rolled it back. */
function halted(constraints: Constraint[], when: Condition = { kind: 'manual' }) {
  const peer = new LonePeer()
  peer.installed()
  const entry = peer.inject({ when, constraints })
  hear(peer, 'peer-1', 1, { failed })
  hear(peer, 'peer-2', 1, { failed })
  return { peer, entry }
}
const careful = guard({ failedAbove: 0.1 })

describe('constraints cannot be overridden (SPEC S5, S22)', () => {
  it('S22: a guard halts even if the conditions hold, and is lifted when the failed peers have upgraded', () => {
    const { peer, entry } = halted([careful])
    peer.state({ what: 'approve', target: entry.hash })
    assert.match(object(peer).reason, /^halted: 2 of 2 known peers that tried the version failed to install it/)
    hear(peer, 'peer-1', 2, { version: 2 })
    assert.deepEqual(names(peer), ['warm'])
  })

  it('S22: a member that a later roster names again counts at once, though the first roster of its group comes last', () => {
    const { peer, entry } = halted([guard({ failedAbove: 0 })])
    const roster = (number: number): void => {
      const common = { format: 1 as const, fleet: peer.world.fleet, sequence: 100 + number, note: '' }
      const body = { ...common, what: 'roster' as const, group: 'other', number, members: ['peer-3'] }
      const { bytes } = peer.world.makeStatement(body, peer.now + 1e9)
      peer.step({ type: 'published', from: 'peer-n', topic: 'statement', bytes })
    }
    peer.state({ what: 'exclude', group: 'other', peer: 'peer-3', roster: 1 })
    hear(peer, 'peer-3', 1, { failed })
    roster(2)
    peer.state({ what: 'approve', target: entry.hash })
    assert.match(object(peer).reason, /^halted: 2 of 2 /)
    roster(1)
    assert.match(object(peer).reason, /^halted: 3 of 3 /)
  })

  it('S5: hasten, any, not and deadline do not override a constraint', () => {
    const { peer, entry } = halted([careful])
    peer.state({ what: 'hasten', target: entry.hash })
    assert.equal(object(peer).record().why?.kind, 'guard')
    const conditions: Condition[] = [
      { kind: 'any', of: [IMMEDIATELY, { kind: 'manual' }] },
      { kind: 'not', of: { kind: 'manual' } },
      { kind: 'any', of: [{ kind: 'manual' }, { kind: 'after', delayMs: 1000 }] },
      { kind: 'sequence', of: [IMMEDIATELY, { kind: 'not', of: { kind: 'never' } }] }
    ]
    for (const when of conditions)
      for (const constraint of [careful, notWhile({ kind: 'not', of: { kind: 'never' } })]) {
        const one = new LonePeer()
        one.installed()
        const second = one.inject({ when: { kind: 'all', of: [{ kind: 'manual' }, when] }, constraints: [constraint] })
        for (const name of ['peer-1', 'peer-2']) hear(one, name, 1, { failed })
        one.passes(10_000)
        one.state({ what: 'approve', target: second.hash })
        one.state({ what: 'hasten', target: second.hash })
        one.passes(10_000)
        assert.deepEqual(names(one), [])
        assert.equal(object(one).record().why?.kind, constraint === careful ? 'guard' : 'notWhile')
      }
  })

  it('S5: constraints are checked again after the new code was imported, before the object stops', () => {
    const { peer, entry } = halted([careful])
    hear(peer, 'peer-1', 2, { version: 2 })
    peer.state({ what: 'approve', target: entry.hash })
    hear(peer, 'peer-1', 3, { failed })
    peer.answer('warm')
    assert.deepEqual(names(peer), ['copy'])
    assert.equal(object(peer).state.phase.name, 'waiting')
    assert.equal(object(peer).service, 'serving')
    peer.answer('copy')
    assert.equal(object(peer).record().why?.kind, 'guard')
    hear(peer, 'peer-2', 4, { version: 2 })
    peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    assert.equal(peer.record?.objects[OBJECT]?.version, 2)
  })

  it('S10: a node without state takes the newest version that no guard halts', () => {
    const peer = new LonePeer()
    peer.inject({ when: { kind: 'manual' }, constraints: [] })
    const second = peer.inject({ when: { kind: 'manual' }, constraints: [careful] })
    for (const name of ['peer-1', 'peer-2']) hear(peer, name, 1, { failed })
    peer.state({ what: 'approve', target: peer.world.entries[0]!.hash })
    peer.state({ what: 'approve', target: second.hash })
    const [warm] = peer.commands
    assert.ok(warm?.command === 'warm' && warm.version === 1)
  })

  it('an object that keeps crashing is shown as unhealthy until it has served for a minute', () => {
    const peer = new LonePeer()
    peer.installed()
    const crashes = () => peer.record?.objects[OBJECT]?.crashes
    const dies = (interrupted: boolean) => {
      peer.step({ type: 'died', object: OBJECT, attempt: 1, interrupted, reason: 'out of memory' })
      peer.passes(40_000)
      peer.answer('start')
    }
    dies(false)
    assert.equal(crashes(), undefined)
    dies(true)
    assert.equal(crashes(), undefined, 'a kill from outside says nothing of the version')
    dies(false)
    assert.equal(crashes(), 2)
    const restartPeer = () => {
      peer.restart()
      peer.answer('clean')
      peer.answer('start')
      peer.passes(5000)
    }
    restartPeer()
    assert.equal(crashes(), 2, 'a restart of the peer does not make it healthy')
    peer.passes(60_001)
    assert.equal(crashes(), undefined)
    restartPeer()
    assert.equal(crashes(), undefined)
  })

  it('S22: after a retry a peer is not halted by its own failure', () => {
    const peer = new LonePeer()
    peer.installed()
    peer.passes(60_000)
    const entry = peer.inject({ when: IMMEDIATELY, constraints: [guard({ failedAbove: 0 })] })
    peer.answer('warm', { ok: false, reason: 'no health' })
    peer.answer('abandon')
    assert.equal(peer.record?.objects[OBJECT]?.failed.length, 1)
    peer.state({ what: 'retry', target: entry.hash, peer: null })
    assert.deepEqual(names(peer), ['warm'])
  })

  it('S22: an unhealthy peer triggers a guard, and canaries and guards see the same state', () => {
    const peer = new LonePeer()
    peer.installed()
    const entry = peer.inject({ when: { kind: 'manual' }, constraints: [guard({ unhealthyAbove: 0.4 })] })
    hear(peer, 'peer-1', 1, { version: 2, crashes: 3, reason: 'out of memory' })
    hear(peer, 'peer-2', 1, { version: 2, serving: false, reason: 'it does not answer' })
    hear(peer, 'peer-3', 1, { version: 2 })
    peer.state({ what: 'approve', target: entry.hash })
    assert.match(object(peer).reason, /^halted: 2 of 3 .*unhealthy/)
  })
})

describe('calls before and after an upgrade', () => {
  const measured = (peer: LonePeer, attempt: number, calls: number, bad: number) =>
    peer.step({ type: 'measured', object: OBJECT, attempt, calls, failed: bad })
  const shown = (peer: LonePeer) => object(peer).record().calls

  it('a record reports the calls at this version and before it, also across a restart', () => {
    const peer = new LonePeer()
    peer.installed()
    measured(peer, 1, 128, 2)
    assert.equal(shown(peer), undefined, 'nothing came before it')
    peer.inject({ when: IMMEDIATELY, constraints: [guard({ worseThanBaseline: true })] })
    peer.answer('warm')
    measured(peer, 1, 72, 1)
    peer.answerAll('drain', 'transform', 'prove', 'serve', 'clean')
    assert.equal(shown(peer), undefined, 'nothing is known of the new version yet')
    measured(peer, 1, 500, 500)
    assert.equal(shown(peer), undefined, 'a late word of the process before')
    peer.restart()
    peer.answerAll('clean', 'start')
    measured(peer, 2, 128, 64)
    assert.deepEqual(shown(peer), { now: { calls: 128, failed: 64 }, before: { calls: 200, failed: 3 } })
    peer.inject()
    peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    measured(peer, 3, 128, 64)
    assert.equal(shown(peer), undefined, 'no guard of this upgrade looks at it')
  })

  it('a record names an error of the calls while many fail', () => {
    const peer = new LonePeer()
    peer.installed()
    const reason = (failed: number) => {
      const fault = 'ApplicationError: A@1.put: no shelf'
      peer.step({ type: 'measured', object: OBJECT, attempt: 1, calls: 10_000, failed: 10 * failed, fault })
      return object(peer).record().reason
    }
    assert.equal(reason(50), '')
    assert.equal(reason(100), 'calls fail: ApplicationError: A@1.put: no shelf')
    reason(0)
    peer.passes(30_000)
    assert.equal(reason(0), '')
  })

  it('a guard compares each peer with itself, and names those that got worse', () => {
    const peer = new LonePeer()
    peer.installed()
    const more = guard({ worseThanBaseline: { factor: 1, difference: 0.05 } })
    const entry = peer.inject({ when: { kind: 'manual' }, constraints: [more] })
    const rates = (now: number, before: number) => ({
      calls: { now: { calls: 1000, failed: now }, before: { calls: 1000, failed: before } }
    })
    // A peer that always had many failures does not make the result worse just because it has more traffic now.
    hear(peer, 'peer-1', 1, { version: 2, ...rates(500, 500) })
    hear(peer, 'peer-2', 1, { version: 2, reason: 'calls fail: A@2.put: no shelf', ...rates(200, 10) })
    hear(peer, 'peer-3', 1, { version: 2 })
    peer.state({ what: 'approve', target: entry.hash })
    const { reason } = object(peer)
    assert.match(reason, /^halted: 35% of 2000 .* 26% /)
    assert.match(reason, /…peer-2: 200 of 1000 calls fail, 10 of 1000 did before; calls fail: A@2.put: no shelf$/)
    hear(peer, 'peer-2', 2, { version: 2, ...rates(12, 10) })
    assert.deepEqual(names(peer), ['warm'])
  })
})

describe('a record with false figures', () => {
  it('no peer outweighs the others by claiming a huge number of calls', () => {
    const peer = new LonePeer()
    peer.installed()
    const entry = peer.inject({ when: { kind: 'manual' }, constraints: [guard({ worseThanBaseline: true })] })
    const calls = (all: number, now: number, before: number) => ({
      calls: { now: { calls: all, failed: now }, before: { calls: all, failed: before } }
    })
    hear(peer, 'peer-1', 1, { version: 2, ...calls(4096, 2048, 10) })
    hear(peer, 'peer-2', 1, { version: 2, ...calls(4096, 2048, 10) })
    hear(peer, 'peer-liar', 1, { version: 2, ...calls(Number.MAX_SAFE_INTEGER, 0, 0) })
    peer.state({ what: 'approve', target: entry.hash })
    assert.match(object(peer).reason, /^halted: 33% of 12288 /)
  })
})

describe('the census as evidence (SPEC S22, O24)', () => {
  const sketchOf = (name: string, count: number) => {
    let sketch = EMPTY
    for (let index = 0; index < count; index++) sketch = withElement(sketch, elementOf(hash53(`${name}/${index}`)))
    return sketch
  }

  it('S22: a peer that the census has halted continues when the census clears, even if nothing else changes', () => {
    const peer = new LonePeer()
    peer.installed()
    const entry = peer.inject({ when: { kind: 'manual' }, constraints: [careful] })
    for (let index = 0; index < 300; index++) hear(peer, `peer-${index}`, 1, {})
    const counts = (sketches: { failed?: Uint8Array; run?: Uint8Array }) => {
      const line = { object: OBJECT, version: 2, entry: entry.hash.slice(0, 16), retries: 0, called: 0, ...sketches }
      const told = { kind: 'census' as const, epoch: 1, digest: 'other', lines: [line], before: [] }
      peer.step({ type: 'message', from: 'peer-n', message: { ...told, whole: true, answer: false } })
    }
    counts({ failed: sketchOf('bad', 60) })
    peer.state({ what: 'approve', target: entry.hash })
    assert.match(object(peer).reason, /^halted: \d+ of \d+ peers in the census/)
    // Its own record, which says so, is the last thing that changes in its view.
    peer.passes(1)
    assert.deepEqual(names(peer), [])
    counts({ run: sketchOf('good', 2000) })
    assert.deepEqual(names(peer), ['warm'])
  })
})

describe('a fleet larger than the view (SPEC S22)', () => {
  it('S22: failures are known hours before successes, so the other known peers may already run the version', () => {
    const outcome = (constraint: Constraint): string[] => {
      const peer = new LonePeer()
      peer.installed()
      const entry = peer.inject({ when: { kind: 'manual' }, constraints: [constraint] })
      for (let index = 0; index < 300; index++) hear(peer, `peer-${index}`, 1, index < 8 ? { failed } : {})
      peer.state({ what: 'approve', target: entry.hash })
      return names(peer)
    }
    assert.deepEqual(outcome(careful), ['warm'])
    assert.deepEqual(outcome(guard({ failedAbove: 0.01 })), [])
    assert.deepEqual(outcome(guard({ failedAbove: 0 })), [])
  })
})

describe('the sample of a view (SPEC S22)', () => {
  /** Version 2 has failed in each record after the first. */
  const tell = (view: View, index: number, counter: number): void => {
    const bad = counter > 1 ? [{ version: 2, reason: '' }] : []
    const objects = { A: { version: 2, failed: bad } }
    const record = { peer: `peer-${index}`, incarnation: 1, counter, group: null, objects }
    view.put(signedRecord(record as unknown as PeerRecord, new Uint8Array(), hash53), 0)
  }
  const failedShare = (records: readonly PeerRecord[]): number =>
    records.filter((one) => one.objects.A!.failed.length > 0).length / records.length

  it('S22: shares are computed without the bias towards failures that full views and their neighbours have', () => {
    const { view } = gossipOf('self').gossip
    // Only a tenth of the fleet is ever offered. The version fails on one peer in twenty, and all of those peers are offered.
    for (let index = 0; index < 10_000; index += 10) tell(view, index, 1)
    for (let index = 0; index < 10_000; index++) if (index % 20 === Math.floor(index / 20) % 20) tell(view, index, 2)
    const all = failedShare(view.all().map(({ record }) => record))
    const sampled = failedShare(view.sample())
    assert.ok(all > 0.3, `${all} of the view failed`)
    assert.ok(sampled > 0.02 && sampled < 0.1, `${sampled} of the sample failed, of the fleet 0.05`)
  })

  it('S22: shares also omit the peers that stay in the view only because they failed', () => {
    const shares = Array.from({ length: 10 }, (_, self) => {
      const { view } = gossipOf(`self-${self}`).gossip
      for (let index = 0; index < 300; index++) tell(view, index, 1)
      for (let index = 0; index < 10_000; index += 20) tell(view, index, 2)
      return failedShare(view.sample())
    })
    const mean = shares.reduce((sum, one) => sum + one) / shares.length
    assert.ok(mean > 0.02 && mean < 0.09, `${mean} of the samples failed, of the fleet 0.05`)
  })
})
