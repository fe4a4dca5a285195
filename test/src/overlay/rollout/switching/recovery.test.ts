/** An operator's order puts data of an earlier state back, as a switch from the running version to the same version (SPEC L57). */
import assert from 'node:assert/strict'
import { MOST_INTERRUPTIONS } from '../../../../../src/overlay/protocol/lifecycle.ts'
import type { RecoveryOrder } from '../../../../../src/statements/recovery-order.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'
import { B, ClusterMember } from '../cluster-member.ts'
import { STAY_MS, turnOf } from '../turn-steps.ts'

const VALID_MS = 120_000
const LAPSE_MS = 300_000
const MANUAL = { when: { kind: 'manual' as const }, constraints: [] }
const SWITCH = ['warm', 'drain', 'transform', 'prove', 'serve', 'clean'] as const
const KILLED = { ok: false, interrupted: true, reason: 'it was killed' }

const createPeer = (): LonePeer => new LonePeer({ isLean: false, annex: { obeys: ['recover'] } })
const objectOf = ({ peer }: LonePeer) => peer.queries.objects.get(OBJECT)!
const resultOf = (peer: LonePeer) => objectOf(peer).state.recovery
const pending = ({ commands }: LonePeer): string[] => commands.map(({ command }) => command)

function installed(): LonePeer {
  const peer = createPeer()
  peer.installed()
  return peer
}

/** Returns the hash of the order. */
function order(peer: LonePeer, fields: Partial<RecoveryOrder> = {}): string {
  peer.peer.sign()
  const { incarnation } = peer.record!
  const usual = { object: OBJECT, peer: 'peer-a', incarnation, version: 1, state: 'earlier', only: ['notes'] }
  const until = Math.ceil((peer.now + VALID_MS) / 1000)
  const bytes = peer.world.makeDirective({ what: 'recover', role: 'targets', ...usual, until, ...fields })
  assert.match(peer.submit('directive', bytes), /accepted|is settled/)
  return peer.peer.queries.directives.at(-1)!.hash
}

function crash(peer: LonePeer): void {
  peer.step({ type: 'died', object: OBJECT, attempt: objectOf(peer).state.current!.attempt, reason: 'it exited' })
}

function assertRecovered(peer: LonePeer, hash: string): void {
  assert.deepEqual([resultOf(peer), objectOf(peer).isServing], [{ order: hash, outcome: 'done' }, true])
  assert.ok(objectOf(peer).state.current!.attempt > 1)
}

function assertFailed(peer: LonePeer, reason: RegExp): void {
  assert.match(resultOf(peer)?.reason ?? '', reason)
  assert.deepEqual([pending(peer), objectOf(peer).isServing, objectOf(peer).state.current!.attempt], [[], true, 1])
}

