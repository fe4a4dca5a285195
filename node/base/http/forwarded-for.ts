/** Tells a service the address of its client, which it cannot see because the peer opens the connection (SPEC Y26). */
import { isIP, type Socket } from 'node:net'
import { pairsIn } from './framing.ts'
import type { Headers } from './message.ts'

const NAME = 'X-Forwarded-For'
const IN_HEAD = /\r\nx-forwarded-for:/i
/** Rack prefers `Forwarded`, Gitea prefers `X-Real-IP`, and Rails also reads `Client-IP`. */
const CLAIMS = matchLines(['x-forwarded-for', 'forwarded', 'x-real-ip', 'client-ip'])
/**
 * Libraries such as request-ip, ipware and chi also believe the headers of CDNs and cloud platforms, which are genuine only behind
 * those. Most of them differ only in the vendor's prefix, as in `True-Client-IP` or `CF-Connecting-IP`.
 */
const ALL_CLAIMS = matchLines([
  '(?:[^:]*-)?(?:forwarded|forwarded-for|real-ip|client-?ip|connecting-ip|connecting-ipv6)',
  'cf-pseudo-ipv4',
  'cloudfront-viewer-address',
  'x-appengine-user-ip',
  'x-envoy-external-address',
  'via'
])
/** After a quote that is not closed, an appended element would be read as a part of the client's own. */
const CLOSED_QUOTES = /^[^"\\]*(?:"[^"\\]*"[^"\\]*)*$/

/** Matches whole header lines. Servers that turn headers into variables cannot tell a hyphen from an underscore, or even from a dot. */
function matchLines(names: readonly string[]): RegExp {
  const spellings = names.join('|').replaceAll('-', '[^a-z0-9:]')
  return new RegExp(`\r\n(?:${spellings}):[^\r]*`, 'gi')
}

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
  if (address === undefined || isLocal(address) || head.search(CLAIMS) === -1) return head
  const headers = pairsIn(head).filter(([, value]) => value !== '')
  const listOf = (name: string): string[] =>
    headers.filter(([one]) => one.toLowerCase() === name).map(([, value]) => value)
  const addresses = [...listOf('x-forwarded-for'), address]
  const elements = listOf('forwarded').filter((value) => CLOSED_QUOTES.test(value))
  const own = isIP(address) === 6 ? `for="[${address}]"` : `for=${address}`
  const forwarded = elements.length === 0 ? '' : `Forwarded: ${[...elements, own].join(', ')}\r\n`
  return `${head.replaceAll(CLAIMS, '').slice(0, -2)}${forwarded}${NAME}: ${addresses.join(', ')}\r\n\r\n`
}

/** Replaces whatever a client claims about its address. */
export const overwriteForwardedFor = (head: string, address: string | undefined): string =>
  addForwardedFor(head.replaceAll(ALL_CLAIMS, ''), address)

/** Returns the headers with the address that another peer has sent, or undefined if they need no change. */
export function withForwardedFor(headers: Headers, address: string): Headers | undefined {
  const isPresent = headers.some(([name]) => name.toLowerCase() === NAME.toLowerCase())
  return isPresent || isIP(address) === 0 ? undefined : [...headers, [NAME, address]]
}
