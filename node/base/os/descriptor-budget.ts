/**
 * Shares the file descriptors of the process among the clients of all listeners.
 *
 * A process without a free descriptor cannot accept a client, write its store, start an object or dial a peer. The budget
 * therefore keeps a reserve that clients never get. When the rest is used up, the connection that has been idle the longest is
 * closed. A new client is refused only if no connection is idle.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { isAtLimit } from './system-errors.ts'

/** The reserve is an eighth of the limit within these bounds, but never more than half of the limit. */
const LEAST_RESERVE = 128
const MOST_RESERVE = 4096
/** A shortage is reported for this long after its last effect on a client, so that the report does not flap. */
const REMEMBERED_MS = 5 * 60_000

export interface ClientSlot {
  /** The number of descriptors that the connection needs while it is busy. */
  readonly descriptors: number
  /** Returns the `performance.now` time since which the connection has been idle, or Infinity if it must stay open. */
  idleSince(): number
  evict(): void
}

export interface DescriptorUse {
  limit: number
  open: number
}

/**
 * - `refusing`: new clients were turned away, or the process had no descriptor left.
 * - `closing`: idle connections were closed to make room.
 * - `low`: the process has used most of its reserve.
 */
export interface Shortage {
  limit: number
  effect: 'refusing' | 'closing' | 'low'
}

const reserveOf = (limit: number): number =>
  Math.floor(Math.min(limit / 2, MOST_RESERVE, Math.max(LEAST_RESERVE, limit / 8)))

export class DescriptorBudget {
  readonly #measure: () => DescriptorUse
  readonly #now: () => number
  readonly #clients = new Set<ClientSlot>()
  #limit = Number.POSITIVE_INFINITY
  /** The number of descriptors that clients may have, or undefined before the first measurement. */
  #capacity: number | undefined
  #charged = 0
  #last: Partial<Record<Shortage['effect'], number>> = {}

  /** @param measure throws a system error if the process has no descriptor left to measure with */
  constructor(measure = measureDescriptors, now = (): number => performance.now()) {
    this.#measure = measure
    this.#now = now
  }

  /** Admits a connection, and closes idle connections if it needs their descriptors. Returns false if there is no room. */
  acquire(client: ClientSlot): boolean {
    if (this.#capacity === undefined) this.#refresh()
    if (!this.#makeRoom(client.descriptors)) {
      this.#last.refusing = this.#now()
      return false
    }
    this.#clients.add(client)
    this.#charged += client.descriptors
    return true
  }

  release(client: ClientSlot): void {
    if (this.#clients.delete(client)) this.#charged -= client.descriptors
  }

  /** Measures the process again, restores the reserve if idle connections allow it, and returns the current shortage. */
  poll(): Shortage | undefined {
    this.#refresh()
    this.#makeRoom(0)
    const isRecent = (effect: Shortage['effect']): boolean =>
      this.#now() - (this.#last[effect] ?? Number.NEGATIVE_INFINITY) < REMEMBERED_MS
    const effect = (['refusing', 'closing', 'low'] as const).find(isRecent)
    return effect === undefined || !Number.isFinite(this.#limit) ? undefined : { limit: this.#limit, effect }
  }

  #refresh(): void {
    const { limit, open } = this.#measureOrAssumeFull()
    if (limit === Number.POSITIVE_INFINITY) {
      this.#limit = this.#capacity = limit
      return
    }
    // An operator has raised the limit of the running process, which ends the shortage.
    if (limit > this.#limit) this.#last = {}
    this.#limit = limit
    const reserve = reserveOf(limit)
    if (open >= limit) this.#last.refusing = this.#now()
    else if (limit - open < reserve / 4) this.#last.low = this.#now()
    // If the peer's own files and connections outgrow half of the reserve, the clients' share shrinks accordingly.
    this.#capacity = limit - Math.max(reserve, open - this.#charged + reserve / 2)
  }

  #measureOrAssumeFull(): DescriptorUse {
    try {
      return this.#measure()
    } catch (error) {
      if (!isAtLimit(error)) throw error
      return { limit: this.#limit, open: this.#limit }
    }
  }

  #makeRoom(wanted: number): boolean {
    while (this.#charged + wanted > this.#capacity!) {
      const idlest = this.#findIdlest()
      if (idlest === undefined) return false
      this.release(idlest)
      idlest.evict()
      this.#last.closing = this.#now()
    }
    return true
  }

  #findIdlest(): ClientSlot | undefined {
    let found: ClientSlot | undefined
    let earliest: number = Number.POSITIVE_INFINITY
    for (const client of this.#clients) {
      const since = client.idleSince()
      if (since < earliest) [found, earliest] = [client, since]
    }
    return found
  }
}

/** Without /proc the limit is unknown, and is treated as infinite. */
function measureDescriptors(): DescriptorUse {
  if (process.platform !== 'linux') return { limit: Number.POSITIVE_INFINITY, open: 0 }
  const soft = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1'))?.[1]
  // Since Linux 6.2 the size of this directory is its number of entries, which saves listing thousands of them.
  const open = statSync('/proc/self/fd').size || readdirSync('/proc/self/fd').length
  return { limit: Number(soft ?? Number.POSITIVE_INFINITY), open }
}

/** The limit applies to the whole process, so all peers that a program embeds share this budget. */
export const CLIENT_DESCRIPTORS = new DescriptorBudget()
