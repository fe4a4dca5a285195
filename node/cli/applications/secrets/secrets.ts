/**
 * Implements `upstart secrets` (SPEC C68). All hosts are examined before any is changed. Then each host gets the file, restarts and is
 * judged before the next host gets the file. A host that has got worse returns to its previous file. The hosts keep all the state, so
 * an interrupted command can be run again.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { Refusal, toRefusal, UsageRefusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import { advise, formatOption, option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import { defaultSchedule } from '../../../../src/schedule/dsl.ts'
import { ReleaseHistory } from '../../../authoring/application/release-history.ts'
import { oneLine } from '../../../base/os/text-layout.ts'
import { listAwaitedRuns } from '../../../peer/status/applications/migration-runs.ts'
import { findFailure, listWorkers } from '../../../peer/status/report/peer-status.ts'
import { findRemovedName } from '../../../peer/status/rollout/upgrade-end.ts'
import type { Invocation } from '../../command.ts'
import { type Answer, EXIT_CODES } from '../../command-output.ts'
import { type FleetContext, peerOfHost } from '../../context/context-file.ts'
import { FleetReader } from '../../deploy/release/fleet-reader.ts'
import { Steps } from '../../fleet/steps.ts'
import { forEachConcurrently } from '../../fleet/ticket-survey.ts'
import { conflict } from '../../options.ts'
import { listTargets, type Target, toTarget } from '../service-targets.ts'
import { splitLines } from './secrets-format.ts'
import type { SecretsHost } from './secrets-host.ts'
import {
  CHOOSE_ANOTHER,
  listDeployedNames,
  readSecrets,
  readWanted,
  refuseDoubts,
  refuseSharedFile,
  selectService
} from './secrets-input.ts'
import {
  type Examined,
  type HostOutcome,
  type HostResult,
  notUpdated,
  type SecretsOptions,
  type SecretsPlan
} from './secrets-plan.ts'
import { type RestartEnding, SecretsRestarts } from './secrets-restart.ts'
import { ENOUGH_REQUESTS, isHarmless, isWorking, type Reading, readService, type Verdict } from './secrets-verdict.ts'
import { type Depth, HostWatch } from './secrets-watch.ts'

/** How often the status is read while a host is watched. */
const WATCH_POLL_MS = 1_000

const NOT_BEGUN: HostResult = { outcome: 'not begun' }

class SecretsChange {
  readonly #steps: Steps<SecretsOptions>
  readonly #context: FleetContext
  readonly #plan: SecretsPlan
  readonly #results = new Map<Target['host'], HostResult>()
  readonly #restarts: SecretsRestarts
  /** The hosts that have the new file and can return to the previous one, each with whether its service worked before. */
  readonly #returnable = new Map<Examined, boolean>()
  /** The exit code, once a host has failed. */
  #failure: number | undefined
  #depth: Depth = 'soak'
  readonly #soakedWorkers = new Set<string>()
  /** The hosts that stay pending until the end, so that an interrupted command can still take the file back from them. */
  readonly #untested: Examined[] = []
  readonly #uncured = new Set<Examined>()
  /** The checksum of the file that was installed last. */
  #checksum: string | undefined

  constructor(steps: Steps<SecretsOptions>, context: FleetContext, plan: SecretsPlan) {
    this.#steps = steps
    this.#context = context
    this.#plan = plan
    this.#restarts = new SecretsRestarts(steps, plan)
  }

