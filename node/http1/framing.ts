/**
 * The framing of HTTP/1 messages (RFC 9112) for all that receive them (SPEC Y8): where a head and a body end, and which headers are about
 * one connection only. Requests are read strictly, since one that two readers understand differently can hide another. Answers are read
 * as nginx does, since clients that ask the service directly get them, too.
 */
import { type Headers, tokensIn, trimSpace } from './message.ts'

/** Longest head, and longest trailers of a body, bytes. */
export const MAX_HEAD_BYTES = 64 * 1024
/** Longest line with the size of a chunk, bytes. */
const MAX_SIZE_LINE = 4096

/** A message that has no single meaning. `status` is the answer to a client that sent it. */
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
/** The headers that decide about framing, or that are about one connection. */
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
/** The same in answers. No text that passes on may hold a NUL or a CR. */
const LOOSE_END = /\n\r?\n/
const LOOSE_FIELD = /^([^\0-\x20\x7f:]+)[\t ]*:([^\0\r]*)$/
const LOOSE_SIZE = /^[\t ]*0*([0-9a-f]{1,13})[\t ]*(?:;[^\0\r]*)?$/i

interface Fields {
  /** The headers to pass on, unchanged and in their order. */
  text: string
  host: string | undefined
  length: number | undefined
  /** The codings of `transfer-encoding`, in lower case; empty if there is none. */
  coding: string
  /** The names in `connection`, in lower case. */
  connection: Set<string>
  upgrade: string | undefined
  /** The client accepts trailers. */
  hasTrailers: boolean
  /** The client sends its body only after an answer `100`. */
  expects: boolean
  /** A length that is repeated is refused. */
  readonly isStrict: boolean
}

/** What most messages say of their connection. These two sets are shared, and never change. */
const [NO_NAMES, KEEP_ALIVE] = [new Set<string>(), new Set(['keep-alive'])]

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
  for (let at = 0; at < text.length; ) {
    const colon = text.indexOf(':', at)
    const end = text.indexOf('\r\n', colon) + 2
    // Most headers are told apart by the length of their names.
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
    // A header that `connection` names is for the next host only.
    const named = [...fields.connection].filter((name) => !NEVER_NAMED.has(name))
    if (named.length > 0) fields.text = without(fields.text, named)
  }
  return fields
}

