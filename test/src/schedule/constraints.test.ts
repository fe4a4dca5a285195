import assert from 'node:assert/strict'
import { type ConstraintFacts, evaluateConstraints } from '../../../src/schedule/constraints.ts'
import { after, guard, manual, not, notWhile, rolling, window } from '../../../src/schedule/dsl.ts'
import type { Evidence } from '../../../src/schedule/guard.ts'
import { type Constraint, constraintSchema } from '../../../src/schedule/schedule.ts'
import type { Verdict } from '../../../src/schedule/verdict.ts'
import { decodeMarkers } from '../../../src/upgrade/version-facts.ts'
import { CONSTRAINT_FACTS } from './facts.ts'

const real = (constraints: Constraint[]) => decodeMarkers({ when: manual(), constraints }).schedule.constraints
const judge = (constraints: Constraint[], facts: Partial<ConstraintFacts> = {}, serves = true): Verdict =>
  evaluateConstraints(real(constraints), {}, 0, { ...CONSTRAINT_FACTS, ...facts }, serves)
const sentence = (verdict: Verdict): string => (verdict.go ? 'goes' : verdict.reason.sentence)

const known = (counts: Partial<Evidence>): Partial<ConstraintFacts> => {
  const calls = { calls: 0, failed: 0, expected: 0, before: 0 }
  const peers = { tried: 0, mayRun: 0, failed: 0, failedOutsideSample: 0, run: 0, unhealthy: 0 }
  const none = { of: 'known peers', ...peers, calls, culprits: [] }
  return { evidence: () => [{ ...none, ...counts }] }
}
const members = (serving: number, down: number): Partial<ConstraintFacts> => ({
  groupMembers: () => ({ group: 'g', serving, down })
})

