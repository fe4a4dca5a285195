/**
 * Collects the concerns: everything that needs an operator's attention, most severe first (SPEC C42). The CLI, the dashboard
 * and the alert rules all use this list. It is sorted by grade (`bad`, `poor`, `asks`), and then by position in `KINDS`.
 */
import { formatCount } from '../../src/format.ts'
import { ROOT_WARNING_MS } from '../../src/overlay/gossip/roots.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import { findDecisions } from './decision-concerns.ts'
import { explains, findCase } from './fleet-health.ts'
import type { Found, Known } from './found-concern.ts'
import { type HostProblem, hostProblemsOf } from './host-problems.ts'
import { exclusionCommand, findKills, isGone, namesIn } from './peer-status.ts'
import { fixForKill, REPLACE_IT } from './remedies.ts'
import type { Concern, ConcernKind, Grade, PeerStatus } from './status.ts'
import { findExpiringTickets } from './ticket-concerns.ts'
import { findVersionConcerns } from './version-concerns.ts'

const GRADES: readonly Grade[] = ['bad', 'poor', 'asks']
/** The order in which concerns of the same grade are listed. */
const KINDS: readonly ConcernKind[] = [
  ...[
    'version',
    'fork',
    'isolated',
    'peer',
    'failed',
    'halt',
    'root',
    'ticket',
    'disk',
    'clock',
    'setting',
    'alarm',
    'host'
  ],
  ...['held', 'aborted', 'approval', 'adoption', 'pause']
] as ConcernKind[]

const MAX_PEERS = 8

const concern = (found: Found): Concern => ({
  cause: null,
  object: null,
  version: null,
  affectsClients: false,
  ...found,
  peers: (found.peers ?? []).slice(0, MAX_PEERS)
})

export function findConcerns(status: Known): Concern[] {
  const problems = hostProblemsOf(status)
  const found = [
    ...findVersionConcerns(status, problems),
    ...findKillConcerns(status),
    ...findFork(status),
    ...findUnreachablePeers(status),
    ...findRootConcerns(status),
    ...findExpiringTickets(status),
    ...findHostConcerns(status, problems),
    ...findDecisions(status)
  ].map(concern)
  const rank = ({ grade, kind }: Concern): number => GRADES.indexOf(grade) * KINDS.length + KINDS.indexOf(kind)
  return found.sort((a, b) => rank(a) - rank(b))
}

function findKillConcerns(status: Known): Found[] {
  return [...Map.groupBy(findKills(status), ({ object, version }) => `${object} ${version}`).values()].map((some) => {
    const { object, version, reason } = some[0]!
    const peers = some.map(({ peer }) => peer)
    const text = `${object} was killed on ${namesIn(status, peers)} when it was stopped for version ${version}, so the roll-out is halted`
    // An aborted version cannot be retried.
    const isAborted = status.log.some((one) => one.version === version && one.aborted)
    const fix = fixForKill(version, isAborted ? REPLACE_IT : undefined)
    return { kind: 'halt', grade: 'bad', text, cause: reason, fix, peers, object, version }
  })
}

function findFork({ fork }: Known): Found[] {
  const [branch] = fork
  if (branch === undefined) return []
  const text = `two upgrades were signed as version ${branch.version}, so no peer will install either of them`
  return [
    { kind: 'fork', grade: 'bad', text, fix: 'replace both: upstart pack … --rival FILE', version: branch.version }
  ]
}

/** Reports the peers that are unreachable from the queried peer's point of view. */
function findUnreachablePeers(status: Known): Found[] {
  const others = status.peers.filter((one) => !one.self && !isGone(one))
  if (status.peers.length === 1) return findIsolation(status)
  const missed = others.filter((one) => one.missed)
  if (missed.length === 0) return []
  const [first] = missed as [PeerStatus]
  const cause = first.unreached?.text ?? null
  const peers = missed.map(({ peer }) => peer)
  if (missed.length > 1 && missed.length === others.length) {
    const text = `the queried peer cannot reach any of the ${others.length} other peers`
    const fix = 'find the cause: upstart doctor'
    return [{ kind: 'isolated', grade: 'bad', text, cause, fix, peers, affectsClients: true }]
  }
  const text = `${namesIn(status, peers)} cannot be reached`
  const gone = missed.length === 1 ? `; if it does not come back: ${exclusionCommand(first.peer, status.rosters)}` : ''
  const fix = `start ${missed.length === 1 ? 'it' : 'them'} again, or see why: upstart explain ${first.peer.slice(-8)}${gone}`
  const affectsClients = missed.some(({ objects }) => Object.values(objects).some(({ version }) => version > 0))
  return [{ kind: 'peer', grade: 'bad', text, cause, fix, peers, affectsClients }]
}

