/** Says before a release is signed what the hosts without a sandbox will not install or check (SPEC H9, L55). */

import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { formatCommand, option, step, upstart } from '../../../src/remedy.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import { peerArgument } from '../../peer/status/remedies/peer-remedies.ts'
import { adviseOnSandbox, awaitsSandbox } from '../../peer/status/remedies/permission-remedies.ts'
import { isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'

const FIX = `To get a sandbox, install bubblewrap there and restart the peer; "${formatCommand(upstart`doctor`)}" on that host says what else it needs`

export const RELEASE_ANYWAY = option('force', 'to release anyway', step('pass --no-host-check'))

/** @throws Refusal HostNotPrepared if one of these hosts is online, and would not install the release */
export function refuseMissingSandbox(hosts: readonly PeerStatus[], status: Status): void {
  const names = hosts.filter((one) => !one.missed && awaitsSandbox(one)).map(({ peer }) => peerArgument(status, peer))
  if (names.length === 0) return
  const problem = `nothing was built, because bubblewrap is missing or broken on ${formatSome(names)}, and a peer installs no version without a sandbox`
  throw new Refusal('HostNotPrepared', problem, { fix: [...adviseOnSandbox(names), RELEASE_ANYWAY] })
}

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
