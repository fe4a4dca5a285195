import assert from 'node:assert/strict'
import { neededBundles } from '../../../../../src/overlay/bundles/needed-bundles.ts'
import { after, immediately, manual } from '../../../../../src/schedule/dsl.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const NEVER = { when: { kind: 'manual' as const }, constraints: [] }

/** A peer at version 1 that knows versions up to `newest`, which wait for an approval. */
function waiting(newest: number): LonePeer {
  const peer = new LonePeer()
  peer.installed()
  for (let version = 2; version <= newest; version++) peer.inject(NEVER)
  return peer
}

const object = (peer: LonePeer) => peer.record!.objects[OBJECT]!
const command = (peer: LonePeer, name: string): any => {
  const found = peer.commands.find((one) => one.command === name)
  assert.ok(found !== undefined, `${name} was not told, but ${peer.commands.map((one) => one.command).join()}`)
  return found
}
const approve = (peer: LonePeer, version: number) =>
  peer.state({ what: 'approve', target: peer.world.entries[version - 1]!.hash })

function dieThrice(peer: LonePeer, attempt: number): void {
  for (let death = 1; death <= 3; death++) {
    peer.step({ type: 'died', object: OBJECT, attempt, reason: 'it was killed' })
    peer.passes(60_000)
    if (death < 3) peer.answer('start')
  }
}

