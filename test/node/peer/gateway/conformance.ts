/**
 * The conformance suite of `--proxy` (SPEC Y26, RFC 9110 and RFC 9112). The same tests, with the same seeds, run on every path that a
 * request can take to the service of test/fixtures/mirror.
 */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { Generator } from '../../../../src/prng.ts'
import { decodeHeader, encodeHeader, type Fields, fieldOf, Reader, type Seen } from '../../../fixtures/mirror/mirror.ts'
import { isTranslated, PATHS, type Path } from './paths.ts'
import { damage, drawExchange, type Exchange, INVALID, type Response, split } from './request-streams.ts'

export interface ConformanceInit {
  portOf(path: Path): number
  /** How many random streams each test draws. */
  streams: number
  /** The seed of the first random stream. @default 1 */
  firstSeed?: number
  /** Each path gets every nth of the invalid requests, each path other ones. */
  invalidStep: number
  /** The length of a long body. */
  longBytes: number
}

const HOST = 'Host: localhost\r\n'
/** Each sender writes these headers anew. */
const FRAMING = /^(?:connection|content-length|transfer-encoding|te|host|x-seen)$/i

class Client {
  readonly socket: Socket
  readonly reader: Reader

  constructor(port: number) {
    this.socket = connect({ port, host: '127.0.0.1', noDelay: true, allowHalfOpen: true })
    // The reader reports the error.
    this.socket.on('error', () => undefined)
    this.reader = new Reader(this.socket)
  }

  /** Pauses between the pieces, so that they arrive one by one. */
  async send(pieces: readonly string[]): Promise<void> {
    for (const [index, piece] of pieces.entries()) {
      if (index > 0) await delay(1)
      this.socket.write(piece, 'latin1')
    }
  }

  /** Reads the next final response. */
  async receive(method = 'GET', isOld = false): Promise<Response> {
    const [, code, reason] = /^HTTP\/1\.1 (\d{3}) (.*)$/s.exec(await this.reader.line())!
    const status = Number(code)
    const headers = await this.reader.fields()
    if (isOld) assert.ok(status >= 200 && !fieldOf(headers, 'transfer-encoding'), 'HTTP/1.0 has no 1xx and no chunks')
    if (status < 200) return await this.receive(method)
    const hasBody = method !== 'HEAD' && status !== 204 && status !== 304
    const content = hasBody ? await this.reader.body(headers) : { body: '', trailers: [] }
    return { status, reason: reason!, headers, ...(content ?? { body: await this.reader.rest(), trailers: [] }) }
  }

  [Symbol.dispose](): void {
    this.socket.destroy()
  }
}

const seenIn = ({ headers, status, body }: Response): Seen =>
  decodeHeader(fieldOf(headers, 'x-seen') ?? assert.fail(`the proxy has responded with status ${status}: ${body}`))

function assertExchange(path: Path, expected: Exchange, number: number, response: Response): void {
  const seen = seenIn(response)
  // An adapter asks for an uncompressed response, so that it can read the body.
  const isAdded = ([name, value]: Fields[0]) =>
    /^expect: 100-continue$/i.test(`${name}: ${value}`) || (isTranslated(path) && name === 'accept-encoding')
  const passed = (fields: Fields) => fields.filter((field) => !FRAMING.test(field[0]) && !isAdded(field))
  const { host, length, ...request } = expected.seen
  assert.deepEqual({ ...seen, headers: passed(seen.headers) }, { ...request, number })
  if (host !== undefined) assert.equal(fieldOf(seen.headers, 'host'), host)
  // Some services and clients cannot read chunks, so a declared length has to stay.
  if (length !== undefined) assert.equal(Number(fieldOf(seen.headers, 'content-length')), length)
  const { length: responseLength, body, ...head } = expected.response
  const { body: received, ...receivedHead } = response
  assert.deepEqual({ ...receivedHead, headers: passed(response.headers) }, head)
  assert.ok(received === body, `the body of the response has ${received.length} bytes, and differs from the one sent`)
  if (responseLength !== undefined) assert.equal(Number(fieldOf(response.headers, 'content-length')), responseLength)
}