/** A peer normally connects to other peers within this many milliseconds of starting. */
const JOINING_MS = 60_000

/**
 * Reports that the queried peer knows no other peer, although its group has more members. In that case its status covers only
 * the queried peer itself.
 */
function findIsolation({ peers, rosters, peer, upMs }: Known): Found[] {
  const group = peers[0]?.group
  const others = rosters.find((one) => one.group === group)?.members.filter((member) => member !== peer) ?? []
  if (others.length === 0 || upMs < JOINING_MS) return []
  const text = `the queried peer knows of no other peers, although its group has ${formatCount(others.length, 'other member')}`
  const fix = `restart the peer with --bootstrap and the address of another member. If the other members are gone permanently, run: upstart roster --group ${group} --members ${peer}`
  return [{ kind: 'isolated', grade: 'bad', text, fix, peers: others }]
}

function findRootConcerns({ root, at, log }: Known): Found[] {
  const leftMs = Date.parse(root.expires) - Date.parse(at)
  const found: Found[] = []
  const fix = 'sign a new root: upstart root rotate'
  if (leftMs <= 0)
    found.push({ kind: 'root', grade: 'bad', text: 'the root has expired, so no new upgrade can be injected', fix })
  else if (leftMs < ROOT_WARNING_MS)
    found.push({ kind: 'root', grade: 'poor', text: `the root expires in ${formatDuration(leftMs)}`, fix })
  if (root.lapsed.length > 0 && log.length > 0) {
    const text = `${root.lapsed.length} entries or statements have lapsed, so other peers do not accept them`
    found.push({
      kind: 'root',
      grade: 'poor',
      text,
      fix: `to keep them, sign a root that vouches for them with "upstart root rotate". To drop them permanently, run: upstart root rotate --lapse ${root.lapsed[0]!.slice(0, 16)}`
    })
  }
  const [holder, ...others] = root.replaced ?? []
  if (holder !== undefined) {
    const keys =
      others.length === 0 ? 'a key that was replaced' : `each of ${others.length + 1} keys that were replaced`
    const text = `${keys} may still have a valid ticket, so its holder can read the status and call objects`
    const next = others.length === 0 ? '' : '; then do the same for the next key'
    found.push({ kind: 'ticket', grade: 'asks', text, fix: `revoke the ticket: upstart revoke ${holder}${next}` })
  }
  return found
}

/** Turns host problems into concerns. A problem that makes an object fail is graded `bad`, and its concern mentions the failure. */
function findHostConcerns(status: Known, problems: readonly HostProblem[]): Found[] {
  // Merge identical problems, because a single cause, such as a wrong address in a shared configuration, can affect every host.
  const alike = Map.groupBy(problems, ({ concern, grade, text, isLocal }) => `${concern} ${grade} ${isLocal} ${text}`)
  return [...alike.values()].map((some) => {
    const { concern: kind, grade, text, cause, fix, object, affectsClients, isLocal } = some[0]!
    const peers = some.map(({ peer }) => peer)
    const [failure] = some.flatMap((problem) => describeFailures(problem, status))
    const found = { kind, grade, cause, fix, peers, object, affectsClients }
    const named = isLocal ? text : `${namesIn(status, peers)}: ${text}`
    if (failure === undefined) return { ...found, text: named }
    const causes = cause === null ? failure : `${cause}; ${failure}`
    return { ...found, grade: 'bad', text: named, cause: causes, affectsClients: true }
  })
}

/** Describes each object failure that a host problem explains, one clause per object. */
function describeFailures(problem: HostProblem, { peers }: Known): string[] {
  const host = peers.find(({ peer }) => peer === problem.peer)
  return Object.entries(host?.objects ?? {}).flatMap(([object, record]) => {
    const found = explains(problem, problem.peer, object) ? findCase(host!, object, record) : undefined
    return found === undefined ? [] : [`${object} ${record.version} has a fault there (${found.reason})`]
  })
}
