/**
 * An HTTP client that writes new keys to the gateway of every host, and records which writes were acknowledged. The class is not
 * replicated, so a write can only be read back from the peer that acknowledged it, wherever that peer has moved to.
 */
import { lookup } from 'node:dns/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { FleetContext, peerOfHost } from '../../../node/cli/context/context-file.ts'
import { forEachConcurrently } from '../../../node/cli/fleet/ticket-survey.ts'
import { errorMessage } from '../../../src/error-codes.ts'
import { requestOnce } from './single-request.ts'

const PAUSE_MS = 200
/** The port of the listener in docs/tasks/hosts.md. */
const PORT = 8080

export interface Ledger {
  acknowledged: number
  /** Writes that ended with an error, as they do while their peer is down. They promise nothing. */
  failed: number
  /** The keys whose acknowledged value cannot be read. */
  lost: string[]
}

export class LedgerWriter {
  /** The cause of each failed write. */
  readonly failures: string[] = []
  readonly #contextFile: string
  /** The IP address of each peer. Earlier releases do not accept host names at their gateway. */
  readonly #addresses = new Map<string, string>()
  readonly #acknowledged: { peer: string; key: string }[] = []
  #loops: Promise<void>[] = []
  #isWriting = true

  private constructor(contextFile: string) {
    this.#contextFile = contextFile
  }

  static async start(contextFile: string): Promise<LedgerWriter> {
    const writer = new LedgerWriter(contextFile)
    await writer.#locatePeers()
    writer.#loops = [...writer.#addresses.keys()].map((peer) => writer.#writeTo(peer))
    return writer
  }

  /** The smallest number of writes that any one peer has acknowledged after the given total. */
  leastSince(total: number): number {
    const byPeer = Map.groupBy(this.#acknowledged.slice(total), ({ peer }) => peer)
    return byPeer.size < this.#loops.length ? 0 : Math.min(...[...byPeer.values()].map(({ length }) => length))
  }

  get acknowledged(): number {
    return this.#acknowledged.length
  }

  /** Stops writing, and reads every acknowledged write. */
  async finish(): Promise<Ledger> {
    this.#isWriting = false
    await Promise.all(this.#loops)
    const lost: string[] = []
    await forEachConcurrently(this.#acknowledged, async ({ peer, key }) => {
      if (JSON.parse(await this.#call(peer, 'get', [key])) !== `value of ${key}`) lost.push(key)
    })
    return { acknowledged: this.acknowledged, failed: this.failures.length, lost }
  }

  async #locatePeers(): Promise<void> {
    for (const host of (await FleetContext.read(this.#contextFile)).hosts)
      this.#addresses.set(peerOfHost(host), (await lookup(host.name)).address)
  }

  #call(peer: string, method: string, args: readonly string[]): Promise<string> {
    const url = `http://${this.#addresses.get(peer)}:${PORT}/call/Cart/${method}`
    return requestOnce(url, args, { headers: { 'upstart-peer': peer } })
  }

  async #writeTo(peer: string): Promise<void> {
    for (let count = 0; this.#isWriting; count += 1) {
      const key = `${peer.slice(-8)}-${count}`
      try {
        await this.#call(peer, 'put', [key, `value of ${key}`])
        this.#acknowledged.push({ peer, key })
      } catch (error) {
        this.failures.push(`${new Date().toISOString()} ${this.#addresses.get(peer)}: ${errorMessage(error)}`)
        // The peer may have moved to another host.
        await this.#locatePeers()
      }
      await delay(PAUSE_MS)
    }
  }
}
