/** Tests how the end of an HTTP/1 message is found, and which messages are rejected (SPEC Y8). */
import assert from 'node:assert/strict'
import { BodyReader, FramingError, readRequestHead, readResponseHead } from '../../../../node/base/http/framing.ts'

const request = (lines: string, first = 'POST /a HTTP/1.1') => readRequestHead(`${first}\r\n${lines}\r\n`)
const HOST = 'Host: x\r\n'
const answer = (text: string, method = 'GET') => readResponseHead(Buffer.from(text, 'latin1'), 0, method)!.response

describe('framing of HTTP/1', () => {
  it('Y8 a head is forwarded unchanged, including its target and the order, case and repetition of headers', () => {
    const lines =
      'host: x\r\nX-One: 1\r\nx-one:  2 \r\nCookie: a=b; c\r\nX-Empty:\r\nX-Latin: \xe4\r\nExpect: 100-continue\r\n'
    const first = "GET /a%2e%2E/../'b'?? HTTP/1.1"
    assert.equal(request(lines, first).text, `${first}\r\n${lines}\r\n`)
    const odd = 'HTTP/1.1 299  Odd  reason\r\nSet-Cookie: a\r\nset-cookie: b\r\n'
    assert.equal(answer(`${odd}\r\n`).text, odd)
  })

  it('Y8 hop-by-hop headers are removed', () => {
    const lines = `${HOST}Connection: keep-alive, X-Hop\r\nX-Hop: 1\r\nKeep-Alive: 5\r\nProxy-Connection: a\r\nX-Hop-Not: 2\r\n`
    assert.equal(request(lines).text, `POST /a HTTP/1.1\r\n${HOST}X-Hop-Not: 2\r\n\r\n`)
    // A client cannot use "Connection" to remove the headers that frame its request.
    assert.match(
      request(`${HOST}Connection: Content-Length, Host\r\nContent-Length: 3\r\n`).text,
      /Host: x.*Length: 3/s
    )
    assert.match(request(`${HOST}Connection: Upgrade\r\nUpgrade: websocket\r\n`).text, /Upgrade: websocket/)
    assert.doesNotMatch(request(`${HOST}Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n`).text, /upgrade/i)
    assert.match(request(`${HOST}TE: trailers\r\nConnection: TE\r\n`).text, /TE: trailers\r\nConnection: TE\r\n/)
  })

  /** Reads `text` in chunks of several sizes. @returns the body lengths that were found, with -1 for an incomplete body */
  function bodies(framing: ConstructorParameters<typeof BodyReader>[0], text: string): Set<number> {
    const found = new Set<number>()
    for (const size of [1, 2, 3, 7, text.length]) {
      const reader = new BodyReader(framing)
      let length = 0
      for (let at = 0; at < text.length && !reader.isOver; at += size)
        length += reader.read(Buffer.from(text.slice(at, at + size)), 0)
      found.add(reader.isOver ? length : -1)
    }
    return found
  }

  it('Y8 a body ends at the same byte, however it is split', () => {
    assert.deepEqual(bodies(5, 'helloGET'), new Set([5]))
    const chunks = '5;a="b"\r\nhello\r\nA\r\n0123456789\r\n0\r\nX-Sum: 1\r\n\r\n'
    assert.deepEqual(bodies('chunked', `${chunks}GET / HTTP/1.1`), new Set([chunks.length]))
    assert.deepEqual(bodies('chunked', '5\r\nhel'), new Set([-1]))
    assert.deepEqual(bodies('until close', 'hello'), new Set([-1]))
  })

  it('Y8 malformed chunks are rejected', () => {
    for (const text of [
      '5\nhello',
      '0x5\r\nhello',
      '5\r\nhello!\r\n',
      '-1\r\n',
      ' 5\r\n',
      '0\r\nA : b\r\n\r\n',
      'f'.repeat(14)
    ])
      assert.throws(() => new BodyReader('chunked').read(Buffer.from(`${text}\r\n`), 0), FramingError, text)
    assert.throws(() => new BodyReader('chunked').read(Buffer.alloc(10_000, 'a'), 0), FramingError)
  })

  it('Y8 the length of a response depends on its request and status', () => {
    const over = (status: string, method: string, lines = 'Content-Length: 5\r\n') =>
      answer(`HTTP/1.1 ${status}\r\n${lines}\r\n`, method).body.isOver
    assert.deepEqual(
      [over('200 OK', 'GET'), over('200 OK', 'HEAD'), over('304 Not Modified', 'GET')],
      [false, true, true]
    )
    assert.equal(answer('HTTP/1.0 200 OK\r\n\r\n').body.endsWithConnection, true)
  })

  const OK = 'HTTP/1.1 200 OK\r\n'
  const LENGTH = 'Content-Length: 5\r\n'
  const loose: [what: string, head: string, lines: string][] = [
    ['a repeated equal length', `${OK}${LENGTH}${LENGTH}\r\n`, LENGTH],
    ['lines that end in LF alone', 'HTTP/1.1 200 OK\nX-A: 1\nContent-Length: 5\n\n', `X-A: 1\r\n${LENGTH}`],
    ['mixed line ends', 'HTTP/1.1 200 OK\r\nContent-Length: 5\n\r\n', LENGTH],
    ['a space before the colon', `${OK}Content-Length : 5\r\n\r\n`, LENGTH],
    ['a folded header', `${OK}X-A: 1,\r\n  2\r\n${LENGTH}\r\n`, `X-A: 1, 2\r\n${LENGTH}`],
    ['a name that is no token', `${OK}X[A]: 1\r\n${LENGTH}\r\n`, `X[A]: 1\r\n${LENGTH}`],
    ['a control character', `${OK}X-A: \x01\r\n${LENGTH}\r\n`, `X-A: \x01\r\n${LENGTH}`]
  ]
  for (const [what, head, lines] of loose)
    it(`Y8 a response with ${what} is accepted`, () => {
      const whole = Buffer.from(`${head}hello\r\n\r\n`, 'latin1')
      const { response, end } = readResponseHead(whole, 0, 'GET')!
      assert.equal(response.text, OK + lines)
      assert.deepEqual([end, response.length], [head.length, 5])
      for (let length = 0; length < head.length; length++)
        assert.equal(readResponseHead(whole.subarray(0, length), 0, 'GET'), undefined)
    })

  it('Y8 in a response, Transfer-Encoding overrides Content-Length', () => {
    const { text, body, length } = answer(`${OK}Transfer-Encoding: chunked\r\nContent-Length: 15\r\n\r\n`)
    assert.equal(text, `${OK}Transfer-Encoding: chunked\r\n`)
    assert.equal(length, undefined)
    const data: string[] = []
    const chunks = Buffer.from('5 \nhello\n0\nX-Sum : 1\n\n')
    assert.equal(
      body.read(chunks, 0, (piece) => void data.push(String(piece))),
      chunks.length
    )
    assert.deepEqual([data, body.trailers, body.isOver], [['hello'], [['X-Sum', '1']], true])
    assert.equal(answer(`${OK}Transfer-Encoding: identity\r\n${LENGTH}\r\n`).length, 5)
  })

  it('Y8 an ambiguous or malformed response is rejected as early as possible', () => {
    for (const text of [
      `${OK}${LENGTH}Content-Length: 6\r\n\r\n`,
      `${OK}Content-Length: five\r\n\r\n`,
      `${OK}no header\r\n\r\n`,
      `${OK}X-A: 1\rX-B: 2\r\n\r\n`,
      `${OK}X-A: \0\r\n\r\n`,
      'HTTP/2 200\r\n\r\n',
      'hello',
      `${OK}X-A: ${'a'.repeat(70_000)}`
    ])
      assert.throws(() => answer(text), FramingError, text.slice(0, 60))
  })
})
