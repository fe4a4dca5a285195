/**
 * Closes the connections that a peer has opened on a borrowed node, once nobody uses them (SPEC N40). They would otherwise fill the
 * node's `maxConnections`, because libp2p prunes only after its own dials, and refuses visitors until then.
 *
 * The node's owner shares every connection. It uses one if that has a stream, or if it has tagged the other node.
 */

import type { Connection } from '@libp2p/interface'
import { repeat } from '../../../base/os/repeating.ts'
import { CLOSE_TIMEOUT_MS } from '../stream-wire.ts'
import type { UpstartComponents } from './components.ts'

const SWEEP_MS = 2_000
/** Both nodes open their streams only after identify, so a single look at a new connection could come too early. */
const MAX_IDLE_SWEEPS = 2

/** A peer's tags say nothing about the owner's interest, and a neighbour always has a stream. */
export const TAG_PREFIX = 'upstart-'

export class OwnConnections {
  readonly #node: Pick<UpstartComponents, 'peerStore'>
  /** The number of consecutive sweeps at which each connection had no stream. */
  readonly #idleSweeps = new Map<Connection, number>()
  #endSweeps: (() => void) | undefined

  constructor(node: Pick<UpstartComponents, 'peerStore'>) {
    this.#node = node
  }

  add(connection: Connection): void {
    this.#idleSweeps.set(connection, 0)
    this.#endSweeps ??= repeat(SWEEP_MS, () => this.#sweep())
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
      if (connection.status !== 'open') this.#forget(connection)
      else if (sweeps >= MAX_IDLE_SWEEPS) void this.#closeIf(connection, isIdle)
    }
  }

  #forget(connection: Connection): void {
    this.#idleSweeps.delete(connection)
    if (this.#idleSweeps.size > 0) return
    this.#endSweeps?.()
    this.#endSweeps = undefined
  }

  /** The streams are examined last, because one may open while the tags are read. */
  async #closeIf(connection: Connection, isIdle: (connection: Connection) => boolean): Promise<void> {
    if ((await this.#mayBeTagged(connection)) || !isIdle(connection)) return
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
