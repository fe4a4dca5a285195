/** The random operator, who takes the steps of an episode. A command may be refused, as long as it obeys law 5. */

import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { asksForNewCode, readSteps } from '../swarm/printed-advice.ts'
import { APPLICATION_DIRECTORY, SERVICE_DIRECTORY } from './author.ts'
import { type Code, MEMBERS, type Service, type Step } from './episode.ts'
import { GROUP, type Host, isUp } from './hosts.ts'
import { followLastLine } from './last-line.ts'
import { holdsWithin } from './patience.ts'
import { FRAGILE_KEY } from './services/sources.ts'
import type { Site } from './site.ts'
import { StateFaults } from './state-faults.ts'

type StepOf<What> = Extract<Step, { what: What }>

/** The operator's time limit for commands that wait. */
export const LIMIT = ['--for', '10s']
export const NO_WAIT = ['--for', '1s']

const REHEARSAL_MS = 60_000
const POLL_MS = 1_000

export const newestOf = ({ log }: Pick<Status, 'log'>, service: Service): number =>
  log.findLast(({ classes }) => classes.some(({ name }) => name === service))?.version ?? 1

export class Operator {
  readonly #site: Site
  readonly #faults: StateFaults
  readonly #background: Promise<unknown>[] = []
  readonly #backups = new Map<Host, { path: string; beganAtMs: number }>()
  /** When each stopped peer is due to start again. Peers start between steps, so that no two steps control one peer at once. */
  readonly #returns = new Map<Host, number>()

  constructor(site: Site) {
    this.#site = site
    this.#faults = new StateFaults(site)
  }

