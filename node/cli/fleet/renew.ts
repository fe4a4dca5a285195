/**
 * Implements `renew` (SPEC A21), which signs new tickets for all current members and delivers them.
 *
 * A renewed ticket's number is the old ticket's number plus one. The first ticket's number is a timestamp, and a revocation
 * covers all numbers up to the time at which it was made. Revoking the old ticket therefore also revokes the renewed ticket,
 * even if the revocation is known only to peers that this command cannot reach.
 */

import { attempt, Refusal, toRefusal } from '../../../src/errors.ts'
import { openReceipt } from '../../../src/overlay/protocol/ticket-receipt.ts'
import { advise, formatCommand, upstart } from '../../../src/remedy.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import { parseTicket, signTicket } from '../../../src/trust/signed-metadata.ts'
import { isLater, MAX_TICKET_BYTES, type Ticket } from '../../../src/trust/ticket.ts'
import { readBounded } from '../../base/files/bounded-file.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { ofFile } from '../../base/os/system-errors.ts'
import { openWires } from '../../client.ts'
import { readSeed } from '../../peer/keys/operator-keys.ts'
import { type TicketReceipt, TicketSender } from '../../peer/network/ticket-protocol.ts'
import { nameOf } from '../../peer/status/report/peer-status.ts'
import { RemoteHost } from '../../platform/hosts/remote-host.ts'
import type { Invocation } from '../command.ts'
import { type Answer, noteLines } from '../command-output.ts'
import { adviseOnMissingTicket, type FleetOptions } from '../fleet-selection.ts'
import { expiry, readSigners, readTrust } from '../options.ts'
import { chooseSigningTime } from '../rollout/statement.ts'
import { Steps } from './steps.ts'
import { forEachConcurrently, type SurveyedPeer, TicketSurvey } from './ticket-survey.ts'

export interface RenewOptions extends FleetOptions {
  expires: string
  operator?: string[]
  ssh?: string[]
  dryRun?: boolean
}

/** How long to wait for a peer to pick up a ticket that was delivered over ssh. A peer rereads its ticket file every 30 seconds. */
const CONFIRMATION_MS = 60_000
/**
 * If the operator's own ticket has expired, the command queries the peers with a re-signed copy that is kept only in memory.
 * The copy is valid for this long.
 */
const GRACE_MS = 600_000
const MAX_FORWARDERS = 3

async function readTicketFile(path: string): Promise<string> {
  const bytes = await readBounded(path, MAX_TICKET_BYTES, 'specify the ticket that "upstart admit --operator" wrote')
  return new TextDecoder().decode(bytes).trim()
}

/** Re-signs a ticket that has expired or is about to expire. The copy keeps its number, so a revocation still applies to it. */
function extendIfExpired(path: string, text: string, signers: readonly Signer[]): string {
  const { content, expires } = ofFile(path, () => parseTicket(Buffer.from(text)))
  const end = Date.now() + GRACE_MS
  return expires > end ? text : new TextDecoder().decode(signTicket(content, end, signers))
}

/**
 * Whether a receipt proves that the owner of a ticket uses it, or a later one. The connection proves who has responded, so only
 * a forwarded receipt needs the owner's signature.
 */
function confirms(receipt: TicketReceipt, ticket: Ticket, responder: string): boolean {
  const { signed } = receipt
  const proved = responder === ticket.peer ? receipt : signed && attempt(() => openReceipt(signed, ticket.fleet))
  return proved !== undefined && !(proved instanceof Refusal) && proved.peer === ticket.peer && !isLater(ticket, proved)
}

interface RenewalInit {
  steps: Steps
  survey: TicketSurvey
  sender: TicketSender
  signers: readonly Signer[]
  /** The hosts that can be reached over ssh, keyed by peer ID. */
  hosts: ReadonlyMap<string, RemoteHost>
  expiresMs: number
}

interface Outcome {
  peer: string
  name: string | null
}

/**
 * One run of `renew`. It signs and delivers tickets, and records each holder as renewed, skipped or failed. A member counts as
 * renewed only after it has confirmed its new ticket, and a ticket that is known to be revoked is never renewed.
 */
