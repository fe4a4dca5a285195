/**
 * The locks with which local programs delay upgrades of this node. Each lock has a name and an expiry.
 *
 * A lock lasts for at most a week, survives restarts, and is renewed by acquiring it again. It delays only the upgrades whose
 * schedules contain `lock()`.
 */
import { Refusal } from '../../../errors.ts'
import type { Outbox } from '../../protocol/outbox.ts'

const MAX_LOCKS = 16
export const MAX_LOCK_MS = 7 * 24 * 3_600_000
export const MAX_LOCK_NAME = 64
export const MAX_LOCK_REASON = 200

const NONE: readonly Lock[] = []

export interface Lock {
  readonly name: string
  readonly reason: string
  /** The expiry in Unix milliseconds. */
  readonly until: number
}

export class UpgradeLocks {
  readonly #outbox: Outbox
  #locks: readonly Lock[]

  /** @param kept the value that an earlier run stored under the key `locks` */
  constructor(outbox: Outbox, kept: unknown) {
    this.#outbox = outbox
    this.#locks = (kept as Lock[] | undefined) ?? NONE
  }

  /** Shifts all expiries after the wall clock was set. */
  move(byMs: number): void {
    if (this.#locks.length > 0) this.#persist(this.#locks.map((one) => ({ ...one, until: one.until + byMs })))
  }

  /** Returns the locks that have not expired. Here and below, `time` is in Unix milliseconds. */
  held(time: number): readonly Lock[] {
    if (this.#locks.some(({ until }) => until <= time)) this.#locks = this.#locks.filter(({ until }) => until > time)
    return this.#locks
  }

  /** Returns the time at which the next lock expires. */
  nextLapse(time: number): number {
    let next = Number.POSITIVE_INFINITY
    for (const { until } of this.held(time)) next = Math.min(next, until)
    return next
  }

  /** Acquires a lock, or renews the lock with that name. The lock is durable before the response is sent. */
  acquire(name: string, reason: string, forMs: number, time: number): string | Refusal {
    const others = this.held(time).filter((one) => one.name !== name)
    if (others.length >= MAX_LOCKS) {
      const names = others.map((one) => one.name).join(', ')
      return new Refusal('Usage', `${MAX_LOCKS} locks are already held (${names})`, {
        fix: 'release one with "upstart unlock"'
      })
    }
    const until = Math.round(time + Math.min(MAX_LOCK_MS, forMs))
    this.#persist([...others, { name, reason, until }])
    return `lock ${name} is held until ${new Date(until).toISOString()}`
  }

  release(name: string, time: number): string | Refusal {
    const held = this.held(time)
    const others = held.filter((one) => one.name !== name)
    if (others.length === held.length) {
      const names = held.map((one) => one.name).join(', ') || 'none'
      return new Refusal('Usage', `there is no lock named ${name}; current locks: ${names}`)
    }
    this.#persist(others)
    return `lock ${name} is released`
  }

  #persist(locks: readonly Lock[]): void {
    this.#locks = locks
    this.#outbox.persist('locks', locks)
  }
}
