import assert from 'node:assert/strict'
import { after, guard, immediately, manual, notWhile } from '../../../src/schedule/dsl.ts'
import type { Condition, Constraint } from '../../../src/schedule/schedule.ts'
import {
  evaluateSchedulingFunction,
  firstDelayOf,
  type SchedulingInput
} from '../../../src/schedule/scheduling-function.ts'
import { decodeMarkers } from '../../../src/upgrade/version-facts.ts'
import { CONSTRAINT_FACTS } from './facts.ts'

const minute = after({ delay: '1m' })
const pause = { reason: { kind: 'pause', sentence: 'paused' }, inMs: 90_000 } as const

const evaluate = (when: Condition, constraints: Constraint[], input: Partial<SchedulingInput>) =>
  evaluateSchedulingFunction(decodeMarkers({ when, constraints }).schedule, {
    facts: CONSTRAINT_FACTS,
    progress: {},
    passedMs: 0,
    pause: undefined,
    isHastened: false,
    stopsService: true,
    isRepair: false,
    ...input
  })

describe('the scheduling function (SPEC S2 to S5)', () => {
  for (const passedMs of [0, undefined])
    it(`S5: hasten skips only the condition, ${passedMs === 0 ? 'with' : 'without'} timers`, () => {
      const hastened = { passedMs, isHastened: true }
      assert.equal(firstDelayOf(evaluate(minute, [], { passedMs })), 60_000)
      assert.equal(firstDelayOf(evaluate(minute, [], hastened)), 0)
      assert.equal(firstDelayOf(evaluate(minute, [], { ...hastened, pause })), 90_000)
      assert.equal(firstDelayOf(evaluate(minute, [notWhile(immediately())], hastened)), Infinity)
    })

  it('S3: the timers run during a pause, and the given progress is unchanged', () => {
    const progress = Object.freeze(evaluate(minute, [], {}).progress)
    const input = { progress, passedMs: 20_000, pause }
    assert.equal(evaluate(minute, [], input).dueMs, 40_000)
    assert.equal(evaluate(minute, [], input).dueMs, 40_000)
  })

  it('a guard reads its evidence only for a due version that is no repair', () => {
    const readsEvidence = (when: Condition, input: Partial<SchedulingInput>) => {
      let hasRead = false
      const evidence = () => {
        hasRead = true
        return []
      }
      evaluate(when, [guard({ failedAbove: 0 })], { ...input, facts: { ...CONSTRAINT_FACTS, evidence } })
      return hasRead
    }
    assert.ok(readsEvidence(immediately(), {}))
    assert.ok(readsEvidence(manual(), { isHastened: true }))
    assert.ok(!readsEvidence(manual(), {}))
    assert.ok(!readsEvidence(immediately(), { isRepair: true }))
  })
})
