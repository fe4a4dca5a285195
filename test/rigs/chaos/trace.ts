/** The record of one episode: what has happened, and the first law that was broken. */
import { appendFileSync } from 'node:fs'
import type { Breach } from './breach.ts'

export class Trace {
  readonly #path: string
  readonly #beganAt = Date.now()
  readonly #failure = Promise.withResolvers<Breach>()
  /** Resolves with the first breach, and rejects if work in the background has failed. */
  readonly failure = this.#failure.promise

  constructor(path: string) {
    this.#path = path
  }

  note(text: string, atMs = Date.now()): void {
    const seconds = ((atMs - this.#beganAt) / 1000).toFixed(2).padStart(7)
    appendFileSync(this.#path, `${seconds} ${text.trimEnd().replaceAll('\n', '\n          ')}\n`)
  }

  report(breach: Breach | undefined): void {
    if (breach === undefined) return
    this.note(`LAW ${breach.law} IS BROKEN: ${breach.text}`)
    this.#failure.resolve(breach)
  }

  /** Ends the episode if the work fails. */
  watch(work: Promise<unknown>): Promise<unknown> {
    return work.catch(this.#failure.reject)
  }
}
