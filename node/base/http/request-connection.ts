/**
 * Serves the requests on one connection sequentially (SPEC Y8). The other end is a peer's listener, which has already validated
 * the requests and enforces timeouts on its clients. Responses always use HTTP/1.1, and the listener converts them for older
 * clients.
 */
import { type Connection, readFrom } from './connection.ts'
import { type BodyReader, failureHeaders, pairsIn, readRequestHead } from './framing.ts'
import {
  type Body,
  BytesBody,
  bytesOf,
  type Client,
  drained,
  endToEndHeaders,
  type HttpRequest,
  type HttpResponse
} from './message.ts'
import { STATUS_CODES } from './node-http.ts'
import { HttpError, type Problem, problemResponse, serviceProblemOf, untranslatable, withholdCause } from './problem.ts'
import { lasting } from './reused-buffer.ts'
import { StreamedBody } from './streamed-body.ts'

/** Sends a response. Resolves when the client has accepted all of it. */
export type Respond = (response: HttpResponse) => Promise<void> | undefined
/** Handles a request. Resolves when all work for the request is finished. */
export type Responder = (request: HttpRequest, respond: Respond) => Promise<unknown>

/** The interval between the interim responses that test whether a client is still there after it has half-closed its connection. */
const PROBE_MS = 1_000
const HEAD_END = '\r\n\r\n'
const EMPTY = Buffer.alloc(0)
const ANSWERED = new Error('the response was sent before the request body had been read')

/** A client that is waiting for a response. */
class WaitingClient implements Client {
  readonly connection: AbortSignal
  #disconnected: AbortController | undefined
  #isGone = false

  constructor(connection: AbortSignal) {
    this.connection = connection
  }

  get disconnected(): AbortSignal {
    this.#disconnected ??= new AbortController()
    if (this.#isGone) this.#disconnected.abort()
    return this.#disconnected.signal
  }

  disconnect(): void {
    this.#isGone = true
    this.#disconnected?.abort()
  }
}

/**
 * Handles one request at a time. The next request starts only after the current request has been handled and its body has been
 * read to the end.
 */
export class RequestConnection {
  readonly #socket: Connection
  readonly #responder: Responder
  /** Received bytes that are not part of the current body and have not been parsed yet. */
  #unread: Buffer = EMPTY
  /** Parses the body of the current request, even after the response has been sent. */
  #reader: BodyReader | null = null
  #body: StreamedBody | null = null
  /** The client of the request that is being handled, or null between requests. */
  #client: WaitingClient | null = null
  #isAnswered = false
  readonly #closed = new AbortController()
  /** Whether the data of the last read is still referenced, so that its buffer cannot be reused. */
  #isBufferUsed = false
  #probe: NodeJS.Timeout | undefined

