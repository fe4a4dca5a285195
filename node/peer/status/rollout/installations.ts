/** Lists which peer has yet to install which version, and which pauses hold those installations back (SPEC C12). */

import { formatCommand, type RemedyCommand, upstart } from '../../../../src/remedy.ts'
import { commandToLift } from '../../../../src/statements/describe.ts'
import { appliesTo } from '../../../../src/statements/statement.ts'
import { isGone, isMisplacedOn, isPlacedElsewhere } from '../report/peer-status.ts'
import type { LoggedUpgrade, PauseStatus, PeerStatus, Status } from '../report/status.ts'
import { listOpen } from './upgrade-end.ts'

/** An upgrade of one object that one peer has yet to install. */
export interface Installation {
  peer: PeerStatus
  object: string
  upgrade: LoggedUpgrade
  /** The names of the class before and after the upgrade. */
  classes: string[]
  /** The version that the object runs just before, or undefined for its first installation on this peer. */
  from: LoggedUpgrade | undefined
}

const classIn = (upgrade: LoggedUpgrade | undefined, object: string): string | undefined =>
  upgrade?.classes.find((one) => one.object === object)?.name

/** Returns the peers on which an object belongs, or may turn out to. A peer that knows a class and has no record of it does not host it. */
export function listHosted({ log, peers }: Status, object: string): PeerStatus[] {
  const { version: first, classes } = log.find((one) => classIn(one, object) !== undefined)!
  if (classes.some((one) => one.object === object && one.removed)) return []
  return peers.filter((peer) => {
    if (isMisplacedOn(peer, object)) return false
    const record = peer.objects[object]
    return !isGone(peer) && (record === undefined ? peer.head.version < first : !isPlacedElsewhere(record))
  })
}

/** Lists the installations that lead to these upgrades. They include the earlier versions that a peer does not skip. */
export function listInstallations(status: Status, wanted: readonly LoggedUpgrade[]): Installation[] {
  const open = listOpen(status)
  const goals = open.filter((one) => wanted.includes(one))
  const newest = new Map(goals.flatMap((one) => one.classes.map(({ object }) => [object, one.version] as const)))
  return [...newest].flatMap(([object, goal]) => {
    const lineage = status.log.filter((one) => one.version <= goal && classIn(one, object) !== undefined)
    const versions = open.filter((one) => one.version <= goal && classIn(one, object) !== undefined)
    return listHosted(status, object).flatMap((peer) => {
      const running = peer.objects[object]?.version ?? 0
      const skipped = new Set(peer.skips?.[object])
      const isAhead = ({ version }: LoggedUpgrade): boolean =>
        version > running && (version === goal || !skipped.has(version))
      const path = running === 0 ? versions.slice(-1) : versions.filter(isAhead)
      return path.map((upgrade, at) => ({
        ...{ peer, object, upgrade },
        classes: [lineage[lineage.indexOf(upgrade) - 1], upgrade].flatMap((one) => classIn(one, object) ?? []),
        from: path[at - 1] ?? lineage.find(({ version }) => version === running)
      }))
    })
  })
}

export const isHeldBy = (
  { target, of }: Pick<PauseStatus, 'target' | 'of'>,
  { upgrade, peer, classes }: Installation
): boolean =>
  (target === null || target === upgrade.hash) && appliesTo(of ?? {}, { peer: peer.peer, labels: peer.labels, classes })

/** `unhold` refuses to choose between several holds of the same peers, so those are lifted by their hashes. */
export function liftCommand(pause: PauseStatus, { pauses }: Pick<Status, 'pauses'>): RemedyCommand {
  const command = commandToLift(pause)
  const alike = pauses.filter((one) => formatCommand(commandToLift(one)) === formatCommand(command))
  return alike.length > 1 ? upstart`resume ${pause.hash.slice(0, 16)}` : command
}
