/**
 * Starts and stops a peer together with the libp2p node on which it runs (SPEC N40). The peer may stop earlier, if it fails or leaves its
 * fleet. Nothing here ends the process, or outlives the node.
 */

import { createReadStream } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { aborted } from 'node:util'
import { type Startable, serviceCapabilities, serviceDependencies, TypedEventEmitter } from '@libp2p/interface'
import { CallError, Refusal } from '../../src/errors.ts'
import { advise, upstart } from '../../src/remedy.ts'
import { openTrust } from '../../src/trust/trust.ts'
import type { CallRequest, CallTarget, Declared, ProvidedFunctions, Value } from '../../src/versions/author-api.ts'
import { calledObject } from '../../src/versions/called-object.ts'
import type { WithPeerId } from '../base/encoding/libp2p-values.ts'
import { unreadable } from '../base/os/system-errors.ts'
import { parseOptions, withOptionNames } from '../peer/config/options.ts'
import type { Problem } from '../peer/config/setting-problems.ts'
import { FunctionRegistry } from '../peer/daemon/calls/function-registry.ts'
import type { StartedPeer } from '../peer/daemon/daemon.ts'
import type { PeerOptions } from '../peer/daemon/resources.ts'
import { BorrowedNetwork } from '../peer/network/borrowed/borrowed-network.ts'
import type { Obstacle } from '../peer/network/borrowed/borrowed-transport.ts'
import type { UpstartComponents } from '../peer/network/borrowed/components.ts'
import type { Status } from '../peer/status/report/status.ts'
import { NODE_SETTINGS, type ServedVersions, type Upstart, type UpstartEvents, type UpstartInit } from './interface.ts'
import { createLog } from './log.ts'
import { VersionEvents } from './version-events.ts'

type ServiceOptions = PeerOptions & { borrowed: BorrowedNetwork }

type Stop = UpstartEvents['stopped']['detail']

interface Run {
  options: Promise<ServiceOptions>
  starting: Promise<StartedPeer>
  /** Aborted when the peer begins to close. */
  ending: AbortController
}

const NOT_STARTED = new Refusal('Usage', 'the peer on this libp2p node is not running', { fix: 'start the node' })

/** An old Node.js cannot parse this module, and has to be refused first. */
const loadPlatform = () => import('../platform/daemon.ts')

const rethrowWithOptionNames = (error: unknown): never => {
  throw withOptionNames(error)
}

export class UpstartService extends TypedEventEmitter<UpstartEvents> implements Upstart, Startable {
  readonly [Symbol.toStringTag] = 'upstart-peer'
  readonly [serviceCapabilities] = ['upstart-peer']
  readonly [serviceDependencies] = ['@libp2p/identify']
  readonly #node: UpstartComponents
  readonly #init: UpstartInit
  readonly #functions: FunctionRegistry
  readonly #directory: string
  /** Defined from the node's start until the peer has closed. */
  #run: Run | undefined
  /** Defined from the peer's start until it has closed, because the provided functions of running calls may make calls. */
  #peer: StartedPeer | undefined
  /** Why the peer is not running, for a program that has missed the event `stopped`. */
  #absence = NOT_STARTED

  /** @param directory what the relative paths of `init` refer to */
  constructor(node: UpstartComponents, init: UpstartInit, directory: string) {
    super()
    checkLibp2p(node)
    this.#directory = directory
    this.#node = node
    this.#init = init
    this.#functions = new FunctionRegistry(init.provide)
  }

