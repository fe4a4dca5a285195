/** Tells a service the address of its client, which it cannot see because the peer opens the connection (SPEC Y26). */
import { isIP, type Socket } from 'node:net'
import { pairsIn, without } from './framing.ts'
import type { Headers } from './message.ts'

const NAME = 'X-Forwarded-For'
const IN_HEAD = /\r\nx-forwarded-for:/i
/**
 * The headers from which frameworks read a client's address. Rack prefers `Forwarded`, Gitea prefers `X-Real-IP`, and Rails also
 * reads `Client-IP`. Servers that turn headers into variables cannot tell an underscore from a hyphen.
 */
const CLAIMS = [
  ...['x-forwarded-for', 'x_forwarded_for', 'x-forwarded_for', 'x_forwarded-for'],
  ...['x-real-ip', 'x_real_ip', 'x-real_ip', 'x_real-ip'],
  ...['client-ip', 'client_ip', 'forwarded']
]
const HAS_CLAIM = new RegExp(`\r\n(?:${CLAIMS.join('|')}):`, 'i')
/** After a quote that is not closed, an appended element would be read as a part of the client's own. */
const CLOSED_QUOTES = /^[^"\\]*(?:"[^"\\]*"[^"\\]*)*$/

/** Returns a client's IP address as frameworks parse it, or undefined for a Unix socket. */
export const clientAddressOf = ({ remoteAddress }: Pick<Socket, 'remoteAddress'>): string | undefined =>
  remoteAddress?.replace(/^::ffff:(?=\d+\.)|%.*$/g, '')

/** Adds the header to the text of a request's head, unless a proxy in front of the peer has done so. */
export function addForwardedFor(head: string, address: string | undefined): string {
  if (address === undefined || IN_HEAD.test(head)) return head
  return `${head.slice(0, -2)}${NAME}: ${address}\r\n\r\n`
}

/** A reverse proxy on this host has the last word on the client's address. */
const isLocal = (address: string): boolean => address === '::1' || address.startsWith('127.')

/**
 * Ends each list of addresses that another host has sent with the address of that host, which may be a client or a load balancer.
 * Each list becomes one line, because frameworks disagree on which line counts. A header that is no list is removed.
 */
export function appendForwardedFor(head: string, address: string | undefined): string {
  if (address === undefined || isLocal(address) || !HAS_CLAIM.test(head)) return head
  const headers = pairsIn(head).filter(([, value]) => value !== '')
  const listOf = (name: string): string[] =>
    headers.filter(([one]) => one.toLowerCase() === name).map(([, value]) => value)
  const addresses = [...listOf('x-forwarded-for'), address]
  const elements = listOf('forwarded').filter((value) => CLOSED_QUOTES.test(value))
  const own = isIP(address) === 6 ? `for="[${address}]"` : `for=${address}`
  const forwarded = elements.length === 0 ? '' : `Forwarded: ${[...elements, own].join(', ')}\r\n`
  return `${without(head, CLAIMS).slice(0, -2)}${forwarded}${NAME}: ${addresses.join(', ')}\r\n\r\n`
}

/** Replaces whatever a client claims about its address. */
export const overwriteForwardedFor = (head: string, address: string | undefined): string =>
  addForwardedFor(without(head, CLAIMS), address)

/** Returns the headers with the address that another peer has sent, or undefined if they need no change. */
export function withForwardedFor(headers: Headers, address: string): Headers | undefined {
  const isPresent = headers.some(([name]) => name.toLowerCase() === NAME.toLowerCase())
  return isPresent || isIP(address) === 0 ? undefined : [...headers, [NAME, address]]
}
