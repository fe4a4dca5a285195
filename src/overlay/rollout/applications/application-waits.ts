/** The waits of an application's versions (SPEC L31, L41, L53, S54 to S56), of which a rollback may borrow the pace (S64). `scheduling/checks.ts` has their order. */

import { restartSpreadingTimers } from '../../../schedule/spreading-timers.ts'
import { type Delay, earlier, type Reason } from '../../../schedule/verdict.ts'
import { hasIndependentHosts } from '../../../upgrade/application/independent-hosts.ts'
import { hasSmokeTest } from '../../../upgrade/application/smoke-test.ts'
import { decodeVersion, isApplication } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import type { OutageObject } from '../outages/outage-work.ts'
import { AssetWait, bringsAssets } from './asset-wait.ts'
import { Pace } from './pace.ts'
import { chooseData, UNCOVERED } from './restores.ts'
import { awaitRun } from './run-waits.ts'

/** The key in the progress that shows that the timers have been restarted after the run of `migrateOnce`. */
const MIGRATED = 'migrated'

type Owner = Pick<FutureSosOwner, 'state' | 'host' | 'updateState'> & Pick<OutageObject, 'isUp'>

/**
 * What one object waits for before it takes one version. Each method returns undefined if the version does not have the feature.
 * Nothing here holds a permit.
 */
export class ApplicationWaits {
  readonly #object: Owner
  /** This is undefined until only the assets of the target are in the way. */
  #assetWait: AssetWait | undefined
  /** This is undefined until the object has to take turns with independent hosts. */
  #pace: Pace | undefined
  /** Since when no earlier check has kept the object from a release with a smoke test. */
  #readySince: number | undefined

  constructor(object: Owner) {
    this.#object = object
  }

  /** Whether the neighbours act on this object's progress. */
  get isPaced(): boolean {
    return this.#pace !== undefined
  }

  /** Called before the schedule is evaluated. The hosts could not spread out while they all waited for the run of `migrateOnce`. */
  reviewTimers(target: LineageVersion): void {
    const { state } = this.#object
    if (decodeVersion(target.upgrade).runHost === undefined || MIGRATED in state.progress) return
    if (awaitRun(this.#object.host.releases, state.object, target) !== undefined) return
    const progress = {
      ...restartSpreadingTimers(decodeVersion(target.upgrade).schedule.when, state.progress),
      [MIGRATED]: 1
    }
    this.#object.updateState({ ...state, progress }, true)
  }

  awaitLog({ upgrade }: LineageVersion, now: number): Delay | undefined {
    return isApplication(decodeVersion(upgrade).kind) ? this.#object.host.releases.awaitLog(now) : undefined
  }

  awaitRestoreOrder(target: LineageVersion): Reason | undefined {
    if (decodeVersion(target.upgrade).restoreTo === undefined) return undefined
    const { self, log, statements, directives } = this.#object.host
    const choice = chooseData(this.#object.state, target, { self, log, statements, directives: directives?.all ?? [] })
    return choice.data === 'none' ? UNCOVERED : undefined
  }

  awaitAssets(target: LineageVersion, now: number): Delay | undefined {
    const { host, state, isUp } = this.#object
    const { object } = state
    // A release for a host that does not serve may be its repair.
    if (!isUp || !bringsAssets(host.context, object, target)) return undefined
    if (host.statements.hastened(target.entry.hash)) return undefined
    this.#assetWait ??= new AssetWait(object, target.version, now)
    const awaited = this.#assetWait.awaited(host.listOtherHosts(object, target.version), host.context, now)
    if (awaited === undefined) return undefined
    const checkInMs = host.checkOnHosts(awaited.reason.peers!, target.entry, object, now)
    return { ...awaited, inMs: earlier(awaited.inMs, checkInMs) }
  }

  awaitSmokeTest(target: LineageVersion, now: number): Delay | undefined {
    if (!hasSmokeTest(target.upgrade)) return undefined
    const { host, state } = this.#object
    this.#readySince ??= now
    const awaited = host.releases.awaitSmokeTest(state.object, target, now - this.#readySince)
    // If the awaited host goes offline, all others must not take its place at once.
    if (awaited?.reason.peers !== undefined) this.#readySince = undefined
    return awaited
  }

  /** Called while the object waits at a check before the smoke test, where the other hosts do not see its claim to go first. */
  withdrawClaim(): void {
    this.#readySince = undefined
  }

  /** Claims a turn among the neighbours. A host that does not serve interrupts nothing, and needs no turn. */
  awaitPace(target: LineageVersion, now: number): Delay | undefined {
    const { host, state, isUp } = this.#object
    if (!isUp) return undefined
    this.#pace ??= new Pace(host.context, state.object)
    return this.#pace.awaited(target, host.listHostingNeighbours(state.object), now)
  }

  /**
   * Gives up the claim to a turn while the host waits for something else, and checks whether the awaited hosts are still online.
   * Returns the delay until the next such check.
   */
  standBy(target: LineageVersion, awaited: readonly string[], now: number): number | undefined {
    this.#pace?.withdraw()
    if (!hasIndependentHosts(target.upgrade)) return undefined
    const { host, state } = this.#object
    return host.checkOnHosts(awaited, target.entry, state.object, now)
  }
}
