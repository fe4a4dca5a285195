/** Follows the remedies in a status on real peers, as an operator would who knows what has happened to the hosts. */
import { globSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { DescribedProblem } from '../../../node/peer/status/problems/problem.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { formatOption, type RemedyOption, type RemedyStep } from '../../../src/remedy.ts'
import { withPrintedCommands } from '../swarm/printed-advice.ts'
import { RemedyChooser } from '../swarm/remedy-chooser.ts'
import { isCorrection } from './author.ts'
import { configurationOf, type Host, isUp } from './hosts.ts'
import { LIMIT, NO_WAIT, newestOf } from './operator.ts'
import type { Site } from './site.ts'

/** A forced stop is exempt from law 2 only while its command runs, so the command must not give up before the stop. */
const FORCED_LIMIT = ['--for', '1m']
/** These commands change nothing. */
const PASSIVE = new Set(['logs', 'explain', 'findings', 'status', 'wait', 'history'])

export class RemedyFollower {
  readonly #site: Site
  /** A peer that is down may be the cause of all other problems. */
  readonly #chooser = new RemedyChooser('unreachable')

  constructor(site: Site) {
    this.#site = site
  }

  /** Follows one option. Returns false if none is left. */
  async followOne(problems: readonly DescribedProblem[], status: Status): Promise<boolean> {
    const choice = this.#chooser.choose(problems, (problem, option) => this.#applies(problem, option))
    if (choice === undefined) return false
    const { problem, option } = choice
    this.#site.trace.note(`REMEDY for ${problem.key}: ${formatOption(option)}`)
    if (isCorrection(option)) await this.#site.correctRelease(...NO_WAIT)
    else for (const step of withPrintedCommands(option)) if (!(await this.#take(problem, step, status))) break
    return true
  }

  #findHosts(peers: readonly string[]): Host[] {
    return this.#site.hosts.all.filter(({ peer }) => peers.includes(peer))
  }

  #applies({ kind, peers, subject, remedy = [] }: DescribedProblem, { action, steps }: RemedyOption): boolean {
    // A moved file is thrown away, so nobody can move it back.
    if (kind === 'deleted' && steps.every(({ command }) => command === null)) return false
    // Data is given up only if no other command can bring it back.
    const rescues = remedy.filter((one) => one.steps[0]?.command?.argv[1] === 'rescue')
    if (steps[0]?.command?.argv.includes('--discard') && rescues.length > 1) return false
    // No version loses data on purpose.
    if (action === 'accept' && this.#site.author.losesData(subject.version!)) return false
    if (action === 'remove-peer')
      return peers.length > 0 && this.#findHosts(peers).every(({ role }) => role !== 'member')
    const hosts = this.#findHosts(peers)
    const isGone = (host: Host): boolean => host.role === 'lost' && !this.#site.hosts.lostMajority.includes(host)
    if (kind === 'unreachable' && hosts.every(isGone)) return false
    // The hosts have neither systemd nor ssh.
    const isPossible = steps.every(
      ({ command }) =>
        command === null || (command.argv[0] === 'upstart' && command.argv[1] !== 'host' && command.blanks.length === 0)
    )
    return isPossible && steps.some(({ command }) => !PASSIVE.has(command?.argv[1] ?? ''))
  }

  /** Returns false if the next steps make no sense. */
  async #take(problem: DescribedProblem, { command, place }: RemedyStep, status: Status): Promise<boolean> {
    const site = this.#site
    const hosts = this.#findHosts(place.at === 'host' && place.peer !== null ? [place.peer] : problem.peers)
    const [, name = '', ...flags] = command?.argv ?? []
    if (name === 'init') return (await site.draft(flags, {}, { isCorrected: true })).code === 0
    if (command === null && (problem.kind === 'unreachable' || problem.kind === 'alone'))
      for (const host of site.hosts.lostMajority.splice(0)) await site.hosts.bringBack(host)
    if (command === null && problem.kind === 'no-majority') await this.#restoreMajority(status)
    else if (command === null) for (const host of hosts) await this.#workByHand(problem.kind, host, status)
    else if (name === 'deploy') await site.deploy(...flags, ...NO_WAIT)
    else if (!PASSIVE.has(name)) await this.#run(name, flags, place.at === 'host' ? hosts : undefined)
    // The operator corrects what `doctor` finds: peers that are down, outdated addresses, and hooks that a change on the host has broken.
    for (const host of name === 'doctor' ? hosts : []) {
      site.toy.setWrongHooks(host.name, [])
      await (problem.kind === 'bootstrap' ? site.hosts.restart(host) : site.hosts.start(host))
    }
    return true
  }

  async #run(name: string, flags: readonly string[], places: readonly Host[] | undefined): Promise<void> {
    const { commands, toy, hosts } = this.#site
    const stops = name === 'restart' || name === 'maintain' || name === 'rescue'
    if (name === 'rescue' && (flags.includes('--use-copy') || flags.includes('--discard')))
      for (const client of (places ?? []).flatMap((host) => this.#site.clientsOf(host)))
        if (client.service === flags[0]) client.forget(() => true)
    const only = flags.includes('--host') ? flags[flags.indexOf('--host') + 1]! : ''
    const named = hosts.members.filter((host) => host.name === only || host.peer.endsWith(only))
    const forced = stops && flags.includes('--force') ? (places ?? named) : []
    const limit = forced.length > 0 ? FORCED_LIMIT : stops || flags.includes('--wait') ? LIMIT : []
    const args = [name, ...limit, ...flags]
    const ends = forced.map((host) => toy.exempt(host.name))
    if (places === undefined) await commands.run(...args)
    for (const host of places ?? [])
      await commands.spawn(args, { UPSTART_PEER_CONFIG: configurationOf(host), UPSTART_CONTEXT: 'none' })
    for (const end of ends) end()
  }

  async #restoreMajority({ rosters }: Status): Promise<void> {
    const { absent, needed, remaining } = rosters[0]!.lostMajority!
    const { hosts, commands } = this.#site
    for (const host of this.#findHosts(absent).slice(0, needed - remaining)) await hosts.bringBack(host)
    await commands.run('wait', '--peers', String(hosts.members.filter(isUp).length), ...LIMIT)
  }

  /** A step without a command has only words, so the kind of the problem says what the operator does. */
  async #workByHand(kind: string, host: Host, status: Status): Promise<unknown> {
    const { hosts, toy } = this.#site
    if (kind === 'unreversed')
      return await this.#site
        .clientsOf(host)
        .find(({ service }) => service === 'Toy')!
        .call('undrain')
    // The files that have replaced the open ones are older copies of them, and have no writes to recover.
    if (kind === 'displaced')
      return globSync(`${host.name}/objects/**/*.displaced-*`).map((path) => rmSync(path, { force: true }))
    if (kind === 'restored') return rmSync(join(host.name, 'restored.json'), { force: true })
    if (kind === 'retired' || kind === 'listener')
      return await hosts.moveClients({ Notes: newestOf(status, 'Notes'), Files: newestOf(status, 'Files') })
    if (kind === 'unhealthy' || kind === 'rolled-back' || kind === 'restart-withheld') toy.setWrongHooks(host.name, [])
    // A peer that starts gets the current members as its bootstrap addresses.
    return await (kind === 'unhealthy' || kind === 'bootstrap' ? hosts.restart(host) : hosts.start(host))
  }
}