describe('future SOs of one object (SPEC L8, L14, L15)', () => {
  it('L8: a call three versions ahead starts all three SOs, lowest first', () => {
    const peer = waiting(4)
    peer.step({ type: 'wanted', object: OBJECT, version: 4 })
    for (const version of [2, 3, 4]) {
      assert.equal(command(peer, 'simulate').version, version)
      assert.equal(object(peer).highest, version - 1)
      peer.answer('simulate')
    }
    assert.deepEqual(peer.commands, [])
    assert.equal(object(peer).highest, 4)
  })

  it('L8: an SO that does not start ends the attempt, and the SOs below it keep serving', () => {
    const peer = waiting(3)
    peer.step({ type: 'wanted', object: OBJECT, version: 3 })
    peer.answer('simulate')
    peer.answer('simulate', { ok: false, reason: 'it threw' })
    assert.equal(object(peer).highest, 2)
    peer.step({ type: 'wanted', object: OBJECT, version: 3 })
    assert.deepEqual(peer.commands, [])
  })

  for (const failing of [2, 3])
    it(`L8: if SO ${failing} does not start on version 1, versions 3 and 4 are served as soon as version 2 runs`, () => {
      const peer = waiting(4)
      peer.step({ type: 'wanted', object: OBJECT, version: 4 })
      if (failing === 3) peer.answer('simulate')
      peer.answer('simulate', { ok: false, reason: 'it threw' })
      approve(peer, 2)
      peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean', 'simulate', 'simulate')
      assert.deepEqual([object(peer).version, object(peer).highest], [2, 4])
    })

  it('L8: an SO that keeps failing is tried once on each version, and holds up no upgrade', () => {
    const peer = waiting(3)
    peer.step({ type: 'wanted', object: OBJECT, version: 3 })
    peer.answer('simulate')
    for (const version of [2, 3]) {
      peer.answer('simulate', { ok: false, reason: 'it threw' })
      approve(peer, version)
      peer.step({ type: 'wanted', object: OBJECT, version: 3 })
      peer.passes(10_000)
      peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    }
    assert.deepEqual([object(peer).version, peer.commands], [3, []])
  })

  it('V19: an object that calls others starts a scheduled SO before it upgrades', () => {
    const peer = Object.assign(new LonePeer(), { callsItself: true })
    peer.installed()
    peer.simulate = immediately()
    peer.inject()
    peer.answer('simulate')
    assert.deepEqual(command(peer, 'warm').future, [2])
  })

  it('V19: an object that calls others does not drain while a call waits for an SO', () => {
    const peer = Object.assign(new LonePeer(), { callsItself: true })
    peer.installed()
    peer.inject()
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answerAll('warm', 'abandon', 'simulate', 'warm', 'drain')
    assert.deepEqual(command(peer, 'transform').from.future, [2])
  })

  it('V10, O22: an SO that is quarantined before any record has shown it is no longer counted', () => {
    const peer = new LonePeer({ limits: { view: 4, strangers: 4 } })
    peer.installed()
    const second = peer.inject(NEVER)
    const from = 'peer000n'
    peer.step({ type: 'connected', peer: from })
    peer.step({ type: 'message', from, message: { kind: 'neighbour', what: 'ask', urgent: true } })
    for (let index = 0; index < 6; index++) peer.hear(`peer000${index}`, {}, from)
    const simulating = (hours: number) => {
      for (let minute = 0; minute < 60 * hours; minute++) peer.passes(60_000)
      return peer.peer.queries.census.read(second, OBJECT, peer.now)?.simulate
    }
    assert.equal(simulating(1), 0)
    const digest = { kind: 'digest' as const, tips: [], statements: [], records: [], room: 4, answer: false }
    peer.step({ type: 'message', from, message: digest })
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answer('simulate')
    assert.equal(simulating(0), 1)
    peer.step({ type: 'quarantined', object: OBJECT, version: 2, reason: 'it hangs' })
    assert.deepEqual([object(peer).highest, simulating(30)], [1, 0])
  })

  it('an SO that lacked disk space or a process is started half a minute later', () => {
    const peer = waiting(2)
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answer('simulate', { ok: false, again: true, reason: 'the disk is full' })
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.passes(29_999)
    assert.deepEqual([peer.commands, object(peer).highest], [[], 1])
    peer.passes(1)
    peer.answer('simulate')
    assert.equal(object(peer).highest, 2)
  })

  it('L8: the SOs above the new version keep running on top of it, also across a restart', () => {
    const peer = waiting(3)
    peer.step({ type: 'wanted', object: OBJECT, version: 3 })
    peer.answerAll('simulate', 'simulate')
    approve(peer, 2)
    assert.deepEqual(command(peer, 'warm').future, [2, 3])
    peer.answerAll('warm', 'drain', 'transform')
    assert.deepEqual(command(peer, 'prove').future, [3])
    peer.answerAll('prove', 'serve', 'clean')
    assert.deepEqual([object(peer).lowest, object(peer).version, object(peer).highest], [1, 2, 3])
    peer.restart()
    assert.deepEqual(command(peer, 'start').future, [3])
  })

  it("the upgrade's condition starts an SO without a call, and its timer continues across a restart", () => {
    const peer = new LonePeer()
    peer.installed()
    peer.simulate = after({ delay: '20m' })
    peer.inject(NEVER)
    const why = () => peer.peer.queries.objects.get(OBJECT)!.futureSos.reason
    assert.equal(why(), 'the adapter for version 2: waits until 2027-01-01T00:20:00Z, 20m in all')
    for (let minute = 1; minute <= 15; minute++) peer.passes(60_000)
    peer.restart()
    peer.answerAll('clean', 'start')
    peer.passes(5 * 60_000 - 1)
    assert.deepEqual(peer.commands, [])
    peer.passes(1)
    assert.equal(command(peer, 'simulate').version, 2)
    peer.answer('simulate')
    assert.deepEqual([object(peer).version, object(peer).highest, why()], [1, 2, undefined])
  })

  it('the condition respects pauses, aborts and failures, but a caller is served regardless', () => {
    const peer = new LonePeer()
    peer.installed()
    peer.simulate = immediately()
    peer.state({ what: 'pause', target: null })
    peer.inject(NEVER)
    assert.deepEqual(peer.commands, [])
    assert.match(peer.peer.queries.objects.get(OBJECT)!.futureSos.reason!, /version 2: paused/)
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answer('simulate', { ok: false, reason: 'it threw' })
    peer.passes(60_000)
    assert.deepEqual(peer.commands, [], 'one that does not start is not started again and again')

    const other = new LonePeer()
    other.installed()
    other.simulate = manual()
    const entry = other.inject(NEVER)
    other.state({ what: 'abort', target: entry.hash })
    approve(other, 2)
    assert.deepEqual(other.commands, [])
  })

  it('the SOs of several versions start in order, each when the condition of its upgrade holds', () => {
    const peer = new LonePeer()
    peer.installed()
    peer.simulate = after({ delay: '20m' })
    peer.inject(NEVER)
    peer.simulate = after({ delay: '1m' })
    peer.inject(NEVER)
    peer.passes(60_000)
    // Each SO needs the SO below it, even if the condition of that SO does not hold yet.
    assert.equal(command(peer, 'simulate').version, 2)
    peer.answer('simulate')
    assert.equal(command(peer, 'simulate').version, 3)
    peer.answer('simulate')
    assert.equal(object(peer).highest, 3)
  })

  it('L14: after three crashes the object starts without its SOs, and SOs with state block the upgrade and say so', () => {
    const peer = waiting(2)
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answer('simulate')
    dieThrice(peer, 1)
    assert.deepEqual(command(peer, 'start').future, [])
    peer.answer('start', { ok: true, reason: '', stale: [2] })
    assert.ok(peer.alarms.includes('SimulationWithheld'))
    assert.equal(object(peer).highest, 1)
    approve(peer, 2)
    assert.deepEqual(peer.commands, [])
    assert.match(object(peer).reason, /^the adapter for version 2 missed calls; "upstart retry --discard-future"/)
    peer.restart()
    peer.answer('clean')
    assert.deepEqual(command(peer, 'start').future, [])
    peer.answer('start', { ok: true, reason: '', stale: [2] })
    assert.deepEqual(peer.commands, [])
  })

  it('L20: crashes from a full disk are not blamed on the SOs, however often they happen', () => {
    const peer = waiting(2)
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answer('simulate')
    for (let death = 1; death <= 12; death++) {
      peer.step({ type: 'died', object: OBJECT, attempt: 1, again: true, reason: 'the disk is full' })
      peer.passes(60_000)
      assert.deepEqual(command(peer, 'start').future, [2])
      if (death % 2 === 0) peer.answer('start', { ok: false, again: true, reason: 'the disk is full' })
      else peer.answer('start')
    }
    peer.passes(60_000)
    peer.answer('start')
    assert.equal(object(peer).highest, 2)
    assert.ok(!peer.alarms.includes('SimulationWithheld'))
  })

  it('MODEL: an SO without state is dropped, and the node upgrades', () => {
    const peer = waiting(2)
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answer('simulate')
    dieThrice(peer, 1)
    peer.answer('start', { ok: true, reason: '', stale: [] })
    approve(peer, 2)
    assert.deepEqual(command(peer, 'warm').future, [])
  })

  it('L15: a discarding retry removes the SOs and their state, after which they start again and the node upgrades', () => {
    const peer = waiting(3)
    peer.step({ type: 'wanted', object: OBJECT, version: 3 })
    peer.answerAll('simulate', 'simulate')
    const target = peer.world.entries[1]!.hash
    const discard = { what: 'retry' as const, target, discardFuture: true }
    // A retry has no effect if it precedes the quarantine or is for another peer.
    peer.state({ ...discard, peer: null })
    peer.step({ type: 'quarantined', object: OBJECT, version: 2, reason: 'its interception threw' })
    peer.state({ ...discard, peer: 'peer-b' })
    assert.deepEqual([peer.commands, object(peer).highest], [[], 1])
    approve(peer, 2)
    assert.match(object(peer).reason, /--discard-future/)
    peer.state({ ...discard, peer: 'peer-a' })
    assert.deepEqual(command(peer, 'remove').versions, [2, 3])
    peer.answer('remove')
    assert.deepEqual(command(peer, 'warm').future, [])
  })

  it('L15: an SO that is quarantined while another is being discarded stays until the next retry', () => {
    const peer = waiting(3)
    peer.step({ type: 'wanted', object: OBJECT, version: 3 })
    peer.answerAll('simulate', 'simulate')
    peer.step({ type: 'quarantined', object: OBJECT, version: 3, reason: 'its interception threw' })
    const target = peer.world.entries[2]!.hash
    peer.state({ what: 'retry', target, discardFuture: true, peer: null })
    assert.deepEqual(command(peer, 'remove').versions, [3])
    peer.step({ type: 'quarantined', object: OBJECT, version: 2, reason: 'its interception threw, too' })
    peer.answer('remove')
    approve(peer, 2)
    assert.deepEqual(peer.commands, [])
    assert.match(object(peer).reason, /version 2 .*--discard-future/)
    peer.state({ what: 'retry', target, discardFuture: true, peer: 'peer-a' })
    assert.deepEqual(command(peer, 'remove').versions, [2])
  })

  it('L15: a failed removal is not repeated until the next retry', () => {
    const peer = waiting(2)
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answer('simulate')
    peer.step({ type: 'quarantined', object: OBJECT, version: 2, reason: 'its interception threw' })
    const discard = { what: 'retry' as const, target: peer.world.entries[1]!.hash, discardFuture: true }
    peer.state({ ...discard, peer: null })
    peer.answer('remove', { ok: false, reason: 'the disk ails' })
    assert.ok(peer.alarms.includes('DiscardFailed'))
    assert.deepEqual(peer.commands, [])
    peer.state({ ...discard, peer: 'peer-a' })
    assert.deepEqual(command(peer, 'remove').versions, [2])
  })

  it('L15: the removal is repeated after a crash', () => {
    const peer = waiting(2)
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answer('simulate')
    peer.step({ type: 'quarantined', object: OBJECT, version: 2, reason: 'its interception threw' })
    peer.state({ what: 'retry', target: peer.world.entries[1]!.hash, discardFuture: true, peer: null })
    assert.ok(command(peer, 'remove'))
    peer.restart()
    peer.answer('clean')
    peer.answer('start', { ok: true, reason: '', stale: [2] })
    peer.answer('remove')
    approve(peer, 2)
    assert.deepEqual(command(peer, 'warm').future, [])
  })
})

