/**
 * Notices when the steady traffic of a listener stops. A firewall or a load balancer can cut a host off from its
 * clients without causing a single error on that host.
 */
import type { TrafficFlow } from '../../../../src/overlay/protocol/annex-reports.ts'

const SLOT_MS = 10_000
/** Polls are 10 s apart by default, and may come slightly early. */
const EARLY_MS = 500
/** Traffic is steady after this many slots in a row with at least `BUSY_REQUESTS` requests. */
const STEADY_SLOTS = 6
const BUSY_REQUESTS = 3
/**
 * Traffic stops being steady well before it counts as stopped. If the clients of all peers go away together, no peer then still
 * says "steady" when the first one says "stopped".
 */
const QUIET_SLOTS = 3
const STOPPED_SLOTS = 6
/** A listener that has had no request for a day is taken to be unused. */
const UNUSED_SLOTS = (24 * 3_600_000) / SLOT_MS
const MOST_STEADY_SLOTS = 360

export class FlowWatch {
  #slot: { at: number; requests: number } | undefined
  #busySlots = 0
  #emptySlots = 0
  #wasSteady = false
  /** This doubles after each stop, so that a listener with periodic bursts soon causes neither warnings nor gossip. */
  #neededSlots = STEADY_SLOTS

  /** @param stoppedMs for how long the traffic has counted as stopped, if it did so before the peer restarted */
  constructor(stoppedMs?: number) {
    if (stoppedMs === undefined) return
    this.#wasSteady = true
    this.#emptySlots = STOPPED_SLOTS + Math.max(0, Math.floor(stoppedMs / SLOT_MS))
  }

  /** @param requests the number of requests since the listener was opened */
  poll(requests: number, now: number): TrafficFlow | undefined {
    this.#slot ??= { at: now, requests }
    if (now - this.#slot.at >= SLOT_MS - EARLY_MS || now < this.#slot.at) {
      this.#onSlot(Math.max(0, requests - this.#slot.requests))
      this.#slot = { at: now, requests }
    }
    if (!this.#wasSteady || this.#emptySlots >= UNUSED_SLOTS) return undefined
    if (this.#emptySlots < QUIET_SLOTS) return 'steady'
    return this.#emptySlots < STOPPED_SLOTS ? undefined : 'stopped'
  }

  #onSlot(requests: number): void {
    if (requests > 0 && this.#wasSteady && this.#emptySlots >= QUIET_SLOTS) {
      this.#wasSteady = false
      this.#neededSlots = Math.min(2 * this.#neededSlots, MOST_STEADY_SLOTS)
    }
    this.#emptySlots = requests === 0 ? this.#emptySlots + 1 : 0
    this.#busySlots = requests >= BUSY_REQUESTS ? this.#busySlots + 1 : 0
    if (this.#busySlots >= this.#neededSlots) this.#wasSteady = true
    if (this.#busySlots >= MOST_STEADY_SLOTS) this.#neededSlots = STEADY_SLOTS
  }
}

/** Watches a changing set of listeners. */
export class FlowWatches {
  #watches = new Map<string, FlowWatch>()
  /** When the traffic of each listener stopped, in milliseconds. It is stored, because a restart brings no clients back. */
  stoppedAt: Readonly<Record<string, number>>

  constructor(stoppedAt: Readonly<Record<string, number>> = {}) {
    this.stoppedAt = stoppedAt
  }

  /** @param requests the number of requests of each open listener. A listener that is missing is forgotten. */
  poll(requests: ReadonlyMap<string, number>, now: number): Map<string, TrafficFlow | undefined> {
    const create = (key: string) =>
      new FlowWatch(Object.hasOwn(this.stoppedAt, key) ? now - this.stoppedAt[key]! : undefined)
    this.#watches = new Map([...requests.keys()].map((key) => [key, this.#watches.get(key) ?? create(key)]))
    const flows = new Map([...this.#watches].map(([key, watch]) => [key, watch.poll(requests.get(key)!, now)]))
    const stopped = [...flows].filter(([, flow]) => flow === 'stopped')
    this.stoppedAt = Object.fromEntries(stopped.map(([key]) => [key, this.stoppedAt[key] ?? now]))
    return flows
  }
}
