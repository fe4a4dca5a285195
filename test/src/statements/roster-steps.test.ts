import assert from 'node:assert/strict'
import { majorityOf, planRosterStep, type VoterState } from '../../../src/statements/roster-steps.ts'

type States = Record<string, VoterState>

/** Each letter is a peer. By default a member has caught up, and any other peer serves without state. */
function plan(from: string, to: string, states: States = {}, number = 2) {
  const stateOf = (peer: string): VoterState => states[peer] ?? (from.includes(peer) ? 'caught-up' : 'empty')
  return planRosterStep({ number, members: [...from] }, [...to], [{ name: 'Seats', stateOf }])
}

/** Follows the plan while the group settles after each step. Returns the rosters, and the cause of an obstacle. */
function follow(from: string, to: string, states: States = {}): string[] {
  const next = plan(from, to, states)
  if ('cause' in next) return [next.cause]
  const members = next.members.join('')
  const lasting = Object.entries(states).filter(([, state]) => state === 'down' || state === 'uninstalled')
  return next.isLast ? [members] : [members, ...follow(members, to, Object.fromEntries(lasting))]
}

describe('the steps from one roster to another (SPEC E1)', () => {
  it('E1: a group grows and shrinks by one member at a time', () => {
    assert.deepEqual(follow('a', 'abc'), ['ab', 'abc'])
    assert.deepEqual(follow('abcde', 'ab'), ['abde', 'abe', 'ab'])
  })

  it('E1: a running member leaves after its successor has joined, and a dead one before', () => {
    assert.deepEqual(follow('a', 'b'), ['ab', 'b'])
    assert.deepEqual(follow('abc', 'abd'), ['abcd', 'abd'])
    assert.deepEqual(follow('abc', 'abd', { c: 'down' }), ['ab', 'abd'])
    assert.deepEqual(follow('abcde', 'abc', { d: 'down', e: 'down' }), ['abce', 'abc'])
  })

  it('E1: the next step waits until a majority has caught up, except under the first roster', () => {
    const obstacle = { cause: 'catching-up', className: 'Seats', peers: ['b'], mayPass: true }
    assert.deepEqual(plan('ab', 'abc', { b: 'voting' }), obstacle)
    assert.partialDeepStrictEqual(plan('ab', 'abc', { b: 'empty' }), { cause: 'no-voters', mayPass: true })
    assert.partialDeepStrictEqual(plan('ab', 'abc', { b: 'voting' }, 1), { isLast: true })
  })

  it('E1: no step is taken towards members that could not serve', () => {
    assert.partialDeepStrictEqual(plan('a', 'ab', { b: 'down' }), { peers: ['b'], mayPass: false })
    assert.partialDeepStrictEqual(plan('a', 'ab', { b: 'uninstalled' }), { peers: ['b'], mayPass: true })
    assert.deepEqual(follow('abc', 'axy', { x: 'down', y: 'down' }), ['too-few-voters'])
    assert.deepEqual(follow('abc', 'ab', { b: 'down' }), ['too-few-voters'])
    assert.deepEqual(follow('abc', 'abcd', { d: 'down' }), ['abcd'])
  })

  it('E12: without a majority, only members that have no state may be dropped', () => {
    const stuck: States = { a: 'voting', b: 'empty', c: 'empty' }
    assert.deepEqual(follow('abc', 'a', stuck), ['a'])
    assert.partialDeepStrictEqual(plan('abc', 'abcd', stuck), { cause: 'no-voters', mayPass: false })
    assert.deepEqual(follow('abc', 'a', { a: 'voting', b: 'down', c: 'down' }), ['no-voters'])
  })

  it('E1: members of earlier releases leave a step unconfirmed', () => {
    assert.deepEqual(plan('ab', 'abcd', { a: 'unreported' }), {
      members: [...'abc'],
      isLast: false,
      isUnconfirmed: true
    })
  })

  it('one roster is enough if no state is at stake, or if the members stay the same', () => {
    assert.partialDeepStrictEqual(planRosterStep({ number: 2, members: ['a'] }, [...'bcd'], []), { isLast: true })
    assert.deepEqual(follow('ab', 'cde', { a: 'empty', b: 'uninstalled' }), ['cde'])
    assert.deepEqual(follow('abc', 'abc', { b: 'down', c: 'down' }), ['abc'])
  })

  it('E1: for all groups of up to five peers, each step changes one member and keeps a majority running', () => {
    const subsets = Array.from({ length: 32 }, (_, bits) => [...'abcde'].filter((_, at) => bits & (1 << at)).join(''))
    for (const down of ['', 'a', 'ab']) {
      const states: States = Object.fromEntries([...down].map((peer) => [peer, 'down']))
      const runs = (members: string): boolean =>
        [...members].filter((peer) => !down.includes(peer)).length >= majorityOf([...members])
      for (const from of subsets.filter(runs))
        for (const to of subsets.filter((one) => one !== '' && one !== from)) {
          const rosters = follow(from, to, states)
          const context = `${from} to ${to} without ${down}: ${rosters}`
          assert.deepEqual(runs(to) ? rosters.at(-1) : rosters, runs(to) ? to : ['too-few-voters'], context)
          for (const [at, members] of runs(to) ? rosters.entries() : []) {
            const changed = [...'abcde'].filter(
              (peer) => members.includes(peer) !== (rosters[at - 1] ?? from).includes(peer)
            )
            assert.ok(changed.length === 1 && runs(members), context)
          }
        }
    }
  })
})
