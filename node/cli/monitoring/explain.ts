/**
 * Implements `explain`. It shows why a peer is waiting or has failed, how long this has lasted, which peers it is
 * waiting for, and what an operator can do.
 */

import { Refusal } from '../../../src/errors.ts'
import { DEFAULT_LIMITS } from '../../../src/overlay/protocol/peer-defaults.ts'
import { formatCommand, formatOption, upstart } from '../../../src/remedy.ts'
import { formatElapsed, formatTime } from '../../../src/schedule/duration.ts'
import { inOneLine, sinceWhen, wrapped } from '../../base/os/text-layout.ts'
import { type KeyNames, keyNamesFor, NO_NAMES } from '../../peer/keys/key-names.ts'
import { findCase } from '../../peer/status/health/fleet-health.ts'
import { formatForecast } from '../../peer/status/health/headline.ts'
import type { DescribedProblem } from '../../peer/status/problems/problem.ts'
import { listAwaited } from '../../peer/status/remedies/peer-remedies.ts'
import { remediesOf, type Unreachable } from '../../peer/status/remedies/remedies.ts'
import { describeLastSeen } from '../../peer/status/report/absent-hosts.ts'
import { isGone, nameIn } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { Activities } from '../../peer/status/rollout/rollout-activity.ts'
import type { Answer } from '../command-output.ts'
import { askEach, type Connect, type ConnectionOptions, fetchStatus } from '../connection.ts'
import { unreachedMembers } from '../doctor/reachability.ts'
import { findNamed, LEAST_END, refuseFormer, similarPeer } from '../named-peer.ts'
import { readRoot } from '../options.ts'
import { remedyLines } from '../remedy-text.ts'
import { pausedText } from './status-details.ts'

/**
 * Looks up the named peer in the status reported by the `--peer` peer or by one of its neighbours. Returns that status and the
 * named peer's entry in it.
 */
async function findStatus(
  connect: Connect,
  options: ConnectionOptions,
  name: string | undefined
): Promise<[Status, PeerStatus]> {
  const first = await fetchStatus(connect, options)
  const found = findNamed(first, name)
  if (found !== undefined) return [first, found]
  const neighbours = first.peers.filter(({ peer }) => first.neighbours.includes(peer))
  const asked = await askEach(connect, await readRoot(options.root), neighbours, (connection) => connection.status())
  for (const status of asked) {
    const known = findNamed(status, name)
    if (known !== undefined) return [status, known]
  }
  if (name!.length < LEAST_END)
    throw new Refusal('Usage', `the queried peer does not know of a peer called ${name}`, {
      fix: `to select a peer by its id, use at least the last ${LEAST_END} characters`
    })
  refuseFormer(name!, first)
  if (first.tally.by === 'records')
    throw new Refusal('Usage', `no peer is called ${name}`, {
      fix: `"upstart status" lists all peers${similarPeer(name!, first)}`
    })
  const where = [first, ...asked].map(({ peer }) => nameIn(first, peer)).join(', ')
  throw new Refusal(
    'Unreachable',
    `peer ${name} is not known at ${where}, because each peer knows at most ${DEFAULT_LIMITS.view} others`,
    { fix: `use --peer to connect to that peer or to a member of its group${similarPeer(name ?? '', first)}` }
  )
}

type Explained = ReturnType<typeof explainObjects>[number]

const LABELS = { bad: 'problem', poor: 'warning', asks: 'to decide' } as const

/** Returns the problems that affect a peer, which includes those of the whole fleet. */
const problemsOf = ({ fleetProblems }: Status, { peer }: PeerStatus): DescribedProblem[] =>
  fleetProblems.filter(({ peers }) => peers.length === 0 || peers.includes(peer))

function explainObjects(status: Status, peer: PeerStatus, unreachable: readonly Unreachable[]) {
  const activities = new Activities(status)
  const describeActivity = (id: string, object: string): string => {
    const known = status.peers.find((one) => one.peer === id)
    return known === undefined ? 'not known here' : activities.inFleet(known, object).text
  }
  return Object.entries(peer.objects).map(([object, record]) => {
    const { version, target, phase, serving, reason, why, since } = record
    const failed = record.failed.filter((one) => one.version > version)
    const statement = status.pauses.find((one) => one.hash === why?.statement) ?? null
    const unwell = findCase(peer, object, record)?.reason ?? null
    const remedy = remediesOf(status, peer, object, record, unreachable)
    return {
      object,
      version,
      target,
      phase,
      serving,
      reason,
      kind: why?.kind ?? null,
      since: since === undefined ? null : new Date(since * 1000).toISOString(),
      waitsFor: (why?.peers ?? []).map((one) => ({ peer: one, doing: describeActivity(one, object) })),
      statement,
      failed,
      unwell,
      mends: remedy.map(formatOption),
      remedy
    }
  })
}

