/**
 * Implements `host patch`, which installs the updates of one host at a time, each in one turn of its group. It stops at the first
 * failure that has changed a host. The command keeps no state: every run asks the hosts what is left to do.
 */

import { randomUUID } from 'node:crypto'
import { Refusal, receivedRefusal, toRefusal } from '../../../src/errors.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { describeLockWait } from '../../platform/hosts/patching/local-host.ts'
import { ALL_GRANTED, type Survey } from '../../platform/hosts/patching/patch-steps.ts'
import type { TurnResult } from '../../platform/hosts/remote-host.ts'
import { type Locked, PATCH_LOG, type PatchJob, RemotePatch } from '../../platform/hosts/remote-patch.ts'
import type { Invocation } from '../command.ts'
import type { Answer } from '../command-output.ts'
import { toUnreachable } from '../connection.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import { checkPatchable, findWait, type PatchOptions } from './host-patch-checks.ts'
import { describePatch, describePlan, describeStates, type HostPatch, needsTurn } from './host-patch-text.ts'
import { parseTimer, scheduleHosts } from './host-patch-timers.ts'
import { HostSetup } from './host-setup.ts'
import { isDown, lostTurn, onAllHosts, takeTurn, type Visit, visitInOrder, withProgress } from './host-turns.ts'
import { readRecipePackages } from './recipe-packages.ts'

const NOT_SURVEYED: Survey = {
  ...{ updates: [], forRecipes: [], keptBack: [], isInterrupted: false },
  ...{ rebootNeed: null, replaced: {}, otherUnits: [] }
}

export async function patchHosts(
  invocation: Invocation,
  names: readonly string[],
  options: PatchOptions
): Promise<Answer> {
  if (options.within !== undefined && options.every === undefined)
    throw new Refusal('Usage', '--within is the window of the timers, so it needs --every', {
      fix: "add --every 'Sun 03:00', or use --for to limit each wait of this command"
    })
  // Without quotes, the time of day would otherwise be refused as the name of a host.
  const timer = options.every === undefined ? undefined : parseTimer(options)
  const setup = await HostSetup.create(invocation, options)
  const hosts = setup.selectHosts(names)
  if (timer !== undefined) return await scheduleHosts(setup, hosts, timer, options)
  const runs = hosts.map((host) => new HostRun(setup, host, options))
  // ssh may ask the user about each host's key.
  for (const run of runs) await run.examine()
  const owned = await findRecipePackages(setup)
  const patches = await onAllHosts(runs, (run) => run.survey(owned))
  await warnOfFailures(setup, hosts)
  if (options.dryRun === true) return describePatch(patches, options)
  if (runs.some(({ isDue }) => isDue)) setup.steps.say(describePlan(patches, options.reboot))
  try {
    await onAllHosts(runs, (run) => run.download(owned))
    await patchInOrder(setup, runs)
  } catch (error) {
    const { code, problem, remedy, fix } = toRefusal(error)
    setup.steps.say(describeStates(patches))
    const states = Object.entries(Object.groupBy(patches, ({ state }) => state))
    const summary = states.map(([state, some]) => `${state}: ${some.map(({ name }) => name).join(', ')}`).join('; ')
    throw new Refusal(code, `patching has stopped (${summary}). ${problem}`, { fix: remedy ?? fix, cause: error })
  }
  return describePatch(patches, options)
}

/**
 * No healthy host is touched until the others have recovered, so that a bad update does not spread with each attempt. The hosts that
 * are down may need each other for a quorum, so all of them are patched before any is awaited.
 */
async function patchInOrder(setup: HostSetup, runs: readonly HostRun[]): Promise<void> {
  const listDone = (): string[] =>
    runs.filter(({ patch }) => ['patched', 'nothing to do'].includes(patch.state)).map(({ host }) => peerOfHost(host))
  const troubled = runs.filter(({ isDown, isUnfinished }) => isDown || isUnfinished)
  troubled.sort((a, b) => Number(b.isDown) - Number(a.isDown))
  for (const run of troubled) run.checkPrepared()
  for (const run of troubled) if (run.isDue) await run.takeTurn(false, listDone())
  for (const run of troubled) if (run.patch.state !== 'patched') await run.awaitServices()
  const rest = new Map(runs.filter((run) => run.isDue && !troubled.includes(run)).map((run) => [run.host, run]))
  await visitInOrder(setup, [...rest.keys()], (host, mayPostpone) => rest.get(host)!.takeTurn(mayPostpone, listDone()))
}

