/** Sends requests to one listener. It opens a connection for each request, and never retries. */
import { once } from 'node:events'
import { type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http'
import { text } from 'node:stream/consumers'

/** A request may wait for a whole migration and start, on a busy machine. */
const TIMEOUT_MS = 300_000

type Headers = Readonly<Record<string, string>>

export interface Reply {
  headers: IncomingHttpHeaders
  body: string
}

export class Http {
  /** The headers of every request, such as those of a login. */
  readonly headers: Record<string, string> = {}
  readonly #port: number
  readonly #host: string

  constructor(port: number, host = '127.0.0.1') {
    this.#host = host
    this.#port = port
  }

  /** @throws if the status is 400 or more */
  async send(method: string, path: string, body?: string | Uint8Array, headers: Headers = {}): Promise<Reply> {
    const sent = request({
      host: this.#host,
      port: this.#port,
      method,
      path,
      headers: { ...this.headers, ...headers },
      agent: false,
      signal: AbortSignal.timeout(TIMEOUT_MS)
    })
    sent.end(body)
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    // From here on, a broken connection is reported through the response.
    sent.on('error', (error) => response.destroy(error))
    const content = await text(response)
    if (response.statusCode! < 400) return { headers: response.headers, body: content }
    throw new Error(`${method} ${path}: status ${response.statusCode}: ${content.replace(/\s+/g, ' ').slice(0, 200)}`)
  }

  async get(path: string): Promise<string> {
    return (await this.send('GET', path)).body
  }

  async postJson<Result>(path: string, value: unknown): Promise<Result> {
    const { body } = await this.send('POST', path, JSON.stringify(value), { 'content-type': 'application/json' })
    return JSON.parse(body) as Result
  }

  /** Posts a form as a browser does when it uploads a file. */
  async postForm(path: string, fields: Readonly<Record<string, string | File>>): Promise<Reply> {
    const form = new FormData()
    for (const [name, value] of Object.entries(fields)) form.set(name, value)
    const encoded = new Response(form)
    const type = encoded.headers.get('content-type')!
    return await this.send('POST', path, new Uint8Array(await encoded.arrayBuffer()), { 'content-type': type })
  }
}

export const textFile = (text: string): File => new File([text], 'note.txt', { type: 'text/plain' })
