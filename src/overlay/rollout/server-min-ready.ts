/**
 * Decides how long an upgraded member has to stay ready before it releases its permit (SPEC X4). One successful probe proves
 * little, since a faulty version often crashes only at its first checkpoint or compaction.
 *
 * The longer time applies until some member of the group reports that the version has stayed ready there without a crash. It is
 * not enough that another member runs the version, because that member may have just joined, or may run a release without this rule.
 */
import { exactDuration, formatDuration, formatTime } from '../../schedule/duration.ts'
import type { Reason } from '../../schedule/verdict.ts'
import type { ObjectState } from '../protocol/lifecycle.ts'
import type { FutureSosOwner } from './future-sos.ts'
import type { ServerReadiness } from './server-readiness.ts'

export interface MinReadyOwner extends Pick<FutureSosOwner, 'state' | 'host'> {
  /** Whether the schedule of the next version lets other peers go first, such as canaries. */
  readonly awaitsOthers: boolean
}

/** Returns the minimum ready time of the version that a ready member has just installed, in milliseconds. */
function requiredMs({ state, host }: MinReadyOwner, { minReady }: ServerReadiness): number {
  if (minReady === undefined || host.context.group === null) return 0
  const fellows = host.fellowMembers(state.object)
  if (fellows.length === 0) return 0
  const { version } = state.current!
  if (state.rolledBack === version) return minReady.othersMs
  if (state.minReady === 'crashed') return Math.max(minReady.firstMs, minReady.othersMs)
  const isProven = fellows.some(({ annex }) => annex.stayedReady?.[state.object] === version)
  return isProven ? minReady.othersMs : minReady.firstMs
}

/** Returns the state of a ready member without `minReady` if the member need not wait any longer, and otherwise the same state. */
export function endMinReady(owner: MinReadyOwner, readiness: ServerReadiness | undefined, now: number): ObjectState {
  const { minReady, ...state } = owner.state
  if (minReady === undefined) return owner.state
  if (readiness?.minReady === undefined) return state
  if (readiness.readyMs < requiredMs(owner, readiness)) return mustGiveWay(owner, now) ? state : owner.state
  return minReady === 'crashed' ? state : { ...state, stayedReady: state.current!.version }
}

/**
 * A member that is waiting cannot ask for a new permit, and a version that keeps crashing never ends the wait. Once that version
 * is replaced, the member therefore keeps waiting only if it can install the replacement under the permit that it holds.
 */
function mustGiveWay({ state, host, awaitsOthers }: MinReadyOwner, now: number): boolean {
  if (!host.log.schema.replaced.has(state.current!.entry)) return false
  // The peers that go first may need this permit.
  if (awaitsOthers) return true
  return host.departure.isRequested || !host.permit.state.holding || host.permit.mayResume(now) === false
}

/** Says what a ready member is waiting for, or returns undefined if it is not within its minimum ready time. */
export function describeMinReady(owner: MinReadyOwner, readiness: ServerReadiness): Reason | undefined {
  if (owner.state.minReady === undefined) return undefined
  const ms = requiredMs(owner, readiness)
  const duration = ms < 3_600_000 ? exactDuration(ms) : formatDuration(ms)
  const until = formatTime(owner.host.context.timeAt(readiness.readySince + ms))
  return { kind: 'minReady', sentence: `has to stay ready for ${duration} after its upgrade, until ${until}` }
}
