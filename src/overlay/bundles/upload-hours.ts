/**
 * Restricts the hours in which a peer sends bundles to other peers. The sender enforces the restriction, so it works
 * with receivers of every release. It does not apply to peers that have nothing to serve yet, to versions that replace a faulty
 * version, or to hastened versions.
 */

import { type DailyWindow, windowAt } from '../../schedule/window.ts'
import { findApplicationRole } from '../../upgrade/version-facts.ts'
import type { View } from '../gossip/view.ts'
import type { PeerContext } from '../protocol/peer-context.ts'

export class UploadHours {
  readonly #hours: DailyWindow
  readonly #context: PeerContext
  readonly #view: View
  /** The versions whose bundles were withheld from some peer since the upload hours last ended. */
  readonly #refused = new Set<number>()

  constructor(hours: DailyWindow, context: PeerContext, view: View) {
    this.#hours = hours
    this.#context = context
    this.#view = view
  }

  /** Whether the bundle of a version may be sent to a peer now. */
  allows(peer: string, version: number): boolean {
    const { statements, self } = this.#context
    if (this.opensFor(version) === undefined) return true
    // A peer that is leaving must hand over the bundles that no other peer has.
    if (statements.leaveOrders(self).length > 0) return true
    if (!this.#servesEarlier(peer, version)) return true
    // Schedule a timer, so that the bundles are announced again when the hours begin.
    if (this.#refused.size === 0) this.#context.report('transfer')
    this.#refused.add(version)
    return false
  }

  /** Whether a peer's record shows that it serves only earlier versions. Only such peers have to wait for the upload hours. */
  #servesEarlier(peer: string, version: number): boolean {
    const running = Object.values(this.#view.get(peer)?.objects ?? {}).map((object) => object.version)
    return running.some((one) => one > 0) && running.every((one) => one < version)
  }

  /** Returns the Unix time from which a version's bundle may be sent, or undefined if it may be sent now. */
  opensFor(version: number): number | undefined {
    const { log } = this.#context
    const entry = log.at(version)
    // The bundle of a replaced version contains past simulation objects that its successor needs.
    const isRepair = entry?.manifest.replaces !== undefined || log.schema.replaced.has(entry?.hash ?? '')
    // A rollback that follows a version of another service replaces nothing.
    if (entry !== undefined && findApplicationRole(entry.manifest.classes) === 'rollback') return undefined
    return isRepair || this.#isHastened(version) ? undefined : this.#opensAt()
  }

  /**
   * Returns how long the search for a bundle may pause. Holders usually have the same upload hours as this peer, and announce
   * the bundle when the hours begin. Only the search for the newest version pauses, because a holder may delete an older bundle
   * that nobody requests.
   */
  pauseMs(version: number): number {
    const { log, self } = this.#context
    const mayWait = version === log.head.version && this.#servesEarlier(self, version)
    const opensAt = mayWait ? this.opensFor(version) : undefined
    return opensAt === undefined ? 0 : Math.ceil(opensAt - this.#context.unixTime())
  }

  /** Whether an operator has hastened this version, or a later version that peers can only reach through this one. */
  #isHastened(version: number): boolean {
    const { log, statements } = this.#context
    if (!statements.mayHave('hasten')) return false
    for (let at = version; ; at++) {
      const entry = log.at(at)
      if (entry === undefined) return false
      if (statements.hastened(entry.hash)) return true
    }
  }

  /** Whether a withheld bundle may be sent now, because the hours have begun or an operator has hastened it. */
  haveBegun(): boolean {
    for (const version of this.#refused)
      if (this.opensFor(version) === undefined) {
        this.#refused.clear()
        return true
      }
    return false
  }

  /** The time at which to call `haveBegun` next. */
  get next(): number {
    const opensAt = this.#refused.size > 0 ? this.#opensAt() : undefined
    return opensAt === undefined ? Number.POSITIVE_INFINITY : this.#context.nowAt(opensAt)
  }

  /** Returns the Unix time at which the hours next begin, or undefined during the hours. */
  #opensAt(): number | undefined {
    const { isOpen, untilMs } = windowAt(this.#hours, this.#context.unixTime())
    return isOpen ? undefined : untilMs
  }
}
