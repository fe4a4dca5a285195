/**
 * The scheduling function of all versions. It keeps the upgrades of peers that share blocks apart, and lets the others upgrade
 * concurrently. It decides from gossip, so it cannot guarantee that two peers never stop together. Only `rolling` does.
 */
import type { ScheduleAnswer, ScheduleContext, ScheduledPeer } from 'upstart-peer'
import { keyOf, listSuccessors } from './ring.ts'

/** Both peers of a pair reach the same result, so exactly one of them waits. */
const goesBefore = (one: ScheduledPeer, other: ScheduledPeer): boolean =>
  one.version === other.version ? one.peer < other.peer : one.version < other.version

export default function apart({ self, group }: ScheduleContext): ScheduleAnswer {
  if (group.length < 2) return { wait: 'the ring needs three members' }
  // A block that was written to a complete ring has its other replicas on one of these pairs.
  const ring = listSuccessors(group, keyOf(self.peer))
  const pairs = [-2, -1, 0].map((first) => [ring.at(first)!, ring.at(first + 1)!])
  if (pairs.some((pair) => pair.every(({ serving }) => !serving)))
    return { wait: 'this is the last replica of some blocks' }

  // Peers before upstart-peer 0.8.0 do not supply `reachable`.
  const partners = pairs.flat().filter(({ reachable }) => reachable !== false)
  const awaited = partners.find((partner) => !partner.serving || goesBefore(partner, self))
  if (awaited !== undefined) return { wait: `it is the turn of ${awaited.peer}` }
  return { go: true }
}