function explanationText(
  status: Status,
  peer: PeerStatus,
  objects: readonly Explained[],
  columns: number,
  names: KeyNames
): string {
  const labels = Object.entries(peer.labels).map(([label, value]) => `${label}=${value}`)
  const group = peer.group === null ? 'no group' : `group ${peer.group}`
  const place = peer.self ? 'the queried peer' : `${peer.connected ? '' : 'not '}connected to the queried peer`
  const name = peer.name == null ? '' : `${peer.name}  `
  const lines: (string | string[])[] = [`${name}${peer.peer}`, [group, ...labels, place].join(', ')]
  if (peer.left)
    return [...lines, `has left the fleet; to bring it back, run "${formatCommand(upstart`return`)}" on its host`].join(
      '\n'
    )
  if (peer.lastSeenAt !== undefined) lines.push(describeLastSeen(peer.lastSeenAt, Date.parse(status.at)))
  if (peer.mayBeOffUntil !== undefined) lines.push(`may be offline until ${formatTime(Date.parse(peer.mayBeOffUntil))}`)
  if (status.forecast && status.forecast.state !== 'done') lines.push(formatForecast(status.forecast))
  if (peer.self && status.leaving !== null) lines.push(`is leaving the fleet: ${status.leaving}`)
  if (peer.gone && !peer.left) lines.push('an operator has excluded this peer, so no other peer waits for it')
  for (const { severity, since, text, cause, remedy } of inOneLine(problemsOf(status, peer))) {
    const ageMs = Date.parse(status.at) - Date.parse(since)
    const lasting = ageMs < 1000 ? '' : ` for ${formatElapsed(ageMs)}`
    lines.push(`${LABELS[severity]}${lasting}: ${text}${cause === null ? '' : `: ${cause}`}`)
    lines.push(remedyLines(remedy, columns, '  fix: '))
  }
  const listed = problemsOf(status, peer)
    .flatMap(({ remedy }) => remedy)
    .map(formatOption)
  const now = Date.parse(status.at)
  for (const one of objects) {
    const upgrading = one.target > 0 ? `, upgrading to version ${one.target}` : ''
    const runs = one.version === 0 ? 'has no state yet' : `runs version ${one.version}`
    lines.push('', `${one.object} ${runs}${upgrading}${one.serving || one.version === 0 ? '' : ', not serving'}`)
    const duration = one.since === null ? '' : ` for ${sinceWhen(Date.parse(one.since), now)}`
    lines.push(`  ${one.phase}${duration}`)
    if (one.reason !== '') lines.push(`  because: ${one.reason}`)
    for (const { peer: other, doing } of one.waitsFor) lines.push(`  waits for ${nameIn(status, other)}: ${doing}`)
    if (one.statement !== null) lines.push(`  ${pausedText(one.statement, status, names)}`)
    for (const { version, reason } of one.failed.filter((failure) => !one.reason.endsWith(failure.reason)))
      lines.push(`  failed at version ${version}: ${reason}`)
    if (one.unwell !== null) lines.push(`  fault: ${one.unwell}`)
    lines.push(
      remedyLines(
        one.remedy.filter((way) => !listed.includes(formatOption(way))),
        columns,
        '  '
      )
    )
  }
  if (objects.length === 0)
    lines.push(
      'hosts no services: it has not received an upgrade yet, or its settings exclude all services of the fleet'
    )
  if (!peer.self)
    lines.push('', 'This is based on the latest record that the queried peer has received from this peer.')
  // The lines of a remedy are already wrapped.
  return lines.flatMap((line) => (typeof line === 'string' ? wrapped(line, columns) : line)).join('\n')
}

/**
 * Finds members that no other peer can reach, which may explain why `peer` is waiting or missing. This compares the statuses of
 * several peers (SPEC J12).
 */
async function findUnreachable(
  connect: Connect,
  { root }: ConnectionOptions,
  status: Status,
  peer: PeerStatus
): Promise<Unreachable[]> {
  if (listAwaited(peer).length === 0 && !peer.missed) return []
  const others = witnesses(status, peer)
  const statuses = await askEach(connect, await readRoot(root), others, (connection) => connection.status())
  return unreachedMembers([status, ...statuses])
}

/**
 * Returns the peers to ask about reachability, most relevant first: `about` itself, the members it waits for, the rest of its
 * group, and the neighbours of the queried peer.
 */
function witnesses(asked: Status, about: PeerStatus): PeerStatus[] {
  const awaited = new Set(Object.values(about.objects).flatMap((one) => one.why?.peers ?? []))
  const rank = ({ peer, group, connected }: PeerStatus): number => {
    if (peer === about.peer) return 4
    if (awaited.has(peer)) return 3
    return (group !== null && group === about.group ? 2 : 0) + (connected ? 1 : 0)
  }
  return asked.peers
    .filter((one) => one.peer !== asked.peer && !one.left && rank(one) > 0)
    .toSorted((a, b) => rank(b) - rank(a))
}

export async function explain(
  connect: Connect,
  options: ConnectionOptions,
  name: string | undefined,
  columns: number
): Promise<Answer> {
  const [status, peer] = await findStatus(connect, options, name)
  const unreachable = await findUnreachable(connect, options, status, peer)
  return describePeer(status, peer, unreachable, columns, await keyNamesFor(options))
}

export function describePeer(
  status: Status,
  peer: PeerStatus,
  unreachable: readonly Unreachable[],
  columns: number,
  names = NO_NAMES
): Answer {
  const objects = explainObjects(status, peer, unreachable)
  const { group, labels, connected: isConnected, left } = peer
  const json = {
    peer: peer.peer,
    name: peer.name,
    asked: status.peer,
    at: status.at,
    group,
    labels,
    connected: isConnected,
    left,
    gone: isGone(peer),
    faults: peer.faults,
    problems: problemsOf(status, peer),
    forecast: status.forecast,
    objects
  }
  return {
    json,
    text: explanationText(status, inOneLine(peer), inOneLine(objects), columns, names)
  }
}
