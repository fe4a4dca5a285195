/**
 * Asks every reachable peer of a private fleet who the fleet's members are, which tickets they have, and which tickets were
 * revoked (SPEC A21). Asking a single peer is not enough, because a revocation may not have reached that peer, and because a
 * peer of a large fleet knows only some members.
 */

import { attempt, Refusal, toRefusal } from '../../../src/errors.ts'
import { isLater, type Ticket } from '../../../src/trust/ticket.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import { peerOfAddress } from '../../peer/network/addresses.ts'
import type { Wires } from '../../peer/network/network.ts'
import { type Control, openControl } from '../../peer/network/operator-protocol.ts'
import { type TicketList, TicketSender } from '../../peer/network/ticket-protocol.ts'
import type { History } from '../../peer/status/report/history.ts'
import { isGone } from '../../peer/status/report/peer-status.ts'
import type { RosterStatus, Status } from '../../peer/status/report/status.ts'

const CONCURRENT_PEERS = 8

export interface SurveyedPeer {
  readonly peer: string
  name: string | null
  readonly addresses: Set<string>
  /** The peer's newest ticket that is validly signed by the fleet's keys. */
  ticket?: Ticket
  /** The result of contacting the peer. A Refusal explains why the peer did not respond. */
  contact?: 'current' | Refusal
  /** The peers that are connected to this peer and can forward a ticket to it. */
  readonly neighbours: string[]
  /** Whether any peer has a record of this peer. A record is dropped when its ticket expires or is revoked. */
  hasRecord: boolean
  departed?: 'it has left the fleet' | 'it was excluded from its group'
}

/** Runs `use` for each item, a few at a time. Items that are appended during the run are processed too. */
export async function forEachConcurrently<Item>(
  items: readonly Item[],
  use: (item: Item) => Promise<void>
): Promise<void> {
  for (let next = 0; next < items.length;) {
    const work = async (): Promise<void> => {
      while (next < items.length) await use(items[next++]!)
    }
    await Promise.all(Array.from({ length: CONCURRENT_PEERS }, work))
  }
}

/**
 * Crawls the fleet from the given addresses and merges what the peers report. It keeps the newest root, the newest valid ticket
 * of each member, and the highest revoked ticket number of each holder.
 */
export class TicketSurvey {
  readonly #wires: Wires
  readonly #credential: string
  readonly #byId = new Map<string, SurveyedPeer>()
  readonly #revoked = new Map<string, number>()
  readonly #rosters = new Map<string, RosterStatus>()
  /** The peers named in a `leave` or `exclude` statement. They may have rejoined since. */
  readonly #dismissed = new Map<string, NonNullable<SurveyedPeer['departed']>>()
  readonly #texts = new Set<string>()
  readonly peers: SurveyedPeer[] = []
  trust: Trust
  /** The status of the first peer that responded. */
  first: Status | undefined

  constructor(wires: Wires, trust: Trust, credential: string) {
    this.#wires = wires
    this.trust = trust
    this.#credential = credential
  }