class Renewal {
  readonly #init: RenewalInit
  readonly renewed: (Outcome & { number: number; by: string })[] = []
  readonly skipped: (Outcome & { reason: string })[] = []
  readonly failed: (Outcome & { reason: string })[] = []

  constructor(init: RenewalInit) {
    this.#init = init
  }

  /** Returns the current members, and adds revoked and departed peers to `skipped`. */
  async listMembers(): Promise<SurveyedPeer[]> {
    const { peers } = this.#init.survey
    // If a peer's ticket has expired, its newest ticket can only be read from its host.
    await forEachConcurrently(peers, async (one) => {
      const host = this.#init.hosts.get(one.peer)
      const isRevoked = !one.hasRecord && this.#init.survey.revokedUpTo(one.peer) > 0
      if (host === undefined || one.contact === 'current' || one.departed !== undefined) return
      const state = await host.inspect().catch(toRefusal)
      if (!(state instanceof Refusal)) for (const text of state.tickets) this.#init.survey.addTicket(text)
      else if (!isRevoked) this.#init.steps.say(`note: ${state.problem}`)
    })
    return peers.filter(({ peer, name, ticket, departed, hasRecord }) => {
      const upTo = this.#init.survey.revokedUpTo(peer)
      const isRevoked = ticket === undefined ? upTo > 0 && !hasRecord : ticket.number <= upTo
      const reason = isRevoked ? 'its ticket was revoked' : departed
      if (reason !== undefined) this.skipped.push({ peer, name, reason })
      return reason === undefined
    })
  }

