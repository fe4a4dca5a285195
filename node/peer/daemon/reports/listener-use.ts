/** Remembers which `--gateway` and `--proxy` listeners have clients, so that `upstart retire` does not cut them off. */
import { MAX_FAULT_TEXT, type ReportedListener } from '../../../../src/overlay/protocol/annex.ts'
import { type FirstVersion, pin, pinnedOf } from '../../config/http-address.ts'
import type { Addresses, Listed } from '../../gateway/gateway.ts'
import { FlowWatches } from './traffic-flow.ts'

const HOUR_MS = 3_600_000
/** A listener counts as in use for this long after its last client, so that nightly jobs are noticed too. */
const IN_USE_HOURS = 24

const keyOf = ({ flag, text }: Listed): string => `${flag} ${text}`

export class ListenerUse {
  /** For each listener, the last hour in which it had a client, counted from the Unix epoch. */
  #lastHours: Readonly<Record<string, number>>
  readonly #flows: FlowWatches
  readonly #firstVersion: FirstVersion | undefined

  /** @param stored the value of `lastHours` before the restart */
  constructor(stored: Readonly<Record<string, number>>, flows = new FlowWatches(), firstVersion?: FirstVersion) {
    this.#firstVersion = firstVersion
    this.#lastHours = stored
    this.#flows = flows
  }

  get lastHours(): Readonly<Record<string, number>> {
    return this.#lastHours
  }

  /**
   * @param visited the listeners that have had a client since the last poll
   * @param requestsAt returns the number of requests that a listener has received, or undefined if it is not open
   * @returns the configured listeners, with those in use first, because the annex may not have room for all of them
   */
  poll(
    configured: Addresses,
    visited: readonly Listed[],
    now: number,
    requestsAt?: (listener: Listed) => number | undefined
  ): ReportedListener[] {
    const hour = Math.floor(now / HOUR_MS)
    const all = (['proxy', 'gateway'] as const).flatMap((flag) => configured[flag].map((text) => ({ flag, text })))
    const known = { ...this.#lastHours, ...Object.fromEntries(visited.map((one) => [keyOf(one), hour])) }
    const keys = new Set(all.map(keyOf))
    this.#lastHours = Object.fromEntries(
      Object.entries(known).filter(([key, last]) => keys.has(key) && hour - last <= IN_USE_HOURS)
    )
    const requests = new Map<string, number>()
    for (const one of all) {
      const count = requestsAt?.(one)
      if (count !== undefined) requests.set(keyOf(one), count)
    }
    const flows = this.#flows.poll(requests, now)
    const reported = all.map((one): ReportedListener => {
      const { class: className, version } = pin(pinnedOf(one.text)!, this.#firstVersion)
      const address = addressOf(one.text).slice(0, MAX_FAULT_TEXT)
      const inUse = keyOf(one) in this.#lastHours
      const traffic = flows.get(keyOf(one))
      return {
        flag: one.flag,
        class: className,
        version,
        address,
        inUse,
        ...(traffic === undefined ? {} : { traffic })
      }
    })
    return reported.sort((a, b) => Number(b.inUse) - Number(a.inUse))
  }
}

/** Remembers which servers have had a connection through their ports, so that `upstart remove` does not cut off their clients. */
export class PortUse {
  /** For each server, the last hour in which it had a connection, counted from the Unix epoch. */
  lastHours: Readonly<Record<string, number>>
  #counts: ReadonlyMap<string, number> = new Map()

  /** @param stored the value of `lastHours` before the restart */
  constructor(stored: Readonly<Record<string, number>>) {
    this.lastHours = stored
  }

  /** @param counts the number of connections to each server since the peer started */
  poll(counts: ReadonlyMap<string, number>, now: number): void {
    const hour = Math.floor(now / HOUR_MS)
    const visited = [...counts].filter(([object, count]) => count > (this.#counts.get(object) ?? 0))
    const known = { ...this.lastHours, ...Object.fromEntries(visited.map(([object]) => [object, hour])) }
    this.lastHours = Object.fromEntries(Object.entries(known).filter(([, last]) => hour - last <= IN_USE_HOURS))
    this.#counts = counts
  }
}

/** The part of `SERVICE@VERSION=ADDRESS` after the equals sign. */
export const addressOf = (listener: string): string => listener.slice(listener.indexOf('=') + 1)