/** @returns whether the header is passed on */
function note(fields: Fields, name: string, value: string): boolean {
  switch (name) {
    case 'host':
      if (fields.host !== undefined) throw new FramingError('it has two "Host" headers')
      fields.host = value
      return true
    case 'content-length': {
      if (!/^0*\d{1,15}$/.test(value)) throw new FramingError('its "Content-Length" is no number')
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

/** Headers that frame the message, or that every request needs: `connection` cannot remove them. */
const NEVER_NAMED = new Set(['', 'close', 'keep-alive', 'upgrade', 'te', 'host', 'content-length', 'transfer-encoding'])

/** Removes headers from the text of a head, in one pass however many they are. @param names in lower case */
export function without(text: string, names: readonly string[]): string {
  const removed = new Set(names)
  const lines = text.split('\r\n')
  return lines.filter((line) => !removed.has(line.slice(0, Math.max(0, line.indexOf(':'))).toLowerCase())).join('\r\n')
}

/** The headers in the text of a head, as pairs. */
export function pairsIn(text: string): Headers {
  const pairs: Headers = []
  for (let at = text.indexOf('\r\n') + 2; at < text.length; ) {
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
  /** Of the body, if it was declared. */
  length: number | undefined
  /** As the client wrote it, without the origin that clients of a forward proxy send. */
  target: string
  /** The header as the client sent it. */
  host: string | undefined
  /** The head for the service. */
  text: string
  body: BodyReader
  /** The protocol that the client wants to change to. */
  upgrade: string | undefined
  /** Whether the connection stays open after the answer, and whether its client must be told so, as with HTTP/1.0. */
  keepsAlive: boolean
  isOld: boolean
  /** The client sends its body only after an answer `100`. */
  expects: boolean
}

/** Skips the empty lines that a client may send before a request (RFC 9112, 2.2). */
export function withoutEmptyLines(bytes: Buffer): Buffer {
  let at = 0
  while (bytes[at] === 13 && bytes[at + 1] === 10) at += 2
  return at === 0 ? bytes : bytes.subarray(at)
}

/**
 * @param bytes begin with a request of a client
 * @returns the length of its head, with the empty line; undefined while a part of the head is missing
 * @throws FramingError if the head will never be complete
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

/** @param text a whole head, with the empty line @throws FramingError */
export function readRequestHead(text: string): RequestHead {
  const match = REQUEST.exec(text)
  if (match === null) throw new FramingError('its first line or a header is malformed')
  const [, method, whole, version, lines] = match as unknown as [string, string, string, string, string]
  if (version === '2.0') throw new ProtocolError('HTTP/2')
  if (version[0] !== '1') throw new FramingError(`HTTP/${version} is not supported; use HTTP/1.1`, 505)
  // A later minor version is read as the latest known one (RFC 9110, 2.5).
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
  // A connection that changed to HTTP/2 would carry requests that are not checked.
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

/** Without a final `chunked` the body has no known end (RFC 9112, 6.3). Other codings are valid, but not supported (6.1). */
function codingError(coding: string): FramingError {
  const codings = tokensIn(coding)
  if (codings.indexOf('chunked') === codings.length - 1 && !codings.includes(''))
    return new FramingError(`"Transfer-Encoding: ${coding}" is not supported`, 501)
  return new FramingError('its "Transfer-Encoding" does not end in a single "chunked"')
}

/** The four forms of a target (RFC 9112, 3.2). @returns `authority` if the target is a whole URL */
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
  /** First line and headers, without those about the connection and without the empty line. */
  text: string
  /** Whether there can be a body, which its length does not show. */
  hasBody: boolean
  /** Of the body, if it was declared. */
  length: number | undefined
  /** The codings of `transfer-encoding`, in lower case; empty if there is none. */
  coding: string
  body: BodyReader
  /** The service keeps its connection open. */
  keepsAlive: boolean
  /** The protocol that it changes to, or requires. */
  upgrade: string | undefined
  /** Name of the error of a simulation object. */
  failure: string | undefined
}

/** The name of the error with which a simulation object has answered, for the listener of the peer. Its clients do not get it. */
export const ERROR_HEADER = 'upstart-error'

/** Event streams do not end by themselves, and their clients reconnect. */
export const isEventStream = ({ text }: ResponseHead): boolean => /^content-type:[\t ]*text\/event-stream/im.test(text)

/**
 * Reads the head of an answer that begins at `from`.
 * @param method of the request
 * @returns undefined while a part of the head is missing; `end` is the index after its empty line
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
  // Without this a service that does not speak HTTP would be waited for.
  if (!text.startsWith('HTTP/1.') && !'HTTP/1.'.startsWith(text))
    throw new FramingError('it does not begin as HTTP/1 does')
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
  /** With the space before it. */
  reason: string | undefined
  /** Each with its line end. */
  lines: string
}

/** Lines that end in LF alone, folded lines, a space before the colon. */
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
  // The coding counts (RFC 9112, "Message Body Length"), and the next reader need not know that.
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
    keepsAlive: framing !== 'until close' && (minor === '1' ? !connection.has('close') : connection.has('keep-alive')),
    upgrade
  }
}

const failureIn = (lines: string): string | undefined => /^upstart-error:[\t ]*(\w+)/im.exec(lines)?.[1]

/** Follows a body through the pieces in which it arrives. */
export class BodyReader {
  isOver: boolean
  /** Only the end of the connection ends the body. */
  readonly endsWithConnection: boolean
  /** What the next bytes are. `gap`: the line end after the data of a chunk. */
  #part: 'data' | 'size' | 'gap' | 'trailers'
  /** Bytes of data that remain, of the body or of the chunk. */
  #left: number
  readonly #isChunked: boolean
  /** The begin of a line that is not complete. */
  #line = ''
  #trailerBytes = 0
  readonly #isStrict: boolean
  /** Known when the body is over. */
  readonly trailers: Headers = []

  constructor(framing: number | 'chunked' | 'until close', isStrict = true) {
    this.#isStrict = isStrict
    this.#isChunked = framing === 'chunked'
    this.endsWithConnection = framing === 'until close'
    this.#left = typeof framing === 'number' ? framing : this.#isChunked ? 0 : Number.POSITIVE_INFINITY
    this.#part = this.#isChunked ? 'size' : 'data'
    this.isOver = framing === 0
  }

  /** What ends the body now, before its time, without looking cut; undefined if only a reset is honest. */
  get ending(): string | undefined {
    if (this.endsWithConnection) return ''
    return this.#isChunked && this.#part === 'size' && this.#line === '' ? '0\r\n\r\n' : undefined
  }

  /**
   * @param take receives the data without their framing
   * @returns index after the last byte of `piece` that belongs to the body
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
      if (line !== '') throw new FramingError('a chunk is longer than its size')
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
