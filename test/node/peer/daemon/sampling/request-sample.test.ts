import assert from 'node:assert/strict'
import { Encoded } from '../../../../../node/base/encoding/encoded-value.ts'
import type { RequestHead, ResponseHead } from '../../../../../node/base/http/framing.ts'
import type { RecordedRequest } from '../../../../../node/base/http/recorded-request.ts'
import { sampleCall } from '../../../../../node/peer/daemon/sampling/call-sampling.ts'
import { fingerprintOf } from '../../../../../node/peer/daemon/sampling/fingerprint.ts'
import { tapRequest } from '../../../../../node/peer/daemon/sampling/proxy-sampling.ts'
import { MAX_READS, MAX_WRITES, RequestSample } from '../../../../../node/peer/daemon/sampling/request-sample.ts'
import type { LineageVersion } from '../../../../../src/upgrade/version-schema.ts'

const SHOP = { class: 'Shop', version: 1 }
const read = (target: string, more: Partial<RecordedRequest> = {}): RecordedRequest => ({
  ...{ ...SHOP, id: target, method: 'GET', target, headers: [], status: 200, given: {} },
  ...more
})
const readsOf = (sample: RequestSample, now = 0) => sample.reads(now) as RecordedRequest[]
const targetsOf = (sample: RequestSample, now = 0): string[] => readsOf(sample, now).map(({ target }) => target)
/** Spells a number with letters, so that it looks like a name and not like an id. */
const word = (number: number): string => String(number).replaceAll(/\d/g, (digit) => 'abcdefghij'[Number(digit)]!)

describe('the sample of recent requests', () => {
  for (const [flood, make] of [
    ['a busy route', (at: number) => read(`/items/${at}`)],
    ['ids that look like names', (at: number) => read(`/users/${word(at)}`)],
    ['a scanner', (at: number) => read(`/${word(at)}/setup.php`, { status: 404 })]
  ] as const)
    it(`keeps the reads of a rare route despite ${flood}`, () => {
      const sample = new RequestSample()
      for (const at of [1, 2, 3]) sample.addRead(read(`/reports/${at}`), 0)
      for (let at = 0; at < 3 * MAX_READS; at++) sample.addRead(make(at), 0)
      const targets = targetsOf(sample)
      assert.equal(targets.length, MAX_READS)
      assert.equal(targets.filter((one) => one.startsWith('/reports/')).length, 3)
      assert.equal(targets[0], '/reports/3')
    })

  it('keeps a repeated read once for each user, and forgets it after a day', () => {
    const sample = new RequestSample()
    for (const user of ['a', 'b', 'a']) sample.addRead(read('/me', { headers: [['Cookie', user]] }), 0)
    assert.deepEqual(targetsOf(sample), ['/me', '/me'])
    assert.deepEqual(targetsOf(sample, 25 * 3_600_000), [])
  })

  it('is limited in bytes', () => {
    const sample = new RequestSample()
    for (let at = 0; at < 50; at++) sample.addRead(read(`/items/${at}`, { body: 'x'.repeat(100_000) }), 0)
    assert.equal(targetsOf(sample).length, 10)
  })

  it('examines a bounded number of requests in a second, whatever the load', () => {
    const sample = new RequestSample()
    const turns = Array.from({ length: 50_000 }, (_, at) => sample.takeTurn(at / 10)).filter(Boolean)
    assert.equal(turns.length, 600)
  })

  it('collects writes only after a snapshot, in their order and up to a limit', async () => {
    const sample = new RequestSample()
    const write = (at: number): void => sample.addWrite(read(`/${at}`, { method: 'POST' }))
    write(-1)
    using writes = sample.collectWrites()
    for (let at = 0; at < 2 * MAX_WRITES; at++) write(at)
    await writes.isFull
    const expected = Array.from({ length: MAX_WRITES }, (_, at) => `/${at}`)
    assert.deepEqual(
      (writes.samples as RecordedRequest[]).map(({ target }) => target),
      expected
    )
  })
})

