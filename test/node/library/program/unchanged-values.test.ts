/** SPEC Y33: whatever an adapter does not change in a body comes out as it went in. */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { HttpSimulation, withForm, withJson } from '../../../../node/library/program/http.ts'
import type { SimulationContext } from '../../../../src/index.ts'

type Convert = (json: any, headers: Headers) => unknown

const JSON_TYPE = 'application/json'

const post = (body: string | Buffer, type: string): Request =>
  new Request('http://object/', { method: 'POST', headers: { 'content-type': type }, body: Buffer.from(body) })
const bytesOf = async (message: Request | Response): Promise<Buffer> => Buffer.from(await message.arrayBuffer())

/** Passes a body through the helper for responses and through the one for requests, which must agree. */
async function convertBytes(body: Buffer, convert: Convert, type = JSON_TYPE): Promise<Buffer> {
  class Adapter extends HttpSimulation {
    override next = async () => new Response(Buffer.from(body), { headers: { 'content-type': type } })
    fetch = (request: Request) => this.nextJson(request, convert)
  }
  const adapter = new Adapter({ peer: 'me' } as SimulationContext)
  const converted = await bytesOf(await adapter.fetch(new Request('http://object/')))
  assert.deepEqual(await bytesOf(await withJson(post(body, type), convert)), converted)
  return converted
}

const convertText = async (text: string, convert: Convert): Promise<string> =>
  String(await convertBytes(Buffer.from(text), convert))

const LONG = '1234.123456789012345678'
/** A double cannot tell these two apart. */
const TWINS = ['0.10000000000000000001', '0.10000000000000000002']

