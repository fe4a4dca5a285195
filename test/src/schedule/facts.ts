/** Default facts for a peer that knows no other peers; tests override what they need. */
import assert from 'node:assert/strict'
import type { ConstraintFacts } from '../../../src/schedule/constraints.ts'

export const NOON = Date.parse('2026-11-23T12:00:00Z')

export const CONSTRAINT_FACTS: ConstraintFacts = {
  approved: false,
  others: () => assert.fail('no condition here looks at others'),
  served: () => 0,
  now: NOON,
  labels: {},
  place: () => 0.5,
  random: () => 0.5,
  customAnswer: () => assert.fail('no condition here is of code'),
  clockError: () => undefined,
  isQuiet: () => undefined,
  locks: [],
  classes: () => [],
  evidence: () => [],
  groupMembers: () => undefined
}
