/**
 * Decides whether the planned stop of another member explains why this member's server is not ready (SPEC X4). A replica is not
 * ready while its primary is down, and that is no fault of its version. An excuse only decides who is blamed: the member still
 * counts as down.
 */
import { shortened } from '../../../waiting-times.ts'
import type { Done } from '../../protocol/events.ts'
import { BEGUN } from '../../protocol/lifecycle.ts'
import { explainsAbsence, isTurnOverdue, LONGEST_TURN_MS } from '../../protocol/turn.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import { hookOf, type OutageObject } from '../outages/outage-work.ts'
import type { Excuse } from './server-readiness.ts'

type Owner = FutureSosOwner & OutageObject

export class ServerExcuse {
  readonly #owner: Owner
  /** When the `leader` hook last said that this member is not the leader. */
  #followedAt = Number.NEGATIVE_INFINITY
  /** The lapse for which the `leader` hook was run, identified by the time at which it began, and the result of the hook. */
  #asked: { readonly lapse: number; leads: boolean } | undefined

  constructor(owner: Owner) {
    this.#owner = owner
  }

  /**
   * Called while the server is not ready.
   * @param hasLeader whether the recipe has a `leader` hook
   * @param isOverdue whether the server would be blamed now
   */
  judge(hasLeader: boolean, isOverdue: boolean, now: number): Excuse {
    const { host, unreadySince = now } = this.#owner
    // Two members that are both in an outage would otherwise excuse each other for good.
    if (host.outage.affects(this.#owner)) return 'void'
    if (hasLeader && isOverdue && this.#leads(unreadySince, now)) return 'void'
    if (!this.#isOtherStopped()) return 'over'
    return now >= unreadySince + shortened(LONGEST_TURN_MS) ? 'void' : 'valid'
  }

  /** Handles the result of any `leader` hook. A hook that fails counts as "is the leader". */
  onLeaderHook({ declined }: Done, now: number): void {
    if (declined === true) this.#followedAt = now
    if (this.#asked !== undefined) this.#asked.leads = declined !== true
  }

  /**
   * The leader needs no other member, so a follower's stop does not excuse it. If it was a follower a short while ago, the member
   * that has stopped may be the former leader. The hook runs once in each lapse, and the member stays excused until it has exited.
   */
  #leads(lapse: number, now: number): boolean {
    if (now < this.#followedAt + shortened(LONGEST_TURN_MS)) return false
    if (this.#asked?.lapse !== lapse) {
      this.#asked = { lapse, leads: false }
      this.#owner.run(hookOf('leader', this.#owner))
    }
    return this.#asked.leads
  }

  /** Whether another member is down for a planned stop that has neither failed nor become overdue. */
  #isOtherStopped(): boolean {
    const { host, state } = this.#owner
    return host.otherMembers(state.object).some(({ record, annex: { turn, conditions }, isConnected }) => {
      const other = record?.objects[state.object]
      const unixMs = host.context.unixTime()
      if (other === undefined || isTurnOverdue(turn, unixMs) || conditions?.[state.object] === 'stalled') return false
      const holdsPermit = record!.permit?.holding === true
      // A host that already held the permit may have gone down before it could announce that its turn had begun.
      if (!isConnected) return explainsAbsence(turn, unixMs) || (holdsPermit && turn?.purpose === 'reboot')
      const isSwitching = holdsPermit && (other.why?.kind === 'ready' || BEGUN.has(other.phase))
      return !other.serving && (turn?.stage === 'working' || isSwitching)
    })
  }
}
