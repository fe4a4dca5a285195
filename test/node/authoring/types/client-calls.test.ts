/** SPEC U21: what generated clients send, where they send it, and what they conclude from a failure. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { CallRequest } from '../../../../src/versions/author-api.ts'
import { packedBy } from '../../../harness/frozen-release.ts'
import { gatewayFor, planOf, runPython, sent, type TestGateway, writeClients } from './generated-clients.ts'

const PLAN = planOf('Till', ['add(value: unknown): unknown', 'get(value: unknown): unknown', 'stamp(at: Date): Date'])

const PRELUDE = `import datetime
from till import *
def show(call):
    try:
        print(call())
    except CallError as error:
        print(error.name, error.executed)
`
const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(String, (error) => `${error.name} ${error.executed}`)

const problem = (status: number, title: string, more = {}) =>
  [status, JSON.stringify({ type: `urn:upstart-peer:${title}`, title, status, detail: 'why', ...more })] as const

describe('calls of generated clients', function () {
  this.timeout(60_000)
  let directory: string
  let connectTill: (url: string, options?: object) => any
  let gateway: TestGateway
  let proxy: Server
  let proxyUrl: string
  const received: CallRequest[] = []
  const echo = async (request: CallRequest) => {
    received.push(request)
    return sent(request.args[0])
  }
  /** The proxy sends these responses, one for each request. */
  const responses: (readonly [status: number, body: string])[] = []
  let requests = 0
  const python = (program: string, variables = {}) => runPython(directory, PRELUDE + program, variables)

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-client-calls-'))
    connectTill = (await writeClients(directory, PLAN)).connectTill
    gateway = await gatewayFor('Till@1', echo)
    proxy = createServer((request, response) => {
      requests += 1
      const [status, body] = responses.shift() ?? [200, '"one request too many"']
      request.resume().on('end', () => response.writeHead(status, { location: '/again' }).end(body))
    }).listen(0, '127.0.0.1')
    await once(proxy, 'listening')
    proxyUrl = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`
  })
  beforeEach(() => {
    received.length = 0
    requests = 0
  })
  after(async () => {
    await gateway.close()
    proxy.closeAllConnections()
    proxy.close()
    rmSync(directory, { recursive: true })
  })

  it('U21: a mutator is not sent again after a response that is not from the peer', async () => {
    const foreign = [
      [503, 'upstream reset'],
      [503, 'null'],
      [503, '[1]'],
      [503, '{"type":"about:blank","title":"Service Unavailable","status":503,"detail":"x"}'],
      [503, '{"title":"Unavailable","executed":"no"}'],
      [502, problem(503, 'Unavailable', { executed: 'no' })[1]],
      [307, ''],
      [302, ''],
      [200, '<html>']
    ] as const
    const expected = foreign.map(() => 'OutcomeUnknown maybe')
    responses.push(...foreign, ...foreign)
    for (const one of expected) assert.equal(await outcomeOf(connectTill(proxyUrl).add(1)), one)
    assert.deepEqual(
      await python(`for _ in range(${foreign.length}): show(lambda: Till('${proxyUrl}').add(1))`),
      expected
    )
    assert.equal(requests, 2 * foreign.length)
  })

  it('U21: a call counts as not executed only if no attempt may have been executed', async () => {
    const attempts = [
      problem(502, 'OutcomeUnknown', { retryAfterMs: 1 }),
      problem(503, 'Unavailable', { retryAfterMs: 99_000 })
    ]
    responses.push(...attempts, ...attempts)
    assert.equal(await outcomeOf(connectTill(proxyUrl).get(1)), 'OutcomeUnknown maybe')
    assert.deepEqual(await python(`show(lambda: Till('${proxyUrl}').get(1))`), ['OutcomeUnknown maybe'])
    assert.equal(requests, 4)
  })

  it('U21: a date that a proxy has made the peer send as JSON is not returned as a string', async () => {
    responses.push([200, '"1970-01-01T00:00:00.000Z"'], [200, '"1970-01-01T00:00:00.000Z"'])
    assert.equal(await outcomeOf(connectTill(proxyUrl).stamp(new Date(0))), 'Unsupported maybe')
    assert.deepEqual(await python(`show(lambda: Till('${proxyUrl}').stamp(RawDate(0)))`), ['Unsupported maybe'])
  })

  it('U21: Python does not use the proxy of the environment for the loopback', async () => {
    const variables = { http_proxy: proxyUrl, HTTP_PROXY: proxyUrl, no_proxy: '', NO_PROXY: '' }
    const urls = [gateway.url, gateway.url.replace('127.0.0.1', 'localhost')]
    assert.deepEqual(await python(`for url in ${JSON.stringify(urls)}: print(Till(url).add(1))`, variables), ['1', '1'])
    assert.equal(requests, 0)
  })

  it('U21: a call is routed by its key exactly as the caller wrote it', async () => {
    const keys = ['12A', ' a ', '', 'é', '東京😀', 'a\r\nb', "50% 'x'"]
    const targets = [...keys.map((key) => ({ group: 'hall', key, roster: 2 })), { group: 'hall' }, { peer: 'abcdefgh' }]
    for (const to of targets) await connectTill(gateway.url, { to }).add(1)
    await connectTill(gateway.url, { to: (_: string, [key]: string[]) => ({ group: 'hall', key }) }).add('seat')
    await python(`import json
