/**
 * Ends an episode with `upstart remove`, in whatever state the steps have left the group, and judges the result (SPEC L30). The hosts
 * themselves check that the data stays intact.
 */
import { peerName } from '../../../sim/names.ts'
import { type Deed, TICK_MS } from '../../../sim/swarm/episode.ts'
import { MINUTE_MS } from '../../../sim/swarm/toy-cluster.ts'
import { OBJECT } from '../../../sim/swarm/toy-runner.ts'
import type { Commands } from './commands.ts'
import type { SimulatedDaemon } from './daemon.ts'
import type { Site } from './site.ts'

/** A planned stop may wait for its canary and its permit. */
const OPENING_MS = 3 * MINUTE_MS
/** A hook may decline for ten minutes, and the peer then manages a stalled unit for another five. */
const ENDING_MS = 20 * MINUTE_MS

export function playRemoval(site: Site, commands: Commands, take: (deed: Deed) => void): void {
  const { afterMs, opening, killsPeerAfterMs } = site.episode.removal!
  const { cluster, hosts, journal } = site
  const sinceMs = site.now
  if (opening !== undefined) take(opening)
  const hasBegun = (): boolean => opening === undefined || (cluster.lastTaking?.atMs ?? 0) >= sinceMs
  while (!hasBegun() && site.now < sinceMs + OPENING_MS) site.wait(TICK_MS)
  site.wait(afterMs)
  if (journal.breaches.length > 0 || !commands.removeService()) return
  cluster.isRemoved = true
  journal.meet('L30: the service is removed')
  journal.note('THE SERVICE IS REMOVED')
  const victim = cluster.lastTaking?.node ?? 0
  if (killsPeerAfterMs !== undefined) hosts.after(killsPeerAfterMs, () => hosts.killPeer(victim, 15 * TICK_MS))
  site.wait(3 * MINUTE_MS)
  // The peers that were down have to learn of the removal when they return.
  for (const { node } of cluster.listed) hosts.start(node)
  site.wait(ENDING_MS)
  for (const { node } of cluster.members) {
    const defect = findDefect(site, node)
    if (defect !== undefined) journal.report('L30', `${peerName(node)} ${defect}`, `a member ${defect}`)
  }
}

function findDefect({ cluster, fleet, runner, episode, leftDown }: Site, node: number): string | undefined {
  const daemonOf = (index: number) => fleet.machines[index]!.peer as SimulatedDaemon | undefined
  const daemon = daemonOf(node)
  if (daemon === undefined || daemon.queries.isAway) return undefined
  if (!daemon.queries.removed.has(OBJECT)) {
    const isInformed = cluster.members.some(
      (other) =>
        daemonOf(other.node)?.queries.removed.has(OBJECT) && daemon.queries.neighbours.has(peerName(other.node))
    )
    return isInformed ? 'has not learned of the removal from its neighbours' : undefined
  }
  if (daemon.queries.objects.size > 0 || daemon.queries.annexOf(daemon.queries.id).removing !== undefined)
    return 'has not ended the service'
  if (episode.service !== 'unit' && cluster.members[node]!.process !== undefined) return 'still runs the server'
  if (runner.isLeftStopped(node) && !leftDown.has(node)) return 'has left its unit stopped without saying so'
  if (
    daemon.queries.outage?.stage !== 'working' &&
    (daemon.queries.outage !== undefined || daemon.queries.permit.holding)
  )
    return 'keeps its outage or its permit'
  const { fleetProblems = [], forecast } = daemon.status()
  const problem = fleetProblems.find(({ subject }) => (subject.object ?? subject.version) !== undefined)
  if (problem !== undefined) return `reports the problem "${problem.kind}" for the removed service`
  return forecast === null ? undefined : 'has a forecast for the removed service'
}
