/** Plays an episode: first its steps, and then the liveness mode, in which the operator only follows remedies, or a removal. */

import type { Machine } from '../../../sim/machine/machine.ts'
import { peerName } from '../../../sim/names.ts'
import type { Deed, Episode, ReceiverKill } from '../../../sim/swarm/episode.ts'
import type { Journal } from '../../../sim/swarm/journal.ts'
import { Ambushes } from './ambushes.ts'
import { Commands } from './commands.ts'
import type { SimulatedDaemon } from './daemon.ts'
import { FINDING_IDS } from './daemon.ts'
import { recover } from './liveness.ts'
import { playRemoval } from './removal.ts'
import { Site } from './site.ts'

/** The time that new peers get to find each other. */
const JOINING_MS = 5000

/** @param Daemon lets a test plant a defect */
export function play(episode: Episode, Daemon?: typeof SimulatedDaemon): Journal {
  const site = new Site(episode, Daemon)
  const commands = new Commands(site)
  const take = (deed: Deed): void => {
    site.journal.note(`STEP ${JSON.stringify(deed)}`)
    if (isDisturbance(deed)) site.cluster.isPrimaryAway = false
    perform(site, commands, deed)
  }
  const ambushes = new Ambushes(site, take)
  try {
    site.wait(JOINING_MS)
    commands.run('roster')
    if (episode.side !== undefined) commands.deploySide()
    if (episode.side?.kind === 'aborted application') commands.run('abort')
    commands.deploy(episode.first)
    for (const { atMs, ambush, ...deed } of episode.steps) {
      ambushes.waitUntil(atMs)
      if (site.journal.breaches.length > 0) return site.journal
      if (ambush === undefined) take(deed)
      else ambushes.add(ambush, deed)
    }
    ambushes.finish()
    if (episode.removal === undefined) recover(site, commands)
    else playRemoval(site, commands, take)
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
  'lose-majority',
  'exclude',
  'readmit',
  'join',
  'kill-server',
  'hang-server',
  'kill-peer',
  'cut-power',
  'stop-unit',
  'break-hook'
])

/** Whether a step can give a replica a fault of its own, or hide the primary's planned stop from it. */
const isDisturbance = (deed: Deed): boolean =>
  FAULTS.has(deed.what) ||
  (deed.what === 'maintain' && deed.isForced) ||
  (deed.what === 'deploy' && (deed.isInterrupted || deed.kill !== undefined))

function perform(site: Site, commands: Commands, deed: Deed): void {
  const { hosts, cluster, runner, fleet, episode } = site
  switch (deed.what) {
    case 'deploy':
      return deploy(site, commands, deed)
    case 'reload':
      return commands.run('restart', '--reload')
    case 'retire':
      return commands.run('retire', `${Math.max(0, site.newest - 1)}`)
    case 'accept':
      return commands.run('accept', ...(deed.only ?? []).flatMap((rank) => ['--only', FINDING_IDS[rank]]))
    case 'hold':
      return commands.run('hold', peerName(deed.node))
    case 'join':
    case 'readmit':
      for (const { node, isListed } of cluster.members) {
        const machine = fleet.machines[node]!
        if (deed.what === 'join' && node >= episode.members) machine.isSwitchedOff = false
        if (!isListed && !machine.up) giveContact(site, machine)
        if (!isListed && !site.leavers.has(node) && (deed.what === 'readmit' || !machine.departed))
          hosts.bringBack(node)
      }
      return deed.isUnlisted ? undefined : hosts.after(JOINING_MS, () => commands.run('roster'))
    case 'leave':
    case 'lose':
    case 'exclude':
      if (!keepsMajority(site) || fleet.machines[deed.node]!.isSwitchedOff) return
      if (deed.what === 'lose' || (deed.what === 'exclude' && !deed.isMistaken)) hosts.destroy(deed.node)
      if (deed.what === 'lose') return
      commands.run(deed.what, peerName(deed.node))
      // The command exits only after its peer has stored the statement.
      return site.wait(100)
    case 'roster':
      commands.run(deed.what)
      // The toy cluster takes the new members at once. Only `lose-majority` destroys hosts that a roster still needs.
      return site.wait(1000)
    case 'lose-majority':
      return loseMajority(site, commands, deed)
    case 'maintain':
      for (const { node } of cluster.members) if ((deed.node ?? node) === node) hosts.maintain(node, deed)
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

/** `host add` gives a new peer the address of a member that exists. With only destroyed hosts as contacts, nobody would learn of it. */
function giveContact({ cluster, fleet }: Site, { init }: Machine): void {
  const members = cluster.listed.map(({ node }) => fleet.machines[node]!).filter(({ departed }) => !departed)
  const [first] = members
  if (first === undefined || members.some(({ id }) => init.bootstrap.some(({ peer }) => peer === id))) return
  init.bootstrap = [...init.bootstrap, { peer: first.id, addresses: first.init.addresses }]
}

/** Whether a majority of the first roster remains if one more member goes. A group of one counts with the size that it grows to. */
function keepsMajority({ cluster, fleet, episode }: Site): boolean {
  const size = Math.max(3, episode.members)
  const remaining = cluster.listed.filter(({ node }) => node < size && !fleet.machines[node]!.departed)
  return 2 * (remaining.length - 1) > size
}

function loseMajority(site: Site, commands: Commands, deed: Extract<Deed, { what: 'lose-majority' }>): void {
  const { listed } = site.cluster
  if (!keepsMajority(site)) return
  const lost = [...listed, ...listed].slice(deed.node, deed.node + Math.ceil(listed.length / 2))
  site.lostMajority.push(...lost.map(({ node }) => node))
  for (const { node } of lost) site.hosts.destroy(node)
  if (deed.excludes) for (const { node } of lost) commands.run('exclude', peerName(node))
}

function deploy(site: Site, commands: Commands, deed: Extract<Deed, { what: 'deploy' }>): void {
  if (deed.replaces) commands.run('abort')
  site.wait(100)
  const { kill } = deed
  commands.deploy(deed.code, kill && ((bundle) => killReceiver(site, commands.contacted!, bundle, kill)))
  const { contacted } = commands
  // Within these milliseconds, the peer stores the version and begins to pass it on.
  if (deed.isInterrupted && contacted !== undefined)
    site.hosts.after(site.now % 20, () => site.hosts.killPeer(contacted.index, JOINING_MS))
}

/** After a kill during the upload, the command sends the version to another peer. */
function killReceiver(
  site: Site,
  receiver: Machine,
  bundle: string,
  { after, downMs, isDestroyed }: ReceiverKill
): void {
  const strike = (): void => {
    site.journal.note(`${receiver.id} is killed while it receives or passes on a version`)
    if (isDestroyed && keepsMajority(site)) site.hosts.destroy(receiver.index)
    else site.hosts.killPeer(receiver.index, downMs)
  }
  if ('ms' in after) return site.hosts.after(after.ms, strike)
  for (let index = 0; index < after.pieces; index++) receiver.storePiece(bundle, index)
  strike()
}
