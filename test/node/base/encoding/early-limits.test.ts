/** The limits on values and messages are checked before anything is decoded (SPEC N3). */
import assert from 'node:assert/strict'
import { encode, MAX_DEPTH, MAX_OBJECTS } from '../../../../node/base/encoding/cbor.ts'
import type { HttpError } from '../../../../node/base/http/problem.ts'
import { performCall } from '../../../../node/library/program/http-call.ts'
import { fromJson } from '../../../../node/library/program/json-values.ts'
import { readFromCallee, readFromCaller } from '../../../../node/peer/calls/messages.ts'
import { decodeControlRequest } from '../../../../node/peer/network/operator-protocol.ts'
import { decodeMessage } from '../../../../node/peer/network/peer-session.ts'

const called = { class: 'Cart', version: 1, method: 'put' }
const post = (text: string, headers = {}) =>
  performCall(called, async () => null, { headers, body: Buffer.from(text), signal: new AbortController().signal })

async function assertRefused(response: Promise<unknown>, reason: RegExp): Promise<void> {
  await assert.rejects(response, ({ problem }: HttpError) => reason.test(problem.detail) && problem.executed === 'no')
}

describe('limits before the parse', () => {
  // These bodies are incomplete, so a parse would report their syntax instead.
  it('N3: JSON arguments are refused for their nesting, their objects or their headers without being parsed', async () => {
    await assertRefused(post('['.repeat(1_000)), /deeper than 64/)
    await assertRefused(post(`["\\\\",${'{"a":'.repeat(MAX_DEPTH)}`), /deeper than 64/)
    await assertRefused(post(`[${'{},'.repeat(MAX_OBJECTS)}`), /more than 500000/)
    await assertRefused(post('[', { 'upstart-deadline': 'soon' }), /upstart-deadline/)
  })

  it('N3: JSON at the limits is accepted, and brackets in strings do not count', async () => {
    await post(`${'[ '.repeat(MAX_DEPTH)}${']'.repeat(MAX_DEPTH)}`)
    await post(`[[${'[],'.repeat(MAX_OBJECTS - 2)}0]]`)
    await post(JSON.stringify(['\\', `"${'['.repeat(200)}`, '', `\\"${'{'.repeat(200)}`]))
  })

  it('large integers are read without a reviver, which needs memory for each value', () => {
    const { parse } = JSON
    JSON.parse = (text, reviver) => (reviver === undefined ? parse(text) : assert.fail('a reviver was used'))
    try {
      const large = '12345678901234567890'
      const text = `[${large},{"${large}":"\\"${large}\\\\","__proto__":[-${large}]},1e1,-0,0.${large}]`
      const fields = { [large]: `"${large}\\`, ['__proto__']: [-BigInt(large)] }
      assert.deepEqual(fromJson(text), [BigInt(large), fields, 10, -0, Number(`0.${large}`)])
      assert.throws(() => fromJson(`[${large},"\\udc000"]`), { name: 'Malformed' })
      assert.throws(() => fromJson(`{${large}:1}`), { name: 'SyntaxError' })
      // The module must not have kept its own reference to the original function.
      JSON.parse = () => 'replaced'
      assert.equal(fromJson('1e1'), 'replaced')
    } finally {
      JSON.parse = parse
    }
  })

  it('N3: a message with too many items is refused before it is decoded', () => {
    const items = new Array(2_000).fill(0)
    const refusal = { name: 'Malformed', message: /too many items/ }
    const request = (data: unknown[], scratch = data) =>
      encode({ op: 'stray-files', object: 'Cart', rules: { data, scratch } })
    assert.throws(() => decodeControlRequest(request(items)), refusal)
    decodeControlRequest(request(new Array(256).fill('path')))
    for (const read of [readFromCaller, readFromCallee])
      for (const message of [items, { kind: 'head', head: items }]) assert.throws(() => read(encode(message)), refusal)
    assert.throws(() => decodeMessage(encode({ kind: 'request', records: new Array(40_000).fill(0) })), refusal)
  })

  it('N3: a full digest is within the limit on items', () => {
    const hash = 'a'.repeat(64)
    const digest = {
      kind: 'digest',
      tips: new Array(16).fill({ version: 1, hash }),
      statements: new Array(4096).fill(hash),
      records: new Array(1024).fill(['a'.repeat(52), 1, 1]),
      annexes: new Array(1024).fill([1, 1]),
      room: 0,
      answer: false
    }
    assert.deepEqual(decodeMessage(encode(digest)), digest)
  })
})
