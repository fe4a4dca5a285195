/** What follows when `beforeStop` has run, but the old version keeps running. */
import assert from 'node:assert/strict'
import { findUnreversed } from '../../../../../node/peer/daemon/reports/server-report.ts'
import { ClusterMember } from '../cluster-member.ts'

/** Returns a member whose `beforeStop` hook is running, and a function that aborts the upgrade. */
function draining(hooks: { afterAbort?: true }, unit?: string) {
  const member = new ClusterMember({}, unit)
  const entry = member.release({ beforeStop: true, ...hooks })
  member.prepare()
  member.answer('warm')
  assert.deepEqual(member.pending, ['hand-over'])
  return { member, entry, abort: () => member.state({ what: 'abort', target: entry.hash }) }
}

function endAttempt(member: ClusterMember): void {
  member.answer('hand-over', { ok: false, reason: 'abandoned' })
  member.answer('abandon')
}

const problemsOf = ({ peer }: ClusterMember): string[] => [...findUnreversed(peer.queries)].map(({ cause }) => cause)

describe('overlay/rollout: reversing the beforeStop hook', () => {
  it('X7: afterAbort runs once the aborted attempt is over, and is retried until it succeeds', () => {
    const { member, abort } = draining({ afterAbort: true })
    abort()
    assert.deepEqual(member.pending, ['hand-over', 'abandon'])
    endAttempt(member)
    member.answer('after-abort', { ok: false, reason: 'it exited with 1' })
    assert.match(problemsOf(member).join(), /"beforeStop" hook of version 2 has run.*it exited with 1/)
    member.passes(30_000)
    member.answer('after-abort')
    member.reboot()
    member.passes(60_000)
    assert.deepEqual([member.pending, problemsOf(member)], [[], []])
  })

  it('X7: it also runs after a crash of the peer, and a corrected version waits for it', () => {
    const { member, entry, abort } = draining({ afterAbort: true })
    abort()
    member.restart()
    while (member.pending[0] !== 'after-abort') member.answer(member.pending[0]!)
    member.probe(true)
    member.release({}, [entry])
    assert.deepEqual(member.pending, ['after-abort'])
    member.answer('after-abort')
    assert.deepEqual(member.pending, ['copy'])
  })

  it('X7: it does not run between two runs of a hook that responds with "not yet", or after the commit', () => {
    const { member } = draining({ afterAbort: true })
    for (let run = 0; run < 15; run++) {
      member.decline('hand-over')
      member.passes(1000)
    }
    member.answerAll('hand-over', 'drain', 'transform', 'prove', 'serve', 'clean')
    member.probe(true)
    member.passes(60_000)
    assert.deepEqual(member.pending, [])
  })

  it('X7: it runs after a failure of the hook', () => {
    const { member } = draining({ afterAbort: true })
    member.answer('hand-over', { ok: false, reason: 'it timed out' })
    assert.equal(member.holdsPermit, true)
    member.answerAll('after-abort', 'copy')
    assert.equal(member.peer.queries.permit.asking, 0)
  })

  it('X7: it runs when the old version starts again after a failed upgrade', () => {
    const { member } = draining({ afterAbort: true })
    member.answerAll('hand-over', 'drain')
    member.answer('transform', { ok: false, reason: 'it failed' })
    member.answerAll('abandon', 'start', 'clean', 'after-abort')
  })

  it('X7: without the hook, the peer reports the problem until it is restarted', () => {
    const { member, abort } = draining({})
    assert.deepEqual(problemsOf(member), [])
    abort()
    endAttempt(member)
    assert.match(problemsOf(member).join(), /the server may still be drained/)
    member.reboot()
    assert.deepEqual([member.pending, problemsOf(member)], [[], []])
  })

  it('X35: a restart of the peer does not restart a unit, so the problem stays', () => {
    const { member, abort } = draining({}, 'db.service')
    abort()
    endAttempt(member)
    member.reboot()
    assert.match(problemsOf(member).join(), /the server may still be drained/)
  })
})