for to in json.loads(${JSON.stringify(JSON.stringify(targets))}): Till('${gateway.url}', to=to).add(1)
Till('${gateway.url}', to=lambda method, args: {'group': 'hall', 'key': args[0]}).add('seat')`)
    const expected = [...targets, { group: 'hall', key: 'seat' }]
    assert.deepEqual(
      received.map(({ to }) => to),
      [...expected, ...expected]
    )
  })

  it('U21: the TypeScript client names the cause of a network error, and knows that nothing was sent', async () => {
    const closed = createServer().listen(0, '127.0.0.1')
    await once(closed, 'listening')
    const { port } = closed.address() as AddressInfo
    await once(closed.close(), 'close')
    const add = (at: number) => connectTill(`http://127.0.0.1:${at}`, { timeoutMs: 100 }).add(1)
    await assert.rejects(add(port), { executed: 'no', message: /ECONNREFUSED/ })
    await assert.rejects(add(10080), { executed: 'no', message: /bad port/ })
  })

  it('U21: an invalid target is refused instead of reaching an arbitrary peer', async () => {
    const targets = [
      { group: 'hall', key: 'a', rooster: 1 },
      { group: 'hall', key: 12 },
      { key: 'a' },
      { group: 'hall', roster: 1 }
    ]
    for (const to of targets) assert.equal(await outcomeOf(connectTill(gateway.url, { to }).add(1)), 'Malformed no')
    const lines = await python(
      `for to in ${JSON.stringify(targets)}: show(lambda: Till('${gateway.url}', to=to).add(1))`
    )
    assert.deepEqual(
      lines,
      targets.map(() => 'Malformed no')
    )
    assert.equal(received.length, 0)
  })

  it('a caller of plain JSON gets stand-ins for a result that JSON cannot represent', async () => {
    const result = { at: new Date(0), bytes: Buffer.of(255), odd: Number.NaN, zero: -0, none: undefined, id: 2n ** 64n }
    const own = await gatewayFor('Till@1', async () => result)
    const text = await (await fetch(`${own.url}/call/Till/add`, { method: 'POST', body: '[]' })).text()
    await own.close()
    assert.equal(
      text,
      '{"at":"1970-01-01T00:00:00.000Z","bytes":{"base64":"/w=="},"odd":"NaN","zero":0,"none":null,"id":18446744073709551616}'
    )
  })

  it('U21: the clients that an earlier release generated work at this gateway @long', async () => {
    const earlier = packedBy('0.1.0-a511d902', 'clients', directory)
    const { connectTill } = await import(pathToFileURL(join(earlier, 'till.mts')).href)
    const headers = { 'upstart-group': 'hall', 'upstart-key': '50%', 'upstart-roster': '1' }
    assert.deepEqual(await connectTill(gateway.url, { headers }).add({ a: [1.5, null, 'é'] }), { a: [1.5, null, 'é'] })
    const program = `from till import Till\nprint(Till('${gateway.url}', headers=${JSON.stringify(headers)}).add([2**70, 'é']))`
    assert.deepEqual(await runPython(earlier, program), ["[1180591620717411303424, 'é']"])
    for (const { to } of received) assert.deepEqual(to, { group: 'hall', key: '50%', roster: 1 })
  })
})
