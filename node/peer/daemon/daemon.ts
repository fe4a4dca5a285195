/**
 * Assembles, starts and stops one peer (SPEC D). Both `upstart-peer` and programs that embed a peer use this module, through
 * `node/platform/daemon.ts`.
 *
 * The layers are listed from the bottom up. Each layer is built on the layers below it, and reaches higher layers only through
 * `Upcalls`.
 *
 *     resources.ts             store, key, bundles, host, network
 *     running-core.ts          the core and its event loop
 *     monitors.ts              dials, joining, settings, identity, health
 *     objects-and-calls.ts     object processes, the platform, incoming calls, the router
 *     local-listeners.ts       --gateway and --proxy
 *     operator-endpoints.ts    status, control protocol, dashboard
 *
 * A restart is downtime for the peer's objects. A peer that has objects therefore starts them first, and only then loads its
 * network and its operator endpoints (`objects-first.ts`). Whatever this module imports statically delays the first served call.
 */

import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import type { PeerQueries } from '../../../src/overlay/peer-queries.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { CallRequest, ProvidedFunctions, Value } from '../../../src/versions/author-api.ts'
import type { WithPeerId } from '../../base/encoding/libp2p-values.ts'
import type { PendingSubmissions } from '../bundles/pending-submissions.ts'
import { CALL_PROTOCOLS } from '../calls/connections.ts'
import { recordRefusal } from '../config/setting-problems.ts'
import { applyTestSpeed, SPEED_VARIABLE } from '../config/test-speed.ts'
import type { Status, StatusRequest } from '../status/report/status.ts'
import { describeRestore, returnRequestFile } from '../store/data-directory.ts'
import { LocalListeners } from './calls/local-listeners.ts'
import { takeInheritedMarks } from './calls/provided-calls.ts'
import { toExitNotice } from './exit-notice.ts'
import { keepPeerHints } from './hint-writer.ts'
import { createMonitors, type Monitors } from './monitors.ts'
import { createObjectsAndCalls, type ObjectsAndCalls, STOP_MS } from './objects-and-calls.ts'
import { startsObjectsFirst, untilLoading, untilServing } from './objects-first.ts'
import type { OperatorEndpoints } from './operator-endpoints.ts'
import type { AttachPlatform } from './platform.ts'
import { keepConcernsFile } from './reports/concerns-file.ts'
import type { LostPeers } from './reports/lost-peers.ts'
import { connectReports } from './reports/own-reports.ts'
import { CloseStack, openResources, type PeerOptions, type Resources } from './resources.ts'
import { createRunningCore, networkHandlers, type RunningCore } from './running-core.ts'

/** After a failure, the network stays open for this long, because closing it discards the messages that have not left yet. */
const EXIT_NOTICE_MS = 500
const ONE_KEY_EACH = 'give each libp2p node a privateKey and a data directory of its own'

export interface RunningPeer {
  readonly id: string
  addresses(): string[]
  /** The URL of the dashboard, or null if there is none. */
  readonly http: string | null
  /** In a private fleet, the dashboard needs this token in its query, as in `?token=…`. */
  readonly httpToken: string | undefined
  call(request: WithPeerId<CallRequest>): Promise<Value>
  /** Provides further functions to the classes on this peer, or replaces those of the same names. @throws Refusal Usage */
  provide(functions: ProvidedFunctions): void
  status(): Status
  readonly injection: PendingSubmissions
  close(): Promise<void>
}

export interface StartedPeer extends RunningPeer {
  /** Resolves when the peer has joined its fleet. Rejects with NotJoined after `--join-timeout`; the peer must then be closed. */
  readonly joined: Promise<void>
  /** The extra time that `close` may need to finish calls and to stop servers, in milliseconds. */
  readonly stopMs: number
  /** The time that `close` still needs to put deleted files back. It may find such files only after it has begun. */
  readonly rescueMs: number
  readonly core: PeerQueries
  status(request?: StatusRequest): Status
  /** Calls `changed` after steps of the core, at most twice a second. */
  watch(changed: () => void): void
  injectRoot(bytes: Uint8Array): Promise<string>
}

