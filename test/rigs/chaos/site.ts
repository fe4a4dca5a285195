/** Everything that an episode works with, in the current directory: the hosts, the clients, the author and the command line. */
import { writeFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { isGoodVersion } from '../../../sim/toy/quirks.ts'
import { APPLICATION_DIRECTORY, Author, type Codes, type Draft, SERVICE_DIRECTORY } from './author.ts'
import { ServiceClient } from './clients.ts'
import { type CommandResult, refusalOf } from './command-law.ts'
import { Commands } from './commands.ts'
import { type Code, type Episode, MEMBERS, SERVICES, type Service } from './episode.ts'
import { GROUP, type Host, Hosts } from './hosts.ts'
import { holdsWithin, slowdown } from './patience.ts'
import { FRAGILE_KEY } from './services/sources.ts'
import { judgeTour, RETURNED } from './tour-law.ts'
import { ToyCluster } from './toy-cluster.ts'
import { Trace } from './trace.ts'

const SETUP_MS = 60_000
const CLIENT_PAUSE_MS = 700

export class Site {
  readonly trace = new Trace('trace.txt')
  readonly commands = new Commands(this.trace)
  readonly clients: ServiceClient[] = []
  readonly toy: ToyCluster
  readonly hosts: Hosts
  readonly author: Author
  /** During the recovery, the clients call only when the operator looks at the fleet. */
  isRecovering = false
  /** The number of calls that have come back to their peer. */
  tours = 0
  readonly #hasTours: boolean
  readonly #embedded: readonly number[]
  #drafted = 0

  constructor(episode: Episode) {
    this.#hasTours = episode.tour !== undefined
    this.#embedded = episode.embedded ?? []
    this.toy = new ToyCluster(episode.quirks, this.trace)
    this.hosts = new Hosts(this.toy, this.trace)
    this.author = new Author(episode, this.toy)
  }

  /** Starts a fleet with the first version, and its clients. */
  async open(first: Code): Promise<void> {
    const { commands, hosts } = this
    await this.toy.listen()
    writeFileSync('package.json', '{ "type": "module" }')
    await commands.require('keygen', 'key')
    await commands.require('root', 'new', '--open', '--root', 'key.pub', '--sign', 'key')
    while (hosts.all.length < MEMBERS) await this.addHost()
    await this.author.write({ version: 1, replaces: [] }, { Notes: {}, Files: {}, Toy: first })
    const file = `${SERVICE_DIRECTORY}/v1.upgrade`
    await Promise.all([
      ...hosts.all.map((host) => hosts.start(host)),
      commands.require('pack', `${SERVICE_DIRECTORY}/v1`, '--no-check', '--sign', 'key', '-o', file)
    ])
    await commands.require('wait', '--peers', String(MEMBERS), '--for', '2m')
    await commands.require('roster', '--group', GROUP)
    await commands.require('inject', file)
    for (const client of this.clients.filter(({ service }) => service !== 'Toy' || isGoodVersion(first)))
      if (!(await holdsWithin(SETUP_MS, () => client.write(FRAGILE_KEY))))
        throw new Error(`${client.service} does not start on ${client.host}: ${client.failure}`)
    for (const host of hosts.all) this.startClients(host)
    if (this.#hasTours && !(await holdsWithin(SETUP_MS, () => this.tours > 0)))
      throw new Error('no call of Notes comes back to its peer')
  }

  async addHost(): Promise<Host> {
    const host = await this.hosts.add(this.#embedded.includes(this.hosts.all.length))
    this.clients.push(...SERVICES.map((service) => new ServiceClient(service, host.name, host.ports[service])))
    return host
  }

  /** Reads the status, and tells the judge of law 2 whom the operator's newest roster lists. */
  async readStatus(): Promise<Status | undefined> {
    const status = await this.commands.status()
    for (const roster of status?.rosters ?? []) this.toy.onRoster(roster)
    return status
  }

  clientsOf({ name }: Host): ServiceClient[] {
    return this.clients.filter(({ host }) => host === name)
  }

  startClients(host: Host): void {
    const keepCalling = async (client: ServiceClient): Promise<void> => {
      while (host.role === 'member' && !this.isRecovering) {
        await client.write()
        await this.audit(client)
        await delay(CLIENT_PAUSE_MS * slowdown())
      }
    }
    for (const client of this.clientsOf(host)) this.trace.watch(keepCalling(client))
    if (this.#hasTours) this.trace.watch(this.#keepTouring(host))
  }

  /** One tour follows the other, so that nearly every drain meets one. */
  async #keepTouring(host: Host): Promise<void> {
    const client = this.clientsOf(host).find(({ service }) => service === 'Notes')!
    while (host.role === 'member' && !this.isRecovering) {
      const response = await client.call('tour')
      this.trace.report(judgeTour(host.name, response))
      if (response === RETURNED) this.tours += 1
      else await delay(CLIENT_PAUSE_MS)
    }
  }

  /** Returns whether the client has read all of its writes. */
  async audit(client: ServiceClient): Promise<boolean> {
    const result = await client.audit()
    if (typeof result === 'object') this.trace.report(result)
    return result === 'complete'
  }

  /**
   * Runs `upstart init`, and writes the code of the new version.
   * @param codes the code of some services. Other services in the version get code without a defect.
   */
  async draft(flags: readonly string[], codes: Codes, otherwise: Code = {}): Promise<CommandResult> {
    const result = await this.commands.run('init', ...flags)
    if (result.code !== 0) return result
    const { version, replaces, classes } = result.json as unknown as Draft & { classes: Service[] }
    const again = flags.includes('--again') ? Number(flags[flags.indexOf('--again') + 1]) : undefined
    this.#drafted = version
    await this.author.write(
      { version, replaces, again },
      Object.fromEntries(classes.map((service) => [service, codes[service] ?? otherwise]))
    )
    return result
  }

  /** Commits a release to the repository with the service file. Returns false if no peer tells its number. */
  async commit(code: Code): Promise<boolean> {
    const status = await this.commands.status()
    if (status === undefined) return false
    this.#drafted = status.head.version + 1
    this.author.commit(this.#drafted, code)
    return true
  }

  async correctRelease(...flags: string[]): Promise<void> {
    if (await this.commit({ isCorrected: true })) await this.deploy(APPLICATION_DIRECTORY, ...flags)
  }

  /** Runs `upstart deploy`, and deletes the draft if the version has not reached the fleet. */
  async deploy(...flags: string[]): Promise<CommandResult> {
    const result = await this.commands.run('deploy', ...flags)
    const status = result.json === undefined ? await this.commands.status() : undefined
    if (status !== undefined) this.author.discardAfter(status.head.version)
    // A peer that lagged behind has given the draft the number of a rollback that the fleet already has.
    if (refusalOf(result.output) === 'StaleParent') this.author.discard(this.#drafted)
    return result
  }
}