describe('future SOs of a branch (SPEC T6, R3)', () => {
  const ended = (peer: LonePeer, on: Entry, rival: Entry) => {
    const ways = [peer.world.entries[0]!, rival].map(({ hash }) => ({ entry: hash, transform: 'way.js' }))
    const classes = on.manifest.classes.map((one) => ({ ...one, from: one.to, ways }))
    const manifest = { ...on.manifest, version: 3, parent: on.hash, replaces: [on.hash, rival.hash], classes }
    peer.fork(on, { version: 3, parent: on.hash, hash: '3'.padStart(64, '0'), manifest })
  }
  function disputed(): { peer: LonePeer; left: Entry; right: Entry } {
    const peer = new LonePeer()
    peer.installed()
    const left = peer.inject(NEVER)
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answer('simulate')
    return { peer, left, right: peer.fork(left) }
  }

  it('T6: an SO whose version has become disputed keeps running, and restarts with its own code', () => {
    const { peer, left } = disputed()
    peer.passes(24 * 3_600_000)
    peer.restart()
    peer.answer('clean')
    assert.deepEqual(command(peer, 'start').future, [2])
    const { state } = peer.peer.queries.objects.get(OBJECT)!
    assert.equal(peer.peer.queries.log.schemaOf(state.simulated![2]!).at(OBJECT, 2)?.entry.hash, left.hash)
    assert.ok(neededBundles(peer.peer.queries, peer.peer.queries.objects.values()).has(left.manifest.bundle.sha256))
  })

  it('R3: if the fork ends on the other branch, the SO serves no calls, and the upgrade waits for the operator', () => {
    const { peer, left, right } = disputed()
    ended(peer, right, left)
    assert.equal(peer.peer.queries.log.at(2)?.hash, right.hash)
    assert.ok(peer.alarms.includes('SimulationWithheld'))
    assert.equal(object(peer).highest, 1)
    const target = right.hash
    peer.state({ what: 'retry', target, discardFuture: true, peer: null })
    assert.deepEqual(command(peer, 'remove').versions, [2])
    peer.answer('remove')
    assert.deepEqual(peer.peer.queries.objects.get(OBJECT)!.state.futures, [])
  })

  it('R3: if the fork ends on the branch of the SO, the SO keeps running', () => {
    const { peer, left, right } = disputed()
    ended(peer, left, right)
    assert.equal(peer.peer.queries.log.at(2)?.hash, left.hash)
    assert.equal(object(peer).highest, 2)
  })
})