/** An operator who names hosts overrules the rule that a failed host is repaired first. */
async function warnOfFailures(setup: HostSetup, selected: readonly FleetHost[]): Promise<void> {
  const others = setup.context.hosts.filter(({ name }) => !selected.some((one) => one.name === name))
  const status = others.length === 0 ? undefined : await setup.statusOf(selected[0]!).catch(toRefusal)
  if (status === undefined || status instanceof Refusal) return
  for (const host of others)
    if (status.peers.some(({ peer, patch }) => peer === peerOfHost(host) && patch?.last?.state === 'failed'))
      setup.steps.say(`warning: the last patch of ${host.name} has failed, and these hosts may get the same updates`)
}

async function findRecipePackages(setup: HostSetup): Promise<string[]> {
  const named = await setup.steps.connected(setup.addressesWithout(), readRecipePackages).catch(toUnreachable)
  if (!(named instanceof Refusal)) return named
  setup.steps.say('warning: no peer responds, so all packages of the managed units are left to their recipes')
  return [ALL_GRANTED]
}

/** Takes one host through the command. At every moment, `patch.state` says in which state a failure would leave the host. */
class HostRun {
  readonly host: FleetHost
  patch!: HostPatch
  /** Whether an earlier run has failed on this host, or has left it in its turn. */
  isUnfinished = false
  /** Whether its peer or one of its services was not serving when the command began. */
  isDown = false
  readonly #setup: HostSetup
  readonly #options: PatchOptions
  readonly #remote: RemotePatch
  /** Whether the peer is meant to run. */
  #hasPeer = true
  /** Whether its peer reports that the last patch has failed. */
  #hasFailed = false

  constructor(setup: HostSetup, host: FleetHost, options: PatchOptions) {
    this.host = host
    this.#setup = setup
    this.#options = options
    this.#remote = new RemotePatch(host.ssh!)
  }

