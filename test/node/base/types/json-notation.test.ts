import assert from 'node:assert/strict'
import { mayContainNotation, reviveArguments } from '../../../../node/base/types/json-notation.ts'
import { JsonSchemas } from '../../../../node/base/types/json-schema.ts'
import { signaturesIn } from '../../../../node/base/types/method-types.ts'
import { signatureGraphsIn } from '../../../../node/base/types/type-graph.ts'
import { fromJson, resultToJson } from '../../../../node/library/program/json-values.ts'
import type { Value } from '../../../../src/index.ts'

const BYTES = Uint8Array.of(0, 255, 7)
const LOOKALIKE = { base64: 'AP8H' }
const DATE = new Date('2030-01-31T12:00:00.001Z')

const list = (count: number, item: (at: number) => string) => Array.from({ length: count }, (_, at) => item(at))
const TYPES = `
type Photo = { bytes: Uint8Array; taken: Date }
${list(60, (at) => `type Level${at} = { next: ${at === 0 ? 'Photo' : `Level${at - 1}`} }`).join('\n')}
${list(60, (at) => `type Pair${at} = ${at === 0 ? 'Date' : `{ a?: Pair${at - 1}; b?: Pair${at - 1} }`}`).join('\n')}
type Filter = { photo: Photo } | ${list(12, (at) => `{ next: Filter; right?: Filter; op${at}?: true }`).join(' | ')}
interface Folder { parts: Part[] }
interface Part extends Folder { at: Date; patch?: Partial<Part> }
type Growing<Item> = { item: Item; a?: Growing<Item[]>; b?: Growing<[Item]> }
type Itself = Itself | Date
type Unreadable = Exclude<Photo | string, string>`
const declarations = (parameters: string) => `export interface A { m(${parameters}): void }${TYPES}`
const declare = (parameters: string) => signatureGraphsIn(declarations(parameters), 'A')['m']!
const PHOTO = { bytes: BYTES, taken: DATE }
const nested = (levels: number, inner: Value): Value => (levels === 0 ? inner : { next: nested(levels - 1, inner) })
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
    ['a: string, b: string | Date, c: string | number', DATE.toJSON(), DATE.toJSON(), 'NaN'],
    ['a: { name: string } | { name: string; data: Uint8Array }', { name: 'a', data: BYTES }],
    ['a: Level59', nested(60, PHOTO)],
    ['a: Filter', nested(60, { photo: PHOTO })],
    ['a: Folder', { parts: [{ at: DATE, parts: [{ at: DATE, parts: [], patch: { at: DATE } }] }] }],
    ['a: Growing<Date>', { item: DATE, a: { item: [DATE], a: { item: [[DATE]] } } }],
    ["a: Photo['bytes'], b: { [Name in 'x']: Date }, c: Itself", BYTES, { x: DATE }, DATE],
    ['a: Unreadable', { name: 'nothing to restore' }]
  ]
  for (const [parameters, ...args] of cases)
    it(`makes the round trip for ${parameters}`, () => assert.deepEqual(sendBack(parameters, ...args), args))

  it('refuses declared bytes that are not Base64', () => {
    const others = [{ base64: 'not base64!' }, 'AP8H', Buffer.from(BYTES).toJSON(), { ...BYTES }, [...BYTES]]
    for (const type of ['Uint8Array', 'Uint8Array | null'])
      for (const other of others) assert.throws(() => sendBack(`a: ${type}`, other), { code: 'Malformed' })
  })

  it('refuses what may be bytes or a date if it cannot read the type', () => {
    for (const value of [{ bytes: BYTES }, { taken: DATE }])
      assert.throws(() => sendBack('a: Unreadable', value), { code: 'Malformed' })
  })

  it('reads the dates of RFC 3339, and a day alone in UTC', () => {
    const dates = {
      '2028-02-29T23:30:00-01:00': '2028-03-01T00:30:00.000Z',
      '2030-01-31t12:00:00.123000000000z': '2030-01-31T12:00:00.123Z',
      '2030-01-31 12:00:00+00:00': '2030-01-31T12:00:00.000Z',
      '0001-01-31': '0001-01-31T00:00:00.000Z'
    }
    for (const [text, instant] of Object.entries(dates))
      assert.deepEqual(sendBack('a: Date', text), [new Date(instant)])
  })

  it('refuses a time that is more precise than a millisecond', () => {
    for (const fraction of ['1234', '000001', '1230000000001'])
      for (const type of ['Date', 'Date | null'])
        assert.throws(() => sendBack(`a: ${type}`, `2030-01-31T12:00:00.${fraction}Z`), {
          code: 'Malformed',
          message: /argument a is more precise than a millisecond/
        })
    const text = '2030-01-31T12:00:00.1234Z'
    assert.deepEqual(sendBack('a: Date | string', text), [text])
  })

  it('refuses anything else where a date is declared, and names the place', () => {
    const days = [
      '2026-02-30T10:00:00Z',
      '2026-02-29',
      '2026-13-01',
      '2026-03-01T10:00:00',
      '1 March 2026',
      'Invalid Date'
    ]
    const times = ['24:00:00Z', '23:59:60Z', '10:00Z', '10:00:00+25:00'].map((time) => `2026-03-01T${time}`)
    for (const value of [...days, ...times, 1_772_359_200_000, true, {}])
      for (const type of ['Date', 'Date | null'])
        assert.throws(
          () => sendBack(`a: { all: (${type})[] }`, { all: [value] }),
          { code: 'Malformed', message: /argument a\.all\.0 / },
          `${value}`
        )
    assert.throws(() => sendBack('a: Date', null), { code: 'Malformed' })
    assert.throws(() => sendBack('a: Filter', nested(60, { photo: { ...PHOTO, taken: 'soon' } })), {
      code: 'Malformed'
    })
  })

  it('unfolds a type with many recursive cases for the check only as far as it stays small', () => {
    for (const type of ['Filter', 'Growing<Date>', 'Pair59'])
      assert.ok(JSON.stringify(signaturesIn(declarations(`a: ${type}`), 'A')).length < 2_000_000)
  })

  it('finds what could be bytes or a date at any depth', () => {
    assert.deepEqual(
      [[{ a: [LOOKALIKE] }], [['2030-01-31']], [null, { ...LOOKALIKE, more: '2030' }]].map(mayContainNotation),
      [true, true, false]
    )
  })

  it('describes each named type once', () => {
    const schemas = new JsonSchemas()
    assert.deepEqual(schemas.of(declare('a: Filter').parameters[0]!.type), { $ref: '#/components/schemas/Filter' })
    assert.deepEqual(Object.keys(schemas.components), ['Filter', 'Photo'])
    schemas.of(declare('a: Pair59').parameters[0]!.type)
    assert.equal(Object.keys(schemas.components).length, 61)
  })

  it('is described by a JSON Schema', () => {
    assert.deepEqual(new JsonSchemas().of(declare('a: (Date | null)[]').parameters[0]!.type), {
      type: 'array',
      items: { anyOf: [{ type: 'string', format: 'date-time' }, { const: null }] }
    })
  })

  it('refuses an integer that the declared number cannot hold', () => {
    for (const integer of [2n ** 53n + 1n, 10n ** 400n])
      assert.throws(() => reviveArguments([integer], declare('a: number')), /cannot hold exactly/)
    assert.deepEqual(reviveArguments([2n ** 60n], declare('a: number')), [2 ** 60])
    assert.deepEqual(reviveArguments([2n ** 53n + 1n], declare('a: number | bigint')), [2n ** 53n + 1n])
  })
})