describe('constraints (SPEC S5, S20 to S22)', () => {
  it('S5: an empty list never blocks, and plain `rolling` needs only its permit', () => {
    assert.ok(judge([]).go)
    assert.ok(judge([rolling({ by: 'group', unavailable: 1 })], members(0, 2)).go)
  })

  it('S20: `minimumAlive` counts the other serving members, minus those that may stop at the same time', () => {
    const least = (unavailable: number, minimumAlive: number) => [rolling({ by: 'group', unavailable, minimumAlive })]
    assert.ok(judge(least(1, 2), members(2, 0)).go)
    const verdict = judge(least(1, 2), members(1, 1))
    assert.ok(!verdict.go && verdict.reason.kind === 'rolling' && verdict.inMs === undefined)
    assert.equal(sentence(verdict), 'waits until 2 other members of group g are serving: currently 1')
    // With k = 3, two other peers may stop concurrently; peers already down count towards that.
    assert.ok(!judge(least(3, 2), members(3, 0)).go)
    assert.ok(judge(least(3, 2), members(4, 0)).go)
    assert.ok(judge(least(3, 2), members(3, 1)).go)
    assert.ok(judge(least(3, 2), members(2, 2)).go)
    assert.ok(judge(least(1, 9), members(0, 2), false).go, 'who serves nobody costs no service')
    assert.ok(judge(least(1, 9)).go, 'without a group it is the permit that says so')
  })

  it('S21: `notWhile` blocks while its condition holds, and reports until when', () => {
    const busy = window({ cron: '50 11 * * *', duration: '30m' })
    const during = judge([notWhile(busy)])
    assert.ok(!during.go && during.reason.kind === 'notWhile' && during.inMs === 20 * 60_000)
    assert.equal(sentence(during), 'waits while this condition holds: window, until 2026-11-23T12:20:00Z')
    const free = judge([notWhile(window({ cron: '0 13 * * *', duration: '30m' }))])
    assert.ok(free.go && free.forMs === 60 * 60_000)
    assert.ok(judge([notWhile(busy)], {}, false).go === false, 'it is about more than service')
  })

  it('S21: the timers in `notWhile` keep running, separately from those of the main condition', () => {
    const constraints = real([notWhile(not(after({ delay: '10s' })))])
    const first = evaluateConstraints(constraints, { '': 5 }, 0, CONSTRAINT_FACTS, true)
    assert.ok(!first.go)
    const second = evaluateConstraints(constraints, first.progress, 10_000, CONSTRAINT_FACTS, true)
    assert.ok(second.go)
    assert.equal(second.progress[''], 5)
  })

  it('S21: the verdict says for how long all constraints are satisfied', () => {
    const [early, late] = ['0 13 * * *', '0 14 * * *'].map((cron) => notWhile(window({ cron, duration: '1h' })))
    const verdict = judge([late!, early!])
    assert.ok(verdict.go && verdict.forMs === 3_600_000)
    assert.ok(!judge([late!, notWhile(not(manual())), early!]).go)
  })

  it('S22: a guard halts above a fraction of failures, and names the peers that failed', () => {
    const careful = [guard({ failedAbove: 0.1 })]
    const culprits = [
      { peer: 'peer-000017', what: 'failed', reason: 'A: no health' },
      { peer: 'peer-000018', what: 'unhealthy', reason: 'A: dead' }
    ] as const
    assert.ok(judge(careful, known({ tried: 20, failed: 2 })).go)
    const verdict = judge(careful, known({ tried: 19, failed: 2, culprits }))
    assert.ok(!verdict.go && verdict.reason.kind === 'guard' && verdict.inMs === undefined)
    assert.deepEqual(verdict.reason.peers, ['peer-000017'])
    const halted = 'halted: 2 of 19 known peers that tried the version failed to install it (limit 10%)'
    assert.equal(sentence(verdict), `${halted}; …000017: A: no health`)
    assert.ok(judge(careful, known({ tried: 19, failed: 0, run: 9, unhealthy: 9 })).go)
  })

  it('S22: peers that may have upgraded unnoticed count as successes, unless no failure is allowed', () => {
    const outdated = known({ tried: 20, failed: 8, mayRun: 60 })
    assert.ok(judge([guard({ failedAbove: 0.1 })], outdated).go)
    const halted =
      'halted: 8 of 20 known peers that tried the version failed to install it, and 60 others may have tried it'
    assert.equal(sentence(judge([guard({ failedAbove: 0.09 })], outdated)), `${halted} (limit 9%)`)
    assert.ok(!judge([guard({ failedAbove: 0 })], known({ tried: 1, failed: 1, mayRun: 200 })).go)
    const beside = known({ tried: 20, failedOutsideSample: 15 })
    assert.ok(judge([guard({ failedAbove: 0.1 })], beside).go)
    assert.match(sentence(judge([guard({ failedAbove: 0 })], beside)), /^halted: 15 of 35 known peers/)
  })

  it('S22: a single failing peer causes a halt only if the limit is 0', () => {
    assert.ok(judge([guard({ failedAbove: 0.1 })], known({ tried: 1, failed: 1 })).go)
    assert.ok(!judge([guard({ failedAbove: 0 })], known({ tried: 100, failed: 1 })).go)
    assert.ok(judge([guard({ failedAbove: 0 })], known({ tried: 100 })).go)
    assert.ok(!judge([guard({ unhealthyAbove: 0.5 })], known({ tried: 3, run: 3, unhealthy: 2 })).go)
  })

  it('a guard halts if the failure rate exceeds both the factor and the difference, by more than chance', () => {
    const worse = (calls: number, failed: number, expected: number, before = calls) =>
      judge([guard({ worseThanBaseline: true })], known({ calls: { calls, failed, expected, before } }))
    const verdict = worse(1000, 50, 10)
    assert.match(
      sentence(verdict),
      /^halted: 5% of 1000 calls to known peers fail, compared with 1% before the upgrade$/
    )
    assert.ok(worse(1000, 19, 10).go, 'not twice as many')
    assert.ok(worse(1000, 9, 0).go, 'not one per cent more')
    assert.ok(worse(99, 99, 0).go, 'too few calls since')
    assert.ok(worse(1000, 500, 10, 99).go, 'too few calls before')
    assert.ok(worse(100, 4, 1).go, 'two in a hundred more may be chance')
    assert.ok(!worse(100, 20, 1).go)
    assert.ok(worse(1000, 0, 500).go)
    const strict = guard({ worseThanBaseline: { factor: 1, difference: 0, calls: 32 } })
    assert.ok(!judge([strict], known({ calls: { calls: 10_000, failed: 90, expected: 40, before: 10_000 } })).go)
    assert.ok(
      judge([guard({ failedAbove: 0 })], known({ calls: { calls: 99, failed: 99, expected: 0, before: 99 } })).go
    )
    assert.throws(() => guard({ worseThanBaseline: { factor: 0.5 } }), { name: 'Malformed' })
    assert.throws(() => guard({ worseThanBaseline: { calls: 2 } }), { name: 'Malformed' })
    assert.deepEqual(constraintSchema.parse(JSON.parse(JSON.stringify(strict))), strict)
  })

  it('S22: any piece of evidence causes a halt, regardless of the others', () => {
    const [good, bad] = [known({ tried: 90 }), known({ tried: 10, failed: 5 })].map((one) => one.evidence!()[0]!)
    for (const evidence of [
      [good!, bad!],
      [bad!, good!]
    ])
      assert.ok(!judge([guard({ failedAbove: 0.1 })], { evidence: () => evidence }).go)
  })

  it('S1: invalid constraints are rejected both when they are written and when they are parsed', () => {
    assert.throws(() => guard({}), { name: 'Malformed' })
    assert.throws(() => guard({ failedAbove: 1.5 }), { name: 'Malformed' })
    assert.throws(() => guard({ unhealthyAbove: Number.NaN }), { name: 'Malformed' })
    const wrong: unknown[] = [
      { kind: 'guard' },
      { kind: 'guard', failedPerMillion: -1 },
      { kind: 'guard', failedPerMillion: 0.5 },
      { kind: 'notWhile' },
      { kind: 'notWhile', condition: { kind: 'tides' } },
      { kind: 'rolling', by: 'group', unavailable: 1, minimumAlive: 0 }
    ]
    for (const one of wrong) assert.equal(constraintSchema.safeParse(one).success, false, JSON.stringify(one))
    const right = [
      guard({ failedAbove: 0.05, unhealthyAbove: 0 }),
      notWhile(manual()),
      rolling({ by: 'group', unavailable: 2, minimumAlive: 3 })
    ]
    for (const one of right) assert.deepEqual(constraintSchema.parse(JSON.parse(JSON.stringify(one))), one)
  })
})
