/**
 * Posts events to the URL of `--notify` (SPEC C81).
 *
 * Notifications are sent one at a time and in order, so that the end of a problem never overtakes its beginning. Nothing waits
 * for a delivery. The URL is a secret, so neither it nor any message from the network layer or the receiver is ever logged.
 */

import { randomBytes } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { shortHash } from '../../../../src/names.ts'
import { formatCommand, formatRemedy, upstart } from '../../../../src/remedy.ts'
import { nameOf } from '../../status/report/peer-status.ts'
import type { Status } from '../../status/report/status.ts'
import type { Announcement } from './event-tracker.ts'
import { type Attempt, post, type Webhook } from './webhook.ts'

export const MAX_UNDELIVERED = 100
/** This many notifications may be sent in quick succession. */
const BURST = 10
/** A receiver that restarts fails a few attempts. Only this many in a row are reported as a problem. */
const LASTING_ATTEMPTS = 4
/** A longer `Retry-After` is taken for a mistake, since it would silence every alarm. */
const LONGEST_RETRY_AFTER_MS = 3_600_000

const TIMING = {
  /** The shortest time between two notifications. Chat services typically allow one message a second. */
  gapMs: 1_000,
  /** The time between two notifications once the burst is used up. */
  sustainedMs: 10_000,
  timeoutMs: 10_000,
  firstRetryMs: 2_000,
  longestRetryMs: 300_000
}

export interface Notification extends Announcement {
  /** The same at every peer that reports this event. */
  key: string
  fleet: string
  /** The peer that sends the notification. */
  sender: { peer: string; name: string | null }
  /** How many earlier notifications were dropped, because too many were waiting. It is omitted if none were. */
  dropped?: number
}

export function toNotification(event: Announcement, status: Pick<Status, 'fleet' | 'peer' | 'name'>): Notification {
  const { fleet, peer, name } = status
  const fix = event.remedy?.length ? `; fix: ${formatRemedy(event.remedy)}` : ''
  const text = `[upstart ${shortHash(fleet)}] ${event.text} (seen by ${nameOf({ peer, name })})${fix}`
  return { ...event, text, key: `${event.id}-${event.event}`, fleet, sender: { peer, name } }
}

export interface NotifierInit extends Webhook {
  /** The notifications that an earlier process has not delivered. */
  undelivered: readonly Notification[]
  log: Logger
  /** Called when a notification has been delivered or rejected. */
  onSettled(): void
  timing?: Partial<typeof TIMING> | undefined
}

export class Notifier {
  readonly #init: NotifierInit
  readonly #timing: typeof TIMING
  readonly #closed = new AbortController()
  /** The first notification is the one that is being sent. */
  readonly #queue: Notification[]
  #isSending = false
  /** The `performance.now` time at which the whole burst is available again. */
  #refilledAt = 0
  #failure: string | undefined
  #failedAttempts = 0
  #lastTest: Promise<unknown> = Promise.resolve()

  constructor(init: NotifierInit) {
    this.#init = init
    this.#timing = { ...TIMING, ...init.timing }
    this.#queue = [...init.undelivered]
  }

  get undelivered(): readonly Notification[] {
    return this.#queue
  }

  /** Why deliveries fail, or undefined if they work or have failed only briefly. */
  get failure(): string | undefined {
    return this.#failedAttempts >= LASTING_ATTEMPTS ? this.#failure : undefined
  }

  /** Adds notifications, and starts to send whatever is waiting. If too many are waiting, the oldest are dropped. */
  enqueue(notifications: readonly Notification[]): void {
    const queue = this.#queue
    queue.push(...notifications)
    const dropped = queue.splice(1, Math.max(0, queue.length - MAX_UNDELIVERED))
    if (dropped.length > 0)
      queue[1] = { ...queue[1]!, dropped: dropped.reduce((sum, one) => sum + 1 + (one.dropped ?? 0), 0) }
    if (this.#isSending || queue.length === 0) return
    this.#isSending = true
    this.#sendAll().catch((error: unknown) => {
      if (!this.#closed.signal.aborted) this.#init.log.error({ error }, 'notifications could not be sent')
    })
  }

  /** Makes one attempt to send a test message, ahead of the queue. Tests run one at a time, with the usual gap between them. */
  sendTest(status: Pick<Status, 'fleet' | 'peer' | 'name' | 'at'>): Promise<Attempt> {
    const text = 'test: an operator is checking that notifications arrive'
    const id = randomBytes(8).toString('hex')
    const message = toNotification({ at: status.at, event: 'test', id, kind: 'test', severity: null, text }, status)
    const sent = this.#lastTest.then(async () => {
      const attempt = await post(this.#init, message, this.#timing.timeoutMs, this.#closed.signal)
      if (attempt.isDelivered) this.#failedAttempts = 0
      return attempt
    })
    this.#lastTest = sent.then(() => delay(this.#timing.gapMs, undefined, { ref: false }))
    return sent
  }

  close(): void {
    this.#closed.abort()
  }

  async #sendAll(): Promise<void> {
    const { gapMs, sustainedMs } = this.#timing
    try {
      while (this.#queue.length > 0) {
        await this.#pause(this.#refilledAt - (BURST - 1) * sustainedMs - performance.now())
        this.#refilledAt = Math.max(this.#refilledAt, performance.now()) + sustainedMs
        await this.#deliver(this.#queue[0]!)
        this.#queue.shift()
        this.#init.onSettled()
        await this.#pause(gapMs)
      }
    } finally {
      this.#isSending = false
    }
  }

  /** Retries until the receiver accepts or rejects the notification. */
  async #deliver({ text, ...notification }: Notification): Promise<void> {
    const { firstRetryMs, longestRetryMs, timeoutMs } = this.#timing
    const { dropped } = notification
    const note =
      dropped === undefined
        ? ''
        : `; ${dropped} earlier notifications were dropped, see "${formatCommand(upstart`history`)}"`
    const message = { text: text + note, ...notification }
    for (let retryMs = firstRetryMs; ; retryMs = Math.min(2 * retryMs, longestRetryMs)) {
      const attempt = await post(this.#init, message, timeoutMs, this.#closed.signal)
      const { isDelivered, text: reason, isFinal, retryAfterMs = 0 } = attempt
      this.#closed.signal.throwIfAborted()
      if (!isDelivered && reason !== this.#failure)
        this.#init.log.warn({ reason }, 'a notification could not be delivered')
      this.#failure = isDelivered ? undefined : reason
      const isLasting = isFinal || retryAfterMs > longestRetryMs
      this.#failedAttempts = isDelivered ? 0 : this.#failedAttempts + (isLasting ? LASTING_ATTEMPTS : 1)
      if (isDelivered || isFinal) return
      await this.#pause(Math.max(retryMs, Math.min(LONGEST_RETRY_AFTER_MS, retryAfterMs)))
    }
  }

  #pause(ms: number): Promise<void> {
    return delay(Math.max(0, ms), undefined, { ref: false, signal: this.#closed.signal })
  }
}
