/**
 * Decides whether a version that has begun to fail after a later run of `migrateOnce` is broken by the new schema (SPEC L45). That
 * verdict may become final, so neither the locks of the run nor an outage of the database must lead to it.
 */

import { manyFail } from '../../../schedule/traffic-comparison.ts'
import type { View } from '../../gossip/view.ts'
import type { AnnexFields } from '../../protocol/annex.ts'
import type { WorkerReport } from '../../protocol/annex-reports.ts'
import { WINDOW_MS } from '../../protocol/call-sample.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { crashesOf } from '../../protocol/recorded-kill.ts'
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import { type EarlierTraffic, OldCodeRequests, type RequestsContext } from './old-code-requests.ts'
import type { RunLedger } from './run-ledger.ts'

/** A window that ends this soon after a run may contain requests that have waited for its locks. */
const SETTLING_MS = 2 * WINDOW_MS
/** How long a host of the new code gets to report that it has begun to fail too. */
const HEARING_MS = 20_000
/** A process counts as crashing until it has waited for its restart, and has then run for a minute. */
const CRASHES_OUTLAST_MS = 120_000
/** The database works if newer code serves this many further requests without a failure. */
const PROVING_CALLS = 10

type Symptom = 'requests' | 'crashes'

type Context = RequestsContext & Pick<PeerContext, 'log'>
type Ledger = Pick<RunLedger, 'objects' | 'findNewestBegun' | 'hasSucceeded' | 'learnBroken'>

/** The newest run of an object, once it has succeeded. */
interface Migration {
  readonly version: number
  /** It is measured from when this process learned of the success, because the clocks of two hosts may differ. */
  readonly settledAt: number
  /** The number of crashes by then. */
  readonly crashes: number
}

interface Suspect {
  readonly version: number
  readonly symptom: Symptom
  readonly since: number
  /** The number of requests that newer code had served by then. */
  readonly served: number
}

const countServed = (reports: readonly TrafficReport[]): number => reports.reduce((sum, one) => sum + one.served, 0)

/** A suspect is broken at once, unless newer code has been working. It is excused only if that code then fails too. */
export class OldCodeSuspects {
  readonly #context: Context
  readonly #view: Pick<View, 'all' | 'annexes'>
  readonly #ledger: Ledger
  readonly #requests: OldCodeRequests
  readonly #migrations = new Map<string, Migration>()
  readonly #suspects = new Map<string, Suspect>()
  /** When each object was last excused. */
  readonly #excusedAt = new Map<string, number>()

  constructor(context: Context, view: Pick<View, 'all' | 'annexes'>, ledger: Ledger, stored: unknown) {
    this.#context = context
    this.#view = view
    this.#ledger = ledger
    this.#requests = new OldCodeRequests(context, stored)
  }

  onMeasured(version: number, window: EventOf<'measured'>, before: EarlierTraffic, now: number): void {
    const { object } = window
    if (!this.#isSettled(object, now)) return
    const finding = this.#requests.add(version, window, before)
    if (finding === 'fails') this.#suspect(object, version, now, 'requests')
    if (finding === 'recovered' && this.#suspects.get(object)?.symptom === 'requests') this.#suspects.delete(object)
  }

  onCrashing(object: string, version: number, now: number): void {
    if (!this.#isSettled(object, now)) return
    if (this.#countCrashes(object) > this.#migrations.get(object)!.crashes)
      this.#suspect(object, version, now, 'crashes')
  }

  /** This is called repeatedly while a version fails, so a version that still fails after an outage is suspected again. */
  #suspect(object: string, version: number, now: number, symptom: Symptom): void {
    const isAftermath = now < (this.#excusedAt.get(object) ?? Number.NEGATIVE_INFINITY) + CRASHES_OUTLAST_MS
    const isExcused = symptom === 'crashes' && isAftermath
    const earlier = this.#suspects.get(object)
    if (earlier?.symptom === 'requests') return
    const suspect = { version, since: now, served: countServed(this.#listNewer(object, version)), ...earlier, symptom }
    if (this.#isSharedWithNewer(object, suspect)) this.#excuse(object, now)
    else if (!isExcused) this.#suspects.set(object, suspect)
  }

  /** Returns the time of the next call. */
  judge(now: number): number {
    for (const object of this.#ledger.objects) this.#followRun(object, now)
    for (const [object, suspect] of this.#suspects) {
      if (this.#isSharedWithNewer(object, suspect)) this.#excuse(object, now)
      else if (now >= suspect.since + HEARING_MS || !this.#mayBeExcused(object, suspect)) {
        this.#suspects.delete(object)
        if (suspect.symptom === 'requests') this.#requests.blame(object)
        else this.#ledger.learnBroken(object, suspect.version)
      }
    }
    for (const [object, version] of this.#requests.takeFinal()) this.#ledger.learnBroken(object, version)
    return Math.min(...[...this.#suspects.values()].map(({ since }) => since + HEARING_MS))
  }

  #followRun(object: string, now: number): void {
    const version = this.#ledger.findNewestBegun(object)
    const entry = this.#context.log.at(version)
    const known = this.#migrations.get(object)
    const crashes = this.#countCrashes(object)
    if (entry === undefined || !this.#ledger.hasSucceeded(entry)) this.#migrations.delete(object)
    else if (known?.version !== version)
      this.#migrations.set(object, { version, settledAt: now + SETTLING_MS, crashes })
    else if (now < known.settledAt || crashes < known.crashes) this.#migrations.set(object, { ...known, crashes })
  }

  #isSettled(object: string, now: number): boolean {
    return now >= (this.#migrations.get(object)?.settledAt ?? Number.POSITIVE_INFINITY)
  }

  #countCrashes(object: string): number {
    const record = this.#context.objects.get(object)?.record()
    return (record && crashesOf(record)) ?? 0
  }

  #excuse(object: string, now: number): void {
    this.#suspects.delete(object)
    this.#excusedAt.set(object, now)
  }

  #isSharedWithNewer(object: string, suspect: Suspect): boolean {
    if (this.#listWitnesses(object, suspect).some(({ fault }) => fault !== undefined)) return true
    return this.#listNewer(object, suspect.version).some(({ hadWorked }) => hadWorked === true)
  }

  #mayBeExcused(object: string, suspect: Suspect): boolean {
    if (this.#context.objects.get(object)?.state.current?.version !== suspect.version) return false
    if (this.#listWitnesses(object, suspect).length > 0) return true
    const newer = this.#listNewer(object, suspect.version)
    const isFlawless = newer.every(({ recent }) => recent.failed === 0)
    if (isFlawless && countServed(newer) >= suspect.served + PROVING_CALLS) return false
    return newer.some(({ served, recent }) => served > 0 && !manyFail(recent))
  }

  /** Lists the newer workers that can excuse a crash. On a quiet site, they are all that shows an outage. */
  #listWitnesses(object: string, { version, symptom }: Suspect): WorkerReport[] {
    if (symptom !== 'crashes') return []
    return this.#listAnnexes()
      .flatMap(({ workers }) => workers?.[object] ?? [])
      .filter((worker) => worker.version > version)
  }

  #listNewer(object: string, version: number): TrafficReport[] {
    return this.#listAnnexes()
      .flatMap(({ traffic }) => traffic?.[object] ?? [])
      .filter((report) => report.version > version)
  }

  #listAnnexes(): AnnexFields[] {
    return this.#view.all().flatMap(({ record }) => this.#view.annexes.get(record.peer)?.annex ?? [])
  }
}
