/** Plays an episode: first its steps, and then the liveness mode, in which the operator only follows remedies. */

import { peerName } from '../../../sim/names.ts'
import type { Deed, Episode } from '../../../sim/swarm/episode.ts'
import type { Journal } from '../../../sim/swarm/journal.ts'
import { Commands } from './commands.ts'
import type { SimulatedDaemon } from './daemon.ts'
import { FINDING_IDS } from './daemon.ts'
import { recover } from './liveness.ts'
import { Site } from './site.ts'

/** The time that new peers get to find each other. */
const JOINING_MS = 5000

/** @param Daemon lets a test plant a defect */
export function play(episode: Episode, Daemon?: typeof SimulatedDaemon): Journal {
  const site = new Site(episode, Daemon)
  const commands = new Commands(site)
  try {
    site.wait(JOINING_MS)
    commands.run('roster')
    commands.deploy(episode.first)
    for (const { atMs, ...deed } of episode.steps) {
      site.wait(Math.max(0, atMs - site.now))
      if (site.journal.breaches.length > 0) return site.journal
      site.journal.note(`STEP ${JSON.stringify(deed)}`)
      if (isDisturbance(deed)) site.cluster.isPrimaryAway = false
      perform(site, commands, deed)
    }
    recover(site, commands)
  } catch (error) {
    const { stack, message } = error as Error
    site.journal.report('law 5', `a command threw ${stack}`, message)
  }
  return site.journal
}

const FAULTS = new Set<Deed['what']>([
  'restore',
  'leave',
  'lose',
  'exclude',
  'kill-server',
  'hang-server',
  'kill-peer',
  'cut-power',
  'stop-unit',
  'break-hook'
])

/** Whether a step can give a replica a fault of its own, or hide the primary's planned stop from it. */
const isDisturbance = (deed: Deed): boolean =>
  FAULTS.has(deed.what) || (deed.what === 'maintain' && deed.isForced) || (deed.what === 'deploy' && deed.isInterrupted)

function perform(site: Site, commands: Commands, deed: Deed): void {
  const { hosts, cluster, runner, fleet, episode } = site
  switch (deed.what) {
    case 'deploy':
      return deploy(site, commands, deed)
    case 'reload':
      return commands.run('restart', '--reload')
    case 'retire':
      return commands.run('retire', `${fleet.world.entries.length - 1}`)
    case 'accept':
      return commands.run('accept', ...(deed.only ?? []).flatMap((rank) => ['--only', FINDING_IDS[rank]]))
    case 'hold':
      return commands.run('hold', peerName(deed.node))
    case 'join':
      fleet.machines[episode.members]!.isSwitchedOff = false
      hosts.start(episode.members)
      return hosts.after(JOINING_MS, () => commands.run('roster'))
    case 'leave':
    case 'lose':
    case 'exclude':
      // A majority of the first roster always remains.
      if (2 * (countRemaining(site) - 1) <= episode.members) return
      if (deed.what !== 'leave') hosts.destroy(deed.node)
      return deed.what === 'lose' ? undefined : commands.run(deed.what, peerName(deed.node))
    case 'maintain':
      for (const { node } of cluster.listed) if ((deed.node ?? node) === node) hosts.maintain(node, deed)
      return
    case 'restore':
      return hosts.restore(deed.node)
    case 'kill-server':
      return runner.end(deed.node, 'kill', 'it was killed')
    case 'hang-server':
      return cluster.hang(deed.node)
    case 'kill-peer':
      return hosts.killPeer(deed.node, deed.downMs)
    case 'cut-power':
      return hosts.cutPower(deed.node, deed.downMs)
    case 'stop-unit':
      return hosts.stopUnit(deed.node, deed.downMs)
    case 'break-hook':
      for (const member of cluster.members) member.wrongHooks.push(deed)
      return
    default:
      return commands.run(deed.what)
  }
}

const countRemaining = ({ cluster, fleet, episode }: Site): number =>
  cluster.listed.filter(({ node }) => node < episode.members && !fleet.machines[node]!.departed).length

function deploy(site: Site, commands: Commands, deed: Extract<Deed, { what: 'deploy' }>): void {
  if (deed.replaces) commands.run('abort')
  site.wait(100)
  commands.deploy(deed.code)
  const { entrance } = commands
  // Within these milliseconds, the peer stores the version and begins to pass it on.
  if (deed.isInterrupted && entrance !== undefined)
    site.hosts.after(site.now % 20, () => site.hosts.killPeer(entrance.index, JOINING_MS))
}
