/**
 * Parses the framing of HTTP/1 messages (RFC 9112, SPEC Y8): where the head and the body end, and which headers are hop-by-hop.
 * Requests are parsed strictly, because an ambiguous request could be used to smuggle a second request. Responses are parsed as
 * leniently as nginx parses them, because clients that connect to the service directly also accept irregular responses.
 */
import { type Headers, tokensIn, trimSpace } from './message.ts'

/** The maximum size of a message's head. The same limit applies separately to its trailers. */
export const MAX_HEAD_BYTES = 64 * 1024
/** The maximum length of a chunk-size line, in bytes. */
const MAX_SIZE_LINE = 4096

/** Thrown for a malformed or ambiguous message. `status` is the status code to send to the client. */
export class FramingError extends Error {
  readonly status: number
  constructor(message: string, status = 400) {
    super(message)
    this.status = status
  }
}

export type ForeignProtocol = 'HTTP/2' | 'TLS'

/** The client does not speak HTTP/1. */
export class ProtocolError extends FramingError {
  readonly protocol: ForeignProtocol
  constructor(protocol: ForeignProtocol) {
    super(`it uses ${protocol}, and this listener accepts only unencrypted HTTP/1`, protocol === 'TLS' ? 400 : 505)
    this.protocol = protocol
  }
}

