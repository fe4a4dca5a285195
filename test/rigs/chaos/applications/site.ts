/** Everything that an episode with applications works with, in the current directory. */

import { resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { isSwitching } from '../../../../node/peer/status/report/peer-status.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { awaitsOperator } from '../../../../src/schedule/verdict.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { CommandResult } from '../command-law.ts'
import { Commands } from '../commands.ts'
import { holdsWithin, slowdown } from '../patience.ts'
import { Trace } from '../trace.ts'
import { Author, type Edition } from './author.ts'
import { RowClient } from './client.ts'
import { APPLICATIONS, type Application, type ApplicationEpisode, FIRST_HOSTS } from './episode.ts'
import { Hosts } from './hosts.ts'
import { VolumeLedger, volumeOf } from './volume-law.ts'

export const NO_WAIT = ['--for', '1ms']

const CLIENT_PAUSE_MS = 400
const POLL_MS = 500
/** How long a host may take for the releases that it can install, and for serving again. */
const LIMIT_MS = 90_000
/** A roll-out counts as over when the fleet has looked the same for so many polls. */
const POLLS_AT_REST = 3

export class Site {
  readonly trace = new Trace(resolve('trace.txt'))
  readonly commands = new Commands(this.trace)
  readonly hosts = new Hosts(this.trace)
  readonly clients: RowClient[] = []
  readonly authors: Readonly<Record<Application, Author>>
  /** The formats on which a rehearsal has shown the earlier code to fail, and that a host has served afterwards. */
  readonly irreversible = { Shelf: new Set<number>(), Mail: new Set<number>() }
  readonly #directory = process.cwd()
  readonly #volumes = new Map<Application, VolumeLedger>()
  readonly #embedded: readonly number[]
  readonly #unconfinedHost: number | undefined

  constructor({ habits, unconfinedHost, embedded = [] }: ApplicationEpisode) {
    this.#embedded = embedded
    this.#unconfinedHost = unconfinedHost
    for (const application of APPLICATIONS.filter((one) => habits[one].hasVolume))
      this.#volumes.set(application, new VolumeLedger(volumeOf(application)))
    this.authors = { Shelf: new Author('Shelf', habits.Shelf), Mail: new Author('Mail', habits.Mail) }
  }

  /** Starts a fleet with the first release of both applications, in which each host has a row. */
  async open(): Promise<void> {
    await this.commands.require('keygen', 'key')
    await this.commands.require('root', 'new', '--open', '--root', 'key.pub', '--sign', 'key')
    while (this.hosts.all.length < FIRST_HOSTS) await this.addHost()
    await this.commands.require('wait', '--peers', String(FIRST_HOSTS), '--for', '2m')
    for (const application of APPLICATIONS) await this.runIn(application, 'deploy', ...NO_WAIT)
    for (const client of this.clients)
      if (!(await holdsWithin(LIMIT_MS, () => client.acknowledged > 0)))
        throw new Error(`${client.application} does not start on ${client.host.name}: ${client.failure}`)
  }

  async addHost(): Promise<void> {
    const volumes = [...this.#volumes.values()].map(({ directory }) => directory)
    const index = this.hosts.all.length
    const sandbox = index === this.#unconfinedHost ? 'none' : 'bwrap'
    const host = await this.hosts.add(volumes, sandbox, this.#embedded.includes(index))
    for (const application of APPLICATIONS.filter((one) => one in host.ports)) {
      const client = new RowClient(application, host, this.#volumes.get(application))
      this.clients.push(client)
      this.trace.watch(this.#keepCalling(client))
    }
  }

  async #keepCalling(client: RowClient): Promise<never> {
    for (;;) {
      if (client.host.isUp) await client.write()
      if (client.host.isUp) await client.browse()
      await delay(CLIENT_PAUSE_MS * slowdown())
    }
  }

  /** Runs a command in the directory of an application. The operator runs only one command at a time. */
  async runIn(application: Application, ...args: string[]): Promise<CommandResult> {
    this.trace.note(`$ cd ${application.toLowerCase()}`)
    process.chdir(this.authors[application].directory)
    try {
      return await this.commands.run(...args)
    } finally {
      process.chdir(this.#directory)
    }
  }

  /** Waits until the running hosts have done what they do without an operator. Returns whether they have. */
  async settle(): Promise<boolean> {
    let last = ''
    let polls = 0
    const isAtRest = async (): Promise<boolean> => {
      const status = await this.commands.status()
      const view = status === undefined ? undefined : this.#viewAtRest(status)
      polls = view === last ? polls + 1 : 1
      last = view ?? ''
      return polls >= POLLS_AT_REST
    }
    const hasSettled = await holdsWithin(LIMIT_MS, isAtRest, POLL_MS * slowdown())
    this.trace.note(hasSettled ? `at rest: ${last}` : `NOT at rest:\n${(await this.commands.run('status')).output}`)
    return hasSettled
  }

  /** Describes the running hosts, or returns undefined if one of them is still at work. */
  #viewAtRest(status: Status): string | undefined {
    const views: string[] = []
    for (const { application, host } of this.clients.filter((one) => one.host.isUp)) {
      const peer = status.peers.find(({ peer }) => peer === host.daemon.peer)
      const record = peer?.objects[application]
      if (peer === undefined || record === undefined || peer.missed || peer.head.version < status.head.version)
        return undefined
      const isDue = record.why !== undefined && !awaitsOperator(record.why)
      if (isSwitching(record) || record.phase === 'fetching' || isDue) return undefined
      if (!record.serving && record.reason === '') return undefined
      views.push(`${application} ${record.version} on ${host.name}${record.why ? ` (${record.why.kind})` : ''}`)
    }
    return views.join(', ')
  }

  /** Returns the commit that a version ships or restores, or undefined if it belongs to another application. */
  async findEdition(status: Status, application: Application, hash: string): Promise<Edition | undefined> {
    const [upgrade] = (await this.commands.readManifest(hash)).classes
    if (upgrade!.to !== application) return undefined
    const { kind, repeats } = decodeVersion(upgrade!)
    if (kind === 'rollback') return await this.findEdition(status, application, status.log[repeats! - 1]!.hash)
    return this.authors[application].editionOf(status.log.find((one) => one.hash === hash)!.description)
  }

  /** Returns the number of the commit that a host claims to run, if the status tells it. */
  async #findClaimed({ application, host }: RowClient): Promise<number | undefined> {
    const status = await this.commands.status()
    const record = status?.peers.find(({ peer }) => peer === host.daemon.peer)?.objects[application]
    const logged = status?.log.find(({ version }) => version === record?.version)
    return logged && (await this.findEdition(status!, application, logged.hash))?.number
  }

  /** Returns whether the application has described its files. */
  async #auditInstallation(client: RowClient): Promise<boolean> {
    const found = await client.readInstallation()
    if (found === undefined) return false
    const place = `${client.application} on ${client.host.name} (edition ${found.edition})`
    this.trace.report(client.trees.judge(found, this.authors[client.application].trees.get(found.edition)!))
    if (client.volume !== undefined && !found.hasVolume)
      this.trace.report({ law: 1, kind: 'the volume is absent', text: `${place} cannot write to its volume` })
    // The status lags behind a host that is switching.
    const agrees = async (): Promise<boolean> =>
      (await this.#findClaimed(client)) === found.edition || (await client.list())?.edition !== found.edition
    if (!(await holdsWithin(LIMIT_MS, agrees, POLL_MS)))
      this.trace.report({ law: 1, kind: 'another commit runs', text: `${place} is not the commit of its version` })
    return true
  }

  /** Judges the volumes, and the rows and the code of the running hosts. @returns the clients that could not read what they are owed */
  async audit(): Promise<RowClient[]> {
    for (const volume of this.#volumes.values()) this.trace.report(volume.judge())
    const unread: RowClient[] = []
    for (const client of this.clients.filter(({ host }) => host.isUp)) {
      await client.readJobs()
      this.trace.report(client.jobs.judge(client.host.kills))
      const owed = client.ledger.listOwed()
      const listing = await client.list()
      if (listing !== undefined)
        this.trace.report(client.ledger.judge(owed, listing, this.irreversible[client.application]))
      const isRead = listing === undefined ? owed.length === 0 : await this.#auditInstallation(client)
      if (!isRead) unread.push(client)
    }
    return unread
  }

  /** Brings all hosts back, and reads every row. A row that cannot be read is not known to exist. */
  async close(): Promise<void> {
    for (const host of this.hosts.all) await this.hosts.start(host)
    const hasSettled = await this.settle()
    let unread: RowClient[] = []
    const isRead = async (): Promise<boolean> => {
      unread = await this.audit()
      return unread.length === 0
    }
    if (!(await holdsWithin(LIMIT_MS, isRead, POLL_MS))) {
      const [{ application, host, failure }] = unread as [RowClient]
      const text = `${application} on ${host.name} does not serve its rows: ${failure}`
      await this.commands.run('status')
      return this.trace.report({ law: 1, kind: 'rows cannot be read', text })
    }
    for (const { application, host, jobs } of this.clients)
      if (jobs.count > 0) this.trace.note(`${application} on ${host.name} has begun ${jobs.count} jobs`)
    if (!hasSettled) throw new Error('the fleet does not come to rest, so rows may still be lost')
  }
}
