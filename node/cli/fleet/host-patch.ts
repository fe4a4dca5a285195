/**
 * Implements `host patch`, which installs the updates of one host at a time, each in one turn of its group, and stops at
 * the first failure. The command keeps no state: every run asks the hosts what is left to do.
 */

import { randomUUID } from 'node:crypto'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, ITS_HOST, option, step, upstart } from '../../../src/remedy.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { findUnit } from '../../../src/upgrade/server.ts'
import type { FleetHost } from '../../fleet/context-file.ts'
import { PATCH_LOG, type PatchJob, RemotePatch } from '../../fleet/remote-patch.ts'
import { ALL_GRANTED } from '../../patching/patch-steps.ts'
import type { Invocation } from '../command.ts'
import type { Answer } from '../command-output.ts'
import { toUnreachable } from '../connection.ts'
import { describePatch, describePlan, describeStates, type HostPatch, hasWork } from './host-patch-text.ts'
import { type HostOptions, HostSetup } from './host-setup.ts'
import {
  checkEnabled,
  isDown,
  lostTurn,
  notStopped,
  onAllHosts,
  takeTurn,
  visitInOrder,
  withProgress
} from './host-turns.ts'

export interface PatchOptions extends HostOptions {
  dryRun?: boolean
  reboot: boolean
}

export async function patchHosts(
  invocation: Invocation,
  names: readonly string[],
  options: PatchOptions
): Promise<Answer> {
  const setup = await HostSetup.create(invocation, options)
  const hosts = setup.selectHosts(names)
  const runs = hosts.map((host) => new HostRun(setup, host, options))
  // ssh may ask the user about each host's key.
  for (const run of runs) await run.examine()
  const owned = await findRecipePackages(setup)
  const patches = await onAllHosts(runs, (run) => run.survey(owned))
  if (options.dryRun === true) return describePatch(patches, options)
  const due = runs.filter(({ patch }) => hasWork(patch, options.reboot))
  if (due.length > 0) setup.steps.say(describePlan(patches, options.reboot))
  try {
    await onAllHosts(due, (run) => run.download(owned))
    // No healthy host is touched until the others have recovered, so that a bad update does not spread with each attempt. The hosts
    // that are down may need each other for a quorum, so all of them are patched before any is awaited.
    const troubled = runs.filter(({ isDown, isUnfinished }) => isDown || isUnfinished)
    troubled.sort((a, b) => Number(b.isDown) - Number(a.isDown))
    for (const run of troubled) if (due.includes(run)) await run.takeTurn(false)
    for (const run of troubled) if (run.patch.state !== 'patched') await run.awaitServices()
    const rest = new Map(due.filter((run) => !troubled.includes(run)).map((run) => [run.host, run]))
    await visitInOrder(setup, [...rest.keys()], (host, mayPostpone) => rest.get(host)!.takeTurn(mayPostpone))
  } catch (error) {
    const { code, problem, remedy, fix } = toRefusal(error)
    setup.steps.say(describeStates(patches))
    const states = Object.entries(Object.groupBy(patches, ({ state }) => state))
    const summary = states.map(([state, some]) => `${state}: ${some.map(({ name }) => name).join(', ')}`).join('; ')
    throw new Refusal(code, `patching has stopped (${summary}). ${problem}`, { fix: remedy ?? fix, cause: error })
  }
  return describePatch(patches, options)
}

async function findRecipePackages(setup: HostSetup): Promise<string[]> {
  const named = await readRecipePackages(setup).catch(toUnreachable)
  if (!(named instanceof Refusal)) return named
  setup.steps.say('warning: no peer responds, so all packages of the managed units are left to their recipes')
  return [ALL_GRANTED]
}

