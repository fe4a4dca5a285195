/** Helpers that interpret a peer's status: how messages name the peer, and whether it is gone or its objects are down. */

import { formatCount, formatSome, shortPeer } from '../../../../src/format.ts'
import type { AnnexFields, ReportedWait, WorkerReport } from '../../../../src/overlay/protocol/annex.ts'
import type { FrontPage } from '../../../../src/overlay/protocol/annex-reports.ts'
import { crashesOf, findKill } from '../../../../src/overlay/protocol/recorded-kill.ts'
import type { ObjectRecord, VersionVector } from '../../../../src/overlay/protocol/version-vector.ts'
import { withoutDeadline } from '../../../../src/schedule/cohort-wait.ts'
import { formatDuration } from '../../../../src/schedule/duration.ts'
import { awaitsOperator, type ReasonFacts } from '../../../../src/schedule/verdict.ts'
import { isPlacedElsewhere } from '../../../../src/wait-kinds.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import type { Problem } from '../problems/problem.ts'
import type { PeerStatus, Status } from './status.ts'
import type { HaltStatus } from './traffic-status.ts'

export { isPlacedElsewhere }

/** Returns true if a peer is not expected to return. Either the peer has left, or it is disconnected and was excluded or told to leave. */
export const isGone = ({ gone }: Pick<PeerStatus, 'gone'>): boolean => gone

/** Whether the annex of a peer has arrived. Until then, the status has only the facts in the peer's record. */
export const hasAnnex = ({ release }: Pick<PeerStatus, 'release'>): boolean => release !== null

/** What an object is waiting for. The kind is an empty string if it names no wait. */
export interface ObjectWait extends ReasonFacts {
  kind: string
  peers: readonly string[]
}

/** A `finish` hook may run for a day, and may respond "not yet" forever. After this long, the operator is told. */
const FINISHING_MS = 30 * 60_000

/** Returns when the wait for a `finish` hook becomes a problem. A member that waits for other members is not at fault itself. */
export const findFinishDeadline = ({ why, since }: Pick<ObjectRecord, 'why' | 'since'>): number | undefined =>
  why?.kind === 'finish' && why.peers.length === 0 && since !== undefined
    ? 1000 * since + shortened(FINISHING_MS)
    : undefined

const inMilliseconds = ({ until, deadline, peers: _, awaits: __, ...flags }: ReportedWait): ReasonFacts => ({
  ...flags,
  until: until && 1000 * until,
  deadline: deadline && 1000 * deadline
})

/** Returns what the next upgrade of a server is waiting for, if its record states a fault instead. */
export function findHiddenWait({ objects, waits }: PeerStatus, object: string): ObjectWait | undefined {
  const facts = objects[object]?.why === undefined ? waits[object] : undefined
  return facts?.peers && { ...inMilliseconds(facts), kind: facts.kind, peers: facts.peers }
}

/** Joins the wait in a peer's record with its facts from the annex. */
export function waitOf({ objects, waits }: Pick<PeerStatus, 'objects' | 'waits'>, object: string): ObjectWait {
  const record = objects[object]
  const { kind = '', peers = [] } = record?.why ?? {}
  const facts = waits[object]
  const published = facts?.kind === kind && facts.peers === undefined ? inMilliseconds(facts) : {}
  const wait = { kind, peers, ...published }
  // To an operator, an approval is the same wait wherever the schedule asks for it.
  if (wait.needsApproval === true) wait.kind = 'manual'
  wait.deadline ??= record && findFinishDeadline(record)
  return { ...wait, endedBy: awaitsOperator(wait) ? 'operator' : undefined }
}

/** Returns the peers that cannot be reached, including the members of which the queried peer has no record. */
export const listUnreachable = (
  { peers }: Pick<Status, 'peers'>,
  problems: readonly Pick<Problem, 'kind' | 'subject'>[]
): string[] => [
  ...peers.filter((one) => one.missed && !isGone(one)).map(({ peer }) => peer),
  ...problems.flatMap(({ kind, subject }) => (kind === 'unreachable' ? subject.peer! : []))
]

