/** Generated strings that can only be compared for equality. */
import assert from 'node:assert/strict'
import { keyOf } from '../../../../src/spec/model/deep-equality.ts'
import {
  canonical,
  eraseNames,
  fresh,
  matchNames,
  nameFresh,
  OpaqueTexts,
  rename,
  translate,
  unusedIn
} from '../../../../src/spec/model/opaque.ts'

const NONE = new Map<string, string>()

describe('generated values', () => {
  it('a generated value gets a name that does not occur in the states', () => {
    const state = { a: '◇1', b: new Map([['◇2', new Set(['◇3'])]]) }
    assert.equal(unusedIn(state), '4')
    assert.deepEqual(nameFresh({ a: [fresh(), fresh('b')], c: '◇1' }, '4'), { a: ['◇4', '◇4b'], c: '◇1' })
    assert.deepEqual(
      rename(state, (name) => `${name}0`),
      { a: '◇10', b: new Map([['◇20', new Set(['◇30'])]]) }
    )
  })

  it('a value without placeholders is returned unchanged', () => {
    const plain = { a: ['x', 1, null], b: new Set(['y']) }
    assert.equal(nameFresh(plain, '1'), plain)
  })

  it('states are equal if they differ only in their placeholder names, but not if different placeholders coincide', () => {
    const key = (a: string, b: string) => canonical(keyOf({ a, b }))
    assert.equal(key('◇7', '◇9'), key('◇1', '◇2'))
    assert.notEqual(key('◇7', '◇7'), key('◇1', '◇2'))
    assert.equal(eraseNames(keyOf(['◇7', 'x'])), eraseNames(keyOf(['◇1', 'x'])))
  })

  it('a result is correct if its generated values match those of the model one to one throughout the history', () => {
    const key = (...names: string[]) => keyOf(names)
    const names = matchNames(key('◇5', '◇6'), key('◇1', '◇2'), NONE)!
    assert.ok(names)
    assert.ok(matchNames(key('◇6', '◇8'), key('◇2', '◇3'), names))
    assert.equal(matchNames(key('◇6'), key('◇1'), names), null, 'another text than before')
    assert.equal(matchNames(key('◇8'), key('◇1'), names), null, 'a text that was given to another')
    assert.equal(matchNames(key('◇5', 'x'), key('◇1', 'y'), names), null, 'another value beside it')
    assert.equal(translate(key('◇6', '◇9'), names), key('◇2', '◇new'))
  })

  it('values are named in the order in which they were returned, and only returned values can be passed back', () => {
    const answered = new OpaqueTexts(/^id-/)
    assert.deepEqual(answered.named({ a: 'id-x', b: ['plain', 'id-y', 'id-x'], c: null }), {
      a: '◇1',
      b: ['plain', '◇2', '◇1'],
      c: null
    })
    const names = matchNames(keyOf('◇8'), keyOf('◇2'), NONE)!
    assert.deepEqual(answered.real([{ expected: '◇8' }, 'plain'], names), [{ expected: 'id-y' }, 'plain'])
    assert.equal(answered.real(['◇9'], names), null)
  })
})
