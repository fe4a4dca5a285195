import assert from 'node:assert/strict'
import type { Done } from '../../../../../src/overlay/protocol/events.ts'
import { OBJECT } from '../../lone-peer.ts'
import { B, ClusterMember } from '../cluster-member.ts'

const KEPT = { keepsProcess: true } as const
const FAILED = { hookFailure: { reason: 'access denied' } }
const WARNED = { hookFailure: { reason: 'access denied', isAdvisory: true } } as const

describe('the assessment of a version of a server', () => {
  let member: ClusterMember
  beforeEach(() => {
    member = new ClusterMember()
    member.keepsData = true
  })
  function report(command: 'copy' | 'warm', fields: Partial<Done>): void {
    member.answer(command, { ok: true, reason: '', ...fields })
    member.exchange()
  }
  function commit(fields: Partial<Done> = KEPT): void {
    member.release({ leader: true, beforeStop: true })
    report('copy', fields)
    report('warm', fields)
    assert.deepEqual([member.pending, member.shown.version], [['serve'], 2])
  }

  it('X26: a kept process needs no permit and no hand-over, and never counts as down', () => {
    member.others({ serving: false, denies: true })
    commit()
    assert.deepEqual([member.shown.serving, member.peer.queries.permit.asking], [true, 0])
    member.answerAll('serve', 'clean')
    assert.deepEqual([member.shown.phase, member.shown.serving], ['idle', true])
  })

  for (const doubt of [WARNED, { isReadyUnproven: true } as const])
    it(`X26: with ${Object.keys(doubt)}, a ready member keeps its process, and the permit until it is ready`, () => {
      commit({ ...KEPT, ...doubt })
      member.probe(false)
      member.answerAll('serve', 'clean')
      assert.equal(member.holdsPermit, true)
      member.probe(true)
      assert.equal(member.holdsPermit, false)
    })

  it('X26: a member whose host has changed since the first look stops only with the permit', () => {
    member.others({ denies: true })
    member.release()
    report('copy', KEPT)
    report('warm', {})
    member.assertWaits('permit')
    member.others({})
    report('warm', {})
    assert.deepEqual([member.pending, member.holdsPermit], [['drain'], true])
  })

  it('X26: a server that exits before the commit is upgraded as usual', () => {
    member.release()
    report('copy', KEPT)
    member.step({ type: 'died', object: OBJECT, attempt: 1, reason: 'it exited' })
    report('warm', KEPT)
    assert.deepEqual(member.pending, ['transform'])
  })

  it('X26: a peer that restarts after the commit starts the new version', () => {
    commit()
    member.reboot()
    member.probe(true)
    assert.deepEqual([member.shown.version, member.shown.phase, member.shown.serving], [2, 'idle', true])
  })

  it('X26: an abort before the commit is obeyed', () => {
    const { hash } = member.release()
    report('copy', KEPT)
    member.state({ what: 'abort', target: hash })
    report('warm', KEPT)
    assert.deepEqual([member.pending, member.shown.version], [['abandon'], 1])
  })

  it('X25: a failed trial fails the version while the server keeps serving', () => {
    member.release()
    report('copy', FAILED)
    assert.deepEqual([member.pending, member.shown.serving], [['abandon'], true])
    assert.match(member.shown.failed[0]!.reason, /access denied/)
  })

  it('X25: only a retry lets a member follow a version that fails its trial but is ready on another member', () => {
    const { hash } = member.release()
    member.others({ version: 2 }, [B])
    report('copy', FAILED)
    member.answer('abandon')
    member.state({ what: 'retry', target: hash, peer: null })
    report('copy', FAILED)
    report('warm', FAILED)
    assert.deepEqual(member.pending, ['drain'])
  })
})