/**
 * Whether a problem only says that the bootstrap address of an unreachable peer does not respond. That is no fault of the host that
 * reports it. @param setting the setting with its value, which names the problem in every release
 */
export const isEchoOfOutage = (kind: string, setting: unknown, unreachable: readonly string[]): boolean =>
  kind === 'bootstrap' && unreachable.some((peer) => String(setting).endsWith(`/p2p/${peer}`))

/** Returns the roster members of which the queried peer has no record. */
export function listUnseenMembers({ peers, rosters }: Pick<Status, 'peers' | 'rosters'>): string[] {
  const known = new Set(peers.map(({ peer }) => peer))
  return rosters.flatMap(({ members, excluded }) =>
    members.filter((member) => !known.has(member) && !excluded.includes(member))
  )
}

/**
 * Returns the peers that hold up a member's permit although the status does not miss them, because they have no record or are no
 * longer in the roster. The queried peer is certain to know that only of its own group.
 */
export function listAbsentVoters({ peers, rosters }: Pick<Status, 'peers' | 'rosters'>, member: PeerStatus): string[] {
  const ownGroup = peers.find(({ self }) => self)?.group
  const own = rosters.filter(({ group }) => group === member.group && group === ownGroup)
  return [...listUnseenMembers({ peers, rosters: own }), ...own.flatMap(({ awaited = [] }) => awaited)]
}

/** Returns true if a server is running but not ready yet, and is still within its configured time to become ready. */
export const isCatchingUp = ({ why }: Pick<ObjectRecord, 'why'>): boolean => why?.kind === 'ready'

/** Returns true if a server is ready after its upgrade, but its minimum ready time is not over yet. */
export const isStayingReady = ({ why }: Pick<ObjectRecord, 'why'>): boolean => why?.kind === 'minReady'

/** A server that was killed when it was stopped for the upgrade to `version`. */
export interface Kill {
  peer: string
  object: string
  version: number
  reason: string
}

/** Returns the kills that halt a roll-out until an operator retries the version. The kill for a replaced version halts nothing. */
export function findKills({ peers, log }: Pick<Status, 'peers' | 'log'>): Kill[] {
  const replaced = new Set(log.flatMap(({ replaces }) => replaces))
  const servers = new Set(log.flatMap(({ servers = [] }) => servers.map(({ object }) => object)))
  const isInForce = ({ version }: Kill): boolean =>
    log.some((one) => one.version === version && !replaced.has(one.hash))
  return peers
    .filter((peer) => !isGone(peer))
    .flatMap(({ peer, objects }) =>
      Object.entries(objects).flatMap(([object, record]) => {
        const isOfServer = record.why?.kind === 'killed' || servers.has(object)
        const kill = isOfServer ? findKill(record) : undefined
        return kill === undefined ? [] : [{ peer, object, ...kill }]
      })
    )
    .filter(isInForce)
}

/** Returns whether a guard or a killed server keeps the peers from starting their upgrade to a version. */
export function isHalted(status: Pick<Status, 'halts' | 'peers' | 'log'>, object: string, version: number): boolean {
  if (status.halts.some((one) => one.object === object && one.version === version)) return true
  // A kill does not stop a version that replaces another version.
  if (status.log.find((one) => one.version === version)?.replaces.length !== 0) return false
  return findKills(status).some((one) => one.object === object && one.version <= version)
}

/** Returns true if an object is not serving although no upgrade has stopped it. Objects that are waiting on their schedule are excluded. */
export const isDown = (record: Pick<ObjectRecord, 'version' | 'phase' | 'serving' | 'why'>): boolean => {
  const { version, phase, serving, why } = record
  const staysBehind = why === undefined || why.kind === 'downgrade' || why.kind === 'restore'
  const isInPlace = phase === 'idle' || (phase === 'waiting' && staysBehind)
  return isInPlace && version > 0 && !serving && !isCatchingUp(record)
}

