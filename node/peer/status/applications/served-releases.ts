/** Reads from a status which releases have run, and which of them a rollback restores (SPEC U40, U41). */

import type { LoggedUpgrade, PeerStatus, Status } from '../report/status.ts'

type Known = Pick<Status, 'log' | 'peers'>

export const isCleared = ({ release }: LoggedUpgrade): boolean =>
  release?.stage === 'cleared' || release?.stage === 'current'

export const isServed = (upgrade: LoggedUpgrade): boolean => isCleared(upgrade) || upgrade.release?.stage === 'served'

/** Whether the `migrateOnce` of a release may have changed the shared database. */
export const hasBegunRun = ({ migrateOnce }: LoggedUpgrade): boolean =>
  migrateOnce !== undefined && migrateOnce.state !== 'pending' && migrateOnce.state !== 'skipped'

/** Returns the first version that the rollback of a release takes back. */
export const firstTakenBack = ({ version, corrects = version, supersedes = version }: LoggedUpgrade): number =>
  Math.min(corrects, supersedes)

const listEarlier = ({ log }: Pick<Known, 'log'>, { version, classes }: LoggedUpgrade): LoggedUpgrade[] =>
  log.filter((one) => one.version < version && one.classes.some(({ object }) => object === classes[0]!.object))

/** Returns the version that the rollback of a release restores. */
export const findRestoredBy = (status: Pick<Known, 'log'>, upgrade: LoggedUpgrade): LoggedUpgrade | undefined =>
  listEarlier(status, upgrade).findLast(({ version }) => version < firstTakenBack(upgrade))

/** Whether a host runs a version, or remembers an upgrade to it or from it. */
export const hasInstalled = ({ objects, migrations }: PeerStatus, object: string, version: number): boolean => {
  const { changed = [], unchanged = [] } = migrations?.[object] ?? {}
  return objects[object]?.version === version || [...changed, ...unchanged].some((hop) => hop.includes(version))
}

/**
 * Whether a later release was signed before the service had ever run, and nothing shows that a host has had this one since. The
 * fleet's memory begins with the first release that was served, so it cannot tell what became of the releases before that one.
 */
function precedesFirstStart({ log, peers }: Known, { version, classes, wasServed }: LoggedUpgrade): boolean {
  const { object } = classes[0]!
  if (wasServed === true || peers.some((one) => hasInstalled(one, object, version))) return false
  return log.some((one) => one.followsUnserved === true && one.version > version && one.classes[0]!.object === object)
}

/** Whether hosts are waiting for a service of which the fleet remembers that it has not served yet. */
export function awaitsFirstStart({ log, peers }: Known, object: string): boolean {
  const hosts = peers.flatMap(({ objects }) => objects[object] ?? [])
  if (hosts.length === 0 || hosts.some(({ version }) => version > 0)) return false
  // A first release that has not served has only a standing.
  const remembered = log.filter(
    (one) => (one.release ?? one.standing) !== undefined && one.classes[0]!.object === object
  )
  return remembered.length > 0 && !remembered.some((one) => one.wasServed === true || isServed(one))
}

/**
 * Whether every known host is either still before a release, or has gone past it in one step. The fleet's memory alone cannot tell,
 * because it begins only with upstart-peer 0.7.0.
 */
export function hasNeverRun({ log, peers }: Known, upgrade: LoggedUpgrade): boolean {
  const { version, classes, application } = upgrade
  if (application !== 'release' || isServed(upgrade)) return false
  const { object } = classes[0]!
  if (awaitsFirstStart({ log, peers }, object) || precedesFirstStart({ log, peers }, upgrade)) return true
  const findEarlierVersion = ({ objects, migrations }: PeerStatus): number | undefined => {
    const runs = objects[object]?.version ?? 0
    if (runs < version) return runs
    const { changed = [], unchanged = [] } = migrations?.[object] ?? {}
    return [...changed, ...unchanged].find(([from, to]) => from < version && version < to)?.[0]
  }
  const earlier = peers.map(findEarlierVersion)
  // Hosts that have joined since then say nothing about the hosts that they have replaced.
  return !earlier.includes(undefined) && earlier.some((one) => one !== 0)
}
