/** Chooses the host that runs a `migrateOnce`, and decides whether it has to do without a hand-over (SPEC L40). */
import { Refusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import { advise, option, step, upstart } from '../../../../src/remedy.ts'
import type { RunHost } from '../../../../src/schedule/markers.ts'
import { hostOf, peerArgument } from '../remedies/peer-remedies.ts'
import { isGone, nameOf, namesIn } from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'
import { findReachableHost, listOpenRuns } from './migration-runs.ts'

const isAble = (host: PeerStatus): boolean =>
  host.startId !== undefined && !host.missed && !isGone(host) && !host.leaving && host.duplicates == null

/**
 * Prefers the host of the previous run. That host needs no hand-over.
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
      fix: advise('inspect', 'see which hosts are unreachable', upstart`status`)
    })
  throw new Refusal('NoMigratingHost', `that peer is not a reachable host of ${object}, so nothing was signed`, {
    fix: `name one of ${formatSome(able.map(nameOf))}`
  })
}

/**
 * Names the host of a release's run. An unreachable host of the previous run may be running the command of another `deploy`, so only
 * an operator moves the runs away from it, by choosing a host or by removing the old one from the fleet.
 * @throws Refusal NoMigratingHost
 */
export function nameRunHost(
  status: Pick<Status, 'log' | 'peers' | 'migrationRuns'>,
  object: string,
  hosts: readonly PeerStatus[],
  wanted?: string
): Omit<RunHost, 'kind'> {
  const host = chooseRunHost(status, object, hosts, wanted)
  const custodians = status.migrationRuns?.custodians[object] ?? []
  const absent = custodians.filter((peer) => findReachableHost(status, { peer }) === undefined)
  if (absent.length === 0) return host
  const missed = absent.filter((id) => !status.peers.some((one) => one.peer === id && isGone(one)))
  if (wanted !== undefined || missed.length === 0) return { ...host, takesOver: true }
  // The release waits for an unknown run anyway, and the remedy for that moves the runs.
  if (listOpenRuns(status, object).some(({ peer }) => missed.includes(peer))) return host
  const problem = `the previous "migrateOnce" ran on ${namesIn(status, missed)}, which cannot be reached and may be running that of another deploy, so nothing was signed`
  const move = step('move the runs to another host', upstart`deploy --migrate-on ${peerArgument(status, host.peer)}`)
  throw new Refusal('NoMigratingHost', problem, {
    fix: [
      option('proceed', 'if nobody else is deploying', move),
      option('repair', 'if you can', step('bring the peer back', null, hostOf(status, missed[0]!)))
    ]
  })
}
