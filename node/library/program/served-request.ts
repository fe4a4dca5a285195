/**
 * Converts a client's request to the `Request` that a simulation object receives. It also does the reverse
 * conversion when the simulation object passes a `Request` to the adjacent version.
 */
import { type Headers as HeaderPairs, type HttpRequest, signalOf } from '../../base/http/message.ts'
import { bodyOf, contentOf, received, wholeIfOneChunk } from './fetch-bodies.ts'
import { restoreFields } from './form-fields.ts'

/** A `Request` that remembers the original message. Any part that user code never accessed is forwarded exactly as the client sent it. */
export class ServedRequest extends Request {
  readonly #received: HttpRequest
  #hasReadHeaders = false

  constructor(request: HttpRequest) {
    const { method, target, headers, body } = request
    // `Request` forbids a body for these methods, but the client may have sent an empty body with Content-Length 0.
    const content = method === 'GET' || method === 'HEAD' ? null : contentOf(body)
    const init = content === null ? { method } : ({ method, body: content, duplex: 'half' } as RequestInit)
    super(`http://object${target}`, method === 'GET' ? undefined : init)
    // Appending the headers is twice as fast as passing them to the constructor.
    const own = headersOf.call(this)
    for (const [name, value] of headers) own.append(name, value)
    this.#received = request
    if (content !== null) received.set(this.body!, body!)
  }

  get received(): HttpRequest {
    return this.#received
  }

  /** The original headers, or undefined if user code has accessed and possibly modified them. */
  get unreadHeaders(): HeaderPairs | undefined {
    return this.#hasReadHeaders ? undefined : this.#received.headers
  }

  readHeaders(): Request['headers'] {
    this.#hasReadHeaders = true
    return headersOf.call(this)
  }
}

const headersOf: (this: Request) => Request['headers'] = Object.getOwnPropertyDescriptor(Request.prototype, 'headers')!
  .get!
Object.defineProperties(ServedRequest.prototype, {
  constructor: { value: Request },
  headers: {
    get(this: ServedRequest) {
      return this.readHeaders()
    }
  },
  // Passing a signal to the constructor would take five times as long as the rest of the construction.
  signal: {
    get(this: ServedRequest) {
      return signalOf(this.received) ?? NEVER
    }
  }
})
const NEVER = new AbortController().signal

/** Builds the request to send to the adjacent version. @param client the client request that is being handled */
export function passedOn(request: Request, client: ServedRequest | undefined): HttpRequest | Promise<HttpRequest> {
  const headers = (request instanceof ServedRequest ? request.unreadHeaders : undefined) ?? [...request.headers]
  const passed: HttpRequest = {
    method: request.method,
    target: targetOf(request, client),
    headers: headers.filter(([name]) => name.length !== ENCODING.length || name.toLowerCase() !== ENCODING),
    body: bodyOf(request),
    signal: request === client ? client.received.signal : eitherOf(request.signal, client?.received.signal),
    client: client?.received.client
  }
  passed.headers.push([ENCODING, 'identity'])
  const { body } = passed
  if (body === null || body.length !== undefined) return passed
  return wholeIfOneChunk(body, true).then((measured) => ({ ...passed, body: measured }))
}
const ENCODING = 'accept-encoding'
const eitherOf = (own: AbortSignal, other: AbortSignal | undefined): AbortSignal =>
  other === undefined ? own : AbortSignal.any([own, other])

/**
 * Returns the request target. `URL` normalizes paths and queries, so the client's original text is used for each part that the
 * simulation object has not changed.
 */
function targetOf(request: Request, client: ServedRequest | undefined): string {
  if (request === client) return client.received.target
  const { pathname, search } = new URL(request.url)
  if (client === undefined) return pathname + search
  const [, path = '', query = ''] = /^([^?]*)(.*)$/s.exec(client.received.target)!
  const before = new URL(client.url)
  const sentPath = pathname === before.pathname ? path : pathname
  if (search === before.search) return sentPath + query
  return search === '' ? sentPath : `${sentPath}?${restoreFields(query.slice(1), search.slice(1))}`
}
