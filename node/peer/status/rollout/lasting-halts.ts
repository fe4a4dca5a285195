/** Finds the halts that the removal of a host does not end (SPEC S58). */
import { crashesOf } from '../../../../src/overlay/protocol/recorded-kill.ts'
import { option, step, upstart } from '../../../../src/remedy.ts'
import { leaveVersion } from '../remedies/version-remedies.ts'
import { findKills, isGone, namesIn } from '../report/peer-status.ts'
import type { LoggedUpgrade, Status } from '../report/status.ts'
import type { Obstacle } from './peer-obstacles.ts'

export function findLastingHalts(status: Status, peer: string): Obstacle[] {
  const open = status.log.filter(({ standing = 'withdrawn', aborted }) => standing !== 'withdrawn' && !aborted)
  const lasting = open.filter((one) => isHaltedBy(status, one, peer) && !isClearedWithout(status, one, peer))
  return lasting.map(({ version }) => ({
    kind: 'halted',
    text: `version ${version} stays halted without ${namesIn(status, [peer])}, because the other peers keep its report of the fault`,
    version,
    peers: [peer],
    remedy: [
      ...leaveVersion(status, version, 'if the version is at fault'),
      option('retry', 'if only that host was at fault', step('end the halt', upstart`retry ${version}`))
    ]
  }))
}

function isHaltedBy(status: Status, { version, standing, classes }: LoggedUpgrade, peer: string): boolean {
  if (status.halts.some((one) => one.version === version && one.peers.includes(peer))) return true
  if (findKills(status).some((one) => one.version === version && one.peer === peer)) return true
  if (standing !== 'faulty') return false
  const host = status.peers.find((one) => one.peer === peer)
  const records = classes.flatMap(({ object }) => host?.objects[object] ?? [])
  return records.some((own) =>
    own.version === version ? crashesOf(own) !== undefined : own.failed.some((one) => one.version === version)
  )
}

/** The fleet remembers that a release is cleared, but derives it from the remaining hosts for a class or a server. */
function isClearedWithout({ peers }: Status, upgrade: LoggedUpgrade, peer: string): boolean {
  const { standing, fault, application, classes, version } = upgrade
  const isFaultyAfterClearing = fault?.cause === 'crashes' || fault?.cause === 'requests'
  if (standing !== 'good' && !isFaultyAfterClearing) return false
  if (application !== undefined) return true
  const others = peers.filter((one) => one.peer !== peer && !isGone(one))
  return others.some(({ objects }) => classes.some(({ object }) => (objects[object]?.version ?? 0) >= version))
}
