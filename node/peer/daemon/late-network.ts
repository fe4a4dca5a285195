/** A peer's network that is loaded and opened after the peer has been assembled. */
import type { Network, NetworkHandlers } from '../network/network.ts'
import { unreachable, type Wire } from '../network/wire.ts'

/** What the layers of the daemon use of the network. */
export type PeerNetwork = Omit<Pick<Network, keyof Network>, 'open'>

/**
 * Loading and starting libp2p takes a quarter of a peer's start, and local calls do not need it. Until `open` resolves, this
 * network has no addresses and no connections. Dials wait until `start` is called, so they never fail just because they came early.
 */
export class LateNetwork implements PeerNetwork {
  readonly peer: string
  readonly fleet: string
  readonly #create: () => Promise<Network>
  readonly #needed = Promise.withResolvers<void>()
  /** Resolves with undefined if the network is closed before it has started. */
  readonly #started = Promise.withResolvers<Network | undefined>()
  #network: Network | undefined

  constructor({ peer, fleet }: Pick<Network, 'peer' | 'fleet'>, create: () => Promise<Network>) {
    this.peer = peer
    this.fleet = fleet
    this.#create = create
  }

  get isOpen(): boolean {
    return this.#network !== undefined
  }

  /** Resolves when a call to another peer is waiting for the network. */
  get needed(): Promise<void> {
    return this.#needed.promise
  }

  /** @throws Refusal if a listen address cannot be opened */
  async open(): Promise<void> {
    this.#network = await this.#create()
  }

  /** The network must be open. */
  start(handlers: NetworkHandlers): void {
    this.#network!.start(handlers)
    this.#started.resolve(this.#network)
  }

  async close(): Promise<void> {
    this.#started.resolve(undefined)
    await this.#network?.close()
  }

  /** The network must be open. */
  async serve(name: string, accept: (wire: Wire) => void): Promise<void> {
    await this.#network!.serve(name, accept)
  }

  async connect(peer: string, addresses: string[]): Promise<void> {
    await (await this.#whenStarted(peer)).connect(peer, addresses)
  }

  async wire(peer: string, addresses: string[], name: string, signal?: AbortSignal): Promise<Wire> {
    this.#needed.resolve()
    return await (await this.#whenStarted(peer)).wire(peer, addresses, name, signal)
  }

  async #whenStarted(peer: string): Promise<Network> {
    const network = await this.#started.promise
    if (network === undefined) throw unreachable(peer, 'this peer is stopping')
    return network
  }

  get relays(): Network['relays'] {
    return this.#network?.relays
  }
  addresses(): string[] {
    return this.#network?.addresses() ?? []
  }
  omittedAddresses(): string[] {
    return this.#network?.omittedAddresses() ?? []
  }
  peers(): string[] {
    return this.#network?.peers() ?? []
  }
  reachable(peer: string): boolean {
    return this.#network?.reachable(peer) ?? false
  }
  async listen(addresses: readonly string[]): Promise<void> {
    await this.#network?.listen(addresses)
  }
  disconnect(...args: Parameters<Network['disconnect']>): void {
    this.#network?.disconnect(...args)
  }
  send(...args: Parameters<Network['send']>): void {
    this.#network?.send(...args)
  }
  async sendPiece(...args: Parameters<Network['sendPiece']>): Promise<void> {
    await this.#network?.sendPiece(...args)
  }
  /** Anti-entropy delivers whatever is published before the network is open. */
  publish(...args: Parameters<Network['publish']>): void {
    this.#network?.publish(...args)
  }
  async withdraw(protocols: readonly string[]): Promise<void> {
    await this.#network?.withdraw(protocols)
  }
}
