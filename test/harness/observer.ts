/**
 * Traces the event loops of the peers in this process. It records when each peer was informed, fetched the bundle
 * and upgraded, and how long each piece of work took.
 */
import { subscribe } from 'node:diagnostics_channel'
import { TURNS, type Turn } from '../../node/peer/daemon/loop-trace.ts'
import type { Effect, Event } from '../../src/overlay/protocol/events.ts'

export const STEPS = ['informed', 'fetched', 'upgraded'] as const
export type Step = (typeof STEPS)[number]

export interface Moment {
  what: Step | 'accepted' | 'stopped'
  peer: string
  /** The version, the bundle of a fetch, or the object that was stopped. */
  of: number | string
  /** The time in fractional Unix milliseconds. The clocks of all processes on one host agree. */
  at: number
}

/** A count, and a total time in milliseconds. */
export interface Work {
  count: number
  totalMs: number
}

export interface Observed {
  moments: Moment[]
  /** The steps of the core by event type. Messages are counted by their kind. */
  steps: Record<string, Work>
  commits: Work
  /** The durations of host commands and disk operations, in milliseconds. */
  answers: Record<string, number[]>
  /** The number of pieces sent to other peers, and the Unix time at which the last piece was stored, in milliseconds. */
  pieces: { sent: number; storedAt: number }
}

const MOST_ANSWERS = 20_000
const nothing = (): Observed => ({
  ...{ moments: [], steps: {}, commits: { count: 0, totalMs: 0 }, answers: {} },
  pieces: { sent: 0, storedAt: 0 }
})

export class Observer {
  #observed = nothing()
  /** The start times of the operations that are still pending. */
  readonly #begun = new Map<string, number>()

  constructor() {
    subscribe(TURNS, (message) => this.#look(message as Turn))
  }

  /** @returns what was observed since the last call */
  take(): Observed {
    const taken = this.#observed
    this.#observed = nothing()
    return taken
  }

  #look(turn: Turn): void {
    const { peer, events, put, effects, begunAt, durableAt, stepsMs, commitMs } = turn
    const { steps, commits } = this.#observed
    const shareMs = stepsMs / events.length
    for (const event of events) {
      const name = nameOf(event)
      steps[name] ??= { count: 0, totalMs: 0 }
      steps[name].count += 1
      steps[name].totalMs += shareMs
      this.#answered(peer, event, begunAt)
    }
    if (put.length > 0) {
      commits.count += 1
      commits.totalMs += commitMs
    }
    for (const key of put) {
      const version = /^entry\/(\d+)\//.exec(key)?.[1]
      if (version !== undefined) this.#note('informed', peer, Number(version), durableAt)
    }
    for (const effect of effects) this.#begins(peer, effect, durableAt)
  }

  #begins(peer: string, effect: Effect, at: number): void {
    if (effect.type === 'send-piece') this.#observed.pieces.sent += 1
    if (effect.type === 'answer' && effect.ok) this.#note('accepted', peer, '', at)
    if (effect.type === 'store-piece') this.#begun.set(`${peer} store ${effect.bundle} ${effect.index}`, at)
    if (effect.type === 'unpack') this.#begun.set(`${peer} unpack ${effect.bundle}`, at)
    if (effect.type === 'run' && effect.command.command === 'drain')
      this.#note('stopped', peer, effect.command.object, at)
    if (effect.type === 'run') this.#begun.set(`${peer} ${effect.command.command} ${effect.command.object}`, at)
  }

  #answered(peer: string, event: Event, at: number): void {
    if (event.type === 'piece-stored') {
      this.#answer('store', `${peer} store ${event.bundle} ${event.index}`, at)
      this.#observed.pieces.storedAt = performance.timeOrigin + at
    }
    if (event.type === 'unpacked') {
      this.#answer('unpack', `${peer} unpack ${event.bundle}`, at)
      if (event.ok) this.#note('fetched', peer, event.bundle, at)
    }
    if (event.type === 'done') {
      this.#answer(event.command, `${peer} ${event.command} ${event.object}`, at)
      if (event.command === 'serve' && event.ok) this.#note('upgraded', peer, event.version, at)
    }
  }

  #answer(what: string, key: string, at: number): void {
    const since = this.#begun.get(key)
    this.#begun.delete(key)
    if (since === undefined) return
    const { answers } = this.#observed
    answers[what] ??= []
    if (answers[what].length < MOST_ANSWERS) answers[what].push(at - since)
  }

  #note(what: Moment['what'], peer: string, of: Moment['of'], at: number): void {
    this.#observed.moments.push({ what, peer, of, at: performance.timeOrigin + at })
  }
}

const nameOf = (event: Event): string =>
  event.type === 'message'
    ? `message ${event.message.kind}`
    : event.type === 'done'
      ? `done ${event.command}`
      : event.type === 'published'
        ? `published ${event.topic}`
        : event.type
