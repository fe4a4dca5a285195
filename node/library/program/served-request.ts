/** The `Request` that a simulation object gets for that of a client, and the one that goes on to the next version (SPEC Y10). */
import { type Headers as HeaderPairs, type HttpRequest, signalOf } from '../../http1/message.ts'
import { bodyOf, contentOf, received, wholeIfOneChunk } from './fetch-bodies.ts'

/** What code has not looked at is passed on as the client wrote it. */
export class ServedRequest extends Request {
  readonly #received: HttpRequest
  #hasReadHeaders = false

  constructor(request: HttpRequest) {
    const { method, target, headers, body } = request
    // Such a request has no body here, but may have a length of 0.
    const content = method === 'GET' || method === 'HEAD' ? null : contentOf(body)
    const init = content === null ? { method } : ({ method, body: content, duplex: 'half' } as RequestInit)
    super(`http://object${target}`, method === 'GET' ? undefined : init)
    // Takes half as long as to give them to the constructor.
    const own = headersOf.call(this)
    for (const [name, value] of headers) own.append(name, value)
    this.#received = request
    if (content !== null) received.set(this.body!, body!)
  }

  get received(): HttpRequest {
    return this.#received
  }

  /** Undefined if code may have changed them. */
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
  // Given to the constructor, a signal would take five times as long as all the rest.
  signal: {
    get(this: ServedRequest) {
      return signalOf(this.received) ?? NEVER
    }
  }
})
const NEVER = new AbortController().signal

/** What goes on to the next version. @param client the request that is being answered */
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

/** URLs normalise paths and queries. What the simulation object has not changed is passed on as the client wrote it. */
function targetOf(request: Request, client: ServedRequest | undefined): string {
  if (request === client) return client.received.target
  const { pathname, search } = new URL(request.url)
  if (client === undefined) return pathname + search
  const [, path = '', query = ''] = /^([^?]*)(.*)$/s.exec(client.received.target)!
  const before = new URL(client.url)
  return (pathname === before.pathname ? path : pathname) + (search === before.search ? query : search)
}
