/** Summarizes the servers in an upgrade for the people who sign or inject it. */

import { formatSome } from '../../../src/format.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { ClassUpgrade, Manifest } from '../../../src/upgrade/manifest.ts'
import { decodeMarkers, decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { findMembers } from '../../peer/status/remedies/server-rollback.ts'
import { nameOf, namesIn } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'

const UNDO_RULES = {
  never: 'it cannot be undone',
  'while-mixed': 'it can be undone only while some member runs the previous version'
}

/** Returns one line for each server in an upgrade. */
export function describeServers({ classes }: Manifest): string[] {
  return classes.flatMap((one) => {
    const { server, unit, downgradeTo: older } = decodeVersion(one)
    if (server === undefined) return []
    const { ports = [], undo, finish } = server
    const packages = Object.entries(unit?.packages ?? {}).map(([name, version]) => `${name} ${version}`)
    const facts = [
      unit === undefined
        ? `${one.to} is a server, with access to the network`
        : `${one.to} is a server that ${unit.name} runs`,
      ...(packages.length === 0 ? [] : [`its packages are ${packages.join(', ')}`]),
      ports.length === 0
        ? 'the peer holds no ports for it'
        : `the peer forwards ${ports.map(([outer, inner]) => `port ${outer} to ${inner}`).join(', ')}`,
      ...(older === undefined ? [] : [`this restores the code of version ${older}`]),
      ...(undo === undefined || older !== undefined ? [] : [UNDO_RULES[undo]]),
      ...(finish === true && one.from !== null ? ['the next version waits for "upstart finish"'] : [])
    ]
    return [facts.join('; ')]
  })
}

type Known = Pick<Status, 'peers' | 'log' | 'fleetProblems'>

/** Lists the peers whose hosts cannot download the packages that an upgrade is going to replace. */
export function listPeersWithoutRollback(
  upgrade: Pick<ClassUpgrade, 'from' | 'schedule'>,
  { log, fleetProblems }: Known
): string[] {
  if (Object.keys(decodeMarkers(upgrade.schedule).unit?.packages ?? {}).length === 0) return []
  const object = log.flatMap(({ classes }) => classes).findLast(({ name }) => name === upgrade.from)?.object
  return fleetProblems
    .filter(
      ({ kind, subject }) => kind === 'unit-no-rollback' && subject.version === undefined && subject.object === object
    )
    .flatMap(({ subject }) => subject.peer ?? [])
}

export const NO_PACKAGES = 'the installed packages cannot be downloaded'

export function describeMissingRollbacks({ classes }: Pick<UpgradeDefinition, 'classes'>, status: Known): string[] {
  return classes.flatMap((one) => {
    const peers = listPeersWithoutRollback(one, status)
    if (peers.length === 0) return []
    return `an upgrade of the packages of ${one.to} has no rollback on ${namesIn(status, peers)}, because ${NO_PACKAGES} there. To stop before the injection, press Ctrl-C; "upstart status" shows the fix`
  })
}

/**
 * Warns of the members whose repair would skip `beforeStop` (SPEC X5), although their server may still work and hold the only copy of
 * its data. The hook cannot run instead, because it would refuse the repair of every server that does not respond.
 */
export function describeUncheckedStops(
  { log }: Pick<Status, 'log'>,
  object: string,
  members: readonly PeerStatus[]
): string[] {
  const unchecked = members.filter(({ objects, conditions, missed }) => {
    const { version, serving } = objects[object]!
    const server = log.find((one) => one.version === version)?.servers?.find((one) => one.object === object)
    const condition = conditions?.[object] ?? 'stopped'
    return server?.beforeStop === true && !missed && !serving && condition !== 'stopped'
  })
  if (unchecked.length === 0) return []
  return [
    `${object} is not ready on ${formatSome(unchecked.map(nameOf))}, but may still be serving. A repair that restarts it skips the checks of "beforeStop", and loses any data that the server has not saved`
  ]
}

/** Warns in the same way of a version that replaces another. A server that has failed is what such a version is meant to stop. */
export function describeUncheckedReplacement(status: Status, classes: readonly { to: string }[]): string[] {
  return classes.flatMap(({ to }) => {
    const object = status.log.flatMap((one) => one.classes).findLast(({ name }) => name === to)?.object ?? to
    const lapsed = findMembers(status, object).filter(({ unreadiness }) => unreadiness?.[object] === 'lapsed')
    return describeUncheckedStops(status, object, lapsed)
  })
}
