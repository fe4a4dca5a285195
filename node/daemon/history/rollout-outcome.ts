/** Decides whether the roll-out of an upgrade has ended, for the history and for notifications. */
import { formatCount } from '../../../src/format.ts'
import type { FleetEvent } from '../../operator/history.ts'
import { isGone, isPlacedElsewhere, isStayingReady } from '../../operator/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../../operator/status.ts'
import { endOf } from '../../operator/upgrade-end.ts'

/** Returns undefined while the roll-out can still go on. A halted roll-out has not ended, and is reported as a problem. */
export function outcomeOf(status: Status, upgrade: LoggedUpgrade): Pick<FleetEvent, 'event' | 'text'> | undefined {
  const { version } = upgrade
  const end = endOf(status, upgrade)
  if (end?.by === 'abort') return { event: 'aborted', text: `the roll-out of version ${version} was aborted` }
  if (end !== undefined)
    return {
      event: 'replaced',
      text: `the roll-out of version ${version} has ended: version ${end.version} replaces it`
    }

  const objects = upgrade.classes.map(({ object }) => object)
  const recordsOf = (peer: PeerStatus) =>
    objects.flatMap((object) => peer.objects[object] ?? []).filter((record) => !isPlacedElsewhere(record))
  const isDone = (peer: PeerStatus): boolean =>
    peer.head.version >= version &&
    recordsOf(peer).every(
      (one) => one.version > version || (one.version === version && one.serving && !isStayingReady(one))
    )
  const present = status.peers.filter((peer) => !isGone(peer))
  const hosts = present.filter((peer) => recordsOf(peer).length > 0)
  // In a large fleet, only the census knows of the peers that are outside of this peer's view.
  const isAnyBehind = status.tally.objects.some(
    ({ object, versions }) => objects.includes(object) && versions.some((one) => one.version < version && one.run > 0)
  )
  if (hosts.length === 0 || isAnyBehind || status.tally.by === 'sample' || !present.every(isDone)) return undefined
  const where =
    status.tally.by === 'records'
      ? `it runs on ${formatCount(hosts.length, 'peer')}`
      : 'the census counts no peer on an older version'
  const hasProblem = status.fleetProblems?.some(
    ({ subject, severity }) => subject.version === version && severity === 'bad'
  )
  const text = `the roll-out of version ${version} is complete: ${where}${hasProblem ? ', but the version has a problem' : ''}`
  return { event: 'completed', text }
}