describe('retirement (SPEC R6)', () => {
  /** Creates a peer at version 3 that hosts the past SOs of versions 1 and 2. */
  function third(): LonePeer {
    const peer = new LonePeer()
    peer.installed()
    for (const _ of [2, 3]) {
      peer.inject()
      peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    }
    return peer
  }
  const retire = (peer: LonePeer, version: number) =>
    peer.state({ what: 'retire', target: peer.world.entries[version - 1]!.hash, callers: false })

  it('R6: a past SO and all SOs below it are removed from the running object, and are not started again', () => {
    const peer = third()
    assert.equal(object(peer).lowest, 1)
    retire(peer, 2)
    assert.deepEqual(command(peer, 'remove').versions, [1, 2])
    peer.answer('remove')
    assert.equal(object(peer).lowest, 3)
    peer.restart()
    assert.deepEqual(command(peer, 'start').past, [])
  })

  it('R6: an SO that is retired between warming and the commit is removed from the warmed process', () => {
    const peer = third()
    peer.inject()
    peer.answer('warm')
    assert.equal(command(peer, 'drain').command, 'drain')
    retire(peer, 1)
    peer.answerAll('drain', 'transform', 'prove', 'serve', 'clean')
    assert.deepEqual(command(peer, 'remove').versions, [1])
  })

  it('R6: the object is not stopped for an upgrade while SOs are being removed from it', () => {
    const peer = third()
    retire(peer, 1)
    peer.inject()
    assert.deepEqual(
      peer.commands.map((one) => one.command),
      ['remove']
    )
    assert.match(object(peer).reason, /retired/)
    peer.answer('remove')
    assert.ok(command(peer, 'warm'))
  })

  it('V10: quarantining a past SO also raises an alarm', () => {
    const peer = third()
    peer.step({ type: 'quarantined', object: OBJECT, version: 2, reason: 'its interception threw' })
    assert.ok(peer.alarms.includes('SimulationQuarantined'))
    assert.equal(object(peer).version, 3)
  })

  it('R6: retirement never stops the current object, and the retired past SO is not started after an upgrade', () => {
    const peer = third()
    retire(peer, 3)
    assert.deepEqual(command(peer, 'remove').versions, [1, 2])
    peer.answer('remove')
    assert.deepEqual([object(peer).version, object(peer).serving], [3, true])
    peer.inject()
    assert.deepEqual(command(peer, 'warm').past, [])
    peer.answerAll('warm', 'drain', 'transform')
    assert.deepEqual(command(peer, 'prove').past, [])
  })
})

