/**
 * Keeps a peer's `--gateway` and `--proxy` listeners in line with its configuration (SPEC Y8). The listeners of an adopted
 * class stay closed while the original service has the data, because that service uses the same port (SPEC Z3). The listeners of a
 * removed service are closed too, so that their ports are free.
 */

import type { Adoption } from '../../../../src/overlay/rollout/objects/adoptions.ts'
import { type Place, pinnedOf } from '../../config/http-address.ts'
import type { CallingPeer } from '../../gateway/calls.ts'
import type { Activation, Addresses, Gateway, Listed } from '../../gateway/gateway.ts'
import type { Resources } from '../resources.ts'
import type { AdoptedListeners, OldAddresses } from './adopted-listeners.ts'
import type { GatewayTypes } from './gateway-types.ts'
import type { HttpRoutesInit } from './http-routes.ts'

type LocalListenersInit = HttpRoutesInit & Pick<Resources, 'options' | 'bundles'>

export interface ProxyState {
  /** The value of the `--proxy` flag. */
  value: string
  place: Place
  /** The reason why the listener is closed, or undefined if it is open. */
  obstacle: string | undefined
}

export class LocalListeners {
  readonly #init: LocalListenersInit
  #configured: Addresses
  /** Undefined if the peer adopts no class. */
  #adopted: AdoptedListeners | undefined
  /** Undefined unless systemd holds the sockets of this process. */
  #activation: Activation | undefined
  #isStarted = false
  /** Undefined until the first listener is configured, so that the gateway code is loaded only when needed. */
  #gateway: Gateway | undefined
  #types: GatewayTypes | undefined
  /** Classes whose listeners are held open although the peer does not currently have their data. */
  readonly #keptOpen = new Set<string>()
  /** The names of the classes whose listeners the last update closed, or undefined before the first update. */
  #closedClasses: string | undefined
  #updated: Promise<void> = Promise.resolve()
  #pendingUpdates = 0

  constructor(init: LocalListenersInit) {
    this.#init = init
    this.#configured = { gateway: init.options.gateway, proxy: init.options.proxy }
  }

