/** Law 17: bad releases in a row break no more hosts than the canaries of one, and a passed host is no canary (SPEC S69). */
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { ScheduleName } from '../../../../sim/swarm/application-episode.ts'
import { type Chronicle, OBJECT, type ShippedRelease, type SortedHosts, soakMsOf } from './chronicle.ts'
import { findCondemningHalt, isGood, type Observations } from './observations.ts'

/** The schedules that draw their canaries, and how many they draw. */
export const CANARIES: Partial<Record<ScheduleName, number>> = { default: 1, 'long-soak': 1, pair: 2 }

const findInstalled = (chronicle: Chronicle, { index }: Machine): ShippedRelease | undefined =>
  chronicle.get(chronicle.installed.get(index) ?? 0)

const runsBadCode = (chronicle: Chronicle, { index }: Machine): boolean =>
  chronicle.faultOf(chronicle.installed.get(index) ?? 0) !== undefined

/** Whether a host is under a hold that no command has lifted. */
export function isHeld(chronicle: Chronicle, release: ShippedRelease, { id }: Machine): boolean {
  const holds = chronicle.listPauses(release, id).filter(({ body }) => body.what === 'pause' && body.of !== undefined)
  return holds.some((one) => chronicle.listResumes(one).length === 0)
}

/** Sorts the hosts by what `deploy` can know about them. A host on a release whose fault nobody has seen is in neither list. */
export function sortHosts(seen: Observations, contacted: Machine, passed: readonly string[] = []): SortedHosts {
  const { chronicle, running, told } = seen
  const records = [...contacted.known()]
  const sorted: SortedHosts = { broken: new Map(), sound: new Map(), unpassed: new Map(), passed }
  for (const host of running) {
    const own = findInstalled(chronicle, host)
    const shown = records.find(({ peer }) => peer === host.id)?.objects[OBJECT]?.version
    if (own === undefined || own.version !== shown || !told[contacted.index]!.reaches(host)) continue
    if (passed.includes(host.id)) continue
    if (passed.length > 0) sorted.unpassed.set(host, host.process)
    const isDoubted = !own.wasCleared || findCondemningHalt(seen, contacted, own) !== undefined
    if (runsBadCode(chronicle, host) && isDoubted) sorted.broken.set(host, host.process)
    if (isGood(seen, contacted, own) && !own.wasTroubled) sorted.sound.set(host, host.process)
  }
  return sorted
}

const SILENCE_MS = 10_000

/** Whether only canaries may have started a release so far. */
function isOnCanaries(chronicle: Chronicle, release: ShippedRelease): boolean {
  if (chronicle.isOrdered('hasten', release) || chronicle.isOrdered('approve', release)) return false
  // The other hosts complete a soak that ends before they can know that its canary is offline (S54).
  const unnoticedMs = [...release.triedBy].some(({ up }) => !up) ? SILENCE_MS : 0
  return release.servedMs + unnoticedMs < soakMsOf(release)
}

/** It is called before the chronicle records the start. */
export function judgeCanary(seen: Observations, machine: Machine, release: ShippedRelease): void {
  const { chronicle, journal, told } = seen
  const canaries = CANARIES[release.schedule]
  const { hostsAtDeploy } = release
  if (canaries === undefined || hostsAtDeploy === undefined) return
  if (release.triedBy.size === 0 && seen.running.some((host) => isHeld(chronicle, release, host)))
    journal.meet('law 17: a canary is chosen while a host is held')
  if (!isOnCanaries(chronicle, release)) return
  // The next host takes the place of one that is held, or has been offline.
  const keepsPlace = (host: Machine, process: number): boolean => {
    if (host.process !== process || !told[machine.index]!.reaches(host)) return false
    return chronicle.listPauses(release, host.id).length === 0
  }
  const listPlaced = (hosts: ReadonlyMap<Machine, number>): Machine[] =>
    [...hosts].filter(([host, process]) => keepsPlace(host, process)).map(([host]) => host)
  if (listPlaced(hostsAtDeploy.unpassed).length >= canaries) {
    journal.meet('law 17: a canary is chosen while the migration passes a host')
    if (hostsAtDeploy.passed.includes(machine.id))
      journal.report('law 17', `${machine.id} is a canary of version ${release.version}, whose migration has passed it`)
  }
  if (chronicle.faultOf(release.version) === undefined) return
  const broken = listPlaced(hostsAtDeploy.broken).filter((host) => runsBadCode(chronicle, host))
  if (broken.length === 0 || hostsAtDeploy.sound.size === 0) return
  journal.meet('law 17: a bad release follows one that has broken a host')
  if (!hostsAtDeploy.sound.has(machine)) return
  const earlier = listPlaced(hostsAtDeploy.sound).filter((host) => host !== machine && release.triedBy.has(host))
  if (broken.length + earlier.length < canaries) return
  journal.report(
    'law 17',
    `${machine.id} leaves good code for the bad version ${release.version}, although ${broken[0]!.id} is broken already`
  )
}