describe('replaced versions (SPEC R1, R4)', () => {
  it('R4: a node whose target is replaced rolls back without recording a failure, and takes the replacement', () => {
    const peer = new LonePeer()
    peer.installed()
    const second = peer.inject()
    peer.answerAll('warm', 'drain')
    peer.inject(undefined, [second])
    assert.equal(object(peer).target, 2)
    peer.answer('transform')
    assert.match(object(peer).reason, /version 2: .*replaced .*version 3$/)
    assert.deepEqual(object(peer).failed, [])
    peer.answerAll('abandon', 'start')
    assert.equal(command(peer, 'warm').version, 3)
    peer.answerAll('clean', 'warm', 'drain', 'transform')
    assert.deepEqual(command(peer, 'prove').past, [1, 2])
  })

  it('R4: a node that runs the replaced version upgrades from that version', () => {
    const peer = new LonePeer()
    peer.installed()
    const second = peer.inject()
    peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    peer.state({ what: 'abort', target: second.hash })
    assert.equal(object(peer).version, 2)
    peer.inject(undefined, [second])
    assert.equal(command(peer, 'warm').version, 3)
    peer.answerAll('warm', 'drain')
    assert.equal(command(peer, 'transform').from.version, 2)
  })

  it('R5: what callers wrote through the future SO of the replaced version reaches the TF', () => {
    const peer = new LonePeer()
    peer.installed()
    const second = peer.inject(NEVER)
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answer('simulate')
    peer.state({ what: 'abort', target: second.hash })
    peer.inject(undefined, [second])
    peer.answerAll('warm', 'drain')
    assert.deepEqual(command(peer, 'transform').from.future, [2])
    peer.answerAll('transform', 'prove', 'serve', 'clean')
    assert.deepEqual([object(peer).lowest, object(peer).version, object(peer).highest], [1, 3, 3])
  })
})
