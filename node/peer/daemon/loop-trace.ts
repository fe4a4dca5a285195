/**
 * Publishes each turn of a peer's event loop through Node's `diagnostics_channel`. This costs nothing when there are
 * no subscribers.
 */
import { channel } from 'node:diagnostics_channel'
import type { Effect, Event } from '../../../src/overlay/protocol/events.ts'

/** One turn: a batch of events with its effects. Subscribers must not change it. */
export interface Turn {
  peer: string
  events: readonly Event[]
  /** The store keys that the turn's commit wrote. */
  put: readonly string[]
  /** All effects except `persist`, in order. */
  effects: readonly Effect[]
  /** Timestamps from `performance.now()`, in milliseconds. */
  begunAt: number
  durableAt: number
  /** The CPU time that this thread spent on the steps and on the commit, in milliseconds. */
  stepsMs: number
  commitMs: number
}

export const TURNS = 'upstart-peer:turn'

/** Messages are of type `Turn`. */
export const turns = channel(TURNS)

/** Returns the total CPU time of this thread, in milliseconds. */
function cpuTimeMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1000
}

/** Times one turn. */
export class TurnWatch {
  readonly #begunAt = performance.now()
  readonly #begunMs = cpuTimeMs()
  #steppedMs = 0
  #durableMs = 0
  #durableAt = 0

  stepped(): void {
    this.#steppedMs = cpuTimeMs()
  }
  durable(): void {
    this.#durableMs = cpuTimeMs()
    this.#durableAt = performance.now()
  }
  ended(peer: string, events: readonly Event[], put: readonly string[], effects: readonly Effect[]): Turn {
    return {
      peer,
      events,
      put,
      effects,
      begunAt: this.#begunAt,
      durableAt: this.#durableAt,
      stepsMs: this.#steppedMs - this.#begunMs,
      commitMs: this.#durableMs - this.#steppedMs
    }
  }
}
