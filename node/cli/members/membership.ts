/**
 * Defines the membership commands: `roster` and `exclude` for groups, `leave` (implemented in `leave.ts`), and
 * `admit` and `revoke` for the tickets of a private fleet (SPEC A2, A3).
 */

import { statSync } from 'node:fs'
import { Option } from 'commander'
import { explain } from '../../../src/canonical-json.ts'
import { Refusal } from '../../../src/errors.ts'
import { advise, formatRemedy, option, step, upstart } from '../../../src/remedy.ts'
import { peerIdOf, publicKeyFromRaw } from '../../../src/trust/keys.ts'
import { parseTicket, signTicket } from '../../../src/trust/signed-metadata.ts'
import { ticketBodySchema } from '../../../src/trust/ticket.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { readPublicKey } from '../../peer/keys/operator-keys.ts'
import { isFormerMember } from '../../peer/status/report/absent-hosts.ts'
import { isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { defineCommand } from '../command.ts'
import { type Answer, EXIT_CODES, printMessage, type Terminal, withNotes } from '../command-output.ts'
import { type Connect, type ConnectionOptions, fetchStatus, withConnection } from '../connection.ts'
import { findNamed, findPeer } from '../named-peer.ts'
import {
  collect,
  dataOption,
  expiry,
  outOption,
  peerOption,
  readLabels,
  readSigners,
  readTrust,
  requiredRootOption,
  type SigningOptions,
  wholeNumber,
  withSigning
} from '../options.ts'
import {
  type AskStatus,
  type Content,
  chooseSigningTime,
  defineStatement,
  makeStatement,
  type StatementOptions
} from '../rollout/statement.ts'
import type { LeaveOptions } from './leave-export.ts'

interface RosterOptions extends StatementOptions {
  group: string
  members?: string[]
  number?: number
  force?: boolean
}

interface ExcludeOptions extends StatementOptions {
  group: string
  roster?: number
}

/** Builds a roster statement. By default it lists the members that the peer knows, and its number follows the newest known roster. */
async function buildRoster(
  { group, members, number, peer }: RosterOptions,
  status: AskStatus
): Promise<Extract<Content, { what: 'roster' }>> {
  const named = members?.flatMap((one) => one.split(',').map((part) => part.trim()))
  const given = named && (await Promise.all(named.map((one) => findPeer(one, status))))
  if (given !== undefined && (number !== undefined || peer === undefined))
    return { what: 'roster', group, number: number ?? 1, members: given }
  const { peers, rosters } = await status()
  // Members that left or were excluded are omitted, because the group would otherwise wait for them.
  // An excluded peer counts again while it is connected, but its own status does not say so.
  const isPresent = (one: PeerStatus): boolean => !isGone(one) || (one.self && !one.left && !one.leaving)
  const ofGroup = peers.filter((one) => one.group === group && !isFormerMember({ rosters }, one))
  const known = ofGroup.filter(isPresent).map((one) => one.peer)
  const listed = given ?? known.sort()
  if (listed.length === 0) {
    const groups = [...new Set(peers.map((one) => one.group))].filter((one) => one !== null)
    throw new Refusal(
      'Usage',
      `the peer does not know of any members of group ${group} (it knows ${groups.join(', ') || 'no group'})`,
      { fix: 'correct --group or pass --members' }
    )
  }
  const newest = rosters.find((one) => one.group === group)?.number ?? 0
  return { what: 'roster', group, number: number ?? newest + 1, members: listed }
}

export async function signRoster(connect: Connect, options: RosterOptions, terminal?: Terminal): Promise<Answer> {
  if (options.peer === undefined) return await makeStatement(connect, options, (ask) => buildRoster(options, ask))
  const { group, force } = options
  const status = await fetchStatus(connect, options)
  const content = await buildRoster(options, async () => status)
  const newest = status.rosters.find((one) => one.group === group)?.number ?? 0
  // Only the next roster has a known predecessor.
  if (content.number !== newest + 1) return await makeStatement(connect, options, async () => content)
  const isSingle = (options.out ?? options.number) !== undefined
  const change = { group, members: content.members, isSingle, force, report: terminal?.progress }
  const { changeMembers } = await import('./roster-change.ts')
  const { answers, unfinished, caution } = await changeMembers(connect, options, change).finally(() =>
    terminal?.progress?.('')
  )
  const lines = new Set([...answers.flatMap(({ text }) => text.split('\n')), unfinished ?? caution ?? []].flat())
  const answer = { ...answers.at(-1)!, text: [...lines].join('\n') }
  if (unfinished === undefined) return answer
  return { ...answer, json: { ...answer.json, unfinished }, code: EXIT_CODES['waits for you'] }
}

/** The default fields for a roster member about which the peer has no record. */
const UNKNOWN = { name: null, gone: false, connected: false, left: false, excluded: false }

export const excludeMember = (connect: Connect, name: string, options: ExcludeOptions): Promise<Answer> =>
  makeStatement(connect, options, (status) => buildExclusion(name, options, status))

/** Says before it signs which workers will lose their last host. */
async function excludeWithWarning(
  connect: Connect,
  name: string,
  options: ExcludeOptions,
  terminal: Terminal
): Promise<Answer> {
  const { warnOfLastHost } = await import('../../peer/status/applications/unplaced-workers.ts')
  const warnings: string[] = []
  const answer = await makeStatement(connect, options, async (status) => {
    const exclusion = await buildExclusion(name, options, status)
    if (options.peer !== undefined) warnings.push(...warnOfLastHost(await status(), exclusion.peer))
    for (const warning of warnings) printMessage(terminal, `warning: ${warning}`)
    return exclusion
  })
  return { ...answer, json: withNotes(answer, warnings).json }
}

type Exclusion = Extract<Content, { what: 'exclude' }>

async function buildExclusion(name: string, { group, roster }: ExcludeOptions, status: AskStatus): Promise<Exclusion> {
  if (roster !== undefined) return { what: 'exclude', group, peer: await findPeer(name, status), roster }
  const { peers, rosters } = await status()
  const newest = rosters.find((one) => one.group === group)
  if (newest === undefined)
    throw new Refusal('Usage', `group ${group} has no roster`, {
      fix: advise('repair', 'correct --group, or sign a roster', upstart`roster --group ${group}`)
    })
  // The lookup uses the roster, because the roster lists a member even after all peers have dropped its record.
  const members = newest.members.map((peer) => peers.find((one) => one.peer === peer) ?? { ...UNKNOWN, peer })
  const member = findNamed({ peer: '', peers: members }, name)
  if (member !== undefined) return { what: 'exclude', group, peer: member.peer, roster: newest.number }
  const known = members.map(nameOf).join(', ')
  throw new Refusal('Usage', `${name} is not a member of group ${group}; roster ${newest.number} lists ${known}`)
}

export interface AdmitOptions extends ConnectionOptions, SigningOptions {
  watch?: true
  operator?: true
  service?: string[] | undefined
  label?: string[] | undefined
  expires?: string
  out: string
}

const TICKET_LIFETIME = '90d'

/** Accepts either a peer ID or the path of a key file, and returns the ID. */
async function readPeerId(text: string): Promise<string> {
  if (/^[1-9A-HJ-NP-Za-km-z]{40,64}$/.test(text)) return text
  const { keyval } = await readPublicKey(text)
  return peerIdOf(publicKeyFromRaw(Buffer.from(keyval.public, 'hex')))
}

/**
 * Asks the fleet for the current root, the time, and the highest ticket number of a peer. Falls back to local values if no peer
 * responds.
 */
async function askTickets(connect: Connect, options: AdmitOptions, peer: string, known: Trust): Promise<Issue> {
  const now = Date.now()
  if (options.peer === undefined) return { trust: known, now, above: 0, notes: [] }
  try {
    return await withConnection(connect, options, async (connection) => {
      const trust = await connection.trust()
      if (trust.fleet !== known.fleet) throw new Refusal('WrongFleet', 'the peer belongs to another fleet')
      const status = await connection.status()
      const { listRevocations } = await import('../../peer/status/report/history.ts')
      const revoked = listRevocations(await connection.history(), peer)
      const notes: string[] = []
      const time = chooseSigningTime(status, notes)
      return { trust, now: time, above: Math.max(newestTicket(status, peer), ...revoked), notes }
    })
  } catch (error) {
    // This is not fatal, because tickets are also issued before the first peer runs, and on offline machines.
    if (!(error instanceof Refusal)) throw error
    // The fix for a missing ticket is the command that is running.
    const cause = error.code === 'NotAdmitted' ? error.problem : error.message
    const note = `no peer could be queried for revoked tickets, so this ticket is valid only if the clock of this host is correct: ${cause}`
    return { trust: known, now, above: 0, notes: [note] }
  }
}

interface Issue {
  /** The trust configuration according to the newest known root. */
  trust: Trust
  /** The current time, in milliseconds since the Unix epoch. */
  now: number
  /** The highest ticket number that has been issued or revoked for this peer. The new ticket's number has to be higher. */
  above: number
  notes: string[]
}

/** Returns the number of the newest known ticket of a peer or operator, or 0 if there is none. */
const newestTicket = ({ peers, operators }: Status, peer: string): number =>
  Math.max(
    0,
    ...peers.map((one) => (one.peer === peer ? (one.ticket ?? 0) : 0)),
    ...operators.map((one) => (one.peer === peer ? one.ticket : 0))
  )

export async function admit(connect: Connect, name: string, options: AdmitOptions) {
  const first = await readTrust(options.root)
  if (!first.isPrivate) throw new Refusal('Usage', `${options.root}: the fleet is open, so peers do not need a ticket`)
  const signers = await readSigners(options)
  const peer = await readPeerId(name)
  const { trust, now, above, notes } = await askTickets(connect, options, peer, first)
  const body = ticketBodySchema.safeParse({
    format: 1,
    fleet: trust.fleet,
    peer,
    // Each new ticket of a peer must have a higher number than its earlier tickets.
    number: Math.max(now, above + 1),
    as: options.watch === true ? 'watcher' : options.operator === true ? 'operator' : 'member',
    classes: options.service ?? null,
    labels: options.label === undefined ? null : readLabels(options.label)
  })
  if (!body.success) throw new Refusal('Usage', `the ticket is not valid: ${explain(body.error)}`)
  const bytes = signTicket(body.data, expiry(options.expires ?? TICKET_LIFETIME, now), signers)
  const { present, threshold } = trust.signatures('admission', parseTicket(bytes))
  await writeWhole(options.out, bytes)
  const use =
    body.data.as !== 'member' ? `--ticket ${options.out} --identity KEYFILE` : `upstart-peer --ticket ${options.out}`
  const isComplete = present >= threshold
  const remedy = advise('proceed', 'add the others', upstart`sign ${options.out} --key KEYFILE`)
  const next = isComplete
    ? `use it with "${use}"`
    : `it has ${present} of ${threshold} signatures; ${formatRemedy(remedy)}`
  const json = {
    path: options.out,
    ticket: body.data,
    signatures: present,
    threshold,
    ...(isComplete ? {} : { remedy })
  }
  return withNotes({ json, text: `${options.out} written: it admits ${peer} as ${body.data.as}; ${next}` }, notes)
}

export async function revoke(connect: Connect, name: string, options: StatementOptions): Promise<Answer> {
  return await makeStatement(connect, options, async (status, { now, note }) => {
    // Only a regular file counts as a key file. A directory, such as a data directory, may have the same name as the peer.
    const peer = statSync(name, { throwIfNoEntry: false })?.isFile()
      ? await readPeerId(name)
      : await findPeer(name, status)
    // Ticket numbers are timestamps, and the issuing host's clock may have been ahead. The revocation therefore explicitly
    // covers the newest known number.
    const newest = options.peer === undefined ? 0 : newestTicket(await status(), peer)
    for (const { group, members, excluded } of options.peer === undefined ? [] : (await status()).rosters) {
      const others = members.filter((one) => one !== peer && !excluded.includes(one))
      if (members.includes(peer) && !excluded.includes(peer) && others.length > 0)
        note(`group ${group} still waits for the peer`, [
          option(
            'remove-peer',
            'if it is gone for good',
            step('sign a roster without it', upstart`roster --group ${group} --members ${others.join(',')}`)
          ),
          option('repair', 'otherwise', step('issue a new ticket', upstart`admit ${peer}`))
        ])
    }
    return { what: 'revoke', peer, upTo: Math.max(Date.now(), now, newest) }
  })
}

export const rosterCommand = defineStatement<RosterOptions>({
  name: 'roster',
  summary: "sign the list of a group's members",
  description: "sign the list of a group's members; during a rolling upgrade, these members grant each other permits",
  examples: {
    'roster --group shop --sign operator': 'sign a roster of the members that the peer knows'
  },
  answer: {
    'unfinished?':
      'why a group with a replicated class needs further rosters that were not signed; the exit code is then 5'
  },
  options: (command) =>
    command
      .requiredOption('--group <group>', 'name of the group')
      .option(
        '--members <peers>',
        'peers by name or id, separated by commas (default: all known members that have not left or been excluded)',
        collect
      )
      .option(
        '--number <n>',
        'number of the roster (default: one higher than the newest roster known to the peer)',
        wholeNumber
      )
      .option('--force', 'sign one roster, even if a replicated class may then stop serving or lose writes'),
  run: (options, _, { connect, terminal }) => signRoster(connect, options, terminal)
})

export const excludeCommand = defineStatement<ExcludeOptions>({
  name: 'exclude',
  summary: 'remove a member that failed permanently',
  description: 'declare that a member failed permanently, so that its group does not wait for it',
  examples: {
    'exclude SCVe2Xo --group shop --sign operator': 'exclude a member whose disk is lost'
  },
  options: (command) =>
    command
      .argument('<host>', 'the peer, by its name or the end of its id')
      .requiredOption('--group <group>', 'name of the group')
      .option(
        '--roster <n>',
        'exclude the member from rosters up to this number (default: the newest roster known to the peer)',
        wholeNumber
      ),
  run: (options, [member], { connect, terminal }) => excludeWithWarning(connect, member!, options, terminal)
})

export const leaveCommand = defineStatement<LeaveOptions>({
  name: 'leave',
  summary: 'take a peer out of the fleet',
  description: 'remove a peer from its group and the fleet; it finishes any running upgrade and then exits',
  examples: {
    'leave --sign operator': 'remove the peer given by --peer',
    'leave --sign operator --data /var/lib/upstart-peer/data --export /srv/shop':
      'remove the peer on this host, and export its services to run without upstart-peer'
  },
  answer: {
    'roster?': 'the result for the new roster, or null',
    'path?': 'the directory given by `--export`',
    'objects?': 'for each exported service: `className`, `version`, and `unit` and `port`, or the number of `entries`',
    'notes?': ''
  },
  options: (command) =>
    command
      .argument('[host]', 'the peer, by its name or the end of its id (default: the peer given by --peer)')
      .option(
        '--export <dir>',
        "export the peer's services so that they run without upstart-peer, and export the state of its classes as files"
      )
      .option('--force', 'remove the peer even if its group would be left without a majority')
      .addOption(dataOption()),
  run: async (options, [member], { connect, terminal }) => {
    if (options.export === undefined) return await (await import('./leave.ts')).sendLeave(connect, options, member)
    const { leaveWithExport } = await import('./leave-export.ts')
    return await leaveWithExport(connect, { ...options, export: options.export }, member, terminal)
  }
})

export const admitCommand = defineCommand<AdmitOptions>({
  name: 'admit',
  summary: 'issue a ticket for a peer or an operator',
  description: 'issue the ticket that a peer or an operator needs in a private fleet',
  examples: {
    'admit 12D3KooW… --sign admission -o p1.ticket': 'admit a peer by the id that "upstart-peer --peer-id" prints',
    'admit me.pub --operator --sign admission -o me.ticket': 'admit an operator by their public key file',
    'admit ci.pub --watch --sign admission -o ci.ticket': 'admit a pipeline that must not call services'
  },
  answer: { path: '', ticket: '', signatures: '', threshold: '', 'notes?': '', 'remedy?': '' },
  role: 'admission',
  options: (command) =>
    withSigning(command)
      .argument('<peer>', 'id of the peer, as "upstart-peer --peer-id" prints it; for an operator, a public key file')
      .option(
        '--operator',
        'admit an operator, who may read the status and history and call services, but is not a peer'
      )
      .addOption(
        new Option(
          '--watch',
          'admit a pipeline or a person who may read the status and history, fetch upgrades and inject signed files, but may not call services'
        ).conflicts('operator')
      )
      .option(
        '--service <name>',
        'let the peer host only this service, given by its original name (repeatable)',
        collect
      )
      .option('--label <k=v>', 'restrict the peer to this label (repeatable; default: any)', collect)
      .option('--expires <time>', 'when the ticket expires, as a duration or a time', TICKET_LIFETIME)
      .addOption(requiredRootOption())
      .addOption(peerOption())
      .addOption(outOption('ticket file to write').default('ticket.json')),
  run: (options, [peer], { connect }) => admit(connect, peer!, options)
})

export const revokeCommand = defineStatement<StatementOptions>({
  name: 'revoke',
  summary: 'revoke the tickets of a peer',
  description: 'revoke all existing tickets of a peer or an operator',
  examples: {
    'revoke 12D3KooW… --sign admission': 'revoke the tickets; peers reject them within seconds'
  },
  role: 'admission',
  options: (command) =>
    command.argument('<peer>', 'the peer, by its name or the end of its id; for an operator, a public key file'),
  run: (options, [peer], { connect }) => revoke(connect, peer!, options)
})
