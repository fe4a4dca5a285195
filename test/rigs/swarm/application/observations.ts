/** What the laws may look at, and the terms that several of them use. */
import type { Status } from '../../../../node/peer/status/report/status.ts'
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { TroubleKind } from '../../../../sim/swarm/application-episode.ts'
import type { Journal } from '../../../../sim/swarm/journal.ts'
import type { Peer } from '../../../../src/overlay/peer.ts'
import { type Chronicle, OBJECT, type ShippedRelease } from './chronicle.ts'
import type { Knowledge, ToldHalt } from './knowledge.ts'

export interface Observations {
  readonly now: number
  readonly journal: Journal
  readonly chronicle: Chronicle
  readonly troubles: {
    find(kind: TroubleKind, machine: Machine): object | undefined
    strike(kind: TroubleKind, machine: Machine, release: ShippedRelease): boolean
  }
  readonly running: readonly Machine[]
  readonly told: readonly Knowledge[]
  readonly clearedAtDeploy: ReadonlyMap<number, ReadonlySet<ShippedRelease>>
  status(machine: Machine): Status
}

/**
 * Returns the newest release that a peer must know to be cleared, and that stands in its upgrade log. The peer has seen that itself, or has a
 * later release whose `deploy` could see it, or has a neighbour that serves the release and has seen it.
 */
export function findCurrent(
  { chronicle, told, running, clearedAtDeploy }: Observations,
  machine: Machine
): ShippedRelease | undefined {
  const known = chronicle.releases.filter(({ version }) => version <= machine.knownVersion)
  const neighbours = running.filter(({ id }) => (machine.peer as Peer).queries.neighbours.has(id))
  const isCleared = (release: ShippedRelease): boolean => {
    if (told[machine.index]!.cleared.has(release)) return true
    if (known.some(({ version }) => clearedAtDeploy.get(version)?.has(release))) return true
    const serving = neighbours.filter(({ host }) => host.servedVersion(OBJECT) === release.version)
    return serving.some(({ index }) => told[index]!.cleared.has(release))
  }
  return known.findLast((one) => chronicle.isStanding(one, machine.knownVersion) && isCleared(one))
}

/** Returns the newest earlier release that is neither faulty nor superseded. */
export const findPreceding = (chronicle: Chronicle, { version }: ShippedRelease): ShippedRelease | undefined =>
  chronicle.releases.findLast((one) => one.version < version && isSound(chronicle, one))

export const isSound = (chronicle: Chronicle, release: ShippedRelease): boolean =>
  chronicle.isStanding(release) && chronicle.isBlameless(release)

/** Whether a peer must know that a release is good. */
export const isGood = ({ chronicle, told }: Observations, { index }: Machine, release: ShippedRelease): boolean =>
  told[index]!.cleared.has(release) && isSound(chronicle, release)

/** Lists the halts of a release that a peer has been told, and that nothing can have ended. */
export function listHalts({ chronicle, told }: Observations, { index }: Machine, release: ShippedRelease): ToldHalt[] {
  if (!release.isGuarded) return []
  return [...told[index]!.halts.values()].filter(({ version, reporter, kind, confirmedAtMs, retries }) => {
    if (version !== release.version) return false
    const recoveries = kind === 'crashes' ? release.stayedUpAtMs : release.recoveredAtMs
    if ((recoveries.get(reporter) ?? -1) >= confirmedAtMs) return false
    if (chronicle.listOrders('retry', release).length > retries) return false
    if (chronicle.areFindingsAccepted(release, reporter)) return false
    if (kind === 'installation' && (release.acceptedUntilMs.get(reporter) ?? -1) >= confirmedAtMs) return false
    if (!release.wasCleared) return true
    // A cleared release that can work is only guarded, and a guard looks at the hosts that run it.
    const hasLeftSince = (release.leftAtMs.get(reporter) ?? -1) >= confirmedAtMs
    // A host's record still confirms the report for a moment after its switch.
    const hasMovedOn = hasLeftSince || (chronicle.installed.get(reporter) ?? 0) > version
    return !chronicle.isRemoved(reporter) && (!hasMovedOn || cannotWork(release))
  })
}

/** Whether a release has had no chance to stay up, or to serve requests, and only its own fault is the cause. */
function cannotWork({ fault, isMended, wasTroubled, wasMigratedUnder }: ShippedRelease): boolean {
  if (isMended || wasTroubled) return false
  return fault === 'crashes' || (fault === 'errors' && !wasMigratedUnder)
}

/** Whether these halts make a release faulty. Once it is cleared, they do so only if it has never worked. */
export function isCondemned(release: ShippedRelease, halts: readonly ToldHalt[]): boolean {
  const { wasCleared, fault, triedBy } = release
  if (!wasCleared) return true
  if (!cannotWork(release)) return false
  if (fault === 'errors') return true
  // A process that has not crashed yet speaks for the release.
  return [...triedBy].every(({ index }) => halts.some(({ reporter }) => reporter === index))
}

/** Returns a halt by which a peer must know that a release is faulty. */
export function findCondemningHalt(
  seen: Observations,
  machine: Machine,
  release: ShippedRelease
): ToldHalt | undefined {
  const halts = listHalts(seen, machine, release).filter(({ isDamaged }) => !isDamaged)
  return isCondemned(release, halts) ? halts[0] : undefined
}

/** Whether the hosts serve a release that has migrated the database two or more releases beyond this one, without an operator's order. */
export function isBehindDatabase(chronicle: Chronicle, hosts: readonly Machine[], { origin }: ShippedRelease): boolean {
  return hosts.some(({ host }) => {
    const served = chronicle.get(host.servedVersion(OBJECT))
    if (served?.migrateOnce === undefined || chronicle.isOrdered('hasten', served)) return false
    return origin < (findPreceding(chronicle, served)?.origin ?? 0)
  })
}
