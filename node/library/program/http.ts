/** The 'upstart-peer/http' entry point, which provides the base class for adapters of HTTP services. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { SimulationContext, Value } from '../../../src/versions/author-api.ts'
import { type Body, bytesOf, type HttpRequest, type HttpResponse } from '../../base/http/message.ts'
import type { Respond } from '../../base/http/request-connection.ts'
import { forward, HttpTunnels, type Step } from '../../base/http/tunnel.ts'
import { fetchConverted, withForm, withJson } from './converted-bodies.ts'
import { bodyOf, wholeIfOneChunk } from './fetch-bodies.ts'
import { replaceResponseJson } from './json-response.ts'
import { currentSources, JsonSources } from './json-sources.ts'
import { PassedResponse } from './passed-response.ts'
import { passedOn, ServedRequest } from './served-request.ts'

export { bodyOf, withForm, withJson }

/**
 * An adapter that handles the HTTP requests of one version. Implement `fetch`, and call `next` to send a request to the
 * adjacent version. Bodies are streams. To convert a JSON response, call `nextJson` instead.
 *
 * @example
 * export default class PastNotes extends HttpSimulation {
 *   async fetch(request: Request): Promise<Response> {
 *     return this.next(new Request(request.url.replace('/notes', '/v2/notes'), request))
 *   }
 * }
 */
export abstract class HttpSimulation {
  static methods = { http: { kind: 'mutator', concurrent: true } } as const
  readonly context: SimulationContext
  readonly #answer = answerOf((request) => this.fetch(request))
  readonly #tunnels: HttpTunnels
  /** Whether the adjacent version accepts requests directly in this process, so that they need not be split into a series of calls. */
  #isNextNear: boolean | undefined

  constructor(context: SimulationContext) {
    this.context = context
    this.#tunnels = new HttpTunnels(context.peer, this.#answer)
  }

  abstract fetch(request: Request): Promise<Response>

  /**
   * Sends a request to the adjacent version and returns the response. The response body is uncompressed, so it can be read and
   * modified.
   */
  async next(request: Request): Promise<Response> {
    const client = serving.getStore()
    const passed = passedOn(request, client?.request)
    const asked = passed instanceof Promise ? await passed : passed
    if (client?.unread !== undefined && (this.#isNextNear ?? (await this.#findNext()))) {
      const answer = await this.#ask(asked)
      if (answer.body !== null) client.unread.push(answer.body)
      return new PassedResponse(answer)
    }
    return new PassedResponse(await forward(asked, (step) => this.context.delegate.http(step), { inner: true }))
  }

  /**
   * Like `next`, but replaces the JSON body of a successful response with the result of `convert`. The status and the headers
   * are kept, except for the headers that describe the original bytes. `convert` may edit the headers. Errors, redirects, 304s,
   * empty bodies and other content types are not converted. Integers beyond 2⁵³ are bigints, and other numbers are ordinary
   * numbers. Whatever `convert` does not change keeps its digits, its order and its character set.
   * @throws TypeError if a body with a JSON content type is not JSON, or if `convert` returns nothing
   */
  nextJson<Json>(request: Request, convert: (json: Json, headers: Headers) => unknown): Promise<Response> {
    return fetchConverted((asked) => this.next(asked), request, convert)
  }

  /**
   * Asks whether the adjacent version accepts direct requests. Code packed by earlier releases accepts only calls, and the same
   * may be true of third-party code.
   */
  async #findNext(): Promise<boolean> {
    this.#isNextNear = (await this.context.delegate.http({ step: 'accepts' }).catch(() => false)) === true
    return this.#isNextNear
  }

  #ask(request: HttpRequest): Promise<HttpResponse> {
    return new Promise((resolve, reject) => {
      const respond: Respond = (response) => {
        const { body } = response
        if (body === null || bytesOf(body) !== undefined) return void resolve(response)
        const read = new BodyInContext(body)
        resolve({ ...response, body: read })
        return read.over
      }
      this.context.delegate.http({ step: 'answer', request, respond }).catch(reject)
    })
  }

  http(step: Step): Promise<Value> {
    return step.step === 'answer' ? this.#serve(step.request, step.respond) : this.#tunnels.receive(step)
  }

  async #serve(request: HttpRequest, respond: Respond): Promise<undefined> {
    const unread: Body[] = []
    try {
      const answer = await this.#answer(request, unread)
      const { body } = answer
      const isKnown = body === null || body.length !== undefined || unread.includes(body)
      const taken = respond(isKnown ? answer : { ...answer, body: await wholeIfOneChunk(body, false) })
      if (taken !== undefined) await taken
    } finally {
      // Cancel the streams that user code left unread, for example because it only needed the headers. Fully buffered bodies
      // hold no resources.
      for (const body of unread) if (bytesOf(body) === undefined) body.cancel(new Error('the request has finished'))
    }
  }
}

/**
 * A body that is always read in the async context in which it was created. The body is read by another version, but the code
 * that produces its bytes may need the context of the original call.
 */
class BodyInContext implements Body {
  readonly #ended = Promise.withResolvers<void>()
  readonly over = this.#ended.promise
  readonly #body: Body
  readonly #inContext = AsyncLocalStorage.snapshot()

  constructor(body: Body) {
    this.#body = body
  }

  get length(): number | undefined {
    return this.#body.length
  }
  get trailers(): Body['trailers'] {
    return this.#body.trailers
  }

  async read(): Promise<Uint8Array | null> {
    try {
      const bytes = await this.#inContext(() => this.#body.read())
      if (bytes === null) this.#ended.resolve()
      return bytes
    } catch (error) {
      this.#ended.resolve()
      throw error
    }
  }

  cancel(reason: Error): void {
    this.#inContext(() => this.#body.cancel(reason))
    this.#ended.resolve()
  }
}

/** The client request that is currently being handled. */
interface Serving {
  request: ServedRequest
  /** The response bodies that the handler has received. It is undefined if the request arrived as a series of calls. */
  unread: Body[] | undefined
}

const serving = new AsyncLocalStorage<Serving>()
replaceResponseJson()

/**
 * Wraps a Fetch API handler so that it accepts and returns this project's HTTP messages.
 * @param unread collects the response bodies that the handler receives
 */
export const answerOf =
  (fetch: (request: Request) => Promise<Response>) =>
  async (received: HttpRequest, unread?: Body[]): Promise<HttpResponse> => {
    const request = new ServedRequest(received)
    const response = await serving.run({ request, unread }, () => currentSources.run(new JsonSources(), fetch, request))
    const passed = response instanceof PassedResponse ? response : undefined
    const untouched = passed?.passOn()
    return {
      status: response.status,
      reason: response.statusText,
      headers: passed?.unreadHeaders ?? [...response.headers],
      body: untouched === undefined ? bodyOf(response) : untouched
    }
  }
