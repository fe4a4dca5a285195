/** The order in which the members of a panel go, if a release names some of them, or if some are held or offline. */
import assert from 'node:assert/strict'
import { rearrange } from '../../../../src/overlay/gossip/places.ts'
import { arrangePanel, type Hold } from '../../../../src/overlay/gossip/reachable-panel.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import type { Candidate, Filter, VersionState } from '../../../../src/schedule/peer-sample.ts'
import { MILLION } from '../../../../src/schedule/schedule.ts'

describe('the places of a release that names hosts', () => {
  const listPlaces = (peers: string[], among: number): number[] => [
    ...peers.map((peer) => rearrange({ kind: 'firstHosts', peers, among }, peer, 0.9)),
    ...[0, 0.5].map((drawn) => rearrange({ kind: 'firstHosts', peers, among }, 'other', drawn))
  ]

  it('S69: give each named host the share of one host, and spread the other hosts evenly over the rest', () => {
    assert.deepEqual(listPlaces(['b'], 4), [0.125, 0.25, 0.625])
    assert.deepEqual(listPlaces(['b', 'a'], 4), [0.125, 0.375, 0.5, 0.75])
  })

  it('S69: leave room for a host that joins later', () => {
    assert.deepEqual(listPlaces(['a'], 1), [0.25, 0.5, 0.75])
  })
})

interface Member {
  state?: VersionState
  hold?: Hold
  isOffline?: true
  isSwitching?: true
  since?: number
}

const BY_PLACE: Filter = { by: 'place', from: 0, to: MILLION }
const BY_LABEL: Filter = { by: 'label', label: 'ring', values: ['early'] }
const HELD = { hold: 'in force' } as const

/** Returns the order of the members, which are named a, b and c in the order of their places. */
function arrange(filter: Filter, areIndependent: boolean, ...members: Member[]): string {
  const memberOf = (peer: string): Member => members['abc'.indexOf(peer)]!
  const recordOf = (peer: string): ObjectRecord => {
    const { state, isSwitching, since = 1 } = memberOf(peer)
    const version = state === 'runs' || state === 'sick' ? 2 : 1
    return { version, target: 2, phase: isSwitching ? 'transforming' : 'waiting', since } as ObjectRecord
  }
  const candidates = members.map(
    ({ state = 'waits' }, at): Candidate => ({ peer: 'abc'[at]!, place: at / 3, state, reason: '' })
  )
  const arranged = arrangePanel(candidates, filter, {
    version: 2,
    areIndependent,
    recordOf,
    holdOf: (peer) => memberOf(peer).hold,
    isOffline: ({ peer }) => memberOf(peer).isOffline === true
  })
  return arranged.map(({ peer }) => peer).join('')
}

for (const [kind, areIndependent] of Object.entries({ 'a class': false, 'an application': true }))
  describe(`a panel of ${kind}`, () => {
    for (const filter of [BY_PLACE, BY_LABEL]) {
      const order = (...members: Member[]): string => arrange(filter, areIndependent, ...members)

      it(`S70: by ${filter.by}, passes over every held host, unless all are held`, () => {
        for (let held = 0; held < 8; held++) {
          const members = [1, 2, 4].map((bit): Member => (held & bit ? HELD : {}))
          const free = [...'abc'].filter((_, at) => members[at] !== HELD).join('')
          assert.equal(order(...members), free || 'abc')
        }
        assert.equal(order({ ...HELD, state: 'behind' }, {}), 'b')
      })

      it(`S70: by ${filter.by}, keeps a host that had begun before its hold, and its replacement after the hold`, () => {
        const begun: Member[] = [{ state: 'runs' }, { state: 'sick' }, { state: 'failed' }, { isSwitching: true }]
        for (const one of begun) {
          assert.equal(order({ ...HELD, ...one }, {}), 'ab')
          assert.equal(order({ hold: 'ended' }, one, {}), 'bac')
        }
        assert.equal(order({ hold: 'ended' }, {}), 'ab')
      })
    }
  })

describe('a panel', () => {
  it('S70: of a class keeps its order while no member has been held, and keeps its offline members in any case', () => {
    assert.equal(arrange(BY_PLACE, false, { isOffline: true }, { state: 'runs' }), 'ab')
    assert.equal(arrange(BY_PLACE, false, HELD, { isOffline: true }, {}), 'bc')
  })

  it('S54: orders the hosts that have tried the version by the time only if they are independent', () => {
    const members: Member[] = [{ state: 'runs', since: 9 }, { state: 'runs' }, { hold: 'ended' }]
    assert.deepEqual([arrange(BY_PLACE, true, ...members), arrange(BY_PLACE, false, ...members)], ['bac', 'abc'])
  })

  it('S54: of an application leaves out an offline host, unless it has failed or is the last one with the label', () => {
    assert.equal(arrange(BY_PLACE, true, { isOffline: true }, {}), 'b')
    assert.equal(arrange(BY_PLACE, true, { isOffline: true }), '')
    assert.equal(arrange(BY_LABEL, true, { isOffline: true }), 'a')
    assert.equal(arrange(BY_LABEL, true, { isOffline: true }, HELD), 'b')
    for (const state of ['failed', 'sick'] as const)
      assert.equal(arrange(BY_PLACE, true, {}, { state, isOffline: true }), 'ba')
  })

  it('S70: of another service keeps its held hosts, because the callers may reach them', () => {
    assert.equal(arrange({ by: 'class', class: 'Db', version: 2 }, false, HELD, {}), 'ab')
  })
})
