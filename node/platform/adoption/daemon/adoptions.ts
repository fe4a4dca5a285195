/**
 * The daemon's side of `upstart adopt` (SPEC Z3). It responds to the command's requests, and it takes over the ports of the
 * service or hands them back.
 */

import { createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { errorMessage, hasCode } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { AdoptionOrder } from '../../../../src/overlay/protocol/events.ts'
import { hasLeft } from '../../../../src/overlay/protocol/record.ts'
import { type Adoption, adoptedVersion, hasData, notHosted } from '../../../../src/overlay/rollout/objects/adoptions.ts'
import { advise, ITS_HOST, upstart, withFix } from '../../../../src/remedy.ts'
import { decodeVersion, isApplication } from '../../../../src/upgrade/version-facts.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import type { Problem } from '../../../peer/config/setting-problems.ts'
import type { Configuration } from '../../../peer/config/settings.ts'
import type { LocalListeners } from '../../../peer/daemon/calls/local-listeners.ts'
import type { EventLoop } from '../../../peer/daemon/event-loop.ts'
import type { ObjectSupervisor } from '../../../peer/daemon/objects/object-supervisor.ts'
import type { PeerChanges } from '../../../peer/daemon/peer-changes.ts'
import type { Sandbox } from '../../../peer/processes/sandbox.ts'
import type * as Journal from '../journal.ts'
import type * as Requests from '../peer-requests.ts'
import type { Request, ServerView, View } from '../peer-requests.ts'
import type { ReturningService } from './returning-service.ts'
import type { TrialStart } from './trial-start.ts'

/** The polling intervals for a port that the service is about to release, and for checking that the command is still running. */
const PORT_POLL_MS = 5
const COMMAND_POLL_MS = 1_000
/** The polling interval for requests when none has arrived within `ACTIVE_MS`. */
const IDLE_POLL_MS = 250
const ACTIVE_MS = 60_000
/** How long a prepared object waits for a command that was interrupted during the downtime. A later run has to prepare it again. */
const PREPARED_MS = 600_000

export interface AdoptionRequestsInit {
  core: PeerQueries
  /** The data directory of the peer. */
  data: string
  objects: Pick<ObjectSupervisor, 'isBusy' | 'filesOf' | 'warmTrial'>
  loop: Pick<EventLoop, 'adopt' | 'bundles'>
  changes: Pick<PeerChanges, 'notify'>
  listeners: Pick<LocalListeners, 'keepOpen' | 'release' | 'isKeptOpen' | 'isChanging' | 'proxiesOf' | 'adopt'>
  /**
   * For each class whose adoption is being undone, the service that is taking the data back. `AdoptionRequests` writes the map,
   * and the HTTP routes read it.
   */
  returning: Map<string, ReturningService>
  /** How the peer confines hosted code. */
  sandbox: Sandbox
  options: Pick<Configuration, 'portsAddresses' | 'serverMemoryLimitMib' | 'allowedHosts' | 'proxyNames'>
  log: Logger
}

/**
 * Polls the data directory for requests from `upstart adopt` and executes them one at a time. Polling starts after the core has
 * booted, and only if the peer has a class to adopt.
 */
export class AdoptionRequests {
  readonly #init: AdoptionRequestsInit
  #timer: NodeJS.Timeout | undefined
  #isClosed = false
  #isBooting = false
  /** When the last request arrived (initially, when polling started), in milliseconds. */
  #askedAt = 0
  /** When the peer last looked for abandoned preparations. */
  #checkedAt = 0
  readonly #trials = new Map<string, TrialStart>()
  /** For each class, the unexpected error that currently keeps the peer from responding to its request. */
  readonly #faults = new Map<string, string>()
  /** Loaded on demand. It stays undefined if the peer adopts no class. */
  #journal: typeof Journal | undefined

  constructor(init: AdoptionRequestsInit) {
    this.#init = init
  }

  /** Called just before the core boots. Until it has booted, the core does not know which objects have data. */
  start(): void {
    this.#isBooting = true
  }

  /** Called after each step of the core. */
  onSettled(): void {
    if (!this.#isBooting) return
    this.#isBooting = false
    void this.#begin()
  }

  async #begin(): Promise<void> {
    const { core, data } = this.#init
    if (core.adoptions.size === 0) return
    this.#askedAt = performance.now()
    // Few peers adopt a service, so these modules are loaded on demand.
    const { directoryOf } = await import('../../../peer/store/adoption-directory.ts')
    this.#journal = await import('../journal.ts')
    for (const name of core.adoptions.keys()) makeDirectories(directoryOf(data, name), 0o700)
    await this.#answer(await import('../peer-requests.ts'))
  }

  close(): void {
    this.#isClosed = true
    this.#isBooting = false
    clearTimeout(this.#timer)
  }

  /** Reports each unfinished adoption as a problem that needs the operator's attention. */
  *problems(): Iterable<Problem> {
    for (const [name, adoption] of this.#init.core.adoptions) {
      const problem = this.#findProblem(name, adoption)
      if (problem !== undefined) yield { source: '--adopt', value: name, ...problem }
    }
    for (const [name, fault] of this.#faults) {
      const cause = `the peer cannot handle the command's request: ${fault}`
      yield {
        source: 'upstart adopt',
        value: name,
        grade: 'bad',
        cause,
        fix: 'correct that error, then run the command again'
      }
    }
  }

  #findProblem(name: string, { step, failure }: Adoption): Omit<Problem, 'source' | 'value'> | undefined {
    const { core, data } = this.#init
    const first = core.log.schema.lineageOf(name) ?? name
    if (first !== name)
      return { grade: 'bad', cause: `the service is named ${first} in version 1`, fix: `change it to ${first}` }
    if (step === 'given') return undefined
    const fault = { kind: 'unadopted', fields: { object: name } }
    const adopt = (...flags: string[]) => ({
      fault,
      ...withFix(advise('proceed', 'run', upstart`adopt ${name} --data ${data} ${flags}`, ITS_HOST))
    })
    if (step === 'returned')
      return { grade: 'bad', cause: 'the data is being returned to the original service', ...adopt('--undo') }
    if (this.#journal?.isInterrupted(data, name) === true) {
      const cause = '"upstart adopt" was interrupted: the original service and its replacement may both be down'
      return { grade: 'bad', cause, ...adopt() }
    }
    const last = failure === undefined ? '' : `; the last attempt failed: ${failure}`
    return {
      grade: 'poor',
      cause: `it is waiting for the data of the original service on this host${last}`,
      fault,
      ...withFix(advise('proceed', 'run', upstart`adopt ${name} --data ${data} --from DIR --unit UNIT`, ITS_HOST))
    }
  }

  async #answer(requests: typeof Requests): Promise<void> {
    const { core, data, log } = this.#init
    for (const name of core.adoptions.keys())
      try {
        if (await requests.answerRequest(data, name, (request) => this.#execute(name, request)))
          this.#askedAt = performance.now()
        this.#faults.delete(name)
      } catch (error) {
        if (this.#isClosed) return
        // The request is retried at every poll, so each error is logged only once.
        const fault = errorMessage(error)
        if (fault !== this.#faults.get(name)) log.error({ error }, 'could not handle a request from "upstart adopt"')
        this.#faults.set(name, fault)
      }
    if (this.#isClosed) return
    this.#endPreparations()
    const pauseMs = performance.now() < this.#askedAt + ACTIVE_MS ? requests.POLL_MS : IDLE_POLL_MS
    this.#timer = setTimeout(() => void this.#answer(requests), pauseMs).unref()
  }

  /**
   * Cancels preparations whose command has exited. Otherwise a killed command would leave behind an object process that waits for
   * data and blocks other upgrades on this peer.
   */
  #endPreparations(): void {
    const { core, data } = this.#init
    const now = performance.now()
    if (now < Math.max(this.#askedAt, this.#checkedAt) + COMMAND_POLL_MS) return
    this.#checkedAt = now
    for (const [name, { step }] of core.adoptions) {
      if (step !== 'prepared' || this.#journal!.isCommandRunning(data, name)) continue
      if (now < this.#askedAt + PREPARED_MS && this.#journal!.isInterrupted(data, name)) continue
      this.#init.loop
        .adopt(name, 'cancel')
        .catch((error: unknown) => this.#init.log.warn({ error }, 'could not cancel an abandoned adoption'))
    }
  }

  async #execute(name: string, request: Request): Promise<View> {
    const { order } = request
    if (order === 'look') return this.#view(name)
    if (order === 'describe') return { data: await this.#readData(name), ...this.#view(name) }
    this.#init.log.info({ class: name, order }, 'upstart adopt')
    switch (order) {
      case 'check':
        await this.#adoptAddresses(name, request)
        await this.#checkListeners(name)
        break
      case 'try':
        await this.#try(name, request)
        break
      case 'listen':
        // Preload the listener modules, because loading them takes longer than opening a listener.
        await Promise.all([
          import('../../../peer/gateway/proxy-server.ts'),
          import('../../../base/os/listening-ports.ts')
        ])
        this.#acquirePorts(name).catch((error: unknown) =>
          this.#init.log.error({ error }, 'could not take over the ports for an adopted service')
        )
        break
      case 'vacate':
        await this.#vacate(name, request.port ?? null)
        break
      default:
        await this.#order(name, order, request)
    }
    return this.#view(name)
  }

  async #readData(name: string): Promise<string[] | undefined> {
    const { core, loop } = this.#init
    const first = adoptedVersion(core.log, name)
    if (first === undefined || !core.pieces.isReady(first.entry.manifest.bundle.sha256)) return undefined
    const { readDescription } = await import('../../../peer/bundles/description-file.ts')
    const code = await loop.bundles.codeOf(first.entry.manifest.bundle.sha256)
    return readDescription(join(code, first.upgrade.object))?.data
  }

  async #order(name: string, order: AdoptionOrder, { discardFuture, holdsPorts = false }: Request): Promise<void> {
    const { loop, listeners, returning } = this.#init
    if (order === 'begin-empty') await listeners.adopt(name, undefined)
    // Open the listeners before the object starts. Otherwise a program that is not given a port would bind its usual port
    // first.
    if (order === 'install') await listeners.keepOpen(name)
    if (order === 'stop' && holdsPorts) await this.#hold(name)
    // Keep holding requests during `start`, so that they reach the object once it is running again.
    else if (order !== 'release' && order !== 'start') this.#stopHolding(name)
    let isDone = false
    try {
      await loop.adopt(name, order, discardFuture)
      isDone = true
    } finally {
      const isHeld = isDone && (order === 'stop' || order === 'release') && returning.has(name)
      if (!isHeld) this.#stopHolding(name)
      if (!isHeld && order !== 'prepare') void listeners.release(name)
    }
  }

  /** Keeps the listeners open while the data is copied back to the service, unless the command exits first. */
  async #hold(name: string): Promise<void> {
    const { ReturningService } = await import('./returning-service.ts')
    const returning = new ReturningService()
    this.#init.returning.set(name, returning)
    void this.#init.listeners.keepOpen(name)
    const watch = setInterval(() => {
      if (returning.step === 'stopping' && !this.#isClosed && this.#journal!.isCommandRunning(this.#init.data, name))
        return
      clearInterval(watch)
      if (returning.step !== 'stopping') return
      this.#stopHolding(name)
      void this.#init.listeners.release(name)
    }, COMMAND_POLL_MS).unref()
  }

  #stopHolding(name: string): void {
    const { returning, changes } = this.#init
    returning.get(name)?.close()
    // Wake the requests that were waiting for the service, so that they are routed again.
    if (returning.delete(name)) changes.notify()
  }

  /** Closes the held listeners. Their pending requests then wait for the service to start. @param port the port of the service */
  async #vacate(name: string, port: number | null): Promise<void> {
    const { listeners, changes } = this.#init
    const returning = this.#init.returning.get(name)
    if (returning === undefined) return
    const listener = listeners.proxiesOf(name).find(({ place }) => 'port' in place && place.port === port)
    await listeners.release(name)
    void returning.start(listener?.place).then(() => changes.notify())
  }

  async #adoptAddresses(name: string, { port, addresses }: Request): Promise<void> {
    const { core, listeners } = this.#init
    const version = adoptedVersion(core.log, name)?.version
    if (port != null && addresses !== undefined && version !== undefined)
      await listeners.adopt(name, { version, port, addresses })
  }

  /** Checks that every listener can be opened. A port that is in use is fine, since the service still holds it. @throws Refusal */
  async #checkListeners(name: string): Promise<void> {
    const { openPort } = await import('../../../peer/dashboard/listener.ts')
    const { ports = [], addresses = [] } = this.#serverView(name) ?? {}
    const hosts = addresses.length === 0 ? ['127.0.0.1'] : addresses
    const held = ports.flatMap(([port]) => hosts.map((host) => ({ place: { host, port }, flag: 'ports-address' })))
    const proxies = this.#init.listeners.proxiesOf(name).map(({ place }) => ({ place, flag: 'proxy' }))
    for (const { place, flag } of [...proxies, ...held]) {
      const server = createServer()
      let others: Server[]
      try {
        others = await openPort(server, place, flag)
      } catch (error) {
        if (!(error instanceof Refusal)) throw error
        if (error.code === 'AddressInUse') continue
        throw isForbidden(error) && 'port' in place ? lowPort(place.port) : error
      }
      await Promise.all([server, ...others].map((one) => new Promise((resolve) => one.close(resolve))))
    }
  }

  async #try(name: string, { network = false, paths = [] }: Request): Promise<void> {
    const { core, data, objects, loop } = this.#init
    if (this.#trials.get(name)?.state === 'running') return
    const first = adoptedVersion(core.log, name)
    if (first === undefined) throw new Refusal('Usage', `no upgrade of this fleet has a service ${name}`)
    const { unit } = decodeVersion(first.upgrade)
    if (unit !== undefined) throw new Refusal('Usage', `${name} stays under ${unit.name}, so there is nothing to adopt`)
    const { TrialStart } = await import('./trial-start.ts')
    const warm = (directory: string) => objects.warmTrial(name, first.version, directory, network)
    const { entry, upgrade } = first
    const describeServer = async () => ({
      module: join(await loop.bundles.codeOf(entry.manifest.bundle.sha256), upgrade.object),
      granted: upgrade.needs?.files ?? []
    })
    const applicationData = await this.#readData(name)
    this.#trials.set(name, new TrialStart({ data, name, paths, applicationData, warm, describeServer }))
  }

  /**
   * Opens the listeners of a class as soon as the service has released their ports. Requests then wait until the object is
   * installed or the adoption is cancelled. The ports are released if the command exits, because the operator may restart the
   * service by hand.
   */
  async #acquirePorts(name: string): Promise<void> {
    const { core, data, listeners } = this.#init
    const { isPortTaken } = await import('../../../base/os/listening-ports.ts')
    const ports = listeners.proxiesOf(name).flatMap(({ place }) => ('port' in place ? [place.port] : []))
    const areTaken = async () => (await Promise.all(ports.map(isPortTaken))).includes(true)
    const isWanted = () => !this.#isClosed && core.adoptions.get(name)?.step === 'prepared'
    let askedAt = performance.now()
    while (isWanted()) {
      const isOpen = listeners.isKeptOpen(name)
      if (performance.now() > askedAt + COMMAND_POLL_MS) {
        if (!this.#journal!.isCommandRunning(data, name)) break
        askedAt = performance.now()
      }
      if (!isOpen && !(await areTaken())) {
        await listeners.keepOpen(name)
        // Another program may have taken the port first.
        if (listeners.proxiesOf(name).some(({ obstacle }) => obstacle !== undefined)) await listeners.release(name)
      }
      await delay(isOpen ? COMMAND_POLL_MS : PORT_POLL_MS, undefined, { ref: false })
    }
    if (listeners.isKeptOpen(name) && core.adoptions.get(name)?.step === 'prepared') await listeners.release(name)
  }

  #view(name: string): View {
    const { core, objects, listeners, returning, sandbox } = this.#init
    const adoption = core.adoptions.get(name)
    const object = core.objects.get(name)
    if (object === undefined && hasData(adoption)) throw new Refusal('Usage', notHosted(name))
    const current = object?.state.current ?? null
    const phase = object?.state.phase
    const first = adoptedVersion(core.log, name)
    const hosts = (record: { peer: string; objects: Readonly<Record<string, { version: number }>> }): boolean =>
      record.peer !== core.id && (record.objects[name]?.version ?? 0) > 0
    return {
      peer: core.id,
      step: adoption?.step ?? 'given',
      failure: adoption?.failure ?? '',
      ready: object?.awaitsData ?? false,
      prepared: object?.isPrepared ?? false,
      reason: object?.reason ?? `no upgrade of this fleet has a service ${name}`,
      version: current?.version ?? 0,
      serves: object?.isServing ?? false,
      busy: listeners.isChanging || objects.isBusy(name) || (object?.busy ?? false),
      directory: current === null ? null : objects.filesOf(name, current.attempt),
      place: phase !== undefined && 'attempt' in phase ? objects.filesOf(name, phase.attempt) : null,
      others: core.view
        .all()
        .filter(({ record }) => !hasLeft(record) && hosts(record))
        .map(({ record }) => record.peer),
      listeners: listeners.proxiesOf(name).map(({ value, obstacle }) => ({ value, obstacle })),
      trial: this.#trials.get(name) ?? null,
      isHeld: returning.get(name)?.step === 'stopping',
      isConfined: sandbox.bwrap !== null,
      isKnown: first !== undefined,
      mayBeApplication: first !== undefined && isApplication(decodeVersion(first.upgrade).kind),
      isHttp: Object.hasOwn(first?.upgrade.interface.methods ?? {}, HTTP_METHOD),
      hostNames: [...this.#init.options.allowedHosts, ...this.#init.options.proxyNames],
      server: this.#serverView(name)
    }
  }

  #serverView(name: string): ServerView | undefined {
    const { core, options } = this.#init
    const server = decodeVersion(adoptedVersion(core.log, name)?.upgrade)?.server
    if (server === undefined) return undefined
    const { serving = false, crashes = 0, reason = '' } = core.objects.get(name)?.record() ?? {}
    return {
      ports: (server.ports ?? []).map(([outer, inner]) => [outer, inner]),
      addresses: options.portsAddresses,
      memoryLimitMib: options.serverMemoryLimitMib,
      isReady: serving,
      hasCrashed: crashes > 0,
      reason
    }
  }
}

/** Returns true if the operating system denied this user permission to bind the port. */
const isForbidden = ({ cause }: Refusal): boolean => hasCode(cause, 'EACCES')

/**
 * The fix suggests a sysctl rather than granting the peer a capability, because bubblewrap refuses to start in a process that
 * has capabilities.
 */
const lowPort = (port: number): Refusal =>
  new Refusal('Usage', `only root may listen on port ${port}`, {
    fix: `to let other users listen on the port, run "sysctl -w net.ipv4.ip_unprivileged_port_start=${port}". Add the same setting to /etc/sysctl.d to make it permanent`
  })
