/** Recognizes a response that sends its client back to the request that it has just made, so that no page ever loads. */
import type { Headers } from './message.ts'
import { cookiesIn } from './recorded-request.ts'

export const isRedirect = (status: number): boolean => [301, 302, 303, 307, 308].includes(status)

const valuesOf = (headers: Headers, wanted: string): string[] =>
  headers.flatMap(([name, value]) => (name.toLowerCase() === wanted ? value : []))

/** Each proxy appends to a forwarding header, so the first entry is about the client. */
const firstEntryOf = (headers: Headers, name: string): string | undefined =>
  valuesOf(headers, name)[0]?.split(',', 1)[0]?.trim()

/**
 * Returns the URL that the client has asked for, as far as the proxies in front of the peer have told. Returns null for a target that
 * a client would spell differently after a redirect, such as `/a/../b`, because many servers redirect that one to its normal form.
 */
function readOwnUrl(target: string, headers: Headers): URL | null {
  const forwarded = /(?:^|;)\s*proto="?(\w+)/i.exec(firstEntryOf(headers, 'forwarded') ?? '')?.[1]
  const scheme = firstEntryOf(headers, 'x-forwarded-proto') ?? forwarded ?? 'http'
  const host = firstEntryOf(headers, 'x-forwarded-host') ?? firstEntryOf(headers, 'host') ?? 'localhost'
  const url = URL.parse(target.startsWith('/') ? `${scheme}://${host}${target}` : target)
  return url !== null && [url.href, url.href.slice(url.origin.length)].includes(target) ? url : null
}

/** With another cookie, the client's next request may get the page. */
function setsNewCookie(request: Headers, response: Headers): boolean {
  const sent = cookiesIn(valuesOf(request, 'cookie').flatMap((one) => one.split(';')))
  return [...cookiesIn(valuesOf(response, 'set-cookie'))].some(([name, value]) => sent.get(name) !== value)
}

/** Whether a GET is redirected to its own URL, including the forwarded scheme, without a new cookie. */
export function isRedirectLoop(
  request: { method: string; target: string; headers: Headers },
  response: { status: number; headers: Headers }
): boolean {
  if (request.method !== 'GET' || !isRedirect(response.status)) return false
  const [location] = valuesOf(response.headers, 'location')
  const own = readOwnUrl(request.target, request.headers)
  if (location === undefined || own === null) return false
  // A client does not send the fragment.
  if (URL.parse(location, own.href)?.href.split('#', 1)[0] !== own.href) return false
  return !setsNewCookie(request.headers, response.headers)
}
