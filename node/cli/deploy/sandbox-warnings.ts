/** Says before a release is signed what the hosts without a sandbox will not check (SPEC L55). */

import { formatSome } from '../../../src/format.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import { isAtLeast, isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'

/** The first release of upstart-peer whose peers compare the data of a migration that they could not rehearse. */
const COMPARES = '0.10.0'

const FIX = `To get a sandbox, install bubblewrap there and restart the peer; "${formatCommand(upstart`doctor`)}" on that host says what else it needs`

const namesOf = (peers: readonly PeerStatus[]): string => formatSome(peers.map(nameOf).sort())

function describeHosts(service: string, hosts: readonly PeerStatus[], hasData: boolean): string[] {
  if (hosts.length === 0) return []
  const unchecked = `without a sandbox on ${namesOf(hosts)}, the responses of ${service}, its rollback and migrations at its start are not checked there`
  if (!hasData) return [`${unchecked}. ${FIX}`]
  const earlier = hosts.filter((one) => !isAtLeast(one, COMPARES))
  const compared = earlier.length < hosts.length ? '. What "migrate" changes is compared while requests wait' : ''
  const uncompared = `upstart-peer on ${namesOf(earlier)} does not notice if "migrate" destroys data, until you run "${formatCommand(upstart`host update`)}"`
  return [`${unchecked}${compared}. ${FIX}`, ...(earlier.length > 0 ? [uncompared] : [])]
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