const TOKEN = "[!#$%&'*+.^_`|~0-9A-Za-z-]+"
const FIELDS = `((?:${TOKEN}:[\\t\\x20-\\x7e\\x80-\\xff]*\\r\\n)*)\\r\\n$`
const REQUEST = new RegExp(`^(${TOKEN}) ([\\x21-\\x7e\\x80-\\xff]+) HTTP/(\\d\\.\\d)\\r\\n${FIELDS}`)
/** A host with an optional port (RFC 3986, 3.2.2). */
const HOST = /^(?:\[[\w.:%~-]+\]|[\w.~!$&'()*+,;=%-]*)(?::\d*)?$/
/** The type of the first record that a TLS client sends. */
const TLS_HANDSHAKE = 0x16
const RESPONSE = new RegExp(`^HTTP/1\\.([01]) ([1-9]\\d\\d)( [\\t\\x20-\\x7e\\x80-\\xff]*)?\\r\\n${FIELDS}`)
/** The headers that affect framing or are hop-by-hop. */
const NOTED: ReadonlySet<string> = new Set([
  ...['host', 'content-length', 'transfer-encoding', 'expect'],
  ...['connection', 'keep-alive', 'proxy-connection', 'te', 'upgrade']
])
const NOTED_LENGTHS: boolean[] = Array.from({ length: 18 }, (_, length) =>
  [...NOTED].some((name) => name.length === length)
)
const HEAD_END = '\r\n\r\n'
const TRAILER = new RegExp(`^${TOKEN}:[\\t\\x20-\\x7e\\x80-\\xff]*$`)
const CHUNK_SIZE = /^0*([0-9a-f]{1,13})(?:[\t ]*;[\t\x20-\x7e\x80-\xff]*)?$/i
/** Lenient patterns for responses. Forwarded text still must not contain a NUL or a CR. */
const LOOSE_END = /\n\r?\n/
const LOOSE_FIELD = /^([^\0-\x20\x7f:]+)[\t ]*:([^\0\r]*)$/
const LOOSE_SIZE = /^[\t ]*0*([0-9a-f]{1,13})[\t ]*(?:;[^\0\r]*)?$/i

interface Fields {
  /** The headers to forward, unchanged and in their original order. */
  text: string
  host: string | undefined
  length: number | undefined
  /** The value of `transfer-encoding` in lower case, or an empty string if the header is absent. */
  coding: string
  /** The names that are listed in the `connection` header, in lower case. */
  connection: Set<string>
  upgrade: string | undefined
  /** Whether the client accepts trailers. */
  hasTrailers: boolean
  /** Whether the client waits for `100 Continue` before it sends the body. */
  expects: boolean
  /** Whether a duplicate `content-length` header is rejected even if the values match. */
  readonly isStrict: boolean
}

/** The two most common values of `connection`. These sets are shared and must not be modified. */
const NO_NAMES = new Set<string>()
const KEEP_ALIVE = new Set(['keep-alive'])

function readFields(text: string, isStrict: boolean): Fields {
  const fields: Fields = {
    text,
    host: undefined,
    length: undefined,
    coding: '',
    connection: NO_NAMES,
    upgrade: undefined,
    hasTrailers: false,
    expects: false,
    isStrict
  }
  let kept = ''
  let from = 0
  for (let at = 0; at < text.length;) {
    const colon = text.indexOf(':', at)
    const end = text.indexOf('\r\n', colon) + 2
    // Most headers can be ruled out by the length of their name alone.
    if (NOTED_LENGTHS[colon - at] === true) {
      const name = text.slice(at, colon).toLowerCase()
      if (NOTED.has(name) && !note(fields, name, trimSpace(text.slice(colon + 1, end - 2)))) {
        kept += text.slice(from, at)
        from = end
      }
    }
    at = end
  }
  if (from > 0) fields.text = kept + text.slice(from)
  if (fields.connection !== NO_NAMES && fields.connection !== KEEP_ALIVE) {
    // Headers listed in `connection` are hop-by-hop and must not be forwarded.
    const named = [...fields.connection].filter((name) => !NEVER_NAMED.has(name))
    if (named.length > 0) fields.text = without(fields.text, named)
  }
  return fields
}

/** Records a header in `fields`, and returns whether the header should be forwarded. */
function note(fields: Fields, name: string, value: string): boolean {
  switch (name) {
    case 'host':
      if (fields.host !== undefined) throw new FramingError('it has two "Host" headers')
      fields.host = value
      return true
    case 'content-length': {
      if (!/^0*\d{1,15}$/.test(value)) throw new FramingError('its "Content-Length" is not a number')
      const isFirst = fields.length === undefined
      if (!isFirst && (fields.isStrict || fields.length !== Number(value)))
        throw new FramingError('it has two "Content-Length" headers')
      fields.length = Number(value)
      return isFirst
    }
    case 'transfer-encoding':
      fields.coding = fields.coding === '' ? value.toLowerCase() : `${fields.coding}, ${value.toLowerCase()}`
      if (fields.coding === '') throw new FramingError('its "Transfer-Encoding" is empty')
      return true
    case 'expect':
      fields.expects ||= tokensIn(value).includes('100-continue')
      return true
    case 'connection':
      if (value === 'keep-alive' && fields.connection === NO_NAMES) fields.connection = KEEP_ALIVE
      else {
        if (fields.connection === NO_NAMES || fields.connection === KEEP_ALIVE)
          fields.connection = new Set(fields.connection)
        for (const token of tokensIn(value)) fields.connection.add(token)
      }
      return false
    case 'te':
      fields.hasTrailers ||= /\btrailers\b/i.test(value)
      return false
    case 'upgrade':
      fields.upgrade = value
      return false
    default:
      return false
  }
}

/**
 * Headers that are not removed even if the `connection` header lists them, because they frame the message, are required, or are
 * handled separately.
 */
const NEVER_NAMED = new Set(['', 'close', 'keep-alive', 'upgrade', 'te', 'host', 'content-length', 'transfer-encoding'])

/** Removes headers from the text of a head in a single pass. @param names The header names, in lower case. */
export function without(text: string, names: readonly string[]): string {
  const removed = new Set(names)
  const lines = text.split('\r\n')
  return lines.filter((line) => !removed.has(line.slice(0, Math.max(0, line.indexOf(':'))).toLowerCase())).join('\r\n')
}

/** Parses the headers in the text of a head into name-value pairs. */
export function pairsIn(text: string): Headers {
  const pairs: Headers = []
  for (let at = text.indexOf('\r\n') + 2; at < text.length;) {
    const colon = text.indexOf(':', at)
    const end = text.indexOf('\r\n', at)
    if (colon === -1 || end === at) break
    pairs.push([text.slice(at, colon), trimSpace(text.slice(colon + 1, end))])
    at = end + 2
  }
  return pairs
}

export interface RequestHead {
  method: string
  /** The length of the body, if it was declared. */
  length: number | undefined
  /** The target as the client sent it, except that an absolute URL is reduced to its path and query. */
  target: string
  /** The `Host` header as the client sent it. */
  host: string | undefined
  /** The head to forward to the service. */
  text: string
  body: BodyReader
  /** The protocol that the client wants to upgrade to. */
  upgrade: string | undefined
  /** Whether the connection stays open after the response. An HTTP/1.0 client (`isOld`) must be told so explicitly. */
  keepsAlive: boolean
  isOld: boolean
  /** Whether the client waits for `100 Continue` before it sends the body. */
  expects: boolean
}

/** Skips the empty lines that a client may send before a request (RFC 9112, 2.2). */
export function withoutEmptyLines(bytes: Buffer): Buffer {
  let at = 0
  while (bytes[at] === 13 && bytes[at + 1] === 10) at += 2
  return at === 0 ? bytes : bytes.subarray(at)
}

/**
 * Returns the length of a request's head including the empty line, or undefined if the head is incomplete.
 * @param bytes The received data, starting at the beginning of the request.
 * @throws FramingError if the head can never become valid.
 */
export function requestHeadLength(bytes: Buffer): number | undefined {
  if (bytes[0] === TLS_HANDSHAKE) throw new ProtocolError('TLS')
  const end = bytes.indexOf(HEAD_END)
  if (end !== -1 && end <= MAX_HEAD_BYTES) return end + HEAD_END.length
  if (bytes.length >= MAX_HEAD_BYTES + HEAD_END.length) {
    if (bytes.subarray(0, MAX_HEAD_BYTES).includes(10)) throw new FramingError('its head is too long', 431)
    throw new FramingError('its target is too long', 414)
  }
  for (let at = bytes.indexOf(10); at !== -1; at = bytes.indexOf(10, at + 1))
    if (bytes[at - 1] !== 13) throw new FramingError('a line does not end in CR LF')
  return undefined
}

/** Parses and validates the head of a request. @param text The complete head, including the empty line. @throws FramingError */
export function readRequestHead(text: string): RequestHead {
  const match = REQUEST.exec(text)
  if (match === null) throw new FramingError('its first line or a header is malformed')
  const [, method, whole, version, lines] = match as unknown as [string, string, string, string, string]
  if (version === '2.0') throw new ProtocolError('HTTP/2')
  if (version[0] !== '1') throw new FramingError(`HTTP/${version} is not supported; use HTTP/1.1`, 505)
  // A higher minor version is treated as the highest version that we know (RFC 9110, 2.5).
  const isOld = version === '1.0'
  const { host, length, coding, connection, upgrade, hasTrailers, expects, text: kept } = readFields(lines, true)
  if (host === undefined && !isOld) throw new FramingError('it has no "Host" header')
  if (host !== undefined && !HOST.test(host)) throw new FramingError('its "Host" header is malformed')
  if (coding !== '' && length !== undefined)
    throw new FramingError('it has both a "Content-Length" and a "Transfer-Encoding"')
  if (coding !== '' && isOld) throw new FramingError('HTTP/1.0 has no "Transfer-Encoding"')
  if (coding !== '' && coding !== 'chunked') throw codingError(coding)
  const { target, authority } = readTarget(method, whole)
  // The host in the target overrides the header (RFC 9112, 3.2.2).
  const passed = authority === undefined ? kept : `Host: ${authority}\r\n${without(kept, ['host'])}`
  // Ignore upgrades to HTTP/2, because we could not check the requests on such a connection.
  const wanted = connection.has('upgrade') && !isOld && !/\bh2c?\b/i.test(upgrade ?? '') ? upgrade : undefined
  const keepsAlive = isOld ? connection.has('keep-alive') : !connection.has('close')
  const names = [...(wanted === undefined ? [] : ['Upgrade']), ...(hasTrailers ? ['TE'] : [])]
  if (isOld && keepsAlive) names.push('keep-alive')
  const own = names.length === 0 ? '' : `Connection: ${names.join(', ')}\r\n`
  const more = `${hasTrailers ? 'TE: trailers\r\n' : ''}${wanted === undefined ? '' : `Upgrade: ${wanted}\r\n`}${own}`
  return {
    method,
    length,
    target,
    host,
    text: `${method} ${target} HTTP/1.${isOld ? 0 : 1}\r\n${passed}${more}\r\n`,
    body: new BodyReader(coding === 'chunked' ? 'chunked' : (length ?? 0)),
    upgrade: wanted,
    keepsAlive,
    isOld,
    // HTTP/1.0 has no interim responses (RFC 9110, 10.1.1).
    expects: expects && !isOld
  }
}

/**
 * Returns the error for a transfer coding other than plain `chunked`. If the last coding is not `chunked`, the body has no
 * known end (RFC 9112, 6.3). Other combinations are valid but unsupported (6.1).
 */
function codingError(coding: string): FramingError {
  const codings = tokensIn(coding)
  if (codings.indexOf('chunked') === codings.length - 1 && !codings.includes(''))
    return new FramingError(`"Transfer-Encoding: ${coding}" is not supported`, 501)
  return new FramingError('its "Transfer-Encoding" does not end in a single "chunked"')
}

/** Parses any of the four forms of a request target (RFC 9112, 3.2). `authority` is set only if the target is an absolute URL. */
function readTarget(method: string, whole: string): { target: string; authority?: string } {
  if (whole[0] === '/' || method === 'CONNECT' || (method === 'OPTIONS' && whole === '*')) return { target: whole }
  const [, authority, rest] = /^https?:\/\/([^/?#:][^/?#]*)(.*)$/is.exec(whole) ?? []
  if (authority === undefined || rest === undefined || !HOST.test(authority))
    throw new FramingError('its target is neither a path nor an HTTP URL')
  if (method === 'OPTIONS' && rest === '') return { target: '*', authority }
  return { target: rest[0] === '/' ? rest : `/${rest}`, authority }
}

export interface ResponseHead {
  status: number
  /** Reason phrase. */
  reason: string
  /** The status line and headers, without hop-by-hop headers and without the final empty line. */
  text: string
  /** Whether the response is allowed to have a body. This cannot be inferred from a length of 0. */
  hasBody: boolean
  /** The length of the body, if it was declared. */
  length: number | undefined
  /** The value of `transfer-encoding` in lower case, or an empty string if the header is absent. */
  coding: string
  body: BodyReader
  /** Whether the service keeps the connection open. */
  keepsAlive: boolean
  /** The protocol that the service switches to or requires. */
  upgrade: string | undefined
  /** The name of the error, if a simulation object responded with an error. */
  failure: string | undefined
  /** The message of that error, if it is withheld from the client. */
  cause: string | undefined
}

/** The header in which a simulation object reports the name of its error to the peer's listener. It is not forwarded to clients. */
const ERROR_HEADER = 'upstart-error'
/** Like `ERROR_HEADER`, for the message of the error in base64url. */
const CAUSE_HEADER = 'upstart-cause'
const MAX_CAUSE_LENGTH = 2_000

/** Returns the headers that `failure` and `cause` are read from. The header `connection` names them, so they stop at the listener. */
export function failureHeaders(name: string, cause: string | undefined): Record<string, string> {
  const headers: Record<string, string> = { [ERROR_HEADER]: name }
  if (cause !== undefined) headers[CAUSE_HEADER] = Buffer.from(cause.slice(0, MAX_CAUSE_LENGTH)).toString('base64url')
  return { connection: Object.keys(headers).join(', '), ...headers }
}

/** Whether the response is an event stream. Such a stream never ends by itself, and its client reconnects if it is closed. */
export const isEventStream = ({ text }: ResponseHead): boolean => /^content-type:[\t ]*text\/event-stream/im.test(text)

/**
 * Parses the head of a response that starts at offset `from`.
 * @param method The method of the request.
 * @returns The head and the offset just past its empty line, or undefined if the head is incomplete.
 * @throws FramingError
 */
export function readResponseHead(
  bytes: Buffer,
  from: number,
  method: string
): { response: ResponseHead; end: number } | undefined {
  const end = bytes.indexOf(HEAD_END, from)
  const strict = end === -1 ? null : RESPONSE.exec(bytes.toString('latin1', from, end + HEAD_END.length))
  if (strict !== null) {
    const [, minor, code, reason, lines] = strict as unknown as [string, string, string, string | undefined, string]
    return { response: responseOf({ minor, code, reason, lines }, method), end: end + HEAD_END.length }
  }
  const text = bytes.toString('latin1', from, from + MAX_HEAD_BYTES + 1)
  // Fail early if the service does not speak HTTP, instead of waiting for the end of a head that never comes.
  if (!text.startsWith('HTTP/1.') && !'HTTP/1.'.startsWith(text))
    throw new FramingError('it does not start with an HTTP/1 status line')
  const found = LOOSE_END.exec(text)
  if (found !== null) {
    const response = responseOf(looseParts(text.slice(0, found.index)), method)
    return { response, end: from + found.index + found[0].length }
  }
  if (text.length > MAX_HEAD_BYTES) throw new FramingError('its head is too long')
  return undefined
}

interface ResponseParts {
  minor: string
  code: string
  /** The reason phrase, including the leading space. */
  reason: string | undefined
  /** The header lines, each with its line ending. */
  lines: string
}

/** Parses a head leniently, accepting bare LF line endings, folded lines and whitespace before the colon. */
function looseParts(head: string): ResponseParts {
  const [first, ...fields] = head.replaceAll(/\r?\n[\t ]+/g, ' ').split(/\r?\n/)
  const [, minor, code, reason] = /^HTTP\/1\.([01]) +([1-9]\d\d)( [^\0\r]*)?$/.exec(first!.replace(/\r$/, '')) ?? []
  if (minor === undefined || code === undefined) throw new FramingError('its first line is malformed')
  const lines = fields.map((line) => {
    const [, name, value] = LOOSE_FIELD.exec(line.replace(/\r$/, '')) ?? []
    if (name === undefined) throw new FramingError('a header is malformed')
    return `${name}:${value}\r\n`
  })
  return { minor, code, reason, lines: lines.join('') }
}

function responseOf({ minor, code, reason = ' ', lines }: ResponseParts, method: string): ResponseHead {
  const { length, coding: named, connection, upgrade, text } = readFields(lines, false)
  const coding = named === 'identity' ? '' : named
  const status = Number(code)
  const isBodiless = method === 'HEAD' || status < 200 || status === 204 || status === 304
  const isChunked = /(?:^|[, \t])chunked$/.test(coding)
  const framing = isBodiless ? 0 : isChunked ? 'chunked' : coding === '' ? (length ?? 'until close') : 'until close'
  // `transfer-encoding` overrides `content-length` (RFC 9112, "Message Body Length"). Drop the length in case the next
  // recipient does not follow that rule.
  const passed = coding !== '' && length !== undefined ? without(text, ['content-length']) : text
  return {
    status,
    reason: reason.slice(1),
    text: `HTTP/1.1 ${code}${reason}\r\n${passed}`,
    hasBody: !isBodiless,
    coding,
    length: typeof framing === 'number' ? framing : undefined,
    body: new BodyReader(framing, false),
    failure: connection.has(ERROR_HEADER) ? failureIn(lines) : undefined,
    cause: connection.has(CAUSE_HEADER) ? causeIn(lines) : undefined,
    keepsAlive: framing !== 'until close' && (minor === '1' ? !connection.has('close') : connection.has('keep-alive')),
    upgrade
  }
}

const failureIn = (lines: string): string | undefined => /^upstart-error:[\t ]*(\w+)/im.exec(lines)?.[1]

function causeIn(lines: string): string | undefined {
  const encoded = /^upstart-cause:[\t ]*([\w-]+)/im.exec(lines)?.[1]
  return encoded && Buffer.from(encoded, 'base64url').toString().slice(0, MAX_CAUSE_LENGTH)
}

/** An incremental parser that finds the end of a body and strips its chunked framing. The input may be split at any byte. */
export class BodyReader {
  isOver: boolean
  /** Whether the body ends only when the connection closes. */
  readonly endsWithConnection: boolean
  /** What the parser expects next. `gap` is the line ending after a chunk's data. */
  #part: 'data' | 'size' | 'gap' | 'trailers'
  /** The number of data bytes remaining in the body or the current chunk. */
  #left: number
  readonly #isChunked: boolean
  /** The part of the current line that has been received so far. */
  #line = ''
  #trailerBytes = 0
  readonly #isStrict: boolean
  /** The trailers, which are available once the body is complete. */
  readonly trailers: Headers = []

  constructor(framing: number | 'chunked' | 'until close', isStrict = true) {
    this.#isStrict = isStrict
    this.#isChunked = framing === 'chunked'
    this.endsWithConnection = framing === 'until close'
    this.#left = typeof framing === 'number' ? framing : this.#isChunked ? 0 : Number.POSITIVE_INFINITY
    this.#part = this.#isChunked ? 'size' : 'data'
    this.isOver = framing === 0
  }

  /**
   * The text that would terminate the body cleanly at this point, or undefined if the body cannot end here and the connection
   * has to be reset.
   */
  get ending(): string | undefined {
    if (this.endsWithConnection) return ''
    return this.#isChunked && this.#part === 'size' && this.#line === '' ? '0\r\n\r\n' : undefined
  }

  /**
   * Consumes body bytes from `piece`, starting at offset `from`.
   * @param take Receives the data without its framing.
   * @returns The offset just past the last byte of `piece` that belongs to the body.
   * @throws FramingError
   */
  read(piece: Buffer, from: number, take?: (data: Buffer) => void): number {
    let at = from
    while (at < piece.length && !this.isOver) {
      if (this.#part !== 'data') {
        at = this.#readLine(piece, at)
        continue
      }
      const bytes = Math.min(this.#left, piece.length - at)
      take?.(piece.subarray(at, at + bytes))
      at += bytes
      this.#left -= bytes
      if (this.#left > 0) continue
      if (this.#isChunked) this.#part = 'gap'
      else this.isOver = true
    }
    return at
  }

  #readLine(piece: Buffer, at: number): number {
    const end = piece.indexOf(10, at)
    this.#line += piece.toString('latin1', at, end === -1 ? piece.length : end)
    const max = this.#part === 'trailers' ? MAX_HEAD_BYTES - this.#trailerBytes : MAX_SIZE_LINE
    if (this.#line.length > max) throw new FramingError('a line of its body is too long')
    if (end === -1) return piece.length
    const hasReturn = this.#line.endsWith('\r')
    if (!hasReturn && this.#isStrict) throw new FramingError('a line of its body does not end in CR LF')
    const line = hasReturn ? this.#line.slice(0, -1) : this.#line
    this.#line = ''
    this.#onLine(line)
    return end + 1
  }

  #onLine(line: string): void {
    if (this.#part === 'gap') {
      if (line !== '') throw new FramingError('a chunk is longer than its declared size')
      this.#part = 'size'
    } else if (this.#part === 'size') {
      const size = (this.#isStrict ? CHUNK_SIZE : LOOSE_SIZE).exec(line)?.[1]
      if (size === undefined) throw new FramingError('the size of a chunk is malformed')
      this.#left = Number.parseInt(size, 16)
      this.#part = this.#left === 0 ? 'trailers' : 'data'
    } else if (line === '') this.isOver = true
    else {
      this.#trailerBytes += line.length + 2
      if (!(this.#isStrict ? TRAILER : LOOSE_FIELD).test(line)) throw new FramingError('a trailer is malformed')
      const colon = line.indexOf(':')
      this.trailers.push([trimSpace(line.slice(0, colon)), trimSpace(line.slice(colon + 1))])
    }
  }
}