  async take(step: Step): Promise<void> {
    await delay(step.pauseMs)
    this.#site.trace.note(`STEP ${JSON.stringify(step)}`)
    await this.#perform(step)
    if (step.isAwaited) await Promise.all(this.#background)
    await this.#startPeers(Date.now())
  }

  /** Waits for the steps that are still in progress. */
  async finish(): Promise<void> {
    await this.#startPeers(Number.POSITIVE_INFINITY)
    await Promise.all(this.#background)
  }

  async #startPeers(nowMs: number): Promise<void> {
    for (const [host, dueMs] of this.#returns)
      if (dueMs <= nowMs && this.#returns.delete(host)) await this.#site.hosts.start(host)
  }

  async #perform(step: Step): Promise<unknown> {
    const { commands, hosts, toy } = this.#site
    const { members } = hosts
    const chosen = 'member' in step && step.member !== null ? [members[step.member % members.length]!] : members
    const host = chosen[0]!
    switch (step.what) {
      case 'deploy':
        return await this.#deploy(step)
      case 'release':
        return await this.#release(step)
      case 'interrupted-deploy':
        if (!(await this.#draft(step.service, {}))) return
        await commands.spawn(['deploy', SERVICE_DIRECTORY, ...NO_WAIT], {}, step.lines)
        return await this.#site.deploy(SERVICE_DIRECTORY, ...NO_WAIT)
      case 'undo':
      case 'finish':
      case 'pause':
      case 'resume':
        return await commands.run(step.what)
      case 'abort':
      case 'retry':
      case 'hasten':
        return await this.#decide(step.what)
      case 'accept':
        return await this.#accept(step)
      case 'retire':
        return await this.#retire(step)
      case 'roster':
        return await this.#signRoster()
      case 'hold':
        return await commands.run('hold', host.name)
      case 'restart':
        return this.#begin('restart', step.service, ...LIMIT)
      case 'maintain':
        return chosen.map((one) => this.#maintain(one, step))
      case 'backup':
        return await this.#backUp(host)
      case 'restore':
        return await this.#restore(host)
      case 'delete-files':
        return await this.#faults.deleteFiles(host, step.service, step.how ?? 'delete')
      case 'damage-files':
        return await this.#faults.damageFiles(host)
      case 'copy-data':
      case 'old-copy':
        // No command on a host outlives the return to a snapshot.
        await Promise.all(this.#background)
        return await (step.what === 'copy-data' ? this.#faults.copyData(host) : this.#faults.bringBackCopy(host))
      case 'join':
        return await this.#join(step.count ?? 1)
      case 'readmit':
        return await this.#readmit(step)
      case 'lose-majority':
        return members.length >= MEMBERS && (await this.#loseMajority(step))
      case 'leave':
      case 'exclude':
        // At least two members remain, because law 2 says nothing about a single member.
        return members.length >= MEMBERS && (await (step.what === 'leave' ? this.#leave(host) : this.#exclude(host)))
      case 'kill-peer':
        await hosts.stop(host, step.signal)
        return step.downMs === null ? this.#returns.delete(host) : this.#returns.set(host, Date.now() + step.downMs)
      case 'kill-server':
        return toy.kill(host.name)
      case 'hang-server':
        return toy.hang(host.name)
      case 'break-hook':
        for (const { name } of chosen) toy.setWrongHooks(name, [...toy.wrongHooksOf(name), { ...step, member: null }])
        return
    }
  }

  #begin(...args: string[]): void {
    this.#background.push(this.#site.trace.watch(this.#site.commands.run(...args)))
  }

  async #draft(service: Service, code: Code): Promise<boolean> {
    const isDrafted = async (...flags: string[]): Promise<boolean> =>
      (await this.#site.draft([SERVICE_DIRECTORY, '--running', ...flags], { [service]: code })).code === 0
    // The replacement of an aborted version must also contain the services of that version.
    return (await isDrafted('--service', service)) || (await isDrafted())
  }

  async #deploy({ service, code, replaces, undoesOnFailure, isAwaited }: StepOf<'deploy'>): Promise<void> {
    if (replaces) await this.#decide('abort')
    const flags = [...(undoesOnFailure ? ['--undo-on-failure'] : []), ...(isAwaited ? LIMIT : NO_WAIT)]
    if (await this.#draft(service, code)) await this.#site.deploy(SERVICE_DIRECTORY, ...flags)
  }

  async #release({ code, replaces, undoesOnFailure, lines, isAwaited }: StepOf<'release'>): Promise<void> {
    if (replaces) await this.#decide('abort')
    if (!(await this.#site.commit(code))) return
    if (lines !== null) await this.#site.commands.spawn(['deploy', APPLICATION_DIRECTORY, ...NO_WAIT], {}, lines)
    const flags = [...(undoesOnFailure ? ['--undo-on-failure'] : []), ...(isAwaited ? LIMIT : NO_WAIT)]
    const result = await this.#site.deploy(APPLICATION_DIRECTORY, ...flags)
    this.#site.trace.report(await followLastLine(result, (args) => this.#site.commands.run(...args, ...NO_WAIT)))
    // An author who sees the release fail corrects it at once, so that the later steps meet the correction on its way.
    if (readSteps(result.output).some(asksForNewCode)) await this.#site.correctRelease(...NO_WAIT)
  }

  async #decide(command: 'abort' | 'retry' | 'accept' | 'hasten'): Promise<void> {
    await this.#give(command, (await this.#site.commands.status())?.head.version ?? 1)
  }

  async #accept({ usesRemedy }: StepOf<'accept'>): Promise<void> {
    const { commands, author } = this.#site
    const isLossy = [...author.versions.keys()].some((version) => author.losesData(version))
    let offered: string[][] = []
    // Without this wait, the command would hardly ever meet a finding.
    await holdsWithin(
      isLossy ? REHEARSAL_MS : 0,
      async () => {
        const status = await commands.status()
        offered = (status?.fleetProblems ?? [])
          .flatMap(({ remedy = [] }) => remedy.filter(({ action }) => action === 'accept'))
          .flatMap(({ steps }) => steps.flatMap(({ command }) => (command?.argv[1] === 'accept' ? [command.argv] : [])))
        return offered.length > 0 || status?.continuesByItself !== true
      },
      POLL_MS
    )
    if (!usesRemedy || offered.length === 0) return await this.#decide('accept')
    for (const [, , version, ...flags] of offered)
      await this.#give('accept', Number(version), ...flags, ...(flags.includes('--wait') ? LIMIT : []))
  }

  async #give(command: string, version: number, ...flags: string[]): Promise<void> {
    const { commands, author, clients } = this.#site
    // These two commands tell the fleet to install a version whatever its rehearsal finds.
    const isRisky = command === 'accept' || command === 'hasten'
    const reminders = clients
      .filter(({ service }) => isRisky && author.versions.get(version)?.[service]?.losesData)
      .map((client) => client.forget((key) => key === FRAGILE_KEY))
    const { code, json } = await commands.run(command, String(version), ...flags)
    if (code !== 0 && json?.['injected'] !== true) for (const remind of reminders) remind()
  }

  async #retire({ movesClients }: StepOf<'retire'>): Promise<void> {
    const { commands, hosts } = this.#site
    const status = await commands.status()
    if (status === undefined) return
    if (movesClients) await hosts.moveClients({ Notes: newestOf(status, 'Notes'), Files: newestOf(status, 'Files') })
    await commands.run('retire', String(Math.max(1, status.head.version - 1)))
  }

  #maintain({ name }: Host, { workMs, isForced }: StepOf<'maintain'>): void {
    const work = [
      join(import.meta.dirname, 'services/work.sh'),
      this.#site.toy.journalPort,
      name,
      workMs / 1000,
      isForced
    ]
    this.#begin('maintain', '--data', name, ...LIMIT, ...(isForced ? ['--force'] : []), '--', ...work.map(String))
  }

  async #backUp(host: Host): Promise<void> {
    const beganAtMs = Date.now()
    const path = `backup-${host.name}-${beganAtMs}`
    if ((await this.#site.commands.run('backup', path, '--data', host.name)).code === 0)
      this.#backups.set(host, { path, beganAtMs })
  }

  async #restore(host: Host): Promise<void> {
    const { hosts, commands } = this.#site
    if (!this.#backups.has(host)) await this.#backUp(host)
    const backup = this.#backups.get(host)
    if (backup === undefined) return
    await hosts.stop(host, 'SIGTERM')
    const { code } = await commands.run('restore', backup.path, '--data', host.name, '--replace')
    if (code === 0)
      for (const client of this.#site.clientsOf(host)) client.forget((_, atMs) => atMs >= backup.beganAtMs)
    await hosts.start(host)
  }

  async #signRoster(): Promise<void> {
    const { hosts, commands } = this.#site
    await commands.run('roster', '--group', GROUP, '--members', hosts.members.map(({ peer }) => peer).join(','))
    await this.#site.readStatus()
  }

  async #join(count: number): Promise<void> {
    const { hosts } = this.#site
    if (hosts.members.length > MEMBERS || !hosts.members.some(isUp)) return
    const added: Host[] = []
    while (added.length < count) added.push(await this.#site.addHost())
    await Promise.all(added.map((host) => hosts.start(host)))
    await this.#welcome(added, true)
  }

  async #readmit({ isUnlisted }: StepOf<'readmit'>): Promise<void> {
    const { hosts } = this.#site
    const lost = hosts.all.filter(({ role, mayLeave }) => role === 'lost' && mayLeave !== true)
    for (const host of lost) await hosts.bringBack(host)
    if (lost.length > 0) await this.#welcome(lost, !isUnlisted)
  }

  async #welcome(started: readonly Host[], signsRoster: boolean): Promise<void> {
    const { hosts, commands } = this.#site
    await commands.run('wait', '--peers', String(hosts.members.filter(isUp).length), ...LIMIT)
    if (signsRoster) await this.#signRoster()
    for (const host of started) this.#site.startClients(host)
  }

  async #loseMajority({ member, excludes }: StepOf<'lose-majority'>): Promise<void> {
    const { hosts, commands } = this.#site
    const { members } = hosts
    const lost = [...members, ...members].slice(member, member + Math.ceil(members.length / 2))
    for (const host of lost) await this.#destroy(host)
    hosts.lostMajority.push(...lost)
    if (excludes) for (const { name } of lost) await commands.run('exclude', name, '--group', GROUP)
  }

  async #leave(host: Host): Promise<void> {
    const { toy, hosts, commands } = this.#site
    const endExemption = toy.exempt(host.name)
    host.mayLeave = true
    host.mayLeave = (await commands.run('leave', host.name)).code === 0
    if (host.mayLeave) hosts.remove(host, isUp(host) ? 'leaving' : 'lost')
    endExemption()
  }

  async #exclude(host: Host): Promise<void> {
    await this.#destroy(host)
    await this.#site.commands.run('exclude', host.name, '--group', GROUP)
  }

  async #destroy(host: Host): Promise<void> {
    await this.#site.hosts.stop(host, 'SIGKILL')
    this.#site.hosts.remove(host, 'lost')
  }
}
