/** A client of an HTTP service that is unaware of upgrades. It writes continuously, never retries, and records each outcome. */
import { once } from 'node:events'
import { Agent, type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { until } from './fleet.ts'

const PAUSE_MS = 10

export class LedgerClient {
  /** Names of the writes that the service has acknowledged. */
  readonly acknowledged: string[] = []
  /** The errors of failed requests. */
  readonly refused: string[] = []
  readonly #port: number
  readonly #agent = new Agent({ keepAlive: true })
  readonly #writers: Promise<void>[] = []
  #isOver = false

  constructor(port: number) {
    this.#port = port
  }

  /** @throws Error unless the response is a success */
  async ask(
    method: string,
    path: string,
    body?: unknown,
    more = {}
  ): Promise<{ headers: IncomingHttpHeaders; body: any }> {
    const headers = { ...more, ...(body === undefined ? {} : { 'content-type': 'application/json' }) }
    const sent = request({ host: '127.0.0.1', port: this.#port, method, path, headers, agent: this.#agent })
    const [answer] = (await once(sent.end(JSON.stringify(body)), 'response')) as [IncomingMessage]
    const said = await text(answer)
    if (answer.statusCode! >= 300) throw new Error(`${method} ${path}: ${answer.statusCode} ${said}`)
    return { headers: answer.headers, body: said === '' ? undefined : JSON.parse(said) }
  }

  /** Starts a writer. @param read called after each acknowledged write */
  write(prefix: string, write: (name: string) => Promise<unknown>, read: (name: string) => Promise<unknown>): void {
    const writer = async (): Promise<void> => {
      for (let number = 0; !this.#isOver; number++) {
        const name = `${prefix}-${number}`
        try {
          await write(name)
          this.acknowledged.push(name)
          await read(name)
        } catch (error) {
          this.refused.push(`${name}: ${(error as Error).message}`)
        }
        await pause(PAUSE_MS)
      }
    }
    this.#writers.push(writer())
  }

  /** Waits until `count` more writes are acknowledged. */
  async more(count: number): Promise<void> {
    const wanted = this.acknowledged.length + count
    const isDone = () => this.acknowledged.length >= wanted
    await until(`${count} more writes`, isDone, 120_000, () => this.refused.slice(-3))
  }

  /** Stops the writers. */
  async end(): Promise<void> {
    this.#isOver = true
    await Promise.all(this.#writers.splice(0))
    this.#isOver = false
    this.#agent.destroy()
  }
}
