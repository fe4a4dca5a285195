/** The ticket that admits this peer to a private fleet: the configured file, or a ticket that was delivered through the fleet. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { attempt, Refusal, toRefusal } from '../../../../src/errors.ts'
import { option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import { parseTicket } from '../../../../src/trust/signed-metadata.ts'
import { checkTicket, isLater, MAX_TICKET_BYTES, type Ticket } from '../../../../src/trust/ticket.ts'
import type { Trust } from '../../../../src/trust/trust.ts'
import { readBounded } from '../../../base/files/bounded-file.ts'
import { repeat } from '../../../base/os/repeating.ts'
import { ofFile } from '../../../base/os/system-errors.ts'
import type { Configuration } from '../../config/settings.ts'
import type { Store } from '../../store/store.ts'

/** The newest ticket that `upstart renew` has delivered through the fleet (SPEC A20). */
export const deliveredTicketFile = (data: string): string => join(data, 'delivered.ticket')

const POLL_MS = 30_000

const FIX = 'specify the ticket file that "upstart admit" created'

/** @throws Refusal */
export async function readTicket(path: string, fix: string | Remedy = FIX): Promise<string> {
  return (await readBounded(path, MAX_TICKET_BYTES, fix, `--ticket ${path}`)).toString().trim()
}

/** The labels and classes that this peer uses: the configured values, within the limits of its ticket. */
export type Entitlement = Pick<Configuration, 'labels' | 'classes'> & { ticket?: string; unverifiedTicket?: Ticket }

/**
 * Returns the entitlement of a peer in a private fleet. A peer that has run before accepts a ticket whose signatures its newest
 * root does not accept, because a key rotation must not keep it from serving (SPEC A10). The other peers verify that ticket.
 * @throws Refusal NotAdmitted if the peer has no ticket
 */
export async function loadEntitlement(
  configuration: Configuration,
  trust: Trust,
  peer: string,
  store: Pick<Store, 'read'>
): Promise<Entitlement> {
  const { labels, classes, ticket: path } = configuration
  const admit = step('ask an operator to issue a ticket', upstart`admit ${peer}`)
  if (path === null) {
    const why = `this fleet is private, and peer ${peer} has no ticket`
    throw new Refusal('NotAdmitted', why, {
      fix: [option('repair', null, admit, step('pass the ticket with --ticket FILE'))]
    })
  }
  // The fix includes the peer id, because this is the only message that tells an operator the id of a new peer.
  const choose = (open: (text: string) => Ticket): Promise<Ticket> =>
    chooseTicket(path, configuration.data, [option('repair', null, admit)], (text) => {
      const opened = open(text)
      checkTicket(opened, { peer, labels, objects: classes ?? [] })
      return opened
    })
  const entitle = (ticket: Ticket): Entitlement => ({
    labels: { ...ticket.labels, ...labels },
    classes: classes ?? ticket.classes,
    ticket: ticket.text
  })
  const verified = await choose((text) => trust.openTicket(text)).catch(toRefusal)
  if (!(verified instanceof Refusal) && verified.expires > Date.now()) return entitle(verified)
  const hasRun = store.read('identity').has('identity')
  const other = hasRun ? await choose(parseUnverified).catch(toRefusal) : verified
  if (!(other instanceof Refusal) && other.fleet === trust.fleet) return { ...entitle(other), unverifiedTicket: other }
  if (verified instanceof Refusal) throw verified
  return entitle(verified)
}

function parseUnverified(text: string): Ticket {
  const { content, expires } = parseTicket(Buffer.from(text))
  return { ...content, expires, text }
}

/** Returns the ticket to present before the stored roots can be read, as during store repair. Its signature is not verified. */
export async function readNewestTicket(path: string, data: string): Promise<string> {
  return (await chooseTicket(path, data, FIX, parseUnverified)).text
}

/**
 * Chooses between the configured and the delivered ticket. It prefers the newest unexpired ticket, and otherwise takes the
 * newest. A peer whose tickets have all expired must still start, so that it serves the clients on its own host.
 * @throws Refusal the configured ticket's error, if neither ticket is valid
 */
async function chooseTicket(
  path: string,
  data: string,
  fix: string | Remedy,
  open: (text: string) => Ticket
): Promise<Ticket> {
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

/** Polls the ticket file for changes while the peer is running. */
export class TicketFile {
  readonly #path: string
  readonly #renewed: (ticket: string) => void
  #last: string
  #endPolls: (() => void) | undefined
  /** The contents of the file, or the error from reading it. */
  content: string | Refusal

  /** @param renewed called whenever the contents change */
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
