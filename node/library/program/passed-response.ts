/** The `Response` that a simulation object receives from the adjacent version. */
import { type Body, bytesOf, type HttpResponse } from '../../base/http/message.ts'
import { contentOf, received } from './fetch-bodies.ts'
import { currentSources } from './json-sources.ts'

/**
 * A response that creates its `Headers` and its body stream lazily, because creating them costs more than the rest of the
 * request. As with any `Response`, the body can be consumed only once.
 */
export class PassedResponse extends Response {
  readonly #received: HttpResponse
  #headers: Response['headers'] | undefined
  #read: Response | undefined
  #isPassedOn = false

  constructor(received: HttpResponse) {
    super(null)
    this.#received = received
  }

  get head(): Pick<HttpResponse, 'status' | 'reason'> {
    return this.#received
  }

  get readHeaders(): Response['headers'] {
    this.#headers ??= new Headers(this.#received.headers)
    return this.#headers
  }

  /** The headers exactly as the service sent them, or undefined if user code has accessed and possibly modified them. */
  get unreadHeaders(): HttpResponse['headers'] | undefined {
    return this.#headers === undefined ? this.#received.headers : undefined
  }

  /** Consumes the original body so that it can be forwarded to the client. Returns undefined if user code has already accessed the body. */
  passOn(): Body | null | undefined {
    if (this.#read !== undefined || this.#isPassedOn) return undefined
    this.#isPassedOn = this.#received.body !== null
    return this.#received.body
  }

  /** Consumes the body and returns its bytes. Returns undefined unless the body is fully buffered and still unused. */
  take(): Uint8Array | undefined {
    const { body } = this.#received
    const bytes = this.#read !== undefined || this.#isPassedOn || body === null ? undefined : bytesOf(body)
    if (bytes !== undefined) this.#isPassedOn = true
    return bytes
  }

  get isUsed(): boolean {
    return this.#isPassedOn || this.#read?.bodyUsed === true
  }

  get whole(): Response {
    if (this.#read !== undefined) return this.#read
    if (this.#isPassedOn) throw new TypeError('the body of this response has already been used')
    const { body } = this.#received
    this.#read = new Response(contentOf(body), { headers: this.headers })
    if (this.#read.body !== null) received.set(this.#read.body, body!)
    return this.#read
  }
}

const UTF8 = new TextDecoder()
/**
 * Builds a `text` or `json` method that reads a buffered body directly. For a small response, creating a stream would be the
 * largest cost.
 */
const readsText = (read: (text: string) => unknown) => ({
  async value(this: PassedResponse) {
    const bytes = this.take()
    return read(bytes === undefined ? await this.whole.text() : UTF8.decode(bytes))
  }
})
const reads = (read: (response: PassedResponse) => unknown) => ({
  get(this: PassedResponse) {
    return read(this)
  }
})
/**
 * Delegates every method of `Response` to `whole`, including any that future Node versions add. The inherited methods would see
 * an empty body.
 */
const methods: PropertyDescriptorMap = {}
for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(Response.prototype)))
  if (typeof value === 'function')
    methods[name] = {
      value(this: PassedResponse, ...args: unknown[]) {
        return value.apply(this.whole, args)
      }
    }

Object.defineProperties(PassedResponse.prototype, {
  ...methods,
  constructor: { value: Response },
  text: readsText((text) => text),
  json: readsText((text) => (currentSources.getStore() ?? JSON).parse(text)),
  clone: {
    value(this: PassedResponse) {
      const { status, statusText, headers } = this
      return new Response(this.whole.clone().body, { status, statusText, headers })
    }
  },
  status: reads(({ head }) => head.status),
  statusText: reads(({ head }) => head.reason),
  ok: reads(({ status }) => status >= 200 && status < 300),
  headers: reads(({ readHeaders }) => readHeaders),
  body: reads(({ whole }) => whole.body),
  bodyUsed: reads(({ isUsed }) => isUsed)
})
