/** Tells which independent hosts a roll-out goes on without, for the forecast (SPEC S53, C51). */
import { hasIndependentHosts } from '../../../../src/upgrade/application/independent-hosts.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { areOffAsAllowed } from '../report/absent-hosts.ts'
import { listUnseenMembers, namesIn } from '../report/peer-status.ts'
import type { LoggedUpgrade, Status } from '../report/status.ts'
import { listHosted } from '../rollout/installations.ts'

export interface OfflineHosts {
  /** The hosts that will install the version when they return. */
  following: string[]
  /** The hosts that had installed the version before they went offline. */
  upgraded: string[]
}

export const independenceOf = ({ classes }: Manifest): Pick<LoggedUpgrade, 'hasIndependentHosts'> =>
  classes.every(hasIndependentHosts) ? { hasIndependentHosts: true } : {}

export function listOfflineHosts(status: Status, { version, classes }: LoggedUpgrade): OfflineHosts {
  const missed = classes.flatMap(({ object }) =>
    listHosted(status, object)
      .filter((host) => host.missed)
      .map((host) => ({ host, isBehind: (host.objects[object]?.version ?? 0) < version }))
  )
  const { following = [], upgraded = [] } = Object.groupBy(new Set(missed.map(({ host }) => host)), (host) =>
    missed.some((one) => one.host === host && one.isBehind) ? 'following' : 'upgraded'
  )
  // Only a roster names a host that has been off ever since the queried peer joined.
  const unseen = status.tally.by === 'records' ? listUnseenMembers(status) : []
  return { following: [...following.map(({ peer }) => peer), ...unseen], upgraded: upgraded.map(({ peer }) => peer) }
}

/** Returns a clause for each kind of offline host. */
export function describeOfflineHosts(status: Status, { following, upgraded }: OfflineHosts): string[] {
  const clauses: string[] = []
  const describeState = (hosts: readonly string[]): string => {
    if (!areOffAsAllowed(status, hosts)) return 'cannot be reached'
    return hosts.length === 1 ? 'is offline' : 'are offline'
  }
  if (upgraded.length > 0) clauses.push(`${namesIn(status, upgraded)} installed it, but ${describeState(upgraded)} now`)
  const [returns, runs] = following.length === 1 ? ['it returns', 'it runs'] : ['they return', 'they run']
  // Only a record says which services a host runs.
  const isCertain = following.every((host) => status.peers.some(({ peer }) => peer === host))
  const condition = isCertain ? '' : `, if ${runs} the service`
  if (following.length > 0)
    clauses.push(
      `${namesIn(status, following)} ${describeState(following)}, and will follow when ${returns}${condition}`
    )
  return clauses
}
