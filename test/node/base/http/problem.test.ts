/** Errors over HTTP follow RFC 9457 and RFC 9110. */
import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { bodyText, problemHeaders, refusedProblem } from '../../../../node/base/http/problem.ts'
import { performCall } from '../../../../node/library/program/http-call.ts'
import { OutgoingCalls } from '../../../../node/library/program/outgoing-calls.ts'
import { CallError, type ObjectContext, type Value } from '../../../../src/index.ts'
import { removeDirectory } from '../../../harness/removal.ts'

describe('problem details', () => {
  it('a named error has its own type, and other errors use the status phrase as their title', () => {
    const named = refusedProblem(new CallError('Disallowed', 'not before noon'))!
    const type = 'urn:upstart-peer:Disallowed'
    assert.deepEqual(JSON.parse(bodyText(named)), {
      ...{ type, title: 'Disallowed', status: 409, detail: 'not before noon' },
      executed: 'no'
    })
    const bare = { status: 500, detail: 'it broke' }
    assert.deepEqual(JSON.parse(bodyText(bare)), { type: 'about:blank', title: 'Internal Server Error', ...bare })
  })

  it('a retryable error has a Retry-After header', () => {
    assert.equal(problemHeaders({ status: 503, detail: '' })['retry-after'], '1')
    assert.equal(
      problemHeaders(refusedProblem(new CallError('Unavailable', '', { retryAfterMs: 2500 }))!)['retry-after'],
      '3'
    )
    assert.equal(problemHeaders({ status: 500, detail: '' })['retry-after'], undefined)
  })

  it('the response has the media type that the client prefers', async () => {
    const cbor = { encode: () => new Uint8Array(1), decode: () => [] }
    const typeFor = async (accept: string | undefined): Promise<string> => {
      const asked = { headers: { accept }, body: new Uint8Array(), signal: new AbortController().signal }
      const called = { class: 'Value', version: 1, method: 'get' }
      return (await performCall(called, async () => null, asked as Parameters<typeof performCall>[2], cbor)).type
    }
    const CBOR = 'application/cbor'
    const JSON_TYPE = 'application/json'
    for (const accept of [CBOR, `${CBOR}, */*`, `${JSON_TYPE};q=0.5, Application/CBOR`])
      assert.equal(await typeFor(accept), CBOR, accept)
    for (const accept of [undefined, '*/*', `${JSON_TYPE}, ${CBOR};q=0.5`, `${CBOR};q=0, */*`])
      assert.equal(await typeFor(accept), JSON_TYPE, String(accept))
  })

  it('a program gets a specific error for an invalid outgoing call', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'calls-'))
    const call = async (_: string, method: string): Promise<Value> => {
      if (method === 'break') throw new Error('it broke')
      return new Date(0)
    }
    const calls = new OutgoingCalls({ call } as unknown as ObjectContext, { Other: 1 })
    const socketPath = join(directory, 'socket')
    await calls.listen(socketPath)
    const ask = (method: string, path: string) =>
      new Promise<[number | undefined, string | undefined, string]>((resolve, reject) => {
        const sent = request({ socketPath, method, path }, async (answer) => {
          const { title } = (await json(answer)) as { title: string }
          resolve([answer.statusCode, answer.headers.allow, title])
        })
        sent.on('error', reject).end()
      })
    try {
      assert.deepEqual(await ask('GET', '/call/Other/look'), [405, 'POST', 'Usage'])
      assert.deepEqual(await ask('POST', '/call/Unknown/look'), [404, undefined, 'NoSuchMethod'])
      assert.deepEqual(await ask('POST', '/call/Other/break'), [500, undefined, 'Internal Server Error'])
      assert.deepEqual(await ask('POST', '/call/Other/look'), [200, undefined, undefined])
    } finally {
      calls.close()
      removeDirectory(directory)
    }
  })
})
