/** The end of a server's upgrade: until when it can be undone, and when `finish` runs. */
import assert from 'node:assert/strict'
import type { Schedule } from '../../../../../src/schedule/schedule.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'
import { B, C, ClusterMember } from '../cluster-member.ts'

const AGREED = { version: 2, finish: { [OBJECT]: { version: 2, step: 'agreed' as const } } }

describe('overlay/rollout: the downgrade of a server', () => {
  it('X8: a version without a rule is undone even after all members have run it', () => {
    const member = new ClusterMember()
    const undone = member.upgrade()
    member.others({ version: 2 })
    member.release({}, [undone], 1)
    assert.deepEqual(member.pending, ['copy'])
  })

  it('X8: "never" refuses the rollback, also on an unready member, which still takes a repair', () => {
    const member = new ClusterMember()
    const undone = member.release({ undo: 'never' })
    member.install()
    const rollback = member.release({}, [undone], 1)
    member.assertWaits('downgrade')
    member.release({}, [undone, rollback])
    assert.deepEqual(member.pending, ['warm'])
  })

  it('X8: "never" also holds on a new member that was restarted while it installed that version', () => {
    const member = new LonePeer()
    member.past = false
    const when = { kind: 'immediately' } as const
    member.failing.add(1)
    member.inject({ when, constraints: [{ kind: 'server' }] })
    while (member.commands.length > 0) member.answerNext()
    const undone = member.inject({ when, constraints: [{ kind: 'server', undo: 'never' }] })
    member.answer('warm')
    member.restart()
    member.answerAll('abandon', 'transform', 'prove', 'serve', 'clean')
    member.inject({ when, constraints: [{ kind: 'server' }, { kind: 'downgrade', to: 1 }] }, [undone])
    assert.deepEqual([member.commands, member.peer.queries.versionVector[OBJECT]!.why?.kind], [[], 'downgrade'])
  })

  it('X8: "while-mixed" needs a member that knows the rollback and has not run the version', () => {
    const member = new ClusterMember()
    const undone = member.upgrade({ undo: 'while-mixed' })
    member.others({ version: 2 }, [B])
    member.others({ version: 1, head: 2 }, [C])
    member.release({}, [undone], 1)
    member.assertWaits('downgrade')
    member.others({ version: 1 }, [C])
    assert.deepEqual(member.pending, ['copy'])
  })

  it('X8: a member that has taken the rollback is such a witness, but one that joined at it or runs an unknown version is not', () => {
    const member = new ClusterMember()
    const undone = member.upgrade({ undo: 'while-mixed' })
    member.others({ version: 2 })
    member.release({}, [undone], 1)
    member.others({ version: 4, head: 4 }, [B])
    member.assertWaits('downgrade')
    member.others({ version: 3 }, [C])
    member.assertWaits('downgrade')
    member.others({ version: 3, rolledBack: { [OBJECT]: 3 } }, [C])
    assert.deepEqual(member.pending, ['copy'])
  })

  for (const [rule, isWitness] of [
    [{}, true],
    [{ undo: 'while-mixed' }, false],
    [{ finish: true }, false]
  ] as const)
    for (const isRepair of [false, true])
      it(`X8: a member that joined at the ${isRepair ? 'repair' : 'successor'} of ${JSON.stringify(rule)} is ${isWitness ? 'a' : 'no'} witness for the rollback of both`, () => {
        const member = new LonePeer()
        member.past = false
        const when = { kind: 'immediately' } as const
        const release = (constraints: Schedule['constraints'], replaces?: Entry[]) => {
          const entry = member.inject({ when, constraints }, replaces)
          while (member.commands.length > 0) member.answerNext()
          return entry
        }
        member.failing.add(1).add(2)
        release([{ kind: 'server' }])
        const missed = release([{ kind: 'server', ...rule }])
        const first = release([{ kind: 'server' }], isRepair ? [missed] : undefined)
        release([{ kind: 'server' }, { kind: 'downgrade', to: 1 }], [first])
        assert.equal(member.peer.queries.versionVector[OBJECT]!.version, 4)
        member.restart()
        const { rolledBack, joinedAfter } = member.peer.queries.annexOf(member.peer.queries.id)
        assert.deepEqual([rolledBack?.[OBJECT], joinedAfter?.[OBJECT]], isWitness ? [4, undefined] : [undefined, 2])
      })

  it('X8: a member that joined late and has taken the rollback is a witness only for the versions since then', () => {
    const member = new ClusterMember()
    const undone = member.upgrade({ undo: 'while-mixed' })
    member.others({ version: 2 })
    member.release({}, [undone], 1)
    member.others({ version: 3, joinedAfter: { [OBJECT]: 2 } }, [C])
    member.others({ version: 2, joinedAfter: { [OBJECT]: 1 } }, [B])
    member.assertWaits('downgrade')
    member.others({ version: 3, joinedAfter: { [OBJECT]: 1 } }, [B])
    assert.deepEqual(member.pending, ['copy'])
  })

  for (const undo of ['never', 'while-mixed'] as const)
    for (const isRepair of [false, true])
      it(`X8: "${undo}" still holds after ${isRepair ? 'a repair' : 'the next version'} and a restart`, () => {
        const member = new ClusterMember()
        const strict = member.upgrade({ undo })
        member.others({ version: 2 })
        const lenient = member.upgrade({}, isRepair ? [strict] : undefined)
        member.others({ version: 3 })
        member.reboot()
        member.probe(true)
        member.release({}, isRepair ? [lenient] : [strict, lenient], 1)
        member.assertWaits('downgrade')
      })

  it('X8: the rule of a version that this member has skipped does not apply', () => {
    const member = new ClusterMember()
    const strict = member.release({ undo: 'never' })
    member.answer('copy', { ok: false, reason: 'its check has failed' })
    member.answer('abandon')
    const repair = member.upgrade({}, [strict])
    member.release({}, [repair], 1)
    assert.deepEqual(member.pending, ['copy'])
  })
})