  find(peer: string): SurveyedPeer {
    return this.#byId.getOrInsertComputed(peer, () => {
      const added: SurveyedPeer = { peer, name: null, addresses: new Set(), neighbours: [], hasRecord: false }
      this.peers.push(added)
      return added
    })
  }

  addAddress(address: string): SurveyedPeer {
    const found = this.find(peerOfAddress(address))
    found.addresses.add(address)
    return found
  }

  /**
   * Records a member's ticket, but only if the fleet's keys signed it. Otherwise a malicious peer could invent a ticket and get
   * it renewed.
   */
  addTicket(text: string): void {
    const ticket = attempt(() => this.trust.openTicket(text))
    if (ticket instanceof Refusal || ticket.as !== 'member') return
    const holder = this.find(ticket.peer)
    if (holder.ticket === undefined || isLater(ticket, holder.ticket)) holder.ticket = ticket
  }

  revokedUpTo(peer: string): number {
    return this.#revoked.get(peer) ?? 0
  }

  /** Queries all reachable peers. @throws Refusal if no peer responds. */
  async run(): Promise<void> {
    // A peer that cannot be reached at the given address may be reachable at an address that another peer reports later.
    const tried = new Map<string, number>()
    const isDue = ({ peer, addresses, contact, departed }: SurveyedPeer): boolean =>
      typeof contact !== 'string' && departed === undefined && addresses.size > (tried.get(peer) ?? 0)
    for (let due = this.peers.filter(isDue); due.length > 0; due = this.peers.filter(isDue))
      await forEachConcurrently(due, async (one) => {
        tried.set(one.peer, one.addresses.size)
        one.contact = await this.#ask(one).catch(toRefusal)
      })
    if (this.first === undefined) {
      const refusals = this.peers.flatMap(({ contact }) => (contact instanceof Refusal ? [contact] : []))
      throw refusals.find(({ code }) => code !== 'Unreachable') ?? refusals[0]!
    }
    for (const text of this.#texts) this.addTicket(text)
    this.#applyRosters()
  }

  async readStatus({ peer, addresses }: SurveyedPeer): Promise<Status> {
    return await this.#withControl(peer, [...addresses], async (control) => (await control.status()) as Status)
  }

  /** Sends the fleet's roots to a peer that lacks the newest one. This needs no ticket, because each root signs the next. */
  async sendRoots({ peer, addresses }: SurveyedPeer): Promise<void> {
    const { root, roots } = this.trust
    if (root.version === 1) return
    const control = await openControl(this.#wires, peer, [...addresses])
    try {
      if ((await control.roots(root.version - 1)).length > 0) return
      for (const { bytes } of roots.slice(1)) await control.injectRoot(bytes)
    } finally {
      await control.close()
    }
  }

  async #withControl<Result>(
    peer: string,
    addresses: string[],
    use: (control: Control) => Promise<Result>
  ): Promise<Result> {
    const control = await openControl(this.#wires, peer, addresses)
    try {
      await control.ticket(this.#credential)
      return await use(control)
    } finally {
      await control.close()
    }
  }

  async #ask({ peer, addresses }: SurveyedPeer): Promise<'current'> {
    await this.#withControl(peer, [...addresses], async (control) => {
      for (let known: Trust | undefined; known !== this.trust;) {
        known = this.trust
        for (const root of await control.roots(known.root.version)) this.trust = this.trust.withRoot(root)
      }
      this.#noteStatus((await control.status()) as Status)
      this.#noteHistory((await control.history()) as History)
    })
    const list = await new TicketSender(this.#wires, this.#credential).list(peer, [...addresses])
    for (const text of list.tickets) this.#texts.add(text)
    this.#noteRevoked(list.revoked)
    return 'current'
  }

  #noteStatus(status: Status): void {
    this.first ??= status
    for (const record of status.peers) {
      const known = this.find(record.peer)
      known.hasRecord = true
      known.name = record.name ?? known.name
      for (const address of record.addresses) known.addresses.add(address)
      if (record.connected && !record.self) known.neighbours.push(status.peer)
      if (record.excluded) known.departed = 'it was excluded from its group'
      else if (record.left || record.leaving || isGone(record)) known.departed = 'it has left the fleet'
    }
    for (const roster of status.rosters)
      if (roster.number >= (this.#rosters.get(roster.group)?.number ?? 0)) this.#rosters.set(roster.group, roster)
  }

  /** Collects revocations and departures from the history, which contains only recent statements. */
  #noteHistory({ items }: History): void {
    for (const item of items) {
      const statement = item.kind === 'statement' ? item.statement : undefined
      if (statement?.what === 'revoke') this.#noteRevoked([statement])
      if (statement?.what === 'leave') this.#dismissed.set(statement.peer, 'it has left the fleet')
      if (statement?.what === 'exclude') this.#dismissed.set(statement.peer, 'it was excluded from its group')
    }
  }

  #noteRevoked(revoked: TicketList['revoked']): void {
    for (const { peer, upTo } of revoked) this.#revoked.set(peer, Math.max(upTo, this.revokedUpTo(peer)))
  }

  /** Adds the members listed in rosters. This is how members with expired tickets are found, since no peer keeps a record of them. */
  #applyRosters(): void {
    const members = new Set<string>()
    for (const { members: listed, excluded } of this.#rosters.values())
      for (const peer of listed) {
        const known = this.find(peer)
        if (excluded.includes(peer)) known.departed = 'it was excluded from its group'
        else members.add(peer)
      }
    for (const one of this.peers) {
      const dismissal = this.#dismissed.get(one.peer)
      if (dismissal !== undefined && !one.hasRecord && !members.has(one.peer)) one.departed = dismissal
    }
  }
}