/** Returns an object's failure to install a version, unless the object has reached that version since. */
export const findFailure = (record: ObjectRecord | undefined, version: number) =>
  record !== undefined && record.version < version ? record.failed.find((one) => one.version === version) : undefined

/** Returns true if an object is switching to another version, as opposed to being idle, waiting or fetching a bundle. */
export const isSwitching = ({ phase }: Pick<ObjectRecord, 'phase'>): boolean =>
  phase !== 'idle' && phase !== 'waiting' && phase !== 'fetching'

/** Whether an object has failed to install a version, and cannot complete its rollback because the old version keeps crashing. */
export const isStranded = (record: ObjectRecord | undefined): boolean =>
  record?.phase === 'returning' && crashesOf(record) !== undefined && findFailure(record, record.target) !== undefined

/** Whether a peer runs a service, or is meant to. */
export const hostsService = ({ objects }: Pick<PeerStatus, 'objects'>, object: string): boolean =>
  objects[object] !== undefined && !isPlacedElsewhere(objects[object])

/** Whether a peer runs a service that does not belong on it (S66). */
export const isMisplacedOn = ({ misplaced }: Pick<PeerStatus, 'misplaced'>, object: string): boolean =>
  misplaced?.includes(object) === true

/** Whether a service runs on some host on which it belongs. */
export const runsInPlace = ({ peers }: Pick<Status, 'peers'>, object: string): boolean =>
  peers.some((one) => !isGone(one) && (one.objects[object]?.version ?? 0) > 0 && !isMisplacedOn(one, object))

/** Returns true if failed or slow calls caused a halt. The other causes already show up in the records of the affected peers. */
export const isAboutCalls = ({ cause }: HaltStatus): boolean =>
  !['rolled-back', 'unhealthy', 'blanking'].includes(cause)

const ACCEPTABLE: ReadonlySet<HaltStatus['cause'] | undefined> = new Set(['route', 'code', 'blanking'])

/** Whether `upstart retry` accepts the failures behind a halt, so that the roll-out goes on although they continue. */
export const isAcceptable = (halt: HaltStatus | undefined): boolean => ACCEPTABLE.has(halt?.cause)

export const ROOM_FIX = 'free up disk space: an upgrade needs room for a second copy of the state and for its bundle'
export const CLOCK_FIX = 'synchronize the clock (chrony, systemd-timesyncd)'

/** Appends the remaining time to each future timestamp in a reason. */
const withTimeLeft = (reason: string, now: number): string =>
  reason.replace(/\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g, (moment) => {
    const leftMs = Date.parse(moment) - now
    return leftMs > 0 ? `${moment} (in ${formatDuration(leftMs)})` : moment
  })

/** After a canary has failed, the guards stop the roll-out regardless of the schedule's deadline. */
const withoutFalseDeadline = (reason: string): string =>
  / (rolled back|failed to install it|is unhealthy)(: |;)/.test(reason) ? withoutDeadline(reason) : reason

/** Prepares reasons for display next to the object's name. It removes the redundant name prefix and adds the remaining times. */
export function readableObjects(objects: VersionVector, now = Date.now()): Record<string, ObjectRecord> {
  return Object.fromEntries(
    Object.entries(objects).map(([object, record]) => {
      const { crashes: _, ...shown } = record
      const { reason, failed } = record
      const prefix = `${object}: `
      const plain = (text: string): string => (text.startsWith(prefix) ? text.slice(prefix.length) : text)
      return [
        object,
        {
          ...(crashesOf(record) === undefined ? shown : record),
          reason: withTimeLeft(withoutFalseDeadline(reason.replace(`: ${prefix}`, ': ')), now),
          failed: failed.map((one) => ({ ...one, reason: plain(one.reason) }))
        }
      ]
    })
  )
}