/** How many requests of a stream the service has received. */
async function countOf(port: number, stream: string): Promise<number> {
  using client = new Client(port)
  await client.send([`GET / HTTP/1.1\r\n${HOST}X-Stream: ${stream}\r\n\r\n`])
  return seenIn(await client.receive()).number
}

async function forSeeds(
  count: number,
  first: number,
  run: (random: Generator, seed: number) => Promise<void>
): Promise<void> {
  for (let seed = first; seed < first + count; seed++)
    await run(new Generator(seed), seed).catch((error: Error) => {
      error.message = `seed ${seed}: ${error.message}`
      throw error
    })
}

async function runValidStream(random: Generator, path: Path, { portOf, longBytes }: ConformanceInit): Promise<void> {
  const stream = randomUUID()
  const length = random.between(1, 6)
  const isPipelined = random.chance(0.5)
  const closesHalf = random.chance(0.3)
  const exchanges = Array.from({ length }, (_, index) =>
    drawExchange(random, { stream, longBytes, isLast: index === length - 1 })
  )
  using client = new Client(portOf(path))
  const send = async (some: Exchange[]): Promise<void> => {
    await client.send(split(random, some.map(({ bytes }) => bytes).join('')))
    if (closesHalf && some.includes(exchanges.at(-1)!)) client.socket.end()
  }
  if (isPipelined) await send(exchanges)
  for (const [number, exchange] of exchanges.entries()) {
    if (!isPipelined) await send([exchange])
    assertExchange(path, exchange, number, await client.receive(exchange.seen.method, exchange.isOld))
  }
  assert.equal(await client.reader.rest(), '')
}

/** The statuses of all responses to these pieces. A request without `X-Reply` gets no body from the service. */
async function statusesOf(port: number, pieces: readonly string[]): Promise<number[]> {
  using client = new Client(port)
  await client.send(pieces)
  client.socket.end()
  const statuses: number[] = []
  while (!(await client.reader.isAtEnd())) {
    const status = Number((await client.reader.line()).split(' ')[1])
    await client.reader.fields()
    if (status >= 200) statuses.push(status)
    if (status >= 400) break
  }
  return statuses
}

