/**
 * The hours in which a peer sends the bundles of upgrades to others (SPEC B9). They bind the sender, so they hold for receivers of
 * every release. What a peer needs to serve at all, versions that replace a faulty one, and hastened ones are sent at any time.
 */
import { type DailyWindow, windowAt } from '../../schedule/window.ts'
import type { View } from '../gossip/view.ts'
import type { PeerContext } from '../protocol/peer-context.ts'

export class UploadHours {
  readonly #hours: DailyWindow
  readonly #context: PeerContext
  readonly #view: View
  /** Versions whose bundles some peer was not sent, or told of, since they ended. */
  readonly #refused = new Set<number>()

  constructor(hours: DailyWindow, context: PeerContext, view: View) {
    this.#hours = hours
    this.#context = context
    this.#view = view
  }

  /** Whether the bundle of a version is sent to a peer now. */
  allows(peer: string, version: number): boolean {
    const { statements, self } = this.#context
    if (this.opensFor(version) === undefined) return true
    // One that leaves hands over what only it holds.
    if (statements.leaveOrders(self).length > 0) return true
    if (!this.#servesEarlier(peer, version)) return true
    // The bundles are announced again when the hours begin.
    if (this.#refused.size === 0) this.#context.report('transfer')
    this.#refused.add(version)
    return false
  }

  /** Only such a peer waits for the hours, as far as its record shows. */
  #servesEarlier(peer: string, version: number): boolean {
    const running = Object.values(this.#view.get(peer)?.objects ?? {}).map((object) => object.version)
    return running.some((one) => one > 0) && running.every((one) => one < version)
  }

  /** When the bundle of a version is sent to peers that serve without it, Unix ms; undefined: now. */
  opensFor(version: number): number | undefined {
    const { log } = this.#context
    const entry = log.at(version)
    // The bundle of a replaced version has past SOs that its successor needs.
    const isRepair = entry?.manifest.replaces !== undefined || log.schema.replaced.has(entry?.hash ?? '')
    return isRepair || this.#isHastened(version) ? undefined : this.#opensAt()
  }

  /**
   * For how long a search for a bundle may pause, ms. Holders mostly have the same hours, and announce it when these begin. Only of the
   * newest version: a holder may delete another one for which nobody asks.
   */
  pauseMs(version: number): number {
    const { log, self } = this.#context
    const mayWait = version === log.head.version && this.#servesEarlier(self, version)
    const opensAt = mayWait ? this.opensFor(version) : undefined
    return opensAt === undefined ? 0 : Math.ceil(opensAt - this.#context.unixTime())
  }

  /** Whether an operator hastened this version or a later one, which peers reach through this one. */
  #isHastened(version: number): boolean {
    const { log, statements } = this.#context
    if (!statements.mayHave('hasten')) return false
    for (let at = version; ; at++) {
      const entry = log.at(at)
      if (entry === undefined) return false
      if (statements.hastened(entry.hash)) return true
    }
  }

  /** Whether something that a peer was refused may be sent now: the hours have begun, or an operator hastened it. */
  haveBegun(): boolean {
    for (const version of this.#refused)
      if (this.opensFor(version) === undefined) {
        this.#refused.clear()
        return true
      }
    return false
  }

  /** When `haveBegun` is to be asked, ms. */
  get next(): number {
    const opensAt = this.#refused.size > 0 ? this.#opensAt() : undefined
    return opensAt === undefined ? Number.POSITIVE_INFINITY : this.#context.nowAt(opensAt)
  }

  /** Unix ms; undefined within the hours. */
  #opensAt(): number | undefined {
    const { isOpen, untilMs } = windowAt(this.#hours, this.#context.unixTime())
    return isOpen ? undefined : untilMs
  }
}
