/** The core's side of a version that starts while the old one serves. The test plays the host. */
import assert from 'node:assert/strict'
import { MOST_INTERRUPTIONS } from '../../../../../src/overlay/protocol/lifecycle.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'
import { order, outcomeOf, STAY_MS } from '../turn-steps.ts'

const OVERLAPS = { ok: true, reason: '', overlaps: true } as const
const EXITED = { ok: false, reason: 'it exited' }

describe('an overlap of two processes', () => {
  let peer: LonePeer
  /** Whether each record that the peer has signed since the installation shows the object as serving. */
  let serving: boolean[]
  const names = () => peer.commands.map((one) => one.command)
  const state = () => peer.peer.queries.objects.get(OBJECT)!.state
  const stored = () => (peer.durable.get(`object/${OBJECT}`) as ReturnType<typeof state>).current
  const dies = (attempt: number) => peer.step({ type: 'died', object: OBJECT, attempt, reason: 'it exited' })

  beforeEach(() => {
    serving = []
    peer = new LonePeer({}, undefined, {
      onStep: () => serving.push(peer?.peer.queries.objects.get(OBJECT)?.record().serving === true)
    })
    peer.inject()
    peer.answerAll('warm', 'transform', 'prove')
    peer.answer('serve', OVERLAPS)
    peer.answer('clean')
    serving = []
  })

  describe('in a release', () => {
    let entry: ReturnType<LonePeer['inject']>
    beforeEach(() => {
      entry = peer.inject()
      peer.answer('warm', OVERLAPS)
    })

    it('Y38: the commit follows the health check, and the object serves throughout', () => {
      assert.deepEqual([names(), stored()?.version], [['overlap'], 1])
      peer.answer('overlap')
      assert.partialDeepStrictEqual(stored(), { version: 2, attempt: 2 })
      assert.partialDeepStrictEqual(peer.commands, [{ command: 'serve', attempt: 2, drainMs: 10_000 }])
      peer.answerAll('serve', 'clean')
      assert.deepEqual([state().phase.name, serving.includes(false)], ['idle', false])
    })

    it('Y38: a failed start fails the version, and leaves the old process alone', () => {
      peer.answer('overlap', EXITED)
      peer.answer('abandon')
      assert.deepEqual([names(), stored()?.version, state().failures.length], [[], 1, 1])
      assert.equal(serving.includes(false), false)
    })

    it('Y38: a pause that arrives during the start prevents the commit, and the new process does not stay', () => {
      peer.state({ what: 'pause', target: null })
      peer.answer('overlap')
      assert.deepEqual([names(), stored()?.version], [['abandon'], 1])
      assert.deepEqual([state().phase.name, state().interruptions], ['waiting', 0])
    })

    it('Y38: an abort does not wait for the start', () => {
      peer.state({ what: 'abort', target: entry.hash })
      assert.deepEqual(names(), ['overlap', 'abandon'])
      peer.answerAll('overlap', 'abandon')
      assert.deepEqual([names(), stored()?.version], [[], 1])
    })

    it('Y38: a kill of the new process is not the fault of its version', () => {
      peer.answer('overlap', { ...EXITED, interrupted: true })
      assert.deepEqual([names(), state().failures], [['abandon', 'warm'], []])
    })

    it('Y38: an old process that crashes during the start is restarted without waiting for it', () => {
      dies(1)
      assert.deepEqual(names(), ['overlap', 'start'])
      peer.commands.reverse()
      peer.answerAll('start', 'overlap', 'serve', 'clean')
      assert.deepEqual([stored()?.version, serving.at(-1)], [2, true])
    })

    it('Y38: the new version takes over from an old one that keeps crashing', () => {
      const overlap = peer.commands.shift()!
      dies(1)
      while (names().includes('start')) peer.answer('start', EXITED)
      peer.commands.push(overlap)
      peer.answerAll('overlap', 'serve', 'clean')
      peer.passes(60_000)
      assert.deepEqual([names(), stored()?.version, serving.at(-1)], [[], 2, true])
    })

    it('Y38: an exit of the old process that is reported after the commit does not restart the new one', () => {
      peer.answer('overlap')
      dies(1)
      peer.answerAll('serve', 'clean')
      assert.deepEqual([names(), serving.includes(false)], [[], false])
      dies(2)
      assert.deepEqual(names(), ['start'])
    })

    it('L20: a version fails if the peer keeps dying during its start', () => {
      for (let kills = 0; kills < MOST_INTERRUPTIONS; kills++) {
        assert.deepEqual(names(), ['overlap'])
        peer.restart()
        peer.answerAll('clean', 'start')
        peer.answer('warm', OVERLAPS)
      }
      assert.deepEqual([names(), state().failures.length], [['abandon'], 1])
    })

    for (const [moment, steps, attempt] of [['before', [], 1] as const, ['after', ['overlap'], 2] as const])
      it(`Y38: a peer that is killed ${moment} the commit starts the committed version`, () => {
        peer.answerAll(...steps)
        peer.restart()
        assert.partialDeepStrictEqual(peer.commands, [
          { command: 'clean', keep: attempt },
          { command: 'start', attempt, version: attempt }
        ])
      })
  })

  describe('in a restart', () => {
    beforeEach(() => order(peer))

    it('Y38: a second process takes over in a new attempt of the same version', () => {
      assert.partialDeepStrictEqual(peer.commands, [{ command: 'overlap', attempt: 2, version: 1 }])
      peer.answer('overlap')
      assert.partialDeepStrictEqual(stored(), { version: 1, attempt: 2 })
      dies(1)
      peer.answer('serve', OVERLAPS)
      peer.answer('clean')
      peer.passes(STAY_MS)
      assert.deepEqual([names(), outcomeOf(peer), serving.includes(false)], [[], 'done', false])
    })

    it('Y38: the committed attempt is started if the switch to it fails', () => {
      peer.answer('overlap')
      peer.answer('serve', EXITED)
      assert.partialDeepStrictEqual(peer.commands.at(-1), { command: 'start', attempt: 2 })
    })

    it('Y38: a failed start fails the order, and the next order works', () => {
      peer.answer('overlap', EXITED)
      peer.answer('abandon')
      assert.deepEqual([outcomeOf(peer), stored()?.attempt, serving.includes(false)], ['failed', 1, false])
      order(peer)
      assert.partialDeepStrictEqual(peer.commands, [{ command: 'overlap', attempt: 3 }])
    })

    it('Y38: the old process stops first if the host declines', () => {
      peer.answer('overlap', { ok: false, declined: true, reason: 'it has to stop first' })
      peer.answerAll('abandon', 'drain', 'start')
      peer.passes(STAY_MS)
      assert.deepEqual([outcomeOf(peer), stored()?.attempt], ['done', 1])
    })

    it('Y38: a crash of the old process abandons the second one', () => {
      dies(1)
      peer.answerAll('overlap', 'abandon', 'start')
      assert.deepEqual([names(), stored()?.attempt, outcomeOf(peer)], [[], 1, 'failed'])
    })

    it('Y38: a release waits until the restart is over', () => {
      peer.inject()
      assert.deepEqual(names(), ['overlap'])
      peer.answerAll('overlap', 'serve', 'clean')
      peer.passes(STAY_MS)
      assert.partialDeepStrictEqual(peer.commands, [{ command: 'warm', attempt: 3 }])
    })
  })
})