/** @throws Refusal */
export async function startDaemon(options: PeerOptions, attach: AttachPlatform): Promise<StartedPeer> {
  const speed = applyTestSpeed()
  if (speed > 1)
    options.log.warn({ speed }, `${SPEED_VARIABLE} shortens the waiting times, which is safe only in tests`)
  // Hosted processes have other working directories, so their paths must be absolute.
  const data = resolve(options.data)
  const opened = new CloseStack()
  let daemon: Daemon | undefined
  try {
    const resources = await openResources({ ...options, data }, opened)
    if (!(await startsObjectsFirst(resources))) {
      resources.release.snapshot()
      await resources.network.open()
    }
    daemon = new Daemon(compose(resources, attach), opened)
    await daemon.start()
    return daemon
  } catch (error) {
    // Record the error only if the store was opened. The open store is the lock on the data directory, so without it this
    // process must not write there.
    if (!opened.isEmpty && error instanceof Refusal) recordRefusal(data, error, options.log)
    await (daemon ?? opened).close()
    throw error
  }
}

interface Parts extends Resources, RunningCore, Monitors, ObjectsAndCalls {
  readonly listeners: LocalListeners
  readonly lostPeers: LostPeers
}

/** Wires up the layers without listening or dialling. It is synchronous, so every upcall has its subscribers before the loop runs. */
function compose(resources: Resources, attach: AttachPlatform): Parts {
  const running = { ...resources, ...createRunningCore(resources) }
  const monitored = { ...running, ...createMonitors(running) }
  const serving = { ...monitored, ...createObjectsAndCalls(monitored, attach) }
  const { upcalls, settings, platform } = serving

  const { applications, returning } = platform
  const listeners = new LocalListeners({ ...serving, applications, returning })
  upcalls.on('settled', () => listeners.reconcile())
  settings.watchPorts(() => listeners.waiting())

  const lostPeers = connectReports({ ...serving, listeners })
  platform.onComposed(listeners)
  return { ...serving, listeners, lostPeers }
}

/** Controls the lifecycle of a peer: the order in which its parts start and stop. Closing is idempotent. */
class Daemon implements StartedPeer {
  readonly id: string
  readonly joined: Promise<void>
  readonly #parts: Parts
  readonly #opened: CloseStack
  /** Functions that stop the periodic tasks that this class has started. */
  readonly #stopTasks: (() => void)[] = []
  /** Defined once the start has succeeded. */
  #endpoints: OperatorEndpoints | undefined
  #starting: Promise<void> | undefined
  #isBooted = false
  #exitNoticeSent: Promise<void> | undefined
  #closed: Promise<void> | undefined

