/**
 * Streams the status to dashboards as server-sent events. All subscribers get the same updates, but slow subscribers
 * skip some updates.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { PeerQueries } from '../../../src/overlay/peer-queries.ts'
import { sendProblem } from '../../base/http/problem.ts'
import { historyOf } from '../status/report/history.ts'
import type { Status, StatusRequest } from '../status/report/status.ts'
import type { ObservedPeer } from './readiness.ts'

const MAX_SUBSCRIBERS = 32
/** The pause after an update lasts at least this many times as long as the update took. This limits CPU use to 2% for any fleet size. */
const PAUSE_FACTOR = 50
const HEARTBEAT_MS = 15_000
/** How many of the newest upgrades the history has in an abridged stream. */
const ABRIDGED_ENTRIES = 100

export interface EventsInit extends StatusRequest {
  /** The minimum time between two updates, in milliseconds. @default 1000 */
  intervalMs?: number
  /** A subscriber that reads nothing for this many milliseconds is disconnected. It reconnects by itself. @default 30000 */
  timeoutMs?: number
}

interface Subscriber {
  response: ServerResponse
  /** When the subscriber stopped keeping up, or undefined if it is keeping up. */
  blockedSince: number | undefined
  /** Whether the subscriber has missed events, in which case its history must be resent. */
  missed: boolean
}

/** Publishes changes to all subscribers. The status is polled only while there is at least one subscriber. */
export class Events {
  readonly #peer: ObservedPeer
  readonly #request: StatusRequest
  readonly #intervalMs: number
  readonly #timeoutMs: number
  readonly #subscribers = new Set<Subscriber>()
  #timer: NodeJS.Timeout | undefined
  #status = ''
  #historyKey = ''
  #sentSchedule = ''
  #sentAt = 0

  constructor(peer: ObservedPeer, { intervalMs = 1_000, timeoutMs = 30_000, abridged = false }: EventsInit = {}) {
    this.#request = { abridged }
    this.#peer = peer
    this.#intervalMs = intervalMs
    this.#timeoutMs = timeoutMs
  }

  add(request: IncomingMessage, response: ServerResponse): void {
    if (this.#subscribers.size >= MAX_SUBSCRIBERS) {
      const detail = `${MAX_SUBSCRIBERS} dashboards are already open for this peer; close one of them`
      return sendProblem(response, { status: 503, title: 'Unavailable', detail, retryAfterMs: 5_000 })
    }
    response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' })
    if (request.method === 'HEAD') {
      response.end()
      return
    }
    const subscriber: Subscriber = { response, blockedSince: undefined, missed: false }
    this.#subscribers.add(subscriber)
    response.on('drain', () => {
      subscriber.blockedSince = undefined
    })
    response.once('close', () => this.#remove(subscriber))
    const { timeline } = this.#peer
    // Get the status first, because doing so also updates the timeline.
    const status = this.#peer.status(this.#request)
    const before = [event('course', timeline.samples), this.#history(), this.#schedule(status)]
    send(subscriber, `retry: 2000\n\n${before.join('')}${event('status', status)}`)
    if (this.#timer === undefined) this.#publish()
  }

  close(): void {
    clearTimeout(this.#timer)
    for (const { response } of this.#subscribers) response.end()
  }

  #remove(subscriber: Subscriber): void {
    this.#subscribers.delete(subscriber)
    if (this.#subscribers.size > 0) return
    clearTimeout(this.#timer)
    this.#timer = undefined
  }

  #publish(): void {
    const begun = performance.now()
    const text = this.#changes(begun)
    for (const subscriber of this.#subscribers) {
      if (subscriber.blockedSince === undefined) {
        const events = subscriber.missed ? `${this.#history()}${text}` : text
        subscriber.missed = false
        if (events !== '') send(subscriber, events)
      } else {
        // Skip this update. The subscriber will catch up, because every status event contains the full status.
        subscriber.missed = true
        if (begun - subscriber.blockedSince > this.#timeoutMs) subscriber.response.destroy()
      }
    }
    const tookMs = performance.now() - begun
    this.#timer = setTimeout(() => this.#publish(), Math.max(this.#intervalMs, PAUSE_FACTOR * tookMs)).unref()
  }

  #history(): string {
    return event('history', historyOf(this.#peer.core, this.#request.abridged ? ABRIDGED_ENTRIES : undefined))
  }

  #schedule(status: Pick<Status, 'rollouts'>): string {
    return event('schedule', status.rollouts)
  }

  /** Returns the events for whatever has changed, or an empty string if there is nothing to send. */
  #changes(now: number): string {
    const { core } = this.#peer
    const { at, upMs, sent, ...status } = this.#peer.status(this.#request)
    let text = ''
    const schedule = this.#schedule(status)
    if (schedule !== this.#sentSchedule) text += schedule
    this.#sentSchedule = schedule
    const historyKey = historyKeyOf(core)
    if (historyKey !== this.#historyKey) text += this.#history()
    this.#historyKey = historyKey
    const body = JSON.stringify(status)
    if (body !== this.#status) text += event('status', { at, upMs, sent, ...status })
    this.#status = body
    if (text === '' && now - this.#sentAt > HEARTBEAT_MS) text = ':\n\n'
    if (text !== '') this.#sentAt = now
    return text
  }
}

function send(subscriber: Subscriber, text: string): void {
  if (!subscriber.response.write(text)) subscriber.blockedSince = performance.now()
}

const event = (name: string, value: unknown): string => `event: ${name}\ndata: ${JSON.stringify(value)}\n\n`

/** Returns a key that changes whenever the history changes. */
function historyKeyOf({ log, statements, acceptances, directives, roots, history }: PeerQueries): string {
  const commands = [
    statements.digest,
    acceptances.length,
    acceptances.at(-1)?.hash,
    directives.length,
    directives.at(-1)?.hash
  ]
  return [log.head.hash, log.fork.length, ...commands, roots.trust.root.hash, history.upgrades.at(-1)?.endedAt].join(
    ' '
  )
}
