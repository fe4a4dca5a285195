import assert from 'node:assert/strict'
import { mayContainBytes, reviveArguments, schemaOf } from '../../../../node/base/types/json-notation.ts'
import { signaturesIn } from '../../../../node/base/types/method-types.ts'
import { fromJson, resultToJson } from '../../../../node/library/program/json-values.ts'
import type { Value } from '../../../../src/index.ts'

const BYTES = Uint8Array.of(0, 255, 7)
const LOOKALIKE = { base64: 'AP8H' }
const DATE = new Date('2030-01-31T12:00:00.001Z')

const declare = (parameters: string) => signaturesIn(`export interface A { m(${parameters}): void }`, 'A')['m']!
const sendBack = (parameters: string, ...args: Value[]): Value[] =>
  reviveArguments(fromJson(resultToJson(args)) as Value[], declare(parameters))

describe('N34 the JSON notation of values', () => {
  const cases: [string, ...Value[]][] = [
    ['a: Uint8Array, b: Buffer', BYTES, new Uint8Array()],
    ['a: Date, b: Date', DATE, new Date(8.64e15)],
    ['a: bigint, b: bigint', 5n, -(2n ** 70n)],
    ['...all: number[]', Number.NaN, Number.NEGATIVE_INFINITY, 1.5, 2 ** 60],
    ['a?: { parts: Uint8Array[]; at?: Date }', { parts: [BYTES], at: DATE }],
    ['a: Record<string, [Date, bigint | null]>', { x: [DATE, 1n], y: [DATE, null] }],
    ['a: { data: Uint8Array; at?: Date } | null', { data: BYTES, at: null }],
    [
      "a: ({ is: 'raw'; it: Uint8Array } | { is: 'text'; it: { base64: string } })[]",
      [
        { is: 'raw', it: BYTES },
        { is: 'text', it: LOOKALIKE }
      ]
    ],
    [
      "a: { is: 'event'; at: Date } | { is: 'note'; at: string; by?: string }",
      { is: 'note', at: '2030-01-31', by: null }
    ],
    ['a: { base64: string }, b: unknown, c: Uint8Array | { base64: string }', LOOKALIKE, LOOKALIKE, LOOKALIKE],
    ['a: string, b: string | Date, c: string | number', DATE.toJSON(), DATE.toJSON(), 'NaN']
  ]
  for (const [parameters, ...args] of cases)
    it(`makes the round trip for ${parameters}`, () => assert.deepEqual(sendBack(parameters, ...args), args))

  it('refuses declared bytes that are not Base64', () => {
    for (const type of ['Uint8Array', 'Uint8Array | null'])
      assert.throws(() => sendBack(`a: ${type}`, { base64: 'not base64!' }), { code: 'Malformed' })
  })

  it('finds what could be bytes at any depth', () => {
    assert.deepEqual([[{ a: [LOOKALIKE] }], [null, { ...LOOKALIKE, more: 1 }]].map(mayContainBytes), [true, false])
  })

  it('is described by a JSON Schema', () => {
    assert.deepEqual(schemaOf(declare('a: (Date | null)[]').parameters[0]!.type), {
      type: 'array',
      items: { anyOf: [{ type: 'string', format: 'date-time' }, { const: null }] }
    })
  })
})
