/**
 * Limits the number of inbound connections (SPEC N20). At the limit, the least valuable connection is evicted to make room for
 * the new connection.
 */
import type { Connection, ConnectionGater, Libp2p, MultiaddrConnection } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { type SlotHolder, SlotPool } from './slot-pool.ts'

export interface ConnectionLimitsInit {
  /** The maximum number of concurrent inbound connections. */
  maxConnections: number
  /** The maximum number of connections that have not finished their handshake. */
  maxPending: number
  /** Connections are refused while this returns false. */
  accepting(): boolean
}

export class ConnectionLimits {
  readonly gater: ConnectionGater
  readonly #open: SlotPool
  readonly #pending = new Map<MultiaddrConnection, () => void>()

  constructor({ maxConnections, maxPending, accepting }: ConnectionLimitsInit) {
    this.#open = new SlotPool(maxConnections)
    const pending = new SlotPool(maxPending)
    this.gater = {
      denyInboundConnection: (raw) => !accepting() || !this.#addPending(raw, pending),
      denyInboundUpgradedConnection: (_, raw) => {
        this.#pending.get(raw)?.()
        return false
      }
    }
  }

  watch(node: Pick<Libp2p, 'addEventListener'>): void {
    node.addEventListener('connection:open', ({ detail }) => this.#addOpen(detail))
  }

  /**
   * Makes a pending connection evictable. Otherwise a connection that never completes its handshake would hold its slot until
   * it times out.
   */
  #addPending(raw: MultiaddrConnection, slots: SlotPool): boolean {
    const slot: SlotHolder = {
      holder: networkOf(raw.remoteAddr),
      value: () => 0,
      evict: () => raw.abort(new Error('too many connections are waiting for a handshake'))
    }
    const release = (): void => {
      this.#pending.delete(raw)
      slots.release(slot)
    }
    this.#pending.set(raw, release)
    raw.addEventListener('close', release)
    return slots.acquire(slot)
  }

  #addOpen(connection: Connection): void {
    if (connection.direction !== 'inbound') return
    const slot: SlotHolder = {
      holder: networkOf(connection.remoteAddr),
      // Value a connection by its number of streams. This favours neighbours, which have streams for several protocols in both
      // directions.
      value: () => connection.streams.length,
      evict: () => connection.abort(new Error('too many connections from this network'))
    }
    connection.addEventListener('close', () => this.#open.release(slot))
    this.#open.acquire(slot)
  }
}

/** Returns the network that a connection is counted against: its IPv4 address, or the first 64 bits of its IPv6 address. */
export function networkOf(address: Multiaddr): string {
  const host = String(address.getComponents().find(({ name }) => name === 'ip4' || name === 'ip6')?.value ?? address)
  if (!host.includes(':')) return host
  const [front = [], back] = host.split('::').map((part) => part.split(':').filter((group) => group !== ''))
  const zeros = back === undefined ? 0 : 8 - front.length - back.length
  const half = [...front, ...Array<string>(zeros).fill('0'), ...(back ?? [])].slice(0, 4)
  // Loopback and IPv4-mapped addresses are not truncated.
  return half.every((group) => /^0+$/.test(group))
    ? host
    : half.map((group) => Number.parseInt(group, 16).toString(16)).join(':')
}
