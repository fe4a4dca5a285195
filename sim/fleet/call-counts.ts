/** Counts how the simulated calls have ended, and how long they took. */

import { roundTo } from '../numbers.ts'
import type { SimulatedCall } from './simulated-call.ts'

export interface Availability {
  calls: number
  failed: number
  /** The number of failed calls that were rejected because the peers were overloaded. */
  refused: number
  /** The number of failed calls whose connection broke, so that their callers do not know whether they were executed. */
  unknown: number
  /** The number of calls that a simulation object rejected. */
  disallowed: number
  /** The number of calls that a simulation object served because the callee runs a different version. */
  simulated: number
  /** Of those, the calls at an older and at a newer version than the callee's, and those whose adapter ran on the caller's peer. */
  past: number
  future: number
  onCaller: number
  /** The number of calls that were served by a peer other than the first choice. */
  elsewhere: number
  /** The number of calls that succeeded only after a retry or after queueing. */
  waited: number
  /** The number of calls that had more than one attempt, and the number of their further attempts. */
  retried: number
  retries: number
  /** The latency of the successful calls, with three significant digits. Absent if there were none. */
  latency?: { p50Ms: number; p95Ms: number; p99Ms: number }
  /** The longest time that any call took to succeed or fail. */
  longestMs: number
  /** The mean latency that simulation objects added, over all successful calls. */
  simulationMs: number
}

export class CallCounts {
  readonly totals: Availability = {
    ...{ calls: 0, failed: 0, refused: 0, unknown: 0, disallowed: 0, simulated: 0, past: 0, future: 0, onCaller: 0 },
    ...{ elsewhere: 0, waited: 0, retried: 0, retries: 0, longestMs: 0, simulationMs: 0 }
  }
  /** The number of real calls that each simulated call represents. */
  readonly #weight: number
  /** The number of successful calls by their rounded latency. */
  readonly #latencies = new Map<number, number>()
  #succeeded = 0
  #adapterMs = 0

  constructor(weight: number) {
    this.#weight = weight
  }

  get finished(): number {
    return this.#succeeded + this.totals.failed + this.totals.disallowed
  }

  onBegin(): void {
    this.totals.calls += this.#weight
  }

  onEnd(call: SimulatedCall, tookMs: number): void {
    const { totals } = this
    const weight = this.#weight
    totals.longestMs = Math.max(totals.longestMs, Math.round(tookMs))
    if (call.attempts > 1) {
      totals.retried += weight
      totals.retries += (call.attempts - 1) * weight
    }
    if (call.error === undefined) return this.#onSuccess(call, tookMs)
    totals[call.error.name === 'Disallowed' ? 'disallowed' : 'failed'] += weight
    if (call.isOverloaded) totals.refused += weight
    if (call.error.name === 'OutcomeUnknown') totals.unknown += weight
  }

  #onSuccess(call: SimulatedCall, tookMs: number): void {
    const { totals } = this
    const weight = this.#weight
    const latencyMs = Number(tookMs.toPrecision(3))
    this.#succeeded += weight
    this.#latencies.set(latencyMs, (this.#latencies.get(latencyMs) ?? 0) + weight)
    if (call.hasWaited) totals.waited += weight
    if (call.callee !== call.firstCallee) totals.elsewhere += weight
    if (call.adapter === undefined) return
    totals.simulated += weight
    totals[call.adapter.kind] += weight
    if (call.isAdapterOnCaller) totals.onCaller += weight
    this.#adapterMs += call.adapter.costMs * weight
  }

  end(): Availability {
    if (this.#succeeded === 0) return this.totals
    const latency = { p50Ms: this.#latencyAt(0.5), p95Ms: this.#latencyAt(0.95), p99Ms: this.#latencyAt(0.99) }
    return { ...this.totals, latency, simulationMs: roundTo(this.#adapterMs / this.#succeeded, 3) }
  }

  #latencyAt(share: number): number {
    let left = share * this.#succeeded
    const sorted = [...this.#latencies].sort(([one], [other]) => one - other)
    const [latencyMs] = sorted.find(([, calls]) => {
      left -= calls
      return left <= 0
    })!
    return latencyMs
  }
}
