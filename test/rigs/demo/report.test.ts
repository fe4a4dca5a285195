import assert from 'node:assert/strict'
import type { AnsweredCount } from '../../../node/peer/status/report/status.ts'
import { type Findings, median, reportOf, reportText, since } from './report.ts'
import { plain } from './view.ts'

const answered = (version: number, running: number, caller: number | null, count = 1): AnsweredCount => ({
  object: 'KV',
  version,
  running,
  caller,
  count
})
const all = [answered(1, 1, 1, 5), answered(1, 2, 1, 4), answered(2, 1, 2, 3), answered(2, 2, 2, 2)]
const waits = { calls: 1, medianMs: 1, p99Ms: 2, longestMs: 3 }

function findings(change: Partial<Findings> = {}, load: Partial<Findings['load']> = {}): Findings {
  return {
    peers: ['a1', 'a2', 'a3'].map((name, index) => ({
      name,
      version: 2,
      serving: true,
      unavailableMs: 100 * (index + 1),
      answered: all
    })),
    load: {
      calls: [
        { version: 1, outcome: 'ok', count: 6 },
        { version: 2, outcome: 'ok', count: 4 }
      ],
      waits: { 1: waits, 2: { ...waits, longestMs: 9 } },
      acknowledged: 10,
      lost: [],
      failures: [],
      repeated: 0,
      ...load
    },
    groupDownMax: 1,
    chaos: null,
    rollOutMs: 1000,
    durationMs: 2000,
    nodeStartMs: 30,
    fsyncMs: 1,
    ...change
  }
}

describe('demo, report', () => {
  it('passes if all peers upgraded, nothing failed or was lost, and at most one member of a group was down', () => {
    const report = reportOf(findings())
    assert.ok(report.held)
    assert.deepEqual(
      [report.peers, report.upgraded, report.version, report.calls, report.failed, report.lostWrites],
      [3, 3, 2, 10, 0, 0]
    )
    assert.deepEqual([report.unavailableMsMedian, report.unavailableMsMax, report.longestWaitMs], [200, 300, 9])
    assert.match(reportText(findings(), report, plain), /all checks passed/)
  })

  const [peer] = findings().peers
  const broken: [string, Findings][] = [
    ['a peer stayed behind', findings({ peers: [{ ...peer!, version: 1 }] })],
    ['a peer does not serve', findings({ peers: [{ ...peer!, serving: false }] })],
    ['two of a group were down', findings({ groupDownMax: 2 })],
    ['a write was lost', findings({}, { lost: ['v1 read null for k, written was "x"'] })],
    [
      'a peer was not called at v2',
      findings({ peers: [{ ...peer!, answered: [answered(1, 2, 1), answered(1, 1, 2)] }] })
    ],
    [
      'no peer at v1 called one at v2',
      findings({ peers: [{ ...peer!, answered: all.filter((one) => one.caller !== 1 || one.running !== 2) }] })
    ],
    ['only clients called', findings({ peers: [{ ...peer!, answered: all.map((one) => ({ ...one, caller: null })) }] })]
  ]
  for (const [what, found] of broken) {
    it(`fails if ${what}`, () => {
      const report = reportOf(found)
      assert.ok(!report.held)
      assert.match(reportText(found, report, plain), /some checks FAILED[\s\S]*✕/)
    })
  }

  it('every call without a result counts as failed, and its outcome is shown', () => {
    const outcomes = ['ok', 'Disallowed', 'OutcomeUnknown', 'Unavailable']
    const calls = outcomes.map((outcome) => ({ version: 1, outcome, count: 2 }))
    const found = findings({}, { calls, failures: ['Unavailable: why'] })
    const report = reportOf(found)
    assert.deepEqual([report.calls, report.failed, report.disallowed, report.outcomeUnknown], [8, 6, 2, 2])
    assert.ok(!report.held)
    assert.match(reportText(found, report, plain), /Disallowed +2 +0[\s\S]*Unavailable: why/)
  })

  it('with kills, the calls between peers are not checked', () => {
    const kill = { peer: 'a1', fault: 'daemon' as const, command: 'warm', text: 'kill -9 of its daemon' }
    const chaos = { seed: 7, kills: [kill] }
    const peers = findings().peers.map((one) => ({ ...one, answered: [] }))
    const report = (groupDownMax: number) => reportOf(findings({ chaos, peers, groupDownMax }, { repeated: 2 }))
    assert.deepEqual([report(1).held, report(1).chaos?.killed.daemon, report(2).held], [true, 1, false])
    assert.match(reportText(findings({ chaos }), report(1), plain), /seed 7: 1 kills \(daemon 1,/)
  })

  it('pairs are grouped by the versions of both nodes, and exclude external clients', () => {
    const { pairs } = reportOf(
      findings({ peers: [{ ...peer!, answered: [...all, answered(1, 1, null, 99), answered(2, 1, 1, 7)] }] })
    )
    assert.deepEqual(
      pairs.map(({ caller, callee, at }) => [caller, callee, at[1], at[2]]),
      [
        [1, 1, 5, 7],
        [1, 2, 4, 0],
        [2, 1, 0, 3],
        [2, 2, 0, 2]
      ]
    )
  })

  it('only calls that were served during the roll-out count', () => {
    const later = [answered(1, 1, 1, 5), answered(1, 2, 1, 4), answered(1, 1, null, 8)]
    assert.deepEqual(since([answered(1, 1, 1, 5), answered(1, 1, null, 3)], later), [
      answered(1, 2, 1, 4),
      answered(1, 1, null, 5)
    ])
  })

  it('the median is the middle value, or the mean of the two middle values', () => {
    assert.deepEqual([median([]), median([3]), median([9, 1]), median([5, 1, 9])], [0, 3, 5, 5])
  })
})
