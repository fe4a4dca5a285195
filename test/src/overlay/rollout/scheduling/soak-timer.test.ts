import assert from 'node:assert/strict'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const HOUR_MS = 3_600_000
const names = (peer: LonePeer) => peer.commands.map(({ command }) => command)
const waits = (peer: LonePeer) => {
  peer.installed()
  peer.inject({ when: { kind: 'after', delayMs: HOUR_MS }, constraints: [] })
}

/** Lets time pass, and delivers only the wake events that the peer requests. */
function passesBy(peer: LonePeer, ms: number): void {
  const end = peer.now + ms
  for (;;) {
    const [wake] = peer.step({ type: 'wake' }).flatMap((one) => (one.type === 'wake' ? [one.at] : []))
    if (wake === undefined || wake > end) break
    peer.now = Math.max(wake, peer.now + 1)
  }
  peer.now = end
}

describe('the time that a condition counts (SPEC S3)', () => {
  it('S3: each restart loses at most 15 minutes of the counted time', () => {
    const peer = new LonePeer()
    waits(peer)
    for (let life = 0; life < 3; life++) {
      passesBy(peer, 18 * 60_000)
      peer.restart()
      peer.answerAll('clean', 'start')
    }
    // The last three minutes of each run were not written.
    passesBy(peer, 14 * 60_000)
    assert.deepEqual(names(peer), [])
    passesBy(peer, 60_000)
    peer.step({ type: 'wake' })
    assert.deepEqual(names(peer), ['warm'])
  })

  it("a rollback that was not the version's fault does not restart the wait", () => {
    const peer = new LonePeer()
    waits(peer)
    peer.passes(HOUR_MS)
    peer.answerAll('warm', 'drain')
    peer.answer('transform', { ok: false, again: true, reason: 'no space' })
    peer.answerAll('abandon', 'start', 'clean')
    peer.passes(29_000)
    assert.deepEqual(names(peer), [])
    peer.passes(1_000)
    assert.deepEqual(names(peer), ['warm'])
  })

  it('S3: the reason gives the end of the wait, and other peers are told when the end changes', () => {
    const peer = new LonePeer()
    peer.installed()
    const from = 'peer-n'
    peer.step({ type: 'connected', peer: from })
    peer.step({ type: 'message', from, message: { kind: 'neighbour', what: 'ask', urgent: true } })
    peer.inject({ when: { kind: 'quiet', loadBelow: 5, forMs: HOUR_MS }, constraints: [] })
    const load = (quiet: boolean) => peer.step({ type: 'load', below: 5, quiet })
    const reasons = () => {
      passesBy(peer, 20 * 60_000)
      return [peer.peer.queries.objects.get(OBJECT)!.reason, peer.record!.objects[OBJECT]!.reason]
    }
    load(true)
    const first = 'waits until 2027-01-01T01:00:00Z, 60m in all with fewer than 5 calls per second'
    assert.deepEqual(reasons(), [first, first])
    load(false)
    load(true)
    const second = first.replace('01:00:00', '01:20:00')
    assert.deepEqual(reasons(), [second, second])
  })

  it('S3: the time keeps counting during a pause, through all steps of a schedule', () => {
    const peer = new LonePeer()
    peer.installed()
    const step = { kind: 'after' as const, delayMs: 50 * 60_000 }
    peer.state({ what: 'pause', target: null })
    peer.inject({ when: { kind: 'sequence', of: [step, step] }, constraints: [] })
    passesBy(peer, 100 * 60_000)
    peer.state({ what: 'resume', lifts: peer.world.statements[0]!.hash })
    assert.deepEqual(names(peer), ['warm'])
  })

  it('L5: a retry of a failed upgrade restarts its schedule', () => {
    const peer = new LonePeer()
    waits(peer)
    const { hash } = peer.world.entries[1]!
    peer.passes(HOUR_MS)
    peer.answerAll('warm', 'drain')
    peer.answer('transform', { ok: false, reason: 'it throws' })
    peer.answerAll('abandon', 'start')
    peer.state({ what: 'retry', target: hash, peer: null })
    assert.match(peer.peer.queries.objects.get(OBJECT)!.reason, /^waits until 2027-01-01T02:00:00Z, 60m in all/)
  })
})
