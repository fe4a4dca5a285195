import assert from 'node:assert/strict'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { VoterWatch } from '../../../../node/peer/daemon/reports/voting-reports.ts'

/** A member of a replicated class, whose responses and clock the test sets. */
function createMember() {
  const member = {
    now: 0,
    roster: { number: 2, members: ['a', 'b'] },
    process: {},
    standing: { stage: 'joined', votes: true },
    round: (): Promise<null> => Promise.resolve(null)
  }
  const watch = new VoterWatch({
    self: 'a',
    roster: () => member.roster,
    process: () => member.process,
    serving: () => [],
    call: async (method) => (method === 'replicaLook' ? member.standing : await member.round()),
    onFailure: () => undefined,
    now: () => member.now
  })
  const reportAt = async (now: number) => {
    member.now = now
    if (watch.isUnsettled) await watch.ask()
    await nextTurn()
    return watch.report
  }
  return { member, watch, reportAt }
}

describe("a peer's report on a replicated class (SPEC E1)", () => {
  it('E1: only a round that succeeds after the calls of the previous roster counts', async () => {
    const { member, watch, reportAt } = createMember()
    await reportAt(0)
    assert.deepEqual(await reportAt(9_999), { state: 'voting' })
    member.round = () => Promise.reject(new Error('no majority'))
    assert.deepEqual(await reportAt(10_000), { state: 'voting' })
    member.round = async () => null
    assert.deepEqual(await reportAt(20_000), { state: 'voting', caughtUp: 2 })
    assert.equal(watch.isUnsettled, false)
  })

  it('E1: a round that began under one roster does not count for the next', async () => {
    const { member, reportAt } = createMember()
    const round = Promise.withResolvers<null>()
    member.round = () => round.promise
    await reportAt(0)
    await reportAt(10_000)
    member.roster = { number: 3, members: ['a', 'b', 'c'] }
    await reportAt(11_000)
    round.resolve(null)
    assert.equal((await reportAt(12_000)).caughtUp, 2)
  })

  it('a new process is asked again, and is stuck only once the roster has listed it for a while', async () => {
    const { member, watch, reportAt } = createMember()
    await reportAt(0)
    member.process = {}
    assert.deepEqual(watch.report, { state: 'recovering' })
    member.standing = { stage: 'empty', votes: false }
    member.roster = { number: 3, members: ['b'] }
    await reportAt(0)
    assert.deepEqual(await reportAt(60_000), { state: 'empty' })
    member.roster = { number: 4, members: ['a', 'b', 'c'] }
    assert.deepEqual(await reportAt(61_000), { state: 'empty' })
    assert.deepEqual(await reportAt(76_000), { state: 'empty', isStuck: true })
  })
})
