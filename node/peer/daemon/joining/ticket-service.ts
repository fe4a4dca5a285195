/**
 * Handles ticket renewal on a peer of a private fleet (SPEC A20, A21). It stores tickets that are delivered to this peer,
 * forwards tickets to members that the operator cannot reach, and lists the tickets that expire soon.
 */
import { attempt, Refusal } from '../../../../src/errors.ts'
import type { OperatorTicket } from '../../../../src/overlay/protocol/annex.ts'
import { signReceipt } from '../../../../src/overlay/protocol/ticket-receipt.ts'
import { checkTicket, isLater, TICKET_WARNING_MS, type Ticket } from '../../../../src/trust/ticket.ts'
import { writeWhole } from '../../../base/files/whole-file.ts'
import { repeat } from '../../../base/os/repeating.ts'
import { serveTickets, type TicketList, type TicketReceipt, TicketSender } from '../../network/ticket-protocol.ts'
import type { ExpiringTicket } from '../../status/report/status.ts'
import type { CallerAuthorization } from '../calls/incoming-calls.ts'
import type { Resources } from '../resources.ts'
import type { RunningCore } from '../running-core.ts'
import { OperatorTickets } from './operator-tickets.ts'
import { deliveredTicketFile } from './own-ticket.ts'

/** The store key for the known operator tickets. */
const OPERATORS = 'operators'
const POLL_MS = 5_000
/**
 * How long to wait for the core to start using a new ticket. The core needs only one batch of events, so the timeout expires
 * only during shutdown.
 */
const ADOPTION_MS = 20_000

type Below = Resources & RunningCore & { authorization: CallerAuthorization }

export class TicketService {
  readonly #below: Below
  readonly #operators: OperatorTickets
  #stored: string
  /** Deliveries are stored one after the other, so that an older ticket never overwrites a newer one. */
  #storing: Promise<unknown> = Promise.resolve()
  #endPolls: (() => void) | undefined

  constructor(below: Below) {
    const stored = (below.snapshot.get(OPERATORS) ?? []) as OperatorTicket[]
    this.#below = below
    this.#operators = new OperatorTickets(stored)
    this.#stored = JSON.stringify(stored)
  }

  async start(): Promise<void> {
    const { network, authorization, options } = this.#below
    await serveTickets(network, {
      admit: (peer, credential) => authorization.check(peer, credential),
      list: () => this.#list(),
      deliver: (text, forward) => this.#deliver(text, forward),
      fault: (error) => options.log.error({ error }, 'could not handle a ticket request')
    })
    this.#endPolls = repeat(POLL_MS, () => this.#publishOperators())
  }

  close(): void {
    this.#endPolls?.()
  }

  /** Returns the valid member and operator tickets that expire within a week, earliest first. */
  listExpiring(): ExpiringTicket[] {
    const { core, now } = this.#below
    const tickets = this.#memberTickets().map((one) => ({ ...one, as: 'member' as const }))
    const members = tickets.filter(({ peer }) => {
      const record = core.view.get(peer)
      return record === undefined || !core.isGone(record)
    })
    const announced = this.#learnOperators()
    const operators = this.#operators.mergeWith(announced).map((one) => ({ ...one, as: 'operator' as const }))
    return [...members, ...operators]
      .filter(({ expires }) => expires > now() && expires - now() < TICKET_WARNING_MS)
      .filter(({ peer, number }) => number > core.statements.revokedUpTo(peer))
      .sort((a, b) => a.expires - b.expires)
      .map(({ peer, as, expires }) => ({ peer, as, expires: new Date(expires).toISOString() }))
  }

