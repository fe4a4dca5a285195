/**
 * Follows the requests that old code serves after a migration, and holds this host's verdict on them (SPEC L45). That verdict ends
 * when the routes that failed work again. The ledger cannot take a verdict back, so it gets one only when the host leaves the version.
 */

import type { CallCounts } from '../../../schedule/traffic-comparison.ts'
import { changedFields } from '../../protocol/annex.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { addFailedRoutes, type FailedRoutes, fadeRoutes, haveRecovered } from '../traffic/failed-routes.ts'
import type { RouteTable } from '../traffic/route-table.ts'
import { type OldCodeWatch, watchOldCode } from './old-code.ts'

export const OLD_CODE_VERDICTS = 'old-code-verdicts'

export type RequestsContext = Pick<PeerContext, 'objects' | 'outbox' | 'annex' | 'unixTime'>

interface Requests {
  readonly version: number
  readonly watch?: OldCodeWatch
  readonly failedRoutes: FailedRoutes
  readonly state: 'working' | 'failing' | 'blamed'
}

export type StoredVerdict = Omit<Requests, 'watch'>

/** The calls from before the run, and the routes from before the window. */
export interface EarlierTraffic {
  readonly calls: CallCounts
  readonly table: RouteTable
}

export class OldCodeRequests {
  readonly #context: RequestsContext
  readonly #byObject: Map<string, Requests>

  constructor(context: RequestsContext, stored: unknown) {
    this.#context = context
    this.#byObject = new Map(Object.entries((stored ?? {}) as Record<string, StoredVerdict>))
    if (this.#byObject.size > 0) this.#publish()
  }

  /** Returns whether the window gives a reason to suspect the version, or shows that it has recovered. */
  add(version: number, window: EventOf<'measured'>, before: EarlierTraffic): 'fails' | 'recovered' | undefined {
    const { object, calls, failed } = window
    const known = this.#byObject.get(object) ?? { version, failedRoutes: [], state: 'working' }
    if (known.version !== version) return undefined
    const watch = watchOldCode(known.watch, window, before.calls)
    const routes = addFailedRoutes(
      known.failedRoutes,
      before.table,
      window.routes ?? [],
      this.#context.unixTime(),
      false
    )
    const fails = watch.failing !== undefined && failed > 0
    const state = fails && known.state === 'working' ? 'failing' : known.state
    const hasRecovered = state !== 'working' && haveRecovered(routes)
    const kept = state === 'working' ? fadeRoutes(routes, calls - failed) : routes
    if (hasRecovered) this.#byObject.delete(object)
    else this.#byObject.set(object, { version, watch, failedRoutes: kept, state })
    const hasNewRoutes = routes.length > known.failedRoutes.length
    if (state === 'blamed' && (hasRecovered || hasNewRoutes)) this.#commit()
    if (hasRecovered) return 'recovered'
    return fails && state !== 'blamed' ? 'fails' : undefined
  }

  blame(object: string): void {
    this.#byObject.set(object, { ...this.#byObject.get(object)!, state: 'blamed' })
    this.#commit()
  }

  /** Forgets the versions that this host has left, and returns those that were still blamed. */
  takeFinal(): [object: string, version: number][] {
    const { objects } = this.#context
    const left = [...this.#byObject].filter(
      ([object, one]) => objects.get(object)?.state.current?.version !== one.version
    )
    for (const [object] of left) this.#byObject.delete(object)
    const blamed = left.filter(([, { state }]) => state === 'blamed')
    if (blamed.length > 0) this.#commit()
    return blamed.map(([object, { version }]) => [object, version])
  }

  #listBlamed(): [string, Requests][] {
    return [...this.#byObject].filter(([, { state }]) => state === 'blamed')
  }

  #commit(): void {
    const stored = this.#listBlamed().map(([object, { watch: _, ...verdict }]) => [object, verdict])
    if (stored.length > 0) this.#context.outbox.persist(OLD_CODE_VERDICTS, Object.fromEntries(stored))
    else this.#context.outbox.forget(OLD_CODE_VERDICTS)
    this.#publish()
  }

  #publish(): void {
    const versions = this.#listBlamed().map(([object, { version }]) => [object, version])
    const oldCodeVerdicts = versions.length > 0 ? Object.fromEntries(versions) : undefined
    this.#context.annex = changedFields(this.#context.annex, { oldCodeVerdicts })
  }
}