  /**
   * The peer starts before the node has any connection, so that a refusal finds
   * the node with nothing to close. Only the repair of a damaged store has to wait for the node.
   */
  async beforeStart(): Promise<void> {
    const options = this.#readOptions()
    const ending = new AbortController()
    const starting = options.then((read) => this.#startPeer(read, ending.signal)).catch(rethrowWithOptionNames)
    // Another service may fail the node's start at any moment, and `beforeStop` then has to find this run.
    this.#run = { options, starting, ending }
    this.#absence = NOT_STARTED
    await Promise.race([
      starting,
      options.then(
        ({ borrowed }) => borrowed.needed,
        () => starting
      )
    ])
  }

  start(): void {}

  async afterStart(): Promise<void> {
    const run = this.#run
    // The peer may have stopped already.
    if (run === undefined) return
    const options = await run.options
    options.borrowed.releaseDials()
    const peer = await run.starting
    if (run.ending.signal.aborted) return
    if (peer.core.isAway) return this.#onStopped({ reason: 'left' }, options)
    if (options.joinTimeoutMs === null) return
    // A peer that has failed will never join.
    await Promise.race([peer.joined, aborted(run.ending.signal, run)]).catch(rethrowWithOptionNames)
  }

  /** The peer stops before the node closes its connections, so that running calls can still respond. If this rejected, the node would never stop. */
  async beforeStop(): Promise<void> {
    const run = this.#run
    if (run === undefined) return
    run.ending.abort()
    // The failure of a start is reported by `beforeStart` or `afterStart`.
    const options = await run.options.catch(() => undefined)
    options?.borrowed.releaseDials()
    const [started] = await Promise.allSettled([run.starting])
    if (started.status === 'fulfilled')
      await started.value.close().catch((error: unknown) => options?.log.error({ error }, 'did not shut down cleanly'))
    if (this.#run !== run) return
    this.#run = undefined
    this.#peer = undefined
  }

  stop(): void {}

  object<Class = any>(service: string, version: number, target: WithPeerId<CallTarget> = {}): Declared<Class> {
    return calledObject((method, args) =>
      this.call({ ...target, class: service, version, method, args })
    ) as Declared<Class>
  }

  call(request: WithPeerId<CallRequest>): Promise<Value> {
    if (this.#peer !== undefined) return this.#peer.call(request)
    return Promise.reject(new CallError('Unavailable', `${this.#absence.message}; not executed`))
  }

  provide(functions: ProvidedFunctions): void {
    this.#functions.add(functions)
  }

  async inject(file: string | Uint8Array): Promise<string> {
    const { injectFile } = await import('../peer/bundles/injected-file.ts')
    const chunks = readChunks(file)
    return await injectFile(this.#running, chunks)
      .catch(rethrowWithOptionNames)
      .finally(() => chunks.return())
  }

  versionVectors(): Record<string, Record<string, ServedVersions>> {
    const { peers } = this.#running.status({ abridged: true })
    const vectorOf = ({ objects }: Status['peers'][number]) =>
      Object.entries(objects).map(([service, { version, lowest, highest, serving }]) => [
        service,
        { version, lowest, highest, serving }
      ])
    return Object.fromEntries(
      peers.filter(({ left }) => !left).map((one) => [one.peer, Object.fromEntries(vectorOf(one))])
    )
  }

  status(): Status {
    return this.#running.status()
  }

  async #readOptions(): Promise<ServiceOptions> {
    const { allowAnyCaller, onLog, provide: _, ...settings } = this.#init
    const ofNode = NODE_SETTINGS.find((name) => name in settings)
    if (ofNode !== undefined)
      throw new Refusal('Usage', `upstart: ${ofNode} is not an option`, { fix: 'configure the libp2p node instead' })
    if (onLog !== undefined && typeof onLog !== 'function')
      throw new Refusal('Usage', 'upstart: onLog is not a function', { fix: 'pass a function, such as console.log' })
    const configuration = { ...parseOptions('upstart', settings, this.#directory), listen: [] }
    const { readRoot } = await loadPlatform()
    const rootBytes = typeof settings.root === 'string' ? await readRoot(configuration.root) : settings.root
    const borrowed = new BorrowedNetwork(this.#node, openTrust(rootBytes), allowAnyCaller === true)
    const log = createLog(this.#node.logger, configuration.logLevel, onLog)
    return { ...configuration, rootBytes, borrowed, log, functions: this.#functions }
  }

  async #startPeer(options: ServiceOptions, ending: AbortSignal): Promise<StartedPeer> {
    const { startPeer } = await loadPlatform()
    const peer = await startPeer({
      ...options,
      checks: [() => options.borrowed.listBlocked().map(toProblem)],
      failed: (error) => this.#onStopped({ reason: 'failed', error: withOptionNames(error) as Error }, options),
      left: () => this.#onStopped({ reason: 'left' }, options)
    })
    // The core learns which versions it has installed only in its first step, which is due now.
    await setImmediate()
    if (ending.aborted) return peer
    peer.watch(() => options.borrowed.neighbours.keep(peer.core.neighbours.all()))
    new VersionEvents(peer, this).start(ending)
    this.#peer = peer
    return peer
  }

  get #running(): StartedPeer {
    if (this.#peer !== undefined && !this.#run!.ending.signal.aborted) return this.#peer
    const { problem, fix } = this.#absence
    throw new Refusal('Usage', problem, { fix })
  }

  /**
   * The event waits until the peer has closed, so that a listener may restart the node at once. It also lets `createLibp2p` return
   * first, because a program adds its listeners only then.
   */
  #onStopped(detail: Stop, { data }: ServiceOptions): void {
    this.#absence = explainStop(detail, data)
    void this.beforeStop()
      .then(() => setImmediate())
      .then(() => this.safeDispatchEvent('stopped', { detail }))
  }
}

/** The version in `nodeInfo` is the owner's choice, so this looks for a method that came with libp2p 3. @throws Refusal Usage */
function checkLibp2p({ registrar }: UpstartComponents): void {
  if ('getMiddleware' in registrar) return
  throw new Refusal('Usage', 'upstart-peer needs libp2p 3, but this node has an earlier version', {
    fix: 'update libp2p, or start a peer with a node of its own with createPeer from upstart-peer/node'
  })
}

const toProblem = ({ peer, ...obstacle }: Obstacle & { peer: string }): Problem => ({
  source: 'peer',
  value: peer,
  grade: 'poor',
  ...obstacle
})

function explainStop(stop: Stop, data: string): Refusal {
  if (stop.reason === 'failed')
    return new Refusal('Usage', `the peer on this libp2p node has failed (${stop.error.message})`, {
      fix: 'restart the node'
    })
  const fix = advise('repair', 'to rejoin, restart the node after you have run', upstart`return --data ${data}`)
  return new Refusal('Usage', 'the peer on this libp2p node has left its fleet', { fix })
}

async function* readChunks(file: string | Uint8Array): AsyncGenerator<Uint8Array, void> {
  try {
    yield* typeof file === 'string' ? createReadStream(file) : [file]
  } catch (error) {
    unreadable(String(file), 'pass the path or the contents of a signed file')(error)
  }
}