describe('Y33: JSON that passes through an adapter', () => {
  const CASES: [what: string, text: string, convert: Convert, expected: string][] = [
    ['a dropped field', `{"a":${LONG},"b":2.0,"c":1}`, ({ c: _, ...rest }) => rest, `{"a":${LONG},"b":2.0}`],
    ['renamed fields', `{"a":${LONG},"b":2.0}`, ({ a, b }) => ({ x: a, y: b }), `{"x":${LONG},"y":2.0}`],
    ['moved fields', `{"a":${LONG},"b":2.0}`, ({ a, b }) => ({ in: { x: a, b } }), `{"in":{"x":${LONG},"b":2.0}}`],
    ['a picked field', '[{"a":2.0},{"a":1.50}]', (all) => all.map(({ a }: any) => a), '[2.0,1.50]'],
    ['a wrapped copy', '{"9":1.0,"1":1e999}', (json) => ({ data: { ...json } }), '{"data":{"9":1.0,"1":1e999}}'],
    ['a sorted list', '[3.0,1.0,-0]', (all) => all.sort(), '[-0,1.0,3.0]'],
    ['a shorter list', `[1,${TWINS.join()}]`, (all) => all.slice(1), `[${TWINS.join()}]`],
    [
      'copies in another order',
      `{"all":[{"id":1,"n":${TWINS[0]},"x":1},{"id":2,"n":${TWINS[1]},"x":1}]}`,
      (json) => ({ all: json.all.toReversed().map(({ x: _, ...rest }: any) => rest) }),
      `{"all":[{"id":2,"n":${TWINS[1]}},{"id":1,"n":${TWINS[0]}}]}`
    ],
    ['a value of unclear origin', `[${TWINS.join()}]`, (all) => ({ n: all[1] }), '{"n":0.1}'],
    [
      'new values',
      '{"a":2.0,"b":1.50,"c":1}',
      (json) => ({ ...json, c: 1.5, d: 2 }),
      '{"a":2.0,"b":1.50,"c":1.5,"d":2}'
    ],
    [
      'the white space around dropped, renamed and added fields',
      '[{"x": 0, "a": "\\u00e9", "b": 2.0, "c": 3}, {\n  "x": 0,\n  "a": "b"\n}]',
      (all) => all.map(({ x: _, a, ...rest }: any) => ({ ...rest, y: a, z: 4 })),
      '[{"b": 2.0, "c": 3, "y": "\\u00e9", "z": 4}, {\n  "y": "b",\n  "z": 4\n}]'
    ],
    [
      'neighbours that are exchanged',
      '{"a": 1.0, "b": 2.0, "c": 3.0}',
      ({ a, b, c }) => ({ a, c, b }),
      '{"a": 1.0, "c": 3.0, "b": 2.0}'
    ],
    ['an emptied list', '{"a": [ 1.0 ], "b": [ ]}', ({ b }) => ({ a: [], b }), '{"a": [], "b": [ ]}'],
    ['a new constant', '{"discount":0.0}', () => ({ points: 0 }), '{"points":0}'],
    ['a bigint that replaces a number', '{"a":2.0}', ({ a }) => ({ a: BigInt(a) }), '{"a":2}'],
    [
      'a repeated key that is changed',
      '{"a":1,"a":2,"b":1,"b":2}',
      (json) => ({ ...json, a: 0 }),
      '{"a":0,"b":1,"b":2}'
    ],
    [
      'values that only JavaScript has',
      '{"a":2.0}',
      () => [new Date(0), undefined, Number.NaN, { f: () => 1, n: Object(1) }],
      '["1970-01-01T00:00:00.000Z",null,null,{"n":1}]'
    ]
  ]
  for (const [what, text, convert, expected] of CASES)
    it(`is right for ${what}`, async () => assert.equal(await convertText(text, convert), expected))

  it('gives the adapter ordinary values', async () => {
    const text = `{"a":${LONG},"b":2.0,"c":9007199254740993}`
    await convertText(text, (json) => {
      assert.deepEqual(json, { a: Number(LONG), b: 2, c: 9007199254740993n })
      return json
    })
  })

  const add: Convert = (json) => ({ ...json, b: '€😀' })
  const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le')
  const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1')
  for (const [charset, encode, value, added] of [
    ['utf-8', (text: string) => Buffer.from(`\uFEFF${text}`), 'é', '€😀'],
    ['utf-16', (text: string) => utf16(`\uFEFF${text}`), 'é', '€😀'],
    ['utf-16be', (text: string) => utf16(text).swap16(), 'é', '€😀'],
    ['ISO-8859-1', latin1, 'é\x80', '\x80\\ud83d\\ude00'],
    ['iso-8859-1', latin1, '\\u00e9', '\\u20ac\\ud83d\\ude00'],
    ['shift_jis', latin1, '\x95\x5c', '\\u20ac\\ud83d\\ude00'],
    // The last two declarations are wrong.
    ['latin1', (text: string) => Buffer.from(text), 'é', '€😀'],
    ['utf8mb4', (text: string) => Buffer.from(text), 'é', '€😀']
  ] as const)
    it(`keeps its bytes if it is declared as ${charset}`, async () =>
      assert.deepEqual(
        await convertBytes(encode(`{"a":"${value}"}\n`), add, `${JSON_TYPE}; charset=${charset}`),
        encode(`{"a":"${value}","b":"${added}"}\n`)
      ))

  it('gets the character set that the adapter declares', async () => {
    const declare: Convert = (json, headers) => {
      headers.set('content-type', JSON_TYPE)
      return json
    }
    assert.equal(String(await convertBytes(latin1('"é"'), declare, `${JSON_TYPE}; charset=latin1`)), '"é"')
  })

  interface Tree {
    isObject: boolean
    /** The white space at the four places around a key and its value. */
    members: { key: string; spaces: string[]; value: Tree | string }[]
  }
  const numbers = fc.oneof(
    fc.stringMatching(/^-?(0|[1-9]\d{0,24})(\.\d{1,24})?([eE][+-]?\d{1,3})?$/),
    fc.constantFrom('2', '2.0', '2.00', '0', '-0', '0.0', '0.1', ...TWINS)
  )
  const strings = fc.oneof(
    fc.string({ unit: 'binary', maxLength: 3 }).map((one) => JSON.stringify(one)),
    fc.constantFrom('"\\u00e9"', '"é"', '"\\/"', '"\\ud800"', '"\\\\"', '"\\"]}"')
  )
  // Once it has seen a key that begins with a backslash, `JSON.parse` of V8 14.6 can mistake other escaped keys for that key.
  const names = strings.filter((one) => !one.startsWith('"\\\\'))
  const keys = fc.oneof(names, fc.constantFrom('"10"', '"2"', '"a"', '"\\u0061"', '"__proto__"', '"toJSON"'))
  const spaces = fc.array(fc.constantFrom('', '', ' ', '\r\n\t'), { minLength: 4, maxLength: 4 })
  const { tree } = fc.letrec<{ tree: Tree }>((tie) => {
    const value = fc.oneof({ maxDepth: 3 }, numbers, strings, fc.constantFrom('null', 'true', '[ ]'), tie('tree'))
    const members = fc.array(fc.record({ key: keys, spaces, value }), { minLength: 1, maxLength: 4 })
    return { tree: fc.record({ isObject: fc.boolean(), members }) }
  })

  function write(value: Tree | string): string {
    if (typeof value === 'string') return value
    const members = value.members.map(({ key, spaces: [a, b, c, d], value: inner }) =>
      [a, ...(value.isObject ? [key, b, ':', c] : []), write(inner), d].join('')
    )
    return value.isObject ? `{${members.join()}}` : `[${members.join()}]`
  }

  /** Changes one field of a tree, and returns its path. The field's key and those on its path are not repeated afterwards. */
  function plant(value: Tree, [choice, ...choices]: number[], planted: string): string[] {
    const at = choice! % value.members.length
    const chosen = value.members[at]!
    if (value.isObject)
      value.members = value.members.filter((one) => one === chosen || JSON.parse(one.key) !== JSON.parse(chosen.key))
    const key = value.isObject ? JSON.parse(chosen.key) : String(at)
    if (typeof chosen.value !== 'string' && choices.length > 0) return [key, ...plant(chosen.value, choices, planted)]
    chosen.value = planted
    return [key]
  }

  const copy = (json: any): unknown => {
    if (typeof json !== 'object' || json === null) return json
    return Array.isArray(json) ? json.map(copy) : Object.fromEntries(Object.entries(json).map(([k, v]) => [k, copy(v)]))
  }

  it('is the same text, apart from the one field that the adapter changes', async () => {
    const choices = fc.array(fc.nat(), { minLength: 1, maxLength: 4 })
    const property = fc.property(tree, choices, fc.boolean(), async (random, chosen, isCopied) => {
      const value = structuredClone(random)
      const path = plant(value, chosen, '"the old value"')
      const text = write(value)
      const converted = await convertText(text, (json) => {
        const result = isCopied ? copy(json) : json
        path.slice(0, -1).reduce((holder, key) => holder[key], result)[path.at(-1)!] = 'the new value'
        return result
      })
      assert.equal(converted, text.replace('the old value', 'the new value'))
    })
    await fc.assert(property, { numRuns: 300 })
  })
})

describe('Y33: the body of a request', () => {
  const FORM = 'application/x-www-form-urlencoded'

  it('is converted if it is JSON, whatever its content type says', async () => {
    const converted = async (body: string, type: string) => (await withJson(post(body, type), (json) => [json])).text()
    assert.equal(await converted('{"a":2.0}', FORM), '[{"a":2.0}]')
    assert.equal(await converted('a=2.0', FORM), 'a=2.0')
    await assert.rejects(converted('{', JSON_TYPE), TypeError)
  })

  it('keeps the bytes of the form fields that the adapter does not change', async () => {
    const request = post(Buffer.from('b=caf%E9&a=x%20y&raw=\xe9&old=%FC&flag&n=1', 'latin1'), FORM)
    const edited = await withForm(request, (form) => {
      form.append('new', form.get('old')!)
      form.delete('old')
      form.set('n', `${form.get('a')}!`)
    })
    assert.equal((await bytesOf(edited)).toString('latin1'), 'b=caf%E9&a=x%20y&raw=\xe9&flag&n=x+y%21&new=%FC')
    await assert.rejects(withForm(post('', 'multipart/form-data; boundary=x'), String), TypeError)
  })
})