  /** Reads the operator tickets to renew. @throws Refusal if a ticket was not signed by the fleet's keys or is not an operator ticket. */
  async readOperators(paths: readonly string[]): Promise<Map<string, Ticket>> {
    const tickets = new Map<string, Ticket>()
    for (const path of paths) {
      const text = await readTicketFile(path)
      const ticket = ofFile(path, () => this.#init.survey.trust.openTicket(text))
      if (ticket.as === 'member')
        throw new Refusal('Usage', `${path} is the ticket of a member`, {
          fix: 'omit --operator, because the tickets of all members are renewed anyway'
        })
      if (ticket.number > this.#init.survey.revokedUpTo(ticket.peer)) tickets.set(path, ticket)
      else this.skipped.push({ peer: ticket.peer, name: path, reason: 'this ticket was revoked' })
    }
    return tickets
  }

  async renewMember(member: SurveyedPeer): Promise<void> {
    const { peer, name, ticket } = member
    const fail = (reason: string): void => void this.failed.push({ peer, name, reason })
    if (ticket === undefined) return fail(this.#explainMissingTicket(member))
    const next = this.#sign(ticket)
    const by = await this.#deliver(member, next).catch(toRefusal)
    if (by instanceof Refusal) return fail(by.message)
    this.renewed.push({ peer, name, number: next.number, by })
    this.#init.steps.say(`  ${nameOf(member)} confirmed its new ticket, which it received ${by}`)
  }

  async renewOperator(path: string, ticket: Ticket): Promise<void> {
    const next = this.#sign(ticket)
    await writeWhole(path, Buffer.from(next.text))
    this.renewed.push({ peer: next.peer, name: path, number: next.number, by: 'in its file' })
    // Once the new ticket is delivered, the peers stop warning about the old ticket. Delivery to one peer is enough, because
    // that peer tells the others.
    for (const { peer, addresses } of this.#init.survey.peers.filter(({ contact }) => contact === 'current')) {
      const receipt = await this.#init.sender.deliver(peer, [...addresses], next.text, false).catch(toRefusal)
      if (!(receipt instanceof Refusal)) break
    }
    this.#init.steps.say(`  ${path} now contains the new ticket`)
  }

  /**
   * Signs the successor of a ticket, with the same holder, role, classes and labels.
   * @throws Refusal if the keys do not meet the threshold.
   */
  #sign({ expires: _, text: __, ...body }: Ticket): Ticket {
    const { survey, expiresMs, signers } = this.#init
    const bytes = signTicket({ ...body, number: body.number + 1 }, expiresMs, signers)
    return survey.trust.openTicket(new TextDecoder().decode(bytes))
  }

  #explainMissingTicket({ peer, contact }: SurveyedPeer): string {
    const cause = contact instanceof Refusal ? contact.problem : 'no peer has a valid ticket for it'
    const host = this.#init.hosts.get(peer)
    const fix =
      host !== undefined
        ? `its host has no ticket that is valid under the newest root; admit it again with "${formatCommand(upstart`host add ${host.ssh.destination}`)}"`
        : 'specify its host with --ssh root@HOST'
    return `${cause}; ${fix}`
  }

  /**
   * Delivers a ticket directly, through a neighbour, or over ssh.
   * @returns How the ticket was delivered.
   * @throws Refusal unless the member has confirmed it.
   */
  async #deliver(member: SurveyedPeer, ticket: Ticket): Promise<string> {
    const { contact, neighbours, peer } = member
    const forwarders = neighbours.map((one) => this.#init.survey.find(one)).filter((one) => one.contact === 'current')
    // A peer that has missed a key rotation can verify neither its new ticket nor the operator's. If it refuses the roots, the
    // delivery fails and explains why.
    const responds = contact instanceof Refusal ? contact.code !== 'Unreachable' : contact !== undefined
    if (responds) await this.#init.survey.sendRoots(member).catch(toRefusal)
    const routes = [...(responds ? [member] : []), ...forwarders.slice(0, MAX_FORWARDERS)]
    let failure = contact instanceof Refusal ? contact : undefined
    for (const route of routes) {
      const receipt = await this.#init.sender
        .deliver(route.peer, [...route.addresses], ticket.text, true)
        .catch(toRefusal)
      if (receipt instanceof Refusal) failure ??= receipt
      else if (confirms(receipt, ticket, route.peer)) return route === member ? 'directly' : `through ${nameOf(route)}`
      else
        failure = new Refusal(
          'Unsigned',
          `${nameOf(route)} reports that it has passed the ticket on, but has no confirmation that ${nameOf(member)} has signed`
        )
    }
    const host = this.#init.hosts.get(peer)
    if (host !== undefined) return await this.#deliverBySsh(member, host, ticket)
    const cause = failure?.problem ?? 'it cannot be reached'
    throw new Refusal('Unreachable', cause, { fix: 'specify its host with --ssh root@HOST' })
  }

  async #deliverBySsh(member: SurveyedPeer, host: RemoteHost, ticket: Ticket): Promise<string> {
    const state = await host.inspect()
    const { destination } = host.ssh
    if (state.peer !== member.peer) throw new Refusal('Usage', `${destination} no longer has this peer`)
    await host.writeTicket(state, ticket.text, this.#init.survey.trust)
    const written = `its new ticket was written to ${destination}`
    if (!state.isActive)
      throw new Refusal('Unreachable', `${written}, but the peer is not running`, {
        fix: 'the peer will use the new ticket when you start it'
      })
    const witnesses = [
      member,
      ...this.#init.survey.peers.filter(({ contact }) => typeof contact === 'string').slice(0, MAX_FORWARDERS)
    ]
    const obstacle = await this.#init.steps.waitUntilClear(CONFIRMATION_MS, async () => {
      for (const witness of new Set(witnesses.filter(({ contact }) => typeof contact === 'string'))) {
        const status = await this.#init.survey.readStatus(witness).catch(toRefusal)
        if (status instanceof Refusal) continue
        const own = status.peer === member.peer ? status.ticket?.number : undefined
        if ((own ?? status.peers.find(({ peer }) => peer === member.peer)?.ticket ?? 0) >= ticket.number)
          return undefined
      }
      return `waiting until ${nameOf(member)} has read its new ticket`
    })
    if (obstacle === undefined) return 'over ssh'
    throw new Refusal('Unreachable', `${written}, but no peer has seen it in use`, {
      fix: 'see "journalctl -u upstart-peer" there'
    })
  }
}