describe('overlay/rollout: finish', () => {
  function ordered() {
    const member = new ClusterMember()
    const entry = member.upgrade({ finish: true })
    member.orderFinish(entry)
    return { member, entry }
  }

  it('X9: without the statement it does not run, and the next version waits', () => {
    const member = new ClusterMember()
    member.upgrade({ finish: true })
    member.others(AGREED)
    member.release()
    member.assertWaits('unfinished')
  })

  it('X9: it runs when all members are ready and have agreed, until it has succeeded once', () => {
    const { member } = ordered()
    member.others(AGREED, [B])
    member.others({ version: 2 }, [C])
    member.assertWaits('finish', [C])
    member.others({ ...AGREED, serving: false }, [C])
    member.assertWaits('finish', [C])
    member.others(AGREED)
    member.decline('finish')
    member.passes(1000)
    assert.deepEqual(member.pending, ['finish'])
    member.reboot()
    member.probe(true)
    member.answer('finish')
    member.reboot()
    member.probe(true)
    assert.deepEqual(
      [member.pending, member.peer.queries.annexOf('peer-a').finish],
      [[], { [OBJECT]: { version: 2, step: 'done' } }]
    )
  })

  it('X9: a member on an unknown later version has not agreed, because that version may be the rollback', () => {
    const { member } = ordered()
    member.others({ version: 3, head: 3 }, [C])
    member.others(AGREED, [B])
    member.assertWaits('finish', [C])
    member.release()
    assert.deepEqual(member.pending, ['finish'])
  })

  it('X9: a member that knows no version yet has not agreed, because it may install an older one', () => {
    const { member } = ordered()
    member.others({ head: 0 }, [C])
    member.others(AGREED, [B])
    member.assertWaits('finish', [C])
  })

  it('X9: a member that has agreed is downgraded only if another member will never agree', () => {
    const { member, entry } = ordered()
    member.others({ version: 2 })
    member.release({}, [entry], 1)
    member.assertWaits('downgrade')
    member.others({ version: 3 }, [C])
    member.assertWaits('downgrade')
    member.others({ version: 3, rolledBack: { [OBJECT]: 3 } }, [C])
    assert.deepEqual(member.pending, ['copy'])
  })

  it('X9: a rollback cannot go back past a finished version', () => {
    const { member, entry } = ordered()
    member.others(AGREED)
    member.answer('finish')
    const next = member.upgrade()
    member.others({ version: 1 }, [C])
    member.release({}, [entry, next], 1)
    member.assertWaits('downgrade')
  })
})
