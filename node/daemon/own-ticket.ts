/** The ticket that admits this peer to a private fleet (SPEC A9): the configured file, or a ticket that was delivered through the fleet. */
import { existsSync } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { attempt, Refusal, toRefusal } from '../../src/errors.ts'
import { parseTicket } from '../../src/trust/signed-metadata.ts'
import { checkTicket, isLater, MAX_TICKET_BYTES, type Ticket } from '../../src/trust/ticket.ts'
import type { Trust } from '../../src/trust/trust.ts'
import type { Configuration } from '../config/settings.ts'
import { repeat } from '../os/repeating.ts'
import { ofFile, unreadable } from '../os/system-errors.ts'

/** The newest ticket that `upstart renew` has delivered through the fleet (SPEC A20). */
export const deliveredTicketFile = (data: string): string => join(data, 'delivered.ticket')

const POLL_MS = 30_000

const FIX = 'give the ticket that "upstart admit" wrote'

/** @throws Refusal */
export async function readTicket(path: string, fix = FIX): Promise<string> {
  const { size } = await stat(path).catch(unreadable(`--ticket ${path}`, fix))
  if (size > MAX_TICKET_BYTES)
    throw new Refusal('Oversize', `--ticket ${path}: ${size} bytes, the limit is ${MAX_TICKET_BYTES}`, { fix })
  return (await readFile(path, 'utf8').catch(unreadable(`--ticket ${path}`, fix))).trim()
}

/** Labels and classes with which this peer takes part: those of its configuration, within the bounds of its ticket. */
export type Entitlement = Pick<Configuration, 'labels' | 'classes'> & { ticket?: string }

/** In a private fleet. @throws Refusal NotAdmitted, with the fix, unless a ticket names this peer */
export async function entitlementOf(configuration: Configuration, trust: Trust, peer: string): Promise<Entitlement> {
  const { labels, classes, ticket: path } = configuration
  const fix = `have an operator make one ("upstart admit ${peer}")`
  if (path === null) {
    const why = `this fleet is private, and peer ${peer} has no ticket`
    throw new Refusal('NotAdmitted', why, { fix: `${fix} and give it with --ticket FILE` })
  }
  // Only here does an operator learn the id of a peer that has never run.
  const ticket = await chooseTicket(path, configuration.data, fix, (text) => {
    const opened = trust.openTicket(text)
    checkTicket(opened, { peer, labels, objects: classes ?? [] })
    return opened
  })
  return { labels: { ...ticket.labels, ...labels }, classes: classes ?? ticket.classes, ticket: ticket.text }
}

/** The ticket to show before the stored roots can be read, as during the repair of a store. Its signature is not verified. */
export async function readNewestTicket(path: string, data: string): Promise<string> {
  const parse = (text: string): Ticket => {
    const { content, expires } = parseTicket(Buffer.from(text))
    return { ...content, expires, text }
  }
  return (await chooseTicket(path, data, FIX, parse)).text
}

/**
 * Of the configured and the delivered ticket, the newest one that has not expired, or else the newest one.
 * @throws Refusal that of the configured ticket, if neither is valid
 */
async function chooseTicket(path: string, data: string, fix: string, open: (text: string) => Ticket): Promise<Ticket> {
  const paths = [path, ...[deliveredTicketFile(data)].filter((file) => existsSync(file))]
  const read = async (file: string): Promise<Ticket | Refusal> => {
    const text = await readTicket(file, fix).catch(toRefusal)
    return text instanceof Refusal ? text : attempt(() => ofFile(`--ticket ${file}`, () => open(text)))
  }
  const results = await Promise.all(paths.map(read))
  const tickets = results
    .filter((one): one is Ticket => !(one instanceof Refusal))
    .sort((a, b) => (isLater(a, b) ? -1 : 1))
  const chosen = tickets.find(({ expires }) => expires > Date.now()) ?? tickets[0]
  if (chosen === undefined) throw results[0]
  return chosen
}

/** Reads the ticket's file again while the peer runs. */
export class TicketFile {
  readonly #path: string
  readonly #renewed: (ticket: string) => void
  #last: string
  #endPolls: (() => void) | undefined
  /** Text of the file, or why it cannot be read. */
  content: string | Refusal

  /** @param renewed called with each new content */
  constructor(path: string, known: string, renewed: (ticket: string) => void) {
    this.#path = path
    this.#renewed = renewed
    this.#last = known
    this.content = known
  }

  watch(): void {
    this.#endPolls = repeat(POLL_MS, () => void this.#poll())
  }

  close(): void {
    this.#endPolls?.()
  }

  async #poll(): Promise<void> {
    this.content = await readTicket(this.#path).catch(toRefusal)
    if (this.content instanceof Refusal || this.content === this.#last) return
    this.#last = this.content
    this.#renewed(this.content)
  }
}
