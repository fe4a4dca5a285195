/** Reads from a status which peers have all the code of a version (SPEC B11). */

import { impliesBundle } from '../../../../src/overlay/protocol/version-status.ts'
import { isGone } from './peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from './status.ts'

/** Lists the peers other than the queried one that are running, and that will stay in the fleet. Neighbours come first. */
export const listOtherReachable = ({ peers }: Pick<Status, 'peers'>): PeerStatus[] =>
  peers
    .filter((one) => !one.self && !one.missed && !isGone(one) && !one.leaving)
    .sort((a, b) => Number(b.connected) - Number(a.connected))

/** Lists the other reachable peers whose records show that they have the whole bundle. A peer that only stores it is not listed. */
export function listOtherHolders(status: Pick<Status, 'peers' | 'log'>, upgrade: LoggedUpgrade): PeerStatus[] {
  const log = { at: (version: number) => status.log.find((one) => one.version === version) }
  return listOtherReachable(status).filter((peer) => impliesBundle(peer, upgrade, log))
}

/** Whether the queried peer itself reports that it has the whole bundle. */
export const isStoredAt = ({ log }: Pick<Status, 'log'>, hash: string): boolean =>
  log.some((one) => one.hash === hash && one.stored === true)

/** Whether a reachable peer is fetching code on its way to this version, or past it. */
export const isAwaited = ({ peers }: Pick<Status, 'peers'>, { version, classes }: LoggedUpgrade): boolean =>
  peers
    .filter((one) => !one.missed && !isGone(one))
    .some(({ objects }) =>
      classes.some(({ object }) => objects[object]?.phase === 'fetching' && objects[object].version < version)
    )
