/** Builds the argument of a custom schedule's function, for use in tests. */
import {
  contextOf,
  type ScheduleContext,
  type ScheduledPeer,
  type ScheduleFacts
} from '../../src/schedule/custom-api.ts'

const SELF: ScheduledPeer = {
  peer: 'peer1',
  group: null,
  labels: {},
  version: 1,
  lowest: 1,
  highest: 1,
  phase: 'idle',
  serving: true,
  failed: null
}

/**
 * Creates a context for testing a custom schedule. Its clock is fixed at `now`.
 * @param facts the facts that matter to the test
 * @default a fleet of one peer at version 1, at time 0
 */
export function scheduleContext(
  facts: Partial<Omit<ScheduleFacts, 'self'>> & { self?: Partial<ScheduledPeer> } = {}
): ScheduleContext {
  return contextOf({
    object: 'Object',
    version: 2,
    place: 0,
    neighbours: [],
    group: [],
    census: { known: 1, run: 0, simulate: 0, failed: 0 },
    approved: false,
    now: 0,
    seed: 1,
    ...facts,
    self: { ...SELF, ...facts.self }
  })
}
