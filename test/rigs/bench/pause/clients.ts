/** Clients that change entries at a fixed rate, regardless of latency, and later verify that no change was lost. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Value } from '../../../../src/index.ts'

export type CallHeap = (method: string, ...args: Value[]) => Promise<Value>

export interface TimedCall {
  /** The start of the call, as a Unix time in milliseconds. */
  at: number
  tookMs: number
}

/** A prime, so that changes are spread over all entries. */
const STRIDE = 7919
/** The number of additional entries that are sampled, to verify entries that no client changed. */
const SAMPLES = 1000
const READ_AT_ONCE = 4000

export const unixMs = (): number => performance.timeOrigin + performance.now()

export class Clients {
  readonly calls: TimedCall[] = []
  readonly #call: CallHeap
  readonly #entries: number
  /** Maps each entry to its number of acknowledged changes. */
  readonly #changes = new Map<number, number>()

  constructor(call: CallHeap, entries: number) {
    this.#call = call
    this.#entries = entries
  }

  /** Changes entries while `work` runs. @throws the error of the first call that failed */
  async during<Result>(perSecond: number, work: () => Promise<Result>): Promise<Result> {
    const over = new AbortController()
    const [result] = await Promise.all([work().finally(() => over.abort()), this.#change(perSecond, over.signal)])
    return result
  }

  async #change(perSecond: number, over: AbortSignal): Promise<void> {
    const begun = performance.now()
    const answers: Promise<void>[] = []
    const failures: unknown[] = []
    for (let sent = 0; !over.aborted && failures.length === 0; sent++) {
      await delay(Math.max(0, begun + (sent * 1000) / perSecond - performance.now()))
      answers.push(
        this.#changeOne((sent * STRIDE) % Math.max(1, this.#entries)).catch((error) => void failures.push(error))
      )
    }
    await Promise.all(answers)
    if (failures.length > 0) throw failures[0]
  }

  async #changeOne(entry: number): Promise<void> {
    const at = unixMs()
    await this.#call('change', entry)
    this.calls.push({ at, tookMs: unixMs() - at })
    this.#changes.set(entry, (this.#changes.get(entry) ?? 0) + 1)
  }

  /** Returns the latencies of the calls that began and ended within an interval, in milliseconds. */
  between(from: number, to: number): number[] {
    return this.calls.filter(({ at, tookMs }) => at >= from && at + tookMs <= to).map(({ tookMs }) => tookMs)
  }

  /** @throws Error if an acknowledged change or a sampled entry has been lost */
  async check(): Promise<void> {
    const samples = Array.from({ length: Math.min(SAMPLES, this.#entries) }, (_, at) =>
      Math.floor((at * (this.#entries - 1)) / (SAMPLES - 1))
    )
    const entries = [...new Set([...this.#changes.keys(), ...samples])]
    for (let from = 0; from < entries.length; from += READ_AT_ONCE) {
      const part = entries.slice(from, from + READ_AT_ONCE)
      const counts = (await this.#call('counts', part)) as number[]
      for (const [at, entry] of part.entries()) {
        const expected = this.#changes.get(entry) ?? 0
        if (counts[at] !== expected) throw new Error(`entry ${entry} has ${counts[at]} of its ${expected} changes`)
      }
    }
  }
}
