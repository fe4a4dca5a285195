/** Finds the work on this peer that has to end before an object may stop, for an upgrade or for a restart (SPEC L). */
import type { CurrentObject } from './current-object.ts'
import type { FutureSos, FutureSosOwner } from './future-sos.ts'

interface Owner extends FutureSosOwner {
  readonly futureSos: FutureSos
}

/** @param target the version that the object would stop for, or 0 for a restart */
export function findStopObstacle(owner: Owner, current: CurrentObject, target: number): string | undefined {
  const { state, host, futureSos } = owner
  if (current.service === 'starting' || current.isReplacing) return 'the current object is starting'
  if (state.current === null && host.directives?.isBehind === true)
    return 'it first fetches the directives that other peers hold'
  if (futureSos.obstacle !== undefined) return futureSos.obstacle
  if (current.isRetiring) return 'adapters for retired versions are being removed'
  const stale = futureSos.stale(target)
  if (stale > 0)
    return `the adapter for version ${stale} missed calls; "upstart retry --discard-future" restarts the adapter without its state`
  const isOtherBusy = host.context.hosted.some((one) => one.state.object !== state.object && one.busy)
  return isOtherBusy ? 'another object on this node is upgrading' : undefined
}
