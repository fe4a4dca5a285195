/** Which values are preserved between languages, and which are rejected. */
import assert from 'node:assert/strict'
import { decodeBody, fromJson, toJson } from '../../../../node/library/program/json-values.ts'
import type { Value } from '../../../../src/index.ts'

describe('JSON of plain values', () => {
  it('integers of any size are preserved in both directions', () => {
    const text =
      '{"id":1541815603606036481,"low":-9223372036854775808,"small":7,"list":[9007199254740991,9007199254740992]}'
    const value = fromJson(text)
    assert.deepEqual(value, {
      id: 1541815603606036481n,
      low: -9223372036854775808n,
      small: 7,
      list: [9007199254740991, 9007199254740992n]
    })
    assert.equal(toJson(value, 'it'), text)
    // JavaScript would write 1152921504606847000.
    assert.equal(toJson(2 ** 60, 'it'), '1152921504606846976')
  })

  it('other numbers are treated as doubles', () => {
    const numbers = '[0.1,1e+21,1.7976931348623157e+308,5e-324,-0.5]'
    assert.equal(toJson(fromJson(numbers), 'it'), numbers)
    assert.equal(fromJson('3.14159265358979323846'), Math.PI)
    assert.equal(fromJson('1e20'), 1e20)
  })

  it('values that the conversion would alter are rejected', () => {
    const refused: [text: string, message: RegExp][] = [
      ['[1e400]', / 1e400 /],
      ['-1e400', / -1e400 /],
      ['9'.repeat(5_000), /2400 digits/],
      ['"\\ud800"', /surrogate/],
      ['{"\\udfff":1}', /surrogate/]
    ]
    for (const [text, message] of refused) assert.throws(() => fromJson(text), { name: 'Malformed', message })
    assert.equal(fromJson('"\\ud83d\\ude00"'), '😀')
    for (const value of [Number.NaN, Number.POSITIVE_INFINITY, new Date(0), new Uint8Array()] as Value[])
      assert.throws(() => toJson(value, 'it'), { name: 'TypeError', message: /JSON/ })
  })

  it('a body is decoded with its declared charset, or as UTF-8 if it declares none', () => {
    const latin = new Uint8Array([0xe4])
    assert.equal(decodeBody(latin, 'application/json; charset="ISO-8859-1"'), 'ä')
    assert.throws(() => decodeBody(latin), {
      name: 'Malformed',
      problem: /utf-8/,
      fix: /charset/
    })
    assert.throws(() => decodeBody(latin, 'text/plain; charset=klingon'), { name: 'Malformed', message: /klingon/ })
  })
})
