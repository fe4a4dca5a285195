/** The ticket that admits this peer to a private fleet (SPEC A9): a file that the operator may replace while the peer runs. */
import { readFile, stat } from 'node:fs/promises'
import { Refusal } from '../../src/errors.ts'
import { checkTicket, MAX_TICKET_BYTES } from '../../src/trust/ticket.ts'
import type { Trust } from '../../src/trust/trust.ts'
import type { Configuration } from '../config/settings.ts'
import { repeat } from '../os/repeating.ts'
import { ofFile, unreadable } from '../os/system-errors.ts'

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
  const text = await readTicket(path, fix)
  return ofFile(`--ticket ${path}`, () => {
    const ticket = trust.openTicket(text)
    checkTicket(ticket, { peer, labels, objects: classes ?? [] })
    return { labels: { ...ticket.labels, ...labels }, classes: classes ?? ticket.classes, ticket: text }
  })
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
    this.content = await readTicket(this.#path).catch((error: unknown) => {
      if (error instanceof Refusal) return error
      throw error
    })
    if (this.content instanceof Refusal || this.content === this.#last) return
    this.#last = this.content
    this.#renewed(this.content)
  }
}
