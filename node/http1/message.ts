/**
 * HTTP messages as they were received (SPEC Y8). The classes of `fetch` normalise targets and join repeated headers, and have no place for
 * lengths and trailers, so these messages travel between peers, and only simulation objects see a `Request`.
 */
import type { Writable } from 'node:stream'

export type Headers = [name: string, value: string][]

export interface HttpRequest {
  method: string
  /** Path and query as the client wrote them. */
  target: string
  headers: Headers
  body: Body | null
  /** Aborted when the answer is not wanted any more. It is not either when the client disconnects. */
  signal?: AbortSignal | undefined
  /** For whom the request is made. Undefined if its connection is not known. */
  client?: Client | undefined
}

export interface Client {
  /** Aborted when its connection closes, on which it may send further requests. */
  readonly connection: AbortSignal
  /** Aborted when it disconnects before its request is over. Made when it is asked for, since it takes longer than most code. */
  readonly disconnected: AbortSignal
}

/** Aborted when the answer is not wanted any more, for whatever reason. */
export function signalOf({ signal, client }: HttpRequest): AbortSignal | undefined {
  if (signal === undefined || client === undefined) return signal ?? client?.disconnected
  return AbortSignal.any([signal, client.disconnected])
}

export interface HttpResponse {
  status: number
  /** Reason phrase. */
  reason: string
  headers: Headers
  body: Body | null
}

export interface Body {
  /** As the sender declared it; undefined for a body in chunks. */
  readonly length: number | undefined
  /** The next bytes, at once if they are there; null after the last. Not called again before the promise is settled. */
  read(): Uint8Array | null | Promise<Uint8Array | null>
  /** The reader needs no more: for it the body ends here. */
  cancel(reason: Error): void
  /** Known when `read` has returned null. */
  readonly trailers?: Headers | undefined
}

const isSpace = (code: number): boolean => code === 32 || code === 9

/**
 * Removes the spaces and tabs around a field value (RFC 9110, 5.5). `String.trim` would also remove 0xA0, which is the last byte of
 * many characters in UTF-8, and which must not make `chunked` out of a coding that the service reads as another one.
 */
export function trimSpace(text: string): string {
  let [from, end] = [0, text.length]
  while (from < end && isSpace(text.charCodeAt(from))) from += 1
  while (end > from && isSpace(text.charCodeAt(end - 1))) end -= 1
  return text.slice(from, end)
}

/** The elements of a list in a field value, in lower case (RFC 9110, 5.6.1). */
export const tokensIn = (value: string): string[] => value.toLowerCase().split(',').map(trimSpace)

/** Headers about one connection. Those that frame a body are made again by each sender. */
const HOP_HEADERS: ReadonlySet<string> = new Set([
  ...['connection', 'keep-alive', 'proxy-connection', 'transfer-encoding', 'upgrade', 'content-length']
])

/** The headers to pass on, without those that `Connection` names. An answer to HEAD keeps the length that its body would have. */
export function endToEndHeaders(headers: Headers, method = ''): Headers {
  let named: string[] = []
  for (const [name, value] of headers)
    if (name.length === 10 && name.toLowerCase() === 'connection') named = named.concat(tokensIn(value))
  return headers.filter(([name, value]) => {
    const lower = name.toLowerCase()
    // Each receiver of a request tells its own sender to continue.
    if (lower === 'expect') return !tokensIn(value).includes('100-continue')
    if (lower === 'te') return /\btrailers\b/i.test(value)
    return (!HOP_HEADERS.has(lower) && !named.includes(lower)) || (method === 'HEAD' && lower === 'content-length')
  })
}

/** Only a body in chunks can have trailers, and their announcement. */
export const withoutTrailer = (headers: Headers): Headers => headers.filter(([name]) => !/^trailer$/i.test(name))

/** Event streams do not end by themselves, and their clients reconnect. */
export const isEndless = (headers: Headers): boolean =>
  headers.some(([name, value]) => /^content-type$/i.test(name) && /^text\/event-stream/i.test(value))

/** Whether an answer has no body. */
export const isBodiless = (method: string, status: number): boolean =>
  method === 'HEAD' || status === 204 || status === 205 || status === 304

export class BytesBody implements Body {
  readonly bytes: Uint8Array
  readonly trailers: Headers | undefined
  #isRead = false
  constructor(bytes: Uint8Array, trailers?: Headers) {
    this.bytes = bytes
    this.trailers = trailers
  }
  get length(): number {
    return this.bytes.length
  }
  read(): Uint8Array | null {
    if (this.#isRead || this.bytes.length === 0) return null
    this.#isRead = true
    return this.bytes
  }
  cancel(): void {
    this.#isRead = true
  }
}

/**
 * The bytes of a body that is there as a whole, and has no trailers. It may be an object of another copy of this module, since each version
 * of an object brings its own.
 */
export const bytesOf = (body: Body): Uint8Array | undefined =>
  body.trailers === undefined ? (body as Partial<BytesBody>).bytes : undefined

/** The length of a request. These methods need none without a body; for others services expect it. */
export function lengthOf(method: string, body: Body | null): Headers {
  if (body === null && ['GET', 'HEAD', 'DELETE', 'OPTIONS'].includes(method)) return []
  return [['Content-Length', String(body?.length ?? 0)]]
}

/** Resolves when more can be written, or when the stream is closed. */
export function drained(stream: Writable): Promise<void> {
  return new Promise((resolve) => {
    if (stream.destroyed) return resolve()
    const done = (): void => {
      stream.off('drain', done).off('close', done)
      resolve()
    }
    stream.on('drain', done).on('close', done)
  })
}