  /** The currently configured listeners, including the listeners that `upstart adopt` has added. */
  get configured(): Addresses {
    const { gateway, proxy } = this.#configured
    return { gateway, proxy: this.#adopted?.applyTo(proxy) ?? proxy }
  }

  /** Whether listeners are about to open or close because of an adoption. */
  get isChanging(): boolean {
    return this.#pendingUpdates > 0
  }

  /** @throws Refusal AddressInUse, Usage */
  async start(): Promise<void> {
    const { core, options } = this.#init
    if (core.adoptions.size > 0)
      this.#adopted = new (await import('./adopted-listeners.ts')).AdoptedListeners(options.data, core.adoptions.keys())
    await this.#activate()
    this.#isStarted = true
    await this.configure(this.#configured)
  }

  /** Closes the sockets that systemd has passed to a peer that opens no listeners. */
  async closeInherited(): Promise<void> {
    await this.#activate()
    await this.#activation?.sockets.keepOnly([])
  }

  async #activate(): Promise<void> {
    const { awaitsPorts, log } = this.#init.options
    // A program that embeds a peer owns the descriptors of its process.
    if (
      awaitsPorts !== true ||
      this.#activation !== undefined ||
      !(process.env['FDSTORE'] || process.env['LISTEN_FDS'])
    )
      return
    const [{ HeldSockets }, { awaitService }] = await Promise.all([
      import('../../listeners/held-sockets.ts'),
      import('./queued-connections.ts')
    ])
    this.#activation = {
      sockets: new HeldSockets(process.env, log),
      awaitService: (pinned) => awaitService(this.#init, pinned)
    }
  }

  /**
   * Extends a class's listeners to cover the addresses of its original service.
   * @param old the addresses of the original service, or undefined to remove the added listeners
   */
  async adopt(className: string, old: OldAddresses | undefined): Promise<void> {
    this.#adopted?.set(className, this.#configured.proxy, old)
    await this.configure(this.#configured)
  }

  /** Opens and closes listeners to match the given addresses. Before `start`, it only stores the addresses. */
  async configure({ gateway, proxy }: Addresses): Promise<void> {
    this.#configured = { gateway, proxy }
    if (!this.#isStarted) return
    this.#types?.request(gateway)
    if (this.#gateway !== undefined) return await this.#gateway.update(this.#allowed())
    if (gateway.length + this.configured.proxy.length === 0) return await this.#activation?.sockets.keepOnly([])
    this.#gateway = await this.#openGateway()
    // An adoption may have progressed while the ports were being opened.
    this.reconcile()
  }

  /** Opens and closes the listeners of adopted and removed classes. Called after each step of the core. */
  reconcile(): void {
    const { core, options } = this.#init
    this.#types?.request(this.#configured.gateway)
    const gateway = this.#gateway
    if (gateway === undefined || (core.adoptions.size + core.removed.size === 0 && this.#closedClasses === '')) return
    const closedClasses = this.#classesToClose().join(' ')
    if (closedClasses === this.#closedClasses) return
    this.#closedClasses = closedClasses
    this.#pendingUpdates += 1
    this.#updated = this.#updated
      .then(() => gateway.update(this.#allowed()))
      .catch((error: unknown) => options.log.error({ error }, 'could not open or close the listeners of a service'))
      .finally(() => {
        this.#pendingUpdates -= 1
      })
  }

  /** Opens the listeners of a class even if the peer does not have its data. Never rejects; `proxiesOf` reports the outcome. */
  keepOpen(className: string): Promise<void> {
    this.#keptOpen.add(className)
    this.reconcile()
    return this.#updated
  }

  /** Reverses `keepOpen`, so that the listeners close unless the peer has the data. Never rejects. */
  release(className: string): Promise<void> {
    this.#keptOpen.delete(className)
    this.reconcile()
    return this.#updated
  }

  isKeptOpen(className: string): boolean {
    return this.#keptOpen.has(className)
  }

  /** Returns the listeners that are waiting for their port, each with the reason. */
  waiting(): ReturnType<Gateway['closed']> {
    return this.#gateway?.closed() ?? []
  }

  /** Returns the listeners that have a client now, or have had one since this method was last called. */
  visited(): ReturnType<Gateway['visited']> {
    return this.#gateway?.visited() ?? []
  }

  /** Returns the listeners that refuse most of their requests for their host names. */
  refusing(): Listed[] {
    return this.#gateway?.refusing() ?? []
  }

  /** Returns the number of requests that a listener has received, or undefined if its port is not open. */
  requestsAt(listener: Listed): number | undefined {
    return this.#gateway?.requestsAt(listener)
  }

  /** The `--proxy` listeners of a class. */
  proxiesOf(className: string): ProxyState[] {
    const waiting = new Map(this.waiting().map(({ text, refusal }) => [text, refusal.message]))
    const allowed = new Set(this.#allowed().proxy)
    return this.configured.proxy
      .map((value) => ({ value, ...pinnedOf(value)! }))
      .filter((one) => one.class === className)
      .map(({ value, place }) => ({
        value,
        place,
        obstacle: waiting.get(value) ?? (allowed.has(value) ? undefined : 'the service is waiting for its data')
      }))
  }

  /** If systemd queues new connections for the next start, this finishes the requests of the connected clients. */
  async drain(): Promise<void> {
    const { drainMs } = this.#init.options
    if (this.#activation !== undefined && drainMs > 0) await this.#gateway?.drain(drainMs)
  }

  /** Stops accepting requests, and waits up to `timeoutMs` for running requests to finish. */
  async close(timeoutMs: number): Promise<void> {
    await this.#gateway?.close(timeoutMs)
  }

  /** The listeners that may be open now. */
  #allowed(): Addresses {
    const { schema } = this.#init.core.log
    const closed = new Set(this.#classesToClose())
    const isAllowed = (text: string): boolean => {
      const { class: name } = pinnedOf(text)!
      return !closed.has(schema.lineageOf(name) ?? name)
    }
    return { gateway: this.configured.gateway.filter(isAllowed), proxy: this.configured.proxy.filter(isAllowed) }
  }

  #classesToClose(): string[] {
    const isToClose = ([name, { step }]: [string, Adoption]): boolean => step !== 'given' && !this.#keptOpen.has(name)
    const { adoptions, removed } = this.#init.core
    return [...[...adoptions].filter(isToClose).map(([name]) => name), ...removed]
  }

  async #openGateway(): Promise<Gateway> {
    const { options } = this.#init
    this.#types = new (await import('./gateway-types.ts')).GatewayTypes(this.#init)
    const [{ openGateway }, peer] = await Promise.all([
      import('../../gateway/gateway.ts'),
      callingPeer(this.#init, this.#types)
    ])
    return await openGateway({ ...options, ...this.#allowed(), activation: this.#activation }, peer, options.log)
  }
}

/** Builds the interface through which the listeners use the peer. */
async function callingPeer(init: LocalListenersInit, types: GatewayTypes): Promise<CallingPeer> {
  const { core, router } = init
  const { HttpRoutes } = await import('./http-routes.ts')
  const routes = new HttpRoutes(init)
  return {
    id: core.id,
    call: (request) => router.call(request, { via: 'gateway' }),
    interfaceOf: (name, version) => core.resolve(name, version)?.upgrade.interface,
    signaturesOf: (name, version) => types.signaturesOf(name, version),
    runningSignaturesOf: (name, after) => types.runningSignaturesOf(name, after),
    firstVersionOf: (name) => core.log.schema.firstVersionOf(name),
    route: (name, version) => routes.route(name, version),
    settledRoute: (...wanted) => routes.settledRoute(...wanted),
    countRefusal: (...refused) => routes.countRefusal(...refused)
  }
}
