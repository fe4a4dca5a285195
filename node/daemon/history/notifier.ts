/**
 * Posts events as JSON to the URL of `--notify` (SPEC C81).
 *
 * Notifications are sent one at a time and in order, so that the end of a problem never overtakes its beginning. Nothing waits
 * for a delivery. The URL is a secret, so neither it nor any message from the network layer or the receiver is ever logged.
 */

import { readFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { errorCode } from '../../../src/error-codes.ts'
import { shortHash } from '../../../src/names.ts'
import { formatCommand, formatRemedy, upstart } from '../../../src/remedy.ts'
import { isNotifyUrl } from '../../config/notify-target.ts'
import { nameOf } from '../../operator/peer-status.ts'
import type { Status } from '../../operator/status.ts'
import type { Announcement } from './event-tracker.ts'

export const MAX_UNDELIVERED = 100
/** This many notifications may be sent in quick succession. */
const BURST = 10
/** A receiver that restarts fails a few attempts. Only this many in a row are reported as a problem. */
const LASTING_ATTEMPTS = 4
/** These statuses reject the message itself, so a retry would only block the messages behind it. */
const REJECTIONS: ReadonlySet<number> = new Set([400, 413, 415, 422])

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
  const { fleet, peer, name = null } = status
  const fix = event.remedy?.length ? `; fix: ${formatRemedy(event.remedy)}` : ''
  const text = `[upstart ${shortHash(fleet)}] ${event.text} (seen by ${nameOf({ peer, name })})${fix}`
  return { ...event, text, key: `${event.id}-${event.event}`, fleet, sender: { peer, name } }
}

export interface NotifierInit {
  /** A URL, or the absolute path of a file that contains the URL. */
  target: string
  /** The notifications that an earlier process has not delivered. */
  undelivered: readonly Notification[]
  log: Logger
  /** Called when a notification has been delivered or rejected. */
  onSettled(): void
  timing?: Partial<typeof TIMING> | undefined
}

interface Failure {
  /** A clause that holds nothing of the URL. */
  cause: string
  isFinal?: boolean
  retryAfterMs?: number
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
    const { target, log } = this.#init
    const { dropped } = notification
    const note =
      dropped === undefined
        ? ''
        : `; ${dropped} earlier notifications were dropped, see "${formatCommand(upstart`history`)}"`
    const body = JSON.stringify({ text: text + note, ...notification })
    for (let retryMs = firstRetryMs; ; retryMs = Math.min(2 * retryMs, longestRetryMs)) {
      const failure = await post(target, body, timeoutMs, this.#closed.signal)
      this.#closed.signal.throwIfAborted()
      if (failure !== undefined && failure.cause !== this.#failure)
        log.warn({ reason: failure.cause }, 'a notification could not be delivered')
      this.#failure = failure?.cause
      this.#failedAttempts = failure === undefined ? 0 : this.#failedAttempts + (failure.isFinal ? LASTING_ATTEMPTS : 1)
      if (failure === undefined || failure.isFinal === true) return
      await this.#pause(Math.min(longestRetryMs, Math.max(retryMs, failure.retryAfterMs ?? 0)))
    }
  }

  #pause(ms: number): Promise<void> {
    return delay(Math.max(0, ms), undefined, { ref: false, signal: this.#closed.signal })
  }
}

/** Returns only the code of an error, because its message may quote the URL. */
const codeOf = (error: unknown): string => errorCode(error) ?? 'unknown error'

/** Returns undefined if the receiver has accepted the body. Redirects are not followed. */
async function post(
  target: string,
  body: string,
  timeoutMs: number,
  closed: AbortSignal
): Promise<Failure | undefined> {
  let url = target
  try {
    // The file is read for each attempt, so that the URL can be corrected or rotated without a restart.
    if (!isNotifyUrl(target)) url = (await readFile(target, 'utf8')).trim()
  } catch (error) {
    return { cause: `the file with the URL cannot be read (${codeOf(error)})` }
  }
  if (!isNotifyUrl(url)) return { cause: 'the file does not contain an http or https URL' }
  const timeout = AbortSignal.timeout(timeoutMs)
  try {
    const { request } = new URL(url).protocol === 'https:' ? await import('node:https') : await import('node:http')
    const headers = { 'content-type': 'application/json', 'user-agent': 'upstart-peer' }
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const signal = AbortSignal.any([timeout, closed])
      request(url, { method: 'POST', headers, signal }, resolve).on('error', reject).end(body)
    })
    response.destroy()
    const status = response.statusCode ?? 0
    if (status >= 200 && status < 300) return undefined
    const retryAfterMs = 1000 * (Number(response.headers['retry-after']) || 0)
    return { cause: `the receiver responds with status ${status}`, isFinal: REJECTIONS.has(status), retryAfterMs }
  } catch (error) {
    return {
      cause: timeout.aborted
        ? 'the receiver does not respond in time'
        : `the receiver cannot be reached (${codeOf(error)})`
    }
  }
}
