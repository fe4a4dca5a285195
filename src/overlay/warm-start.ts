/**
 * Puts a peer that has just started into the state that it would reach by ten minutes of messages in a fleet larger than its view
 * (SPEC M32). Only the simulator does that, since these messages would cost more than the roll-out that is to be tried.
 * `test/sim/fleet/warm-start.test.ts` holds this state against the one that the messages give.
 */
import type { Components } from './components.ts'
import type { Contact } from './membership/passive-view.ts'
import { BEYOND_VIEW } from './protocol/fleet-size.ts'
import type { MessageOf } from './protocol/messages.ts'

/** What a peer has learned of its fleet, but for records: these exist only when all peers have started, and `View.fill` takes them. */
export interface Acquaintance {
  readonly neighbours: readonly string[]
  /** Complete at each neighbour and here. */
  readonly bundles: readonly string[]
  /** Other peers, to replace neighbours by. */
  readonly contacts: readonly Contact[]
  readonly census: readonly MessageOf<'census'>[]
  /** How long after its start its rounds and shuffles have become rare, ms. */
  readonly restsAfterMs: number
}

export function assumeRest(peer: Components, acquaintance: Acquaintance): void {
  const { context, gossip, membership, retention } = peer
  const { neighbours, bundles, contacts, census, restsAfterMs } = acquaintance
  const restsAt = context.time + restsAfterMs
  for (const message of census) gossip.census.onMessage(neighbours[0]!, message, context.time)
  // From here on counts that changed would be sent soon.
  context.fleet = BEYOND_VIEW
  context.connected = neighbours
  context.neighbours = neighbours
  gossip.clock.settle()
  for (const contact of contacts) membership.passive.add({ ...contact, lastSeenAt: restsAt })
  membership.rest(restsAt)
  gossip.antiEntropy.rest(context.time, restsAt)
  for (const bundle of bundles) for (const peer of neighbours) retention.pieces.noteSeeder(peer, bundle)
}
