/** Checks the `hosts` of the classes against the fleet before `deploy` signs a version (SPEC S66). */

import { UsageRefusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { placementFor } from '../../../src/schedule/placement.ts'
import { selectsPeer } from '../../../src/schedule/selected-peers.ts'
import type { ClassDefinition } from '../../../src/upgrade/define.ts'
import { isGone, listUnseenMembers } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'

/** Lists the known peers that a version places a class on. */
export function listHosts({ hosts = 'each' }: Pick<ClassDefinition, 'hosts'>, { peers }: Status): PeerStatus[] {
  const members = peers.filter((one) => !isGone(one))
  return hosts === 'each' ? members : members.filter((one) => selectsPeer(placementFor(hosts.label), one))
}

/**
 * A new class can wait for its first host. A running class would lose all of its hosts, and its canary.
 * @throws Refusal if a version moves a class to a label that no host has
 */
export function checkPlacements(
  classes: readonly Pick<ClassDefinition, 'from' | 'to' | 'hosts'>[],
  status: Status
): void {
  // A host of which the queried peer has no record may have any label.
  if (status.tally.by !== 'records' || listUnseenMembers(status).length > 0) return
  for (const { from, to, hosts = 'each' } of classes) {
    if (from === null || hosts === 'each') continue
    if (listHosts({ hosts }, status).length > 0) continue
    throw new UsageRefusal('NoHost', `"hosts" of ${to} names the label ${hosts.label}, which no host has`, {
      fix: advise('repair', 'correct the label, or give it to a host', upstart`host set HOST label+=${hosts.label}`)
    })
  }
}