function describePath(path: Path, init: ConformanceInit): void {
  const { portOf, streams, firstSeed = 1, longBytes, invalidStep } = init
  const invalid = INVALID.filter((_, index) => (index + PATHS.indexOf(path)) % invalidStep === 0)

  it('Y26 valid requests and their responses arrive unchanged, in order, and once', () =>
    forSeeds(streams, firstSeed, (random) => runValidStream(random, path, init)))

  it('Y26 an invalid request is refused, and neither it nor a later one reaches the service', () =>
    forSeeds(invalid.length, 1, async (random, seed) => {
      const [what, status, bytes] = invalid[seed - 1]!
      const stream = randomUUID()
      const valid = `GET / HTTP/1.1\r\n${HOST}X-Stream: ${stream}\r\n\r\n`
      const marked = bytes.replace(HOST, `${HOST}X-Stream: ${stream}\r\n`)
      using client = new Client(portOf(path))
      // The first request has already chosen the path of the connection.
      await client.send(split(random, valid + marked + valid))
      assert.equal((await client.receive()).status, 204, what)
      const refusal = await client.receive()
      assert.deepEqual([refusal.status, fieldOf(refusal.headers, 'connection')], [status, 'close'], what)
      assert.equal(await client.reader.rest(), '', what)
      assert.equal(await countOf(portOf(path), stream), 1, what)
    }))

  it('Y26 a busy client may send empty lines between its requests', async () => {
    using client = new Client(portOf(path))
    const request = `GET / HTTP/1.1\r\n${HOST}\r\n`
    for (let round = 0; round < 10; round++) {
      await client.send([`${request}\r\n${request}`])
      assert.deepEqual([(await client.receive()).status, (await client.receive()).status], [204, 204])
    }
  })

  it('Y26 a client that waits for "100 Continue" gets it', async () => {
    using client = new Client(portOf(path))
    await client.send([`PUT / HTTP/1.1\r\n${HOST}Content-Length: 4\r\nExpect: 100-continue\r\n\r\n`])
    assert.deepEqual([await client.reader.line(), await client.reader.line()], ['HTTP/1.1 100 Continue', ''])
    await client.send(['body'])
    assert.equal((await client.receive()).status, 204)
  })

  it('Y26 a client of HTTP/1.0 may keep its connection', async () => {
    using client = new Client(portOf(path))
    for (let round = 0; round < 2; round++) {
      await client.send(['GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n'])
      assert.equal(fieldOf((await client.receive('GET', true)).headers, 'connection'), 'keep-alive')
    }
  })

  it('Y26 thousands of headers all arrive, and thousands of names in "Connection" are no burden', async () => {
    using client = new Client(portOf(path))
    const names = Array.from({ length: 5_000 }, (_, index) => `n${index}`)
    await client.send([`GET / HTTP/1.1\r\n${HOST}${'a: b\r\n'.repeat(2_500)}Connection: ${names.join()}\r\n\r\n`])
    assert.equal(seenIn(await client.receive()).headers.filter(([name]) => name === 'a').length, 2_500)
  })

  it('Y26 a truncated request is refused, and a truncated response does not look complete', async () => {
    assert.deepEqual(await statusesOf(portOf(path), [`PUT / HTTP/1.1\r\n${HOST}Content-Length: 9\r\n\r\nhalf`]), [400])
    for (const [version, framing, rest] of [
      ['1.1', 'Content-Length: 300000', '{200000}'],
      ['1.1', 'Transfer-Encoding: chunked', '30d40\r\n{200000}\r\n'],
      ['1.0', 'Transfer-Encoding: chunked', '30d40\r\n{200000}\r\n']
    ] as const) {
      using client = new Client(portOf(path))
      const reply = encodeHeader({ head: `HTTP/1.1 200 OK\r\n${framing}\r\n`, rest, closes: true })
      await client.send([`GET / HTTP/${version}\r\n${HOST}X-Reply: ${reply}\r\n\r\n`])
      await assert.rejects(client.receive(), Error, `${version}, ${framing}`)
    }
  })

  it('Y26 what only a direct connection can carry is refused with status 501 elsewhere', async () => {
    for (const request of [
      `GET / HTTP/1.1\r\n${HOST}Content-Length: 1\r\n\r\na`,
      `get / HTTP/1.1\r\n${HOST}\r\n`,
      `GET / HTTP/1.1\r\n${HOST}Connection: upgrade\r\nUpgrade: WebSocket\r\n\r\n`
    ])
      assert.deepEqual(await statusesOf(portOf(path), [request]), [path === 'passed through' ? 204 : 501], request)
  })

  it('clients that disconnect at any point leave the others undisturbed', async () => {
    await forSeeds(streams, firstSeed, async (random) => {
      const draw = () => drawExchange(random, { stream: 'cut', longBytes, isLast: false }).bytes
      const pieces = split(random, draw() + draw())
      using client = new Client(portOf(path))
      await once(client.socket, 'connect')
      await client.send(pieces.slice(0, random.between(1, pieces.length)))
      if (random.chance(0.5)) client.socket.resetAndDestroy()
    })
    assert.equal(await countOf(portOf(path), randomUUID()), 0)
  })
}

export function describeConformance(init: ConformanceInit): void {
  for (const path of PATHS) describe(path, () => describePath(path, init))

  it('all paths give the same responses to damaged streams', () =>
    forSeeds(2 * init.streams, init.firstSeed ?? 1, async (random) => {
      const draw = () => drawExchange(random, { stream: 'damaged', longBytes: 50, isLast: false }, false).bytes
      const pieces = split(random, damage(random, draw() + draw() + draw()))
      const [direct, ...others] = await Promise.all(PATHS.map((path) => statusesOf(init.portOf(path), pieces)))
      for (const [index, statuses] of others.entries()) {
        // Damage may produce one of the requests that only a direct connection can carry.
        const compared = statuses.at(-1) === 501 ? statuses.length - 1 : undefined
        const message = `${PATHS[index + 1]}: ${statuses} against ${direct} for ${JSON.stringify(pieces)}`
        assert.deepEqual(statuses.slice(0, compared), direct!.slice(0, compared), message)
      }
    }))
}
