/**
 * Manages the `--http` listener of a peer. Services matter more than their monitoring, so the daemon starts without
 * the listener if the host does not have the address yet. It reports the problem and retries until the listener opens.
 */
import { isIP } from 'node:net'
import type { Logger } from 'pino'
import { Refusal } from '../../../src/errors.ts'
import { isOwnHost, type Place } from '../config/http-address.ts'
import type { Problem } from '../config/setting-problems.ts'
import { isAddressMissing, type Listener, listen } from '../dashboard/listener.ts'
import type { ObservedPeer } from '../dashboard/readiness.ts'
import { portProblem } from './reports/setting-checks.ts'

const RETRY_MS = 5_000

export class DashboardPort {
  readonly #place: Place
  readonly #peer: ObservedPeer
  readonly #log: Logger
  #listener: Listener | undefined
  #refusal: Refusal | undefined
  #retry: NodeJS.Timeout | undefined
  #isClosed = false

  constructor(place: Place, peer: ObservedPeer, log: Logger) {
    this.#place = place
    this.#peer = peer
    this.#log = log
  }

  /** The URL of the dashboard, or null if the listener is not open. */
  get url(): string | null {
    return this.#listener?.url ?? null
  }

  /** @param waits whether to keep retrying if the host does not have the address @throws Refusal if the listener cannot be opened */
  async open(waits: boolean): Promise<void> {
    await this.#listen((refusal) => waits && isAddressMissing(refusal))
  }

  async #listen(isRetried: (refusal: Refusal) => boolean): Promise<void> {
    try {
      this.#listener = await listen(this.#place, this.#peer, this.#log)
      this.#refusal = undefined
      if (this.#isClosed) await this.#listener.close()
    } catch (error) {
      if (!(error instanceof Refusal) || !isRetried(error)) throw error
      this.#refusal = error
      if (!this.#isClosed) this.#retry = setTimeout(() => void this.#listen(() => true), RETRY_MS).unref()
    }
  }

  /** Reports problems with the listener. `source` and `value` identify the setting in the report. */
  problems(source: string, value: string): Problem[] {
    if (this.#refusal !== undefined) return [{ ...portProblem(source, value, this.#refusal), grade: 'poor' }]
    const place = this.#place
    const host = this.#listener?.address
    if ('path' in place || host === undefined || isIP(place.host) !== 0 || isOwnHost(place)) return []
    if (!isOwnHost({ host, port: place.port })) return []
    // Debian's /etc/hosts maps the name of the host to 127.0.1.1.
    const cause = `on this host the name ${place.host} resolves to ${host}, which other hosts cannot reach`
    return [{ source, value, grade: 'poor', cause, fix: `use this host's IP address, or 0.0.0.0:${place.port}` }]
  }

  async close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#retry)
    await this.#listener?.close()
  }
}
