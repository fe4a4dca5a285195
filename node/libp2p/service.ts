/**
 * Starts and stops a peer together with the libp2p node on which it runs (SPEC N40). The peer may stop earlier, if it fails or leaves its
 * fleet. Nothing here ends the process, or outlives the node.
 */

import { createReadStream } from 'node:fs'
import { type Startable, serviceCapabilities, serviceDependencies, TypedEventEmitter } from '@libp2p/interface'
import { type Logger, pino } from 'pino'
import { CallError, Refusal } from '../../src/errors.ts'
import { openTrust } from '../../src/trust/trust.ts'
import type { CallRequest, CallTarget, Declared, Value } from '../../src/versions/author-api.ts'
import { calledObject } from '../../src/versions/called-object.ts'
import { unreadable } from '../base/os/system-errors.ts'
import { levelsOf } from '../peer/config/log-levels.ts'
import { parseOptions, withOptionNames } from '../peer/config/options.ts'
import type { StartedPeer } from '../peer/daemon/daemon.ts'
import type { PeerOptions } from '../peer/daemon/resources.ts'
import { BorrowedNetwork } from '../peer/network/borrowed/borrowed-network.ts'
import type { UpstartComponents } from '../peer/network/borrowed/components.ts'
import type { Status } from '../peer/status/report/status.ts'
import { readRoot, startPeer } from '../platform/daemon.ts'
import { NODE_SETTINGS, type ServedVersions, type Upstart, type UpstartEvents, type UpstartInit } from './interface.ts'
import { VersionEvents } from './version-events.ts'

type ServiceOptions = PeerOptions & { borrowed: BorrowedNetwork }

const NOT_RUNNING = 'the peer on this libp2p node is not running'

const rethrowWithOptionNames = (error: unknown): never => {
  throw withOptionNames(error)
}

export class UpstartService extends TypedEventEmitter<UpstartEvents> implements Upstart, Startable {
  readonly [Symbol.toStringTag] = 'upstart-peer'
  readonly [serviceCapabilities] = ['upstart-peer']
  readonly [serviceDependencies] = ['@libp2p/identify']
  readonly #node: UpstartComponents
  readonly #init: UpstartInit
  /** Defined from the node's start until the peer has closed. */
  #run: { options: Promise<ServiceOptions>; starting: Promise<StartedPeer> } | undefined
  /** Defined only while the peer runs. */
  #peer: StartedPeer | undefined

  constructor(node: UpstartComponents, init: UpstartInit) {
    super()
    this.#node = node
    this.#init = init
  }

  /**
   * The peer starts before the node has any connection, so that a refusal finds
   * the node with nothing to close. Only the repair of a damaged store has to wait for the node.
   */
  async beforeStart(): Promise<void> {
    const options = this.#readOptions()
    const starting = options.then((read) => this.#startPeer(read)).catch(rethrowWithOptionNames)
    // Another service may fail the node's start at any moment, and `beforeStop` then has to find this run.
    this.#run = { options, starting }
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
    const { borrowed, joinTimeoutMs } = await run.options
    borrowed.releaseDials()
    const peer = await run.starting
    if (joinTimeoutMs !== null) await peer.joined.catch(rethrowWithOptionNames)
  }

  /** The peer stops before the node closes its connections, so that running calls can still respond. If this rejected, the node would never stop. */
  async beforeStop(): Promise<void> {
    const run = this.#run
    if (run === undefined) return
    // The failure of a start is reported by `beforeStart` or `afterStart`.
    const options = await run.options.catch(() => undefined)
    options?.borrowed.releaseDials()
    const [started] = await Promise.allSettled([run.starting])
    this.#peer = undefined
    if (started.status === 'fulfilled')
      await started.value.close().catch((error: unknown) => options?.log.error({ error }, 'did not shut down cleanly'))
    if (this.#run === run) this.#run = undefined
  }

  stop(): void {}

  object<Class = any>(service: string, version: number, target: CallTarget = {}): Declared<Class> {
    return calledObject((method, args) =>
      this.call({ ...target, class: service, version, method, args })
    ) as Declared<Class>
  }

  call(request: CallRequest): Promise<Value> {
    return this.#peer?.call(request) ?? Promise.reject(new CallError('Unavailable', `${NOT_RUNNING}; not executed`))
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
    const { allowAnyCaller, ...settings } = this.#init
    const ofNode = NODE_SETTINGS.find((name) => name in settings)
    if (ofNode !== undefined)
      throw new Refusal('Usage', `upstart: ${ofNode} is not an option`, { fix: 'configure the libp2p node instead' })
    const configuration = { ...parseOptions('upstart', settings), listen: [] }
    const rootBytes = typeof settings.root === 'string' ? await readRoot(settings.root) : settings.root
    const borrowed = new BorrowedNetwork(this.#node, openTrust(rootBytes), allowAnyCaller === true)
    return { ...configuration, rootBytes, borrowed, log: createLog(this.#node, configuration.logLevel) }
  }

  async #startPeer(options: ServiceOptions): Promise<StartedPeer> {
    const peer = await startPeer({
      ...options,
      failed: (error) => this.#onStopped({ reason: 'failed', error: withOptionNames(error) as Error }),
      left: () => this.#onStopped({ reason: 'left' })
    })
    const events = new VersionEvents(peer, this)
    peer.watch(() => {
      options.borrowed.neighbours.keep(peer.core.neighbours.all())
      events.emitChanges()
    })
    this.#peer = peer
    return peer
  }

  get #running(): StartedPeer {
    if (this.#peer !== undefined) return this.#peer
    throw new Refusal('Usage', NOT_RUNNING, { fix: 'start the node, or restart it if the peer has emitted "stopped"' })
  }

  /** The event waits until the peer has closed, so that a listener may restart the node at once. */
  #onStopped(detail: UpstartEvents['stopped']['detail']): void {
    void this.beforeStop().then(() => this.safeDispatchEvent('stopped', { detail }))
  }
}

async function* readChunks(file: string | Uint8Array): AsyncGenerator<Uint8Array, void> {
  try {
    yield* typeof file === 'string' ? createReadStream(file) : [file]
  } catch (error) {
    unreadable(String(file), 'pass the path or the contents of a signed file')(error)
  }
}

/** Returns a logger that writes to the node's. */
function createLog({ logger }: UpstartComponents, logLevel: string): Logger {
  const log = logger.forComponent('upstart')
  const write = (line: string): void => {
    const { level } = JSON.parse(line) as { level: number }
    const target = level >= pino.levels.values['warn']! ? log.error : log
    target('%s', line.trimEnd())
  }
  return pino({ level: levelsOf(logLevel)!.rest, base: null, timestamp: false }, { write })
}