export const workersIn = (annex: AnnexFields): Pick<PeerStatus, 'workers' | 'workerLabels' | 'workerKills'> => ({
  ...(annex.workers && { workers: annex.workers }),
  ...(annex.workerLabels && { workerLabels: annex.workerLabels }),
  ...(annex.workerKills && { workerKills: annex.workerKills })
})

/** Returns the workers of the version that an object runs. The annex may still describe an earlier version. */
export const listWorkers = (peer: Pick<PeerStatus, 'workers' | 'objects'>, object: string): WorkerReport[] =>
  peer.workers?.[object]?.filter(({ version }) => version === peer.objects[object]?.version) ?? []

export const hasWorker = (peer: PeerStatus, object: string, wanted: WorkerReport['state']): boolean =>
  listWorkers(peer, object).some(({ state }) => state === wanted)

/** Describes a worker in a few words, for `status` and the dashboard. */
export function describeWorker({ state, restarts, awaitsEarlier, exitsAtOnce }: WorkerReport): string {
  if (awaitsEarlier === true) return 'waits for the old workers'
  if (exitsAtOnce === true && state === 'running') return 'keeps exiting at once'
  const text = state === 'crashing' ? 'keeps crashing' : state
  return restarts === undefined ? text : `${text}, ${formatCount(restarts, 'restart')}`
}

type Named = Pick<PeerStatus, 'peer'> & Partial<Pick<PeerStatus, 'name'>>

/** Formats a peer as 'web-1 …rQQozyQt', or as the short id if it has no name. The id is always shown, since names are not unique. */
export const nameOf = ({ peer, name }: Named): string => `${name == null ? '' : `${name} `}${shortPeer(peer)}`

/** Formats the peer with this id like `nameOf`. If the status does not list the peer, only its short id is shown. */
export const nameIn = ({ peers }: Pick<Status, 'peers'>, id: string): string =>
  nameOf(peers.find(({ peer }) => peer === id) ?? { peer: id })

/** Lists the first few of these peers by name, followed by the number of remaining peers. */
export const namesIn = (status: Pick<Status, 'peers'>, ids: readonly string[]): string =>
  formatSome(ids.map((id) => nameIn(status, id)))

/** Matches the short peer ids in the core's messages. */
// The ellipsis is escaped, because a single non-ASCII character makes V8 store the prebuilt daemon with two bytes per character.
const SHORT = /\u2026([1-9A-HJ-NP-Za-km-z]{6,8})(?![1-9A-HJ-NP-Za-km-z])/g
const SHORTEST = 6

/** Returns a function that inserts each peer's name before its short id in a message. */
export function namer(peers: Iterable<Named>): (text: string) => string {
  const known = Map.groupBy(peers, ({ peer }) => peer.slice(-SHORTEST))
  return (text) =>
    text.replace(SHORT, (short, end: string, at: number) => {
      const [one, another] = (known.get(end.slice(-SHORTEST)) ?? []).filter(({ peer }) => peer.endsWith(end))
      const isNamed = one?.name == null || another !== undefined || text.slice(0, at).endsWith(`${one.name} `)
      return isNamed ? short : `${one!.name} ${short}`
    })
}

/** Returns the request of `/` to the version that a peer runs, or undefined if its health check is not known to be weak (SPEC Y52). */
export function findFrontPage(
  { frontPages, objects }: Pick<PeerStatus, 'frontPages' | 'objects'>,
  object: string
): FrontPage | undefined {
  const report = frontPages?.[object]
  return report?.version === objects[object]?.version ? report : undefined
}

/** Returns the failure of the page, unless the process before had it too. In that case only real requests raise an alarm. */
export function findFrontPageFault(
  peer: Pick<PeerStatus, 'frontPages' | 'objects'>,
  object: string
): string | undefined {
  const failure = findFrontPage(peer, object)?.failure
  return failure?.isInherited === true ? undefined : failure?.text
}