describe('L57: the recovery of an object', () => {
  it('a later order takes the place of one that has not stopped the object yet', () => {
    const peer = installed()
    const first = order(peer)
    const second = order(peer, { state: 'other' })
    assert.deepEqual([resultOf(peer)?.order, resultOf(peer)?.outcome], [first, 'failed'])
    peer.answerAll('copy', 'abandon', 'copy', ...SWITCH)
    assertRecovered(peer, second)
  })

  it('a later order waits for one that has stopped the object', () => {
    const peer = installed()
    const first = order(peer)
    peer.answerAll('copy', 'warm')
    const second = order(peer)
    peer.answerAll(...SWITCH.slice(1))
    assertRecovered(peer, first)
    peer.passes(STAY_MS)
    peer.answerAll('copy', ...SWITCH)
    assertRecovered(peer, second)
  })

  it('no upgrade begins until it is over', () => {
    const peer = installed()
    const hash = order(peer)
    peer.inject()
    for (const command of ['copy', ...SWITCH.slice(0, -1)] as const) {
      assert.deepEqual([pending(peer), objectOf(peer).state.phase.name], [[command], 'idle'])
      peer.answer(command)
    }
    assertRecovered(peer, hash)
    peer.passes(STAY_MS)
    for (let left = 10; left > 0; left--) peer.answerNext()
    assert.equal(objectOf(peer).state.current!.version, 2)
  })

  it('the state of a future adapter is carried over, even if the adapter starts during the copy', () => {
    const peer = installed()
    peer.inject(MANUAL)
    order(peer)
    peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    peer.answerAll('copy', 'simulate', 'abandon')
    for (const name of ['copy', ...SWITCH] as const) {
      const command = peer.commands[0]!
      if ('future' in command) assert.deepEqual(command.future, [2], name)
      if (command.command === 'transform') assert.deepEqual(command.from?.future, [2])
      peer.answer(name)
    }
    assert.deepEqual([resultOf(peer)?.outcome, objectOf(peer).record().highest], ['done', 2])
  })

  it('the object starts on its old state if it does not start on the recovered one', () => {
    const peer = installed()
    order(peer)
    peer.answerAll('copy', 'warm', 'drain', 'transform')
    peer.answer('prove', { ok: false, reason: 'it threw' })
    peer.answerAll('abandon', 'start')
    assertFailed(peer, /it threw/)
    assert.deepEqual(objectOf(peer).state.failures, [])
  })

  it('an object that no longer starts is recovered without a copy', () => {
    const peer = installed()
    crash(peer)
    const hash = order(peer)
    peer.answer('start', { ok: false, reason: 'its data is damaged' })
    peer.answerAll('transform', 'prove', 'serve', 'clean')
    assertRecovered(peer, hash)
  })

  it('an object that always crashes before its copy is complete is stopped for the copy', () => {
    const peer = installed()
    const hash = order(peer)
    for (let left = MOST_INTERRUPTIONS; left > 0; left--) {
      peer.passes(10_000)
      crash(peer)
      peer.answer('copy', KILLED)
      peer.answerAll('abandon', 'start')
    }
    peer.answerAll(...SWITCH.slice(1))
    assertRecovered(peer, hash)
  })

  it('a copy whose process is killed begins again', () => {
    const peer = installed()
    const hash = order(peer)
    peer.answer('copy', KILLED)
    peer.answerAll('abandon', 'copy', ...SWITCH)
    assertRecovered(peer, hash)
  })

  describe('an order is not obeyed', () => {
    it('if it names another version', () => {
      const peer = installed()
      order(peer, { version: 2 })
      assertFailed(peer, /no longer runs version 2/)
    })

    it('if it names another process of the peer', () => {
      const peer = installed()
      order(peer)
      peer.restart()
      peer.answerAll('clean', 'start')
      peer.passes(1000)
      assert.deepEqual([pending(peer), resultOf(peer)], [[], undefined])
    })

    it('if it has expired', () => {
      const peer = installed()
      order(peer, { until: peer.now / 1000 })
      assert.deepEqual([pending(peer), resultOf(peer)], [[], undefined])
    })

    it('by a server', () => {
      const member = new ClusterMember()
      order(member)
      assertFailed(member, /is a server/)
    })

    it('by a replicated class', () => {
      const peer = createPeer()
      const entry = peer.world.makeEntry({ lineages: ['A'], schedule: MANUAL, pieces: 1, future: false, past: false })
      Object.assign(entry.manifest.classes[0]!.interface.methods, { replicaVote: { kind: 'mutator' } })
      peer.submit('entry', entry.bytes)
      peer.state({ what: 'approve', target: entry.hash })
      peer.answerAll('warm', 'transform', 'prove', 'serve', 'clean')
      order(peer)
      assertFailed(peer, /is replicated/)
    })
  })

  it('the peer stops passing the order on once it has expired, and still completes it', () => {
    const peer = installed()
    const countListed = () => peer.peer.queries.annexOf('peer-a').directives?.held.length ?? 0
    const hash = order(peer)
    peer.passes(VALID_MS - 1000)
    assert.equal(countListed(), 1)
    peer.passes(1000)
    assert.equal(countListed(), 0)
    peer.answerAll('copy', ...SWITCH)
    assertRecovered(peer, hash)
  })

  describe('in a group', () => {
    const createMember = (): ClusterMember => new ClusterMember({}, undefined, 'class')

    it('it copies first, and holds the permit from before the stop until the object has stayed ready', () => {
      const member = createMember()
      const hash = order(member)
      member.exchange()
      assert.deepEqual([member.pending, member.holdsPermit], [['copy'], false])
      member.answer('copy')
      assert.deepEqual(member.pending, [])
      member.exchange()
      for (const command of SWITCH) {
        assert.ok(member.holdsPermit, command)
        member.answer(command)
      }
      assertRecovered(member, hash)
      member.passes(STAY_MS)
      assert.deepEqual([member.holdsPermit, turnOf(member)], [false, undefined])
    })

    it('it waits while another member is down', () => {
      const member = createMember()
      member.others({ serving: false }, [B])
      const hash = order(member)
      member.prepare()
      assert.deepEqual([member.pending, turnOf(member)?.stage], [[], 'waiting'])
      member.others({}, [B])
      member.exchange()
      member.answerAll(...SWITCH)
      assertRecovered(member, hash)
    })

    it('it gives up if another member goes down during "warm"', () => {
      const member = createMember()
      order(member)
      member.prepare()
      member.others({ serving: false }, [B])
      member.answerAll('warm', 'abandon')
      assertFailed(member, /could not stop/)
      member.passes(STAY_MS)
      assert.equal(member.holdsPermit, false)
    })

    it('the time for its turn begins when the copy is complete', () => {
      const member = createMember()
      member.others({ serving: false }, [B])
      order(member)
      member.now += LAPSE_MS - 1000
      member.answer('copy')
      member.passes(LAPSE_MS - 1000)
      assert.equal(resultOf(member), undefined)
      member.passes(1000)
      member.answer('abandon')
      assertFailed(member, /did not get its turn/)
    })

    it('a copy that is lost during the wait is made again before the permit is taken', () => {
      const member = createMember()
      member.others({ serving: false }, [B])
      order(member)
      member.prepare()
      member.step({ type: 'copy-lost', object: OBJECT, attempt: objectOf(member).state.attempts })
      member.others({}, [B])
      member.exchange()
      assert.deepEqual([member.pending, member.holdsPermit], [['abandon', 'copy'], false])
    })
  })
})