describe('sampling at the proxy', () => {
  const head = (method: string, headers = ''): RequestHead =>
    ({ method, target: '/items', text: `${method} /items HTTP/1.1\r\nhost: shop\r\n${headers}\r\n` }) as RequestHead
  const OK = { status: 200 } as ResponseHead

  it('keeps the credentials and the conditions of a complete read', () => {
    const sample = new RequestSample()
    tapRequest(sample, SHOP, head('GET', 'authorization: unfinished\r\n'))!.close()
    tapRequest(sample, SHOP, head('GET', 'authorization: secret\r\nif-none-match: "1"\r\n'))!.end(OK)
    assert.deepEqual(
      readsOf(sample).map(({ headers }) => headers.flat()),
      [['host', 'shop', 'authorization', 'secret', 'if-none-match', '"1"']]
    )
  })

  it('takes each GraphQL query that is sent by POST for a read, and whatever may be a mutation for a write', () => {
    const both = 'query List { books } mutation Buy { buy }'
    const queries = [
      { query: '{ book(id: 1) { title } }' },
      { query: '{ book(id: 2) { title } }' },
      { query: 'query Log($mutation: In = { a: 1 }) { mutation } # mutation' },
      { query: both, operationName: 'List' },
      [{ query: '{ a }' }, { query: '{ b }' }]
    ].map((one) => JSON.stringify(one))
    const others = [
      { query: 'fragment F on Book { id } mutation { buy { ...F } }' },
      { query: both, operationName: 'Buy' },
      { operationName: 'List' },
      { query: 'green tea' },
      { query: 'fragment F on Mutation { buy(name: """5" disk""") } mutation { ...F }' },
      { query: 'fragment F on Book { id } # \u2028 {\n mutation { buy { ...F } }' },
      { title: 'a saved search', query: '{job="api"}' },
      [{ query: '{ a }' }, { query: 'mutation { b }' }],
      []
    ].map((one) => JSON.stringify(one))
    const sample = new RequestSample()
    const send = (body: string): void => {
      const tap = tapRequest(sample, SHOP, head('POST'))!
      tap.sent(Buffer.from(body))
      tap.end(OK)
    }
    for (const body of [...queries, ...others]) send(body)
    using writes = sample.collectWrites()
    for (const body of [...queries, ...others]) send(body)
    const bodiesOf = (some: readonly unknown[]) => (some as RecordedRequest[]).map(({ body }) => body)
    assert.deepEqual(bodiesOf(readsOf(sample)).sort(), queries.sort())
    assert.deepEqual(bodiesOf(writes.samples), others)
  })

  it('still has a turn for a GET after a flood of POST requests', () => {
    const sample = new RequestSample()
    while (tapRequest(sample, SHOP, head('POST')) !== undefined);
    assert.notEqual(tapRequest(sample, SHOP, head('GET')), undefined)
  })

  it('copies the body of a write, and does not look at writes outside of a rehearsal', () => {
    const sample = new RequestSample()
    assert.equal(tapRequest(sample, SHOP, head('PUT')), undefined)
    using writes = sample.collectWrites()
    const tap = tapRequest(sample, SHOP, head('POST'))!
    const buffer = Buffer.from('abc')
    tap.sent(buffer)
    tap.sent(buffer.fill('d'))
    tap.end(OK)
    assert.equal((writes.samples[0] as RecordedRequest).body, 'abcddd')
  })
})

describe('sampling calls', () => {
  const methods = { get: { kind: 'observer' }, put: { kind: 'mutator' }, http: { kind: 'mutator' } }
  const version = { className: 'Shop', upgrade: { interface: { methods } } } as unknown as LineageVersion
  const source = { peer: 'sender', via: 'gateway' } as const
  async function call(sample: RequestSample, method: string, args: unknown[], result: unknown = null): Promise<void> {
    const outcome = result instanceof Error ? Promise.reject(result) : Promise.resolve(Encoded.of(result))
    const made = { version: 1, method, args: Encoded.of(args), callId: 'id', source, held: false, timeoutMs: 1000 }
    sampleCall(sample, made, outcome, () => version)
    await Promise.allSettled([outcome])
  }

  it('takes observers for reads and mutators for writes, if they succeed', async () => {
    const sample = new RequestSample()
    using writes = sample.collectWrites()
    await call(sample, 'get', ['a'])
    await call(sample, 'get', ['b'], new Error('it threw'))
    await call(sample, 'put', ['a', 1])
    const sampled = (method: string, args: unknown[]) => [
      {
        ...SHOP,
        method,
        args: new Uint8Array(Encoded.of(args).bytes),
        callId: 'id',
        source,
        fingerprint: fingerprintOf(Encoded.of(null).bytes)
      }
    ]
    assert.deepEqual([sample.reads(0), writes.samples], [sampled('get', ['a']), sampled('put', ['a', 1])])
  })

  it('takes a read with a large result', async () => {
    const sample = new RequestSample()
    await call(sample, 'get', ['a'], new Uint8Array(3 * 1024 * 1024))
    assert.equal(sample.reads(0).length, 1)
  })

  it("takes the whole requests of another peer's proxy, but no event stream", async () => {
    const sample = new RequestSample()
    const open = (path: string) => ({ step: 'open', method: 'GET', path, headers: [], body: new Uint8Array() })
    await call(sample, 'http', [open('/items')], { status: 200, headers: [] })
    await call(sample, 'http', [open('/events')], { status: 200, headers: [['content-type', 'text/event-stream']] })
    await call(sample, 'http', [{ ...open('/large'), more: true }], { status: 200, headers: [] })
    await call(sample, 'http', [null], null)
    assert.deepEqual(targetsOf(sample), ['/items'])
  })
})