  async run(): Promise<Answer> {
    const targets = this.#selectTargets()
    const examined = await this.#examine(targets)
    for (const one of examined) this.#refuseWrongFile(one)
    await this.#refuseNewDoubts(examined)
    const hosts = this.#plan.source === undefined ? await this.#selectReturning(examined) : examined
    // A missing key must not leave a file behind that waits for its restart.
    if (hosts.some(({ peer }) => this.#restarts.readsFile(peer))) await this.#restarts.readSigners()
    // A soak is for the sake of the hosts that follow.
    if (hosts.length === 1) this.#depth = 'requests'
    for (const one of hosts.toSorted((a, b) => this.#rankOf(a) - this.#rankOf(b))) {
      const result = await this.#update(one).catch((error: unknown) => notUpdated(toRefusal(error).problem))
      this.#results.set(one.host, result)
      if (result.verdict === 'worse') await this.#withdraw(one, hosts)
      if (this.#failure !== undefined) return this.#report(targets)
    }
    for (const { host } of this.#untested) {
      const refusal = await host.confirm(this.#plan.wanted.file).catch(toRefusal)
      if (refusal instanceof Refusal) this.#results.set(host, notUpdated(refusal.problem))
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
      if (refusal !== undefined) this.#results.set(host, notUpdated(refusal.problem))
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

  /** A line that the hosts already have keeps its meaning, also for a host that gets its first file. */
  async #refuseNewDoubts(hosts: readonly Examined[]): Promise<void> {
    const { source, wanted } = this.#plan
    if (source === undefined || source.doubts.length === 0) return
    const lines = splitLines(source.contents.toString())
    const known: Set<number>[] = []
    const holders = hosts.filter(({ state }) => state.checksum !== undefined)
    await forEachConcurrently(holders, async ({ host }) => void known.push(await host.findLines(wanted.file, lines)))
    const isKnown = lines.map((_, at) => known.length > 0 && known.every((numbers) => numbers.has(at + 1)))
    refuseDoubts(
      source.path,
      source.doubts.filter(({ first, last }) => isKnown.slice(first - 1, last).includes(false))
    )
  }

  async #selectReturning(all: readonly Examined[]): Promise<readonly Examined[]> {
    const isForAll = this.#steps.options.host === undefined
    // After a change that has stopped halfway, the hosts that it has not reached would go back one change too far.
    if (isForAll && new Set(all.map(({ state }) => state.checksum)).size > 1)
      throw new UsageRefusal('SecretsDiffer', 'nothing was changed, because the hosts do not all have the same file', {
        fix: 'name each host that should return to its previous file with --host NAME'
      })
    // That also holds if the change has been taken back. Only the restart of a restored host may still be due then.
    const restored = all.filter(({ state }) => state.isRestored)
    const hosts = isForAll && restored.length > 0 ? restored : all
    for (const one of all) if (!hosts.includes(one)) this.#results.set(one.host, { outcome: 'unchanged' })
    for (const { name, host } of hosts) {
      const fault = await host.findPreviousFault(this.#plan.wanted)
      if (fault === undefined) continue
      throw new Refusal('WrongSecrets', `nothing was changed, because on ${name}, ${fault}`, {
        fix: [option('repair', null, step('send a correct file', upstart`secrets FILE`))]
      })
    }
    return hosts
  }

  /**
   * A file that has already failed on one host must not take down a second one, and a service that is down has nothing to lose. A
   * host with clients is the better canary. A host that cannot try the file gets it last.
   */
  #rankOf({ state, peer, isRunning }: Examined): number {
    if (!isRunning || peer?.missed === true || !this.#restarts.readsFile(peer)) return 4
    if (state.isPending) return 0
    const { object } = this.#plan.history
    if (!peer!.objects[object]!.serving) return 1
    return (peer!.traffic[object]?.served ?? 0) >= ENOUGH_REQUESTS ? 2 : 3
  }

  async #update(one: Examined): Promise<HostResult> {
    const { name, host } = one
    const { service, wanted, source } = this.#plan
    const { file } = wanted
    const watch = this.#openWatch(one)
    const isServed = one.isRunning && this.#restarts.readsFile(one.peer)
    const before = isServed ? await watch.readBaseline(one.state) : undefined
    const hasWorked = before !== undefined && isWorking(before)
    const isProven = hasWorked && (await watch.provesPresentFile(before, one.state))
    this.#steps.begin(`${name}: writing ${file}`)
    const { isPending, hasPrevious, isRestored, checksum } = await (source === undefined
      ? host.restorePrevious(file)
      : host.write(file, service.settings.name, source.contents, isProven))
    this.#checksum = checksum
    const canReturn = source === undefined ? !one.state.isRestored : hasPrevious && !isRestored
    if (isPending && canReturn) this.#returnable.set(one, hasWorked)
    // A peer that waits for the permission goes on at once, so the file has to be there first.
    await host.allow(file)
    if (!isPending) return { outcome: 'unchanged' }
    // The file stays pending, so that it does not count as the last good one before the service has worked with it.
    if (!one.isRunning) return { outcome: 'written', reason: 'its peer is not running' }
    const ending = await this.#restarts.restart(host, 'new secrets')
    const verdict = await this.#judge(watch, before, ending).catch(
      (error: unknown): Verdict => ({ kind: 'unobserved', reason: toRefusal(error).problem })
    )
    const result = toResult(ending, verdict)
    // A service that keeps crashing needs the operator too, but exit code 5 means that the other hosts have gone on.
    if (result.outcome === 'failed') this.#failure = ending.isLate === true ? EXIT_CODES['time is over'] : 1
    const hasFailedUnjudged = ending.outcome === 'failed' && verdict === undefined
    if (hasFailedUnjudged && ending.isLate !== true) await host.distrust(file, hasWorked)
    if (result.outcome === 'failed' || result.outcome === 'not updated') return result
    if (verdict?.hasCuredNothing === true) this.#uncured.add(one)
    if (result.verdict === 'untested') this.#untested.push(one)
    else if (result.verdict !== 'failing') await host.confirm(file)
    return result
  }

  /** Only the host's own peer counts its requests. If this machine cannot reach that peer, the watch relies on gossip. */
  #openWatch({ name, host: { listed } }: Examined): HostWatch {
    const steps = this.#steps
    const { service, history } = this.#plan
    const { object } = history
    let isDirect: boolean | undefined
    const read = async (): Promise<Reading | undefined> => {
      const own = isDirect === false ? undefined : await steps.statusAt([listed.address])
      isDirect ??= !(own instanceof Refusal)
      const status = isDirect ? own! : await steps.statusAt(steps.options.peer ?? [])
      return status instanceof Refusal ? undefined : readService(status, peerOfHost(listed), object)
    }
    const pause = async (activity: string): Promise<void> => {
      steps.report(`${name}: ${activity}`)
      await delay(WATCH_POLL_MS)
    }
    const { when, constraints = [] } = service.settings.schedule ?? defaultSchedule()
    return new HostWatch({ object, schedule: { when, constraints }, read, pause, now: () => performance.now() })
  }

  async #judge(watch: HostWatch, before: Reading | undefined, ending: RestartEnding): Promise<Verdict | undefined> {
    if (this.#steps.options.canary === false) return undefined
    if (ending.outcome === 'failed') return before && (await watch.judgeFailedRestart(before, ending))
    if (ending.outcome !== 'restarted') return undefined
    // A worker with a label may not have run on the canary.
    const workers = before === undefined ? [] : listWorkers(before.peer, this.#plan.history.object)
    const hasNewWorker = workers.some(({ name }) => !this.#soakedWorkers.has(name))
    const verdict = await watch.judge(before, hasNewWorker ? 'soak' : this.#depth)
    if (verdict.kind === 'failing') return verdict
    for (const { name } of workers) this.#soakedWorkers.add(name)
    if (this.#depth === 'glance') return verdict.kind === 'untested' ? undefined : verdict
    this.#depth = verdict.kind === 'passed' ? 'glance' : 'requests'
    return verdict
  }

  /** Takes the file back from the host that has got worse, and from the others on which nothing speaks for that file. */
  async #withdraw(worse: Examined, hosts: readonly Examined[]): Promise<void> {
    // An interrupted command may have left the file on hosts that this one has not reached.
    const leftOver = hosts
      .filter(({ host, state }) => !this.#results.has(host) && state.checksum === this.#checksum)
      .filter(({ state }) => state.isOnTrial && !state.isRestored)
    for (const one of leftOver) this.#returnable.set(one, true)
    for (const [one, hasWorked] of this.#returnable)
      await this.#amend(one, () => one.host.distrust(this.#plan.wanted.file, hasWorked))
    const others = [...this.#untested, ...leftOver].filter((one) => this.#losesNothing(one))
    for (const { host } of others)
      this.#results.set(host, { outcome: 'restarted', verdict: 'untested', reason: `${worse.name} got worse` })
    for (const one of [worse, ...others])
      if (this.#returnable.has(one)) await this.#amend(one, () => this.#restore(one))
  }

  /** Whether a host can return to a file with which it was no worse off. */
  #losesNothing(one: Examined): boolean {
    const hasWorked = this.#returnable.get(one)
    return hasWorked !== undefined && (hasWorked || this.#uncured.has(one))
  }

  /** Adds the failure of a step to the result of its host, so that the other hosts can still return. */
  async #amend({ host }: Examined, action: () => Promise<void>): Promise<void> {
    const refusal = await action().catch(toRefusal)
    if (!(refusal instanceof Refusal)) return
    const result = this.#results.get(host) ?? NOT_BEGUN
    const failure = `the return has NOT succeeded: ${oneLine(refusal.problem)}`
    this.#results.set(host, { ...result, reason: result.reason ? `${result.reason}; ${failure}` : failure })
  }

  /** @throws Refusal unless the service works with the file that it had before this change */
  async #restore(one: Examined): Promise<void> {
    const { name, host } = one
    const { wanted, source } = this.#plan
    this.#steps.say(`${name}: returning to its previous file`)
    const fault = source && (await host.findPreviousFault(wanted))
    if (fault !== undefined) throw new Refusal('WrongSecrets', fault)
    await (source === undefined ? host.restoreDisplaced(wanted.file) : host.restorePrevious(wanted.file))
    const { reason } = await this.#restarts.restart(host, 'previous secrets')
    if (reason !== undefined) throw new Refusal('HostFailed', reason)
    await host.confirm(wanted.file)
    this.#returnable.delete(one)
    this.#results.set(host, { ...this.#results.get(host)!, restored: true })
    const verdict = await this.#openWatch(one).judge(undefined, 'requests')
    if (!isHarmless(verdict)) throw new Refusal('HostFailed', verdict.reason)
  }

  #report(targets: readonly Target[]): Answer {
    const { service, wanted, source } = this.#plan
    const hosts = targets.map((one) => ({ name: one.name, ...(this.#results.get(one.host) ?? NOT_BEGUN) }))
    const isComplete = hosts.every(({ outcome, verdict }) => outcome !== 'not updated' && verdict !== 'failing')
    const code = this.#failure ?? (isComplete ? 0 : EXIT_CODES['waits for you'])
    const outcome = Object.entries(EXIT_CODES).find(([, one]) => one === code)?.[0] ?? 'failed'
    const lines = [...Map.groupBy(hosts, describeResult)].map(
      ([text, all]) => `${all.map(({ name }) => name).join(', ')}: ${text}`
    )
    const remedy = this.#advise(hosts, targets)
    const title = `${code === 0 ? '' : `${outcome}: `}the secrets of ${service.settings.name} in ${wanted.file}`
    const json = {
      outcome,
      service: service.settings.name,
      file: wanted.file,
      hosts,
      warnings: source?.warnings ?? [],
      remedy
    }
    return { json, text: [title, ...lines].join('\n'), next: remedy.map(formatOption), code }
  }

  #advise(hosts: readonly ({ name: string } & HostResult)[], targets: readonly Target[]): Remedy {
    const { service, source } = this.#plan
    const { service: path, host: named = [], format, canary } = this.#steps.options
    const selection = (names: readonly string[]): string[] => [
      ...(path === undefined ? [] : ['--service', path]),
      ...names.flatMap((name) => ['--host', name])
    ]
    const words = [
      source?.path ?? '--previous',
      ...(format === undefined ? [] : ['--format', format]),
      ...selection(named)
    ]
    const forced = upstart`secrets ${words} --no-canary`
    const again = canary === false ? forced : upstart`secrets ${words}`
    const namesOf = (wanted: HostOutcome): string[] => hosts.flatMap((one) => (one.outcome === wanted ? one.name : []))
    const failed = namesOf('failed')[0] ?? hosts.find(({ verdict }) => verdict === 'failing')?.name
    if (failed === undefined) {
      const left = namesOf('not updated')
      if (left.length > 0) return [option('retry', `once ${formatSome(left)} can be updated`, step('run', again))]
      return this.#adviseOnRelease(targets)
    }
    const back = upstart`secrets --previous ${selection([...this.#returnable.keys()].map(({ name }) => name))}`
    const isRejected = hosts.some(({ verdict }) => verdict === 'worse')
    const canReturn = source !== undefined && this.#returnable.size > 0
    return [
      option(
        'inspect',
        null,
        step('see its output', upstart`logs ${service.settings.name} --host ${failed} --no-follow`)
      ),
      ...(canReturn ? [option('roll-back', 'to return to the previous file', step('run', back))] : []),
      option('retry', 'once the cause is corrected', step('run', again)),
      ...(isRejected ? [option('proceed', 'if the failures are expected', step('run', forced))] : [])
    ]
  }

  /** A host does not try a version again by itself once it has failed there, as it may with a wrong value. */
  #adviseOnRelease(targets: readonly Target[]): Remedy {
    const { newest, object, fleet } = this.#plan.history
    const { service: given } = this.#steps.options
    const selection = given === this.#plan.service.settings.name ? this.#plan.service.path : given
    if (newest === undefined) return advise('proceed', '', upstart`deploy ${selection ?? []}`)
    const failedRun = listAwaitedRuns(fleet.status).find(({ run }) => run.object === object && run.state === 'failed')
    if (failedRun !== undefined) {
      const { version } = failedRun.upgrade
      const when = `if "migrateOnce" of version ${version} has failed because of its secrets`
      return [option('retry', when, step('run it again', upstart`migrate-again ${version}`))]
    }
    const hasFailed = ({ peer }: Target): boolean => findFailure(peer?.objects[object], newest.version) !== undefined
    if (!targets.some(hasFailed)) return []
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

const VERDICT_TEXTS: Readonly<Partial<Record<Verdict['kind'], string>>> = {
  worse: 'got worse with the file',
  failing: 'written and restarted, but it still fails',
  unobserved: 'written and restarted, but the effect is unknown'
}

function describeResult({ outcome, reason, verdict, restored }: HostResult): string {
  const text = (verdict && VERDICT_TEXTS[verdict]) ?? TEXTS[outcome]
  const whole = restored === true ? `${text}, and has returned to its previous file` : text
  return reason === undefined ? whole : `${whole} (${reason})`
}

function toResult({ outcome, reason }: RestartEnding, verdict: Verdict | undefined): HostResult {
  if (verdict === undefined) return reason === undefined ? { outcome } : { outcome, reason }
  const endsCommand = verdict.kind === 'worse' || verdict.kind === 'unobserved'
  return { outcome: endsCommand ? 'failed' : outcome, verdict: verdict.kind, reason: oneLine(verdict.reason) }
}

export async function sendSecrets(invocation: Invocation, paths: string[], options: SecretsOptions): Promise<Answer> {
  const [path, ...others] = paths
  // Further arguments may be secrets, which commander's own message could repeat.
  if (others.length > 0 || (path === undefined && options.previous !== true))
    throw new Refusal('Usage', 'the command takes one file', { fix: 'pass a file with lines like NAME=value' })
  if (path !== undefined && options.previous === true) throw conflict('--previous sends no file')
  if (path === undefined && options.format !== undefined)
    throw conflict('--previous reads no file, so it takes no --format')
  const { context } = invocation
  if (context === undefined)
    throw new Refusal('Usage', `no context file lists the hosts of the fleet of ${options.root}`, {
      fix: 'run this command in the directory where you ran "upstart fleet new", or pass --context FILE'
    })
  const service = await selectService(options.service, context.file)
  const wanted = readWanted(service)
  const steps = new Steps(invocation, options)
  await using reader = new FleetReader(steps)
  const history = new ReleaseHistory(await reader.read(service.settings.name), service.settings.name)
  refuseSharedFile(history, wanted)
  const names = await listDeployedNames(history, wanted.file)
  const source = path === undefined ? undefined : await readSecrets(service, path, names, options.format)
  for (const warning of source?.warnings ?? []) steps.say(`warning: ${warning}`)
  return await new SecretsChange(steps, context, { service, history, wanted: { ...wanted, names }, source }).run()
}
