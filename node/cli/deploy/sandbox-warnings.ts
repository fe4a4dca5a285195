/** Says before a release is signed what the hosts without a sandbox will not check (SPEC L55). */

import { formatSome } from '../../../src/format.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import { isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'

const FIX = `To get a sandbox, install bubblewrap there and restart the peer; "${formatCommand(upstart`doctor`)}" on that host says what else it needs`

const namesOf = (peers: readonly PeerStatus[]): string => formatSome(peers.map(nameOf).sort())

function describeHosts(service: string, hosts: readonly PeerStatus[], hasData: boolean): string[] {
  if (hosts.length === 0) return []
  const unchecked = `without a sandbox on ${namesOf(hosts)}, the responses of ${service} and its rollback are not checked there`
  if (!hasData) return [`${unchecked}. ${FIX}`]
  return [`${unchecked}. Its data is still compared. ${FIX}`]
}

/** Returns the warnings for each application that is to be rehearsed, and that runs on such a host. */
export function warnOfMissingSandbox({ classes }: UpgradeDefinition, { peers, log }: Status): string[] {
  return classes.flatMap(({ from, to, application, rehearse }) => {
    const object = log.flatMap((version) => version.classes).findLast(({ name }) => name === from)?.object
    if (object === undefined || application === undefined || rehearse?.peers === 'none') return []
    const runsService = ({ objects }: PeerStatus): boolean => (objects[object]?.version ?? 0) > 0
    const hosts = peers.filter((one) => one.isUnconfined === true && !isGone(one)).filter(runsService)
    return describeHosts(to, hosts, application.data.length > 0)
  })
}
