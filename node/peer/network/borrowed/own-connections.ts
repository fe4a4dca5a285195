/**
 * Closes the connections that a peer has opened on a borrowed node, once nobody uses them (SPEC N40). They would otherwise fill the
 * node's `maxConnections`, because libp2p prunes only after its own dials, and refuses visitors until then.
 *
 * The node's owner shares every connection. It uses one if that has a stream, if it has dialled it too, or if it has tagged the other
 * node.
 */

import type { Connection } from '@libp2p/interface'
import type { ConnectionManager } from '@libp2p/interface-internal'
import type { Multiaddr } from '@multiformats/multiaddr'
import { memoize } from '../../../../src/caches.ts'
import { repeat } from '../../../base/os/repeating.ts'
import { CLOSE_TIMEOUT_MS } from '../stream-wire.ts'
import type { UpstartComponents } from './components.ts'

const SWEEP_MS = 2_000
/** Both nodes open their streams only after identify, so a single look at a new connection could come too early. */
const MAX_IDLE_SWEEPS = 2

/** A peer's tags say nothing about the owner's interest, and a neighbour always has a stream. */
export const TAG_PREFIX = 'upstart-'

/** The connections that a node's owner, or another of its services, has got from a dial. */
const requested = new WeakSet<Connection>()

/**
 * Records the dials of a node from now on, and returns a function that dials without a record. The manager hands an existing
 * connection to any caller that dials the same node, and emits no event when it does.
 */
const watchDials = memoize((manager: ConnectionManager): ConnectionManager['openConnection'] => {
  const open = manager.openConnection.bind(manager)
  manager.openConnection = async (target, options) => {
    const connection = await open(target, options)
    requested.add(connection)
    return connection
  }
  return open
})

type SharedNode = Pick<UpstartComponents, 'peerStore' | 'connectionManager'>

export class OwnConnections {
  readonly #node: SharedNode
  readonly #dial: ConnectionManager['openConnection']
  /** The number of consecutive sweeps at which each connection had no stream. */
  readonly #idleSweeps = new Map<Connection, number>()
  #endSweeps: (() => void) | undefined

  constructor(node: SharedNode) {
    this.#node = node
    this.#dial = watchDials(node.connectionManager)
  }

  async open(targets: Multiaddr[], signal: AbortSignal | undefined): Promise<Connection> {
    const existing = new Set(this.#node.connectionManager.getConnections())
    const connection = await this.#dial(targets, { signal })
    if (connection.direction !== 'outbound' || existing.has(connection)) return connection
    this.#idleSweeps.set(connection, 0)
    this.#endSweeps ??= repeat(SWEEP_MS, () => this.#sweep())
    return connection
  }

  /** Closes the connections that have only streams with this prefix, and leaves the others to the owner. */
  async release(prefix: string): Promise<void> {
    const connections = [...this.#idleSweeps.keys()]
    for (const connection of connections) this.#forget(connection)
    const isIdle = ({ streams }: Connection): boolean => streams.every(({ protocol }) => protocol.startsWith(prefix))
    await Promise.all(connections.map((connection) => this.#closeIf(connection, isIdle)))
  }

  #sweep(): void {
    const isIdle = ({ streams }: Connection): boolean => streams.length === 0
    for (const [connection, before] of this.#idleSweeps) {
      const sweeps = isIdle(connection) ? before + 1 : 0
      this.#idleSweeps.set(connection, sweeps)
      if (connection.status !== 'open' || requested.has(connection)) this.#forget(connection)
      else if (sweeps >= MAX_IDLE_SWEEPS) void this.#closeIf(connection, isIdle)
    }
  }

  #forget(connection: Connection): void {
    this.#idleSweeps.delete(connection)
    if (this.#idleSweeps.size > 0) return
    this.#endSweeps?.()
    this.#endSweeps = undefined
  }

  /** The tags are read first, because a dial or a stream may come in the meantime. */
  async #closeIf(connection: Connection, isIdle: (connection: Connection) => boolean): Promise<void> {
    if (await this.#mayBeTagged(connection)) return
    if (requested.has(connection) || !isIdle(connection)) return
    await connection.close({ signal: AbortSignal.timeout(CLOSE_TIMEOUT_MS) }).catch((error) => connection.abort(error))
  }

  async #mayBeTagged({ remotePeer }: Connection): Promise<boolean> {
    try {
      const { tags } = await this.#node.peerStore.get(remotePeer)
      return [...tags.keys()].some((tag) => !tag.startsWith(TAG_PREFIX))
    } catch (error) {
      return (error as Error).name !== 'NotFoundError'
    }
  }
}
