/** The local inputs of schedules: this node's clock, its load, and the locks of local programs (SPEC S27). */
import type { ClockSkew } from '../../gossip/clock-skew.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { LoadThresholds } from './load-thresholds.ts'
import { type Lock, UpgradeLocks } from './upgrade-locks.ts'

type LocalEvent = EventOf<'allow' | 'provided' | 'provisions' | 'lock' | 'unlock' | 'load' | 'clock'>

export class LocalConditions {
  readonly #clock: ClockSkew
  #load: LoadThresholds | undefined
  readonly #locks: UpgradeLocks
  readonly #context: PeerContext
  /** The offset of the wall clock from `now` when the locks were last read. */
  #aheadMs = 0
  /** The last result of `tick`. */
  dueAt = Number.POSITIVE_INFINITY

  /** @param kept the value that an earlier run stored under the key `locks` */
  constructor(context: PeerContext, clock: ClockSkew, kept: unknown) {
    this.#context = context
    this.#clock = clock
    this.#locks = new UpgradeLocks(context.outbox, kept)
  }

  /** This is created on demand, because most schedules do not use it. */
  get load(): LoadThresholds {
    this.#load ??= new LoadThresholds(this.#context.outbox)
    return this.#load
  }

  locks(now: number): readonly Lock[] {
    return this.#locks.held(this.#timeAt(now))
  }

  on(event: LocalEvent, now: number): void {
    this.#context.report('conditions')
    if (event.type === 'allow') {
      // Code that is not confined needs no permission.
      if (this.#context.allowed !== undefined) this.#context.allowed = event.allowed
      return
    }
    if (event.type === 'provided') {
      this.#context.provided = event.names
      return
    }
    if (event.type === 'provisions') {
      this.#context.lacks = event.lacks
      return
    }
    if (event.type === 'load') return this.load.onLoad(event.below, event.quiet)
    if (event.type === 'clock') return this.#clock.onHostClock(event.aheadMs, now)
    const { request, name } = event
    const time = this.#timeAt(now)
    const done =
      event.type === 'lock'
        ? this.#locks.acquire(name, event.reason, event.forMs, time)
        : this.#locks.release(name, time)
    this.#context.outbox.answer(request, done)
  }

  /** Returns the wall-clock time. If the clock was set, the locks are shifted first, so that their remaining duration stays the same. */
  #timeAt(now: number): number {
    const aheadMs = this.#context.clockAheadMs
    if (aheadMs !== this.#aheadMs) this.#locks.move(aheadMs - this.#aheadMs)
    this.#aheadMs = aheadMs
    return this.#context.timeAt(now)
  }

  /** Returns the time of the next run. */
  tick(now: number): number {
    const load = this.#load?.tick(now) ?? Number.POSITIVE_INFINITY
    const clock = this.#clock.tick(now)
    this.dueAt = Math.min(load, clock, this.#context.nowAt(this.#locks.nextLapse(this.#timeAt(now))))
    return this.dueAt
  }
}