/** Returns `UNIT=PACKAGE` for each package that a recipe names, in every version that a peer runs or may still install. */
function readRecipePackages(setup: HostSetup): Promise<string[]> {
  return setup.steps.connected(setup.addressesWithout(), async (connection) => {
    const { log, peers } = await connection.status()
    const running = peers.flatMap(({ objects }) => Object.values(objects).map(({ version }) => version))
    const [names, superseded] = [new Set<string>(), new Set<string>()]
    for (const { hash, version, aborted } of log.toReversed())
      for (const one of (await connection.upgrade(hash)).envelope.content.classes) {
        if (running.includes(version) || !(aborted || superseded.has(one.to)))
          for (const name of Object.keys(findUnit(one)?.packages ?? {})) names.add(`${findUnit(one)!.name}=${name}`)
        if (running.includes(version)) superseded.add(one.to)
      }
    return [...names]
  })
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
  #earlier: PatchJob | undefined

  constructor(setup: HostSetup, host: FleetHost, options: PatchOptions) {
    this.host = host
    this.#setup = setup
    this.#options = options
    this.#remote = new RemotePatch(host.ssh!)
  }

  /** @throws Refusal if the host cannot be patched. */
  async examine(): Promise<void> {
    const [setup, { host }] = [this.#setup, this]
    this.#earlier = await this.#remote.readJob()
    const { hasApt, hasPatcher, isRunning } = this.#earlier
    if (!hasApt)
      throw new Refusal('Usage', `${host.name} does not have apt, so no host was patched`, {
        fix: advise(
          'repair',
          'run its package manager in a turn',
          upstart`maintain -- dnf --assumeyes upgrade`,
          ITS_HOST
        )
      })
    const state = await setup.inspectListed(host)
    this.#hasPeer = state.isActive || state.isEnabled
    if (this.#options.reboot) checkEnabled(host, state)
    if (!hasPatcher)
      throw new Refusal('Usage', `${host.name} has an earlier release of upstart-peer, so no host was patched`, {
        fix: advise('repair', 'update the hosts first', upstart`host update`)
      })
    if (!isRunning) return
    setup.say(host, 'waiting for the updates that an earlier command has started')
    this.#earlier = await this.#awaitJob()
  }

  async survey(owned: readonly string[]): Promise<HostPatch> {
    const [setup, { host }] = [this.#setup, this]
    setup.say(host, 'looking for updates')
    const survey = await this.#remote.survey(owned, true)
    const state = hasWork(survey, this.#options.reboot) ? 'not patched' : 'nothing to do'
    this.patch = { name: host.name, state, ...survey, installed: [], restarted: [], rebooted: false }
    const status = await setup.statusOf(host)
    const turn = status instanceof Refusal ? undefined : status.peers.find(({ self }) => self)?.turn
    this.isDown = this.#hasPeer && isDown(status)
    const { stage = 'done', newerKernel } = this.#earlier?.progress ?? {}
    const isSameKernelDue = survey.rebootNeed === newerKernel
    const hasFailed = state === 'not patched' && (stage === 'rebooting' ? isSameKernelDue : stage !== 'done')
    this.isUnfinished = survey.isInterrupted || hasFailed || (turn !== undefined && turn.stage !== 'waiting')
    return this.patch
  }

  async download(owned: readonly string[]): Promise<void> {
    if (this.patch.updates.length === 0) return
    this.#setup.say(this.host, 'downloading the updates')
    await this.#remote.download(owned)
  }

  /** @returns False if the host was postponed, because it runs the leader. */
  async takeTurn(mayPostpone: boolean): Promise<boolean> {
    const [setup, { host, patch }, { force, reboot }] = [this.#setup, this, this.#options]
    const mode = force === true ? ['--force'] : mayPostpone ? ['--unless-leader'] : []
    // A version may have been deployed while the other hosts were patched.
    const [id, owned] = [randomUUID(), await findRecipePackages(setup)]
    setup.say(host, force === true ? 'patching' : 'patching when it is its turn')
    patch.state = 'unknown'
    const flags = ['--for', exactDuration(this.#options.for), ...mode]
    // The job may have started although the connection was lost.
    const lost = await this.#remote.start(id, flags, owned, reboot).catch(toUnreachable)
    const job = await this.#awaitJob()
    patch.state = 'not patched'
    if (job.id !== id) throw lost ?? this.#refuse('its job did not start')
    if (job.turn?.outcome === 'leader') return false
    this.#recordResult(job)
    if (!this.isDown) await this.awaitServices()
    await this.#verify(owned)
    // A reboot may kill the job, so only a failure with the exit code 0 is a failure of the turn.
    if (job.turn?.outcome === 'failed' && job.turn.exitCode === 0) throw lostTurn(host, job.turn.reason!)
    return true
  }

  /** Waits for the end of the job and of its reboot, through any number of lost connections. */
  async #awaitJob(): Promise<PatchJob> {
    const [setup, { host }] = [this.#setup, this]
    let job: PatchJob | Refusal | undefined
    const findObstacle = async (): Promise<string | undefined> => {
      job = await withProgress(setup, host, this.#remote.readJob(true).catch(toRefusal))
      if (job instanceof Refusal) return `${host.name} does not respond, and may be rebooting (${job.problem})`
      if (job.isRunning) return `${host.name} is ${job.progress?.stage ?? 'waiting for its turn'}`
      const isDue = job.progress?.stage === 'rebooting' && !job.hasBooted
      return isDue ? `${host.name} has not gone down for its reboot yet` : undefined
    }
    // The job may spend all of the allowed time waiting for its turn.
    const obstacle = await setup.steps.waitUntilClear(2 * this.#options.for, findObstacle)
    if (obstacle === undefined) return job as PatchJob
    throw job instanceof Refusal ? job : this.#refuse(`the time is over, and ${obstacle}`)
  }

  /** @throws Refusal unless the job has done all of its work. */
  #recordResult({ progress, turn, hasBooted, log }: PatchJob): void {
    if (progress === undefined && turn !== undefined && turn.exitCode === undefined)
      throw notStopped(
        this.host,
        turn.error?.message ?? `its turn did not come: ${turn.reason}`,
        upstart`host patch ${this.host.name} --force`
      )
    const { stage, installed = [], restarted = [] } = progress ?? {}
    const isComplete = stage === 'done' || stage === 'rebooting'
    const state = isComplete ? 'not ready' : stage === undefined ? 'not patched' : 'partly patched'
    Object.assign(this.patch, { state, installed, restarted, rebooted: stage === 'rebooting' })
    if (!isComplete) throw this.#refuse(hasBooted ? `it went down while it was ${stage ?? 'waiting'}` : `\n${log}`)
  }

  async awaitServices(): Promise<void> {
    const [setup, { host, patch }] = [this.#setup, this]
    const after = patch.state === 'nothing to do' ? patch.state : 'patched'
    patch.state = 'not ready'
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
      await this.#remote.survey(owned, false)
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

  #refuse(cause: string): Refusal {
    const read = step('read its log', this.#remote.ssh.commandFor(`cat ${PATCH_LOG}`))
    return new Refusal('HostFailed', `${this.host.name} did not finish its updates: ${cause}`, {
      fix: [option('repair', null, read, step('run this command again, which continues the work'))]
    })
  }
}
