/** The daemon's part in judging routes: it sees redirect loops and GraphQL errors, and looks up the words that may be shown. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { brotliCompressSync, gzipSync } from 'node:zlib'
import * as fc from 'fast-check'
import type { CallCounter } from '../../../../node/peer/calls/call-counter.ts'
import { RequestWatch } from '../../../../node/peer/calls/request-watch.ts'
import { RouteWords, showRoute } from '../../../../node/peer/daemon/calls/route-words.ts'
import { TunnelledRequests } from '../../../../node/peer/daemon/calls/tunnelled-requests.ts'
import { tapBodies, watchResponse } from '../../../../node/peer/gateway/watched-response.ts'
import { createMask } from '../../../../node/peer/processes/secret-mask.ts'
import { CallError } from '../../../../src/errors.ts'

type Fields = Record<string, string>

const toText = (first: string, fields: Fields): string =>
  [first, ...Object.entries(fields).map((pair) => pair.join(': ')), ''].join('\r\n')

/** Returns whether a redirect counts as a loop, on the direct way and through another peer. */
function countRedirect(method: string, sent: Fields, received: Fields): boolean[] {
  const errors: unknown[] = []
  const counter: CallCounter = { count: (error) => errors.push(error), failureOf: () => undefined }
  const request = { host: 'shop.test', ...sent }
  const watch = new RequestWatch(counter, 0, '/cart', method)
  const head = { method, target: '/cart', text: `${toText(`${method} /cart HTTP/1.1`, request)}\r\n` }
  watchResponse(watch, head as any, { status: 301, length: 0, text: toText('HTTP/1.1 301 Moved', received) } as any)
  watch.end(undefined, 1)
  const opening = { step: 'open', id: 'a', method, path: '/cart', headers: Object.entries(request) }
  const onEnded = new TunnelledRequests().onCall({ value: [opening] } as any, counter, {})!
  onEnded({ value: { status: 301, headers: Object.entries(received) } } as any, undefined)
  return errors.map((error) => error !== undefined)
}

const ENCODERS = { identity: (body: Buffer) => body, gzip: gzipSync, br: brotliCompressSync }

/** Returns whether a POST with status 200 counts as failed, on the direct way and through another peer. */
function countPost(
  sent: unknown,
  received: unknown,
  failing = 500,
  encoding: keyof typeof ENCODERS = 'identity',
  cut = 5
): boolean[] {
  const errors: unknown[] = []
  const counter: CallCounter = {
    count: (error) => errors.push(error),
    failureOf: (status) => (status === failing ? new CallError('ApplicationError', 'failed') : undefined)
  }
  const request = Buffer.from(JSON.stringify(sent))
  const response = ENCODERS[encoding](Buffer.from(JSON.stringify(received)))
  const text = `HTTP/1.1 200 OK\r\nContent-Encoding: ${encoding}\r\n`
  const watch = new RequestWatch(counter, 0, '/api', 'POST')
  const tap = tapBodies(watch)!
  tap.sent(request)
  watchResponse(watch, { text: 'POST /api HTTP/1.1\r\n' } as any, { status: 200, text } as any)
  for (const part of [response.subarray(0, cut), response.subarray(cut)]) tap.received(part)
  watch.end(undefined, 1)
  const opening = { step: 'open', id: 'a', method: 'POST', path: '/api', headers: [], body: request }
  const onEnded = new TunnelledRequests().onCall({ value: [opening] } as any, counter, {})!
  onEnded({ value: { status: 200, headers: [['content-encoding', encoding]], body: response } } as any, undefined)
  return errors.map((error) => error !== undefined)
}

describe('the requests of an application', () => {
  it('Y25: a GraphQL request has failed if it returns only errors, unless they refuse it on purpose', async () => {
    const query = { query: '{ products { name } }' }
    const thrown = { message: 'no', locations: [{ line: 1, column: 3 }], path: ['products'] }
    const withCode = (code: string) => ({ data: null, errors: [{ ...thrown, extensions: { code } }] })
    const faults = [{ data: { products: null }, errors: [thrown] }, withCode('INTERNAL_SERVER_ERROR')]
    const others = [
      withCode('FORBIDDEN'),
      { errors: [{ message: 'PersistedQueryNotFound' }] },
      { data: null, errors: [{ message: 'Cannot query field "name"', locations: [{ line: 1, column: 14 }] }] },
      { data: { products: [] }, errors: [thrown] },
      { data: null, errors: [{ ...thrown, message: 'too long to be examined'.repeat(3000) }] }
    ]
    const graphql: unknown[] = [query, [query], { extensions: { persistedQuery: { sha256Hash: 'a' } } }]
    const drawn = fc.record({
      sent: fc.constantFrom(...graphql, { query: 'green tea' }, { name: 'tea' }),
      received: fc.constantFrom<unknown>(...faults, ...others),
      failing: fc.constantFrom(500, 503),
      encoding: fc.constantFrom('identity', 'gzip', 'br'),
      cut: fc.nat(60)
    })
    const property = fc.property(drawn, ({ sent, received, failing, encoding, cut }) => {
      const hasFailed = graphql.includes(sent) && faults.some((one) => one === received) && failing === 500
      assert.deepEqual(countPost(sent, received, failing, encoding, cut), [hasFailed, hasFailed])
    })
    await fc.assert(property, { seed: 1, numRuns: 300 })
  })

  it('Y25: a GET that is redirected to its own URL without a new cookie has failed', () => {
    const location = 'https://shop.test/cart'
    const secure = { 'x-forwarded-proto': 'https' }
    assert.deepEqual(countRedirect('GET', secure, { location }), [true, true])
    assert.deepEqual(countRedirect('GET', { cookie: 'a=1' }, { location: '/cart', 'set-cookie': 'a=1' }), [true, true])
    assert.deepEqual(countRedirect('GET', {}, { location }), [false, false])
    assert.deepEqual(countRedirect('GET', secure, { location, 'set-cookie': 'a=1' }), [false, false])
    assert.deepEqual(countRedirect('POST', secure, { location }), [false, false])
  })

  it('S65: only the words of a route that occur in the code may be shown', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'route-words-'))
    try {
      writeFileSync(join(directory, 'server.js'), 'app.get("/patients/:name", post.addComment)')
      const wanted = [{ object: 'Shop', words: ['patients', 'jane.doe', 'post.addComment'], directory }]
      const event = await new Promise<any>((post, onError) => {
        void new RouteWords({ findWanted: () => wanted.pop(), post, onError }).lookUp()
      })
      assert.deepEqual(Object.fromEntries(event.words), {
        patients: 'patients',
        'jane.doe': '*.*',
        'post.addComment': 'post.addComment'
      })
      const process = { codeDirectory: directory, maskSecrets: createMask([['FEED_SECRET', 'name']]) }
      assert.equal(await showRoute('GET /patients/name/jane', process), 'GET /patients/*/*')
    } finally {
      rmSync(directory, { recursive: true })
    }
  })
})