  constructor(parts: Parts, opened: CloseStack) {
    const { core, upcalls, joining } = parts
    this.id = core.id
    this.joined = joining.joined
    this.#parts = parts
    this.#opened = opened
    upcalls.on('withdrawn', (reason, duplicates) => this.#onWithdrawn(reason, duplicates))
    upcalls.on('replaced', (reason) => this.#onReplaced(reason))
    upcalls.on('left', () => this.#onLeft())
    upcalls.on('failed', (error) => this.#onFailed(error))
  }

  get http(): string | null {
    return this.#endpoints?.pageUrl ?? null
  }

  get httpToken(): string | undefined {
    return this.#endpoints?.issueToken()
  }

  get injection(): PendingSubmissions {
    return this.#endpoints!.submissions
  }

  get stopMs(): number {
    return this.#parts.options.drainMs + this.#parts.objects.stopMs
  }

  get rescueMs(): number {
    return this.#parts.platform.rescueMs
  }

  addresses(): string[] {
    return this.#parts.network.addresses()
  }

  call(request: WithPeerId<CallRequest>): Promise<Value> {
    return this.#parts.router.call(request, takeInheritedMarks())
  }

  provide(functions: ProvidedFunctions): void {
    this.#parts.functions.add(functions)
  }

  status(request?: StatusRequest): Status {
    return this.#endpoints!.status(request)
  }

  get core(): PeerQueries {
    return this.#parts.core
  }

  watch(changed: () => void): void {
    this.#stopTasks.push(this.#parts.changes.watch(changed))
  }

  injectRoot(bytes: Uint8Array): Promise<string> {
    return this.#parts.loop.inject('root', bytes)
  }

  /** If the peer is closed in the meantime, the start ends early and resolves. */
  start(): Promise<void> {
    this.#starting = this.#start()
    return this.#starting
  }

  async #start(): Promise<void> {
    const { options, store, trust, network, core, loop, joining, settings, conflict, annex } = this.#parts
    const { serveCalls, listeners } = this.#parts
    const { data, source, log } = options
    // A data directory belongs to one peer of one fleet, permanently.
    store.commit({ put: [['fleet', trust.fleet], ['identity', this.id], joining.record, annex.record], delete: [] })
    if (!network.isOpen) await this.#serveObjects()
    if (this.#closed !== undefined) return
    await serveCalls()
    await conflict.serve()
    this.#endpoints = new (await import('./operator-endpoints.ts')).OperatorEndpoints(this.#parts)
    await this.#endpoints.start()
    // A peer that has left opens no listeners, because a service that has taken over its data may be using the same ports.
    if (!this.#isBooted) await (core.isAway ? listeners.closeInherited() : listeners.start())
    this.#stopTasks.push(keepPeerHints(this.#parts))
    this.#parts.platform.onStarted()
    // `host set` waits until the peer reports its new listeners.
    if (source !== undefined)
      await settings.watchFile(source, (changed) => listeners.configure(changed).then(() => annex.publishChanges()))

    const { name } = core.annexOf(this.id)
    const fleet = trust.fleet.slice(0, 16)
    log.info({ name, peer: this.id, addresses: this.addresses(), http: this.http, fleet }, 'peer started')
    const restored = describeRestore(data)
    if (restored !== undefined) loop.alarm('Restored', restored)

    if (core.isAway) return await this.#watchReturn()
    if (existsSync(returnRequestFile(data))) (await import('./joining/return-request.ts')).dropReturnRequest(data)
    if (this.#closed === undefined) this.#join()
  }

  /** Starts the objects and their listeners, and then opens the network. */
  async #serveObjects(): Promise<void> {
    const { options, network, listeners, post, release } = this.#parts
    options.booting?.(this)
    this.#boot()
    await untilLoading(this.#parts)
    release.snapshot()
    await listeners.start()
    await untilServing(this.#parts)
    if (this.#closed !== undefined) return
    await network.open()
    post({ type: 'addresses', addresses: network.addresses() })
  }

  #boot(): void {
    const { bundles, post, settings } = this.#parts
    this.#isBooted = true
    post({ type: 'boot', bundles: bundles.held() })
    settings.start()
  }

  /** Starts participating in the fleet. */
  #join(): void {
    const { options, network, core, joining, conflict, oldPeers, annex, platform } = this.#parts
    if (!this.#isBooted) this.#boot()
    const relaysForAll = options.relay === true || core.roots.trust.isPrivate
    network.start(oldPeers.filter(conflict.observe(networkHandlers(this.#parts, relaysForAll))))
    joining.start(options.joinTimeoutMs)
    platform.onJoined()
    annex.start(options.reportIntervalMs)
    this.#stopTasks.push(
      keepConcernsFile(options.data, options.log, options.reportIntervalMs, () => this.#endpoints!.pollStatus())
    )
  }

  /** Waits for `upstart return`. Until then, a peer that has left does not communicate with its fleet. */
  async #watchReturn(): Promise<void> {
    const { options, listeners } = this.#parts
    const { log, data } = options
    log.warn(
      { data },
      `this peer has left its fleet. To rejoin, run "${formatCommand(upstart`return --data ${data}`)}"`
    )
    const { watchReturn } = await import('./joining/return-request.ts')
    const rejoin = (): void => {
      log.info('this peer has rejoined its fleet')
      this.#join()
      listeners.start().catch((error: unknown) => log.error({ error }, 'the listeners could not be opened'))
    }
    this.#stopTasks.push(watchReturn(data, rejoin))
  }

  /** Yields to another process with the same identity. This process stops its objects, and from then on responds only to operators. */
  #onWithdrawn(reason: string, duplicates: readonly string[]): void {
    const { options, network, stateMachine, loop, joining, settings, stopObjects } = this.#parts
    const withdraw = async (): Promise<void> => {
      settings.close()
      joining.close()
      loop.close()
      stateMachine.withdraw(reason, duplicates)
      await stopObjects(options.drainMs)
      await network.withdraw(CALL_PROTOCOLS)
      // On a borrowed node, the peer cannot look for the other process, so it would never learn that the conflict is over.
      if (options.borrowed !== undefined) this.#fail(new Refusal('Locked', reason, { fix: ONE_KEY_EACH }))
    }
    withdraw().catch((error: unknown) =>
      options.log.error(
        { error },
        'could not stop serving cleanly after yielding to another process with the same identity'
      )
    )
  }

  /** Shuts down, so that the service manager restarts the peer from the newly installed files. */
  #onReplaced(reason: string): void {
    this.#fail(new Refusal('Replaced', `${reason}, and an object has to start`, { fix: 'start the peer again' }))
  }

  #onLeft(): void {
    const { log, data, left } = this.#parts.options
    log.info(
      { peer: this.id, data },
      `this peer has left the fleet but has kept its data. To rejoin, run "${formatCommand(upstart`return --data ${data}`)}"`
    )
    this.#closeInBackground()
    left?.()
  }

  /** The peer must not keep running after its core or its store has failed. */
  #onFailed(error: unknown): void {
    const { options, loop } = this.#parts
    options.log.fatal({ error }, 'the core or its store failed; the peer is shutting down')
    try {
      loop.announce(toExitNotice(error, options.data, loop.time()))
      this.#exitNoticeSent = delay(EXIT_NOTICE_MS)
    } catch (cause) {
      options.log.error({ error: cause }, 'the other peers could not be told why this peer exits')
    }
    this.#fail(error)
  }

  #fail(error: unknown): void {
    const { failed } = this.#parts.options
    this.#closeInBackground()
    if (failed === undefined) throw error
    failed(error)
  }

  #closeInBackground(): void {
    this.close().catch((error: unknown) => this.#parts.options.log.error({ error }, 'did not shut down cleanly'))
  }

  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  /** Stops the timers first, and then closes the layers from the top down. */
  async #close(): Promise<void> {
    const { loop, changes, joining, settings, conflict, annex } = this.#parts
    const { metrics, calls, stopObjects, listeners, platform } = this.#parts
    // The caller of `start` reports its failure.
    await Promise.allSettled([this.#starting])
    if (this.#isBooted) loop.post({ type: 'stopping' })
    settings.close()
    joining.close()
    annex.close()
    platform.onClosing()
    for (const stop of this.#stopTasks) stop()
    // The core handles `stopping` in the next turn. A peer with no dashboard and no objects would otherwise close its loop first.
    await nextTurn()
    // Clients are served while background processes finish their jobs.
    await this.#parts.objects.prepareShutdown()
    this.#parts.objects.announceDrains()
    const deadline = performance.now() + this.#parts.options.drainMs
    await listeners.drain()
    await this.#endpoints?.close()
    // Calls from other peers have been admitted until now, so they get some time even if a request has used up the drain time.
    const boundMs = Math.max(STOP_MS, Math.ceil(deadline - performance.now()))
    // Close these together, so that the listeners can still send responses while objects finish their running calls.
    await Promise.all([listeners.close(boundMs), stopObjects(boundMs), conflict.close()])
    this.#parts.router.close()
    await calls.close()
    loop.close()
    changes.close()
    metrics.close()
    await this.#exitNoticeSent
    await this.#opened.close()
  }
}
