/**
 * An HTTP/1.1 client connection to a service, which carries at most one request at a time. We do not use Node's HTTP
 * client, because it takes five times as long for a small response and rejects responses that browsers and nginx accept.
 */
import type { Socket } from 'node:net'
import { type BodyReader, pairsIn, readResponseHead } from './framing.ts'
import {
  type Body,
  BytesBody,
  bytesOf,
  drained,
  endToEndHeaders,
  type Headers,
  type HttpRequest,
  type HttpResponse,
  lengthHeaders,
  signalOf,
  withoutTrailer
} from './message.ts'
import { lasting, type OnRead } from './reused-buffer.ts'
import { connectFailure, ignoreFailedWrites } from './service-address.ts'
import { StreamedBody } from './streamed-body.ts'

const METHOD = /^[!#$%&'*+.^_`|~0-9A-Za-z-]+$/
const TARGET = /^[\x21-\x7e\x80-\xff]+$/
const VALUE = /^[\t\x20-\x7e\x80-\xff]*$/
const EMPTY = Buffer.alloc(0)

/** Thrown when the service closes a reused connection, possibly before it received the request. */
export class StaleConnection extends Error {}

export interface ConnectionOwner {
  /** Called when the head of a response has arrived. */
  answers?(): void
  /** Called when the connection is ready for another request. If this callback is omitted, the connection is closed instead. */
  free?(): void
  closed?(): void
}

export class ServiceConnection {
  readonly #socket: Socket
  readonly #owner: ConnectionOwner
  #requests = 0
  #method = ''
  #answered: PromiseWithResolvers<HttpResponse> | null = null
  /** The part of a head that has arrived. */
  #partial: Buffer = EMPTY
  #reader: BodyReader | null = null
  #body: StreamedBody | null = null
  /** The request body, while it is still being sent. */
  #sending: Body | null = null
  #keepsAlive = false
  /** Whether the data of the last read is still referenced, so that its buffer cannot be reused. */
  #isBufferUsed = false

  constructor(connect: (onRead: OnRead) => Socket, owner: ConnectionOwner = {}) {
    const socket = connect((bytes) => {
      this.#isBufferUsed = false
      try {
        this.#receive(bytes)
      } catch (error) {
        this.destroy(error as Error)
      }
      return this.#isBufferUsed
    })
    this.#socket = socket
    this.#owner = owner
    socket.on('end', () => {
      // A body without a length or chunked framing is complete when the connection closes.
      if (this.#reader?.endsWithConnection === true) this.#endAnswer(false)
    })
    socket.on('error', (error) => this.#fail(connectFailure(error)))
    socket.on('close', () => {
      this.#fail(new Error('the program closed the connection'))
      owner.closed?.()
    })
    socket.resume()
  }

  /**
   * Sends a request and resolves when the head of the response has arrived.
   * @param keepsOpen Whether to ask the service to keep the connection open. The owner then closes it together with the
   * client's connection.
   * @throws StaleConnection, or another Error
   */
  request(request: HttpRequest, keepsOpen = false): Promise<HttpResponse> {
    const { method, target, headers, body } = request
    const isChunked = body !== null && (body.length === undefined || body.trailers !== undefined)
    const head = formatHead(method, target, isChunked ? headers : withoutTrailer(headers))
    const framing: Headers = isChunked ? [['Transfer-Encoding', 'chunked']] : lengthHeaders(method, body)
    const own = framing.map(([name, value]) => `${name}: ${value}\r\n`).join('')
    const text = `${head}${own}Connection: ${keepsOpen ? 'keep-alive' : 'close'}\r\n\r\n`
    const ending = keepsOpen ? request.signal : signalOf(request)
    const abort = (): void => this.destroy(new Error('the client has disconnected'))
    if (ending?.aborted) abort()
    ending?.addEventListener('abort', abort)
    this.#requests += 1
    this.#method = method
    this.#answered = Promise.withResolvers()
    const { promise } = this.#answered
    if (this.#socket.destroyed) this.#fail(new Error('the connection is closed'))
    // Use a single write. The service may respond and close the connection after the first write, and a second write would then
    // cause the response to be lost.
    else if (body === null) this.#socket.write(text, 'latin1')
    else {
      const bytes = bytesOf(body)
      if (bytes === undefined) void this.#send(text, body, isChunked)
      else this.#socket.write(Buffer.concat([Buffer.from(text, 'latin1'), bytes]))
    }
    return ending === undefined ? promise : promise.finally(() => ending.removeEventListener('abort', abort))
  }

  destroy(reason?: Error): void {
    if (reason !== undefined) this.#fail(reason, false)
    this.#socket.destroy()
  }

  async #send(head: string, body: Body, isChunked: boolean): Promise<void> {
    const socket = this.#socket
    this.#sending = body
    ignoreFailedWrites(socket)
    socket.write(head, 'latin1')
    try {
      for (let bytes = await body.read(); bytes !== null; bytes = await body.read()) {
        if (this.#sending !== body) return
        if (bytes.length === 0) continue
        if (isChunked) socket.write(`${bytes.length.toString(16)}\r\n`, 'latin1')
        socket.write(bytes)
        if (isChunked) socket.write('\r\n', 'latin1')
        if (socket.writableNeedDrain) await drained(socket)
      }
      if (this.#sending !== body) return
      if (isChunked) socket.write(`0\r\n${formatHeaders(body.trailers ?? [])}\r\n`, 'latin1')
      this.#sending = null
      if (this.#answered === null && this.#reader === null) this.#free()
    } catch (error) {
      this.destroy(error as Error)
    }
  }

  #stopSending(reason: Error): void {
    const body = this.#sending
    this.#sending = null
    body?.cancel(reason)
  }

  #fail(error: Error, mayBeStale = true): void {
    const isStale = mayBeStale && this.#requests > 1 && this.#partial.length === 0
    this.#answered?.reject(isStale ? new StaleConnection(error.message, { cause: error }) : error)
    this.#answered = null
    this.#body?.fail(error)
    this.#body = null
    this.#reader = null
    this.#stopSending(error)
  }

  #receive(piece: Buffer): void {
    if (this.#reader !== null) return this.#receiveBody(this.#reader, piece)
    // The service sent data although no request is pending.
    if (this.#answered === null) return void this.#socket.destroy()
    const bytes = this.#partial.length === 0 ? piece : Buffer.concat([this.#partial, piece])
    const found = readResponseHead(bytes, 0, this.#method)
    this.#partial = found !== undefined ? EMPTY : bytes === piece ? this.#lasting(bytes) : bytes
    if (found === undefined) return
    const rest = bytes.subarray(found.end)
    const { status, reason, text, hasBody, length, body: reader, keepsAlive } = found.response
    if (status === 101) throw new Error('the service switched protocols, but no upgrade was requested')
    if (status < 200) return rest.length > 0 ? this.#receive(rest) : undefined
    this.#keepsAlive = keepsAlive
    this.#owner.answers?.()
    const answered = this.#answered
    this.#answered = null
    const head = { status, reason, headers: pairsIn(text) }
    this.#reader = reader
    if (length !== undefined && rest.length >= length) {
      answered.resolve({ ...head, body: hasBody ? new BytesBody(this.#lasting(rest.subarray(0, length))) : null })
      return this.#endAnswer(rest.length === length)
    }
    const body = new StreamedBody(this.#socket, length, () => this.#socket.destroy())
    this.#body = body
    answered.resolve({ ...head, body })
    this.#receiveBody(reader, rest)
  }

  #lasting(bytes: Buffer): Buffer {
    const [lasts, isInBuffer] = lasting(bytes)
    this.#isBufferUsed ||= isInBuffer
    return lasts
  }

  #receiveBody(reader: BodyReader, bytes: Buffer): void {
    const end = reader.read(bytes, 0, (data) => this.#body!.push(this.#lasting(data)))
    if (reader.isOver) this.#endAnswer(end === bytes.length)
  }

  /** @param isExact Whether the received data ended exactly at the end of the response. */
  #endAnswer(isExact: boolean): void {
    this.#body?.end(this.#reader!.trailers)
    this.#body = null
    this.#reader = null
    if (!isExact) this.#keepsAlive = false
    // The service may still be reading the request body after it has responded.
    if (this.#sending === null || !this.#keepsAlive) this.#free()
  }

  #free(): void {
    const isFree = this.#keepsAlive && this.#owner.free !== undefined
    // Create the error only when it is needed, because creating an error costs more than the rest of this function.
    if (this.#sending !== null) this.#stopSending(new Error('the service stopped reading the body'))
    if (isFree) this.#owner.free!()
    else this.#socket.destroy()
  }
}

const formatHeaders = (headers: Headers): string => headers.map(([name, value]) => `${name}: ${value}\r\n`).join('')

/** Formats the request line and headers. @throws Error if they contain invalid characters, such as line breaks. */
function formatHead(method: string, target: string, headers: Headers): string {
  if (!METHOD.test(method) || !TARGET.test(target))
    throw new Error('the method or target of the request contains invalid characters')
  let text = `${method} ${target} HTTP/1.1\r\n`
  let hasHost = false
  for (const [name, value] of endToEndHeaders(headers)) {
    if (!METHOD.test(name) || !VALUE.test(value))
      throw new Error(`the request header ${name} contains invalid characters`)
    text += `${name}: ${value}\r\n`
    hasHost ||= name.length === 4 && name.toLowerCase() === 'host'
  }
  return hasHost ? text : `${text}Host: 127.0.0.1\r\n`
}
