/** Formats the request rate of each peer for `upstart status`, so that a host without traffic stands out. */
import { isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import type { Status } from '../../peer/status/report/status.ts'

/** Of a longer list, only the peers with the lowest and the highest rates are named. */
const MAX_NAMED = 8

/** Returns one line for each object that has traffic on any peer. @param all whether to name every peer */
export function rateLines({ peers, tally }: Pick<Status, 'peers' | 'tally'>, all = false): string[] {
  // The last rate of an unreachable peer is out of date.
  const present = peers.filter((one) => !isGone(one) && !one.missed)
  return tally.objects.flatMap(({ object, className }) => {
    const rates = present
      .flatMap((peer) => {
        const perSecond = peer.traffic[object]?.perSecond
        return perSecond === undefined ? [] : [{ name: nameOf(peer), perSecond }]
      })
      .sort((a, b) => a.perSecond - b.perSecond || a.name.localeCompare(b.name, 'en', { numeric: true }))
    if (!rates.some(({ perSecond }) => perSecond > 0)) return []
    const named = rates.map(({ name, perSecond }) => `${perSecond} on ${name}`)
    const omitted = named.length - MAX_NAMED
    if (!all && omitted > 1) named.splice(MAX_NAMED / 2, omitted, `${omitted} more peers`)
    return [`calls per second to ${className}: ${named.join(', ')}`]
  })
}
