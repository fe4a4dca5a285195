/** The `Response` that a simulation object gets from the next version (SPEC Y10). */
import { type Body, bytesOf, type HttpResponse } from '../../http1/message.ts'
import { contentOf, received } from './fetch-bodies.ts'

/** An answer that makes its headers and its stream only if code reads them, which takes longer than all the rest. */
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

  /** The headers as the service wrote them; undefined if code may have changed them. */
  get unreadHeaders(): HttpResponse['headers'] | undefined {
    return this.#headers === undefined ? this.#received.headers : undefined
  }

  /** The received body, for the answer to a client; undefined if code has read of it. As with `fetch` it can be used once. */
  passOn(): Body | null | undefined {
    if (this.#read !== undefined || this.#isPassedOn) return undefined
    this.#isPassedOn = this.#received.body !== null
    return this.#received.body
  }

  /** The whole body, if it is there and was not used. */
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
    if (this.#isPassedOn) throw new TypeError('the body of this answer was passed on already')
    const { body } = this.#received
    this.#read = new Response(contentOf(body), { headers: this.headers })
    if (this.#read.body !== null) received.set(this.#read.body, body!)
    return this.#read
  }
}

const UTF8 = new TextDecoder()
/** Text that is there is read without a stream, which would take longer than all the rest of a small answer. */
const readsText = (name: 'text' | 'json', read: (text: string) => unknown) => ({
  async value(this: PassedResponse) {
    const bytes = this.take()
    return bytes === undefined ? await this.whole[name]() : read(UTF8.decode(bytes))
  }
})
const reads = (read: (response: PassedResponse) => unknown) => ({
  get(this: PassedResponse) {
    return read(this)
  }
})
/** All methods, also those of later platforms: they would find no body in this object. */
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
  text: readsText('text', (text) => text),
  json: readsText('json', JSON.parse),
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
