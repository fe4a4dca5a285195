/**
 * Computes when each peer's machine is switched on. A machine is on during certain hours in its own time zone, on
 * certain days of the week, either for all of those hours or for a part of them. The times are derived from the scenario's seed
 * and the peer's index.
 */
import { Cron } from 'croner'
import type { OnlineTimes } from '../environment.ts'
import { listedPeer } from '../inventory.ts'
import { hashFraction } from '../names.ts'
import type { Scenario } from '../scenario.ts'
import { labelsOf, matches } from './topology.ts'

export function timezoneOf(scenario: Scenario, node: number): string {
  const own = listedPeer(scenario, node)?.timezone
  const { label, zones, otherwise } = scenario.timezones
  return own ?? (label === null ? otherwise : (zones[labelsOf(scenario, node)[label] ?? ''] ?? otherwise))
}

export function onlineTimesOf(scenario: Scenario, node: number): OnlineTimes | undefined {
  const own = listedPeer(scenario, node)?.online
  if (own !== undefined && own !== null) return own
  if (scenario.online.length === 0) return undefined
  const labels = labelsOf(scenario, node)
  return scenario.online.find(({ where }) => matches(labels, where))?.times
}

/** A period during which a machine is on, in virtual milliseconds. */
export interface Session {
  fromMs: number
  toMs: number
}

/** The daily periods that are shared by all peers with the same hours and time zone. They are computed on demand and cached. */
class Calendar {
  readonly #sessions: Session[] = []
  readonly #opens: Cron
  readonly #closes: Cron
  #nextMs: number

  /** @param startsAtMs The Unix time that corresponds to virtual time 0, in milliseconds. */
  constructor({ fromMinute, toMinute, days }: OnlineTimes, timezone: string, startsAtMs: number) {
    const cron = (minute: number, on: string) =>
      new Cron(`${minute % 60} ${Math.floor(minute / 60) % 24} * * ${on}`, { timezone, paused: true })
    this.#opens = cron(fromMinute, days.join(','))
    this.#closes = cron(toMinute, '*')
    // A period that began on the previous day may still be running at the start.
    this.#nextMs = startsAtMs - 2 * DAY_MS
  }

  /** @param index The number of the period. Numbering begins up to two days before the start of the run. */
  at(index: number): Session {
    while (this.#sessions.length <= index) {
      const fromMs = this.#opens.nextRun(new Date(this.#nextMs))!.getTime()
      const toMs = this.#closes.nextRun(new Date(fromMs))!.getTime()
      this.#sessions.push({ fromMs, toMs })
      this.#nextMs = fromMs
    }
    return this.#sessions[index]!
  }
}

const DAY_MS = 86_400_000

/**
 * Whether a session may fall at any time of any day. In that case each peer's day starts at its own random time. If all days
 * started at midnight, no session would span midnight, and too many peers would be online at noon.
 */
const isAtAnyTime = ({ fromMinute, toMinute, days, sessionMs }: OnlineTimes): boolean =>
  sessionMs !== null && days.length === 7 && (toMinute - fromMinute) % 1440 === 0

/** Returns each peer's sessions in chronological order, and remembers each peer's position in that sequence. */
export class OnlineSessions {
  readonly #scenario: Scenario
  readonly #calendars = new Map<string, Calendar>()
  readonly #next: Int32Array

  constructor(scenario: Scenario) {
    this.#scenario = scenario
    this.#next = new Int32Array(scenario.peers)
  }

  /** Returns the peer's next unused session that ends after `nowMs`, or undefined if the peer is always on. */
  after(node: number, nowMs: number): Session | undefined {
    const times = onlineTimesOf(this.#scenario, node)
    if (times === undefined) return undefined
    const calendar = this.#calendarOf(times, timezoneOf(this.#scenario, node))
    const { startsAtMs } = this.#scenario
    // A peer's offset is the same every day, so a peer whose sessions are back to back stays on without a gap.
    const lateMs = this.#drawn(node, 'late') * (isAtAnyTime(times) ? DAY_MS : times.spreadMs)
    for (;;) {
      const index = this.#next[node]!++
      const opens = calendar.at(index)
      const lengthMs = Math.min(times.sessionMs ?? Number.POSITIVE_INFINITY, opens.toMs - opens.fromMs)
      const waitsMs = this.#drawn(node, `online/${index}`) * (opens.toMs - opens.fromMs - lengthMs)
      const fromMs = opens.fromMs - startsAtMs + waitsMs + lateMs
      if (fromMs + lengthMs > nowMs) return { fromMs, toMs: fromMs + lengthMs }
    }
  }

  #drawn(node: number, what: string): number {
    return hashFraction(`${this.#scenario.seed}/${what}/${node}`)
  }

  #calendarOf(times: OnlineTimes, timezone: string): Calendar {
    const key = `${timezone} ${times.fromMinute} ${times.toMinute} ${times.days.join()}`
    return this.#calendars.getOrInsertComputed(key, () => new Calendar(times, timezone, this.#scenario.startsAtMs))
  }
}
