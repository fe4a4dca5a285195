/**
 * Lets systemd hold the sockets of the `--proxy` and `--gateway` listeners. While the peer restarts, the kernel then
 * queues new connections instead of refusing them.
 *
 * Sockets arrive by socket activation (`LISTEN_FDS`), either from the unit's file descriptor store or from a socket unit of the
 * operator. A TCP socket that the peer opens itself is added to the store.
 */
import { lookup } from 'node:dns/promises'
import { closeSync } from 'node:fs'
import type { Server } from 'node:net'
import type { Logger } from 'pino'
import { errorMessage, hasCode } from '../../../src/error-codes.ts'
import { probePort } from '../../base/os/listening-ports.ts'
import { openSocketStore, type SocketStore, socketAddressOf } from '../../base/os/socket-store.ts'
import type { Place } from '../config/http-address.ts'

const FIRST_DESCRIPTOR = 3

/** Returns the addresses on which a listener may be listening. */
export async function addressesOf(place: Place): Promise<string[]> {
  if ('path' in place) return [`unix:${place.path}`]
  const { host, port } = place
  if (host === 'localhost') return ['127.0.0.1', '::1'].map((ip) => socketAddressOf(ip, port))
  // A name that cannot be resolved is reported by the attempt to listen on it.
  const found = await lookup(host, { all: true }).catch(() => [])
  return found.map(({ address }) => socketAddressOf(address, port))
}

/** Node does not expose the descriptor of a server in any other way. */
export const descriptorOf = (server: Server): number => (server as unknown as { _handle: { fd: number } })._handle.fd

/**
 * The sockets that systemd holds for this peer. Each socket has a descriptor here that no server uses, so it stays open while one
 * listener replaces another on the same address. A socket is closed only by `keepOnly`, because a socket that nobody accepts from
 * would leave its clients waiting. Failures are logged but not thrown, since the listeners also work without systemd.
 */
export class HeldSockets {
  readonly #log: Logger
  readonly #open: () => SocketStore
  /** Maps each address to the descriptor of its socket. */
  readonly #descriptors = new Map<string, number>()
  /** The addresses of inherited sockets that no listener has taken yet. */
  readonly #untaken = new Set<string>()
  /** The names of the inherited sockets. A socket from the unit's store is named after its address. */
  readonly #names: readonly string[]
  #store: SocketStore | undefined

  /** @param environment The variables that systemd has set for this process. */
  constructor(environment: NodeJS.ProcessEnv, log: Logger, open = openSocketStore) {
    this.#log = log
    this.#open = open
    this.#names = environment['LISTEN_FDNAMES']?.split(':') ?? []
    const count = environment['LISTEN_PID'] === String(process.pid) ? Number(environment['LISTEN_FDS']) : 0
    for (let descriptor = FIRST_DESCRIPTOR; descriptor < FIRST_DESCRIPTOR + count; descriptor++) {
      const address = this.#use((store) => store.addressOf(descriptor))
      if (address === undefined) continue
      this.#descriptors.set(address, descriptor)
      this.#untaken.add(address)
    }
  }

  get isEmpty(): boolean {
    return this.#descriptors.size === 0
  }

  /** Whether connections may have been queueing at this place since before the peer started. */
  async hasQueue(place: Place): Promise<boolean> {
    return (await addressesOf(place)).some((address) => this.#untaken.has(address))
  }

  /**
   * Returns the system's error if the host lacks the address of a place. The unit binds a privileged port even then, which would hide
   * a mistyped address. A socket unit of the operator may do so on purpose, for an address that moves between hosts.
   */
  async findAbsence(place: Place): Promise<Error | undefined> {
    if ('path' in place) return undefined
    const isStored = (await addressesOf(place)).some((address) => this.#names.includes(encodeURIComponent(address)))
    const found = isStored ? await probePort(0, place.host) : undefined
    return hasCode(found, 'EADDRNOTAVAIL') ? (found as Error) : undefined
  }

  /** Returns a new descriptor for the socket at this place, or undefined if systemd holds none. The caller owns the descriptor. */
  async take(place: Place): Promise<number | undefined> {
    const address = (await addressesOf(place)).find((one) => this.#descriptors.has(one))
    if (address === undefined) return undefined
    this.#untaken.delete(address)
    return this.#use((store) => store.duplicate(this.#descriptors.get(address)!))
  }

  /** Hands the socket of a server that has just started to listen to systemd. */
  hold(server: Server, place: Place): void {
    // Node removes the file of a Unix socket when its server closes, and a port that the system has chosen differs at each start.
    if ('path' in place || place.port === 0) return
    this.#use((store) => {
      const descriptor = store.duplicate(descriptorOf(server))
      const address = store.addressOf(descriptor)!
      this.#descriptors.set(address, descriptor)
      store.add(address, descriptor)
    })
  }

  /** Closes all sockets except those at the given places. Resolves when systemd has closed them too, so that their ports are free. */
  async keepOnly(places: readonly Place[]): Promise<void> {
    if (this.isEmpty) return
    const wanted = (await Promise.all(places.map(addressesOf))).flat()
    const unwanted = [...this.#descriptors].filter(([address]) => !wanted.includes(address))
    for (const [address, descriptor] of unwanted) {
      this.#descriptors.delete(address)
      this.#untaken.delete(address)
      closeSync(descriptor)
      this.#use((store) => store.remove(address))
    }
    if (unwanted.length > 0) await this.#store!.flush().catch((error: unknown) => this.#warn(error))
  }

  #use<Result>(use: (store: SocketStore) => Result): Result | undefined {
    try {
      this.#store ??= this.#open()
      return use(this.#store)
    } catch (error) {
      this.#warn(error)
      return undefined
    }
  }

  #warn(error: unknown): void {
    const text = 'a listener could not be exchanged with systemd, so a restart of this peer may refuse connections'
    this.#log.warn({ reason: errorMessage(error) }, text)
  }
}
