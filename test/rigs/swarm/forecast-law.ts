/**
 * Judges whether the forecast is true (SPEC C51), once no new fault occurs. A roll-out that is `done` must run on every member of
 * the toy cluster. One that is `moving` or `waiting` must end without the operator, unless a fault comes to light that no peer
 * knew of, such as the defect of a version that had not run yet.
 */
import type { Status } from '../../../node/peer/status/report/status.ts'
import { peerName } from '../../../sim/names.ts'
import type { Site } from './site.ts'

/** How long a roll-out may go without progress, after the time that its forecast names. The operator intervenes a little later. */
const STALLED_MS = 8 * 60_000

/** A forecast that a roll-out needs no operator, with what was known when it was made. */
interface Assurance {
  hash: string | null
  /** The number of remedies that the operator had followed. */
  followed: number
  problems: ReadonlySet<string>
  /** The time of the simulation from which progress is due. */
  dueMs: number
}

export class ForecastLaw {
  readonly #site: Site
  #assurance: Assurance | undefined

  constructor(site: Site) {
    this.#site = site
  }

  /** @param followed the number of remedies that the operator has followed so far */
  judge(status: Status | undefined, followed: number): void {
    const { forecast, fleetProblems = [], at = '' } = status ?? {}
    const { journal, cluster, fleet, now } = this.#site
    const last = this.#assurance
    const assured = last?.hash === forecast?.hash && last?.followed === followed ? last : undefined
    this.#assurance = undefined
    if (!forecast) return
    journal.meet('C51: a roll-out has a forecast')
    const { state, version, hash, until, text } = forecast
    const report = (what: string): void => journal.report('C51', `${what}: ${text} (${forecast.cause})`, what)
    if (state === 'done') {
      if (!cluster.codes.has(version!)) return
      const behind = cluster.listed.find(
        (one) => fleet.machines[one.node]!.up && one.version > 0 && one.version < version!
      )
      if (behind !== undefined) report(`the roll-out is done, but ${peerName(behind.node)} is behind`)
    } else if (state === 'needs-operator') {
      const isNews = fleetProblems.some(({ key, severity }) => severity !== 'asks' && !assured?.problems.has(key))
      if (assured !== undefined && !isNews)
        report('a moving roll-out has come to need the operator without a new fault')
      if (forecast.remedy.length === 0) report('the roll-out needs the operator, but has no remedy')
    } else {
      const namedMs = until === null ? 0 : now + Date.parse(until) - Date.parse(at)
      const dueMs = Math.max(assured?.dueMs ?? now, namedMs, cluster.progressMs)
      if (now - dueMs > STALLED_MS) report(`the roll-out is ${state}, but nothing happens`)
      this.#assurance = { hash, followed, dueMs, problems: new Set(fleetProblems.map(({ key }) => key)) }
    }
  }
}
