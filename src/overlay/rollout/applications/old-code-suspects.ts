/**
 * Decides whether a version that has begun to fail after a later run of `migrateOnce` is broken by the new schema (SPEC L45). That
 * verdict is never taken back, so an outage of the database during a roll-out must not lead to it.
 */
import { manyFail } from '../../../schedule/traffic-comparison.ts'
import type { View } from '../../gossip/view.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import type { RunLedger } from './run-ledger.ts'

/** How long a host of the new code gets to report that its requests have begun to fail too. */
const HEARING_MS = 20_000
/** A process counts as crashing until it has waited for its restart, and has then run for a minute. */
const CRASHES_OUTLAST_MS = 120_000

type Symptom = 'requests' | 'crashes'

/** A suspect is broken at once, unless newer code has been serving well. It is excused only if that code then fails too. */
export class OldCodeSuspects {
  readonly #context: Pick<PeerContext, 'objects'>
  readonly #view: Pick<View, 'all' | 'annexes'>
  readonly #ledger: Pick<RunLedger, 'learnBroken'>
  readonly #suspects = new Map<string, { version: number; since: number }>()
  /** When each object was last excused. */
  readonly #excusedAt = new Map<string, number>()

  constructor(
    context: Pick<PeerContext, 'objects'>,
    view: Pick<View, 'all' | 'annexes'>,
    ledger: Pick<RunLedger, 'learnBroken'>
  ) {
    this.#context = context
    this.#view = view
    this.#ledger = ledger
  }

  /** This is called repeatedly while a version fails, so a version that still fails after an outage is suspected again. */
  add(object: string, version: number, now: number, symptom: Symptom = 'requests'): void {
    const isAftermath = now < (this.#excusedAt.get(object) ?? Number.NEGATIVE_INFINITY) + CRASHES_OUTLAST_MS
    const isExcused = symptom === 'crashes' && isAftermath
    if (this.#isSharedWithNewer(object, version)) this.#excuse(object, now)
    else if (!isExcused && !this.#suspects.has(object)) this.#suspects.set(object, { version, since: now })
  }

  /** Returns the time of the next call. */
  judge(now: number): number {
    for (const [object, { version, since }] of this.#suspects) {
      if (this.#isSharedWithNewer(object, version)) this.#excuse(object, now)
      else if (now >= since + HEARING_MS || !this.#mayBeExcused(object, version)) {
        this.#suspects.delete(object)
        this.#ledger.learnBroken(object, version)
      }
    }
    return Math.min(...[...this.#suspects.values()].map(({ since }) => since + HEARING_MS))
  }

  #excuse(object: string, now: number): void {
    this.#suspects.delete(object)
    this.#excusedAt.set(object, now)
  }

  #isSharedWithNewer(object: string, version: number): boolean {
    return this.#listNewer(object, version).some(({ hadWorked }) => hadWorked === true)
  }

  #mayBeExcused(object: string, version: number): boolean {
    if (this.#context.objects.get(object)?.state.current?.version !== version) return false
    return this.#listNewer(object, version).some(({ served, recent }) => served > 0 && !manyFail(recent))
  }

  #listNewer(object: string, version: number): TrafficReport[] {
    return this.#view
      .all()
      .flatMap(({ record }) => this.#view.annexes.get(record.peer)?.annex.traffic?.[object] ?? [])
      .filter((report) => report.version > version)
  }
}
