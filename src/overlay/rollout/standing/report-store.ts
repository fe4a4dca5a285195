/** Keeps the reports of faults on disk, together with a note for each report that the disk has damaged (SPEC S58). */
import { decodeVersion, isApplication } from '../../../upgrade/version-facts.ts'
import { type EncodedSighting, encodeSighting, openSighting, type Sighting } from '../../gossip/sighting.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { entriesUnder, FAULT_KEYS, HALT_KEYS, LOST_REPORT_KEYS } from '../../protocol/snapshot.ts'
import { type HostFault, isEvidenceOf } from './host-faults.ts'

export interface DatedFault extends HostFault {
  readonly peer: string
  /** The host's last sign of life when its sighting arrived, or the time at which a report was lost, in Unix milliseconds. */
  readonly seenAt: number
}

export interface HaltReport extends DatedFault {
  /** The last sighting that has told how the fault stands. */
  readonly sighting: Sighting
  /** An ended report is kept, because a peer that was off may still offer the fault. */
  readonly hasEnded: boolean
  /** The neighbours that have been sent the sighting. */
  told: readonly string[]
}

interface StoredReport extends EncodedSighting, Pick<DatedFault, 'kind' | 'object' | 'seenAt'> {
  readonly entry: string
}

export const nameOfReport = ({ release, object, peer, kind }: DatedFault): string =>
  `${release.entry.hash.slice(0, 16)}/${object}/${peer}/${kind}`

export function toReport(sighting: Sighting, { kind, object, release }: HostFault, seenAt: number): HaltReport {
  const fault = { kind, object, release }
  const { peer } = sighting.signed.record
  return { ...fault, peer, seenAt, sighting, hasEnded: !isEvidenceOf(sighting, fault), told: [] }
}

/** Holds one report for each host, version and kind of fault, and at most as many as the view has records. */
export class ReportStore {
  readonly #context: PeerContext
  readonly #reports = new Map<string, HaltReport>()
  readonly #lost = new Map<string, DatedFault>()
  /** It increases with every change. */
  revision = 0

  constructor(context: PeerContext) {
    this.#context = context
  }

  get all(): HaltReport[] {
    return [...this.#reports.values()]
  }
  /** The faults of which only the name is left. */
  get lost(): DatedFault[] {
    return [...this.#lost.values()]
  }
  has(fault: DatedFault): boolean {
    return this.#reports.has(nameOfReport(fault))
  }
  listOf(peer: string): HaltReport[] {
    return this.all.filter((report) => report.peer === peer)
  }

  /** The upgrade log must have been restored. */
  restore(snapshot: ReadonlyMap<string, unknown>): void {
    const { log, authority } = this.#context
    for (const [, value] of [HALT_KEYS, FAULT_KEYS].flatMap((prefix) => entriesUnder(snapshot, prefix))) {
      const { entry, kind, object, seenAt, ...encoded } = value as StoredReport
      const release = log.schemaOf(entry).at(object, log.get(entry)!.version)!
      const report = toReport(openSighting(authority, encoded), { kind, object, release }, seenAt)
      this.#reports.set(nameOfReport(report), report)
    }
    for (const [key, seenAt] of entriesUnder(snapshot, LOST_REPORT_KEYS)) {
      const [, hash, object, peer, kind] = key.split('/') as [string, string, string, string, HostFault['kind']]
      const release = log.schema.versions(object).find(({ entry }) => entry.hash.startsWith(hash))
      const fault = release && { kind, object, release, peer, seenAt: seenAt as number }
      if (fault !== undefined) this.#lost.set(nameOfReport(fault), fault)
    }
  }

  /** @param isDurable false if the report on disk leads to the same decisions */
  keep(report: HaltReport, isDurable = true): void {
    const { sighting, kind, object, release, seenAt } = report
    const stored: StoredReport = { entry: release.entry.hash, kind, object, seenAt, ...encodeSighting(sighting) }
    this.#reports.set(nameOfReport(report), report)
    if (isDurable) this.#context.outbox.persist(this.#keyOf(report), stored)
    this.noteChange()
    while (this.#reports.size > this.#context.limits.view) this.drop(this.all.reduce(lessImportant))
  }

  drop(report: HaltReport): void {
    this.#reports.delete(nameOfReport(report))
    this.#context.outbox.forget(this.#keyOf(report))
    this.noteChange()
  }

  dropLost(fault: DatedFault): void {
    this.#lost.delete(nameOfReport(fault))
    this.#context.outbox.forget(LOST_REPORT_KEYS + nameOfReport(fault))
    this.noteChange()
  }

  noteChange(): void {
    this.revision += 1
    this.#context.report('view')
  }

  /** Stores of 0.7.0 have only the first kind of key, and the previous release expects each report under the same key. */
  #keyOf(report: HaltReport): string {
    const isOfRelease = isApplication(decodeVersion(report.release.upgrade).kind)
    const isKnown = isOfRelease && report.kind !== 'code'
    return (isKnown && report.peer !== this.#context.self ? HALT_KEYS : FAULT_KEYS) + nameOfReport(report)
  }
}

function lessImportant(a: HaltReport, b: HaltReport): HaltReport {
  if (a.hasEnded !== b.hasEnded) return a.hasEnded ? a : b
  return a.release.version < b.release.version ? a : b
}
