/** Warns before `hasten` makes a peer of an earlier release install a class that is not meant for it (SPEC S66). */

import { Refusal } from '../../../src/errors.ts'
import { advise, formatRemedy, ITS_HOST, upstart } from '../../../src/remedy.ts'
import { isMeantFor } from '../../../src/schedule/selected-peers.ts'
import { isAtLeast } from '../../authoring/application/release-hosts.ts'
import { isGone, isPlacedElsewhere, namesIn } from '../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../../peer/status/report/status.ts'
import { askYesOrNo, printMessage, type Terminal } from '../command-output.ts'

const UPDATE = advise('repair', 'update upstart-peer there first', upstart`host update`, ITS_HOST)

/** A host that is offline may not know the version yet, so the schedule says more than its record. */
function isExcluded(
  host: PeerStatus,
  { schedules }: LoggedUpgrade,
  { name, object }: LoggedUpgrade['classes'][number]
): boolean {
  const record = host.objects[object]
  if (record === undefined || record.version > 0) return false
  const schedule = schedules?.[name]
  return schedule === undefined ? isPlacedElsewhere(record) : !isMeantFor({ schedule, from: object, to: name }, host)
}

/**
 * A script cannot be asked, and `remove --host` repairs the result, so a script only gets the warning.
 * @throws Refusal NotConfirmed
 */
export async function confirmHasten(status: Status, target: string, terminal: Terminal): Promise<void> {
  const upgrade = status.log.find(({ hash }) => hash === target)
  if (upgrade === undefined || upgrade.ordered?.includes('hasten') === true) return
  const safeRelease = upgrade.application === undefined && upgrade.fromServiceFile !== true ? '0.9.0' : '0.6.0'
  const earlier = status.peers.filter((host) => !isGone(host) && !isAtLeast(host, safeRelease))
  const warnings = upgrade.classes.flatMap((one) => {
    const peers = earlier.filter((host) => isExcluded(host, upgrade, one)).map(({ peer }) => peer)
    if (peers.length === 0) return []
    return `${one.name} does not belong on ${namesIn(status, peers)}, but a release of upstart-peer before ${safeRelease} installs an empty copy there when the version is hastened`
  })
  if (warnings.length === 0) return
  for (const text of warnings) printMessage(terminal, `warning: ${text}; ${formatRemedy(UPDATE)}`)
  if ((await askYesOrNo(terminal, 'Hasten the version all the same?')) !== false) return
  throw new Refusal('NotConfirmed', 'nothing was signed, because the empty copies were not confirmed', { fix: UPDATE })
}
