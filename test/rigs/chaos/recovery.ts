/**
 * The end of an episode. No new fault occurs, and no fault ends unless a remedy ends it. When the fleet is healthy, the operator
 * ships one more version, because a group that looks healthy may still be locked.
 */

import { setTimeout as delay } from 'node:timers/promises'
import type { DescribedProblem } from '../../../node/peer/status/problems/problem.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { readLoss } from '../../../node/peer/store/rescue-files.ts'
import { isGoodVersion } from '../../../sim/toy/quirks.ts'
import { SERVICE_DIRECTORY } from './author.ts'
import type { Breach } from './breach.ts'
import type { ServiceClient } from './clients.ts'
import { type Code, SERVICES } from './episode.ts'
import { isUp } from './hosts.ts'
import { NO_WAIT, newestOf } from './operator.ts'
import { patientNow, slowdown } from './patience.ts'
import { heal, type Look, type Recovery } from './recovery-law.ts'
import { RemedyFollower } from './remedy-follower.ts'
import type { Site } from './site.ts'

const LOOK_MS = 1_000
const MAX_DEPLOYS = 3

export class FleetRecovery implements Recovery {
  readonly now = patientNow
  readonly #site: Site
  readonly #follower: RemedyFollower
  /** The build that each client has found at the last look. A client is missing if it could not read its writes. */
  readonly #builds = new Map<ServiceClient, number>()
  #status: Status | undefined
  #summary = ''

  constructor(site: Site) {
    this.#site = site
    this.#follower = new RemedyFollower(site)
  }

  async run(): Promise<Breach | undefined> {
    const site = this.#site
    site.trace.note('THE FAULTS STOP')
    site.isRecovering = true
    for (let deploys = 0; ; deploys++) {
      const breach = await heal(this)
      if (breach !== undefined) {
        await site.commands.run('status', '--verbose')
        return breach
      }
      const isDue = (client: ServiceClient): boolean =>
        client.service === 'Toy' ? this.#codeAt(client)?.isCorrected !== true : !this.#isWell(client)
      const due = new Set([...this.#builds.keys()].filter(isDue).map(({ service }) => service))
      if (due.size === 0) return undefined
      if (deploys === MAX_DEPLOYS)
        return { law: 4, kind: 'no deploy', text: 'the status has no problem, but a good version cannot be deployed' }
      // The fleet may run a checkout of an earlier release, which knows only this spelling.
      const flags = [SERVICE_DIRECTORY, '--running', ...[...due].flatMap((service) => ['--service', service])]
      if ((await site.draft(flags, {}, { isCorrected: true })).code === 0)
        await site.deploy(SERVICE_DIRECTORY, ...NO_WAIT)
    }
  }

  async follow(problems: readonly DescribedProblem[]): Promise<boolean> {
    return this.#status !== undefined && (await this.#follower.followOne(problems, this.#status))
  }

  async look(): Promise<Look> {
    const { hosts, toy, trace } = this.#site
    // Without any peer, there is no status that could have a remedy.
    if (!hosts.members.some(isUp)) await hosts.start(hosts.members[0]!)
    toy.bootstrap()
    await delay(LOOK_MS * slowdown())
    const clients = hosts.members.flatMap((host) => this.#site.clientsOf(host))
    this.#builds.clear()
    await Promise.all(clients.map((client) => this.#probe(client)))
    this.#status = await this.#site.readStatus()
    // The free space belongs to the machine on which the episode runs.
    const problems = this.#status?.fleetProblems?.filter(({ kind }) => kind !== 'disk') ?? []
    const ailment = this.#findAilment(clients)
    const summary = `${ailment ?? 'all members serve'}; problems: ${problems.map(({ key }) => key).join(', ') || 'none'}`
    if (summary !== this.#summary)
      trace.note([summary, ...problems.map(({ text, cause }) => `${text} (${cause})`)].join('\n'))
    this.#summary = summary
    return {
      ailment,
      builds: [...this.#builds].map(([{ host, service }, build]) => `${host} ${service} ${build}`),
      current: problems.filter((one) => !this.#isOver(one)),
      outdated: problems.filter((one) => this.#isOver(one)),
      continuesByItself: this.#status?.continuesByItself === true
    }
  }

  async #probe(client: ServiceClient): Promise<void> {
    const build = await client.call('build')
    if (typeof build === 'number' && (await client.write()) && (await this.#site.audit(client)))
      this.#builds.set(client, build)
  }

  #codeAt(client: ServiceClient): Code | undefined {
    return this.#site.author.versions.get(this.#builds.get(client) ?? 0)?.[client.service]
  }

  #isWell(client: ServiceClient): boolean {
    const code = this.#codeAt(client)
    if (code === undefined || !isGoodVersion(code)) return false
    return (
      client.service !== 'Toy' || code.isCorrected === true || this.#site.toy.wrongHooksOf(client.host).length === 0
    )
  }

  /** Only the upgrade log is taken from the status, because it says what the operator has shipped. */
  #findAilment(clients: readonly ServiceClient[]): string | undefined {
    const { hosts, author } = this.#site
    if (this.#status === undefined) return 'no peer responds'
    const lingering = hosts.all.find((host) => host.role === 'leaving' && isUp(host))
    if (lingering !== undefined) return `${lingering.name} has not left`
    const failing = clients.find((client) => !this.#builds.has(client))
    if (failing !== undefined) return `${failing.service} does not serve on ${failing.host} (${failing.failure})`
    for (const service of SERVICES) {
      const newest = newestOf(this.#status, service)
      const builds = clients.filter((one) => one.service === service).map((one) => this.#builds.get(one)!)
      // A rollback has the code of a version from before the version that it undoes.
      const undone = newestOf({ log: this.#status.log.slice(0, newest - 1) }, service)
      const isRight = author.versions.has(newest) ? builds[0] === newest : builds[0]! < undone
      if (!isRight || new Set(builds).size > 1)
        return `the members run the builds ${builds.join(', ')} of ${service}, whose newest version is ${newest}`
    }
    return undefined
  }

  /** Whether the hosts or the clients contradict a problem. */
  #isOver({ kind, subject, peers }: DescribedProblem): boolean {
    const { hosts } = this.#site
    const named = hosts.members.filter(({ peer }) => peers.includes(peer))
    if (kind === 'unreachable') return named.length === peers.length && named.every(isUp)
    if (kind === 'deleted')
      return named.length > 0 && named.every(({ name }) => readLoss(name, subject.object!) === undefined)
    if (kind !== 'unhealthy') return false
    // A member can be unready because of another member, so all of them have to be well.
    const clients = hosts.members.flatMap((host) => this.#site.clientsOf(host))
    return (
      named.length > 0 && clients.every((one) => one.service !== (subject.object ?? one.service) || this.#isWell(one))
    )
  }
}
