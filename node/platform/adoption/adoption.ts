/**
 * Puts an existing service and its data under the control of the peer on the same host, and can reverse that step
 * (SPEC Z5, Z6). At any moment exactly one side owns the data and may run. The service owns the data until the peer commits the
 * installation. After that, the object owns the data until the peer releases it.
 */

import { statSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { errorMessage, onCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { sayBytes } from '../../../src/format.ts'
import { option, type RemedyOption, step, upstart } from '../../../src/remedy.ts'
import { bytePath } from '../../base/files/byte-paths.ts'
import { CopiedFiles } from '../../base/files/copied-files.ts'
import type { CopyInit, Mirrored } from '../../base/files/copy-pass.ts'
import { moveDirectory } from '../../base/files/directories.ts'
import { catchUp, mirror, type Pair, type Source, withCompanions } from '../../base/files/mirror.ts'
import type { Owner } from '../../base/files/owner-rights.ts'
import { covers, formatAddress, holdersOf, isPortTaken } from '../../base/os/listening-ports.ts'
import { openFilesBelow } from '../../base/os/open-files.ts'
import { pollUntil } from '../../base/os/polling.ts'
import { isEnding } from '../../base/os/processes.ts'
import { DatabaseTracker } from '../../base/sqlite/database-tracker.ts'
import { pinnedOf } from '../../peer/config/http-address.ts'
import { findRecreated } from '../../peer/processes/volatile-files.ts'
import { asPeer, copyOf, trialCopyOf, withdrawnCopyOf } from '../../peer/store/adoption-directory.ts'
import { clearAroundSources } from './application-sources.ts'
import type { ClientHold } from './client-hold.ts'
import { enterStep, type Journal, makeJournalDirectory, type Step } from './journal.ts'
import { describeProbes, type Probe, probeAddresses } from './old-addresses.ts'
import { checkUntouched } from './old-server.ts'
import { describeOpenFile, processesOfUnit, runCommand, untilStopped, userOfService } from './old-service.ts'
import { checkSymlinks, listSpared } from './outward-symlinks.ts'
import { askPeer, type Request, type RequestedOrder, type View } from './peer-requests.ts'
import { checkMounts, checkPort, checkSpace, findExistingAncestor } from './preconditions.ts'

/** A failed trial start is retried, because data that changes during the copy may leave the copy inconsistent. */
const MAX_TRIALS = 3
/** The timeout for the service to exit after its stop command, and for it to start. */
const SERVICE_MS = 60_000
/** How long the peer may take to bind the port once it is free. */
const PORT_MS = 5_000
/** How long the command watches a server after its adoption is complete, in order to report whether it runs and is ready. */
const WATCH_MS = 2_000
const POLL_MS = 10

const CORRECT_RELEASE = option(
  'repair',
  'if the release is at fault',
  step('deploy a correction, and run this command again')
)

export type Plan = Pick<
  Journal,
  | 'sources'
  | 'keptSymlinks'
  | 'port'
  | 'addresses'
  | 'commands'
  | 'unit'
  | 'owner'
  | 'bytes'
  | 'untouchedSince'
  | 'isApplication'
  | 'hasNoService'
>

/**
 * How the class is started for a trial while the service is still running: without network access, with the network access that
 * the peer allows, or not at all.
 */
export type TrialReach = 'offline' | 'network' | 'none'

export interface ServiceAdoptionInit {
  /** The data directory of the peer. */
  data: string
  /** The name of the class. */
  name: string
  plan: Plan
  /** The longest downtime that the operator accepts, in milliseconds, or null if there is no limit. */
  atMostMs: number | null
  trial: TrialReach
  /** Whether the class is a server. */
  isServer: boolean
  /** Holds back clients during the handover of the port, starting `ms` milliseconds before the service stops. */
  hold?: { clients: ClientHold; ms: number } | undefined
  /** Reports progress to the operator. */
  say(text: string): void
}

export interface Outcome {
  /** The downtime in milliseconds. Clients that arrived during this time had to wait. */
  pauseMs: number
  /** The total size of the data. `changedBytes` is the part that was copied during the downtime. */
  bytes: number
  changedBytes: number
  /** Notes for the operator, such as files that were not copied. */
  notes: string[]
  /** For an adopted server, whether it is ready, and the reason if it is not. */
  server?: { ready: boolean; reason: string }
  /** The results of probing the addresses that the service listened on. */
  addresses?: Probe[]
}

const formatElapsed = (ms: number): string =>
  ms < 1_000 ? `${Math.ceil(ms)} ms` : `${(ms / 1000).toFixed(ms < 10_000 ? 1 : 0)} s`

/**
 * Runs one `upstart adopt` command. Each step is recorded in the journal before it begins, so that an interrupted command can
 * be resumed or undone by running it again.
 */
export class ServiceAdoption {
  readonly #init: ServiceAdoptionInit
  readonly #notes = new Set<string>()
  /** The size of the data when it was last copied. */
  #bytes: number
  /** The user that runs the service, if known. */
  #owner: Owner | undefined
  /** The files that earlier passes have copied, so that the next pass can skip them. */
  #copied: CopiedFiles | undefined
  readonly #databases = new DatabaseTracker()
  /** The directory to which the copy will be moved before the class starts on it. */
  #place: string
  /** Whether the peer binds the port as soon as the service releases it. */
  #isPortAwaited = false
  /** The processes that listened on the port before the stop. A server may close its port first and save its data afterwards. */
  #listeners: number[] = []
  #untouchedSince: number | undefined
  /** How long the class took to start in its trial, if it has had one. */
  #startMs: number | undefined

  constructor(init: ServiceAdoptionInit) {
    this.#init = init
    this.#bytes = init.plan.bytes
    this.#owner = init.plan.owner
    this.#untouchedSince = init.plan.untouchedSince
    this.#place = trialCopyOf(init.data, init.name)
  }

  /**
   * Copies the data while the service is running, stops the service, and has the peer install the object. After a failure, the
   * service is restarted.
   * @param isStopped whether an earlier run has already stopped the service or begun to stop it
   * @throws Refusal
   */
  async adopt(isStopped: boolean): Promise<Outcome> {
    const { data, name, isServer, say } = this.#init
    asPeer(data, (at) => moveDirectory(withdrawnCopyOf(at, name), copyOf(at, name)))
    if (!isStopped) {
      const { port, unit } = this.#init.plan
      this.#owner = userOfService(this.#paths, port, unit)
      this.#enter('copying')
      await this.#checkAhead()
      this.#checkPause(await this.#copyAhead(() => this.#copyToPeer()))
      say(`preparing ${name} for its start`)
      await this.#prepare().catch((cause: unknown) => {
        if (!(cause instanceof Refusal)) throw cause
        throw new Refusal(cause.code, `${cause.problem}; nothing was stopped`, {
          fix: cause.remedy ?? cause.fix,
          cause
        })
      })
    }
    this.#enter('stopping')
    ignoreInterrupts()
    let begun = performance.now()
    let copied: Mirrored
    try {
      await this.#disableService()
      // Copy once more just before the stop, so that as little as possible has to be copied during the downtime.
      if (!isStopped) await this.#copyToPeer()
      // This returns at once, unless the command or the peer has been restarted since the preparation.
      await this.#prepare()
      await this.#ask('listen')
      this.#isPortAwaited = true
      begun = performance.now()
      await this.#holdClients()
      await this.#stopService()
      // A server's port opens only after the commit, so clients of a server are released at that point instead.
      if (!isServer) await this.#init.hold?.clients.releaseWhenOpen(PORT_MS)
      copied = await this.#copyToPeer()
      void this.#databases.close()
      this.#checkNotEmpty(copied)
      this.#checkElapsed(begun)
      // Check again, in case the service was restarted by a supervisor that the operator's commands do not control.
      await this.#untilStopped(0)
    } catch (error) {
      return await this.#cancelAndFail(error)
    }
    if (isServer) this.#untouchedSince = Date.now()
    this.#enter('installing')
    return await this.complete(copied, begun)
  }

  /** Checks for problems that would otherwise appear only after the service has stopped. @throws Refusal */
  async #checkAhead(): Promise<void> {
    const { data, name, plan, trial, isServer } = this.#init
    await checkPort(plan)
    await this.#configureListeners()
    await this.#untilTried()
    // Take the copy back if the peer exited in the middle of a trial.
    asPeer(data, (at) => moveDirectory(trialCopyOf(at, name), copyOf(at, name)))
    await checkSpace(this.#pairsToPeer())
    const obstacle = isServer ? undefined : findTrialObstacle(trial, await this.#ask('look'))
    if (trial !== 'none' && obstacle === undefined) await this.#try()
  }

  /** Asks the peer to configure its listeners. @throws Refusal if the peer would not listen on every address that the service listens on */
  async #configureListeners(): Promise<void> {
    const { name, plan, isServer, say } = this.#init
    const { port } = plan
    const addresses = isServer ? [] : (plan.addresses ?? [])
    const old = addresses.length === 0 ? {} : { port, addresses: addresses.map(({ address }) => address) }
    const values = (await this.#ask('check', old)).listeners
      .map(({ value }) => value)
      .filter((one) => portOf(one) === port)
    const hosts = values.map((one) => (pinnedOf(one)!.place as { host: string }).host)
    const lost = addresses.filter(({ address }) => !hosts.some((host) => covers(host, address)))
    if (lost.length > 0)
      throw new Refusal(
        'Usage',
        `the service listens on ${lost.map(formatAddress).join(', ')}, but the peer would not; nothing was stopped`,
        {
          fix: `restart the peer with ${lost.map((one) => `--proxy ${name}@1=${formatAddress(one)}`).join(' ')}, or upgrade the peer to this release`
        }
      )
    if (addresses.length > 0) say(`the peer will listen on ${values.join(', ')}`)
  }

  /** Starts the class on a copy while the service keeps running. The next copy pass reverts whatever the trial changed. @throws Refusal */
  async #try(): Promise<void> {
    const { name, trial, isServer, say } = this.#init
    let { changedBytes } = await this.#copyAhead(() => this.#copyToPeer())
    say(isServer ? describeServerTrial(name) : `starting ${name} on the copy as a trial`)
    for (let trials = 1; ; trials++) {
      await this.#ask('try', { network: trial === 'network', paths: this.#paths })
      const { failure, startMs } = await this.#untilTried()
      this.#startMs = startMs
      // The trial has written to the copy, so compare all files again.
      this.#copied = undefined
      if (failure === undefined) return
      if (changedBytes === 0 || trials === MAX_TRIALS) {
        const fix = [
          this.#offerLogs(),
          ...(this.#init.plan.isApplication === true ? [CORRECT_RELEASE] : []),
          ...(isServer
            ? []
            : [option('repair', 'if the program needs the network to start', step('add --trial network'))])
        ]
        const problem = `${name} ${isServer ? 'fails its check' : 'does not start'} on a copy of the data: ${failure}`
        throw new Refusal('Usage', `${problem}; nothing was stopped`, { fix })
      }
      await this.#copyToPeer()
      changedBytes = (await this.#copyToPeer()).changedBytes
    }
  }

  /** Waits for a running trial to finish. Returns why it failed, or else how long the start took. */
  async #untilTried(): Promise<{ failure?: string; startMs?: number | undefined }> {
    const { trial } = await this.#askUntil('look', (view) => view.trial?.state !== 'running')
    if (trial === null) return { failure: 'the peer exited during the trial' }
    return trial.state === 'failed' ? { failure: trial.failure } : { startMs: trial.startMs }
  }

  /** Asks the peer to install the object on the completed copy. If the installation fails, the service is restarted. @throws Refusal */
  async complete(copied?: Mirrored, begun = performance.now()): Promise<Outcome> {
    const { name, say } = this.#init
    say(`the peer is installing ${name} on the copy`)
    try {
      await this.#start('install', ({ version }) => version > 0)
    } catch (error) {
      return await this.#cancelAndFail(error)
    }
    this.#enter('adopted')
    if (this.#init.isServer) return await this.#watchServer(this.#outcome(copied, performance.now() - begun))
    await this.#untilServing()
    const outcome = this.#outcome(copied, performance.now() - begun)
    await this.#init.hold?.clients.release()
    const addresses = await probeAddresses(this.#init.plan.addresses ?? [], true)
    const failed = addresses.filter(({ reached }) => !reached)
    if (failed.length === 0) return { ...outcome, addresses }
    throw new Refusal('Usage', `${name} has the data, but does not respond at ${describeProbes(failed)}`, {
      fix: [option('inspect', null, step('find the cause', upstart`status`)), this.#offerUndo()]
    })
  }

  #offerLogs(): RemedyOption {
    const { name, data } = this.#init
    return option('inspect', null, step('look for the cause', upstart`logs ${name} --data ${data} --no-follow`))
  }

  #offerUndo(): RemedyOption {
    const { name, data } = this.#init
    return option(
      'roll-back',
      'if you cannot fix the cause',
      step('return the data to the service', upstart`adopt ${name} --data ${data} --undo`)
    )
  }

  /**
   * Watches an adopted server briefly. The adoption succeeds even if the server does not become ready, because it may need
   * members that are not adopted yet.
   * @throws Refusal if the server exits or uses the old location of the data
   */
  async #watchServer(outcome: Outcome): Promise<Outcome> {
    const { name, hold } = this.#init
    await hold?.clients.releaseWhenOpen(PORT_MS)
    const isDecided = ({ server }: View): boolean => server!.isReady || server!.hasCrashed
    const server = (await this.#askUntil('look', isDecided, WATCH_MS)).server!
    if (server.hasCrashed && !server.isReady)
      throw new Refusal('Usage', `${name} has the data, but is not running: ${server.reason}`, {
        fix: [this.#offerLogs(), this.#offerUndo()]
      })
    await this.checkNotRecreated()
    const [opened] = openFilesBelow(this.#paths, true)
    if (opened !== undefined)
      throw new Refusal(
        'Usage',
        `${name} has a copy of the data, but ${describeOpenFile(opened)} in the old location`,
        {
          fix: 'if that process is the old service, stop it. Otherwise, change the recipe to refer to the data by a relative path'
        }
      )
    // Probe only a ready server, because any other server may not be listening yet.
    const addresses = server.isReady ? await probeAddresses(this.#init.plan.addresses ?? [], false) : []
    return { ...outcome, addresses, server: { ready: server.isReady, reason: server.isReady ? '' : server.reason } }
  }

  /** @throws Refusal if the adopted code has created the old location of its data anew, in its sandbox */
  async checkNotRecreated(): Promise<void> {
    const { data, name } = this.#init
    const recreated = await findRecreated(join(data, 'host'), this.#paths)
    if (recreated !== undefined)
      throw new Refusal(
        'Usage',
        `${name} does not use its copy of the data: it has created ${recreated} in its sandbox, and will lose whatever it writes there`,
        {
          fix: 'return the data to the service with --undo now. Then change the recipe to refer to the data by a relative path'
        }
      )
  }

  /**
   * Reverses the adoption. It copies the data back while the object is running, then stops the object and starts the service.
   * @throws Refusal
   */
  async undo(view: View, discardFuture: boolean): Promise<Outcome> {
    const { name, say } = this.#init
    const [opened] = openFilesBelow(this.#paths)
    if (opened !== undefined)
      throw new Refusal('Usage', `${describeOpenFile(opened)}, but the data has to be copied back to that location`, {
        fix: 'stop that process'
      })
    checkMounts(this.#paths)
    if (this.#untouchedSince !== undefined) checkUntouched(name, this.#paths, this.#untouchedSince)
    if (view.directory !== null) await checkSpace(this.#pairsToService(view.directory))
    this.#untouchedSince = undefined
    this.#enter('returning')
    let begun = performance.now()
    let copied: Mirrored | undefined
    let isHeld = view.isHeld
    // The directory is null if the peer has already released the data in an earlier run.
    if (view.directory !== null) {
      const back = view.directory
      try {
        if (view.step !== 'returned') this.#checkPause(await this.#copyAhead(() => this.#copyToService(back)))
        begun = performance.now()
        ignoreInterrupts()
        isHeld = (await this.#ask('stop', { discardFuture, holdsPorts: true })).isHeld
        await this.#untilIdle()
        copied = await this.#copyToService(back)
        void this.#databases.close()
        this.#checkElapsed(begun)
      } catch (error) {
        await this.keep()
        throw error
      }
      await this.#ask('release')
    }
    this.#enter('restarting')
    if (this.#init.plan.hasNoService !== true) say('restarting the service')
    const backAt = await this.restartService(isHeld)
    return this.#outcome(copied, backAt - begun)
  }

  /** Abandons an undo. The object keeps the data and resumes serving. */
  async keep(): Promise<void> {
    await this.#databases.close()
    await this.#ask('start')
    if (this.#init.isServer) this.#untouchedSince ??= Date.now()
    this.#enter('adopted')
  }

  /**
   * Enables and starts the service, unless it is already running. The peer must have released the data.
   * @param isHeld whether the peer still holds the port
   * @returns the time at which the service was available again
   */
  async restartService(isHeld = false): Promise<number> {
    const { plan, hold } = this.#init
    const { enable, start } = plan.commands
    await this.#run('enable', enable)
    if (isHeld) {
      // The service already owns the data again, so start it even if the clients cannot be held.
      await hold?.clients.holdNew().catch(({ message }: Error) => this.#notes.add(message))
      await this.#vacate()
    }
    // Release the clients concurrently, because the start command may itself connect to the service.
    void hold?.clients.releaseWhenOpen(SERVICE_MS)
    const failure = (await this.#isServiceBack()) ? undefined : await this.#run('start', start)
    const waitMs = failure === undefined ? SERVICE_MS : 0
    if (plan.port !== null && !(await pollUntil(() => this.#isServiceBack(), POLL_MS, waitMs)))
      throw new Refusal(
        'Usage',
        `the service has its data back, but is not listening on port ${plan.port} (--start: ${failure ?? 'it succeeded'})`,
        { fix: 'start the service manually, then run the command again' }
      )
    const backAt = performance.now()
    // Sync before the journal records the next step, because after that a rerun would no longer re-enable the service.
    await this.#run('sync', 'sync')
    this.#enter('copying')
    return backAt
  }

  /** Asks the peer to close the port. An unreachable peer is assumed to have exited, which also frees the port. */
  async #vacate(): Promise<void> {
    await this.#ask('vacate', { port: this.#init.plan.port }).catch(onCode(undefined, 'Unreachable'))
  }

  /** Returns whether the service is running again. An open port is not proof, because an unresponsive peer may still hold it. */
  async #isServiceBack(): Promise<boolean> {
    const { data, plan } = this.#init
    if (plan.port === null) return openFilesBelow(this.#paths).length > 0
    if (!(await isPortTaken(plan.port))) return false
    const holders = holdersOf(plan.port)
    const peers = openFilesBelow([data]).map(({ pid }) => pid)
    return holders.length === 0 || holders.some(({ pid }) => !peers.includes(pid))
  }

  /** Cancels the adoption and restarts the service, after a failure or at the operator's request. */
  async cancel(): Promise<void> {
    await this.#databases.close()
    await this.#withdraw()
    this.#enter('restarting')
    await this.restartService()
  }

  get #paths(): string[] {
    return this.#init.plan.sources.map(({ path }) => path)
  }

  #enter(step: Step): void {
    const { data, name, plan } = this.#init
    const known = { owner: this.#owner, bytes: this.#bytes, untouchedSince: this.#untouchedSince }
    enterStep(data, name, { ...plan, ...known }, step)
  }

  #pairsToPeer(): Pair[] {
    const { data, name, plan } = this.#init
    const owner = findInheritedOwner(data)
    return plan.sources.flatMap((one) =>
      withCompanions({ from: one.path, to: placeIn(copyOf(data, name), one), owner })
    )
  }

  /**
   * Returns the directory from which the data is copied back.
   * @param told the state directory that the peer reported. Only its validated suffix is used, because paths differ in a
   * container, and because the peer's user must not be able to make root copy other files.
   */
  #locateState(told: string): string {
    const { data, name } = this.#init
    const place = told.split(`/objects/${name}/`).at(-1)!
    if (!/^\d+\/files\/[\w.-]+$/.test(place))
      throw new Refusal(
        'Usage',
        `the peer says that the data of ${name} is in ${told}, which is not a valid state directory`
      )
    return join(data, 'objects', name, place)
  }

  #pairsToService(told: string): Pair[] {
    const directory = this.#locateState(told)
    return this.#init.plan.sources.flatMap((one) =>
      withCompanions({
        from: placeIn(directory, one),
        to: one.path,
        owner: this.#owner ?? findInheritedOwner(one.path)
      })
    )
  }

  /** Fails if the data has become empty. Stopping a service may also unmount its disk, which leaves an empty directory. */
  #checkNotEmpty({ bytes }: Mirrored): void {
    if (bytes > 0 || this.#bytes === 0) return
    throw new Refusal('Usage', `${this.#paths.join(', ')} was empty after the service stopped`, {
      fix: 'check that the disk that holds the data is still mounted'
    })
  }

  /** Copies the service's data to the peer. Absolute symlinks into the data are redirected to its future location. */
  async #copyToPeer(): Promise<Mirrored> {
    const { data, name, plan } = this.#init
    if (plan.isApplication === true) asPeer(data, (at) => clearAroundSources(copyOf(at, name), plan.sources))
    const moves = plan.sources.map((one) => ({ from: one.path, to: placeIn(this.#place, one) }))
    const pairs = this.#pairsToPeer()
    // A source may take the place of a symlink in another source.
    const separate = new Set(pairs.map(({ to }) => bytePath(resolve(to))))
    const copied = await this.#copy(pairs, { moves, isLeftAlone: (path) => separate.has(path) })
    // The service may have made a symlink since the command began.
    checkSymlinks(copied.links.map(bytePath), plan)
    return copied
  }

  async #copyToService(directory: string): Promise<Mirrored> {
    const { plan } = this.#init
    const moves = plan.sources.map((one) => ({ from: placeIn(directory, one), to: one.path }))
    const pairs = this.#pairsToService(directory)
    const state = this.#locateState(directory)
    const returned = pairs.map(({ from }) => relative(state, from))
    const spared = listSpared(state, returned, plan)
    return await this.#copy(pairs, { moves, keepsPackages: true, isLeftAlone: (path) => spared.has(path) })
  }

  /** Runs one copy pass. Symlinks that other users could have planted to redirect root are rejected. */
  async #copy(pairs: Pair[], init: CopyInit): Promise<Mirrored> {
    const [first, ...others] = pairs.filter(({ isOptional }) => isOptional !== true).map(({ from }) => from)
    const deviceOf = (path: string): number | undefined => statSync(path, { throwIfNoEntry: false })?.dev
    const device = deviceOf(first!)
    const isOneSystem = others.every((path) => deviceOf(path) === device)
    if (device !== undefined && isOneSystem) this.#copied ??= await CopiedFiles.in(first!)
    const bases = [this.#init.data, ...this.#paths.map(dirname)]
    return await mirror(pairs, { ...init, bases, copied: this.#copied, tracker: this.#databases })
  }

  /** Runs the pre-copy loop. Returns the last pass, whose duration predicts the copy time during the downtime. */
  async #copyAhead(copy: () => Promise<Mirrored>): Promise<Mirrored> {
    const { say } = this.#init
    const first = await copy()
    say(`copied ${sayBytes(first.bytes)} in ${formatElapsed(first.ms)}`)
    const last = await catchUp(first, async () => {
      const next = await copy()
      say(
        `${sayBytes(next.changedBytes)} changed in the meantime; the changes were copied in ${formatElapsed(next.ms)}`
      )
      return next
    })
    this.#bytes = last.bytes
    return last
  }

  #checkPause({ ms, compared, unkept }: Mirrored): void {
    const { atMostMs, say } = this.#init
    const text = this.#describePause(ms)
    say(text)
    for (const reason of [...compared, ...unkept]) say(`note: ${reason}`)
    if (atMostMs === null || ms + (this.#startMs ?? 0) <= atMostMs) return
    throw new Refusal('Usage', `${text}, which exceeds --at-most ${formatElapsed(atMostMs)}; nothing was stopped`, {
      fix: 'increase --at-most, or try again when there is less load'
    })
  }

  #describePause(copyMs: number): string {
    const copy = `the pause will take about ${formatElapsed(copyMs)} for the final copy`
    const stop = 'plus the time needed to stop the service'
    if (this.#startMs === undefined) return `${copy}, ${stop} and start its replacement`
    const tried = formatElapsed(this.#startMs)
    if (this.#init.isServer) return `${copy} and ${tried} for the check, ${stop} and start its replacement`
    return `${copy} and ${tried} for the start, ${stop}`
  }

  #checkElapsed(begun: number): void {
    const { atMostMs } = this.#init
    const ms = performance.now() - begun
    if (atMostMs === null || ms <= atMostMs) return
    throw new Refusal('Usage', `the copy did not finish within --at-most ${formatElapsed(atMostMs)}`, {
      fix: 'increase --at-most, or try again when there is less load'
    })
  }

  /** Asks the peer to start the object's process and to unpack its files, and waits for both. @throws Refusal if that fails */
  async #prepare(): Promise<void> {
    const { data, name } = this.#init
    await this.#start('prepare', ({ prepared, step }) => prepared || step === 'given')
    this.#place = (await this.#ask('look')).place ?? copyOf(data, name)
  }

  /** Sends a request that starts the object or its process, and waits for the start. @throws Refusal if the start fails */
  async #start(order: 'prepare' | 'install', isStarted: (view: View) => boolean): Promise<void> {
    const view = await this.#askUntil(order, (one) => isStarted(one) || one.step === 'awaited')
    if (!isStarted(view)) throw new Refusal('Usage', `${this.#init.name} did not start: ${view.failure}`)
  }

  async #disableService(): Promise<void> {
    const { commands, unit } = this.#init.plan
    // Sync, so that the service stays disabled after a power failure. Otherwise it would run alongside the object.
    const failure = (await this.#run('disable', commands.disable)) ?? (await this.#run('sync', 'sync'))
    if (failure === undefined) return
    throw new Refusal('Usage', `${unit ?? 'the service'} could not be disabled (${failure})`, {
      fix: unit === undefined ? 'correct the --disable command' : 'run the command as root'
    })
  }

  async #holdClients(): Promise<void> {
    const { hold, say } = this.#init
    if (hold === undefined) return
    say('holding back clients while the service finishes its work')
    const open = await hold.clients.holdAll(hold.ms)
    if (open > 0)
      this.#notes.add(
        `clients kept ${open} of their connections open until the service stopped; requests on those connections failed and were not executed`
      )
  }

  async #stopService(): Promise<void> {
    const { plan, isServer, say } = this.#init
    if (plan.hasNoService !== true) say('stopping the service')
    // Ignore PID 1, which may hold the port for a systemd socket unit.
    if (isServer && plan.port !== null)
      this.#listeners = holdersOf(plan.port).flatMap(({ pid }) => (pid === 1 ? [] : pid))
    const failure = await this.#run('stop', plan.commands.stop)
    await this.#untilStopped(failure === undefined ? SERVICE_MS : 0, plan.unit !== undefined).catch(
      (error: Refusal) => {
        throw failure === undefined ? error : new Refusal('Usage', `--stop failed (${failure}), and ${error.message}`)
      }
    )
  }

  /**
   * Waits for the service to stop.
   * @param isUnitEnough whether to rely on the unit's process list and skip the scan of open files, which takes about 100 ms
   */
  #untilStopped(boundMs: number, isUnitEnough = false): Promise<void> {
    const { unit } = this.#init.plan
    return untilStopped(async () => {
      const held = await this.#heldPort()
      if (held !== undefined) return [held]
      const left = unit === undefined ? [] : processesOfUnit(unit)
      const opened = isUnitEnough ? [] : openFilesBelow(this.#paths)
      const saving = this.#listeners.filter((pid) => !isEnding(pid)).map((pid) => `process ${pid} is still running`)
      return [
        ...left.map((pid) => `process ${pid} of ${unit} is still running`),
        ...opened.map(describeOpenFile),
        ...saving
      ]
    }, boundMs)
  }

  /** Describes who is holding the port, or returns undefined if the port is free or the peer has already taken it. */
  async #heldPort(): Promise<string | undefined> {
    const { port } = this.#init.plan
    if (port === null || !(await isPortTaken(port))) return undefined
    if (this.#isPortAwaited) {
      const { listeners } = await this.#ask('look')
      if (listeners.some(({ value, obstacle }) => obstacle === undefined && portOf(value) === port)) return undefined
    }
    const [holder] = holdersOf(port)
    return `port ${port} is still in use${holder === undefined ? '' : ` by process ${holder.pid} (${holder.name})`}`
  }

  /**
   * Runs one of the operator's commands. A failure is returned and added to the notes rather than thrown, because only the
   * resulting state of the service matters.
   */
  async #run(flag: string, command: string): Promise<string | undefined> {
    const { data, name } = this.#init
    const failure = await runCommand(command, join(makeJournalDirectory(data, name), `${flag}.log`))
    if (failure !== undefined) this.#notes.add(`--${flag} failed: ${failure}`)
    return failure
  }

  /** Waits until the object is serving. @throws Refusal if it is not serving within the timeout */
  async #untilServing(): Promise<void> {
    const findObstacle = ({ serves, reason, listeners }: View): string | undefined => {
      const closed = listeners.find(({ obstacle }) => obstacle !== undefined)
      return serves ? closed && `--proxy ${closed.value}: ${closed.obstacle}` : reason
    }
    const cause = findObstacle(await this.#askUntil('look', (view) => findObstacle(view) === undefined, SERVICE_MS))
    if (cause === undefined) return
    throw new Refusal('Usage', `${this.#init.name} has the data, but is not serving (${cause})`, {
      fix: 'fix the cause, or return the data to the service with --undo'
    })
  }

  /** Cancels the installation after an error, restarts the service, and throws a Refusal that explains the error. */
  async #cancelAndFail(error: unknown): Promise<never> {
    const { say } = this.#init
    const cause = errorMessage(error)
    const hasService = this.#init.plan.hasNoService !== true
    if (hasService) say(`${cause}; restarting the service`)
    // From here on, the notes are about the commands that bring the service back.
    this.#notes.clear()
    await this.cancel()
    const problem = error instanceof Refusal ? error.problem : cause
    const isBack = hasService && this.#notes.size === 0
    const state = isBack ? 'the service is running again with its data unchanged' : 'the original data is unchanged'
    throw new Refusal('Usage', [problem, state, ...this.#notes].join('; '), { cause: error })
  }

  /**
   * Makes sure that the peer does not install the object. If the peer is unreachable, the copy is instead moved to a path where
   * the peer does not look for it.
   */
  async #withdraw(): Promise<void> {
    const { data, name } = this.#init
    try {
      await this.#ask('cancel')
      await this.#untilIdle()
    } catch (error) {
      if (!(error instanceof Refusal) || error.code !== 'Unreachable') throw error
      if (asPeer(data, (at) => moveDirectory(copyOf(at, name), withdrawnCopyOf(at, name)))) return
      throw new Refusal('Unreachable', `the peer of ${data} has the data but is not responding`, {
        fix: 'start the peer, then run the command again'
      })
    }
  }

  async #untilIdle(): Promise<void> {
    await this.#askUntil('look', ({ busy }) => !busy)
  }

  /** Sends a request, and then polls the peer until `isDone` accepts its view or `timeoutMs` has passed. Returns the last view. */
  async #askUntil(order: RequestedOrder, isDone: (view: View) => boolean, timeoutMs = Infinity): Promise<View> {
    const end = performance.now() + timeoutMs
    let view = await this.#ask(order)
    while (!isDone(view) && performance.now() < end) {
      await pause(POLL_MS)
      view = await this.#ask('look')
    }
    return view
  }

  #ask(order: RequestedOrder, more: Partial<Request> = {}): Promise<View> {
    return askPeer(this.#init.data, this.#init.name, { order, ...more })
  }

  #outcome(copied: Mirrored | undefined, pauseMs: number): Outcome {
    const { bytes = 0, changedBytes = 0, leftOut = [], links = [], unkept = [], compared = [] } = copied ?? {}
    for (const path of leftOut) this.#notes.add(`${path} is not a regular file and was not copied`)
    for (const path of links) this.#notes.add(`${path} is a symlink to a path that was not copied`)
    for (const text of [...unkept, ...compared]) this.#notes.add(text)
    return { pauseMs, bytes, changedBytes, notes: [...this.#notes] }
  }
}

export const describeServerTrial = (name: string): string =>
  `checking the files of ${name} on the copy, and running its "check" command if it has one. The server itself is not started, because a second instance must never contact the other members`

/** Returns why a requested trial start is not possible, or undefined if it is possible or was not requested. */
function findTrialObstacle(reach: TrialReach, { isConfined }: View): string | undefined {
  if (reach === 'none') return undefined
  // Without a sandbox the trial would have network access, and might bind the service's port.
  return isConfined || reach === 'network'
    ? undefined
    : 'the peer has no sandbox (see "upstart doctor"). Add --trial network to run the trial anyway, but only if the program accesses none of the live data by an absolute path'
}

/**
 * Returns notes on a trial that will not run, or that will run without a sandbox.
 * @param hasLimit whether `--at-most` was passed
 * @throws Refusal if that limit depends on a trial that cannot run
 */
export function checkTrial(name: string, reach: TrialReach, hasLimit: boolean, view: View): string[] {
  if (reach === 'none' || view.server !== undefined) return []
  const obstacle = findTrialObstacle(reach, view)
  if (obstacle !== undefined && hasLimit)
    throw new Refusal('Usage', `--at-most cannot count the start of ${name} without a trial, but ${obstacle}`, {
      fix: 'to limit only the final copy, add --trial none'
    })
  if (obstacle !== undefined) return [`${name} cannot be started as a trial: ${obstacle}`]
  if (view.isConfined) return []
  return [
    `without a sandbox, the trial start of ${name} could modify the live data of the service, if the program accesses that data by an absolute path`
  ]
}

const portOf = (listener: string): number | undefined => {
  const { place } = pinnedOf(listener)!
  return 'port' in place ? place.port : undefined
}

/** Returns the owner for new files at a path, which is the owner of its nearest existing ancestor. */
function findInheritedOwner(path: string): Owner {
  const { uid, gid } = statSync(findExistingAncestor(path))
  return { uid, gid }
}

const placeIn = (directory: string, { name }: Source): string => (name === '' ? directory : join(directory, name))

/** Ignores Ctrl-C and a closed terminal. During the downtime, the command must either finish or restart the service. */
function ignoreInterrupts(): void {
  for (const signal of ['SIGINT', 'SIGHUP'] as const) process.on(signal, () => undefined)
  process.stderr.on('error', () => undefined)
}
