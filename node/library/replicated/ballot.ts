/**
 * Ballots, which are hybrid logical timestamps of the form ⟨milliseconds, counter, issuer⟩ (SPEC E2). They are encoded as
 * strings that sort by time, because they are used as map keys, stored in files, and shown to clients as the version of a
 * value.
 */
import { randomUUID } from 'node:crypto'

export type Ballot = string

/** A ballot that is lower than any issued ballot. */
export const NO_BALLOT: Ballot = ''

const write = (ms: number, counter: number, issuer: string): Ballot =>
  `${String(ms).padStart(15, '0')}.${String(counter).padStart(6, '0')}.${issuer}`

export const timeOf = (ballot: Ballot): number => Number(ballot.slice(0, 15))

/** Returns the lowest ballot for a given time. It is never issued, and every ballot issued in that millisecond is higher. */
export const atTime = (ms: number): Ballot => write(Math.max(0, ms), 0, '')

export const higher = (a: Ballot, b: Ballot): Ballot => (a > b ? a : b)

export const isBallot = (value: unknown): value is Ballot =>
  typeof value === 'string' && /^\d{15}\.\d{6}\.[\w.-]{0,200}$/.test(value)

/** Issues ballots. Each ballot is globally unique, and higher than every ballot that this clock has issued or observed before. */
export class Clock {
  latest: Ballot = NO_BALLOT
  readonly now: () => number
  readonly #issuer: string

  /**
   * The issuer consists of the peer, the version and a random part. Each version on a node has its own clock, and a restarted
   * clock must not issue the same ballot again.
   */
  constructor(peer: string, version: number, now: () => number = () => Date.now(), unique = randomUUID().slice(0, 8)) {
    this.now = now
    this.#issuer = `${peer}.${version}.${unique}`
  }

  next(): Ballot {
    const latestMs = this.latest === NO_BALLOT ? 0 : timeOf(this.latest)
    const counter = Number(this.latest.slice(16, 22)) + 1
    const ms = Math.max(this.now(), latestMs)
    if (ms > latestMs) this.latest = write(ms, 0, this.#issuer)
    else if (counter < 1_000_000) this.latest = write(ms, counter, this.#issuer)
    else this.latest = write(ms + 1, 0, this.#issuer)
    return this.latest
  }

  observe(ballot: Ballot): void {
    if (ballot > this.latest) this.latest = ballot
  }
}
