/**
 * Streams the status to dashboards as server-sent events. All subscribers get the same updates, but slow subscribers
 * skip some updates.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { PeerQueries } from '../../../src/overlay/peer-queries.ts'
import { sendProblem } from '../../base/http/problem.ts'
import { historyOf } from '../status/report/history.ts'
import type { StatusRequest } from '../status/report/status.ts'
import { HEARTBEAT_MS } from './heartbeat.ts'
import type { ObservedPeer } from './readiness.ts'

const MAX_SUBSCRIBERS = 32
/** The pause after an update lasts at least this many times as long as the update took. This limits CPU use to 2% for any fleet size. */
const PAUSE_FACTOR = 50
/** How many of the newest upgrades the history has in an abridged stream. */
const ABRIDGED_ENTRIES = 100

export interface EventsInit extends StatusRequest {
  /** The minimum time between two updates, in milliseconds. @default 1000 */
  intervalMs?: number
  /** A subscriber that reads nothing for this many milliseconds is disconnected. It reconnects by itself. @default 30000 */
  timeoutMs?: number
  /** The time between two heartbeats, in milliseconds. @default 5000 */
  heartbeatMs?: number
}

interface Subscriber {
  response: ServerResponse
  /** Whether the token that opened the stream is still valid (SPEC W4). */
  mayRead(): boolean
  /** When the subscriber stopped keeping up, or undefined if it is keeping up. */
  blockedSince: number | undefined
  /** The key of the last part of each name that the subscriber was sent. */
  sent: Map<string, string>
}

/** A part of the page's data. Each event has the whole part, so a subscriber needs only the newest one. */
interface Part {
  name: string
  /** It changes whenever the part does. */
  key: string
  text(): string
}

/** Publishes changes to all subscribers. The status is polled only while there is at least one subscriber. */
export class Events {
  readonly #peer: ObservedPeer
  readonly #request: StatusRequest
  readonly #intervalMs: number
  readonly #timeoutMs: number
  readonly #heartbeatMs: number
  readonly #subscribers = new Set<Subscriber>()
  #timer: NodeJS.Timeout | undefined
  #heartbeat: NodeJS.Timeout | undefined

  constructor(peer: ObservedPeer, init: EventsInit = {}) {
    const { intervalMs = 1_000, timeoutMs = 30_000, heartbeatMs = HEARTBEAT_MS, abridged = false } = init
    this.#heartbeatMs = heartbeatMs
    this.#request = { abridged }
    this.#peer = peer
    this.#intervalMs = intervalMs
    this.#timeoutMs = timeoutMs
  }

  add(request: IncomingMessage, response: ServerResponse, mayRead: () => boolean): void {
    if (this.#subscribers.size >= MAX_SUBSCRIBERS) {
      const detail = `${MAX_SUBSCRIBERS} dashboards are already open for this peer; close one of them`
      return sendProblem(response, { status: 503, title: 'Unavailable', detail, retryAfterMs: 5_000 })
    }
    response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' })
    if (request.method === 'HEAD') {
      response.end()
      return
    }
    const subscriber: Subscriber = { response, mayRead, blockedSince: undefined, sent: new Map() }
    this.#subscribers.add(subscriber)
    response.on('drain', () => {
      subscriber.blockedSince = undefined
    })
    response.once('close', () => this.#remove(subscriber))
    // Get the status first, because doing so also updates the timeline.
    const parts = this.#readParts()
    send(subscriber, `retry: 2000\n\n${event('course', this.#peer.timeline.samples)}${takeChanges(subscriber, parts)}`)
    this.#timer ??= setTimeout(() => this.#publish(), this.#intervalMs).unref()
    // It has a timer of its own, because the pause between the updates of a large fleet must not look like a hang.
    this.#heartbeat ??= setInterval(() => this.#sendToAll(() => event('heartbeat', null)), this.#heartbeatMs).unref()
  }

  close(): void {
    this.#stopTimers()
    for (const { response } of this.#subscribers) response.end()
  }

  #remove(subscriber: Subscriber): void {
    this.#subscribers.delete(subscriber)
    if (this.#subscribers.size === 0) this.#stopTimers()
  }

  #stopTimers(): void {
    clearTimeout(this.#timer)
    clearInterval(this.#heartbeat)
    this.#timer = undefined
    this.#heartbeat = undefined
  }

  #publish(): void {
    const begun = performance.now()
    const parts = this.#readParts()
    this.#sendToAll((subscriber) => takeChanges(subscriber, parts))
    const tookMs = performance.now() - begun
    this.#timer = setTimeout(() => this.#publish(), Math.max(this.#intervalMs, PAUSE_FACTOR * tookMs)).unref()
  }

  /** Skips the subscribers that do not keep up, and disconnects those that may no longer read. */
  #sendToAll(textFor: (subscriber: Subscriber) => string): void {
    for (const subscriber of this.#subscribers) {
      const { blockedSince, response } = subscriber
      if (!subscriber.mayRead()) response.destroy()
      else if (blockedSince === undefined) send(subscriber, textFor(subscriber))
      else if (performance.now() - blockedSince > this.#timeoutMs) response.destroy()
    }
  }

  #readParts(): Part[] {
    const { core } = this.#peer
    const whole = this.#peer.status(this.#request)
    const { at, upMs, sent, ...status } = whole
    const events = this.#peer.events()
    const maxEntries = this.#request.abridged ? ABRIDGED_ENTRIES : undefined
    return [
      toPart('history', [historyKeyOf(core), events], () => ({ ...historyOf(core, maxEntries), events })),
      toPart('schedule', status.rollouts, () => status.rollouts),
      toPart('status', status, () => whole)
    ]
  }
}

/** The event is encoded at most once, and only if a subscriber lacks it. */
function toPart(name: string, identity: unknown, read: () => unknown): Part {
  let text: string | undefined
  return { name, key: JSON.stringify(identity), text: () => (text ??= event(name, read())) }
}

/** Returns the events that a subscriber lacks, and counts them as sent. */
function takeChanges({ sent }: Subscriber, parts: readonly Part[]): string {
  const changed = parts.filter(({ name, key }) => sent.get(name) !== key)
  for (const { name, key } of changed) sent.set(name, key)
  return changed.map(({ text }) => text()).join('')
}

function send(subscriber: Subscriber, text: string): void {
  if (text === '') return
  if (!subscriber.response.write(text)) subscriber.blockedSince = performance.now()
}

const event = (name: string, value: unknown): string => `event: ${name}\ndata: ${JSON.stringify(value)}\n\n`

/** Returns a key that changes whenever the signed items or this peer's upgrades change. */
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
