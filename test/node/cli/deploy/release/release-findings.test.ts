/** SPEC Q40: what `deploy` asks and says about the rehearsal of a release, and `undo` of a release that cannot be rolled back. */
import assert from 'node:assert/strict'
import { decideUndo } from '../../../../../node/cli/applications/undo/undo-target.ts'
import { askAboutFindings } from '../../../../../node/cli/deploy/finding-questions.ts'
import { warnOfMissingSpace } from '../../../../../node/cli/deploy/rehearsal-verdict.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { FakeFleet } from '../../fake-fleet.ts'

const LOST = { id: 'IntSet:lost:table:orders', rank: 'data', text: 'table orders: 3 of 9 rows went missing' }
const FAILS = { id: 'IntSet:fails:size', rank: 'failures', text: 'size fails' }

/** Returns the status of a peer that has rehearsed version 2. */
function statusWith(result: object, runs = 1, more = {}): Status {
  const { status } = new FakeFleet()
  const [first] = status.log
  const [peer] = status.peers
  const rehearsals = { IntSet: { version: 2, scope: 'all', findings: [], notes: [], skipped: [], ...result } }
  const objects = { IntSet: { ...peer!.objects['IntSet']!, version: runs } }
  const peers = [{ ...peer!, name: 'web-1', objects, rehearsals, ...more }] as Status['peers']
  return { ...status, log: [first!, { ...first!, version: 2, hash: 'second' }], peers }
}

describe('Q40 the questions about the findings of a rehearsal', () => {
  async function answer(
    ranked: object[],
    answers: (string | undefined)[],
    open = ranked.length,
    accepted = new Set<string>()
  ) {
    const questions: string[] = []
    const ask = async (question: string) => answers[questions.push(question) - 1]
    const status = statusWith({ level: 'data', ranked, totals: { open, accepted: 0, notCompared: 0 } })
    return {
      ids: await askAboutFindings({ out: () => undefined, error: () => undefined, ask }, status, 2, [], accepted),
      questions
    }
  }

  it('show each finding, and accept it for a yes', async () => {
    const { ids, questions } = await answer([FAILS], ['Y'])
    assert.deepEqual(ids, [FAILS.id])
    assert.match(questions.join(), /halted version 2:\n {2}size fails\nInstall it anyway/)
  })

  it('count many findings, and say what a missing rollback means', async () => {
    const many = Array.from({ length: 18 }, (_, at) => ({ id: `IntSet:stored:${at}`, rank: 'values' }))
    const { ids, questions } = await answer([{ ...FAILS, id: 'IntSet:no-rollback' }, ...many], ['yes'])
    assert.equal(ids.length, 19)
    assert.match(questions.join(), /size fails\n {2}and 18 more findings.*\n.*--restore-data.*\nInstall/)
  })

  it('accept nothing by default, or without a terminal', async () => {
    for (const given of ['no', 'yes, but', undefined]) assert.deepEqual((await answer([FAILS], [given])).ids, [])
  })

  it('need an answer of their own for lost data', async () => {
    assert.deepEqual((await answer([LOST, FAILS], ['yes', 'yes'])).ids, [])
    assert.deepEqual((await answer([LOST, FAILS], ['lose data', 'no'])).ids, [])
    const { ids, questions } = await answer([LOST, FAILS], ['lose data', 'yes'])
    assert.deepEqual(ids, [LOST.id, FAILS.id])
    assert.match(questions[0]!, /would lose data:\n {2}table orders: 3 of 9 rows went missing\nTo install/)
  })

  it('leave out what the operator has accepted already', async () => {
    const { ids, questions } = await answer([LOST, FAILS], ['yes'], 2, new Set([LOST.id]))
    assert.deepEqual(ids, [FAILS.id])
    assert.equal(questions.length, 1)
  })

  it('are not asked if the status omits a finding', async () => {
    assert.deepEqual(await answer([FAILS], ['yes'], 2), { ids: [], questions: [] })
  })
})

describe('Q40 undo of a release whose old code failed in the rehearsal', () => {
  function findTarget(status: Status, force = false): number {
    for (const one of status.log) one.application = 'release'
    status.log[0]!.release = { stage: 'cleared' }
    return decideUndo(status, 'IntSet', { force })!.target.version
  }

  it('withdraws the release while no peer has installed it', () => {
    assert.equal(findTarget(statusWith({ isIrreversible: true })), 1)
  })

  it('is refused afterwards, and names the state from before the migration', () => {
    const previousStates = [{ object: 'IntSet', version: 1, until: 2_000_000_000 }]
    const undo = (more: object) => () => findTarget(statusWith({ isIrreversible: true }, 2, more))
    assert.throws(
      undo({ previousStates }),
      /cannot be undone.*web-1.* keeps .* previous\/IntSet\/version-1-until-\* .* 2033-05-18.*upstart undo IntSet --restore-data/s
    )
    assert.throws(undo({}), /cannot be undone.*no peer keeps the state from before the migration/)
    assert.equal(findTarget(statusWith({}, 2)), 1)
    assert.equal(findTarget(statusWith({ isIrreversible: true }, 2), true), 1)
  })
})

describe('Q40 a host that lacks the space to rehearse a release', () => {
  it('is said to halt the roll-out only if the service has data or "migrate"', () => {
    const status = statusWith({}, 1, { rehearsalNeedsMib: { IntSet: 4200 } })
    const installed = { from: 'IntSet', to: 'IntSet', transform: './install.js', ways: [] }
    const warn = (application: object) =>
      warnOfMissingSpace({ classes: [{ ...installed, application }] } as any, status).join()
    assert.match(warn({ data: [] }), /upgrades without a rehearsal/)
    assert.match(warn({ data: ['db'] }), /halts the roll-out/)
    assert.match(warn({ data: [], migrate: ['./migrate'] }), /halts the roll-out/)
  })
})
