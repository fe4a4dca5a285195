/** Writes to an etcd cluster without ever retrying, and watches how many of its members are down at the same time. */
import { setTimeout as delay } from 'node:timers/promises'
import { requestOnce } from './single-request.ts'

export const CLIENT_PORT = 2379
export const METRICS_PORT = 2381
const PAUSE_MS = 100
const PROBE_MS = 5_000

const encode = (text: string): string => Buffer.from(text).toString('base64')

/** What happened since the previous report. */
export interface Availability {
  acknowledged: number
  /** Writes that failed, as they do at a member that is down. */
  failed: number
  /** The members that were seen down. */
  stopped: string[]
  /** The largest number of members that were down in one round of probes. */
  mostDown: number
}

const noEvents = (): Availability => ({ acknowledged: 0, failed: 0, stopped: [], mostDown: 0 })

export class EtcdWatch {
  readonly #hosts: readonly string[]
  readonly #ca: Buffer
  readonly #acknowledged: string[] = []
  readonly #loops: Promise<void>[]
  #events = noEvents()
  #isRunning = true

  /** @param ca the certificates to trust */
  constructor(hosts: readonly string[], ca: Buffer) {
    this.#hosts = hosts
    this.#ca = ca
    this.#loops = [this.#probe(), ...hosts.map((host) => this.#writeTo(host))]
  }

  takeReport(): Availability {
    const events = this.#events
    this.#events = noEvents()
    return events
  }

  /** Stops writing. @returns the number of acknowledged writes, and the keys that the cluster lacks */
  async finish(): Promise<{ acknowledged: number; lost: string[] }> {
    this.#isRunning = false
    await Promise.all(this.#loops)
    const range = await this.#ask(this.#hosts[0]!, 'range', { key: encode('key/'), range_end: encode('key0') })
    const { kvs = [] } = JSON.parse(range) as { kvs?: { key: string; value: string }[] }
    const stored = new Map(kvs.map(({ key, value }) => [key, value]))
    const lost = this.#acknowledged.filter((key) => stored.get(encode(key)) !== encode(key))
    return { acknowledged: this.#acknowledged.length, lost }
  }

  #ask(host: string, operation: string, body: object): Promise<string> {
    return requestOnce(`https://${host}:${CLIENT_PORT}/v3/kv/${operation}`, body, { ca: this.#ca })
  }

  async #writeTo(host: string): Promise<void> {
    for (let count = 0; this.#isRunning; count += 1) {
      const key = `key/${host}/${count}`
      try {
        await this.#ask(host, 'put', { key: encode(key), value: encode(key) })
        this.#acknowledged.push(key)
        this.#events.acknowledged += 1
      } catch {
        this.#events.failed += 1
      }
      await delay(3 * PAUSE_MS)
    }
  }

  /** Any HTTP response shows that a member is running, so this asks for a path that costs the member nothing. */
  async #probe(): Promise<void> {
    const isDown = (host: string): Promise<boolean> =>
      fetch(`http://${host}:${METRICS_PORT}/`, { method: 'HEAD', signal: AbortSignal.timeout(PROBE_MS) }).then(
        () => false,
        () => true
      )
    for (; this.#isRunning; await delay(PAUSE_MS)) {
      const results = await Promise.all(this.#hosts.map(isDown))
      const down = this.#hosts.filter((_, at) => results[at])
      const events = this.#events
      events.mostDown = Math.max(events.mostDown, down.length)
      events.stopped = [...new Set([...events.stopped, ...down])]
    }
  }
}