  /** @param accepted A connection from which nothing has been read. */
  constructor(accepted: Connection, responder: Responder) {
    const socket = readFrom(accepted, (_, bytes) => {
      this.#isBufferUsed = false
      try {
        this.#receive(bytes)
      } catch {
        // The listener never forwards malformed requests, so there is no need for an error response.
        socket.destroy()
      }
      return this.#isBufferUsed
    })
    this.#socket = socket
    this.#responder = responder
    socket.on('end', () => this.#onEnd())
    socket.on('error', () => undefined)
    socket.on('close', () => this.#onClose())
    socket.resume()
  }

  #lasting(bytes: Buffer): Buffer {
    const [lasts, isInBuffer] = lasting(bytes)
    this.#isBufferUsed ||= isInBuffer
    return lasts
  }

  #onClose(): void {
    clearInterval(this.#probe)
    const reason = new Error('the client has disconnected')
    this.#body?.fail(reason)
    this.#client?.disconnect()
    this.#closed.abort()
  }

  /**
   * Handles a half-close. The client may still be waiting for its response, or it may have disconnected. To find out which, we
   * send interim responses, which a waiting client ignores. If the client has disconnected, the connection is closed and the
   * next write fails.
   */
  #onEnd(): void {
    if (this.#client === null) return void this.#socket.destroySoon()
    if (this.#reader?.isOver === false) return void this.#socket.destroy()
    const probe = (): void => {
      if (!this.#isAnswered) this.#socket.write('HTTP/1.1 102 Processing\r\n\r\n')
    }
    probe()
    this.#probe = setInterval(probe, PROBE_MS).unref()
  }

  #receive(bytes: Buffer): void {
    const reader = this.#reader
    if (reader !== null && !reader.isOver) {
      const end = reader.read(bytes, 0, (data) => this.#body?.push(this.#lasting(data)))
      if (!reader.isOver) return
      this.#body?.end(reader.trailers)
      this.#body = null
      if (end < bytes.length) this.#unread = this.#lasting(bytes.subarray(end))
      if (this.#client === null) this.#next()
      return
    }
    this.#unread = this.#unread.length === 0 ? bytes : Buffer.concat([this.#unread, bytes])
    if (this.#client === null) this.#next()
    if (this.#unread.buffer === bytes.buffer) this.#unread = this.#lasting(this.#unread)
  }

  /** Starts handling the next request if its head has arrived. */
  #next(): void {
    const bytes = this.#unread
    if (bytes.length === 0) return
    const end = bytes.indexOf(HEAD_END)
    if (end === -1) return
    const head = readRequestHead(bytes.toString('latin1', 0, end + HEAD_END.length))
    const { method, target, text, length, body: reader, expects } = head
    const rest = bytes.subarray(end + HEAD_END.length)
    const problem = untranslatable(method, !reader.isOver, head.upgrade)
    const client = new WaitingClient(this.#closed.signal)
    this.#client = client
    this.#isAnswered = false
    this.#unread = EMPTY
    this.#reader = reader
    let body: Body | null = null
    if (length !== undefined && rest.length >= length) {
      reader.read(rest, 0)
      body = new BytesBody(this.#lasting(rest.subarray(0, length)))
      this.#unread = rest.subarray(length)
    } else if (!reader.isOver) {
      // Once the response has been sent, the rest of the body is read and discarded. Many clients read the response only after
      // they have sent everything.
      this.#body = new StreamedBody(this.#socket, length, () => this.#socket.resume())
      body = this.#body
      if (expects) this.#socket.write('HTTP/1.1 100 Continue\r\n\r\n')
      if (rest.length > 0) this.#receive(rest)
    } else this.#unread = rest
    const headers = endToEndHeaders(pairsIn(text))
    this.#answer({ method, target, headers, body, client }, problem).catch(() => this.#socket.destroy())
  }

  async #answer(request: HttpRequest, problem: Problem | undefined): Promise<void> {
    try {
      if (problem !== undefined) throw new HttpError(problem)
      await this.#responder(request, (response) => {
        if (this.#isAnswered) throw new Error('the request already has a response')
        this.#isAnswered = true
        return this.#send(request.method, response)
      })
      if (!this.#isAnswered) throw new Error('the handler did not send a response')
    } catch (error) {
      if (this.#isAnswered) return void this.#socket.destroy()
      this.#refuse(request.method, error)
    }
    clearInterval(this.#probe)
    if (this.#body === null) request.body?.cancel(ANSWERED)
    else this.#body.discard(ANSWERED)
    this.#client = null
    if (this.#socket.readableEnded) this.#socket.destroySoon()
    else if (this.#reader!.isOver) this.#next()
  }

  #refuse(method: string, error: unknown): void {
    const { shown, cause } = withholdCause(serviceProblemOf(error))
    // The extra headers let the listener count the object's failures, and log their causes.
    this.#socket.write(problemResponse(shown, method, failureHeaders(shown.title ?? 'Fault', cause)))
  }

  #send(method: string, { status, reason, headers, body }: HttpResponse): Promise<void> | undefined {
    const hasBody = method !== 'HEAD' && status !== 204 && status !== 304
    const whole = body === null || !hasBody ? EMPTY : bytesOf(body)
    const length = whole?.length ?? (body?.trailers === undefined ? body?.length : undefined)
    let text = `HTTP/1.1 ${status} ${reason || (STATUS_CODES[status] ?? '')}\r\n`
    for (const [name, value] of endToEndHeaders(headers, method))
      if (length === undefined || !/^trailer$/i.test(name) || !hasBody) text += `${name}: ${value}\r\n`
    if (!hasBody) text += '\r\n'
    else text += length === undefined ? 'Transfer-Encoding: chunked\r\n\r\n' : `Content-Length: ${length}\r\n\r\n`
    if (whole === undefined) return this.#sendBody(text, body!, length === undefined)
    this.#write(text, whole)
    return this.#socket.writableNeedDrain ? drained(this.#socket) : undefined
  }

  async #sendBody(head: string, body: Body, isChunked: boolean): Promise<void> {
    const socket = this.#socket
    // Send the head immediately, because the first bytes of an event stream may come much later.
    socket.write(head, 'latin1')
    try {
      for (let bytes = await body.read(); bytes !== null; bytes = await body.read()) {
        if (bytes.length === 0) continue
        if (isChunked) this.#writeChunk(bytes)
        else socket.write(bytes)
        if (socket.writableNeedDrain) await drained(socket)
        if (socket.destroyed) throw new Error('the client has disconnected')
      }
      const lines = (body.trailers ?? []).map(([name, value]) => `${name}: ${value}\r\n`)
      if (isChunked) socket.write(`0\r\n${lines.join('')}\r\n`, 'latin1')
    } catch (error) {
      body.cancel(error as Error)
      throw error
    }
  }

  #writeChunk(bytes: Uint8Array): void {
    this.#socket.cork()
    this.#socket.write(`${bytes.length.toString(16)}\r\n`, 'latin1')
    this.#socket.write(bytes)
    this.#socket.write('\r\n', 'latin1')
    this.#socket.uncork()
  }

  /** Sends the head and body in a single write, so that the listener can forward them in one packet. */
  #write(head: string, body: Uint8Array): void {
    const bytes = Buffer.allocUnsafe(head.length + body.length)
    bytes.write(head, 'latin1')
    bytes.set(body, head.length)
    this.#socket.write(bytes)
  }
}
