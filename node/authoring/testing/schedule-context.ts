/** Builds the argument of a custom schedule's function, for use in tests. */
import {
  contextOf,
  type ScheduleContext,
  type ScheduledPeer,
  type ScheduleFacts
} from '../../../src/schedule/custom-api.ts'

const SELF: ScheduledPeer = {
  peer: 'peer1',
  group: null,
  labels: {},
  version: 1,
  lowest: 1,
  highest: 1,
  phase: 'idle',
  reachable: true,
  serving: true,
  failed: null
}

/** As on a real peer, an unreachable peer is not serving. */
function completePeer(given: Partial<ScheduledPeer>): ScheduledPeer {
  const peer = { ...SELF, ...given }
  return { ...peer, serving: peer.serving && peer.reachable !== false }
}

/**
 * Creates a context for testing a custom schedule. Its clock is fixed at `now`.
 * @param facts the facts that matter to the test. A peer is reachable and serves version 1, unless its fields say otherwise.
 * @default a fleet of one idle peer at version 1, at time 0
 */
export function scheduleContext(
  facts: Partial<Omit<ScheduleFacts, 'self' | 'neighbours' | 'group'>> & {
    self?: Partial<ScheduledPeer>
    neighbours?: readonly Partial<ScheduledPeer>[]
    group?: readonly Partial<ScheduledPeer>[]
  } = {}
): ScheduleContext {
  const { self = {}, neighbours = [], group = [] } = facts
  return contextOf({
    object: 'Object',
    version: 2,
    place: 0,
    census: { known: 1, run: 0, simulate: 0, failed: 0 },
    approved: false,
    callsPerSecond: 0,
    now: 0,
    seed: 1,
    ...facts,
    self: completePeer(self),
    neighbours: neighbours.map(completePeer),
    group: group.map(completePeer)
  })
}
