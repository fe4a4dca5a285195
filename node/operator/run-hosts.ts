/** Chooses the host that runs a `migrateOnce` (SPEC L40). */
import { Refusal } from '../../src/errors.ts'
import { formatSome } from '../../src/format.ts'
import { advise, upstart } from '../../src/remedy.ts'
import type { RunHost } from '../../src/schedule/schedule.ts'
import { isGone, nameOf } from './peer-status.ts'
import type { PeerStatus, Status } from './status.ts'

const isAble = (host: PeerStatus): boolean =>
  host.startId !== undefined && !host.missed && !isGone(host) && host.leaving !== true && host.duplicates == null

/**
 * Prefers the host of the previous run. Two releases that fork the upgrade log then name the same host, which runs one at a time.
 * @param hosts the peers that are meant to run the service
 * @param wanted the id of the peer that the operator has chosen
 * @throws Refusal NoMigratingHost
 */
export function chooseRunHost(
  { log }: Pick<Status, 'log'>,
  object: string,
  hosts: readonly PeerStatus[],
  wanted?: string
): Pick<RunHost, 'peer' | 'startId'> {
  const able = hosts.filter(isAble).sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1))
  const previous = log.findLast(({ migrateOnce }) => migrateOnce?.object === object)?.migrateOnce?.peer
  const named = able.find(({ peer }) => peer === (wanted ?? previous))
  // A host that serves already has the secrets and the permissions.
  const other = able.find(({ objects }) => objects[object]?.serving === true) ?? able[0]
  const chosen = wanted === undefined ? (named ?? other) : named
  if (chosen !== undefined) return { peer: chosen.peer, startId: chosen.startId! }
  if (other === undefined)
    throw new Refusal('NoMigratingHost', `no host of ${object} can run "migrateOnce" now, so nothing was signed`, {
      fix: advise('inspect', 'see which hosts are unreachable, or need "upstart host update"', upstart`status`)
    })
  throw new Refusal('NoMigratingHost', `that peer is not a reachable host of ${object}, so nothing was signed`, {
    fix: `name one of ${formatSome(able.map(nameOf))}`
  })
}
