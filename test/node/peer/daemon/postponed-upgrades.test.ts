/** What a peer reports about an upgrade that its host has postponed (SPEC L20). */
import assert from 'node:assert/strict'
import { NotStarted } from '../../../../node/base/os/not-started.ts'
import { findPostponed } from '../../../../node/peer/daemon/reports/own-reports.ts'
import { partsOf } from '../../../../src/errors.ts'
import { formatRemedy } from '../../../../src/remedy.ts'
import { LonePeer, OBJECT } from '../../../src/overlay/lone-peer.ts'

const QUOTING = 'the "ready" hook exited with code 137: connecting; out of memory'

function postpone(failure: Error) {
  const member = new LonePeer()
  member.installed()
  member.inject({ when: { kind: 'immediately' }, constraints: [] })
  member.answer('warm', { ok: false, again: true, reason: failure.message, parts: partsOf(failure) })
  member.answer('abandon')
  const [problem] = findPostponed(member.peer.queries)
  const { reason } = member.peer.queries.objects.get(OBJECT)!.record()
  return { detail: problem!.detail, fix: problem!.advice && formatRemedy(problem!.advice), reason }
}

describe('the problem of a postponed upgrade', () => {
  it('L20: the output of a hook is never shown as advice', () => {
    assert.deepEqual(postpone(new NotStarted(QUOTING)), { detail: QUOTING, fix: undefined, reason: QUOTING })
  })

  it('L20: the fix of the failure is the advice, and the record states both', () => {
    const fix = 'free up that port'
    assert.deepEqual(postpone(new NotStarted(QUOTING, { fix })), { detail: QUOTING, fix, reason: `${QUOTING}; ${fix}` })
  })
})
