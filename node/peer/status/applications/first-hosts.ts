/** Derives the markers with which a release names its first hosts (SPEC S69), and those that its migration passes (L50). */
import { Refusal } from '../../../../src/errors.ts'
import { formatCount, formatSome } from '../../../../src/format.ts'
import { gatesOf } from '../../../../src/schedule/gates.ts'
import { type FirstHosts, MAX_NAMED_HOSTS, type PassedHosts } from '../../../../src/schedule/markers.ts'
import { type Condition, MAX_CONSTRAINTS, type Schedule } from '../../../../src/schedule/schedule.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { type CandidateHost, chooseFirstHosts } from '../../../../src/upgrade/standing/first-hosts.ts'
import { decodeMarkers, decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { nameIn, nameOf, namesIn } from '../report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../report/status.ts'
import type { Observed } from '../report/status-evidence.ts'
import { describeHost, listFailedHosts, listStranded } from './host-risks.ts'

type Known = Observed & Pick<Status, 'pauses' | 'tally'>

/** The constraints that `pack` may still add: the guard of waves, `requires` and `sharesCode`. */
const ADDED_BY_PACK = 3

/** What the operator has asked for, by the ids of the peers. */
export interface HostWishes {
  /** The host that goes first. */
  readonly canary?: string | undefined
  /** The hosts for which `migrateOnce` does not wait. */
  readonly passed?: readonly string[] | undefined
}

export interface PlannedRelease extends HostWishes {
  readonly object: string
  /** The peers that are meant to run the service. */
  readonly hosts: readonly PeerStatus[]
  /** The schedule of the release, with the marker of its `migrateOnce`. */
  readonly schedule: Schedule
}

/** Whether a schedule could draw a host as a canary. If a label selects all canaries, there is no draw. */
function mayBeDrawn(when: Condition, { labels }: PeerStatus): boolean {
  const { cohorts } = gatesOf({ when, constraints: [] })
  if (cohorts.every(({ kind }) => kind === 'domains')) return false
  return cohorts.every((one) => one.kind !== 'domains' || one.order[0]!.includes(labels[one.by] ?? ''))
}

/** A new host turns to a release with `migrateOnce` only after the preceding one, so it cannot go first if that one has failed there. */
export function listStuckNewHosts(status: Known, { object, schedule }: PlannedRelease): string[] {
  if (decodeMarkers(schedule).runHost === undefined) return []
  const stuck = listFailedHosts(status, object).filter(({ objects }) => objects[object]!.version === 0)
  return stuck.map(({ peer }) => peer)
}

function listCandidates(status: Known, release: PlannedRelease): CandidateHost[] {
  const { object, hosts, schedule, passed = [] } = release
  const stuck = listStuckNewHosts(status, release)
  return hosts.map((host) => {
    const described = describeHost(status, object, host)
    const mayGoFirst = described.mayGoFirst && mayBeDrawn(schedule.when, host)
    return { ...described, mayGoFirst, isPassed: passed.includes(host.peer) || stuck.includes(host.peer) }
  })
}

function refuseCanary(status: Known, release: PlannedRelease, candidates: readonly CandidateHost[]): Refusal {
  const able = candidates.filter(({ mayGoFirst }) => mayGoFirst).map(({ peer }) => nameIn(status, peer))
  if (!release.hosts.some((host) => mayBeDrawn(release.schedule.when, host)))
    return new Refusal('Usage', `nothing was signed, because the schedule of ${release.object} draws no canaries`, {
      fix: 'omit --canary'
    })
  const problem = `nothing was signed, because ${nameIn(status, release.canary!)} is offline, held, or no possible canary of ${release.object}`
  return new Refusal('Usage', problem, { fix: able.length === 0 ? 'omit --canary' : `name one of ${formatSome(able)}` })
}

/** Allows `--migrate-without` only for hosts that have failed to install. Any other host would needlessly run old code on the new schema. */
function checkPassed(status: Known, { object, passed = [] }: PlannedRelease): void {
  const stranded = listStranded(status, object)
  const other = passed.find((id) => !stranded.some(({ peer }) => peer === id))
  if (other === undefined) return
  const problem = `nothing was signed, because ${nameIn(status, other)} is no reachable host that has failed to install the last good release`
  const fix = stranded.length === 0 ? 'omit --migrate-without' : `name only ${formatSome(stranded.map(nameOf))}`
  throw new Refusal('Usage', problem, { fix })
}

/** Counts the constraints that a schedule has to lose before it has room for this many further markers. */
const countExcess = ({ constraints }: Schedule, markers: number): number =>
  constraints.length + markers + ADDED_BY_PACK - MAX_CONSTRAINTS

const adviseRoom = (excess: number): string => `remove ${formatCount(excess, 'constraint')} from the schedule`

/** Returns why the release cannot have this many further markers, or undefined if it can. */
function findObstacle({ schedule }: PlannedRelease, markers: number): Refusal | undefined {
  const excess = countExcess(schedule, markers)
  if (excess <= 0) return undefined
  return new Refusal('Usage', 'nothing was signed, because the schedule has no room to name hosts', {
    fix: adviseRoom(excess)
  })
}

/**
 * Returns the markers that `deploy` adds to the schedule of a release. It returns none if the hosts could not obey them.
 * @throws Refusal if a wish of the operator cannot be met
 */
export function nameHosts(status: Known, release: PlannedRelease): (FirstHosts | PassedHosts)[] {
  const { object, hosts, canary, passed = [] } = release
  const candidates = listCandidates(status, release)
  if (canary !== undefined && !candidates.some(({ peer, mayGoFirst }) => peer === canary && mayGoFirst))
    throw refuseCanary(status, release, candidates)
  checkPassed(status, release)
  const markers: (FirstHosts | PassedHosts)[] = []
  if (passed.length > 0) markers.push({ kind: 'migrateWithout', peers: [...new Set(passed)].sort() })
  const peers = chooseFirstHosts(candidates, canary).slice(0, MAX_NAMED_HOSTS)
  // The status of a large fleet lists only a sample of its hosts.
  const counted = status.tally.by === 'records' ? 0 : status.tally.objects.find((one) => one.object === object)?.peers
  if (peers.length > 0)
    markers.push({ kind: 'firstHosts', peers, among: Math.max(hosts.length, Math.round(counted ?? 0)) })
  const obstacle = findObstacle(release, markers.length)
  if (obstacle === undefined) return markers
  if (canary === undefined && passed.length === 0) return []
  throw obstacle
}

/** Returns a warning if some hosts should go first, but the schedule has no room to name them. */
export function warnOfUnnamed(status: Known, release: PlannedRelease): string | undefined {
  const excess = countExcess(release.schedule, 1)
  const peers = chooseFirstHosts(listCandidates(status, release))
  if (excess <= 0 || peers.length === 0) return undefined
  const risk = `the roll-out may begin on a healthy host, although the service is already at risk on ${namesIn(status, peers)}`
  return `${risk}, because the schedule has no room to name hosts; ${adviseRoom(excess)}`
}

/** Returns a warning if a label makes a canary of a host that the migration passes, because no marker overrides a label. */
export function warnOfPassedCanary(status: Known, release: PlannedRelease): string[] {
  const { hosts, schedule, passed = [] } = release
  const { cohorts } = gatesOf({ when: schedule.when, constraints: [] })
  const isLabelled = ({ labels }: PeerStatus): boolean =>
    cohorts.some((one) => one.kind === 'domains' && one.order[0]!.includes(labels[one.by] ?? ''))
  const canaries = hosts.filter((host) => passed.includes(host.peer) && isLabelled(host)).map(({ peer }) => peer)
  if (canaries.length === 0 || chooseFirstHosts(listCandidates(status, release)).length > 0) return []
  return [
    `the schedule's label still makes a canary of ${namesIn(status, canaries)}, where a failure halts this release`
  ]
}

/** Returns what the status says about the first hosts of a release. */
export function describeFirstHosts({ classes }: Manifest): Pick<LoggedUpgrade, 'drawsCanaries' | 'firstHosts'> {
  const facts = decodeVersion(classes[0])
  if (facts?.kind !== 'release') return {}
  const { cohorts } = gatesOf(facts.schedule)
  const drawsCanaries = cohorts.length > 0 && cohorts.every(({ kind }) => kind !== 'domains')
  return { ...(drawsCanaries && { drawsCanaries }), ...(facts.firstHosts && { firstHosts: facts.firstHosts.peers }) }
}