/** Returns the hosts that can be reached over ssh, keyed by peer ID. */
async function findHosts(invocation: Invocation, survey: TicketSurvey, destinations: readonly string[]) {
  const hosts = new Map<string, RemoteHost>()
  for (const { name, address, ssh } of invocation.context?.hosts ?? []) {
    const member = survey.addAddress(address)
    member.name = name
    if (ssh !== undefined) hosts.set(member.peer, new RemoteHost(ssh))
  }
  for (const destination of destinations) {
    const host = new RemoteHost(destination)
    const { peer, tickets, configuration } = await host.inspect()
    if (
      peer === undefined ||
      !tickets.some((text) => parseTicket(Buffer.from(text)).content.fleet === survey.trust.fleet)
    )
      throw new Refusal('WrongFleet', `${destination} has no peer that belongs to this fleet`, {
        fix: advise('repair', 'add it', upstart`host add ${destination}`)
      })
    survey.find(peer).name ??= configuration?.name ?? host.ssh.alias
    hosts.set(peer, host)
  }
  return hosts
}

export async function renew(invocation: Invocation, options: RenewOptions): Promise<Answer> {
  const steps = new Steps(invocation, options)
  const trust = await readTrust(options.root)
  const { ticket, identity, peer: addresses = [] } = options
  if (!trust.isPrivate) throw new Refusal('Usage', 'the fleet is open, so it has no tickets to renew')
  if (ticket === undefined || identity === undefined || addresses.length === 0)
    throw new Refusal('Usage', "renewing tickets requires a peer to connect to and an operator's ticket", {
      fix:
        adviseOnMissingTicket(invocation.context) ??
        'pass --peer ADDRESS, --ticket FILE and --identity KEYFILE, or run the command in the directory of the context file'
    })
  const signers = await readSigners(steps.signingFor('admission'))
  const credential = extendIfExpired(ticket, await readTicketFile(ticket), signers)
  await using network = await openWires(trust.fleet, await readSeed(identity))
  const survey = new TicketSurvey(network.wires, trust, credential)
  for (const address of addresses) survey.addAddress(address)
  const hosts = await findHosts(invocation, survey, options.ssh ?? [])
  await survey.run()
  const notes: string[] = []
  const now = chooseSigningTime(survey.first!, notes)
  const expiresMs = expiry(options.expires, now)
  if (expiresMs <= now)
    throw new Refusal('Usage', `--expires ${options.expires}: this time is in the past`, {
      fix: 'specify a later time'
    })
  const sender = new TicketSender(network.wires, credential)
  const renewal = new Renewal({ steps, survey, sender, signers, hosts, expiresMs })
  const members = await renewal.listMembers()
  const operators = await renewal.readOperators([...new Set([ticket, ...(options.operator ?? [])])])
  const asked = survey.peers.filter(({ contact }) => typeof contact === 'string').length
  const until = new Date(expiresMs).toISOString()
  const planned = [...members.map(nameOf), ...operators.keys()]
  steps.say(`checked the revocations at ${asked} ${asked === 1 ? 'peer' : 'peers'}`)
  for (const one of renewal.skipped) steps.say(`will not renew ${nameOf(one)}: ${one.reason}`)
  steps.say(`will renew until ${until.slice(0, 19)}Z: ${planned.join(', ')}`)
  if (options.dryRun !== true) {
    // Operator tickets are renewed first, so that a shortage of signing keys is detected before any ticket is delivered.
    for (const [path, old] of operators) await renewal.renewOperator(path, old)
    await forEachConcurrently(members, (member) => renewal.renewMember(member))
  }
  return describeRenewal(renewal, members, { until, notes, isDryRun: options.dryRun === true })
}

function describeRenewal(
  { renewed, skipped, failed }: Renewal,
  members: readonly SurveyedPeer[],
  { until, notes, isDryRun }: { until: string; notes: string[]; isDryRun: boolean }
): Answer {
  const summary = isDryRun
    ? 'nothing was renewed, because --dry-run is set'
    : `${members.length - failed.length} of ${members.length} members confirmed a ticket that is valid until ${until.slice(0, 10)}`
  const lines = [summary, ...failed.map((one) => `${nameOf(one)} did not confirm: ${one.reason}`), ...noteLines(notes)]
  const json = { expires: until, members: members.map(({ peer }) => peer), renewed, skipped, failed, notes }
  return { json, text: lines.join('\n'), failed: failed.length > 0 }
}