  #memberTickets(): Ticket[] {
    const { core } = this.#below
    const others = [...core.view.all()].flatMap(({ record: { peer, ticket } }) => {
      const opened =
        peer === core.id || ticket === undefined ? undefined : attempt(() => core.roots.trust.openTicket(ticket))
      return opened === undefined || opened instanceof Refusal ? [] : [opened]
    })
    return [core.admission.own!, ...others]
  }

  #list(): TicketList {
    const revoked = [...this.#below.core.statements.all()].flatMap(({ body }) =>
      body.what === 'revoke' ? [{ peer: body.peer, upTo: body.upTo }] : []
    )
    return { tickets: this.#memberTickets().map(({ text }) => text), revoked }
  }

  async #deliver(text: string, forward: boolean): Promise<TicketReceipt> {
    const { core, network } = this.#below
    const ticket = core.roots.trust.openTicket(text)
    if (!core.admission.isGood(ticket))
      throw new Refusal('NotAdmitted', `the new ticket for ${ticket.peer} has expired or was revoked`)
    if (ticket.as !== 'member') {
      this.#operators.note(ticket)
      this.#publishOperators()
      return toReceipt(ticket)
    }
    if (ticket.peer === core.id) {
      const stored = this.#storing.then(() => this.#store(ticket))
      this.#storing = Promise.allSettled([stored])
      return await stored
    }
    const addresses = core.view.get(ticket.peer)?.addresses
    if (!forward || addresses === undefined)
      throw new Refusal('Unreachable', `peer ${core.id} cannot pass the ticket on to ${ticket.peer}`)
    return await new TicketSender(network, core.admission.own!.text).deliver(ticket.peer, addresses, text, false)
  }

  /** Stores a new ticket for this peer. The ticket is made durable before the peer uses it or acknowledges it. */
  async #store(ticket: Ticket): Promise<TicketReceipt> {
    const { core, options, post, changes } = this.#below
    const { admission } = core
    const isInUse = (): boolean => admission.isGood(admission.own!) && !isLater(ticket, admission.own!)
    if (isInUse()) return this.#confirmOwn()
    const labels = core.view.get(core.id)?.labels ?? {}
    checkTicket(ticket, {
      peer: core.id,
      labels,
      objects: [...Object.keys(core.versionVector), ...(options.classes ?? [])]
    })
    await writeWhole(deliveredTicketFile(options.data), Buffer.from(ticket.text), 0o600)
    post({ type: 'ticket', ticket: ticket.text })
    if ((await changes.until(() => isInUse() || undefined, ADOPTION_MS)) === undefined)
      throw new Refusal('Unreachable', `peer ${core.id} has stored the ticket, but is not using it yet`)
    options.log.info(
      { number: ticket.number, expires: new Date(ticket.expires).toISOString() },
      'received a new ticket'
    )
    return this.#confirmOwn()
  }

  #confirmOwn(): TicketReceipt {
    const { core, key } = this.#below
    const own = core.admission.own!
    return { ...toReceipt(own), signed: signReceipt(own, own.fleet, key.seed) }
  }

  /** Records the tickets that operators have presented to this peer, and returns the tickets that other peers announce. */
  #learnOperators(): OperatorTicket[] {
    const { core, authorization } = this.#below
    for (const ticket of authorization.operatorTickets()) this.#operators.note(ticket)
    return [...core.view.all()].flatMap(({ record: { peer } }) =>
      peer === core.id ? [] : (core.annexOf(peer).operators ?? [])
    )
  }

  #publishOperators(): void {
    const { core, store, options, post, now } = this.#below
    const isValid = ({ peer, number, expires }: OperatorTicket) =>
      expires > now() && number > core.statements.revokedUpTo(peer)
    const announcing = this.#operators.update(this.#learnOperators(), isValid, now())
    const operators = announcing.length === 0 ? undefined : announcing
    if (JSON.stringify(operators) !== JSON.stringify(core.annexOf(core.id).operators))
      post({ type: 'annex', fields: { operators } })
    const known = this.#operators.all()
    if (JSON.stringify(known) === this.#stored) return
    // A failure is harmless: the stored tickets are only used for warnings after a restart, and the next poll retries the
    // write.
    const refusal = attempt(() => store.commit({ put: [[OPERATORS, known]], delete: [] }))
    if (refusal instanceof Refusal)
      options.log.debug({ reason: refusal.message }, 'could not store the known operator tickets')
    else this.#stored = JSON.stringify(known)
  }
}

const toReceipt = ({ peer, number, expires }: Ticket): TicketReceipt => ({ peer, number, expires })
