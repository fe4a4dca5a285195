/** Supplies the checks of `checks.ts` with the facts of a running peer. */
import type { SchedulingResult } from '../../../schedule/scheduling-function.ts'
import type { Delay, Reason } from '../../../schedule/verdict.ts'
import { isPaced } from '../../../upgrade/application/independent-hosts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { describeDuplicates } from '../../membership/duplicate-election.ts'
import type { ApplicationWaits } from '../applications/application-waits.ts'
import { awaitRun } from '../applications/run-waits.ts'
import type { Claim } from '../outages/outage-work.ts'
import type { Situation } from './checks.ts'
import { claimOf, isForced, isRepair, isReplacement, takesTurns, type WaitingObject } from './upgrade-claim.ts'

/** What the upgrade knows about its target. */
export interface Approach extends Pick<Situation, 'missingBundle' | 'unmetNeed' | 'keepsProcess'> {
  readonly target: LineageVersion
  /** The attempt that is being prepared, if there is one. */
  readonly attempt?: number | undefined
}

/** The schedule is not evaluated for a version that cannot run here. */
const UNEVALUATED: SchedulingResult = { progress: {} }

/**
 * Lasts for one decision. A fact is looked up only when its check is reached, because some lookups are expensive, and some make the
 * peer decide again whenever another peer's record changes. `Decision` fills in the fields that come from its own state.
 */
export class LiveSituation implements Situation {
  readonly #object: WaitingObject
  readonly #target: LineageVersion
  readonly #attempt: number | undefined
  readonly #application: ApplicationWaits
  readonly #now: number
  #turn: { claim: Claim | undefined } | undefined
  readonly keepsProcess: boolean
  readonly missingBundle: string | undefined
  readonly unmetNeed: Reason | undefined
  schedule = UNEVALUATED
  otherPlace: Reason | undefined
  missingVersions: Delay | undefined
  postponement: Delay | undefined
  dataUse: Reason | undefined
  /** The claim for which the upgrade needs the permit. It is undefined unless the checks have come that far. */
  wish: Claim | undefined

  constructor(object: WaitingObject, approach: Approach, application: ApplicationWaits, now: number) {
    this.#object = object
    this.#target = approach.target
    this.#attempt = approach.attempt
    this.#application = application
    this.#now = now
    this.keepsProcess = approach.keepsProcess
    this.missingBundle = approach.missingBundle
    this.unmetNeed = approach.unmetNeed
  }

  get isFirstInstallation(): boolean {
    return this.#object.state.current === null
  }
  get endsOwnOutage(): boolean {
    return isReplacement(this.#target) && this.#object.host.outage.affects(this.#object)
  }
  get isForced(): boolean {
    return isForced(this.#object, this.#target)
  }
  get isLeaving(): boolean {
    return this.#object.host.departure.isRequested
  }
  get duplicates(): string | undefined {
    const { duplicates } = this.#object.host.context
    return duplicates && describeDuplicates(duplicates)
  }
  get unreadable(): string | undefined {
    return this.#object.host.context.unreadable?.obstacle
  }
  get missingReports(): Delay | undefined {
    // A service that is down has nothing to lose, and the version may be its repair.
    if (this.isFirstInstallation || isRepair(this.#object, this.#target, this.#now)) return undefined
    return this.#object.host.releases.awaitReports(this.#target, this.#now)
  }
  get forcedWork(): string | undefined {
    return this.#object.host.forced?.purpose
  }
  get deletedFiles(): string | undefined {
    return this.#object.host.deletedFiles?.findObstacle(this.#object.state.object)
  }
  get localWork(): string | undefined {
    return this.#object.obstacle(this.#target.version)
  }
  get server(): Reason | undefined {
    return this.#object.server?.obstacle(this.#target, isRepair(this.#object, this.#target, this.#now))
  }
  get restoreOrder(): Reason | undefined {
    return this.#application.awaitRestoreOrder(this.#target)
  }
  get fault(): Reason | undefined {
    const { host, state } = this.#object
    return host.releases.awaitStanding(state.object, this.#target, state.current?.version ?? 0)
  }
  get callee(): Reason | undefined {
    return this.#object.host.awaitedCallee(this.#target, this.#object.state.object)
  }
  get adoption(): Reason | undefined {
    const { host, state } = this.#object
    const sentence = host.adopted.obstacle(state.object)
    if (sentence === undefined) return undefined
    const hasFailed = host.adopted.all.get(state.object)?.failure !== undefined
    return { kind: 'adoption', sentence, ...(hasFailed && { hasFailed }) }
  }
  get migrateOnce(): Reason | undefined {
    return awaitRun(this.#object.host.releases, this.#object.state.object, this.#target)
  }
  get outage(): Reason | undefined {
    return this.claim && this.#object.host.outage.findObstacle(this.claim, this.#now)
  }

  /** What the upgrade asks of the outage. It is undefined if the upgrade takes nothing out of service. */
  get claim(): Claim | undefined {
    if (this.#turn !== undefined) return this.#turn.claim
    const claim = claimOf(this.#object, this.#target, this.#now)
    const skipsTurn = claim && this.#object.server?.assessment.skipsTurn(this.#attempt, claim, this.#now)
    this.#turn = { claim: skipsTurn ? undefined : claim }
    return this.#turn.claim
  }

  awaitRehearsal(): Delay | undefined {
    const { host, state } = this.#object
    return host.rehearsals?.awaited(state, this.#target, host.facts(this.#target.entry, state.object), this.#now)
  }

  awaitAssets(): Delay | undefined {
    return this.#application.awaitAssets(this.#target, this.#now)
  }

  awaitSmokeTest(): Delay | undefined {
    return this.#application.awaitSmokeTest(this.#target, this.#now)
  }

  awaitPermit(): Reason | undefined {
    const admission = this.claim && this.#object.host.outage.admit(this.claim, this.#now)
    const reason = typeof admission === 'string' ? undefined : admission
    if (reason !== undefined || admission === 'permit') this.wish = this.claim
    return reason
  }

  awaitPace(): Delay | undefined {
    if (this.claim?.limit !== null) return undefined
    const needsTurn = isPaced(this.#target.upgrade) || takesTurns(this.#object, this.#target)
    return needsTurn ? this.#application.awaitPace(this.#target, this.#now) : undefined
  }
}
