/**
 * A client that writes new keys to every peer of a fleet and records which writes were acknowledged. The class is not replicated, so a
 * write can only be read back from the peer that acknowledged it, wherever that peer has moved to.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { type Client, createClient } from '../../../node/client.ts'
import { FleetContext, peerOfHost } from '../../../node/fleet/context-file.ts'
import { CallError } from '../../../src/errors.ts'

const PAUSE_MS = 200
const WRITE_TIMEOUT_MS = 5_000
const READ_TIMEOUT_MS = 60_000

export interface Ledger {
  acknowledged: number
  /** Writes that ended with an error, as they do while their peer is down. They promise nothing. */
  failed: number
  /** The keys whose acknowledged value cannot be read. */
  lost: string[]
}

export class LedgerWriter {
  readonly #client: Client
  readonly #acknowledged: { peer: string; key: string }[] = []
  readonly #loops: Promise<void>[]
  #failed = 0
  #isWriting = true

  private constructor(client: Client, peers: readonly string[]) {
    this.#client = client
    this.#loops = peers.map((peer) => this.#writeTo(peer))
  }

  static async start(contextFile: string): Promise<LedgerWriter> {
    const { root, addresses, credentials, hosts } = await FleetContext.read(contextFile)
    const client = await createClient({
      root,
      peers: addresses,
      credentials: { ticket: credentials.ticket!, key: credentials.identity! }
    })
    return new LedgerWriter(client, hosts.map(peerOfHost))
  }

  /** The smallest number of writes that any one peer has acknowledged after the given total. */
  leastSince(total: number): number {
    const byPeer = Map.groupBy(this.#acknowledged.slice(total), ({ peer }) => peer)
    return byPeer.size < this.#loops.length ? 0 : Math.min(...[...byPeer.values()].map(({ length }) => length))
  }

  get acknowledged(): number {
    return this.#acknowledged.length
  }

  /** Stops writing, and reads every acknowledged write at the given version. */
  async finish(version: number): Promise<Ledger> {
    this.#isWriting = false
    await Promise.all(this.#loops)
    const lost: string[] = []
    for (const { peer, key } of this.#acknowledged) {
      const cart = this.#client.object('Cart', version, { to: { peer }, timeoutMs: READ_TIMEOUT_MS })
      if ((await cart.get(key)) !== `value of ${key}`) lost.push(key)
    }
    await this.#client.close()
    return { acknowledged: this.acknowledged, failed: this.#failed, lost }
  }

  async #writeTo(peer: string): Promise<void> {
    const cart = this.#client.object('Cart', 1, { to: { peer }, timeoutMs: WRITE_TIMEOUT_MS })
    for (let count = 0; this.#isWriting; count += 1) {
      const key = `${peer.slice(-8)}-${count}`
      try {
        await cart.put(key, `value of ${key}`)
        this.#acknowledged.push({ peer, key })
      } catch (error) {
        if (!(error instanceof CallError)) throw error
        this.#failed += 1
      }
      await delay(PAUSE_MS)
    }
  }
}
