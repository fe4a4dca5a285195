/**
 * Uses an application without a pause, and records which writes were acknowledged. It sends one request at a time, because
 * concurrent requests make some of these applications fail on SQLite's locks, wherever they run.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../src/error-codes.ts'
import type { Session } from './driver.ts'
import type { Http } from './http.ts'

/** This keeps the client below the 500 requests a minute that Actual allows. */
const PAUSE_MS = 1_000
const POLL_MS = 100

export interface Write {
  key: string
  /** The step of the life in which the response arrived. */
  step: string
  /** The release that responded to the next read. The write went to that release, or to an earlier one. */
  release: string | undefined
}

export interface Request {
  step: string
  ms: number
  failure?: string
}

export class Client {
  /** The present step of the life. */
  step = ''
  readonly writes: Write[] = []
  readonly requests: Request[] = []
  readonly #session: Session
  readonly #http: Http
  readonly #pages: readonly string[]
  readonly #record: (text: string) => void
  #turn: Promise<unknown> = Promise.resolve()
  #loop: Promise<void> | undefined
  #isStopped = false

  constructor(session: Session, http: Http, pages: readonly string[], record: (text: string) => void) {
    this.#session = session
    this.#http = http
    this.#pages = pages
    this.#record = record
  }

  start(): void {
    this.#loop = this.#run()
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#loop
  }

  /** Waits until a release has acknowledged some more writes. @returns whether it did so in time */
  async awaitWrites(release: string, count: number, limitMs: number): Promise<boolean> {
    const earlier = this.writes.length
    for (const end = performance.now() + limitMs; performance.now() < end; await delay(POLL_MS))
      if (this.writes.slice(earlier).filter((one) => one.release === release).length >= count) return true
    return false
  }

  /** Stores a key in another way than by a request. It counts as acknowledged once `write` has resolved. */
  writeBy(key: string, write: () => Promise<void>): Promise<void> {
    return this.#inTurn(async () => {
      await write()
      this.writes.push({ key, step: this.step, release: undefined })
    })
  }

  /** Returns the acknowledged writes that the application does not have. */
  findMissing(): Promise<Write[]> {
    return this.#inTurn(async () => {
      const stored = new Set((await this.#session.dump()).match(/key-\d{6}/g))
      return this.writes.filter(({ key }) => !stored.has(key))
    })
  }

  /**
   * Waits until the jobs of some writes have finished.
   * @returns the keys of the jobs that have not, and those of the attempts that were cut off
   */
  async awaitJobs(writes: readonly Write[], limitMs: number): Promise<{ undone: string[]; cutOff: string[] }> {
    const keys = writes.map(({ key }) => key)
    for (const end = performance.now() + limitMs; ; await delay(PAUSE_MS)) {
      const { finished, unfinished } = await this.#inTurn(() => this.#session.readJobs!())
      const undone = keys.filter((key) => !finished.includes(key))
      if (undone.length > 0 && performance.now() < end) continue
      return { undone, cutOff: unfinished.filter((key) => keys.includes(key)) }
    }
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#turn.then(work)
    this.#turn = Promise.allSettled([result])
    return result
  }

  async #run(): Promise<void> {
    for (let round = 0; !this.#isStopped; round++) {
      await this.#inTurn(() => this.#visit(round))
      await delay(PAUSE_MS)
    }
  }

  async #visit(round: number): Promise<void> {
    // The fixed width keeps a digit that follows the key in a binary response from becoming part of it.
    const key = `key-${String(round).padStart(6, '0')}`
    const written = await this.#measure(() => this.#session.write(key))
    const { step } = this
    const read = await this.#measure(() => this.#session.readRelease())
    if (written !== undefined) this.writes.push({ key, step, release: read?.value })
    await this.#measure(() => this.#http.get(this.#pages[round % this.#pages.length]!))
  }

  /** @returns undefined if the request fails */
  async #measure<Value>(send: () => Promise<Value>): Promise<{ value: Value } | undefined> {
    const began = performance.now()
    try {
      const value = await send()
      this.requests.push({ step: this.step, ms: performance.now() - began })
      return { value }
    } catch (error) {
      const failure = errorMessage(error)
      const isNew = !this.requests.some((one) => one.step === this.step && one.failure === failure)
      if (isNew) this.#record(`a request failed: ${failure}`)
      this.requests.push({ step: this.step, ms: performance.now() - began, failure })
      return undefined
    }
  }
}
