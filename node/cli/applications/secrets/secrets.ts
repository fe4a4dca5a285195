/**
 * Implements `upstart secrets` (SPEC C68). All hosts are examined before any is changed. Then each host gets the file and its restart
 * before the next host gets the file, so a faulty file reaches only one of them. The hosts keep all the state, so an interrupted
 * command can be run again.
 */

import { Refusal, toRefusal, UsageRefusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import { advise, formatOption, option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import type { Signer } from '../../../../src/trust/keys.ts'
import { ReleaseHistory } from '../../../authoring/application/release-history.ts'
import { isAtLeast } from '../../../authoring/application/release-hosts.ts'
import type { ServiceFile } from '../../../authoring/application/service-file.ts'
import { type FleetContext, peerOfHost } from '../../../fleet/context-file.ts'
import type { SecretsHost, SecretsState, WantedSecrets } from '../../../fleet/secrets-host.ts'
import { forEachConcurrently } from '../../../fleet/ticket-survey.ts'
import { listAwaitedRuns } from '../../../operator/applications/migration-runs.ts'
import { findRemovedName } from '../../../operator/rollout/upgrade-end.ts'
import { isFormerMember } from '../../../operator/status/absent-hosts.ts'
import { findFailure, isGone, isSwitching } from '../../../operator/status/peer-status.ts'
import type { PeerStatus, Status } from '../../../operator/status/status.ts'
import { oneLine } from '../../../os/text-layout.ts'
import type { Invocation } from '../../command.ts'
import { type Answer, EXIT_CODES } from '../../command-output.ts'
import { FleetReader } from '../../fleet/deploy/release/fleet-reader.ts'
import { PracticeFleet } from '../../fleet/practice/practice-fleet.ts'
import { Steps } from '../../fleet/steps.ts'
import type { FleetOptions } from '../../fleet-selection.ts'
import { conflict, readSigners } from '../../options.ts'
import { restart } from '../../rollout/restart.ts'
import type { PlannedOrder } from '../../rollout/restart-plan.ts'
import { listTargets, type Target, toTarget } from '../service-targets.ts'
import {
  CHOOSE_ANOTHER,
  listDeployedNames,
  readSecrets,
  readsFile,
  readWanted,
  refuseSharedFile,
  selectService
} from './secrets-input.ts'

export interface SecretsOptions extends FleetOptions {
  service?: string
  host?: string[]
  previous?: boolean
  /** The timeout for each host, in milliseconds. */
  for: number
}

/** How often the status is read during a restart. */
const POLL_MS = 500
/** A peer that has not applied a permission after this long takes its permissions from a flag or a variable. */
const RELOAD_MS = 30_000
/** The first release whose peers can restart a service while a member of their group is offline. */
const PASSES_OFFLINE = '0.6.0'

/** A host that has responded. */
interface Examined extends Target {
  host: SecretsHost
  isRunning: boolean
  state: SecretsState
}

/**
 * - `written`: The file has changed, and the service reads it when it starts.
 * - `not updated`: The host, or its peer, could not be reached or changed.
 * - `failed`: The service has not restarted, which ends the command.
 * - `not begun`: The command has ended before it was the turn of this host.
 */
type HostOutcome = 'unchanged' | 'written' | 'restarted' | 'not updated' | 'failed' | 'not begun'

interface HostResult {
  outcome: HostOutcome
  reason?: string
}

interface SecretsPlan {
  service: ServiceFile
  history: ReleaseHistory
  /** The path on the hosts, and the names that the deployed releases require. */
  wanted: WantedSecrets
  /** The argument of the command, and its contents. It is undefined with `--previous`. */
  source: { path: string; contents: Buffer } | undefined
}

const NOT_BEGUN: HostResult = { outcome: 'not begun' }
const notUpdated = (reason: string): HostResult => ({ outcome: 'not updated', reason: oneLine(reason) })

class SecretsChange {
  readonly #steps: Steps<SecretsOptions>
  readonly #context: FleetContext
  readonly #plan: SecretsPlan
  readonly #results = new Map<Target, HostResult>()
  /** The hosts whose file this command has replaced, or found replaced, and that can return to the previous one. */
  readonly #returnable: string[] = []
  /** The exit code of a restart that has not succeeded. */
  #failure: number | undefined
  #signers: readonly Signer[] | undefined

  constructor(steps: Steps<SecretsOptions>, context: FleetContext, plan: SecretsPlan) {
    this.#steps = steps
    this.#context = context
    this.#plan = plan
  }

  async run(): Promise<Answer> {
    const targets = this.#selectTargets()
    const hosts = await this.#examine(targets)
    for (const one of hosts) this.#refuseWrongFile(one)
    if (this.#plan.source === undefined) await this.#checkPrevious(hosts)
    // A missing key must not leave a file behind that waits for its restart.
    if (hosts.some(({ peer }) => this.#readsFile(peer))) await this.#readSigners()
    for (const one of hosts.toSorted((a, b) => this.#rankOf(a) - this.#rankOf(b))) {
      const result = this.#failure === undefined ? await this.#update(one).catch(toRefusal) : undefined
      const target = targets.find(({ name }) => name === one.name)!
      if (result !== undefined)
        this.#results.set(target, result instanceof Refusal ? notUpdated(result.problem) : result)
    }
    return this.#report(targets)
  }

  #selectTargets(): Target[] {
    const context = this.#context
    const { service, history } = this.#plan
    const { status } = history.fleet
    const named = this.#steps.options.host?.map((name) => {
      const listed = context.hosts.find((one) => one.name === name || one.ssh === name)
      if (listed !== undefined) return listed
      throw new Refusal('Usage', `${name} is not a host in the fleet ${context.name}`, {
        fix: `its hosts are ${context.hosts.map((one) => one.name).join(', ')}`
      })
    })
    if (named !== undefined) return [...new Set(named)].map((listed) => toTarget(context, status, listed))
    const targets = listTargets(context, status, service)
    if (targets.length > 0) return targets
    throw new UsageRefusal('NoHost', `no host would run ${service.settings.name}`, {
      fix: 'choose a host with --host NAME'
    })
  }

  async #examine(targets: readonly Target[]): Promise<Examined[]> {
    this.#steps.begin('examining the hosts')
    const found = new Map<Target, Examined>()
    const examine = async (target: Target, host: SecretsHost): Promise<undefined> => {
      const { isRunning } = await host.identify()
      found.set(target, { ...target, host, isRunning, state: await host.inspect(this.#plan.wanted.file) })
    }
    await forEachConcurrently(targets, async (target) => {
      const { host } = target
      const refusal = host instanceof Refusal ? host : await examine(target, host).catch(toRefusal)
      if (refusal !== undefined) this.#results.set(target, notUpdated(refusal.problem))
    })
    return targets.flatMap((target) => found.get(target) ?? [])
  }

  /** Before its first release, only the host knows whose file it is. */
  #refuseWrongFile({ name, state: { hazard, owner } }: Examined): void {
    const { service, history, wanted } = this.#plan
    if (hazard !== undefined)
      throw new Refusal('UnsafePath', `nothing was sent, because on ${name}, ${hazard}`, { fix: 'correct that there' })
    if (owner === undefined || owner === service.settings.name) return
    if (findRemovedName(history.fleet.status, [owner]) !== undefined) return
    throw new Refusal('WrongSecrets', `nothing was sent, because ${wanted.file} on ${name} belongs to ${owner}`, {
      fix: `${CHOOSE_ANOTHER}; if ${owner} no longer uses it, delete ${wanted.file}.owner on that host`
    })
  }

  async #checkPrevious(hosts: readonly Examined[]): Promise<void> {
    // After a change that has stopped halfway, the hosts that it has not reached would go back one change too far.
    if (this.#steps.options.host === undefined && new Set(hosts.map(({ state }) => state.checksum)).size > 1)
      throw new UsageRefusal('SecretsDiffer', 'nothing was changed, because the hosts do not all have the same file', {
        fix: 'name each host that should return to its previous file with --host NAME'
      })
    for (const { name, host } of hosts) {
      const fault = await host.findPreviousFault(this.#plan.wanted)
      if (fault === undefined) continue
      throw new Refusal('WrongSecrets', `nothing was changed, because on ${name}, ${fault}`, {
        fix: [option('repair', null, step('send a correct file', upstart`secrets FILE`))]
      })
    }
  }

  /**
   * A file that has already failed on one host must not take down a second one, and a service that is down has nothing to lose. A
   * host that cannot try the file gets it last.
   */
  #rankOf({ state, peer, isRunning }: Examined): number {
    if (!isRunning || peer?.missed === true || !this.#readsFile(peer)) return 3
    if (state.isPending) return 0
    return peer!.objects[this.#plan.history.object]!.serving ? 2 : 1
  }

  #readsFile(peer: PeerStatus | undefined): boolean {
    const { history, wanted } = this.#plan
    const version = peer?.objects[history.object]?.version ?? 0
    // A version that was deployed during this command may read the file too.
    return version >= history.nextVersion || readsFile(history, version, wanted.file)
  }

  async #readSigners(): Promise<readonly Signer[]> {
    this.#signers ??= await readSigners(this.#steps.signingFor('operator'))
    return this.#signers
  }

  async #update(one: Examined): Promise<HostResult> {
    const { name, host } = one
    const { service, wanted, source } = this.#plan
    const { file } = wanted
    this.#steps.begin(`${name}: writing ${file}`)
    const { isPending, hasPrevious } = await (source === undefined
      ? host.restorePrevious(file)
      : host.write(file, service.settings.name, source.contents))
    if (isPending && hasPrevious) this.#returnable.push(name)
    // A peer that waits for the permission goes on at once, so the file has to be there first.
    await host.allow(file)
    await this.#renewPracticePeer(one)
    if (!isPending) return { outcome: 'unchanged' }
    // The file stays pending, so that it does not count as the last good one before the service has worked with it.
    if (!one.isRunning) return { outcome: 'written', reason: 'its peer is not running' }
    const result = await this.#restart(host)
    if (result.outcome === 'written' || result.outcome === 'restarted') await host.confirm(file)
    return result
  }

  /** A practice peer that an earlier release has started does not know its directory for secrets. */
  async #renewPracticePeer({ name, host }: Examined): Promise<void> {
    if (host.listed.ssh !== undefined) return
    const fleet = new PracticeFleet(this.#steps, this.#context)
    const peer = fleet.peerOf(name)
    if (!(await peer.ignoresSecrets())) return
    await fleet.restart(name, peer.readFile())
    this.#steps.addFallbacks(this.#context.addresses)
  }

  async #restart(host: SecretsHost): Promise<HostResult> {
    const id = peerOfHost(host.listed)
    const postpone = (why: string): HostResult => notUpdated(`it has the file, but was not restarted, because ${why}`)
    const status = await this.#awaitSettled(id)
    if (typeof status === 'string') return postpone(status)
    const peer = status.peers.find((one) => one.peer === id && !one.missed)
    if (peer === undefined) return postpone('its peer cannot be reached')
    if (!this.#readsFile(peer)) return { outcome: 'written' }
    const waitsBecause = this.#findReasonToWait(peer)
    if (waitsBecause !== undefined && this.#needsOfflineMember(status, peer))
      return postpone(`a host is offline, and ${waitsBecause}`)
    const { connect, options, terminal } = this.#steps
    const member = { peer: id, signers: await this.#readSigners() }
    let ordersSent = 0
    const beforeOrder = async (planned: PlannedOrder): Promise<void> => {
      if (waitsBecause === undefined) await host.markOrder(this.#plan.wanted.file, planned)
      ordersSent += 1
    }
    const order = { ...options, member, beforeOrder, again: true, note: 'new secrets', interval: POLL_MS }
    const answer = await restart(connect, this.#plan.history.object, order, terminal).catch(toRefusal)
    if (!(answer instanceof Refusal) && answer.json['outcome'] === 'done') return { outcome: 'restarted' }
    // A host that was lost before its first order has stopped nothing, so the others go on.
    const isLost = answer instanceof Refusal && ['Unreachable', 'HostFailed'].includes(answer.code)
    if (isLost && ordersSent === 0) return postpone(answer.problem)
    // A service that keeps crashing needs the operator too, but exit code 5 means that the other hosts have gone on.
    const isLate = !(answer instanceof Refusal) && answer.json['outcome'] === 'time is over'
    this.#failure = isLate ? EXIT_CODES['time is over'] : 1
    return {
      outcome: 'failed',
      reason: oneLine(answer instanceof Refusal ? answer.message : `${answer.json['reason']}`)
    }
  }

  /** Says why a restart on this peer has to wait for offline members, if it has to (S53). */
  #findReasonToWait(peer: PeerStatus): string | undefined {
    const { service, history } = this.#plan
    // A first version has no constraints in its schedule, and the service file may not have been deployed yet.
    const schedules = [service.settings.schedule, history.newest?.upgrade.schedule]
    const constraints = schedules.flatMap((schedule) => schedule?.constraints ?? [])
    if (constraints.some(({ kind }) => kind === 'rolling')) return 'the schedule has "rolling"'
    return isAtLeast(peer, PASSES_OFFLINE) ? undefined : `its peer is older than upstart-peer ${PASSES_OFFLINE}`
  }

  /** A service that is down needs no permit. */
  #needsOfflineMember(status: Status, { group, objects }: PeerStatus): boolean {
    if (group === null || objects[this.#plan.history.object]?.serving !== true) return false
    const members = status.peers.filter((one) => one.group === group && !isFormerMember(status, one))
    return members.some((one) => one.missed && !isGone(one))
  }

  /**
   * Waits while a peer installs a version, which may have read the earlier file, and until it has reloaded its permissions.
   * @returns the status, or the obstacle
   */
  async #awaitSettled(id: string): Promise<Status | string> {
    const { history, wanted } = this.#plan
    const findInstallation = ({ objects: { [history.object]: record } }: PeerStatus): string | undefined =>
      record !== undefined && isSwitching(record) ? `it is installing version ${record.target}` : undefined
    const findRefusal = ({ faults = [] }: PeerStatus): string | undefined =>
      faults.some(({ kind, fields }) => kind === 'permission' && fields?.['need'] === wanted.file)
        ? `its peer does not allow ${wanted.file}`
        : undefined
    const allowed = await this.#awaitPeer(id, RELOAD_MS, findRefusal)
    return typeof allowed === 'string' ? allowed : await this.#awaitPeer(id, this.#steps.options.for, findInstallation)
  }

  /** An unreachable peer is not waited for. */
  async #awaitPeer(
    id: string,
    boundMs: number,
    findObstacle: (peer: PeerStatus) => string | undefined
  ): Promise<Status | string> {
    let found: Status | string = ''
    const obstacle = await this.#steps.waitUntilClear(boundMs, async () => {
      const status = await this.#steps.statusAt(this.#steps.options.peer ?? [])
      found = status instanceof Refusal ? 'no peer responds' : status
      const peer = status instanceof Refusal ? undefined : status.peers.find((one) => one.peer === id && !one.missed)
      return peer && findObstacle(peer)
    })
    return obstacle ?? found
  }

  #report(targets: readonly Target[]): Answer {
    const { service, wanted } = this.#plan
    const hosts = targets.map((one) => ({ name: one.name, ...(this.#results.get(one) ?? NOT_BEGUN) }))
    const isComplete = hosts.every(({ outcome }) => outcome !== 'not updated')
    const code = this.#failure ?? (isComplete ? 0 : EXIT_CODES['waits for you'])
    const outcome = Object.entries(EXIT_CODES).find(([, one]) => one === code)?.[0] ?? 'failed'
    const lines = [...Map.groupBy(hosts, describeResult)].map(
      ([text, all]) => `${all.map(({ name }) => name).join(', ')}: ${text}`
    )
    const remedy = this.#advise(hosts)
    const title = `${code === 0 ? '' : `${outcome}: `}the secrets of ${service.settings.name} in ${wanted.file}`
    const json = { outcome, service: service.settings.name, file: wanted.file, hosts, remedy }
    return { json, text: [title, ...lines].join('\n'), next: remedy.map(formatOption), code }
  }

  #advise(hosts: readonly ({ name: string } & HostResult)[]): Remedy {
    const { service, source } = this.#plan
    const { service: path, host: named = [] } = this.#steps.options
    const selection = (names: readonly string[]): string[] => [
      ...(path === undefined ? [] : ['--service', path]),
      ...names.flatMap((name) => ['--host', name])
    ]
    const again = upstart`secrets ${source?.path ?? '--previous'} ${selection(named)}`
    const namesOf = (wanted: HostOutcome): string[] => hosts.flatMap((one) => (one.outcome === wanted ? one.name : []))
    const [failed] = namesOf('failed')
    if (failed === undefined) {
      const left = namesOf('not updated')
      if (left.length > 0) return [option('retry', `once ${formatSome(left)} can be updated`, step('run', again))]
      return this.#adviseOnRelease()
    }
    const back = upstart`secrets --previous ${selection(this.#returnable)}`
    const canReturn = source !== undefined && this.#returnable.length > 0
    return [
      option(
        'inspect',
        null,
        step('see its output', upstart`logs ${service.settings.name} --host ${failed} --no-follow`)
      ),
      ...(canReturn ? [option('roll-back', 'to return to the previous file', step('run', back))] : []),
      option('retry', 'once the cause is corrected', step('run', again))
    ]
  }

  /** A host does not try a version again by itself once it has failed there, as it does if a listed name is missing. */
  #adviseOnRelease(): Remedy {
    const { newest, object, fleet } = this.#plan.history
    if (newest === undefined) return advise('proceed', '', upstart`deploy ${this.#steps.options.service ?? []}`)
    const failedRun = listAwaitedRuns(fleet.status).find(({ run }) => run.object === object && run.state === 'failed')
    if (failedRun !== undefined) {
      const { version } = failedRun.upgrade
      const when = `if "migrateOnce" of version ${version} has failed because of its secrets`
      return [option('retry', when, step('run it again', upstart`migrate-again ${version}`))]
    }
    const hasFailed = ({ peer }: Target): boolean => findFailure(peer?.objects[object], newest.version) !== undefined
    if (![...this.#results.keys()].some(hasFailed)) return []
    const when = `if version ${newest.version} has failed because of its secrets`
    return [option('retry', when, step('try it again', upstart`retry ${newest.version}`))]
  }
}

const TEXTS: Readonly<Record<HostOutcome, string>> = {
  unchanged: 'unchanged',
  written: 'written, for the next start',
  restarted: 'written and restarted',
  'not updated': 'NOT updated',
  failed: 'written, but the restart has not succeeded',
  'not begun': 'left as it was'
}

const describeResult = ({ outcome, reason }: HostResult): string =>
  reason === undefined ? TEXTS[outcome] : `${TEXTS[outcome]} (${reason})`

export async function sendSecrets(invocation: Invocation, paths: string[], options: SecretsOptions): Promise<Answer> {
  const [path, ...others] = paths
  // Further arguments may be secrets, which commander's own message could repeat.
  if (others.length > 0 || (path === undefined && options.previous !== true))
    throw new Refusal('Usage', 'the command takes one file', { fix: 'pass a file with lines like NAME=value' })
  if (path !== undefined && options.previous === true) throw conflict('--previous sends no file')
  const { context } = invocation
  if (context === undefined)
    throw new Refusal('Usage', `no context file lists the hosts of the fleet of ${options.root}`, {
      fix: 'run this command in the directory where you ran "upstart fleet new", or pass --context FILE'
    })
  const service = await selectService(options.service)
  const wanted = readWanted(service)
  const steps = new Steps(invocation, options)
  await using reader = new FleetReader(steps)
  const history = new ReleaseHistory(await reader.read(service.settings.name), service.settings.name)
  refuseSharedFile(history, wanted)
  const names = await listDeployedNames(history, wanted.file)
  const source = path === undefined ? undefined : { path, contents: await readSecrets(service, path, names) }
  return await new SecretsChange(steps, context, { service, history, wanted: { ...wanted, names }, source }).run()
}
