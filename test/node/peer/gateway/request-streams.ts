/**
 * Seeded streams of requests for the conformance suite, each with what RFC 9110 and RFC 9112 require of a proxy for it. The expectations
 * come from the parts that a request is built of, and never from a parser. All strings are Latin-1.
 */
import { hash } from 'node:crypto'
import type { Generator } from '../../../../src/prng.ts'
import { encodeHeader, expand, type Fields, type Reply, type Seen } from '../../../fixtures/mirror/mirror.ts'

export interface Response {
  status: number
  reason: string
  headers: Fields
  body: string
  trailers: Fields
}

export interface Exchange {
  bytes: string
  isOld: boolean
  /** What the service must receive. `headers` has no `Host`, and none about framing or about one connection. */
  seen: Omit<Seen, 'number'> & { host: string | undefined; length: number | undefined }
  /** What the client must receive. */
  response: Response & { length: number | undefined }
}

export interface ExchangeInit {
  /** Identifies the stream to the service. */
  stream: string
  /** The length of a long body. */
  longBytes: number
  /** The connection ends after this exchange. */
  isLast: boolean
}

const METHODS = ['GET', 'GET', 'HEAD', 'POST', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS', 'PROPFIND', 'Own-Method.1']
const PATHS = [
  '/',
  '//a//',
  "/a%2eb/../'c'/./?",
  '/%zz?%=&a[]=1+2',
  '/caf\xc3\xa9/citt\xc3\xa0',
  '/a\\b;c=d?e?f',
  '/:@'
]
const NAMES = ['X-One', 'x-one', 'X-ONE', 'Cookie', 'Set-Cookie', 'Location', "a!#$%&'*+.^_`|~1", '__proto__', 'Via']
/** Most of these bytes are white space for `String.trim`, or have a meaning in lists and quoted strings. */
const VALUE_BYTES = [...'\xa0\xa0\x85\xff\x80\xc3 \t,;:"\\aZ0']
const STATUSES = [200, 200, 201, 204, 206, 299, 302, 304, 404, 500, 503, 999]

const some = <T>(random: Generator, most: number, draw: () => T): T[] =>
  Array.from({ length: random.between(0, most) }, draw)
const inAnyCase = (random: Generator, text: string): string =>
  random.pick([text, text.toLowerCase(), text.toUpperCase()])

function drawFields(random: Generator, most: number): Fields {
  const drawValue = () => some(random, 6, () => random.pick(VALUE_BYTES)).join('')
  return some(random, most, () => [random.pick(NAMES), drawValue().replaceAll(/^[\t ]+|[\t ]+$/g, '')])
}

function linesOf(random: Generator, fields: Fields): string {
  const space = () => random.pick(['', '', ' ', ' ', '\t', ' \t '])
  return fields.map(([name, value]) => `${name}:${space()}${value}${space()}\r\n`).join('')
}

/** A body with its framing. `{N}` in `framed` stands for N bytes. */
function drawBody(random: Generator, longBytes: number, mayBeChunked: boolean) {
  const sizes = some(random, 3, () => (random.chance(0.06) ? longBytes : random.between(1, 40)))
  const body = expand(sizes.map((size) => `{${size}}`).join(''))
  const zeros = () => random.pick(['', '', '0', '0'.repeat(20)])
  if (!mayBeChunked || random.chance(0.5)) {
    const framing: Fields = [[inAnyCase(random, 'Content-Length'), `${zeros()}${body.length}`]]
    return { body, length: body.length, trailers: [], framing, framed: sizes.map((size) => `{${size}}`).join('') }
  }
  const sizeLine = (size: number) =>
    `${zeros()}${inAnyCase(random, size.toString(16))}${random.pick(['', '', ';a', ' ;a=b;c="d; \xa0"'])}\r\n`
  const trailers = drawFields(random, 2)
  const chunks = sizes.map((size) => `${sizeLine(size)}{${size}}\r\n`).join('')
  const framing: Fields = [[inAnyCase(random, 'Transfer-Encoding'), inAnyCase(random, 'Chunked')]]
  return {
    body,
    length: undefined,
    trailers,
    framing,
    framed: `${chunks}${sizeLine(0)}${linesOf(random, trailers)}\r\n`
  }
}

const NO_BODY = { body: '', length: undefined, trailers: [], framing: [], framed: '' }

/** Headers that must end at the proxy. */
const drawHopFields = (random: Generator): Fields =>
  random.pick<Fields>([
    [],
    [],
    [['Keep-Alive', 'timeout=5']],
    [['Proxy-Connection', 'keep-alive']],
    [
      ['Connection', ', x-hop ,,X-Hop-Too'],
      ['X-Hop', '1'],
      ['x-hop-too', '2']
    ]
  ])

function drawReply(random: Generator, method: string, isOld: boolean, { longBytes, isLast }: ExchangeInit) {
  const status = random.pick(STATUSES)
  const reason = random.pick(['OK', 'Quite  Fine', 'Citt\xc3\xa0'])
  const headers = drawFields(random, 4)
  const { body, length, trailers, framing, framed } = status === 204 ? NO_BODY : drawBody(random, longBytes, true)
  const hasBody = method !== 'HEAD' && status !== 204 && status !== 304
  const closes = random.chance(0.15)
  const isUnframed = closes && isLast && length !== undefined
  const own: Fields = [...(isUnframed ? [] : framing), ...drawHopFields(random)]
  if (closes) own.push(['Connection', 'close'])
  const head = `HTTP/1.1 ${status} ${reason}\r\n${linesOf(random, [...headers, ...own])}`
  const reply: Reply = { head, rest: hasBody ? framed : '', closes }
  const response = {
    ...{ status, reason, headers, body: hasBody ? body : '' },
    trailers: hasBody && !isOld ? trailers : [],
    length: isUnframed || status === 304 ? undefined : length
  }
  return { reply, response }
}

/** @returns the target as the client writes it, and as the service must get it, with the host that it names */
function drawTarget(random: Generator, method: string): [written: string, passed: string, host?: string] {
  if (method === 'OPTIONS' && random.chance(0.5))
    return random.chance(0.5) ? ['*', '*'] : ['http://localhost:81', '*', 'localhost:81']
  const path = random.pick(PATHS)
  if (random.chance(0.85)) return [path, path]
  return random.chance(0.5) ? [`HTTP://[::1]:81${path}`, path, '[::1]:81'] : ['http://localhost?a', '/?a', 'localhost']
}

/** A valid request, and the response that it asks the service for. Without `hasReply` the service responds with status 204. */
export function drawExchange(random: Generator, init: ExchangeInit, hasReply = true): Exchange {
  const method = random.pick(METHODS)
  const isOld = init.isLast && random.chance(0.4)
  const [written, target, authority] = drawTarget(random, method)
  const host = isOld && random.chance(0.5) ? undefined : random.pick(['localhost', '127.0.0.1:80', 'LocalHost:8'])
  const hasBody = method !== 'GET' && method !== 'HEAD' && random.chance(0.8)
  const { body, length, trailers, framing, framed } = hasBody ? drawBody(random, init.longBytes, !isOld) : NO_BODY
  const { reply, response } = drawReply(random, method, isOld, init)
  const headers: Fields = [...drawFields(random, 5), ['X-Stream', init.stream]]
  if (hasReply) headers.push(['X-Reply', encodeHeader(reply)])
  if (random.chance(0.05)) headers.push(['Expect', 'something-else'])
  const own: Fields = [...framing, ...drawHopFields(random)]
  if (host !== undefined) own.push([inAnyCase(random, 'Host'), host])
  if (hasBody && random.chance(0.15)) own.push(['Expect', inAnyCase(random, '100-Continue')])
  if (random.chance(0.1)) own.push(['TE', 'trailers'], ['Connection', 'TE'])
  if (random.chance(0.05))
    own.push(['Upgrade', 'h2c'], ['HTTP2-Settings', 'AA'], ['Connection', 'Upgrade, HTTP2-Settings'])
  if (init.isLast && !isOld) own.push(['Connection', inAnyCase(random, 'Close')])
  // The order of the headers that pass matters, and the others may be anywhere among them.
  const all = [...headers]
  for (const field of own) all.splice(random.between(0, all.length), 0, field)
  const version = isOld ? '1.0' : random.pick(['1.1', '1.1', '1.1', '1.2'])
  const emptyLines = '\r\n'.repeat(random.pick([0, 0, 1, 3]))
  return {
    bytes: `${emptyLines}${method} ${written} HTTP/${version}\r\n${linesOf(random, all)}\r\n${expand(framed)}`,
    isOld,
    seen: { method, target, headers, bodyHash: hash('sha1', body), trailers, host: authority ?? host, length },
    response
  }
}

const HOST = 'Host: localhost\r\n'
const post = (lines: string, body = '') => `POST / HTTP/1.1\r\n${lines}\r\n${body}`
const chunked = (body: string) => post(`${HOST}Transfer-Encoding: chunked\r\n`, body)
const firstLine = (line: string) => `${line}\r\n${HOST}\r\n`

/** Requests that no service may get, with the status of their refusal. */
export const INVALID: readonly [what: string, status: number, bytes: string][] = [
  ['two lengths', 400, post(`${HOST}Content-Length: 1\r\nContent-Length: 2\r\n`, 'ab')],
  ['a list of lengths', 400, post(`${HOST}Content-Length: 1, 1\r\n`, 'a')],
  ['a signed length', 400, post(`${HOST}Content-Length: +1\r\n`, 'a')],
  ['a length beyond 2^53', 400, post(`${HOST}Content-Length: 18446744073709551617\r\n`, 'a')],
  ['a length that ends in 0xA0', 400, post(`${HOST}Content-Length: 1\xa0\r\n`, 'a')],
  ['a length and a coding', 400, post(`${HOST}Content-Length: 5\r\nTransfer-Encoding: chunked\r\n`, '0\r\n\r\n')],
  ['a coding that begins with 0xA0', 400, post(`${HOST}Transfer-Encoding: \xa0chunked\r\n`, '0\r\n\r\n')],
  ['a last coding other than chunked', 400, post(`${HOST}Transfer-Encoding: chunked, gzip\r\n`, '0\r\n\r\n')],
  ['chunked twice', 400, post(`${HOST}Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n`, '0\r\n\r\n')],
  ['an unsupported coding', 501, post(`${HOST}Transfer-Encoding: gzip, chunked\r\n`, '0\r\n\r\n')],
  ['a coding in HTTP/1.0', 400, `POST / HTTP/1.0\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n`],
  ['a space before the colon', 400, post(`${HOST}Content-Length : 1\r\n`, 'a')],
  ['a space before the first header', 400, post(` ${HOST}`)],
  ['a folded header', 400, post(`${HOST}X-A: 1\r\n Content-Length: 5\r\n`)],
  ['a header without a name', 400, post(`${HOST}: 1\r\n`)],
  ['a bare LF', 400, post(`${HOST}X-A: 1\nContent-Length: 5\r\n`)],
  ['only bare LFs', 400, 'GET / HTTP/1.1\nHost: localhost\n\n'],
  ['a bare CR', 400, post(`${HOST}X-A: 1\rContent-Length: 5\r\n`)],
  ['a NUL', 400, post(`${HOST}X-A: \0\r\n`)],
  ['no host', 400, post('')],
  ['two hosts', 400, post(`${HOST}${HOST}`)],
  ['a host that ends in 0xA0', 400, post('Host: localhost\xa0\r\n')],
  ['a host with a path', 400, post('Host: localhost/a\r\n')],
  ['a foreign host', 421, post('Host: other.example\r\n')],
  ['a space in the target', 400, firstLine('GET /a b HTTP/1.1')],
  ['a relative target', 400, firstLine('GET @a/b HTTP/1.1')],
  ['an asterisk without OPTIONS', 400, firstLine('GET * HTTP/1.1')],
  ['a URL with a user', 400, firstLine('GET http://me@localhost/ HTTP/1.1')],
  ['a URL without a host', 400, firstLine('GET http:///a HTTP/1.1')],
  ['no version', 400, firstLine('GET /')],
  ['another major version', 505, firstLine('GET / HTTP/3.0')],
  ['the preface of HTTP/2', 505, 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'],
  ['a TLS handshake', 400, '\x16\x03\x01\x02\x00\x01'],
  ['CONNECT', 501, firstLine('CONNECT localhost:1 HTTP/1.1')],
  ['TRACE', 501, firstLine('TRACE / HTTP/1.1')],
  ['a target that is too long', 414, firstLine(`GET /${'a'.repeat(70_000)} HTTP/1.1`)],
  ['a head that is too long', 431, post(`${HOST}X-A: ${'a'.repeat(70_000)}\r\n`)],
  ['a chunk size with a prefix', 400, chunked('0x1\r\na\r\n0\r\n\r\n')],
  ['a chunk size beyond 2^53', 400, chunked('10000000000000001\r\na\r\n0\r\n\r\n')],
  ['a chunk that is longer than its size', 400, chunked('1\r\nab\r\n0\r\n\r\n')],
  ['a bare LF after a chunk size', 400, chunked('1\na\r\n0\r\n\r\n')],
  ['a malformed trailer', 400, chunked('1\r\na\r\n0\r\nA : b\r\n\r\n')]
]

const DAMAGE = ['\r\n', '\r\n\r\n', '\n', '\r', '\0', ' ', '\t', '\xa0', ':', ',', '0', 'f', '*', '\x7f', '']

/** Changes a few bytes, and sometimes cuts off the end. */
export function damage(random: Generator, bytes: string): string {
  let damaged = bytes
  for (let left = random.between(1, 3); left > 0; left--) {
    const at = random.below(damaged.length)
    const inserted = random.chance(0.7) ? random.pick(DAMAGE) : String.fromCharCode(random.below(256))
    damaged = damaged.slice(0, at) + inserted + damaged.slice(at + random.between(0, 2))
  }
  return random.chance(0.3) ? damaged.slice(0, random.below(damaged.length)) : damaged
}

/** Splits bytes at random points. Half of the points are within a line end, where parsers go wrong most often. */
export function split(random: Generator, bytes: string): string[] {
  const points = some(random, 8, () => {
    const at = random.below(bytes.length + 1)
    return random.chance(0.5) ? at : Math.max(0, bytes.indexOf('\n', at))
  }).sort((a, b) => a - b)
  return [0, ...points].map((from, index) => bytes.slice(from, points[index])).filter((piece) => piece !== '')
}
