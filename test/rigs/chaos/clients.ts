/** The clients, which judge law 1: every acknowledged write can be read where it was written, unless its loss was announced. */
import { request } from 'node:http'
import { text } from 'node:stream/consumers'
import type { Breach } from './breach.ts'
import type { Service } from './episode.ts'
import { patientNow } from './patience.ts'
import { KEY_PREFIX } from './services/sources.ts'

const TIMEOUT_MS = 15_000

/** The client of one service on one host. It never retries a write, and expects nothing of a write that was not acknowledged. */
export class ServiceClient {
  readonly service: Service
  readonly host: string
  /** The number of acknowledged writes. */
  acknowledged = 0
  /** Why the last call has failed. */
  failure = ''
  /** When the service last responded, on the patient clock, or undefined if it never has. */
  answeredAtMs: number | undefined
  readonly #port: number
  /** The keys that must be readable, with the times at which they were acknowledged. */
  readonly #expected = new Map<string, number>()
  #writes = 0

  constructor(service: Service, host: string, port: number) {
    this.service = service
    this.host = host
    this.#port = port
  }

  /** Returns whether the write was acknowledged. */
  async write(key = `${KEY_PREFIX}${this.host}-${this.#writes++}`): Promise<boolean> {
    if ((await this.call('put', key)) === undefined) return false
    this.#expected.set(key, Date.now())
    this.acknowledged += 1
    return true
  }

  /** Reads all keys back. */
  async audit(): Promise<Breach | 'complete' | 'unavailable'> {
    const before = [...this.#expected.keys()]
    const listed = await this.call('list')
    if (listed === undefined) return 'unavailable'
    const found = new Set(listed as string[])
    const lost = before.filter((key) => !found.has(key) && this.#expected.has(key))
    if (lost.length === 0) return 'complete'
    return {
      law: 1,
      kind: this.service,
      text: `${this.service} on ${this.host} lacks ${lost.length} of ${before.length} acknowledged writes, such as ${lost[0]}`
    }
  }

  /** Gives up the writes whose loss a command has announced. The returned function expects them again. */
  forget(isAnnounced: (key: string, acknowledgedAtMs: number) => boolean): () => void {
    const announced = [...this.#expected].filter(([key, atMs]) => isAnnounced(key, atMs))
    for (const [key] of announced) this.#expected.delete(key)
    return () => {
      for (const [key, atMs] of announced) this.#expected.set(key, atMs)
    }
  }

  /** Returns undefined if the call has failed. */
  call(name: 'put' | 'list' | 'build' | 'undrain' | 'tour', ...args: string[]): Promise<unknown> {
    const isClass = this.service === 'Notes'
    const path = isClass ? `/call/Notes/${name}` : `/${[name, ...args].join('/')}`
    const method = isClass || name === 'put' ? 'POST' : 'GET'
    return new Promise((resolve) => {
      const fail = ({ message }: { message: string }): void => {
        this.failure = message
        resolve(undefined)
      }
      const succeed = (value: unknown): void => {
        this.answeredAtMs = patientNow()
        resolve(value)
      }
      request(
        { host: '127.0.0.1', port: this.#port, path, method, signal: AbortSignal.timeout(TIMEOUT_MS) },
        (response) =>
          text(response)
            .then((body) =>
              response.statusCode === 200
                ? succeed(JSON.parse(body))
                : fail({ message: `${response.statusCode} ${body.trim()}` })
            )
            .catch(fail)
      )
        .on('error', fail)
        .end(isClass ? JSON.stringify(args) : undefined)
    })
  }
}