  get isDue(): boolean {
    return this.patch.failure === undefined && needsTurn(this.patch, this.#options.reboot)
  }

  /** @throws Refusal if the host cannot be patched. */
  async examine(): Promise<void> {
    const { job, state } = await checkPatchable(this.#setup, this.host, this.#options)
    this.#hasPeer = state.isActive || state.isEnabled
    if (!job.isRunning) return
    this.#setup.say(this.host, 'waiting for the updates that an earlier command has started')
    await this.#awaitJob()
  }

  /** Returns the options of a step. */
  #flagsFor(...more: (string | false)[]): string[] {
    const { reboot, security } = this.#options
    return [reboot && '--reboot', security === true && '--security', ...more].filter((flag) => flag !== false)
  }

  /** Runs a step outside of the turn, and repeats it for as long as another program holds the lock of apt. */
  async #whenUnlocked<Result extends object>(
    run: (flags: string[]) => Promise<Result | Locked>,
    isRecorded: boolean
  ): Promise<Result> {
    let result: Result | Locked | undefined
    const obstacle = await this.#setup.steps.waitUntilClear(this.#options.for, async () => {
      result = await run(this.#flagsFor('--report-lock', isRecorded && '--record'))
      return 'lockHolder' in result ? `${this.host.name} ${describeLockWait(result.lockHolder)}` : undefined
    })
    if (obstacle !== undefined) throw new Refusal('HostFailed', `the time is over, and ${obstacle}`)
    return result as Result
  }

  async survey(owned: readonly string[]): Promise<HostPatch> {
    const setup = this.#setup
    const { host } = this
    setup.say(host, 'looking for updates')
    const isReal = this.#options.dryRun !== true
    const search = (flags: string[]) => this.#remote.survey(owned, ['--refresh', ...flags])
    const found = await this.#whenUnlocked<Survey>(search, isReal).catch(toRefusal)
    const status = await setup.statusOf(host)
    const own = status instanceof Refusal ? undefined : status.peers.find(({ self }) => self)
    this.#hasFailed = own?.patch?.last?.state === 'failed'
    this.isDown = this.#hasPeer && isDown(status)
    const surveyed = found instanceof Refusal ? NOT_SURVEYED : found
    // Only a successful turn clears a failure, even if there is nothing to install.
    const survey = {
      ...surveyed,
      ...(this.#hasFailed && { isUnfinished: true }),
      // While all services serve, a failed unit belongs to none of them.
      unitsToStart: this.isDown ? (surveyed.failedUnits ?? []) : []
    }
    const state = found instanceof Refusal || needsTurn(survey, this.#options.reboot) ? 'not patched' : 'nothing to do'
    this.patch = { name: host.name, state, ...survey, installed: [], restarted: [], rebooted: false }
    if (found instanceof Refusal) this.patch.failure = found.problem
    const isInTurn = own?.turn !== undefined && own.turn.stage !== 'waiting'
    this.isUnfinished = survey.isInterrupted || survey.isUnfinished === true || isInTurn
    return this.patch
  }

  /** A failure has changed nothing on the host, so the other hosts go on. */
  async download(owned: readonly string[]): Promise<void> {
    if (this.patch.updates.length === 0) return
    this.#setup.say(this.host, 'downloading the updates')
    const result = await this.#whenUnlocked((flags) => this.#remote.download(owned, flags), true).catch(toRefusal)
    if (result instanceof Refusal) this.patch.failure = result.problem
  }

  /** @throws Refusal if the host needs a repair, but could not get its updates. */
  checkPrepared(): void {
    const { name, failure } = this.patch
    if (failure === undefined) return
    throw new Refusal('HostFailed', `${name} has to be repaired before any other host is patched, but ${failure}`, {
      fix: 'correct the cause, and run this command again'
    })
  }

  /** @param done The peers that need no further turn, to which a leader can hand over. */
  async takeTurn(mayPostpone: boolean, done: readonly string[]): Promise<Visit> {
    const setup = this.#setup
    const { host, patch } = this
    const { force } = this.#options
    const mode = force === true ? ['--force'] : mayPostpone ? ['--unless-leader'] : []
    // A version may have been deployed while the other hosts were patched.
    const id = randomUUID()
    const owned = await findRecipePackages(setup)
    const wait = force === true || this.isDown ? undefined : await findWait(setup, host)
    if (wait === undefined) setup.say(host, force === true ? 'patching' : 'patching when it is its turn')
    else setup.say(host, `waiting for its turn, because ${wait.reason}`)
    patch.state = 'unknown'
    const turnFlags = ['--for', exactDuration(this.#options.for), ...mode]
    const flags = this.#flagsFor(this.#hasFailed && '--resume', patch.unitsToStart.length > 0 && '--start-failed')
    // The job may have started although the connection was lost.
    const lost = await this.#remote.start({ id, turnFlags, flags, owned, done }).catch(toUnreachable)
    const job = await this.#awaitJob()
    patch.state = 'not patched'
    if (job.id !== id) throw lost ?? this.#refuse('its job did not start')
    if (job.turn?.outcome === 'leader') return { leaderOf: job.turn.service }
    if (job.progress === undefined && job.turn !== undefined && job.turn.exitCode === undefined)
      throw await this.#refuseTurn(job.turn)
    this.#recordResult(job)
    if (!this.isDown) await this.awaitServices()
    await this.#verify(owned)
    // A reboot may kill the job, so only a failure with the exit code 0 is a failure of the turn.
    if (job.turn?.outcome === 'failed' && job.turn.exitCode === 0) throw lostTurn(host, job.turn.reason!)
    return true
  }

  /** An update is never worth the quorum, so `--force` is not suggested. */
  async #refuseTurn({ error, reason }: TurnResult): Promise<Refusal> {
    const cause =
      error === undefined ? `its turn did not come: ${reason}` : receivedRefusal(error.name, error.message).problem
    const { remedy = [] } = (await findWait(this.#setup, this.host)) ?? {}
    const search = option('repair', null, step('find the cause', upstart`status`), step('run this command again'))
    return new Refusal('StillNeeded', `${this.host.name} was not stopped, because ${cause}`, {
      fix: remedy.length > 0 ? remedy : [search]
    })
  }

  /** Waits for the end of the job and of its reboot, through any number of lost connections. */
  async #awaitJob(): Promise<PatchJob> {
    const setup = this.#setup
    const { host } = this
    let job: PatchJob | Refusal | undefined
    const findObstacle = async (): Promise<string | undefined> => {
      await this.#remote.ssh.awaitRetry()
      job = await withProgress(setup, host, this.#remote.readJob(true).catch(toRefusal))
      if (job instanceof Refusal) return `${host.name} does not respond, and may be rebooting (${job.problem})`
      // Before the installation, the last line of the log says what the job waits for.
      const doing =
        job.progress === undefined ? `: ${job.log.split('\n').at(-1) || 'starting'}` : ` is ${job.progress.stage}`
      if (job.isRunning) return host.name + doing
      const isDue = job.progress?.stage === 'rebooting' && !job.hasBooted
      return isDue ? `${host.name} has not gone down for its reboot yet` : undefined
    }
    // The job may spend all of the allowed time waiting for its turn.
    const obstacle = await setup.steps.waitUntilClear(2 * this.#options.for, findObstacle)
    if (obstacle === undefined) return job as PatchJob
    throw job instanceof Refusal ? job : this.#refuse(`the time is over, and ${obstacle}`)
  }

  /** @throws Refusal unless the job has done all of its work. */
  #recordResult({ progress, hasBooted, log }: PatchJob): void {
    const { stage, installed = [], restarted = [] } = progress ?? {}
    const isComplete = stage === 'done' || stage === 'rebooting'
    const state = isComplete ? 'not ready' : stage === undefined ? 'not patched' : 'partly patched'
    Object.assign(this.patch, { state, installed, restarted, rebooted: stage === 'rebooting' })
    if (isComplete) return
    // The step ends its log with the cause, which the output of apt would bury.
    throw this.#refuse(hasBooted ? `it went down while it was ${stage ?? 'waiting'}` : log.split('\n').at(-1)!)
  }

  async awaitServices(): Promise<void> {
    const setup = this.#setup
    const { host, patch } = this
    const after = patch.state === 'nothing to do' ? patch.state : 'patched'
    patch.state = 'not ready'
    // Nothing would start such a unit, so waiting is pointless.
    const failed = patch.unitsToStart.find((unit) => patch.failedUnits?.includes(unit))
    if (failed !== undefined) throw this.#refuseFailed(failed)
    if (this.#hasPeer) {
      await takeTurn(setup, host, 'wait')
      await setup.awaitPeer(host, true)
    }
    patch.state = after
  }

  /** Looks at the host again, so that the result reports what was observed and not what was ordered. */
  async #verify(owned: readonly string[]): Promise<void> {
    const { name, rebooted, rebootNeed, isInterrupted, replaced } = Object.assign(
      this.patch,
      await this.#whenUnlocked<Survey>((flags) => this.#remote.survey(owned, flags), false)
    )
    const [stale] = Object.keys(replaced)
    if (!isInterrupted && stale === undefined && (!rebooted || rebootNeed === null)) return
    this.patch.state = 'partly patched'
    if (isInterrupted) throw this.#refuse('some packages are not configured')
    if (stale !== undefined)
      throw this.#refuse(`a process of ${stale} still uses ${replaced[stale]![0]} as it was before`)
    throw new Refusal('HostFailed', `${name} has rebooted, and still needs a reboot: ${rebootNeed}`, {
      fix: [
        option('repair', null, step('make its boot loader start the newest kernel, and run this command again')),
        option('proceed', 'to keep the running kernel', step('pass --no-reboot'))
      ]
    })
  }

  #refuseFailed(unit: string): Refusal {
    const read = step('read its log', this.#remote.ssh.commandFor(`journalctl --unit ${unit}`))
    return new Refusal('HostFailed', `${unit} had failed on ${this.host.name} before, and still does not start`, {
      fix: [option('repair', null, read, step('correct the cause, and run this command again'))]
    })
  }

  #refuse(cause: string): Refusal {
    const read = step('read its log', this.#remote.ssh.commandFor(`cat ${PATCH_LOG}`))
    return new Refusal('HostFailed', `${this.host.name} did not finish its updates: ${cause}`, {
      fix: [
        option('repair', null, read, step('run this command again, which continues the work')),
        option('inspect', 'if an update is faulty', step('see how to skip or revert it', upstart`status`))
      ]
    })
  }
}
