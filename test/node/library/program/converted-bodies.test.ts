/** `nextJson` converts a JSON body, and keeps everything else about the response correct. */
import assert from 'node:assert/strict'
import { brotliCompressSync, gzipSync } from 'node:zlib'
import { HttpSimulation } from '../../../../node/library/program/http.ts'
import type { SimulationContext } from '../../../../src/index.ts'

const TYPE = { 'content-type': 'application/json' }

async function served(
  respond: (request: Request) => Response,
  init?: RequestInit,
  convert = (json: unknown): unknown => [json]
) {
  class Wrapping extends HttpSimulation {
    override next = async (request: Request) => respond(request)
    fetch = (request: Request) => this.nextJson(request, convert)
  }
  const response = await new Wrapping({ peer: 'me' } as SimulationContext).fetch(new Request('http://object/', init))
  return [response.status, await response.text(), Object.fromEntries(response.headers)]
}

describe('nextJson', () => {
  it('keeps the status, large integers, and the headers that do not describe the bytes', async () => {
    const kept = { ...TYPE, link: '</2>; rel="next"', etag: '"7"', 'set-cookie': 'a=1' }
    const headers = { ...kept, 'content-length': '16', 'content-digest': 'x' }
    assert.deepEqual(await served(() => new Response('9007199254740993', { status: 201, headers })), [
      201,
      '[9007199254740993]',
      kept
    ])
    assert.deepEqual(await served(() => new Response(null, { headers }), { method: 'HEAD' }), [200, '', kept])
  })

  it('passes on other statuses, other types and empty bodies', async () => {
    for (const [status, body, headers] of [
      [304, '', TYPE],
      [204, '', TYPE],
      [404, '1', TYPE],
      [200, '', TYPE],
      [200, '1', { 'content-type': 'text/html' }],
      [200, 'ok', {}]
    ] as const)
      assert.deepEqual(await served(() => new Response(body === '' ? null : Buffer.from(body), { status, headers })), [
        status,
        body,
        headers
      ])
  })

  it('converts a compressed body, and JSON without a content type', async () => {
    const headers = { 'content-encoding': 'gzip, br' }
    assert.deepEqual(await served(() => new Response(brotliCompressSync(gzipSync('1')), { headers })), [200, '[1]', {}])
  })

  it('responds to a range of bytes with the complete body', async () => {
    const respond = ({ headers }: Request) =>
      headers.has('range') ? Response.json(1, { status: 206 }) : Response.json(12)
    assert.deepEqual(await served(respond, { headers: { range: 'bytes=0-0' } }), [200, '[12]', TYPE])
  })

  it('fails for invalid JSON, and for a conversion that returns nothing', async () => {
    await assert.rejects(
      served(() => new Response('{', { headers: TYPE })),
      /is not JSON/
    )
    await assert.rejects(
      served(
        () => Response.json(1),
        {},
        () => undefined
      ),
      /returned nothing/
    )
  })
})
