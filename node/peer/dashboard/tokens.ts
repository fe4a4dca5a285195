/**
 * Issues and checks the tokens with which the dashboard's port shows the status of a private fleet (SPEC W4). A token names its
 * holder's ticket and is signed with the peer's key, so it needs no storage, survives a restart, and ends with that ticket.
 */
import { createHmac, timingSafeEqual } from 'node:crypto'
import type { PeerQueries } from '../../../src/overlay/peer-queries.ts'
import type { Ticket } from '../../../src/trust/ticket.ts'

const SIGNATURE_LENGTH = 22
const RADIX = 36

export class DashboardTokens {
  readonly #core: Pick<PeerQueries, 'roots' | 'statements'>
  readonly #seed: Uint8Array
  /** The token of the programs that can read the peer's key anyway. It never changes. */
  readonly own: string

  constructor(core: Pick<PeerQueries, 'roots' | 'statements'>, seed: Uint8Array) {
    this.#core = core
    this.#seed = seed
    this.own = this.#sign('this host')
  }

  /** In an open fleet, anybody who reaches the peer can ask for the status, and thus for a token. */
  get areRequired(): boolean {
    return this.#core.roots.trust.isPrivate
  }

  issue({ peer, number, expires }: Pick<Ticket, 'peer' | 'number' | 'expires'>): string {
    const claims = [peer, number.toString(RADIX), expires.toString(RADIX)].join('.')
    // A new root may have removed the key that signed the ticket.
    return `${claims}.${this.#sign(`${this.#core.roots.trust.root.hash} ${claims}`)}`
  }

  accepts(token: string, now: number): boolean {
    if (!this.areRequired || isSame(token, this.own)) return true
    const [peer = '', ...numbers] = token.split('.')
    const [number = 0, expires = 0] = numbers.map((one) => Number.parseInt(one, RADIX))
    if (!isSame(token, this.issue({ peer, number, expires }))) return false
    return now < expires && number > this.#core.statements.revokedUpTo(peer)
  }

  #sign(text: string): string {
    const hmac = createHmac('sha256', this.#seed).update(`upstart-peer: a token for the dashboard\n${text}`)
    return hmac.digest('base64url').slice(0, SIGNATURE_LENGTH)
  }
}

/** Returns the address at which a browser opens the dashboard. A Unix socket needs no token. */
export const withToken = (url: string | null, token: string | undefined): string | null =>
  token !== undefined && url?.startsWith('http://') === true ? `${url}?token=${token}` : url

function isSame(given: string, expected: string): boolean {
  const one = Buffer.from(given)
  const other = Buffer.from(expected)
  return one.length === other.length && timingSafeEqual(one, other)
}
