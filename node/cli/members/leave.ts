/** Implements `leave`, which removes a peer from its fleet. */

import { setTimeout as delay } from 'node:timers/promises'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, formatRemedy, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { warnOfLastHost } from '../../peer/status/applications/unplaced-workers.ts'
import { predictLostMajority } from '../../peer/status/health/lost-majority.ts'
import { hostOf } from '../../peer/status/remedies/peer-remedies.ts'
import { nameOf, namesIn } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, RosterStatus, Status } from '../../peer/status/report/status.ts'
import type { Answer } from '../command-output.ts'
import { askEach, type Connect, type Connection, type ConnectionOptions, fetchStatus } from '../connection.ts'
import { findPeer } from '../named-peer.ts'
import { readRoot } from '../options.ts'
import { makeStatement, type StatementOptions } from '../rollout/statement.ts'
import { changeMembers } from './roster-change.ts'

/** A peer closes the connection to a frozen member within two ping intervals and the time limit of a ping. */
const NOTICE_MS = 45_000
const POLL_MS = 1_000

const adviseOnReturn = (status: Status, peer: string): Remedy => [
  option('repair', 'to bring it back', step('run', upstart`return`, hostOf(status, peer)))
]

/** Checks that the peer can leave. If a roster lists the peer along with other members, returns that roster. */
function leavingIn(status: Status, peer: string): Status['rosters'][number] | undefined {
  const known = status.peers.find((one) => one.peer === peer)
  if (known === undefined)
    throw new Refusal('Usage', `${status.peer} does not know peer ${peer}`, {
      fix: 'use --peer to connect to that peer directly'
    })
  if (known.left)
    throw new Refusal('Usage', `peer ${peer} has already left the fleet`, {
      fix: adviseOnReturn(status, peer)
    })
  return status.rosters.find(({ members }) => members.includes(peer) && members.length > 1)
}

/** @throws Refusal if the present roster or the next one would have no majority, so that no later roster could take effect (SPEC P6). */
function requireMajority(status: Status, roster: RosterStatus, leaving: string, failed: string[] = []): void {
  const { group, members, excluded } = roster
  const lost = predictLostMajority(status, group, { leaving, failed })
  if (lost === undefined) return
  const problem = `group ${group} would be left without a majority, because it cannot count on ${namesIn(status, lost.absent)}`
  const dropped = excluded.find((one) => one !== leaving)
  const drop = upstart`roster --group ${group} --members ${members.filter((one) => one !== dropped).join(',')}`
  const canDrop = dropped !== undefined && predictLostMajority(status, group, { failed }) === undefined
  const repair = canDrop
    ? advise('repair', 'first sign a roster with one excluded member fewer', drop)
    : advise('repair', `first bring back ${namesIn(status, lost.absent)}`)
  throw new Refusal('Usage', problem, {
    fix: [...repair, option('force', 'to give up the group', step('pass --force'))]
  })
}

/**
 * The connections of a frozen member stay open for a while, so each member has to respond by itself. This machine may have no route
 * to a member, which therefore also counts if its connection to another member outlasts that while.
 */
async function confirmMajority(
  connect: Connect,
  options: ConnectionOptions,
  status: Status,
  roster: RosterStatus,
  leaving: string
): Promise<void> {
  requireMajority(status, roster, leaving)
  const root = await readRoot(options.root)
  const responds = async (connection: Connection): Promise<boolean> => {
    const response = await connection.status().catch(toRefusal)
    return !(response instanceof Refusal) || response.code !== 'Unreachable'
  }
  const isMember = ({ peer }: Pick<PeerStatus, 'peer'>): boolean => roster.members.includes(peer)
  const asked = status.peers.filter((one) => isMember(one) && !one.self && !one.missed && one.addresses.length > 0)
  const responses = await Promise.all(asked.map((one) => askEach(connect, root, [one], responds)))
  const failed = asked.filter((_, at) => responses[at]![0] !== true).map(({ peer }) => peer)
  if (predictLostMajority(status, roster.group, { leaving, failed }) === undefined) return
  for (const end = performance.now() + NOTICE_MS; performance.now() < end;) {
    await delay(POLL_MS)
    const later = await fetchStatus(connect, options)
    requireMajority(later, roster, leaving, isMember(later) ? [] : failed)
  }
}

/**
 * Signs a roster without the peer if necessary, and then the `leave` statement.
 * @param name The peer that should leave. The default is the peer that the command connects to.
 * @param isExport Whether the caller is an export, which describes the consequences itself.
 */
export async function sendLeave(
  connect: Connect,
  options: StatementOptions & { force?: boolean },
  name?: string,
  isExport = false
): Promise<Answer & { caution?: string | undefined }> {
  if (options.out !== undefined) {
    if (name === undefined)
      throw new Refusal(
        'Usage',
        '--out does not contact the fleet, so specify the full id of the peer that should leave'
      )
    return await makeStatement(connect, options, async () => ({ what: 'leave', peer: name }))
  }
  const status = await fetchStatus(connect, options)
  const peer = name === undefined ? status.peer : await findPeer(name, async () => status)
  const roster = leavingIn(status, peer)
  const { force } = options
  if (roster !== undefined && force !== true) await confirmMajority(connect, options, status, roster, peer)
  // The roster is sent first, because a leaving peer waits for a roster that no longer lists it.
  const members = roster?.members.filter((one) => one !== peer) ?? []
  const change = roster && { group: roster.group, members, keepsExclusions: true, force }
  const { answers = [], caution } = change === undefined ? {} : await changeMembers(connect, options, change)
  const left = await makeStatement(connect, options, async () => ({ what: 'leave', peer })).catch((error: unknown) => {
    if (!(error instanceof Refusal) || roster === undefined) throw error
    const text = `roster ${roster.number + 1} without the peer was accepted, but the command to leave was not: ${error.problem}`
    throw new Refusal(error.code, text, { fix: error.remedy ?? error.fix, cause: error })
  })
  const { text, remedy } = consequenceFor(status, peer, roster)
  // Several statements may have the same warning.
  const lines = new Set([...answers, left].flatMap((one) => one.text.split('\n')))
  if (caution !== undefined) lines.add(caution)
  for (const warning of warnOfLastHost(status, peer)) lines.add(`warning: ${warning}`)
  if (!isExport) lines.add(remedy.length === 0 ? text : `${text}; ${formatRemedy(remedy)}`)
  return { json: { ...left.json, roster: answers.at(-1)?.json ?? null, remedy }, text: [...lines].join('\n'), caution }
}

function consequenceFor(
  status: Status,
  id: string,
  roster: Status['rosters'][number] | undefined
): { text: string; remedy: Remedy } {
  const peer = status.peers.find((one) => one.peer === id)!
  if (!peer.missed)
    return {
      text: 'the peer finishes any running upgrade and then exits. Its data is kept',
      remedy: adviseOnReturn(status, id)
    }
  const text = `${nameOf(peer)} cannot be reached, so the fleet no longer waits for it or counts it; if it still runs, it leaves when it receives the statement`
  if (roster === undefined) return { text, remedy: [] }
  const exclude = upstart`exclude ${id.slice(-8)} --group ${roster.group} --roster ${roster.number + 1}`
  return {
    text,
    remedy: [option('remove-peer', 'if it holds a permit of its group', step('release the permit', exclude))]
  }
}
