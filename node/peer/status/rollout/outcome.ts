/**
 * Reads the outcome of an upgrade from a status, and decides when that outcome is final. `upstart wait` reports the result, and so
 * does the libp2p service.
 */

import { formatOption, type Remedy, usualOptions } from '../../../../src/remedy.ts'
import { isConclusive } from '../../../../src/schedule/traffic-comparison.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import { listAbandoned } from '../health/abandoned-requests.ts'
import { healthOfVersion, suspectOf } from '../health/fleet-health.ts'
import type { Concern, Forecast, Status, Suspect } from '../report/status.ts'
import type { CanaryStatus, HaltStatus } from '../report/traffic-status.ts'
import { forecast } from './forecast.ts'

export type Outcome = NonNullable<Forecast['outcome']> | 'time is over'

export type WaitResult = Pick<Forecast, 'version' | 'hash' | 'done' | 'of'> & {
  outcome: Outcome
  /** The outcome in one line. */
  reason: string
  remedy: Remedy
  /** The traffic that the canaries of this version have served. */
  canaries: CanaryStatus[]
  /** Why a guard has halted the version, or null if it is not halted. */
  halt: HaltStatus | null
  suspect: Suspect
  /** The problems of the fleet that the forecast does not describe. */
  otherConcerns: Concern[]
  forecast: Forecast
}

/** What one status says about an outcome. */
export interface Reading {
  /** The outcome, or undefined while it is worth waiting. */
  outcome: Outcome | undefined
  /** A one-line description. */
  text: string
  done: number
  of: number
  /** Whether a process of this version has exited recently. If so, the version may be serving now but about to crash again. */
  hasRestarted?: boolean
  mayRecover?: boolean
  /** Whether the roll-out waits for a peer that cannot be reached. Scripts choose with `--for` how long to wait for such a peer. */
  awaitsPeer?: boolean
  /** Whether a few more failed calls would give a guard its verdict. */
  awaitsGuard?: boolean
  /** Whether only abandoned requests speak against the version, as they do while a cache is cold. */
  awaitsResponses?: boolean
  /** Whether the failures behind a halt may be a passing outage. Waiting shows either their end, or that the version is the suspect. */
  awaitsSuspect?: boolean
}

export type UpgradeReading = Reading & Omit<WaitResult, 'outcome' | 'reason'> & { notes: string[] }

/**
 * How long an outcome must persist before it is reported, if an operator command could still change it. A recent `retry`,
 * `approve` or `resume` command takes several seconds to reach the affected peer. The peer's new state then takes several more
 * seconds to reach the queried peer.
 */
const SETTLED_MS = 15_000

/** How long the fault of a host must persist before it is reported, so that a restart ends no wait. */
const RECOVERY_MS = 120_000

/** A guard needs more failed requests than an alarm does. On a quiet site, they get this multiple of the settling time to arrive. */
const GUARD_PATIENCE = 4

/** A halt that rests only on abandoned requests gets this multiple of the settling time to end by itself. */
const RESPONSE_PATIENCE = 8

/** How long a command waits to learn whether the failures behind a halt last. */
const SUSPECT_MS = 120_000

/** Lets a command demand more of a roll-out than the forecast does. @param isLast whether the time has run out */
export type Review = (forecast: Forecast, status: Status, isLast: boolean) => Forecast

/** Adds to the forecast of one upgrade what else `wait` reports. */
export function readOutcome(status: Status, name: string, review?: Review, isLast = false): UpgradeReading {
  const usual = forecast(status, name)
  const found = review?.(usual, status, isLast) ?? usual
  const { version, hash, done, of, cause, remedy, keys, mayRecover } = found
  const outcome = found.outcome ?? undefined
  const canaries = status.canaries.filter((one) => one.version === version)
  const halt = status.halts.find((one) => one.version === version) ?? null
  const suspect = suspectOf(status, version ?? 0)
  const hasRestarted = status.peers
    .flatMap(({ health }) => Object.values(health))
    .some((one) => one.version === version && (one.restarts ?? 0) > 0 && one.recovered !== true)
  const otherConcerns = status.concerns.filter((one) => !one.keys.some((key) => keys.includes(key)))
  const notes = [...(outcome === 'done' ? status.unobserved : []), ...canaries].map((one) => one.text)
  const verdict = cause === null ? found.text : `${found.text}: ${cause}`
  const text = [verdict, ...usualOptions(remedy).map(formatOption), ...notes].join('; ')
  const result = { version, hash, done, of, remedy, canaries, halt, suspect, otherConcerns, forecast: found }
  const awaitsPeer = mayRecover && status.peers.some(({ peer, missed }) => missed && found.peers.includes(peer))
  // A version that fails everywhere is first noticed on one route.
  const isUndecided = halt === null || halt.cause === 'route'
  const awaitsGuard = outcome === 'waits for you' && isUndecided && hasFewFailures(status, canaries)
  const awaitsResponses = outcome === 'waits for you' && listAbandoned(status, version ?? 0, found.peers).length > 0
  const awaitsSuspect =
    halt !== null && healthOfVersion(status.health, halt.object, halt.version)?.ground === 'brief failures'
  const waits = { mayRecover, awaitsPeer, awaitsGuard, awaitsResponses, awaitsSuspect }
  return { ...result, outcome, text, notes, hasRestarted, ...waits }
}

/** Whether calls have failed on a canary, but too few for the verdict of its guard. */
function hasFewFailures({ peers }: Status, canaries: readonly CanaryStatus[]): boolean {
  return canaries.some(({ object, version }) =>
    peers.some(({ traffic }) => {
      const report = traffic[object]
      return report?.version === version && report.recent.failed > 0 && !isConclusive(report.recent)
    })
  )
}

/**
 * Delays outcomes that an operator command in transit could still change. `done` and `aborted` are final immediately. Any other
 * outcome is final once it has stayed the same for the settling time.
 */
export class Settling {
  readonly #settledMs: number
  #outcome: Outcome | undefined
  #since = 0
  /** It lasts as long as the outcome, because the alarm about the latency of those requests may be the last to end. */
  #awaitsResponses = false

  constructor(settledMs = shortened(SETTLED_MS)) {
    this.#settledMs = settledMs
  }

  /** How long the present outcome has to last because it rests on abandoned requests, or 0 if it does not. */
  get patienceMs(): number {
    return this.#awaitsResponses ? RESPONSE_PATIENCE * this.#settledMs : 0
  }

  /**
   * Records an observed outcome and returns whether it is final.
   * @param at The time of the status, in milliseconds.
   * @param isLast Whether the command has no time left. A version that hangs must then still count as halted.
   */
  isFinal(reading: Pick<Reading, 'outcome'> & Partial<Reading>, at: number, isLast = false): boolean {
    const { outcome, hasRestarted, mayRecover, awaitsPeer, awaitsGuard, awaitsResponses, awaitsSuspect } = reading
    if (outcome !== this.#outcome) {
      this.#since = at
      this.#awaitsResponses = false
    }
    this.#outcome = outcome
    this.#awaitsResponses ||= awaitsResponses === true
    if (outcome === undefined || awaitsPeer === true) return false
    if ((outcome === 'done' && !hasRestarted) || outcome === 'aborted') return true
    const settledMs = this.#settledMs * (awaitsGuard === true ? GUARD_PATIENCE : 1)
    const patienceMs = Math.max(this.patienceMs, awaitsSuspect === true ? shortened(SUSPECT_MS) : 0)
    return at - this.#since >= Math.max(settledMs, mayRecover ? RECOVERY_MS : 0, isLast ? 0 : patienceMs)
  }
}
